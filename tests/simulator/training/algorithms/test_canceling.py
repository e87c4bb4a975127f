"""Backup workers with `late: cancel`, which is K-sync SGD."""

import numpy as np
import pytest

import bosphorus
from tests.simulator.resume.conftest import assert_resumes, digits

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures('empty_results_folder')]

EXPONENTIAL = {'per_step': {'factor': {'exponential': {'mean': 1}}}}


def scenario(wait_for, *, late='cancel', workers=4, servers=1, rounds=12, options=None, **cluster):
    sync = {'backup': {'wait_for': wait_for, 'late': late}}
    return {
        'stop': {'rounds': rounds},
        'cluster': {
            'topology': {'star': {'workers': workers, 'servers': servers}},
            'device': {'step_time': '1 s'},
            'stragglers': EXPONENTIAL,
            'transport': 'ideal',
            **cluster,
        },
        'learning': {'simulate_as': {'parameters': 1000}},
        'training': {'parameter_server': {'sync': sync, **(options or {})}},
    }


def run(scenario):
    [result] = bosphorus.run(scenario, progress=False).runs
    return result


@pytest.mark.parametrize(('wait_for', 'servers'), [(1, 1), (5, 1), (8, 2), (10, 1)])
def test_the_fastest_k_take_the_difference_of_harmonic_numbers(wait_for, servers):
    rounds, rates = 400, np.arange(10 - wait_for + 1, 11)
    summary = run(scenario(wait_for, workers=10, servers=servers, rounds=rounds)).summary
    error = np.sqrt((1 / rates**2).sum() / rounds)
    expected = pytest.approx((1 / rates).sum(), abs=3.5 * error)
    assert summary['simulated_seconds'] / rounds == expected
    assert summary['mean_staleness'] == 0


def test_a_late_worker_computes_until_the_next_model_arrives():
    slow = {'per_step': {'factor': 10, 'nodes': 0}}
    link = {'bandwidth': '1 PB/s', 'latency': '25 ms'}  # a message crosses two links
    result = run(scenario(3, stragglers=slow, link=link))
    assert result.summary['simulated_seconds'] == pytest.approx(12 * 1.1)
    spans = result.table('spans').query('device == 0 and activity == "compute"')
    assert ((spans.end_ns - spans.start_ns)[:11] / 1e9).tolist() == pytest.approx([1.1] * 11)
    assert result.table('messages').query('source == 0').empty


def test_a_gradient_that_crosses_the_next_model_is_dropped():
    slow = {'per_step': {'delay': '50 ms', 'nodes': 0}}
    link = {'bandwidth': '1 PB/s', 'latency': '25 ms'}
    summary = run(scenario(3, stragglers=slow, link=link)).summary
    assert summary['simulated_seconds'] == pytest.approx(12 * 1.1)
    assert (summary['mean_staleness'], summary['mean_dropped_staleness']) == (0, 1)


def test_models_do_not_pile_up_on_a_slow_link():
    overrides = {'links': {'0-*': {'bandwidth': '500 B/s'}}}
    messages = run(scenario(3, rounds=40, overrides=overrides)).table('messages')
    models = messages.query('kind == "model" and target == 0 and delivered_ns >= 0')
    assert len(models) > 1
    assert (models.delivered_ns - models.sent_ns).max() == pytest.approx(4000 / 500 * 1e9, 1e-3)


@pytest.mark.parametrize('servers', [1, 2])
@pytest.mark.parametrize('options', [{}, {'local_steps': 3}], ids=['gradients', 'local_steps'])
def test_the_model_is_that_of_the_fastest_workers_alone(servers, options):
    """Worker 3 is late in every round, and so under `drop` it never counts either."""
    slow = {'per_step': {'factor': 1000, 'nodes': 3}}
    learning = {'data': 'digits', 'model': 'linear', 'optimizer': 'momentum'}
    canceled, dropped = (
        run(
            scenario(3, late=late, servers=servers, options=options, stragglers=slow)
            | {'learning': learning}
        ).summary
        for late in ('cancel', 'drop')
    )
    assert canceled['test_loss'] == dropped['test_loss']
    assert canceled['samples'] == dropped['samples']


def test_workers_that_crash_rejoin():
    faults = [{'churn': {'devices': '0..3', 'up': '4 s', 'down': '1 s'}}]
    for servers in (1, 2):
        assert run(scenario(3, servers=servers, rounds=60, faults=faults)).summary['rounds'] == 60


GPU_NODES = {'workers': 8, 'gpus_per_node': 2, 'servers': 1}


@pytest.mark.parametrize(
    ('settings', 'name'),
    [
        ({'options': {'buckets': 2}}, 'buckets'),
        ({'topology': {'gpu_nodes': GPU_NODES}, 'worker_per_node': True}, 'worker_per_node'),
        ({'topology': {'gpu_nodes': GPU_NODES | {'input_samples_per_second': 9}}}, 'input_samples'),
    ],
)
def test_a_step_that_cannot_be_stopped_is_rejected(settings, name):
    with pytest.raises(bosphorus.BosphorusError, match=f'cannot stop a step that uses .*{name}'):
        run(scenario(3, **settings))


def test_a_resumed_run_cancels_the_same_steps(tmp_path):
    training = {'parameter_server': {'sync': {'backup': {'wait_for': 2, 'late': 'cancel'}}}}
    cluster = {'stragglers': EXPONENTIAL, 'device': {'step_time': '1 s'}}
    assert_resumes(digits(training, cluster=cluster), tmp_path)
