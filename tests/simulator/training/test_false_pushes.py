"""Byzantine workers of a parameter server: what they push, when, and what comes of it."""

import numpy as np
import pytest

from bosphorus.simulator.registry import ATTACKS, KINDS
from bosphorus.simulator.seeds import Seeds
from bosphorus.simulator.training import RunInfo
from bosphorus.simulator.training.basics.adversary import (
    Adversary,
    Attackers,
    AttackPeriod,
    AttackTime,
)
from tests.computed import next_gradient


@pytest.fixture
def attacked(make_experiment, train):
    """Train with some Byzantine workers, and return what came out."""

    def run(*attacks, byzantine=(3,), period=AttackPeriod(), knowledge='all', seed=7, **options):
        settings = {
            k: options.pop(k) for k in ('workers', 'stop', 'sigma', 'servers') if k in options
        }
        experiment = make_experiment(seed=seed, **settings)
        choices = tuple(ATTACKS.read(attack) for attack in attacks)
        party = (
            [Attackers('workers', tuple(byzantine), choices, period, knowledge)] if attacks else []
        )
        experiment.adversary = Adversary(party, Seeds(seed))
        return train(experiment, 'parameter_server', **options)

    return run


def test_without_byzantine_nodes_nothing_changes(attacked):
    plain, watched = attacked(), attacked('scaled', byzantine=())
    assert (plain.model == watched.model).all()
    assert plain.summary == watched.summary


@pytest.mark.parametrize('shards', [1, 3])
def test_one_byzantine_node_controls_the_mean(attacked, make_experiment, shards):
    wanted = {'scaled': {'factor': 0.0, 'offset': 2.0}}
    found = attacked(wanted, stop={'rounds': 3}, shards=shards)
    start = make_experiment().learning.initial
    assert found.model == pytest.approx(start - 3 * 0.1 * 2.0, abs=1e-5)


def test_attacks_act_only_in_their_period(attacked):
    honest = attacked(stop={'rounds': 2})
    until_then = attacked('scaled', stop={'rounds': 2}, period=AttackPeriod(AttackTime(2)))
    assert (honest.model == until_then.model).all()
    before = attacked('scaled', stop={'rounds': 3}, period=AttackPeriod(AttackTime(2)))
    after = attacked(
        'scaled', stop={'rounds': 3}, period=AttackPeriod(None, AttackTime(0.5, 'seconds'))
    )
    assert not np.allclose(before.model, attacked(stop={'rounds': 3}).model)
    assert not np.allclose(before.model, after.model)


def test_attacks_take_no_simulated_time(attacked):
    honest, attacked = attacked(sigma=0.5), attacked('scaled', sigma=0.5)
    assert honest.summary['simulated_seconds'] == attacked.summary['simulated_seconds']
    assert honest.summary['bytes'] == attacked.summary['bytes']


def test_local_knowledge_changes_the_attack(attacked):
    z = {'little_is_enough': {'z': 1.0}}
    models = [
        attacked(z, byzantine=(2, 3), knowledge=knowledge).model for knowledge in ('own', 'all')
    ]
    assert not np.allclose(*models)


CLOCKS = [
    'bsp',
    {'bsp': {'timeout': '20 ms'}},
    {'backup': {'wait_for': 3}},
    {'backup': {'wait_for': 3, 'late': 'apply'}},
    {'ssp': {'staleness': 1}},
    'asp',
]


@pytest.mark.slow
@pytest.mark.parametrize('clock', CLOCKS, ids=str)
@pytest.mark.parametrize('more', [{}, {'compression': ['int8']}, {'shards': 2}], ids=str)
def test_attacks_run_reproducibly_in_every_sync_mode(attacked, clock, more):
    some = ['little_is_enough', {'gaussian': {'std': 0.1}}]
    runs = [attacked(*some, sync=clock, sigma=1.0, **more) for _ in range(2)]
    assert (runs[0].model == runs[1].model).all()
    assert np.isfinite(runs[0].model).all()
    assert runs[0].summary == runs[1].summary


ON_VALUES = [name for name in ATTACKS if ATTACKS.entry(name).properties.acts_on == 'values']
FIT = [name for name in ON_VALUES if not ATTACKS.entry(name).properties.needs_receiver]


@pytest.mark.slow
@pytest.mark.parametrize('rule', ['mean', {'krum': {'f': 1}}], ids=str)
@pytest.mark.parametrize('attack', FIT)
def test_every_attack_runs_against_a_robust_rule(attacked, attack, rule):
    found = attacked(attack, workers=5, byzantine=(4,), stop={'rounds': 2}, aggregation=rule)
    assert found.summary['rounds'] == 2
    assert np.isfinite(found.model).all() == (rule != 'mean' or attack not in ('nan', 'infinite'))


def test_krum_rejects_large_byzantine_vectors(attacked):
    krum = {'krum': {'f': 1}}
    honest = attacked(workers=5, stop={'rounds': 20}, aggregation=krum)
    attacked = attacked(
        {'gaussian': {'std': 200.0}},
        workers=5,
        byzantine=(4,),
        stop={'rounds': 20},
        aggregation=krum,
    )
    assert attacked.summary['test_accuracy'] > honest.summary['test_accuracy'] - 0.1


def mean_of(vectors):
    return np.mean(vectors, axis=0)


def test_workers_send_their_momentum(attacked, make_experiment):
    keep, rounds = 0.5, 3
    found = attacked(worker_momentum=keep, stop={'rounds': rounds})
    learning = make_experiment().learning
    model, sent = learning.initial, [np.zeros_like(learning.initial)] * 4
    for _ in range(rounds):
        new = [next_gradient(learning, worker, model) for worker in range(4)]
        sent = [keep * old + (1 - keep) * each for old, each in zip(sent, new, strict=True)]
        model = model - 0.1 * mean_of(sent)
    assert found.model == pytest.approx(model, abs=1e-6)


def test_byzantine_nodes_see_the_momentum_that_honest_workers_send(attacked):
    wanted = {'scaled': {'factor': 0.0, 'offset': 1.0}}
    found = attacked(wanted, worker_momentum=0.9, stop={'rounds': 2})
    start = attacked('zero', byzantine=(0, 1, 2, 3), stop={'rounds': 1}).model
    assert found.model == pytest.approx(start - 2 * 0.1, abs=1e-5)


def test_one_byzantine_node_controls_the_model_under_asp(attacked):
    far = {'scaled': {'factor': 0.0, 'offset': 50.0}}
    found = attacked(far, sync='asp', stop={'rounds': 3})
    assert np.median(found.model) < -10


@pytest.mark.slow
@pytest.mark.parametrize('clock', ['asp', {'ssp': {'staleness': 2}}], ids=str)
def test_a_buffered_rule_withstands_an_attack_that_breaks_the_mean(attacked, clock):
    loud = {'gaussian': {'std': 200.0}}
    options = {'workers': 7, 'byzantine': (6,), 'stop': {'rounds': 30}, 'sync': clock}
    bare = attacked(loud, **options)
    on_guard = attacked(loud, **options, aggregation={'multi_krum': {'f': 1}}, buffer=5)
    honest = attacked(
        **{**options, 'byzantine': ()}, aggregation={'multi_krum': {'f': 1}}, buffer=5
    )
    assert np.abs(on_guard.model - honest.model).max() < 1.0
    assert np.abs(bare.model).max() > 10.0


def test_the_mean_of_a_buffer_of_one_is_the_asynchronous_update(attacked):
    plain = attacked(workers=1, byzantine=(), sync='asp')
    buffered = attacked(workers=1, byzantine=(), sync='asp', buffer=1)
    assert plain.model == pytest.approx(buffered.model, abs=1e-6)


def test_a_late_round_waits_until_its_rule_has_enough_vectors(attacked):
    krum = {'krum': {'f': 1}}
    clock = {'bsp': {'timeout': '1 ms'}}  # sooner than any worker
    found = attacked(workers=7, sync=clock, aggregation=krum, sigma=1.0)
    assert found.summary['rounds'] == 5


def test_weights_are_the_sample_counts_of_the_gradients(attacked):
    even, weighted = (attacked(weighted=is_weighted, sigma=0.3) for is_weighted in (False, True))
    assert even.model == pytest.approx(weighted.model, abs=1e-6)  # all use as many
    wanted = {'scaled': {'factor': 0.0, 'offset': 2.0}}
    ruled = attacked(wanted, weighted=True, stop={'rounds': 3})
    start = attacked('zero', byzantine=(0, 1, 2, 3), stop={'rounds': 1}).model
    assert ruled.model == pytest.approx(start - 3 * 0.1 * 2.0, abs=1e-5)


def test_attack_metrics_appear_in_the_summary(attacked):
    found = attacked('sign_flip', workers=5, byzantine=(4,), aggregation={'multi_krum': {'f': 1}})
    names = {'aggregate_distance', 'aggregate_angle', 'byzantine_share', 'variance_to_norm'}
    assert names | {'rounds_per_second'} <= found.summary.keys()
    assert 0 <= found.summary['byzantine_share'] <= 1
    assert not names & attacked().summary.keys()


CHECK = KINDS.read('parameter_server').properties.check


@pytest.mark.parametrize(
    ('options', 'said'),
    [
        ({'aggregation': {'krum': {'f': 4}}}, 'krum requires n >= 2f + 3, found n=10 and f=4'),
        ({'sync': 'asp', 'aggregation': {'krum': {'f': 1}}}, '`f` or aggregate more gradients'),
        ({'sync': 'asp', 'aggregation': {'krum': {'f': 4}}, 'buffer': 10}, 'n=10 and f=4'),
        ({'sync': 'asp', 'buffer': 11}, 'must be at most the number of workers (10), found 11'),
        ({'buffer': 5}, '`buffer` requires an asynchronous `sync` mode, but bsp'),
        ({'buffer_staleness': 5}, '`buffer_staleness` requires `buffer`'),
        ({'weighted': True, 'aggregation': 'median'}, 'weighted: median does not support weights'),
        ({'sync': {'backup': {'wait_for': 4}}, 'aggregation': {'krum': {'f': 1}}}, 'n=4 and f=1'),
    ],
    ids=str,
)
def test_invalid_attack_settings_are_rejected_with_the_numbers(options, said):
    choice = KINDS.read({'parameter_server': options})
    [problem] = CHECK(RunInfo(workers=10, servers=1, parameters=99), **choice.options)
    assert said in problem


def test_roles_declare_the_capabilities_of_byzantine_workers():
    roles = KINDS.read('parameter_server').properties.roles()
    assert roles['workers'].tries_rule
    assert not roles['workers'].has_receiver
