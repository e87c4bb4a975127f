"""A Byzantine rank inside an all-reduce: how far its attack spreads, and what stops it."""

import numpy as np
import pytest

from bosphorus.simulator.collectives import Ranks, apply
from bosphorus.simulator.registry import ALL_REDUCES, ATTACKS, FAULTS, KINDS
from bosphorus.simulator.seeds import Seeds
from bosphorus.simulator.training import RunInfo
from bosphorus.simulator.training.basics.adversary import (
    Adversary,
    Attackers,
    AttackPeriod,
    AttackTime,
)
from tests.computed import next_gradient

BYZANTINE = 2
ATTACK = {'constant': {'value': 1e3}}
SIMPLE = [name for name in ALL_REDUCES if name not in ('hierarchical', 'torus_2d')]


@pytest.fixture
def reduce_(make_experiment, train):
    def run(*attacks, byzantine=(BYZANTINE,), period=AttackPeriod(), faults=None, **options):
        world = {k: options.pop(k) for k in ('stop', 'workers', 'sigma', 'rate') if k in options}
        world = {'workers': 8, 'servers': 0, 'stop': {'rounds': 2}} | world
        experiment = make_experiment(**world)
        choices = tuple(ATTACKS.read(attack) for attack in attacks)
        party = [Attackers('ranks', tuple(byzantine), choices, period)] if attacks else []
        experiment.adversary = Adversary(party, Seeds(7))
        if faults:
            FAULTS.read(faults)(experiment.cluster, Seeds(1))
        metrics, record = [], experiment.recorder.metric
        experiment.recorder.metric = lambda *row: (metrics.append(row), record(*row))
        trained = train(experiment, 'all_reduce', **options)
        trained.errors = picture(metrics, world['workers'])
        trained.metrics = metrics
        trained.experiment = experiment
        return trained

    return run


def picture(metrics, ranks):
    rows = [row for row in metrics if row[4].startswith('error of piece')]
    found = np.full((ranks, ranks), np.nan)
    for row in rows:
        found[row[3], int(row[4].rpartition(' ')[2])] = row[5]
    return found


def reached(algorithm, ranks, byzantine):
    """Return which pieces of which ranks what *byzantine* sends has to do with, piece by piece."""
    schedule = ALL_REDUCES.read(algorithm)(Ranks(ranks))
    marks = apply(
        schedule,
        np.zeros((ranks, 8 * schedule.chunks)),
        np.maximum,
        lambda *_: np.ones_like(_[-1]),
        byzantine=[byzantine],
    )
    return np.stack([piece.max(axis=1) for piece in np.array_split(marks, ranks, axis=1)], axis=1)


@pytest.mark.slow
@pytest.mark.parametrize('algorithm', SIMPLE)
def test_an_attack_spreads_as_far_as_the_schedule_allows(reduce_, algorithm):
    run = reduce_(ATTACK, algorithm=algorithm, workers=8)
    honest = [rank for rank in range(8) if rank != BYZANTINE]
    expected = reached(algorithm, 8, BYZANTINE)[honest] > 0
    # blobs' model has 9 parameters, so chunks of 8 ranks are not all alike
    wrong = run.errors[honest] > 1e-3
    assert wrong[:, 1:].mean() == pytest.approx(expected[:, 1:].mean(), abs=0.15)
    assert run.summary['lie_spread'] == wrong.mean()


@pytest.mark.parametrize('algorithm', ['ring', 'tree', 'butterfly', 'all_to_all'])
def test_one_byzantine_node_corrupts_most_of_a_sum_in_transit(reduce_, algorithm):
    run = reduce_(ATTACK, algorithm=algorithm)
    assert run.summary['lie_spread'] > 0.85
    assert run.errors[BYZANTINE].min() < 1e-3 or algorithm in ('ring', 'tree', 'butterfly')


def test_where_all_are_byzantine_no_honest_member_is_deceived(reduce_):
    assert 'lie_spread' not in reduce_(ATTACK, byzantine=range(8)).summary


def test_all_gather_with_a_robust_rule_stops_the_attack(reduce_):
    options = {'algorithm': 'all_to_all', 'stop': {'rounds': 40}, 'rate': 0.5}
    honest = reduce_(**options)
    attack = {'sign_flip': {'factor': 20.0}}
    spoilt = reduce_(attack, **options)
    robust = reduce_(attack, **options, aggregation={'krum': {'f': 1}})
    median = reduce_(attack, **options, aggregation='median')
    assert spoilt.summary['lie_spread'] == 1.0
    assert robust.summary['lie_spread'] == 0.0
    assert median.summary['lie_error'] < spoilt.summary['lie_error'] / 2
    for result in (robust, median):
        assert result.summary['test_accuracy'] > honest.summary['test_accuracy'] - 0.1
    assert spoilt.summary['test_accuracy'] < honest.summary['test_accuracy'] - 0.2


def test_robust_aggregation_sends_whole_vectors_to_all_ranks(reduce_):
    ring = reduce_(algorithm='ring')
    robust = reduce_(algorithm='all_to_all', aggregation='median')
    assert robust.summary['bytes'] == robust.predicted['bytes']
    assert robust.summary['bytes'] == pytest.approx(8 / 2 * ring.summary['bytes'])


@pytest.mark.parametrize('algorithm', ['all_to_all', 'round_robin'])
@pytest.mark.parametrize(
    'rule', ['median', {'multi_krum': {'f': 1}}, {'bucketing': {'rule': 'median'}}]
)
def test_all_ranks_agree_without_byzantine_nodes(reduce_, make_experiment, algorithm, rule):
    run = reduce_(algorithm=algorithm, aggregation=rule, stop={'rounds': 1})
    if rule == 'median':
        learning = make_experiment(workers=8, servers=0).learning
        gradients = [next_gradient(learning, w, learning.initial) for w in range(8)]
        expected = learning.initial - 0.1 * np.median(gradients, axis=0)
        np.testing.assert_allclose(run.model, expected, atol=1e-6)


def test_aggregating_takes_time_after_the_last_vector(reduce_):
    plain, robust = (
        reduce_(algorithm='all_to_all', aggregation=rule) for rule in ('mean', 'geometric_median')
    )
    assert robust.summary['simulated_seconds'] > plain.summary['simulated_seconds']


def test_a_rank_may_send_each_other_rank_a_different_vector(reduce_):
    run = reduce_(ATTACK, 'equivocate', algorithm='all_to_all')
    errors = run.errors[[rank for rank in range(8) if rank != BYZANTINE]]
    assert not np.allclose(errors[0], errors[1], rtol=1e-4)
    same = reduce_(ATTACK, algorithm='all_to_all')
    errors = same.errors[[rank for rank in range(8) if rank != BYZANTINE]]
    np.testing.assert_allclose(errors, errors[:1].repeat(7, axis=0), rtol=1e-4)


def test_ranks_attack_in_their_period_only(reduce_):
    honest = reduce_(stop={'rounds': 2})
    later = reduce_(ATTACK, stop={'rounds': 2}, period=AttackPeriod(AttackTime(2)))
    np.testing.assert_array_equal(honest.model, later.model)
    assert np.isnan(later.errors).all()


def test_honest_ranks_are_measured(reduce_):
    run = reduce_(ATTACK)
    rated = {row[3] for row in run.metrics if row[4] == 'test_accuracy'} - {-1}
    assert rated == set(range(8)) - {BYZANTINE}


@pytest.mark.slow
@pytest.mark.parametrize(
    'name', [n for n in ATTACKS if ATTACKS.entry(n).properties.acts_on != 'time']
)
@pytest.mark.parametrize('options', [{}, {'algorithm': 'all_to_all', 'aggregation': 'median'}])
def test_every_attack_runs_against_an_all_reduce(reduce_, name, options):
    robust = 'aggregation' in options
    role = KINDS.read({'all_reduce': options}).properties.roles(
        **KINDS.read({'all_reduce': options}).options
    )['ranks']
    needs = ATTACKS.entry(name).properties.tries_rule and not role.tries_rule
    if needs or ATTACKS.entry(name).properties.needs_receiver:
        return
    if ATTACKS.entry(name).properties.needs_model and not robust:
        assert 'partial sums' in next(role.problems(ATTACKS.read(name), 'ranks', 'all_reduce'))
        return
    run = reduce_(name, **options)
    assert run.summary['rounds'] == 2
    assert np.isfinite(run.model).all() or not robust


def test_a_rebuilt_group_keeps_aggregating_robustly(reduce_):
    options = {'algorithm': 'all_to_all', 'aggregation': 'median', 'timeout': '10 ms'}
    fault = {'churn': {'devices': 5, 'at': '20 ms', 'until': '80 ms'}}
    run = reduce_('sign_flip', **options, faults=fault, stop={'rounds': 12})
    assert run.summary['rounds'] == 12
    clipped = {**options, 'aggregation': {'centered_clipping': {'radius': 1.0}}}
    run = reduce_('sign_flip', **clipped, faults=fault, stop={'rounds': 12})
    assert np.isfinite(run.model).all()


@pytest.mark.parametrize('buckets', [2, 3])
def test_buckets_are_aggregated_separately(reduce_, buckets):
    options = {'algorithm': 'all_to_all', 'aggregation': 'median'}
    whole, cut = (reduce_(**options, buckets=count) for count in (1, buckets))
    np.testing.assert_allclose(whole.model, cut.model, atol=1e-6)  # coordinate by coordinate
    attacked = reduce_(ATTACK, **options, buckets=buckets)
    assert np.isfinite(attacked.errors).all()


@pytest.mark.parametrize(
    ('options', 'words'),
    [
        ({'algorithm': 'ring', 'aggregation': 'median'}, None),  # gathers instead of adding up
        (
            {'algorithm': 'all_to_all', 'aggregation': {'krum': {'f': 3}}},
            'krum requires n >= 2f + 3',
        ),
        ({'algorithm': 'round_robin', 'aggregation': 'median'}, None),
        ({'algorithm': 'ring', 'aggregation': 'mean'}, None),
    ],
)
def test_robust_rules_are_checked_against_the_collective(options, words):
    choice = KINDS.read({'all_reduce': options})
    found = list(choice.properties.check(RunInfo(workers=8), **choice.options))
    assert found == [] if words is None else words in found[0]


@pytest.mark.parametrize('algorithm', ['all_to_all', 'ring'])
def test_a_rule_takes_compressed_vectors_as_a_server_does(
    reduce_, make_experiment, train, algorithm
):
    options = {
        'aggregation': 'median',
        'compression': [{'top_k': {'fraction': 0.5}}, 'error_feedback'],
    }
    served = train(make_experiment(workers=8, stop={'rounds': 5}), 'parameter_server', **options)
    run = reduce_(algorithm=algorithm, stop={'rounds': 5}, **options)
    np.testing.assert_allclose(run.model, served.model, atol=1e-6)


def test_equivocation_splits_the_ranks_under_all_to_all_but_not_in_a_ring(reduce_):
    options = {'aggregation': 'median', 'stop': {'rounds': 1}}
    apart = reduce_(ATTACK, 'equivocate', algorithm='all_to_all', **options)
    assert apart.summary['consensus'] > 1e-6
    # in a ring, neighbours pass on what they have been told
    together = reduce_(ATTACK, 'equivocate', algorithm='ring', **options)
    assert 'consensus' not in together.summary


def test_an_adaptive_attacker_may_send_before_any_honest_rank(reduce_):
    """Where sizes depend on values, it is decided at once: no honest rank has said anything yet."""
    lengths = [{'threshold': {'value': 0.01}}, 'error_feedback']
    rule = {'aggregation': {'krum': {'f': 2}}, 'compression': lengths}
    assert reduce_('little_is_enough_optimized', byzantine=(0,), **rule).summary['rounds'] == 2
