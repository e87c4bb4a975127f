"""Gossip learning: merged by age, trained where models arrive, one after the other."""

import numpy as np
import pytest

from bosphorus.simulator.diagnostics.errors import StalledError
from tests.computed import next_gradient

WALKS = ['push', 'pull', 'push_pull']


def slow(name, **options):
    """A protocol whose periods leave room for what arrives."""
    return {name: {'period': '50 ms', **options}}


def ages(run):
    return [node.memory.get('age', 0) for node in run.nodes]


@pytest.mark.parametrize('name', WALKS)
def test_every_update_is_a_message_with_a_model(tools, name):
    experiment = tools.make('star', workers=8, rounds=6, rate=0.1)
    run = tools.gossip(experiment, slow(name))
    assert run.summary['epochs'] == pytest.approx(48 * 8 / experiment.learning.samples_per_epoch)
    assert 6 < max(ages(run)) <= 48 + 8
    messages = run.summary['messages']
    assert messages >= 48 * (2 if name == 'pull' else 1)


@pytest.mark.parametrize('merge', ['age', 'average', 'never'])
def test_gossip_learning_matches_the_recursion_of_its_paper(tools, merge):
    """Each model merges by age with one's own, and takes a step on local data."""
    experiment = tools.make('ring', workers=3, rounds=4, rate=0.2)
    run = tools.gossip(experiment, slow('push', merge=merge), start='own')
    learning = tools.make('ring', workers=3).learning
    models, older = list(run.starts), [0, 0, 0]
    sent = run.table('messages').sort_values('sent_ns')[:12]  # each is merged before the next
    for source, target in zip(sent.source, sent.target, strict=True):
        total = older[source] + older[target]
        by_age = older[source] / total if total else 0.5
        share = np.float32({'age': by_age, 'average': 0.5, 'never': 1.0}[merge])
        merged = (1 - share) * models[target] + share * models[source]
        gradient = next_gradient(learning, target, merged.astype(np.float32))
        models[target] = merged - np.float32(0.2) * gradient
        older[target] = 1 + (
            older[source] if merge == 'never' else max(older[source], older[target])
        )
    np.testing.assert_allclose(run.models, models, atol=1e-5)
    assert ages(run) == older


def test_models_that_arrive_during_training_are_merged_afterward(tools):
    experiment = tools.make('star', workers=10, rounds=4, rate=0.1)
    run = tools.gossip(experiment, {'push': {'period': '0.2 ms'}})
    # many more messages than updates, and yet no queue grows
    assert run.summary['messages'] >= 2 * 40
    assert max(len(node._inbox.arrived.get('model', ())) for node in run.nodes) < 30


@pytest.mark.slow
@pytest.mark.parametrize('name', WALKS)
def test_a_peer_pulled_during_training_sends_what_it_has_learned(tools, name):
    """It gave the model that it had just begun with: on fast links, none ever got on."""
    experiment = tools.make('star', workers=4, rounds=40, rate=0.1, latency=1e-7)
    experiment.cluster.devices.speed[:] /= 100
    run = tools.gossip(experiment, {name: {'merge': 'never'}})
    alone = tools.make('star', workers=1, rounds=round(np.mean(ages(run))), rate=0.1)
    expected = tools.gossip(alone, slow(name)).summary['test_loss']  # after as many steps
    assert run.summary['test_loss'] == pytest.approx(expected, abs=0.05)


def test_by_default_a_period_is_three_rounds_of_synchronous_gossip(tools):
    experiment = tools.make('ring', workers=4, rounds=2)
    run = tools.gossip(experiment, 'push')
    compute = experiment.learning.gradient_flops(0) / 1e6
    size = 4 * (1 + experiment.parameters) / 1e6
    sent = run.table('messages').query('source == 0').sent_ns
    assert np.diff(sent) / 1e9 == pytest.approx(3 * (compute + 2 * 1e-3 + size), rel=1e-6)


@pytest.mark.parametrize('name', WALKS)
def test_a_lone_peer_trains_once_per_period(tools, name):
    experiment = tools.make('ring', workers=1, rounds=5, rate=0.2)
    run = tools.gossip(experiment, slow(name))
    learning = tools.make('ring', workers=1).learning
    model = learning.initial
    for _ in range(5):
        model = model - np.float32(0.2) * next_gradient(learning, 0, model)
    np.testing.assert_allclose(run.models[0], model, atol=1e-6)
    assert run.summary['messages'] == 0


@pytest.mark.slow
@pytest.mark.parametrize('name', WALKS)
def test_a_run_without_arriving_models_ends_with_a_diagnosis(tools, name, monkeypatch):
    monkeypatch.setattr('bosphorus.simulator.training.experiment.MANY_EVENTS', 5000)
    experiment = tools.make('ring', workers=3, rounds=50)
    for link in ('0-1', '1-2', '0-2'):
        tools.faulted(experiment, {'link_down': {'links': link, 'at': '20 ms'}})
    with pytest.raises(
        StalledError, match=r'did not finish within .* device 0 has been waiting for model'
    ):
        tools.gossip(experiment, name)


def test_a_temporary_fault_is_waited_out(tools):
    experiment = tools.make('ring', workers=2, rounds=4)
    tools.faulted(experiment, {'link_down': {'links': '0-1', 'at': '20 ms', 'until': '50 s'}})
    run = tools.gossip(experiment, slow('push'))
    assert run.summary['rounds'] == 4
    assert experiment.clock.now > 50


def test_a_recovered_peer_copies_a_model_and_its_age(tools):
    experiment = tools.make('ring', workers=4, rounds=40, rate=0.1)
    tools.faulted(experiment, {'churn': {'devices': 2, 'at': '0.2 s', 'until': '0.5 s'}})
    run = tools.gossip(experiment, slow('push'))
    assert min(ages(run)) > max(ages(run)) / 2  # it took over what the others had done
