"""A randomized rule draws from the run's seed, whatever its inputs are."""

from collections import defaultdict

import pytest

import bosphorus
from bosphorus.plugin import algorithm

pytestmark = pytest.mark.slow

BUCKETING = {'bucketing': {'size': 2, 'rule': 'median'}}
ROUNDS = 12


def run(tmp_path, training, workers=6, plugins=(), **sections):
    scenario = {
        'stop': {'rounds': ROUNDS},
        'cluster': {'topology': {'star': {'workers': workers}}},
        'learning': {'data': 'iris', 'model': 'linear', 'optimizer': {'sgd': {'lr': 0.1}}},
        'training': training,
        'resume': False,
    }
    return bosphorus.run(scenario | sections, out=tmp_path, plugins=plugins, progress=False).runs[0]


def aggregates(tmp_path, seed):
    """Return what each peer gets from the same constant vectors, twice in each round."""
    results = defaultdict(list)

    @algorithm
    def constant(node):
        for _ in node.rounds():
            own = (node.model - node.model).put(slice(None), 2.0**node.number)
            node.send(node.others, change=own)
            messages = yield node.collect('change', senders=node.others)
            for _ in range(2):
                result = yield node.aggregate(messages, own=own, rule=BUCKETING)
                results[node.number].append(float(result.value[0]))
            node.apply((yield node.gradient(node.model)))

    run(tmp_path, 'constant', plugins=[constant], seed=seed)
    return [values[-2 * ROUNDS :] for values in results.values()]


@pytest.mark.filterwarnings('ignore::bosphorus.BosphorusWarning')
def test_constant_vectors_get_new_buckets_that_all_nodes_share(tmp_path):
    first, *others = aggregates(tmp_path / 'first', seed=0)
    assert all(values == first for values in others)
    assert len({*first[::2]}) > 2
    assert first[::2] != first[1::2]
    # The median of three buckets is the mean of two different inputs.
    assert {*first} <= {(2.0**i + 2.0**j) / 2 for i in range(6) for j in range(i)}
    assert aggregates(tmp_path / 'again', seed=0)[0] == first
    assert aggregates(tmp_path / 'other', seed=1)[0] != first


@pytest.mark.filterwarnings('ignore::bosphorus.BosphorusWarning')
@pytest.mark.parametrize('start', ['1 round', '3 rounds'])
def test_an_attack_that_changes_nothing_has_no_error_under_random_buckets(tmp_path, start):
    def unchanged(view):
        return view.own

    adversary = {'ranks': {'count': 1, 'attack': unchanged, 'from': start}}
    summary = run(tmp_path, {'all_reduce': {'aggregation': BUCKETING}}, adversary=adversary).summary
    assert (summary['lie_error'], summary['lie_spread']) == (0, 0)
