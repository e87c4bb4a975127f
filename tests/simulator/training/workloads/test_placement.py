"""The study of placements: figures, traces, repeatability, stragglers, faults, refusals."""

import json

import pytest

import bosphorus
from bosphorus.simulator.assembly.predictions import predict_metrics
from bosphorus.simulator.diagnostics.errors import StalledError
from bosphorus.simulator.keys.schema import Scenario
from tests.simulator.training.conftest import messages, run, table

GRAPH = {'layered': {'levels': 5, 'width': 6}}
SPEED = {'uniform': {'low': '10 Gflop/s', 'high': '100 Gflop/s'}}


def scenario(*, graph=GRAPH, method='critical_path', cluster=None, **options):
    world = {
        'topology': {'complete': {'workers': 4}},
        'link': {'bandwidth': '40 MB/s', 'latency': '0 s'},
        'transport': 'ideal',
        'device': {'speed': SPEED},
        **(cluster or {}),
    }
    training = {'placement': {'graph': graph, 'method': method, **options}}
    return Scenario.model_validate({'name': 'a', 'cluster': world, 'training': training})


def test_summary_and_traces_agree(tmp_path):
    made = scenario(repeat=2)
    assert not messages(made)
    summary = run(made, tmp_path)
    figures = summary['placement']
    assert summary['rounds'] == 2
    assert summary['simulated_seconds'] == pytest.approx(2 * figures['makespan'])
    assert summary['bytes'] == pytest.approx(2 * figures['bytes'])
    assert summary['predicted'] == predict_metrics(made)
    assert figures['makespan'] >= summary['predicted']['least_seconds']
    spans = table(tmp_path, 'spans')
    assert len(spans) == 2 * figures['operations'] == 60
    assert spans['operation'].nunique() == 30
    sent = table(tmp_path, 'messages')
    assert len(sent) == 2 * figures['transfers']
    assert sent['bytes'].sum() == pytest.approx(summary['bytes'])
    # the chain fills both executions
    chain = table(tmp_path, 'critical')
    took = (chain['end_ns'] - chain['start_ns']).groupby(chain['step']).sum()
    assert took.to_numpy() == pytest.approx(figures['makespan'] * 1e9, abs=len(chain))
    metrics = table(tmp_path, 'metrics').set_index('metric')['value']
    assert metrics['makespan'].to_numpy() == pytest.approx(figures['makespan'])
    assert metrics['busy_seconds'].max() == pytest.approx(figures['busiest_seconds'])
    assert metrics['peak_memory'].max() == figures['peak_memory']


def test_a_placement_run_is_reproducible_bytewise(tmp_path):
    for folder in ('a', 'b'):
        run(scenario(method={'simulated_annealing': {'executions': 20}}), tmp_path / folder)
    for path in sorted((tmp_path / 'a').rglob('*.parquet')):
        other = tmp_path / 'b' / path.relative_to(tmp_path / 'a')
        assert path.read_bytes() == other.read_bytes()


def test_stragglers_stretch_operations(tmp_path):
    slow = scenario(cluster={'stragglers': {'slow_nodes': {'nodes': [0, 1, 2, 3], 'factor': 3.0}}})
    single = [
        run(scenario(method='single'), tmp_path / 'a'),
        run(
            slow.model_copy(update={'training': scenario(method='single').training}), tmp_path / 'b'
        ),
    ]
    one, other = (summary['placement']['makespan'] for summary in single)
    assert other == pytest.approx(3 * one)


def test_contention_takes_longer(tmp_path):
    star = {'topology': {'star': {'workers': 4}}}
    seconds = [
        run(scenario(method='hash', cluster={**star, 'sharing': sharing}), tmp_path / sharing)
        for sharing in ('none', 'fair', 'fifo')
    ]
    free, *shared = (summary['placement']['makespan'] for summary in seconds)
    assert all(makespan > 1.05 * free for makespan in shared)


def test_a_crash_restarts_the_execution(tmp_path):
    quiet = run(scenario(), tmp_path / 'a')['placement']['makespan']
    when = {'devices': 0, 'at': f'{quiet / 2:.6f} s', 'until': f'{quiet:.6f} s'}
    crashed = run(scenario(cluster={'faults': [{'churn': when}]}), tmp_path / 'b')
    assert crashed['placement']['makespan'] == pytest.approx(2 * quiet, rel=1e-5)
    # a paused device continues where it stopped, once lost messages are retransmitted
    stood = run(scenario(cluster={'faults': [{'device_down': when}]}), tmp_path / 'c')
    assert quiet < stood['placement']['makespan'] < 1.9 * quiet


def test_a_device_that_never_comes_back_is_a_stall(tmp_path):
    gone = {'faults': [{'churn': {'devices': 0, 'at': '1 ms'}}]}
    with pytest.raises(StalledError, match='graph is not done: after 1 crash it has been waiting'):
        run(scenario(cluster=gone), tmp_path)


def test_memory_forces_a_split(tmp_path):
    graph = {'layered': {'levels': 4, 'width': 4, 'output': '10 MB', 'flops': '1 Gflop'}}
    enough, tight = {'device': {'memory': '160 MB'}}, {'device': {'memory': '100 MB'}}
    assert run(scenario(graph=graph, method='single', cluster=enough), tmp_path / 'a')
    [error] = messages(scenario(graph=graph, method='single', cluster=tight))
    assert error.startswith('single: The graph requires 160 MB')
    summary = run(scenario(graph=graph, method='heft', cluster=tight), tmp_path / 'c')
    assert summary['placement']['devices'] > 1
    assert summary['placement']['peak_memory'] <= 100e6


def test_device_kinds_come_from_a_distribution_and_overrides(tmp_path):
    kinds = {'choice': {'values': ['cpu', 'gpu'], 'weights': [1, 0]}}
    needs_gpu = {'layered': {'levels': 2, 'width': 2, 'kinds': {'gpu': 1.0}}}
    device = {'device': {'kind': kinds}}
    [told] = messages(scenario(graph=needs_gpu, cluster=device))
    assert "'0.0' requires a 'gpu' device, but the cluster has only cpu devices" in told
    one = {**device, 'overrides': {'devices': {'2': {'kind': 'gpu'}}}}
    made = scenario(graph=needs_gpu, method='hash', cluster=one)
    assert not messages(made)
    run(made, tmp_path)
    assert set(table(tmp_path, 'spans')['device']) == {2}


def test_an_operation_that_fits_no_device_is_rejected_before_the_run():
    graph = {'layered': {'output': '10 MB'}}
    [told] = messages(scenario(graph=graph, cluster={'device': {'memory': '9 MB'}}))
    assert "Operation '0.0' requires 10 MB of memory, but the largest device has only 9 MB" in told
    [told] = messages(scenario(graph={'json': {'path': 'nowhere.json'}}))
    assert 'nowhere.json: No such file' in told


def test_a_registered_model_can_be_placed(tmp_path):
    graph = {
        'model': {'model': {'mlp': {'hidden': [32, 32]}}, 'inputs': [64], 'detail': 'operation'}
    }
    summary = run(scenario(graph=graph, method='etf'), tmp_path)
    assert summary['placement']['operations'] == len(table(tmp_path, 'spans')) > 10


def placed(tmp_path, devices):
    """Run two independent operations of 1 s and 2 s with a method that returns *devices*."""

    def mine(problem, rng):
        return devices

    graph = tmp_path / 'graph.json'
    nodes = [{'id': f'op{k}', 'flops': 1e9 * k} for k in (1, 2)]
    graph.write_text(json.dumps({'nodes': nodes, 'edges': []}))
    scenario = {
        'cluster': {'topology': {'complete': {'workers': 2}}, 'device': {'speed': '1 Gflop/s'}},
        'training': {'placement': {'graph': {'json': {'path': str(graph)}}, 'method': mine}},
    }
    return bosphorus.run(scenario, out=tmp_path / 'runs', progress=False).runs[0].summary


@pytest.mark.slow
@pytest.mark.parametrize(('devices', 'seconds'), [([0, 1], 2), ((1, 1), 3)])
def test_a_custom_placement_may_return_a_list(tmp_path, devices, seconds):
    assert placed(tmp_path, devices)['simulated_seconds'] == pytest.approx(seconds)


@pytest.mark.slow
@pytest.mark.parametrize('devices', [[0], [0, 2], [0, -1], [0, 0.5], {'op1': 0}, None])
def test_an_invalid_custom_placement_is_rejected(tmp_path, devices):
    with pytest.raises(bosphorus.BosphorusError, match='a list of 2 integers from 0 to 1'):
        placed(tmp_path, devices)
