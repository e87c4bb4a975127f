"""Several multi-GPU workers under faults: loading checkpoints, and links between workers."""

import pytest

from bosphorus.simulator.diagnostics.errors import StalledError
from tests.simulator.training.plans.test_runs import SMALL_MODEL, run

__all__ = ['run']

WORKERS = """
stop: {steps: 12}
cluster:
  topology: {gpu_nodes: {workers: 4, gpus_per_node: 2, nic: per_gpu}}
  link: {bandwidth: 10 Gb/s, latency: 2 us}
  transport: ideal
  device: a100_80gb
learning: {simulate_as: gpt2}
parallelism: {data: 2, global_batch_size: 32}
training: all_reduce
"""
CHECKPOINT = {'checkpoint': {'every': '4 steps', 'save': '1 us', 'restart': '5 s'}}
FULL_BATCH = {**SMALL_MODEL, 'learning.batch_size': 'full'}


def crashes(*windows):
    faults = [
        {'churn': {'devices': [device], 'at': f'{start} s', 'until': f'{end} s'}}
        for device, start, end in windows
    ]
    return {'cluster.faults': faults}


@pytest.mark.slow
@pytest.mark.parametrize(
    'training',
    [
        *('all_reduce', {'diloco': {'inner_steps': 2}}, 'gossip'),
        {'gossip': {'protocol': {'dpsgd': {'overlap': True}}}},
    ],
)
def test_when_all_workers_are_down_they_load_the_checkpoint(run, training):
    settings = {**FULL_BATCH, **CHECKPOINT, 'training': training}
    usual = run(WORKERS, settings)
    step = usual['step_seconds']
    result = run(WORKERS, settings | crashes((1, 6.5 * step, 100), (2, 6.6 * step, 100)))
    assert result['simulated_seconds'] == pytest.approx(105 + 8 * step, rel=1e-4)
    assert result['test_loss'] == pytest.approx(usual['test_loss'], rel=1e-5)
    assert (result['rounds'], result['samples']) == (usual['rounds'], usual['samples'])


def test_before_the_first_checkpoint_all_workers_start_again(run):
    step = run(WORKERS, CHECKPOINT)['step_seconds']
    result = run(WORKERS, CHECKPOINT | crashes((0, 3.5 * step, 50), (2, 3.5 * step, 100)))
    assert result['simulated_seconds'] == pytest.approx(105 + 12 * step, rel=1e-4)


def test_with_a_timeout_the_first_worker_to_return_continues(run):
    settings = {**CHECKPOINT, 'training': {'all_reduce': {'timeout': '10 s'}}}
    step = run(WORKERS, settings)['step_seconds']
    result = run(WORKERS, settings | crashes((0, 5 * step, 50), (2, 5 * step, 1000)))
    assert 65 < result['simulated_seconds'] < 65 + 16 * step


def test_a_run_that_ends_during_the_outage_reports_the_checkpoint(run):
    settings = {**FULL_BATCH, **CHECKPOINT}
    saved = run(WORKERS, settings | {'stop': {'steps': 4}})
    step = saved['step_seconds']
    outage = crashes((0, 6.5 * step, 200), (2, 6.5 * step, 200))
    result = run(WORKERS, settings | outage | {'stop': {'time': '100 s'}})
    assert (result['rounds'], result['test_loss']) == (4, pytest.approx(saved['test_loss']))
    assert result['goodput'] == pytest.approx(4 * step / 100, rel=0.1)


def test_without_checkpoints_the_model_is_lost(run):
    with pytest.raises(StalledError, match='The model is lost'):
        run(WORKERS, crashes((0, 1, 50), (2, 1, 50)))


@pytest.mark.slow
@pytest.mark.parametrize('workers', [1, 2])
def test_endless_crashes_reach_the_time_limit(run, workers):
    settings = {
        'stop': {'time': '1 h'},
        'parallelism': {'data': 4 // workers, 'global_batch_size': 4096 * workers},
        'training': 'all_reduce' if workers > 1 else 'single_worker',
        'cluster.faults': [{'node_failures': {'mtbf': '1 s', 'repair': '3 s'}}],
        'checkpoint': {'every': '1 h', 'save': '1 s'},
    }
    result = run(WORKERS, settings)
    assert (result['simulated_seconds'], result['rounds']) == (3600, 0)
    assert result['goodput'] < 0.001


@pytest.mark.slow
@pytest.mark.parametrize('gpu', [0, 1, 3])
def test_a_slow_link_of_any_gpu_slows_the_exchange(run, gpu):
    usual = run(WORKERS)['step_seconds']
    fault = {'slow_link': {'links': f'{gpu}-6', 'factor': 10, 'at': '0 s'}}
    shard = 124_439_808 * 4 / 2  # a ring of two sends every byte once
    slow = run(WORKERS, {'cluster.faults': [fault]})['step_seconds']
    assert slow == pytest.approx(usual + 9 * shard / (0.9 * 1.25e9), rel=1e-3)


def test_overlapping_slowdowns_end_separately(run):
    def slow(gpu, **times):
        return {'slow_link': {'links': f'{gpu}-6', 'factor': 10, **times}}

    def seconds(*faults):
        return run(WORKERS, {'cluster.faults': list(faults)})['simulated_seconds']

    both = seconds(slow(1, at='0 s', until='4 s'), slow(0, at='2 s', until='8 s'))
    assert both == pytest.approx(seconds(slow(0, at='0 s', until='8 s')))
    assert both < seconds(slow(0, at='0 s'))


def test_a_failed_link_of_any_gpu_stops_the_exchange(run):
    def seconds(gpu):
        fault = {'link_down': {'links': f'{gpu}-6', 'at': '1 s', 'until': '30 s'}}
        return run(WORKERS, {'cluster.faults': [fault]})['simulated_seconds']

    assert seconds(1) == seconds(0) > 30
