"""Pairwise averaging preserves the mean, never deadlocks, and tolerates lost messages."""

from functools import partial

import numpy as np
import pytest
from hypothesis import Phase, example, given, settings
from hypothesis import strategies as st

from bosphorus.simulator.cluster.cluster import LinkSettings
from bosphorus.simulator.registry import ATTACKS
from bosphorus.simulator.seeds import Seeds
from bosphorus.simulator.training import Every
from bosphorus.simulator.training.algorithms.gossip.pairwise import MAX_BACKLOG
from bosphorus.simulator.training.basics.adversary import Adversary, Attackers
from tests.computed import next_gradient

# The links here are slow, so a peer makes one offer per MAX_BACKLOG rounds.


@pytest.fixture
def tools(tools):
    """Evaluate rarely, because these tests read only the final metrics."""
    tools.make = partial(tools.make, every=Every(60, 'rounds'))
    return tools


@pytest.mark.slow
@pytest.mark.parametrize('sigma', [None, 0.7])
@pytest.mark.parametrize(('topology', 'workers'), [('ring', 2), ('ring', 7), ('star', 6)])
def test_the_mean_is_kept_and_the_peers_agree(tools, topology, workers, sigma):
    experiment = tools.make(topology, workers=workers, rounds=60 * MAX_BACKLOG, sigma=sigma)
    run = tools.gossip(experiment, 'pairwise', start='own')
    expected = run.starts.mean(axis=0)
    np.testing.assert_allclose(run.models.mean(axis=0), expected, atol=1e-5)
    assert run.summary['consensus'] < 0.05 * np.linalg.norm(run.starts - expected, axis=1).mean()


@settings(max_examples=12, deadline=None, phases=[Phase.explicit, Phase.generate])
@example(seed=117, loss=0.3, sigma=1.0, attempts=16, faulty=True, timeout='3 ms')
@example(seed=72, loss=0.3, sigma=None, attempts=1, faulty=True, timeout='3 ms')
@given(
    seed=st.integers(0, 1000),
    loss=st.sampled_from([0.0, 0.3]),
    sigma=st.sampled_from([None, 1.0]),
    attempts=st.sampled_from([1, 16]),
    faulty=st.booleans(),
    timeout=st.sampled_from([None, '3 ms', '20 ms']),
)
@pytest.mark.slow
def test_lost_and_late_offers_and_answers_keep_the_sum(
    request, seed, loss, sigma, attempts, faulty, timeout
):
    """Else the peers would agree on something else than the mean of their starts."""
    tools = request.getfixturevalue('tools')
    link_settings = LinkSettings(resend=0.01, attempts=attempts)
    options = {'loss': loss, 'sigma': sigma, 'link_settings': link_settings}
    # An averaging that is under way at the end shifts the mean, unless the peers agree by then.
    offers = 360 if loss and timeout == '3 ms' else 120
    experiment = tools.make('torus', workers=9, seed=seed, rounds=offers * MAX_BACKLOG, **options)
    if faulty:
        tools.faulted(experiment, {'link_down': {'links': '0-1', 'up': '3 ms', 'down': '2 ms'}})
    run = tools.gossip(experiment, 'pairwise', start='own', timeout=timeout)
    expected = run.starts.mean(axis=0)
    np.testing.assert_allclose(run.models.mean(axis=0), expected, atol=1e-4)
    np.testing.assert_allclose(run.models, np.tile(expected, (9, 1)), atol=1e-2)


def test_a_peer_waits_no_longer_than_the_timeout_for_an_answer(tools):
    experiment = tools.make('ring', workers=6, rounds=20)
    silent = Attackers('peers', (2,), (ATTACKS.read('withhold'),))
    experiment.adversary = Adversary([silent], Seeds(7))
    assert tools.gossip(experiment, 'pairwise', timeout='20 ms').summary['rounds'] == 20


def test_of_two_crossing_offers_one_is_rejected_and_the_other_waits(tools):
    experiment = tools.make('ring', workers=2, rounds=3 * MAX_BACKLOG)
    run = tools.gossip(experiment, 'pairwise', start='own')
    # both offer at once: one peer rejects with 8 bytes, and then the other answers
    first = run.table('messages').sort_values('sent_ns', kind='stable').head(4)
    assert [*first.kind] == ['offer', 'offer', 'rejection', 'model']
    assert {*first.source[2:]} == {0, 1}
    assert [*first.bytes[2:]] == [8, 4 * run.models.shape[1]]
    np.testing.assert_allclose(run.models, run.starts.mean(axis=0)[None].repeat(2, 0), atol=1e-6)


def test_a_round_averages_one_update_per_peer(tools):
    experiment = tools.make('ring', workers=5, rounds=8, rate=0.1, sigma=1.0)
    run = tools.gossip(experiment, 'pairwise')
    learning = experiment.learning
    assert run.summary['epochs'] == pytest.approx(8 * 5 * 8 / learning.samples_per_epoch)


def test_a_lone_peer_descends_as_plain_sgd(tools):
    experiment = tools.make('ring', workers=1, rounds=6, rate=0.2)
    run = tools.gossip(experiment, 'pairwise')
    learning = tools.make('ring', workers=1).learning
    model = learning.initial
    for _ in range(6):
        model = model - np.float32(0.2) * next_gradient(learning, 0, model)
    np.testing.assert_allclose(run.models[0], model, atol=1e-5)


@pytest.mark.slow
def test_an_offer_that_a_paused_peer_has_queued_does_not_block_its_sender(tools):
    for seed in range(3, 11):
        experiment = tools.make('ring', workers=6, seed=seed, rounds=60)
        tools.faulted(experiment, {'device_down': {'devices': 2, 'at': '5 ms'}})
        assert tools.gossip(experiment, 'pairwise', start='own').summary['rounds'] == 60


def test_the_other_peers_continue_after_a_crash(tools):
    experiment = tools.make('ring', workers=6, rounds=90)
    tools.faulted(experiment, {'device_down': {'devices': 2, 'at': '5 ms'}})
    run = tools.gossip(experiment, 'pairwise', start='own')
    assert run.summary['rounds'] == 90
    others = [0, 1, 3, 4, 5]
    assert np.ptp(run.models[others], axis=0).max() < 0.1


def test_a_recovered_peer_copies_a_model(tools):
    experiment = tools.make('ring', workers=4, rounds=80)
    tools.faulted(experiment, {'churn': {'devices': 2, 'at': '10 ms', 'until': '50 ms'}})
    run = tools.gossip(experiment, 'pairwise', start='own')
    assert run.summary['consensus'] < 0.05


@pytest.mark.slow
@pytest.mark.parametrize('loss', [0.0, 0.3])
def test_compressed_averaging_keeps_the_sum(tools, loss):
    experiment = tools.make('ring', workers=5, rounds=150 * MAX_BACKLOG, loss=loss, sigma=0.7)
    run = tools.gossip(
        experiment, 'pairwise', start='own', compression=[{'top_k': {'fraction': 0.3}}]
    )
    expected = run.starts.mean(axis=0)
    np.testing.assert_allclose(run.models.mean(axis=0), expected, atol=1e-4)
    assert run.summary['consensus'] < 0.05 * np.linalg.norm(run.starts - expected, axis=1).mean()
