"""Buckets: how a gradient is cut, and that its parts leave while the rest is computed."""

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st

from bosphorus.simulator.diagnostics.errors import AlgorithmError
from bosphorus.simulator.learning import Task
from bosphorus.simulator.learning.models.mlp import mlp
from bosphorus.simulator.learning.profiles import LayerProfile, Operator
from bosphorus.simulator.training.lazy.vectors import cut
from bosphorus.simulator.training.runtime.combine.buckets import buckets_of


@given(length=st.integers(0, 1000), parts=st.integers(1, 40))
def test_a_vector_is_cut_into_even_parts(length, parts):
    found = [range(length)[piece] for piece in cut(length, parts)]
    assert [k for piece in found for k in piece] == list(range(length))
    assert max(map(len, found)) - min(map(len, found)) <= 1


@given(
    hidden=st.lists(st.integers(1, 20), max_size=4),
    buckets=st.one_of(st.integers(1, 6), st.just('layers')),
    sizes=st.lists(st.tuples(st.integers(1, 10**6), st.floats(1.0, 1e9)), max_size=9),
)
def test_buckets_cover_all_parameters_starting_with_the_last(hidden, buckets, sizes):
    model = mlp(Task((4,), 2), hidden=hidden)
    large = [
        LayerProfile('', (Operator('whole', ((count,),), flops=flops),), 1)
        for count, flops in sizes
    ]
    found = buckets_of(model, buckets, large)
    places = [k for piece in found[::-1] for k in range(model.dimension)[piece.part]]
    assert places == list(range(model.dimension))
    assert sum(piece.share for piece in found) == pytest.approx(1)


def test_each_layer_that_has_parameters_is_a_bucket():
    assert cut(7, 2) == [slice(0, 4), slice(4, 7)]
    found = buckets_of(mlp(Task((4,), 2), hidden=[4]), 'layers')
    assert [(piece.part.start, round(piece.share, 2)) for piece in found] == [(20, 0.38), (0, 0.62)]


def overlapped(play, brought, buckets=3):
    means, times = [], []

    def program(node):
        for _ in node.rounds():
            vector = yield node.contribution(node.model)
            times.append(node.now)
            mean = yield node.all_reduce(brought(vector))
            times.append(node.now)
            means.append(mean.value)
            node.apply(mean)

    settings = {'buckets': buckets}
    runtime = play(program, workers=2, stop={'rounds': 2}, settings=settings, uses=['all_reduce'])
    return means, times, runtime


def test_buckets_keep_the_mean_and_wait_for_their_layer(play):
    (whole, at_once, runtime), (parted, in_parts, _) = (
        overlapped(play, lambda vector: vector, buckets) for buckets in (1, 3)
    )
    np.testing.assert_allclose(whole, parted, atol=1e-7)
    assert in_parts[0] == pytest.approx(at_once[0])  # the model has one layer
    compute = runtime.experiment.gradient_flops[0] / 1e6
    assert in_parts[-1] > compute


def test_only_the_gradient_itself_is_split_into_buckets(play):
    with pytest.raises(AlgorithmError, match=r'the unmodified result of `node\.contribution`'):
        overlapped(play, lambda vector: vector * 2)
