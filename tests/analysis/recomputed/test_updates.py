"""The table `updates` and the measures of attacks equal the counts of an independent loop."""

import numpy as np
import pandas as pd
import pytest
from scipy.spatial.distance import cdist

import bosphorus
from bosphorus.analysis.export.tables import write_tables
from bosphorus.plugin import Outcome, algorithm
from bosphorus.simulator.registry import PROTOCOLS
from bosphorus.simulator.training.measurement.updates.update_bins import UpdateBins
from tests.algorithms import DATA_PARALLEL, limit_inner_steps, read_properties
from tests.analysis.recomputed.stored import BASE, LR, PARAMETERS, WORKERS, Stored, angle, gradient

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings('ignore::bosphorus.BosphorusWarning')]

ROUNDS, ATTACKER = 6, 2
COUNTS = ['received', 'used', 'attacking', 'attacking_used']
RULE = {'multi_krum': {'f': 1, 'keep': 3}}
STRAGGLER = {'cluster.stragglers': {'slow_nodes': {'nodes': [0], 'factor': 5}}}


def attack(factor):
    """Return an attack in rounds 3 and 4."""
    workers = {'nodes': [ATTACKER], 'attack': {'sign_flip': {'factor': factor}}}
    return {'adversary.workers': workers | {'from': '2 rounds', 'until': '4 rounds'}}


@pytest.fixture
def simulate(tmp_path):
    def run(training, overrides=()):
        scenario = BASE | {'training': training, 'stop': {'rounds': ROUNDS}}
        return Stored(tmp_path, scenario, dict(overrides), set())

    return run


def counts_of(stored):
    """Return the table as an array of rounds, workers and counts."""
    table, counts = stored.table('updates'), np.zeros((ROUNDS, WORKERS, 4))
    counts[table['first_round'] - 1, table['node']] = table[COUNTS]
    return counts


def multi_krum_loop(stored, factor, shards=1):
    """Train with `RULE` under `attack`, and return the counts and the angle of each round."""
    model, counts, angles = stored.learning.initial, np.zeros((ROUNDS, WORKERS, 4)), []
    for done in range(ROUNDS):
        is_attacking = (np.arange(WORKERS) == ATTACKER) & (done in (2, 3))
        vectors = np.array([gradient(model, shard) for shard in stored.shards])
        vectors[is_attacking] *= -factor
        step = np.zeros(PARAMETERS)
        for part in np.split(np.arange(PARAMETERS), shards):
            distances = np.sort(cdist(vectors[:, part], vectors[:, part], 'sqeuclidean'))
            is_used = distances[:, 1 : WORKERS - 2].sum(axis=1).argsort().argsort() < 3
            step[part] = vectors[is_used][:, part].mean(axis=0)
            flags = np.c_[np.ones(WORKERS), is_used, is_attacking, is_attacking & is_used]
            counts[done] += flags / shards
        angles.append(angle(step, vectors[~is_attacking].mean(axis=0)))
        model = model - LR * step
    np.testing.assert_allclose(stored.model, model, atol=1e-5)
    return counts, angles


def worker(node):
    while node.running:
        task = yield node.receive('model')
        own = yield node.gradient(task.model)
        node.reply(task, 'gradient', gradient=own, spare=own * 2)


@algorithm(worker=worker)
def repeated_aggregations(node):
    """Aggregate each message several times, and last with a rule of the program."""
    for _ in node.rounds():
        node.send(node.workers, model=node.model)
        messages = yield node.collect('gradient', senders=node.workers)
        node.record_inputs(messages)
        yield node.aggregate(messages, 'spare')
        copies = [message.replace(gradient=message.gradient * 1.0) for message in messages]
        node.apply((yield node.aggregate(copies, 'gradient', rule=RULE)))


@algorithm
def gathering_peers(node):
    """Apply the same rule to the same vectors on every peer."""
    for _ in node.rounds():
        messages = yield node.all_gather(gradient=(yield node.gradient(node.model)))
        node.apply((yield node.aggregate(messages, rule=RULE)))


def first_two(vectors):
    """Select the first two inputs."""
    return Outcome(vectors[:2].mean(axis=0), np.arange(2))


@pytest.mark.parametrize(
    ('training', 'shards', 'receivers'),
    [
        ({'parameter_server': {'aggregation': RULE}}, 1, 1),
        ({'parameter_server': {'aggregation': RULE, 'shards': 5}}, 5, 1),
        ({'all_reduce': {'aggregation': RULE}}, 1, 1),
        (repeated_aggregations, 1, 1),
        (gathering_peers, 1, np.c_[[4, 4, 5, 4, 4, 4]]),
    ],
)
def test_counts_equal_those_of_a_training_loop(simulate, training, shards, receivers):
    stored = simulate(training, attack(0.1) | {'learning.partition': {'dirichlet': {'alpha': 1}}})
    expected, _ = multi_krum_loop(stored, 0.1, shards)
    assert expected[..., 3].any()
    np.testing.assert_allclose(counts_of(stored), expected * receivers)
    assert stored.run.manifest['reports_selection']


@pytest.mark.parametrize('name', ['parameter_server', 'all_reduce'])
def test_measures_of_an_attack_cover_its_period(simulate, name):
    stored = simulate({name: {'aggregation': RULE}}, attack(10))
    _, angles = multi_krum_loop(stored, 10)
    stored.check(aggregate_angle=np.mean(angles[2:4]), byzantine_share=0)
    stored.check(detection_recall=1, detection_precision=1 / 3)
    np.testing.assert_allclose(stored.rows('aggregate_angle')['value'], angles, rtol=1e-4)
    assert 'warnings' not in stored.summary


def test_gossip_counts_each_honest_receiver_and_detects_within_the_period(simulate):
    stored = simulate({'gossip': {'overlay': 'complete', 'aggregation': RULE}}, attack(10))
    received, _, attacking, attacking_used = counts_of(stored).T
    assert (received.T == [4, 4, 5, 4, 4, 4]).all()
    assert attacking[ATTACKER].tolist() == [0, 0, 5, 5, 0, 0]
    assert not attacking_used.any()
    stored.check(detection_recall=1)


def test_an_asynchronous_server_counts_arrivals_and_has_no_angle(simulate):
    stored = simulate({'parameter_server': {'sync': 'asp'}}, attack(6) | STRAGGLER)
    senders = stored.table('messages').query('kind == "gradient"')['source'].to_numpy()
    by_round = senders[: ROUNDS * WORKERS].reshape(ROUNDS, WORKERS)
    expected = [np.bincount(row, minlength=WORKERS) for row in by_round]
    np.testing.assert_array_equal(counts_of(stored)[..., 1], expected)
    assert stored.summary['aggregate_angle'] is None
    assert stored.rows('aggregate_angle').empty


CHECKPOINTED = {
    'cluster.topology': {'gpu_nodes': {'workers': 2 * WORKERS, 'gpus_per_node': 2}},
    'cluster.device': 'a100_80gb',
    'learning.simulate_as': 'gpt2',
    'learning.model': 'mlp',
    'parallelism': {'data': 2, 'global_batch_size': 48 * WORKERS},
    'checkpoint': {'every': '8 steps', 'save': '1 us', 'restart': '1 s'},
}
THREE_SERVERS = {'cluster.topology.star.servers': 3}


@algorithm
def two_steps(node):
    """Take two steps per round, so that a crash can fall between them."""
    for _ in node.rounds():
        for _ in range(2):
            node.apply((yield node.all_reduce((yield node.gradient(node.model)))))


@pytest.mark.parametrize(
    ('training', 'settings', 'devices', 'progress'),
    [
        ({'all_reduce': {'aggregation': RULE}}, CHECKPOINTED, '*', 15.5),
        ('gossip', CHECKPOINTED, '*', 15.5),
        (two_steps, attack(1), 0, 3.75),
        ({'parameter_server': {'shards': 2, 'replicas': 1}}, THREE_SERVERS, WORKERS, 4.01),
        (
            {'parameter_server': {'aggregation': RULE, 'shards': 1, 'replicas': 1}},
            THREE_SERVERS | attack(0.1),
            WORKERS,
            4.01,
        ),
    ],
)
def test_a_repeated_round_counts_once(simulate, training, settings, devices, progress):
    """With full batches, the repeated rounds equal those of a run without the crash."""
    settings = settings | {'stop.rounds': 17}
    usual = simulate(training, settings)
    expected, seconds = usual.table('updates'), usual.summary['simulated_seconds']
    crash = {'devices': devices, 'at': f'{seconds * progress / 17} s', 'until': f'{seconds} s'}
    crashed = simulate(training, settings | {'cluster.faults': [{'churn': crash}]})
    assert crashed.summary['simulated_seconds'] > seconds
    pd.testing.assert_frame_equal(crashed.table('updates'), expected)


def test_late_updates_do_not_count(simulate):
    stored = simulate({'parameter_server': {'sync': {'backup': {'wait_for': 5}}}}, STRAGGLER)
    assert (counts_of(stored)[..., 0] == [0, 1, 1, 1, 1, 1]).all()
    assert not stored.run.manifest['reports_selection']


def test_rounds_of_peers_that_are_ahead_do_not_count(simulate):
    stored = simulate({'gossip': {'overlay': 'ring'}}, STRAGGLER | {'stop.time': '200 ms'})
    rounds = stored.summary['rounds']
    assert stored.table('messages')['step'].max() > rounds + 1
    assert (counts_of(stored)[..., 0].sum(axis=0) == 2 * rounds).all()


def test_the_clients_of_a_rejected_edge_server_are_unused(simulate):
    training = {'hierarchical_fedavg': {'cloud_aggregation': first_two, 'edge_rounds': 2}}
    counts = counts_of(simulate(training, {'cluster.topology.star.servers': 4}))
    assert (counts[..., 0] == 2).all()
    assert (counts[..., 1] == [2, 2, 2, 2, 0, 0]).all()


def test_filtered_updates_are_received_and_unused(simulate):
    stored = simulate({'gauntlet': {'inner_steps': 2, 'counted': 3}})
    counted = stored.rows('counted', of_nodes=True)['value'].to_numpy().reshape(ROUNDS, WORKERS)
    assert (counts_of(stored)[..., 0] == 1).all()
    np.testing.assert_array_equal(counts_of(stored)[..., 1], counted)


@algorithm
def two_all_reduces(node):
    """Average both the gradients and the models."""
    for _ in node.rounds():
        node.apply((yield node.all_reduce((yield node.gradient(node.model)))))
        node.model = yield node.all_reduce(node.model)


@algorithm(worker=worker)
def stored_messages(node):
    """Aggregate the messages of round 1 in every round, in alternating order."""
    node.send(node.workers, model=node.model)
    messages = yield node.collect('gradient', senders=node.workers)
    for _ in node.rounds():
        node.apply((yield node.aggregate(messages)))
        messages = messages[::-1]


def test_a_stored_message_counts_once_and_needs_one_selection(simulate):
    counts = counts_of(
        simulate(stored_messages, {'training.stored_messages.aggregation': first_two})
    )
    assert counts[0, :, :2].T.tolist() == [[1] * WORKERS, [1, 1, 0, 0, 1, 1]]
    assert not counts[1:].any()


@algorithm
def scattering_peers(node):
    """Reduce the gradients in slices."""
    for _ in node.rounds():
        own = yield node.gradient(node.model)
        slices = yield node.all_gather(part=(yield node.reduce_scatter(own)))
        node.apply(bosphorus.plugin.joined([message.part for message in slices]))


@pytest.mark.parametrize(
    'training',
    [
        'scaffold',
        {'all_reduce': {'buckets': 2, 'aggregation': 'median'}},
        {'all_reduce': {'compression': 'top_k'}},
        scattering_peers,
        two_all_reduces,
    ],
)
def test_an_update_counts_once_however_it_is_sent(simulate, training):
    counts = counts_of(simulate(training, attack(1) | {'learning.model': 'mlp'}))
    assert (counts[..., :2] == 1).all()
    assert np.argwhere(counts[..., 3]).tolist() == [[2, ATTACKER], [3, ATTACKER]]


@pytest.mark.parametrize('name', [*DATA_PARALLEL, *PROTOCOLS])
def test_every_algorithm_has_both_tables(simulate, name):
    overrides = {'stop.rounds': 3, 'learning.batch_size': 50}
    if name in DATA_PARALLEL:
        training = {name: {**read_properties(name).example, **limit_inner_steps(name, 24)}}
        overrides['cluster.topology.star.servers'] = (
            3 if name in ('hierarchical_fedavg', 'guanyu') else 1
        )
    else:
        training = {'gossip': {'protocol': name} | ({'overlay': 'line'} if 'relay' in name else {})}
    stored = simulate(training, overrides)
    assert stored.table('updates')['last_round'].max() == 3
    confusion = stored.table('confusion')
    hits = confusion.query('label == predicted')['samples'].sum()
    stored.check(final_accuracy=hits / confusion['samples'].sum())
    expected = [np.bincount(labels, minlength=10).tolist() for _, labels in stored.shards]
    assert stored.summary['client_labels']['counts'] == expected


@pytest.mark.parametrize(
    ('workers', 'rounds', 'width'), [(3, 256, 1), (3, 257, 2), (1000, 1301, 8), (1001, 700, 1024)]
)
def test_bins_equal_a_grouped_sum(workers, rounds, width):
    rng, bins, changes = np.random.default_rng(0), UpdateBins(range(workers)), []
    for done in range(rounds):
        for ahead in (1, 1, 3):
            changes.append([done + ahead, rng.integers(workers), *rng.integers(1, 9, 4)])
            bins.pending += changes[-1]
        bins.advance(done + 1)
    rows = pd.DataFrame(changes, columns=['number', 'node', *COUNTS]).query('number <= @rounds')
    first = (rows['number'] - 1) // width * width + 1
    last = np.minimum(first + width - 1, rounds)
    expected = rows.groupby(['node', first.rename('first'), last.rename('last')])[COUNTS].sum()
    np.testing.assert_array_equal(pd.DataFrame(bins.columns(rounds, 1)), expected.reset_index())


def test_exports_have_both_tables(simulate, tmp_path):
    stored = simulate('all_reduce')
    write_tables(stored.run, tmp_path)
    for name in ('updates', 'confusion'):
        np.testing.assert_array_equal(pd.read_csv(tmp_path / f'{name}.csv'), stored.table(name))
