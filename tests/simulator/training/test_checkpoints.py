"""Node failures, spares, checkpoints and goodput, against arithmetic and Daly's formula."""

from math import exp, expm1, sqrt

import pytest

import bosphorus
from bosphorus.simulator.diagnostics.errors import BosphorusError

MODEL = {'data': 'digits', 'model': {'mlp': {'hidden': [8]}}, 'optimizer': {'adam': {'lr': 0.01}}}


@pytest.fixture
def run(tmp_path):
    def summary(stop, faults=(), *, gpus=16, learning=(), **sections):
        scenario = {
            'stop': stop,
            'cluster': {
                'topology': {'gpu_nodes': {'workers': gpus}},
                'link': {'bandwidth': '200 Gb/s', 'latency': '2 us'},
                'device': 'A100',
                'faults': list(faults),
            },
            'learning': {'simulate_as': 'gpt3_1b', **dict(learning)},
            'parallelism': {'global_batch_size': 512},
            'record': {'messages': False, 'spans': False},
            **sections,
        }
        scenario = {key: value for key, value in scenario.items() if value is not None}
        return bosphorus.run(scenario, out=tmp_path, progress=False, jobs=1).runs[-1].summary

    return summary


@pytest.fixture
def trace(tmp_path):
    def fault(*rows):
        lines = ['device,from,to', *(','.join(map(str, row)) for row in rows)]
        (tmp_path / 'trace.csv').write_text('\n'.join(lines))
        return [{'node_failures': {'trace': str(tmp_path / 'trace.csv')}}]

    return fault


@pytest.mark.slow
@pytest.mark.parametrize('learning', [{}, MODEL])
@pytest.mark.parametrize(('spares', 'waiting'), [(0, 100), (1, 0)])
def test_a_failure_costs_the_unsaved_steps_the_wait_and_the_restart(
    run, trace, learning, spares, waiting
):
    step = run({'steps': 1})['step_seconds']
    failure = 13.5 * step + 7
    checkpoint = {'every': '10 steps', 'save': '7 s', 'restart': '30 s', 'spare_nodes': spares}
    faults = trace((1, failure, failure + 100))
    summary = run({'steps': 25}, faults, learning=learning, checkpoint=checkpoint)
    expected = {'kept': 25 * step, 'saving': 14, 'lost': 3.5 * step, 'down': waiting + 30}
    assert summary['checkpoints']['seconds'] == pytest.approx(expected)
    assert summary['goodput'] == pytest.approx(25 * step / sum(expected.values()))
    assert (summary['rounds'], summary['step_seconds']) == (
        25,
        pytest.approx(sum(expected.values()) / 25),
    )


def test_failures_during_a_save_and_during_a_restart(run, trace):
    step = run({'steps': 1})['step_seconds']
    failure = 10 * step + 3
    faults = trace((0, failure, failure + 500), (1, failure + 20, failure + 50))
    checkpoint = {'every': '10 steps', 'save': '7 s', 'restart': '30 s', 'spare_nodes': 1}
    seconds = run({'steps': 12}, faults, checkpoint=checkpoint)['checkpoints']['seconds']
    # The second failure finds no spare, and waits for the first repair to end.
    assert seconds == pytest.approx(
        {'kept': 12 * step, 'saving': 10, 'lost': 10 * step, 'down': 80}
    )


def test_a_failure_that_is_repaired_at_once_still_loses_work(run, trace):
    step = run({'steps': 1})['step_seconds']
    summary = run({'steps': 5}, trace((0, 2.5 * step, 2.5 * step)))
    assert summary['simulated_seconds'] == pytest.approx(7.5 * step)


@pytest.mark.slow
def test_goodput_follows_dalys_formula(run):
    mtbf, save, restart = 11_135.0, 60.0, 600.0
    faults = [{'node_failures': {'mtbf': f'{2 * mtbf} s', 'repair': '1 h'}}]
    checkpoint = {'save': '60 s', 'restart': '10 min', 'spare_nodes': 16}
    summary = run({'time': '54 days'}, faults, checkpoint=checkpoint)
    interval = sqrt(2 * save * mtbf)
    daly = interval / (mtbf * exp(restart / mtbf) * expm1((interval + save) / mtbf))
    assert summary['checkpoints']['interval'] == pytest.approx(interval)
    assert summary['goodput'] == pytest.approx(daly, abs=0.015)
    kept = summary['rounds'] * summary['predicted']['step_seconds']
    assert kept / summary['simulated_seconds'] == pytest.approx(summary['goodput'], abs=1e-3)


@pytest.mark.slow
def test_without_checkpoints_the_only_replica_starts_over(run):
    split = {'learning': MODEL, 'parallelism': None, 'training': 'tensor_parallel', 'gpus': 2}
    split['learning'] = {**MODEL, 'batch_size': 2}
    undisturbed = run({'rounds': 10}, **split)
    calm = undisturbed['simulated_seconds']
    crash = {'churn': {'devices': 1, 'at': f'{0.75 * calm} s', 'until': f'{calm} s'}}
    summary = run({'rounds': 10}, [crash], **split)
    assert summary['simulated_seconds'] == pytest.approx(2 * calm)
    assert summary['goodput'] == pytest.approx(0.5)
    assert (summary['samples'], summary['test_loss']) == (20, undisturbed['test_loss'])


@pytest.mark.slow
def test_a_worker_with_peers_copies_their_state_instead(run, trace):
    sections = {'parallelism': {'data': 8, 'global_batch_size': 128}, 'training': 'all_reduce'}
    calm = run({'steps': 20}, **sections)['simulated_seconds']
    checkpoint = {'every': '10 steps', 'save': '1 s', 'restart': '1 s', 'spare_nodes': 1}
    saving = run({'steps': 20}, checkpoint={'every': '10 steps', 'save': '1 s'}, **sections)
    assert saving['simulated_seconds'] == pytest.approx(calm + 2)
    assert saving['goodput'] == pytest.approx(calm / (calm + 2))
    failed = run({'steps': 20}, trace((1, 0.4 * calm, 1e6)), checkpoint=checkpoint, **sections)
    assert failed['rounds'] == 20
    assert failed['goodput'] < saving['goodput'] < 1
    assert failed['simulated_seconds'] < 1.4 * calm + 3


@pytest.mark.parametrize(
    ('sections', 'message'),
    [
        ({'checkpoint': {'save': '1 s'}}, '`every: auto` requires a failure rate'),
        ({'checkpoint': {'save': '1 s', 'every': '1 epoch'}}, 'Expected `auto`'),
        ({'faults': [{'node_failures': {'mtbf': '1 h'}}]}, '`repair` are both required'),
    ],
)
def test_incomplete_settings_are_rejected(run, sections, message):
    with pytest.raises(BosphorusError, match=message):
        run({'steps': 1}, **sections)
