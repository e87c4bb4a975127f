"""Partial all-reduces: the fastest make a round, the others forward, come late, and catch up."""

import numpy as np
import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from bosphorus.simulator.diagnostics.errors import ScenarioError, StalledError
from bosphorus.simulator.registry import ATTACKS, FAULTS, KINDS, RULES
from bosphorus.simulator.robust.aggregation import flops
from bosphorus.simulator.seeds import Seeds
from bosphorus.simulator.training import Every, RunInfo
from bosphorus.simulator.training.basics.adversary import Adversary, Attackers
from tests.computed import next_gradient

BANDWIDTH, LATENCY, SPEED = 1e6, 1e-3, 1e6  # of the fixture's star
WORD = 8.0
SLOW = 10.0

quick = settings(
    max_examples=12, deadline=None, suppress_health_check=[HealthCheck.function_scoped_fixture]
)


@pytest.fixture
def reduce_(make_experiment, train):
    """Run an all_reduce with some slow ranks; return what was called, and what came of it.

    Each of its `calls` is the time, and (rank, round in which it began) of what is brought.
    """

    def run(slow=(3,), *, faults=None, attack=None, factor=SLOW, **options):
        names = ('stop', 'workers', 'sigma', 'rate', 'sharing', 'seed', 'servers', 'every')
        world = {name: options.pop(name) for name in names if name in options}
        experiment = make_experiment(**({'servers': 0, 'stop': {'rounds': 12}} | world))
        for number in slow:
            experiment.cluster.devices.speed[number] /= factor
        if attack:
            byzantine, choice = attack
            party = [Attackers('ranks', byzantine, (ATTACKS.read(choice),))]
            experiment.adversary = Adversary(party, Seeds(7))
        if faults:
            FAULTS.read(faults)(experiment.cluster, Seeds(1))
        spans, rows, calls = [], [], []
        experiment.cluster.fabric.tap(spans=spans.append)
        metric, hand_over = experiment.recorder.metric, experiment.transport.hand_over

        def note(device, message, **more):
            if message.kind == 'go':  # the coordinator calls itself, too
                calls.append((experiment.clock.now, message.selected))
            return hand_over(device, message, **more)

        experiment.recorder.metric = lambda *row: (rows.append(row), metric(*row))
        experiment.transport.hand_over = note
        trained = train(experiment, 'all_reduce', **options)
        trained.experiment, trained.calls, trained.metrics = experiment, calls, rows
        trained.spans = np.concatenate(spans)
        return trained

    return run


def replayed(calls, learning):
    """Return the model of eager-SGD, which divides each sum by the number of workers."""
    models = [learning.initial]
    for _, heard in calls:
        gradients = [next_gradient(learning, rank, models[begun - 1]) for rank, begun in heard]
        models.append(
            models[-1] - np.float32(0.1) * np.sum(gradients, axis=0) / len(learning.shards)
        )
    return models[-1]


def stale(trained):
    return [(row[3], row[5]) for row in trained.metrics if 'staleness' in row[4] and row[5]]


def work_of(trained, device, activity):
    """Return the spans of an activity on a device."""
    names = [tag.name for tag in trained.experiment.cluster.tags.all]
    rows = trained.spans[trained.spans['device'] == device]
    return [row for row in rows if names[row['tag']] == activity]


@pytest.mark.slow
@pytest.mark.parametrize('options', [{}, {'local_steps': 2}, {'compression': ['top_k']}])
def test_waiting_for_all_ranks_equals_a_plain_all_reduce(reduce_, options):
    plain, all_ = reduce_(sigma=0.5, **options), reduce_(sigma=0.5, wait_for=4, **options)
    np.testing.assert_array_equal(plain.model, all_.model)
    np.testing.assert_array_equal(plain.spans, all_.spans)
    assert plain.summary == all_.summary
    assert plain.predicted == all_.predicted


@pytest.mark.parametrize('slow', [0, 3])  # the coordinator, or another rank
def test_a_straggler_delays_no_round(reduce_, slow):
    run = reduce_((slow,), wait_for=3, sharing='none', stop={'rounds': 12})
    experiment = run.experiment
    compute = experiment.learning.gradient_flops(0) / SPEED
    alpha, word = 2 * LATENCY, WORD / BANDWIDTH
    largest = 4 * np.ceil(experiment.parameters / 4)
    ring = 2 * 3 * (alpha + largest / BANDWIDTH)
    one_round = compute + 2 * (alpha + word) + ring
    assert experiment.clock.now == pytest.approx(12 * one_round, rel=1e-9)
    assert [call[0] for call in run.calls] == pytest.approx(
        [k * one_round + compute + alpha + word for k in range(12)], rel=1e-9
    )


@pytest.mark.parametrize('late', ['drop', 'apply'])
def test_the_aggregation_work_of_a_straggler_delays_no_round(reduce_, late):
    """It puts that off until it has done with its own work."""
    rule = {'algorithm': 'all_to_all', 'aggregation': {'krum': {'f': 1}}}
    run = reduce_(
        (5,), workers=6, wait_for=5, late=late, sharing='none', stop={'rounds': 9}, **rule
    )
    experiment = run.experiment
    compute = experiment.learning.gradient_flops(0) / SPEED
    vector, word = 4 * experiment.parameters / BANDWIDTH, WORD / BANDWIDTH
    times, counts = [call[0] for call in run.calls], [len(heard) for _, heard in run.calls]
    krum = RULES.read(rule['aggregation'])
    for before, after, count in zip(times, times[1:], counts, strict=False):
        work = flops(krum, count, experiment.parameters) / SPEED
        one_round = vector + work + compute + 3 * 2 * LATENCY + 2 * word
        assert after - before == pytest.approx(one_round, rel=1e-9)
    own, aggregated = work_of(run, 5, 'compute')[0], work_of(run, 5, 'aggregate')
    assert aggregated[0]['start'] >= own['end']
    missed = sum(own['start'] < when < own['end'] for when in times)
    assert missed > 1
    least = SLOW * flops(krum, 5, experiment.parameters) / SPEED  # for each round it has left
    took = sum(span['end'] - span['start'] for span in aggregated)
    assert took >= 0.999 * (missed - 1) * least


@pytest.mark.parametrize('wait_for', [3, 'solo'])
@pytest.mark.parametrize('compression', ['float16', 'powersgd'])
def test_compressing_a_late_gradient_does_not_wait_for_the_next_one(reduce_, wait_for, compression):
    options = {'wait_for': wait_for, 'late': 'apply', 'compression': [compression]}
    run = reduce_(factor=40.0, encode_time='2 ms', stop={'rounds': 20}, **options)
    assert any(rank == 3 for _, heard in run.calls[:-1] for rank, _ in heard)
    compute = run.experiment.learning.gradient_flops(0) / SPEED
    rounds = np.diff([when for when, _ in run.calls[1:]])  # no gradient is late in the first
    assert rounds.min() > compute + 2e-3
    assert np.ptp(rounds) < compute  # the straggler takes 40 times as long


def test_a_straggler_keeps_computing_during_the_collective(reduce_):
    run = reduce_(wait_for=3, factor=40.0)
    mine = work_of(run, 3, 'compute')
    compute = run.experiment.learning.gradient_flops(3) / SPEED
    assert all(row['end'] - row['start'] == pytest.approx(40 * compute) for row in mine)
    within = [when for when, _ in run.calls if mine[0]['start'] < when < mine[0]['end']]
    assert len(within) >= 3  # rounds that went on without it


@pytest.mark.slow
@quick
@given(
    workers=st.integers(2, 6), data=st.data(), sigma=st.floats(0.1, 1.5), seed=st.integers(0, 99)
)
def test_exactly_k_ranks_are_on_time(reduce_, workers, data, sigma, seed):
    k = data.draw(st.integers(1, workers - 1))
    run = reduce_((), workers=workers, wait_for=k, sigma=sigma, seed=seed, stop={'rounds': 6})
    assert run.summary['rounds'] == 6
    for number, (_, heard) in enumerate(run.calls, 1):
        assert [begun for _, begun in heard] == [number] * k
        assert len({rank for rank, _ in heard}) == k


@pytest.mark.slow
@pytest.mark.parametrize('algorithm', ['ring', 'tree', 'butterfly', 'all_to_all'])
@pytest.mark.parametrize('slow', [(2, 3), (0, 5)])
def test_a_round_divides_the_gradients_by_the_number_of_workers(
    reduce_, make_experiment, algorithm, slow
):
    run = reduce_(slow, workers=6, wait_for=4, late='apply', algorithm=algorithm)
    assert max(len(heard) for _, heard in run.calls) > 4  # something was late
    learning = make_experiment(workers=6, servers=0).learning
    model = replayed(run.calls[: run.summary['rounds']], learning)
    np.testing.assert_allclose(run.model, model, rtol=1e-5, atol=1e-6)


def test_dropped_gradients_do_not_affect_the_model(reduce_, make_experiment):
    """The slow rank never comes in time: the others alone train the model."""
    run = reduce_(wait_for=3)
    learning = make_experiment(servers=0).learning
    model = learning.initial
    for _ in range(run.summary['rounds']):
        gradients = [next_gradient(learning, number, model) for number in range(3)]
        model = model - np.float32(0.1) * np.mean(gradients, axis=0)
    np.testing.assert_allclose(run.model, model, rtol=1e-6)
    assert len(stale(run)) >= 2


@pytest.mark.parametrize('options', [{}, {'local_steps': 2}])
def test_applying_late_gradients_loses_none(reduce_, options):
    run = reduce_((2, 3), wait_for=2, late='apply', stop={'rounds': 30}, **options)
    brought = [contribution for _, heard in run.calls for contribution in heard]
    assert len(set(brought)) == len(brought)  # each once
    for rank in range(4):
        done = len(work_of(run, rank, 'compute'))
        assert 0 <= done - sum(each == rank for each, _ in brought) <= 1  # the last one


def test_a_late_gradient_follows_the_closed_form_trajectory(reduce_, make_experiment):
    """Rank 1 is 2.5 times slower than rank 0: its first gradient counts in the third round."""
    run = reduce_((1,), workers=2, wait_for=1, late='apply', factor=2.5, stop={'rounds': 4})
    learning = make_experiment(workers=2, servers=0).learning
    shape = [sorted(heard) for _, heard in run.calls]
    late = next(k for k, heard in enumerate(shape) if len(heard) == 2)
    assert shape[:late] == [[(0, k + 1)] for k in range(late)]
    assert shape[late] == [(0, late + 1), (1, 1)]
    start = model = learning.initial
    first = next_gradient(learning, 1, start)
    for _ in range(late):
        model = model - np.float32(0.1) * next_gradient(learning, 0, model) / 2
    both = (next_gradient(learning, 0, model) + first) / 2
    expected = model - np.float32(0.1) * both
    stopped = reduce_(
        (1,), workers=2, wait_for=1, late='apply', factor=2.5, stop={'rounds': late + 1}
    )
    np.testing.assert_allclose(stopped.model, expected, rtol=1e-6, atol=1e-7)
    assert stale(stopped) == [(1, late)]


def test_staleness_is_recorded_as_for_a_server(reduce_, make_experiment, train):
    drop, apply_ = (reduce_(wait_for=3, late=late) for late in ('drop', 'apply'))
    for run in (drop, apply_):
        assert {device for device, _ in stale(run)} == {3}
    assert drop.summary['mean_dropped_staleness'] > drop.summary['mean_staleness'] == 0
    assert apply_.summary['mean_staleness'] > 0
    applied = [
        (rank, number - begun)
        for number, (_, heard) in enumerate(apply_.calls, 1)
        for rank, begun in heard
        if begun < number
    ]
    assert stale(apply_) == applied
    experiment = make_experiment(stop={'rounds': 12})
    experiment.cluster.devices.speed[3] /= SLOW
    server = train(experiment, 'parameter_server', sync={'backup': {'wait_for': 3}})
    assert {'mean_staleness'} <= set(server.summary) & set(drop.summary)


@quick
@given(sigma=st.floats(0.1, 1.5), late=st.sampled_from(['drop', 'apply']), seed=st.integers(0, 99))
def test_ranks_hold_one_model_and_continue_from_the_newest(reduce_, sigma, late, seed):
    run = reduce_((), wait_for=2, late=late, sigma=sigma, seed=seed, stop={'rounds': 8})
    for rank in range(4):
        mine = [begun for _, heard in run.calls for each, begun in heard if each == rank]
        assert mine == sorted(set(mine))  # never two from one model
    assert 'consensus' not in run.summary


OTHERS = [
    {'local_steps': 3},
    {'compression': ['top_k', 'error_feedback']},
    {'compression': ['top_k', 'error_feedback'], 'exchange': 'merge'},
    {'compression': ['float16'], 'exchange': 'merge', 'algorithm': 'tree'},
    {'compression': ['int8'], 'algorithm': 'all_to_all'},
    {'compression': ['low_rank', 'error_feedback'], 'exchange': 'merge'},
    {'algorithm': 'all_to_all', 'aggregation': 'median'},
    {'algorithm': 'all_to_all', 'aggregation': {'centered_clipping': {'radius': 1.0}}},
    {'worker_momentum': 0.9},
]


@pytest.mark.slow
@pytest.mark.parametrize('late', ['drop', 'apply'])
@pytest.mark.parametrize('options', OTHERS)
def test_a_partial_all_reduce_learns_reproducibly_with_other_options(reduce_, options, late):
    options = {'wait_for': 3, 'late': late, 'sigma': 0.8, 'stop': {'rounds': 40}, **options}
    options['every'] = Every(20, 'rounds')
    run, again = reduce_(**options), reduce_(**options)
    assert run.summary['rounds'] == 40
    start = run.experiment.learning.evaluate(run.experiment.learning.initial).loss
    assert run.summary['test_loss'] < start
    np.testing.assert_array_equal(run.model, again.model)  # and is reproducible
    np.testing.assert_array_equal(run.spans, again.spans)


@pytest.mark.slow
@pytest.mark.parametrize('timeout', [None, '15 ms'])
@pytest.mark.parametrize('options', OTHERS)
def test_a_partial_all_reduce_survives_churn(reduce_, timeout, options):
    fault = {'churn': {'devices': '0..2', 'up': '400 ms', 'down': '30 ms'}}
    run = reduce_(
        (),
        wait_for=3,
        late='apply',
        timeout=timeout,
        faults=fault,
        sigma=0.4,
        stop={'rounds': 25},
        **options,
    )
    assert run.summary['rounds'] == 25


def test_a_crashed_rank_cannot_forward(reduce_):
    fault = {'churn': {'devices': 1, 'at': '30 ms'}}
    with pytest.raises(StalledError, match=r'device 1 has been down since 0\.03 s'):
        reduce_((), wait_for=3, faults=fault)
    run = reduce_((), wait_for=3, faults=fault, timeout='20 ms')
    assert run.summary['rounds'] == 12


def test_passive_ranks_send_no_packets(reduce_):
    options = {'compression': ['float16'], 'algorithm': 'all_to_all', 'stop': {'rounds': 5}}
    options['exchange'] = 'gather'
    whole, part = reduce_(**options), reduce_(wait_for=3, factor=1e6, **options)
    packets = whole.summary['bytes'] / 5 / 12  # four ranks, three others each
    control = part.summary['bytes'] - 5 * 9 * packets
    assert control == 5 * WORD * (3 + 2)  # calls to three, two that are ready beside the first


def test_a_partial_all_reduce_adds_only_control_traffic(reduce_):
    whole = reduce_(stop={'rounds': 5})
    part = reduce_(wait_for=3, factor=1e6, stop={'rounds': 5})
    assert whole.summary['bytes'] == whole.predicted['bytes']
    assert part.summary['bytes'] - whole.summary['bytes'] == 5 * WORD * (3 + 2)
    assert part.predicted == {}  # the result depends on which ranks are late


@pytest.mark.parametrize('late', ['drop', 'apply'])
def test_a_byzantine_node_that_is_late_attacks_when_it_forwards(reduce_, late):
    attack = ((3,), {'constant': {'value': 1e3}})
    ring = reduce_(wait_for=3, late=late, attack=attack, stop={'rounds': 3})
    assert ring.summary['lie_spread'] > 0.5


def test_a_late_byzantine_node_has_no_effect_under_all_gather(reduce_):
    attack = ((3,), {'constant': {'value': 1e3}})
    options = {'algorithm': 'all_to_all', 'aggregation': 'median', 'stop': {'rounds': 3}}
    attacked = reduce_(wait_for=3, factor=1e6, attack=attack, **options)
    honest = reduce_(wait_for=3, factor=1e6, **options)
    np.testing.assert_array_equal(attacked.model, honest.model)
    early = reduce_((2,), wait_for=3, factor=1e6, attack=attack, **options)
    assert not np.array_equal(early.model, honest.model)


@pytest.mark.parametrize(
    ('options', 'words'),
    [
        ({'wait_for': 9}, '`wait_for` must be at most the number of workers (8), found 9'),
        (
            {'wait_for': 4, 'algorithm': 'all_to_all', 'aggregation': {'krum': {'f': 1}}},
            'found n=4 and f=1. Reduce `f` or set `wait_for` to a larger number.',
        ),
        ({'wait_for': 5, 'algorithm': 'all_to_all', 'aggregation': {'krum': {'f': 1}}}, None),
        ({'wait_for': 8}, None),
    ],
)
def test_wait_for_must_cover_the_vectors_that_the_rule_needs(options, words):
    choice = KINDS.read({'all_reduce': options})
    found = list(choice.properties.check(RunInfo(workers=8), **choice.options))
    if words is None:
        assert found == []
    else:
        assert words in found[0]


@pytest.mark.parametrize(
    ('options', 'words'),
    [
        ({'late': 'apply'}, '`late: apply` requires `wait_for`'),
        (
            {'wait_for': 3, 'buckets': 2},
            '`buckets: 2` sends parts of the gradient before it is complete',
        ),
    ],
)
def test_incompatible_options_are_rejected(make_experiment, train, options, words):
    with pytest.raises((ValueError, ScenarioError), match=words):
        train(make_experiment(), 'all_reduce', **options)
