"""Training split by a placement: learns to the bit as one device does, in another time."""

import numpy as np
import pytest

from bosphorus.simulator.assembly.predictions import predict_metrics
from bosphorus.simulator.keys.schema import Scenario
from tests.simulator.training.conftest import messages, model, run

SPEED = {'uniform': {'low': '1 Gflop/s', 'high': '9 Gflop/s'}}


def scenario(*, kind=None, workers=4, cluster=None, **options):
    world = {
        'topology': {'complete': {'workers': workers}},
        'link': {'bandwidth': '1 GB/s', 'latency': '0 s'},
        'device': {'speed': SPEED},
    }
    return Scenario.model_validate(
        {
            'name': 'a',
            'stop': {'rounds': 4},
            'cluster': world | (cluster or {}),
            'learning': {
                'data': 'digits',
                'model': {'mlp': {'hidden': [20, 20]}},
                'optimizer': {'momentum': {'lr': 0.1}},
            },
            'training': kind or {'model_parallel': {'placement': 'hash', **options}},
        }
    )


@pytest.mark.slow
@pytest.mark.parametrize('placement', ['single', 'hash', 'critical_path', 'min_cut'])
@pytest.mark.parametrize('detail', ['layer', 'operation'])
def test_model_parallel_training_matches_one_device(tmp_path, placement, detail):
    split = run(scenario(placement=placement, detail=detail), tmp_path / 'split')
    alone = run(scenario(kind={'all_reduce': {}}, workers=1), tmp_path / 'alone')
    np.testing.assert_allclose(model(tmp_path / 'split'), model(tmp_path / 'alone'), rtol=1e-5)
    assert split['train_loss'] == pytest.approx(alone['train_loss'], rel=1e-6)
    figures = split['placement']
    assert split['simulated_seconds'] == pytest.approx(4 * figures['makespan'])
    assert figures['makespan'] >= figures['least_seconds']
    assert split['bytes'] == pytest.approx(4 * figures['bytes'])
    assert (split['bytes'] > 0) == (placement == 'hash' or figures['devices'] > 1)


def test_a_crash_aborts_the_step_and_changes_no_value(tmp_path):
    quiet = run(scenario(), tmp_path / 'a')
    at = quiet['placement']['makespan'] * 1.5
    when = {'devices': [0, 1, 2, 3], 'at': f'{at:.9f} s', 'until': f'{2 * at:.9f} s'}
    broken = run(scenario(cluster={'faults': [{'churn': when}]}), tmp_path / 'b')
    later = quiet['simulated_seconds'] + 2 * at  # without a checkpoint, training starts over
    assert broken['simulated_seconds'] == pytest.approx(later, rel=1e-3)
    np.testing.assert_array_equal(model(tmp_path / 'a'), model(tmp_path / 'b'))


def test_a_model_that_fits_no_placement_is_rejected():
    tiny = {'device': {'speed': SPEED, 'memory': '1 kB'}}
    [message] = messages(scenario(placement='critical_path', cluster=tiny))
    assert message.startswith("Not enough memory: the largest device's share requires ")
    assert 'but device 0 has 1 kB. Use more devices, smaller mini-batches,' in message


def test_a_single_device_holds_the_whole_graph():
    tiny = {'device': {'speed': SPEED, 'memory': '1 kB'}}
    [message] = messages(scenario(placement='single', cluster=tiny))
    assert 'of memory, but the largest device has only 1 kB' in message


@pytest.mark.parametrize(('detail', 'needed'), [('layer', 76_408), ('operation', 84_128)])
def test_a_placement_that_passes_the_check_fits_in_the_run(tmp_path, detail, needed):
    def single(memory):
        cluster = {'device': {'speed': SPEED, 'memory': f'{memory} B'}}
        return scenario(placement='single', detail=detail, cluster=cluster)

    [message] = messages(single(needed - 1))
    assert 'Use a placement method that splits the graph' in message
    assert not messages(single(needed))
    assert run(single(needed), tmp_path)['placement']['peak_memory'] <= needed


def test_memory_is_predicted_only_if_the_placement_is_known():
    assert 'peak_memory' in predict_metrics(scenario(placement='single'))
    assert 'peak_memory' not in predict_metrics(scenario(placement='critical_path'))
