"""A rule that selects senders takes their batch-norm statistics together with their weights."""

from itertools import combinations
from weakref import WeakSet

import numpy as np
import pytest

import bosphorus
from bosphorus.plugin import Outcome
from bosphorus.simulator.training.lazy.selection import Selection
from tests.simulator.training.test_running_statistics import learning_for, scenario

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings('ignore::bosphorus.BosphorusWarning')]


def train_each_worker(plain, steps):
    """Return the weights and the statistics of each worker after its local steps."""
    learning = learning_for(plain)
    model, train = learning.model, learning.data.train
    states = []
    for worker in range(6):
        weights, running = learning.initial, model.statistics
        for batch in learning.next_batches(worker, steps)[0]:
            _, gradients, measured = model.losses_and_gradients(
                weights[None], train.inputs[batch][None], train.targets[batch][None]
            )
            weights = weights - 0.1 * gradients[0]
            running = 0.9 * running + 0.1 * measured[0]
        states.append((weights, running))
    return map(np.array, zip(*states, strict=True))


def farthest(vectors):
    row = np.linalg.norm(vectors - vectors.mean(axis=0), axis=1).argmax()
    return Outcome(vectors[row], [row])


@pytest.mark.parametrize(
    ('rule', 'kept'),
    [
        ({'krum': {'f': 1}}, 1),
        ({'multi_krum': {'f': 1}}, 3),
        ({'brute': {'f': 2}}, 4),
        (farthest, 1),
    ],
    ids=['krum', 'multi_krum', 'brute', 'plugin'],
)
@pytest.mark.parametrize('steps', [1, 3])
@pytest.mark.parametrize('kind', ['parameter_server', 'fedavg', 'all_reduce', 'gossip'])
def test_weights_and_statistics_come_from_the_same_senders(tmp_path, kind, steps, rule, kept):
    options = {'local_steps': steps}
    if kind == 'gossip':
        options |= {'overlay': 'complete', 'protocol': {'dpsgd': {'overlap': False}}}
    plain = scenario({kind: options}, servers=int(kind in ('parameter_server', 'fedavg')), rounds=1)
    weights, statistics = train_each_worker(plain, steps)
    options['aggregation'] = rule
    [run] = bosphorus.run(plain, out=tmp_path, progress=False).runs
    with np.load(run.folder / 'model.npz') as model:
        [senders] = [
            group
            for group in map(list, combinations(range(6), kept))
            if np.allclose(weights[group].mean(axis=0), model['parameters'], atol=2e-4)
        ]
        assert model['statistics'] == pytest.approx(statistics[senders].mean(axis=0), abs=1e-4)
    assert 'rule_bypassed' not in run.summary.get('warning_kinds', ())


def test_a_rule_without_a_selection_warns_if_the_median_replaces_it(tmp_path):
    plain = scenario({'parameter_server': {'aggregation': 'sign_majority'}}, servers=1, rounds=2)
    [run] = bosphorus.run(plain, out=tmp_path, progress=False).runs
    assert sum('running statistics of batch' in text for text in run.summary['warnings']) == 1


def warnings_of(plain, folder):
    [run] = bosphorus.run(plain, out=folder, progress=False).runs
    return ' '.join(run.summary.get('warnings', ()))


@pytest.mark.parametrize(
    ('kind', 'options', 'servers', 'warns'),
    [
        ('parameter_server', {}, 2, True),
        ('parameter_server', {'aggregation': 'median'}, 2, False),
        ('parameter_server', {'buckets': 3}, 1, False),  # the server joins them first
        ('ddp', {'buckets': 3}, 0, True),
        ('ddp', {'buckets': 1}, 0, False),
        ('fedavg', {'local_layers': ['head']}, 1, False),
    ],
)
def test_a_selection_per_slice_warns(tmp_path, kind, options, servers, warns):
    plain = scenario({kind: {'aggregation': 'krum', **options}}, servers=servers, rounds=2)
    assert ('separately for each slice' in warnings_of(plain, tmp_path)) == warns


def unreported(vectors):
    return farthest(vectors).vector


def unreported_mix(own, received, weights):
    return unreported(np.stack([own, *received]))


@pytest.mark.parametrize(
    ('rule', 'warns'),
    [(unreported, True), (unreported_mix, True), (farthest, False), ('median', False)],
)
def test_a_gossip_plugin_warns_until_it_reports_its_selection(tmp_path, rule, warns):
    plain = scenario({'gossip': {'overlay': 'complete', 'aggregation': rule}}, rounds=2)
    assert ('return `Outcome(model, selected)`' in warnings_of(plain, tmp_path)) == warns


@pytest.mark.parametrize(('value', 'warns'), [(1, False), (100, True)])
def test_outlying_statistics_of_a_selected_sender_warn(tmp_path, value, warns):
    """FLTrust normalizes the attacker's gradient, but not the variances of its bright images."""
    plain = scenario({'parameter_server': {'aggregation': 'fltrust'}}, servers=1, rounds=60)
    plain['learning'] |= {'server_samples': 100, 'partition': {'dirichlet': {'alpha': 0.3}}}
    plain['adversary'] = {'workers': {'count': 1, 'attack': {'backdoor': {'value': value}}}}
    assert ('with their median' in warnings_of(plain, tmp_path)) == warns
    [run] = bosphorus.load(tmp_path).runs
    assert run.summary['test_accuracy'] > 0.5  # the mean of these variances gives about 0.2


def test_edge_servers_and_the_cloud_pass_on_one_clients_statistics(tmp_path):
    options = {'local_steps': 1, 'edge_rounds': 1}
    plain = scenario({'hierarchical_fedavg': options}, servers=3, rounds=1)
    weights, statistics = train_each_worker(plain, 1)
    options |= {'aggregation': farthest, 'cloud_aggregation': farthest}
    [run] = bosphorus.run(plain, out=tmp_path, progress=False).runs
    with np.load(run.folder / 'model.npz') as model:
        [sender] = np.flatnonzero(np.abs(weights - model['parameters']).max(axis=1) < 2e-4)
        assert model['statistics'] == pytest.approx(statistics[sender], abs=1e-4)


@pytest.mark.parametrize('rule', ['krum', 'median'])
@pytest.mark.parametrize('kind', ['gossip', 'all_reduce'])
def test_unread_statistics_keep_no_old_aggregates(tmp_path, monkeypatch, kind, rule):
    aggregates, counts, mask = WeakSet(), [], Selection.mask

    def count_aggregates(selection, aggregate, count):
        aggregates.add(aggregate)
        counts.append(len(aggregates))
        return mask(selection, aggregate, count)

    monkeypatch.setattr(Selection, 'mask', count_aggregates)
    plain = scenario({kind: {'aggregation': rule}}, rounds=30)
    bosphorus.run(plain, out=tmp_path, progress=False)
    assert max(counts) == max(counts[: len(counts) // 3])


def test_selected_statistics_are_weighted_like_their_updates(tmp_path):
    def first_two(vectors, weights):
        return Outcome(np.average(vectors[:2], axis=0, weights=weights[:2]), [0, 1])

    options = {'local_steps': 1}
    plain = scenario({'fedavg': options}, servers=1, rounds=1)
    plain['learning']['partition'] = {'dirichlet': {'alpha': 0.5}}
    weights, statistics = train_each_worker(plain, 1)
    options['aggregation'] = first_two
    [run] = bosphorus.run(plain, out=tmp_path, progress=False).runs
    with np.load(run.folder / 'model.npz') as model:
        fractions, *_ = np.linalg.lstsq(weights.T, model['parameters'], rcond=None)
        assert fractions.max() > 0.52
        assert model['statistics'] == pytest.approx(fractions @ statistics, abs=1e-5)
