"""Batch-norm statistics travel with the model, cost bytes, and pass through the rule."""

import numpy as np
import pytest

import bosphorus
from bosphorus.plugin import algorithm
from bosphorus.simulator.assembly.experiment import build_learning
from bosphorus.simulator.assembly.setup import build_setup
from bosphorus.simulator.compression import compose_stages
from bosphorus.simulator.keys.schema import Scenario
from bosphorus.simulator.recording import Identity, RunFolder
from bosphorus.simulator.registry import COMPRESSORS
from bosphorus.simulator.runner import execute
from tests.algorithms import NOT_FEDERATED, count_servers, limit_inner_steps
from tests.simulator.training.conftest import NO_TRACES

UNITS = 16
PARAMETERS = 64 * UNITS + UNITS + 2 * UNITS + UNITS * 10 + 10


def scenario(training, *, servers=0, rounds=12, **more):
    return {
        'name': 'statistics',
        'stop': {'rounds': rounds},
        'evaluate': {'every': f'{rounds} rounds'},
        'cluster': {'topology': {'star': {'workers': 6, 'servers': servers}}},
        'learning': {
            'data': 'digits',
            'model': {'mlp': {'hidden': [UNITS], 'batch_norm': True}},
            'optimizer': {'sgd': {'lr': 0.1}},
        },
        'training': training,
        'record': NO_TRACES,
        **more,
    }


@pytest.fixture
def run(tmp_path):
    def run(plain):
        folder = tmp_path / str(len(list(tmp_path.iterdir())))
        spec = type('Spec', (), {'scenario': Scenario.model_validate(plain)})
        with RunFolder(folder).writing(Identity('0' * 12, 'a', 'base', {}, 0, '')):
            summary = execute(spec, folder)
        return summary, dict(np.load(folder / 'model.npz'))

    return run


def learning_for(plain):
    return build_learning(build_setup(Scenario.model_validate(plain)))


def by_hand(plain, rounds, local_steps, workers=range(6)):
    """FedAvg on a state dict: parameters and buffers are averaged alike."""
    learning = learning_for(plain)
    model, train = learning.model, learning.data.train
    parameters, statistics = learning.initial, model.statistics
    for _ in range(rounds):
        states = []
        for worker in workers:
            own, running = parameters, statistics
            for batch in learning.next_batches(worker, local_steps)[0]:
                _, gradients, measured = model.losses_and_gradients(
                    own[None], train.inputs[batch][None], train.targets[batch][None]
                )
                own, running = own - 0.1 * gradients[0], 0.9 * running + 0.1 * measured[0]
            states.append((own, running))
        parameters, statistics = (np.mean(column, axis=0) for column in zip(*states, strict=True))
    return statistics


@pytest.mark.slow
@pytest.mark.parametrize('local_steps', [1, 3])
@pytest.mark.parametrize('kind', ['parameter_server', 'all_reduce'])
def test_statistics_equal_those_of_averaged_state_dicts(run, kind, local_steps):
    servers = int(kind == 'parameter_server')
    plain = scenario({kind: {'local_steps': local_steps}}, servers=servers, rounds=4)
    _, model = run(plain)
    assert model['statistics'] == pytest.approx(by_hand(plain, 4, local_steps), abs=1e-4)


def test_an_absent_worker_does_not_count(run):
    plain = scenario(
        {'parameter_server': {'sync': {'backup': {'wait_for': 3}}}}, servers=1, rounds=4
    )
    plain['cluster']['faults'] = [{'churn': {'devices': '3..5', 'at': '0 s'}}]
    _, model = run(plain)
    assert model['statistics'] == pytest.approx(by_hand(plain, 4, 1, range(3)), abs=1e-4)


@pytest.mark.slow
@pytest.mark.parametrize(
    ('kind', 'rule'),
    [
        ('parameter_server', {'krum': {'f': 1}}),
        ('all_reduce', 'median'),
        ('parameter_server', {'centered_clipping': {'radius': 0.5}}),
        ('gossip', {'trimmed_mean': {'f': 1}}),
    ],
)
def test_the_rule_keeps_poisoned_statistics_out(run, kind, rule):
    training = {kind: {'local_steps': 5, 'aggregation': rule}}
    plain = scenario(training, servers=int(kind == 'parameter_server'))
    attack = {'workers': {'count': 1, 'attack': {'backdoor': {'value': 500}}}}
    clean, attacked = (run(plain | more)[0] for more in ({}, {'adversary': attack}))
    assert clean['test_accuracy'] > 0.75
    assert attacked['test_accuracy'] > clean['test_accuracy'] - 0.05


@pytest.mark.slow
@pytest.mark.parametrize(
    'compression', [[], ['float16'], ['int8'], ['top_k'], ['powersgd']], ids=str
)
def test_statistics_cost_four_bytes_each_whatever_the_compression(run, compression):
    training = {'parameter_server': {'compression': compression}}
    summary, _ = run(scenario(training, servers=1, rounds=1))
    layers = learning_for(scenario(training)).model.layers
    shapes = [array.shape for layer in layers for array in layer.arrays.values()]
    packet = compose_stages([COMPRESSORS.read(name) for name in compression], shapes=shapes)
    per_worker = 4 * PARAMETERS + packet.size(PARAMETERS) + 2 * (4 * 2 * UNITS)
    assert summary['bytes'] == pytest.approx(6 * per_worker)


TRAININGS = {
    **{name: (name, limit_inner_steps(name, 4)) for name in NOT_FEDERATED},
    'streaming_diloco': ('streaming_diloco', {'inner_steps': 4, 'fragments': 2}),
    'decoupled_diloco': ('decoupled_diloco', {'inner_steps': 4, 'fragments': 2}),
    'asynchronous': ('parameter_server', {'sync': 'asp'}),
    'shards': ('parameter_server', {'shards': 2}),
    'buckets': ('all_reduce', {'buckets': 3}),
    'low rank': ('all_reduce', {'compression': ['powersgd', 'error_feedback']}),
    'push-sum': ('gossip', {'protocol': 'push_sum'}),
    'compressed gossip': ('gossip', {'compression': [{'top_k': {'fraction': 0.3}}]}),
}


@pytest.mark.slow
@pytest.mark.parametrize('name', TRAININGS)
def test_every_algorithm_ends_with_statistics_that_fit_its_model(run, name):
    kind, options = TRAININGS[name]
    plain = scenario({kind: options}, servers=count_servers(kind), rounds=40)
    if kind == 'demo':  # it takes sign steps
        plain['learning']['optimizer'] = {'sgd': {'lr': 0.002}}
    if kind == 'decoupled_diloco':  # faster learners take thousands of steps during a transfer
        plain['cluster']['device'] = {'speed': '10 Mflop/s'}
    summary, model = run(plain)
    learning = learning_for(plain)
    train = learning.data.train
    exact = learning.model.losses_and_gradients(
        model['parameters'][None], train.inputs[None], train.targets[None]
    ).statistics[0]
    assert 'batch normalization' not in str(summary.get('warnings'))
    assert (model['statistics'][UNITS:] > 0).all()
    assert np.linalg.norm(model['statistics'] - exact) < 0.25 * np.linalg.norm(exact)


@pytest.mark.slow
def test_a_model_built_from_arrays_falls_back_with_a_warning(tmp_path):
    @algorithm
    def by_arrays(node):
        for _ in node.rounds():
            gradient = yield node.all_reduce((yield node.gradient(node.model)))
            node.model = node.model.value - 0.1 * gradient.value

    with pytest.warns(UserWarning, match='batch normalization'):
        results = bosphorus.run(
            scenario('by_arrays', rounds=40), plugins=[by_arrays], out=tmp_path, progress=False
        )
    assert results.totals()['test_accuracy'].item() > 0.7
