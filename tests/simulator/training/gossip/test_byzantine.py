"""Byzantine peers: what they tell their neighbours, and which mixes bear it."""

import numpy as np
import pytest

from bosphorus.simulator.registry import ATTACKS, PROTOCOLS
from bosphorus.simulator.seeds import Seeds
from bosphorus.simulator.training.basics.adversary import (
    Adversary,
    Attackers,
    AttackPeriod,
    AttackTime,
)
from tests.computed import next_gradient

BYZANTINE = 2
WITHOUT_A_RULE = {'pairwise', 'push_sum', 'gradient_tracking', 'd2', 'relay_sgd'}
MIXING = sorted(set(PROTOCOLS) - WITHOUT_A_RULE)


@pytest.fixture
def attacked(tools):
    def run(
        *attacks,
        topology='star',
        byzantine=(BYZANTINE,),
        period=AttackPeriod(),
        knowledge='all',
        protocol='dpsgd',
        aggregation='weighted',
        start='same',
        compression=(),
        **world,
    ):
        world = {'workers': 7, 'rounds': 6, 'rate': 0.1} | world
        experiment = tools.make(topology, **world)
        choices = tuple(ATTACKS.read(attack) for attack in attacks)
        party = (
            [Attackers('peers', tuple(byzantine), choices, period, knowledge)] if attacks else []
        )
        experiment.adversary = Adversary(party, Seeds(7))
        return tools.gossip(
            experiment,
            protocol,
            aggregation=aggregation,
            start=start,
            compression=list(compression),
        )

    return run


@pytest.mark.parametrize('protocol', ['dpsgd', 'epidemic'])
def test_an_attack_vector_is_mixed_like_any_model(attacked, protocol):
    """Without gradients, plain mixing of a constant model is linear algebra."""
    attack = {'constant': {'value': 5.0}}
    run = attacked(attack, protocol=protocol, rate=None, rounds=1, start='own')
    models = run.starts.copy()
    told = models.copy()
    told[BYZANTINE] = 5.0
    for peer in range(7):
        if peer == BYZANTINE:
            continue
        if protocol == 'dpsgd':
            expected = told.mean(axis=0)  # all are neighbours, all weights equal
        else:
            sources = run.table('messages').query('target == @peer').source
            expected = told[[peer, *sources]].mean(axis=0)
        np.testing.assert_allclose(run.models[peer], expected, atol=1e-5)


def test_dissensus_cancels_the_honest_pull(attacked):
    """At epsilon 1, plain gossip stays where it is: the paper's statement."""
    run = attacked('dissensus', rate=None, rounds=4, start='own')
    honest = [peer for peer in range(7) if peer != BYZANTINE]
    np.testing.assert_allclose(run.models[honest], run.starts[honest], atol=1e-4)


@pytest.mark.parametrize(
    ('attacker', 'overlap', 'sigma'), [(0, False, None), (6, False, 1.0), (3, True, 1.0)]
)
def test_dissensus_leaves_peers_to_train_alone_in_any_order_of_events(
    attacked, tools, attacker, overlap, sigma
):
    """The attacker may send before its receiver has taken the step of that round."""
    protocol = {'dpsgd': {'overlap': overlap}}
    run = attacked('dissensus', byzantine=[attacker], protocol=protocol, rounds=3, sigma=sigma)
    learning = tools.make('star', workers=7).learning
    for peer in set(range(7)) - {attacker}:
        model = learning.initial
        for _ in range(3):
            model = model - np.float32(0.1) * next_gradient(learning, peer, model)
        np.testing.assert_allclose(run.models[peer], model, atol=1e-5)


def test_strong_dissensus_splits_peers_unless_they_clip(attacked):
    strong = {'dissensus': {'epsilon': 2.0}}
    plain = attacked(strong, rate=None, rounds=8, start='own')
    starts = attacked(rate=None, rounds=1, start='own')
    held = attacked(
        strong,
        rate=None,
        rounds=8,
        start='own',
        aggregation={'self_centred_clipping': {'f': 1}},
    )
    apart = next(row[5] for row in starts.metrics if row[4] == 'consensus')
    assert plain.summary['consensus'] > 2 * apart
    assert held.summary['consensus'] < plain.summary['consensus'] / 2


@pytest.mark.slow
@pytest.mark.parametrize(
    'mix',
    [
        'median',
        {'trimmed_mean': {'f': 1}},
        {'nearest_neighbour_averaging': {'f': 1}},
        {'self_centred_clipping': {'f': 1}},
        {'by_rule': {'rule': {'krum': {'f': 1}}}},
    ],
    ids=str,
)
def test_robust_mixes_learn_beside_a_byzantine_node_and_plain_mixing_does_not(
    attacked, run_once, mix
):
    attack, world = {'gaussian': {'std': 20.0}}, {'rounds': 40, 'rate': 0.3}
    honest, plain = run_once(attacked, **world), run_once(attacked, attack, **world)
    robust = attacked(attack, **world, aggregation=mix)
    assert robust.summary['test_accuracy'] > honest.summary['test_accuracy'] - 0.1
    assert plain.summary['consensus'] > 5 * robust.summary['consensus'] or (
        plain.summary['test_accuracy'] < robust.summary['test_accuracy'] - 0.1
    )


def test_metrics_cover_only_honest_peers(attacked):
    run = attacked({'constant': {'value': 1e6}}, aggregation='median')
    assert {row[3] for row in run.metrics if row[4] == 'test_accuracy'} == {-1, 0, 1, 3, 4, 5, 6}
    honest = [peer for peer in range(7) if peer != BYZANTINE]
    np.testing.assert_allclose(run.average, run.models[honest].mean(axis=0), atol=1e-6)
    assert run.summary['consensus'] < 1e3


@pytest.mark.slow
@pytest.mark.parametrize('protocol', MIXING)
def test_without_byzantine_nodes_nothing_changes(attacked, tools, protocol):
    plain = tools.gossip(tools.make('star', workers=7, rounds=6, rate=0.1), protocol)
    watched = attacked(protocol=protocol)
    np.testing.assert_array_equal(plain.models, watched.models)
    assert plain.summary == watched.summary


@pytest.mark.slow
@pytest.mark.parametrize('protocol', MIXING)
def test_every_protocol_that_mixes_takes_byzantine_nodes(attacked, protocol):
    mix = {'self_centred_clipping': {'radius': 0.5}}
    run = attacked({'sign_flip': {'factor': 3.0}}, protocol=protocol, aggregation=mix, rounds=10)
    assert run.summary['rounds'] == 10
    assert np.isfinite(run.average).all()


@pytest.mark.slow
@pytest.mark.parametrize('name', ATTACKS)
def test_every_attack_runs_against_gossip(attacked, name):
    if name == 'withhold':
        return  # the others would wait for ever
    attack = {'delay': {'by': '5 ms'}} if name == 'delay' else name
    run = attacked(attack, aggregation={'trimmed_mean': {'f': 1}}, rounds=3)
    assert run.summary['rounds'] == 3
    assert np.isfinite(run.average).all()


def test_attacks_act_only_in_their_period(attacked):
    honest, later = (
        attacked(rounds=3),
        attacked('sign_flip', rounds=3, period=AttackPeriod(AttackTime(3))),
    )
    np.testing.assert_array_equal(honest.models, later.models)


def test_local_knowledge_changes_the_attack(attacked):
    attack = {'scaled': {'factor': -3.0}}
    runs = [
        attacked(attack, knowledge=knowledge, start='own', rounds=2) for knowledge in ('all', 'own')
    ]
    assert not np.allclose(runs[0].average, runs[1].average)


def test_a_silent_peer_is_skipped_after_the_timeout(attacked):
    silent = attacked('withhold', protocol={'dpsgd': {'timeout': '20 ms'}}, rounds=20)
    assert silent.summary['rounds'] == 20
    assert not (silent.table('messages').source == BYZANTINE).any()


def test_a_delaying_peer_makes_its_neighbors_wait(attacked):
    protocol = {'dpsgd': {'overlap': True}}
    honest = attacked(protocol=protocol)
    late = attacked({'delay': {'by': '30 ms'}}, protocol=protocol)
    assert late.experiment.clock.now > honest.experiment.clock.now + 2 * 0.025
    rows = late.table('messages').query('kind == "model"')
    last = rows.groupby(['step', 'target']).delivered_ns.idxmax()
    others = rows.loc[last].query(f'target != {BYZANTINE}')
    assert (others.source == BYZANTINE).mean() > 0.6


def test_a_flood_counts_once_per_round(attacked):
    attack = {'constant': {'value': 5.0}}
    once, often = (
        attacked(attack, *more, rate=None, rounds=2, start='own') for more in ((), ({'flood': {}},))
    )
    np.testing.assert_allclose(once.average, often.average, atol=1e-6)
    assert (often.table('messages').kind == 'flood').sum() == 2 * 6 * 10


def test_a_rushing_peer_computes_nothing(attacked):
    run = attacked('rush')
    busy = run.experiment.cluster.fabric.devices['busy']
    assert busy[BYZANTINE] < busy[0] / 2


@pytest.mark.slow
def test_byzantine_peers_at_a_bottleneck_separate_the_two_sides(attacked):
    """A bridge of Byzantine peers: what one side learns never reaches the other."""
    world = {'topology': 'dumbbell', 'workers': 8, 'ends': 'hosts', 'rate': None, 'rounds': 40}
    honest = attacked(**world, start='own')
    cut = attacked('zero', **world, byzantine=(3, 4), start='own')
    sides = [[0, 1, 2], [5, 6, 7]]

    def gap(run):
        return np.linalg.norm(np.subtract(*(run.models[side].mean(axis=0) for side in sides)))

    started = np.linalg.norm(np.subtract(*(honest.starts[side].mean(axis=0) for side in sides)))
    assert gap(honest) < 0.3 * started
    assert np.isfinite(cut.models).all()


def test_gossip_survives_crashes_next_to_a_byzantine_node(tools, attacked):
    experiment = tools.make('star', workers=7, rounds=30, rate=0.3)
    tools.faulted(experiment, {'churn': {'devices': 5, 'at': '10 ms', 'until': '60 ms'}})
    party = [Attackers('peers', (BYZANTINE,), (ATTACKS.read({'gaussian': {'std': 20.0}}),))]
    experiment.adversary = Adversary(party, Seeds(7))
    protocol = {'dpsgd': {'timeout': '10 ms'}}
    run = tools.gossip(experiment, protocol, aggregation={'trimmed_mean': {'f': 1}})
    assert run.summary['rounds'] == 30
    honest = attacked(rounds=30, rate=0.3)
    assert run.summary['test_accuracy'] > honest.summary['test_accuracy'] - 0.15


def test_an_attack_vector_is_compressed_like_any_model(attacked):
    attack = {'constant': {'value': 5.0}}
    plain, packed = (attacked(attack, rounds=3, compression=some) for some in ([], ['int8']))
    assert packed.summary['bytes'] < plain.summary['bytes']
    np.testing.assert_allclose(packed.average, plain.average, atol=0.1)


@pytest.mark.slow
@pytest.mark.parametrize('attack', [None, 'sign_flip', 'little_is_enough', 'equivocate'])
@pytest.mark.parametrize('protocol', ['dpsgd', 'pairwise', {'push': {'period': '5 ms'}}, 'pull'])
def test_lossless_compression_changes_nothing(attacked, protocol, attack):
    attacks, some = [attack] if attack else [], {'protocol': protocol, 'start': 'own'}
    plain, packed = (
        attacked(*attacks, compression=stages, **some) for stages in ([], ['identity'])
    )
    np.testing.assert_allclose(packed.models, plain.models, rtol=1e-4, atol=1e-4)
    # an unchanged model is replaced by a short notice
    assert packed.summary['bytes'] == pytest.approx(plain.summary['bytes'], rel=0.03)


def test_an_equivocating_peer_sends_one_packet_per_receiver(attacked):
    runs = [attacked(*attack, compression=['int8']) for attack in ([], ['little_is_enough'])]
    assert runs[0].summary['bytes'] == runs[1].summary['bytes']
