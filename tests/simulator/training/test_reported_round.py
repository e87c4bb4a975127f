"""A synchronous run is scored with the models of the round that it reports."""

import numpy as np
import pytest

import bosphorus
from bosphorus.plugin import algorithm
from bosphorus.simulator.training.measurement.scores import round_models

pytestmark = pytest.mark.filterwarnings('ignore::bosphorus.BosphorusWarning')

WIDE_AREA = {'topology': {'wide_area': {'workers': 8}}}
STRAGGLER = {'stragglers': {'slow_nodes': {'nodes': [3], 'factor': 9}}}
BATCH_NORM = {'mlp': {'hidden': [8], 'batch_norm': True}}


def gossip(overlay='complete', **options):
    return {'gossip': {'protocol': {'dpsgd': {'overlap': False, **options}}, 'overlay': overlay}}


@pytest.fixture
def run(tmp_path):
    def run(training, cluster=None, model='linear', **sections):
        scenario = {
            'stop': {'rounds': 10},
            'evaluate': {'every': '1 round'},
            'cluster': {
                'topology': {'star': {'workers': 8, 'servers': 1}},
                'device': {'step_time': '10 ms'},
                **(cluster or {}),
            },
            'learning': {
                'data': 'digits',
                'partition': {'shards': {'per_worker': 2}},
                'model': model,
                'optimizer': {'sgd': {'lr': 0.5}},
            },
            'training': training,
        }
        return bosphorus.run(scenario | sections, out=tmp_path, jobs=1, progress=False)

    return run


def losses(results, metric='test_loss'):
    return results.curves(metric)[metric].tolist()


def summary(results):
    return results.runs[0].summary


def saved(results):
    with np.load(results.folders[0] / 'model.npz') as arrays:
        return dict(arrays)


@algorithm
def publishes_early(node, *, attribute: str = 'scored'):
    """Expose the unmixed model while waiting for the neighbors."""
    for _ in node.rounds():
        node.model = yield node.train(node.model)
        setattr(node, attribute, node.model)
        node.send(node.neighbors, model=node.model)
        node.model = yield node.mix((yield node.collect('model', senders=node.neighbors)))
        setattr(node, attribute, node.model)


def test_complete_gossip_on_a_wide_area_has_the_curve_of_all_reduce(run):
    assert losses(run(gossip(), WIDE_AREA)) == pytest.approx(losses(run('all_reduce')), rel=1e-5)


@pytest.mark.parametrize(
    ('training', 'metric'),
    [
        (gossip('ring'), 'test_loss'),
        (gossip('ring'), 'average_model_loss'),
        (gossip('ring'), 'consensus'),
        ({publishes_early: {'overlay': 'ring'}}, 'test_loss'),
        ({publishes_early: {'overlay': 'ring', 'attribute': 'personal_model'}}, 'personal_loss'),
    ],
)
def test_a_straggler_changes_no_curve_of_a_model_with_buffers(run, training, metric):
    even, uneven = (run(training, cluster, BATCH_NORM) for cluster in ({}, STRAGGLER))
    assert losses(uneven, metric) == pytest.approx(losses(even, metric), rel=1e-6)


@pytest.mark.parametrize(
    'training', [gossip('ring'), {'ditto': {'local_steps': 1}}, {'local': {'local_steps': 1}}]
)
def test_a_time_limit_gives_the_scores_and_the_model_of_the_last_round(run, training):
    timed = run(training, STRAGGLER, BATCH_NORM, stop={'time': '600 ms'})
    counted = run(training, STRAGGLER, BATCH_NORM, stop={'rounds': summary(timed)['rounds']})
    for name in ('test_loss', 'personal_loss', 'train_set_loss'):
        assert summary(timed).get(name) == summary(counted).get(name)
    np.testing.assert_equal(saved(timed), saved(counted))


def test_rounds_that_end_at_once_are_each_scored(run):
    crash = {'faults': [{'crash': {'devices': 3, 'at': '400 ms'}}]}
    results = run(gossip(timeout='5 ms'), STRAGGLER | crash)
    assert summary(results)['simulated_seconds'] == pytest.approx(0.4)
    assert len({*losses(results)}) == 11
    assert summary(results)['test_loss'] == losses(results)[-1]


def test_beyond_the_memory_limit_the_run_warns_and_keeps_its_final_score(run, monkeypatch):
    arguments = gossip(timeout='5 ms'), STRAGGLER
    exact = run(*arguments, stop={'rounds': 20})
    monkeypatch.setattr(round_models, 'MAX_BYTES', 0)
    bounded = run(*arguments, stop={'rounds': 20}, name='bounded')
    assert 'peers_ahead' not in summary(exact)['warning_kinds']
    assert 'peers_ahead' in summary(bounded)['warning_kinds']
    assert losses(bounded)[:5] == losses(exact)[:5]
    assert losses(bounded) != losses(exact)
    assert losses(bounded)[-1] == losses(exact)[-1]


@pytest.mark.parametrize(
    ('training', 'metric'), [('gossip', 'average_model_accuracy'), ('all_reduce', 'test_accuracy')]
)
def test_the_accuracy_of_the_average_model_is_a_target(run, training, metric):
    curve = run(training).curves(metric)
    stopped = run(training, stop={'rounds': 10, 'metric': {'average_model_accuracy': 0.6}})
    first = curve[curve[metric] >= 0.6].rounds.min()
    assert summary(stopped)['rounds'] == summary(stopped)['rounds_to_target'] == first


def pair_up(node):
    while node.running:
        first = yield node.receive('ready')
        second = yield node.receive('ready')
        node.send(first.source, partner=second.source)
        node.send(second.source, partner=first.source)


def in_groups(node):
    """Average with the next idle worker, as in Prague."""
    while node.running:
        trained = yield node.train(node.model, 1)
        node.send(node.servers, ready=1)
        message = yield node.receive('partner')
        node.model = yield node.all_reduce(trained, [node.id, message.partner])
        node.count('applied')
        node.updated()


@pytest.mark.parametrize('is_declared', [True, False])
def test_an_all_reduce_in_groups_counts_the_samples_of_fast_workers(run, is_declared):
    training = algorithm(server=pair_up, asynchronous=is_declared)(in_groups)
    result = summary(run(training, STRAGGLER, stop={'epochs': 3}))
    assert result['samples'] / 32 == pytest.approx(result['applied'], abs=8)  # one round
    assert result['epochs'] < 3.25
