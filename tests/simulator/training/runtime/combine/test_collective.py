"""Collectives of nodes: over all members, or over any groups side by side."""

import numpy as np
import pytest

from bosphorus.simulator.diagnostics.errors import AlgorithmError, StalledError
from bosphorus.simulator.registry import COMPRESSORS, RULES
from bosphorus.simulator.training.lazy.vectors import cut

D = 9  # parameters of the model


def collected(play, call, *, workers=6, **options):
    """Let each node bring its gradient to *call*; return what they brought and got, and bytes."""
    brought, got = {}, {}

    def program(node):
        for _ in node.rounds():
            gradient = yield node.gradient(node.model)
            brought[node.id] = gradient
            got[node.id] = yield call(node, gradient)

    # the calls stand elsewhere, so their names are not in the program
    def names(node):
        node.all_reduce, node.all_gather, node.reduce_scatter, node.broadcast  # noqa: B018

    def both(node):
        yield from program(node)
        names(node)

    runtime = play(both, workers=workers, stop={'rounds': 1}, **options)
    vectors = np.stack([brought[rank].value for rank in sorted(brought)])
    return vectors, got, runtime.experiment.cluster.fabric.totals['bytes']


def groups_of_two(node):
    first = node.id - node.id % 2
    return [first, first + 1]


def everybody(node):
    return None


def test_an_all_reduce_is_the_mean_over_all(play):
    vectors, got, sent = collected(play, lambda node, own: node.all_reduce(own))
    for found in got.values():
        np.testing.assert_allclose(found.value, vectors.mean(axis=0), atol=1e-6)
        assert found.kind == 'gradient'
    assert sent == 2 * 5 * 4 * D


@pytest.mark.parametrize('options', [{}, {'settings': {'compression': ()}}, {'sigma': 0.5}])
def test_groups_reduce_concurrently(play, options):
    vectors, got, sent = collected(
        play, lambda node, own: node.all_reduce(own, groups_of_two(node)), **options
    )
    for node, found in got.items():
        first = node - node % 2
        expected = vectors[first : first + 2].mean(axis=0)
        np.testing.assert_allclose(found.value, expected, atol=1e-6)
    assert sent == 3 * 2 * 4 * D


def test_reducing_rows_then_columns_of_a_grid_gives_the_global_mean(play):
    def both(node, own):
        row, column = divmod(node.number, 3)
        mean = yield node.all_reduce(own, node.workers[3 * row : 3 * row + 3])
        return (yield node.all_reduce(mean, node.workers[column::3]))

    vectors, got, _ = collected(play, both)
    for found in got.values():
        np.testing.assert_allclose(found.value, vectors.mean(axis=0), atol=1e-6)


def test_a_member_may_contribute_no_vector_or_a_sum_of_several(play):
    def some(node, own):
        brought = {1: 1, 2: 1, 3: 1, 4: 1, 5: 3}
        return node.all_reduce(None if node.id == 0 else own, counts=brought)

    vectors, got, _ = collected(play, some)
    for found in got.values():  # 0 + 1 + 1 + 1 + 1 + 3 vectors
        np.testing.assert_allclose(found.value, vectors[1:].sum(axis=0) / 7, atol=1e-6)


@pytest.mark.parametrize(('group', 'size'), [(everybody, 6), (groups_of_two, 2)])
def test_all_gather_returns_the_messages_of_all_members(play, group, size):
    def gather(node, own):
        return node.all_gather(group(node), gradient=own, age=node.id)

    vectors, got, sent = collected(play, gather)
    for node, messages in got.items():
        members = group_members(node, size)
        assert [message.source for message in messages] == members
        assert [message.age for message in messages] == members
        for received in messages:
            assert (received.gradient.value == vectors[received.source]).all()
    assert sent == 6 * (size - 1) * (4 * D + 8)


def group_members(node, size):
    return list(range(6)) if size == 6 else [node - node % 2, node - node % 2 + 1]


@pytest.mark.parametrize(('group', 'size'), [(everybody, 6), (groups_of_two, 2)])
def test_reduce_scatter_gives_each_member_its_part_of_the_mean(play, group, size):
    vectors, got, sent = collected(play, lambda node, own: node.reduce_scatter(own, group(node)))
    for node, found in got.items():
        members = group_members(node, size)
        part = cut(D, size)[members.index(node)]
        expected = vectors[members].mean(axis=0)[part]
        np.testing.assert_allclose(found.value, expected, atol=1e-6)
    assert sent == 6 / size * (size - 1) * 4 * D


def test_vectors_that_are_summed_in_transit_are_not_compressed(play):
    compression = [COMPRESSORS.read({'top_k': {'count': 1}})]
    vectors, got, sent = collected(
        play, lambda node, own: node.reduce_scatter(own), settings={'compression': compression}
    )
    found = np.concatenate([got[rank].value for rank in sorted(got)])
    np.testing.assert_allclose(found, vectors.mean(axis=0), atol=1e-6)
    assert sent == 5 * 4 * D


@pytest.mark.parametrize('source', [None, 1, 4])
def test_a_broadcast_returns_the_vector_of_its_source(play, source):
    root = source or 0
    vectors, got, sent = collected(
        play, lambda node, own: node.broadcast(own if node.id == root else None, source=source)
    )
    assert all((vector.value == vectors[root]).all() for vector in got.values())
    assert sent == 5 * 4 * D


def test_each_group_broadcasts_separately(play):
    vectors, got, _ = collected(
        play, lambda node, own: node.broadcast(own, groups_of_two(node), source=node.id | 1)
    )
    assert all((each.value == vectors[node | 1]).all() for node, each in got.items())


def test_a_broadcast_without_a_vector_is_rejected(play):
    with pytest.raises(AlgorithmError, match=r'The source \(node 0\) must pass a vector'):
        collected(play, lambda node, own: node.broadcast(None))


def test_a_collective_waits_for_a_late_member(play):
    times = {}

    def program(node):
        for _ in node.rounds():
            yield node.sleep(node.number)
            yield node.all_gather(age=1)
            times[node.id] = node.now

    play(program, workers=3, stop={'rounds': 1})
    assert min(times.values()) > 2


def test_two_collectives_may_run_concurrently(play):
    got = {}

    def program(node):
        for _ in node.rounds():
            yield node.sleep(node.number)
            first = node.start(node.all_gather(age=node.id))
            second = node.start(node.all_gather(age=-node.id))
            got[node.id] = (yield first), (yield second)

    play(program, workers=3, stop={'rounds': 1})
    for first, second in got.values():
        assert [message.age for message in first] == [0, 1, 2]
        assert [message.age for message in second] == [0, -1, -2]
    assert len(got) == 3


@pytest.mark.parametrize(
    ('name', 'compressor'),
    [('all_gather', None), ('all_reduce', None), ('all_reduce', {'threshold': {'value': 0.1}})],
)
def test_waiting_for_a_member_that_never_calls_is_reported(play, name, compressor):
    def program(node):
        for _ in node.rounds():
            if node.number == 1:
                yield node.receive('hint')
            gradient = yield node.gradient(node.model)
            if name == 'all_gather':
                yield node.all_gather(gradient=gradient)
            else:
                yield node.all_reduce(gradient)

    settings = {'compression': (COMPRESSORS.read(compressor),)} if compressor else {}
    with pytest.raises(StalledError) as found:
        play(program, workers=3, stop={'rounds': 1}, settings=settings)
    assert found.match('device 1 has been waiting for hint')
    assert found.match(rf'device 0\)? has been waiting in {name} [^;]*\(and 1 more like it\)')


def test_a_robust_rule_replaces_the_mean(play):
    settings = {'aggregation': RULES.choice('median')}
    vectors, got, _ = collected(
        play, lambda node, own: node.all_reduce(own, groups_of_three(node)), settings=settings
    )
    for node, found in got.items():
        first = node - node % 3
        expected = np.median(vectors[first : first + 3], axis=0)
        np.testing.assert_allclose(found.value, expected, atol=1e-6)


def groups_of_three(node):
    first = node.id - node.id % 3
    return range(first, first + 3)


def test_a_member_without_a_vector_must_be_declared_to_all(play):
    with pytest.raises(AlgorithmError, match=r'node\.all_reduce: `counts` must list'):
        collected(play, lambda node, own: node.all_reduce(own if node.id else None))


LOSSY = [{'top_k': {'count': 2}}, {'low_rank': {'rank': 1}}]


@pytest.mark.slow
@pytest.mark.parametrize('exchange', ['gather', 'merge'])
@pytest.mark.parametrize('lossy', LOSSY, ids=['top_k', 'low_rank'])
def test_an_all_reduce_sends_the_compression_residual_later(play, lossy, exchange):
    """Six rounds of gradients, some from fewer nodes; then the rest is sent with zeros."""
    brought, got = [], []

    def program(node):
        for round_ in node.rounds():
            vector = yield node.gradient(node.model)
            if round_ > 6:
                vector = vector * 0.0
            active = dict.fromkeys(range(round_ % 3 if round_ <= 6 else 0, 4), 1)
            if node.id in active:
                brought.append(vector)
            mean = yield node.all_reduce(vector if node.id in active else None, counts=active)
            if node.id == 0:
                got.append(len(active) * mean)

    choices = [COMPRESSORS.read(stage) for stage in (lossy, 'error_feedback')]
    settings = {'compression': choices, 'exchange': exchange}
    play(program, stop={'rounds': 40}, settings=settings)
    np.testing.assert_allclose(sum(got).value, sum(brought).value, atol=1e-4)


def test_low_rank_factors_are_summed_in_two_phases(play):
    def program(node):
        for _ in node.rounds():
            yield node.all_reduce((yield node.gradient(node.model)))

    settings = {'compression': [COMPRESSORS.read(LOSSY[1])], 'exchange': 'merge'}
    runtime = play(program, stop={'rounds': 1}, settings=settings)
    totals = runtime.experiment.cluster.fabric.totals
    assert totals['bytes'] == 2 * 3 * 4 * sum(runtime.channel.form.phases)
    assert totals['messages'] == 2 * (2 * 3 * 4)


def test_vectors_of_different_lengths_are_rejected(play):
    with pytest.raises(StalledError, match=r'vectors of different lengths, \[2, 3, 4\]'):
        collected(play, lambda node, own: node.all_reduce(own[: 2 + node.id]), workers=3)
