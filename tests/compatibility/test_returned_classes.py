"""A user's code may build each result with the documented constructor of its public class."""

from dataclasses import dataclass

import numpy as np
import pytest

import bosphorus
from bosphorus import plugin
from bosphorus.plugin import AttackProperties, Shard

pytestmark = pytest.mark.slow

BASE = {
    'stop': {'rounds': 3},
    'cluster': {'topology': {'star': {'workers': 4, 'servers': 1}}},
    'learning': {'data': 'iris', 'model': 'linear', 'optimizer': {'sgd': {'lr': 0.1}}},
    'training': 'parameter_server',
}
INPUTS = np.random.default_rng(0).random((200, 4), np.float32)
LABELS = np.arange(200) % 3


@pytest.fixture
def summary(tmp_path):
    def summary(overrides):
        [run] = bosphorus.run(BASE, overrides=overrides, out=tmp_path, progress=False).runs
        return run.summary

    return summary


def attacked_by(attack):
    return {'adversary.workers': {'count': 1, 'attack': attack}}


@dataclass(frozen=True)
class NamedShard(Shard):
    name: str = ''


@pytest.mark.parametrize(
    'build',
    [
        lambda old, labels: Shard(old.inputs, labels, old.classes),
        lambda old, labels: Shard(**vars(old) | {'targets': labels}),
        lambda old, labels: NamedShard(old.inputs, labels, old.classes, 0, 1, 'flipped'),
    ],
    ids=['positions', 'keywords', 'subclass'],
)
def test_an_attack_on_data_may_build_its_shard(summary, build):
    @AttackProperties(acts_on='data', knows='own')
    def flip(samples, rng):
        return build(samples, samples.classes - 1 - samples.targets)

    expected = summary(attacked_by('label_flip'))['test_loss']
    assert summary(attacked_by(flip))['test_loss'] == expected


def test_the_hooks_of_an_attack_may_build_their_shards(summary):
    @AttackProperties(
        knows='own',
        poisons=lambda old, rng: Shard(old.inputs, 2 - old.targets, 3),
        measures=lambda test: Shard(test.inputs, test.targets, 3),
    )
    def flip(view):
        return view.own

    result = summary(attacked_by(flip))
    assert result['test_loss'] == pytest.approx(summary(attacked_by('label_flip'))['test_loss'])
    assert result['attack_success_rate'] == result['test_accuracy']


def middle(vectors):
    return plugin.Outcome(np.median(vectors, axis=0), None)


def descent():
    def update(gradient, state, parameters, factor=1.0):
        return parameters - np.float32(0.1 * factor) * gradient, state

    return plugin.Optimizer(lambda _: (), update)


def barrier(workers):
    return plugin.ClockRule(workers, may_proceed=lambda standing: standing.lag > 0)


def arrays(rng):
    return plugin.dataset('arrays', INPUTS, LABELS, plugin.Samples(INPUTS, LABELS))


def all_pairs(ranks):
    pairs = np.argwhere(~np.eye(ranks.count, dtype=bool))
    rows = [(0, source, target, 0, 1, True) for source, target in pairs]
    return plugin.Schedule(ranks.count, 1, *np.transpose(rows))


@pytest.mark.parametrize(
    ('key', 'custom', 'builtin'),
    [
        ('training.parameter_server.aggregation', middle, 'median'),
        ('training.parameter_server.sync', barrier, 'bsp'),
        ('learning.optimizer', descent, {'sgd': {'lr': 0.1}}),
        ('learning.data', arrays, (INPUTS, LABELS, INPUTS, LABELS)),
    ],
    ids=['Outcome', 'ClockRule', 'Optimizer', 'Samples'],
)
def test_a_built_result_trains_like_its_built_in(summary, key, custom, builtin):
    expected = summary({key: builtin})['test_loss']
    assert summary({key: custom})['test_loss'] == pytest.approx(expected, rel=1e-5)


def test_a_built_schedule_averages_like_a_server(summary):
    training = {'all_reduce': {'algorithm': all_pairs}}
    result = summary({'training': training, 'cluster.topology.star.servers': 0})
    assert result['test_loss'] == pytest.approx(summary({})['test_loss'], rel=1e-5)


def test_a_built_network_sends_its_parameters(summary):
    def affine(task):
        output = plugin.head(None, task)
        return plugin.Network([plugin.dense(4, output.units, 'glorot_uniform')], output.loss)

    assert summary({'learning.model': affine})['bytes'] == summary({})['bytes']


@pytest.mark.torch
def test_a_built_trainable_trains_like_its_module(summary):
    torch = pytest.importorskip('torch')
    module = torch.nn.Linear(4, 3)
    trainable = plugin.Trainable(module, torch.nn.functional.cross_entropy)
    expected = summary({'learning.model': module})['test_loss']
    assert summary({'learning.model': trainable})['test_loss'] == pytest.approx(expected, rel=1e-5)


def test_an_option_may_have_the_name_of_a_default_hooks_argument(summary):
    def negate(view, *, samples: int = 1):
        return -samples * view.own

    def average(vectors, *, n: int = 1, d: int = 1):
        return vectors.mean(axis=0) * n / d

    result = summary(attacked_by(negate) | {'training.parameter_server.aggregation': average})
    expected = summary(attacked_by('sign_flip'))['test_loss']
    assert result['test_loss'] == pytest.approx(expected, rel=1e-5)
