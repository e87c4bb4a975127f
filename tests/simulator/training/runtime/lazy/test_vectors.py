"""Lazy vectors have the same value regardless of when they are evaluated."""

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from bosphorus.simulator.diagnostics.errors import AlgorithmError
from bosphorus.simulator.learning import Learning
from bosphorus.simulator.learning.data.synthetic import blobs
from bosphorus.simulator.learning.gradients import pool as pools
from bosphorus.simulator.learning.models.linear import linear
from bosphorus.simulator.learning.partitions import iid
from bosphorus.simulator.registry import OPTIMIZERS
from bosphorus.simulator.seeds import Seeds
from bosphorus.simulator.training.lazy.graph import Graph
from bosphorus.simulator.training.lazy.vectors import cut
from bosphorus.simulator.training.runtime import Vector, joined
from bosphorus.simulator.training.runtime.compute.computing import MAX_MOMENTUM_CHAIN
from tests.computed import next_steps

WORKERS = 4
SGD = OPTIMIZERS['sgd'](lr=0.1)


def drawn():
    return Learning.draw(blobs, iid, linear, workers=WORKERS, seeds=Seeds(3), batch=4)


@pytest.fixture
def learning():
    return drawn()


@pytest.fixture
def graph(learning):
    return Graph(learning)


@pytest.fixture
def model(graph, learning):
    return graph.constant(learning.initial, weight=1.0)


@pytest.mark.parametrize(
    ('kind', 'made'),
    [
        ('model', lambda model, change, gradient: model + change),
        ('model', lambda model, change, gradient: (model + (model + change)) / 2),
        ('model', lambda model, change, gradient: 0.3 * model + model * 0.7),
        ('model', lambda model, change, gradient: model - 0.1 * gradient),
        ('model', lambda model, change, gradient: (model + change)[:3]),
        ('model', lambda model, change, gradient: model.put(slice(0, 3), change[:3])),
        ('change', lambda model, change, gradient: model - (model + change)),
        ('change', lambda model, change, gradient: sum([change, change]) / 2),
        ('change', lambda model, change, gradient: -change + gradient),
        ('change', lambda model, change, gradient: model * 0.0),
        ('gradient', lambda model, change, gradient: sum([gradient, gradient]) / 2),
        ('gradient', lambda model, change, gradient: gradient + np.ones(len(gradient))),
        ('gradient', lambda model, change, gradient: joined([gradient[:3], gradient[3:]])),
    ],
)
def test_arithmetic_preserves_the_kind_of_a_vector(graph, model, kind, made):
    change = graph.local_steps(0, model, *drawn().next_batches(0, 2), SGD)[0] - model
    gradient = graph.gradient(1, model, *drawn().next_batches(1, 1))
    assert made(model, change, gradient).kind == kind


def test_vector_arithmetic_matches_numpy(graph):
    one, other = (np.random.default_rng(k).standard_normal(9).astype(np.float32) for k in (0, 1))
    a, b = graph.constant(one), graph.constant(other)
    pairs = [
        (a + b, one + other),
        (a - b, one - other),
        (a * b, one * other),
        (a / b, one / other),
        (-a, -one),
        (2 * a / np.float64(3), 2 * one / 3),
        (other + a - 1, other + one - 1),
        (1 - a, 1 - one),
        (other - a, other - one),
        (a[2:5], one[2:5]),
        (a[-2:], one[-2:]),
    ]
    for found, expected in pairs:
        np.testing.assert_allclose(found.value, expected, rtol=1e-6)
        assert found.value.dtype == np.float32
        assert len(found) == len(expected)


@given(length=st.integers(1, 30), parts=st.integers(1, 9), which=st.integers(0, 8))
def test_slices_tile_a_vector_and_can_be_replaced(length, parts, which):
    graph, places = Graph(drawn()), cut(length, parts)
    whole = np.arange(length, dtype=np.float32)
    vector, place = graph.constant(whole), places[which % parts]
    assert (joined([vector[place] for place in places]).value == whole).all()
    other = vector.put(place, -vector[place]).value
    assert (other[place] == -whole[place]).all()
    assert (vector.value == whole).all()
    assert (np.delete(other, range(length)[place]) == np.delete(whole, range(length)[place])).all()


@pytest.mark.parametrize(
    ('wrong', 'said'),
    [
        (
            lambda vector: vector + vector[:3],
            'The operands must have the same length, found 9 and 3.',
        ),
        (
            lambda vector: vector * vector[:3],
            'The operands must have the same length, found 9 and 3.',
        ),
        (
            lambda vector: np.ones(4) - vector,
            'The operands must have the same length, found 9 and an array of shape (4,).',
        ),
        (lambda vector: vector.put(slice(0, 2), vector), 'Expected 2 values, found 9'),
        (lambda vector: vector[3], 'a slice, found 3. Use `vector.value`'),
        (lambda vector: vector[::2], 'do not support strided slices,'),
        (list, 'vector is not iterable. Use `vector.value`'),
    ],
)
def test_invalid_vector_operations_are_rejected_at_their_line(model, wrong, said):
    with pytest.raises(AlgorithmError) as refused:
        wrong(model)
    assert said in str(refused.value)


acts = st.lists(
    st.tuples(st.sampled_from(['train', 'mix', 'look']), st.integers(0, 3), st.integers(0, 3)),
    max_size=40,
)


@pytest.mark.slow
@pytest.mark.parametrize('name', ['sgd', 'momentum'])
@settings(max_examples=25)
@given(acts=acts)
def test_lazy_evaluation_is_bitwise_equal_to_eager_evaluation(name, acts):
    optimizer, late, soon = OPTIMIZERS[name](lr=0.3), drawn(), drawn()
    graph, half = Graph(late), np.float32(0.5)
    promised = [graph.constant(late.initial, weight=1.0)] * WORKERS
    models, before, states = [soon.initial] * WORKERS, [None] * WORKERS, [None] * WORKERS
    for act, peer, other in acts:
        if act == 'train':
            walk = graph.local_steps(
                peer, promised[peer], *late.next_batches(peer, 2), optimizer, before[peer]
            )
            promised[peer], before[peer] = walk
            done = next_steps(soon, peer, models[peer], 2, optimizer, states[peer])
            models[peer], states[peer] = done.value, done.state
        elif act == 'mix':
            promised[peer] = (promised[peer] + promised[other]) * 0.5
            models[peer] = (models[peer] + models[other]) * half
        else:
            assert (promised[peer].value == models[peer]).all()
    for vector, model in zip(promised, models, strict=True):
        assert (vector.value == model).all()


def test_a_long_chain_does_not_overflow_the_stack(graph):
    vector = graph.constant(np.zeros(1, np.float32))
    for _ in range(5000):
        vector = vector + 1
    assert vector.value == 5000


def test_vectors_of_one_level_are_computed_in_one_batch(graph, model, monkeypatch):
    calls, compute_batch = [], pools.compute_batch
    monkeypatch.setattr(
        pools,
        'compute_batch',
        lambda *args, **options: (calls.append(len(args[2])), compute_batch(*args, **options))[1],
    )
    first = [
        graph.local_steps(worker, model, *drawn().next_batches(worker, 1), SGD)[0]
        for worker in range(WORKERS)
    ]
    mixed = [(first[worker - 1] + first[worker]) / 2 for worker in range(WORKERS)]
    second = [
        graph.local_steps(worker, mixed[worker], *drawn().next_batches(worker, 1), SGD)[0]
        for worker in range(WORKERS)
    ]
    graph.settle(second)
    assert calls == [WORKERS, WORKERS]


def test_an_unread_vector_is_never_computed(graph, model):
    def never(_):
        raise AssertionError('it was computed')

    graph.derive(never, model, length=len(model))
    assert (model + 1).value.shape == (len(model),)


def test_a_shared_vector_is_computed_once(graph, model):
    calls = []

    def halved(vector):
        calls.append(1)
        return vector / 2

    same = [graph.derive(halved, model, length=len(model)) for _ in range(3)]
    own = graph.constant(model.value, common=False)
    others = [graph.derive(halved, own, length=len(model)) for _ in range(2)]
    assert all((vector.value == same[0].value).all() for vector in (*same, *others))
    assert len(calls) == 1 + 2


def test_vector_values_are_read_only(graph, model):
    for vector in (
        model,
        graph.local_steps(0, model, *drawn().next_batches(0, 1), SGD)[0],
        model + 1,
        model[:2],
    ):
        assert not vector.value.flags.writeable


def test_unread_running_means_do_not_accumulate(play):
    open_ = []

    def program(node):
        for _ in node.rounds():
            mean, waiting = (yield node.gradient(node.model)), 0
            while isinstance(mean, Vector) and mean.status:
                waiting, mean = waiting + 1, mean.operands[-1]
            open_.append(waiting)

    play(program, workers=1, stop={'rounds': 60}, settings={'worker_momentum': 0.9})
    assert 1 < max(open_) <= MAX_MOMENTUM_CHAIN + 3


def test_a_mask_selects_and_replaces_entries_as_in_numpy(graph):
    values = np.arange(8, dtype=np.float32)
    vector, mask = graph.constant(values, weight=1.0), values % 3 == 0
    selected = vector[mask]
    replaced = vector.put(mask, selected * 2 + selected)
    expected = np.where(mask, 3 * values, values)
    mask[:] = True  # the vectors have not been evaluated yet
    assert selected[1:].value.tolist() == [3, 6]
    assert replaced.kind == selected.kind == 'model'
    np.testing.assert_array_equal(replaced.value, expected)


def test_entries_of_different_masks_cannot_be_added(model):
    even = np.arange(len(model)) % 2 == 0
    even[-1] = False
    assert not (model[even] - model[even.copy()]).value.any()
    with pytest.raises(AlgorithmError, match='different masks'):
        model[even] + model[np.roll(even, 1)]


@pytest.mark.parametrize('index', [np.arange(3), np.ones(3, bool), [0, 1]])
def test_an_index_other_than_a_slice_or_a_whole_mask_is_rejected(model, index):
    with pytest.raises(AlgorithmError, match='Boolean array of shape'):
        model[index]
