"""Orders of passes, cuts of models: every pass once, none too early, few activations kept."""

from dataclasses import replace
from itertools import accumulate, combinations

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from bosphorus.simulator.diagnostics.errors import PlacementError
from bosphorus.simulator.learning.profiles import LayerProfile, Operator, Profile
from bosphorus.simulator.training.algorithms.parallel.pipeline import stages_of
from bosphorus.simulator.training.basics.gpus.passes import stage_order
from bosphorus.simulator.training.basics.gpus.plan import ParallelPlan


def first_stage_order(schedule, stages, micro_batches):
    """Return the first stage's passes in execution order, as (is_backward, micro_batch) pairs."""
    plan = ParallelPlan(pipeline=stages, global_batch_size=micro_batches, schedule=schedule)
    backward, _, micro_batch = stage_order(plan, 0)
    return list(zip(backward.tolist(), micro_batch.tolist(), strict=True))


@given(micro_batches=st.integers(1, 9), data=st.data())
@settings(max_examples=30)
def test_every_pass_runs_once_with_forward_before_backward(micro_batches, data):
    held = data.draw(st.integers(1, micro_batches))
    orders = [
        (micro_batches, first_stage_order('gpipe', micro_batches, micro_batches)),
        (held, first_stage_order('1f1b', held, micro_batches)),
    ]
    for most, order in orders:
        assert sorted(order) == [(way, k) for way in (0, 1) for k in range(micro_batches)]
        for k in range(micro_batches):
            assert order.index((0, k)) < order.index((1, k))
        assert max(accumulate(1 - 2 * backward for backward, _ in order)) == most


@given(flops=st.lists(st.integers(0, 9), min_size=1, max_size=7), data=st.data())
@settings(max_examples=50)
def test_the_partition_minimizes_the_slowest_stage(flops, data):
    stages = data.draw(st.integers(1, len(flops)))
    made = stages_of(profile(*flops), stages)
    assert [layer.flops for stage in made for layer in stage.layers] == flops
    assert all(stage.layers for stage in made)

    def slowest(begins):
        ends = [*begins[1:], len(flops)]
        return max(sum(flops[begin:end]) for begin, end in zip(begins, ends, strict=True))

    others = [[0, *rest] for rest in combinations(range(1, len(flops)), stages - 1)]
    assert max(stage.flops for stage in made) == min(map(slowest, others))


def test_ties_between_partitions_go_to_the_latest_cut():
    assert [len(stage.layers) for stage in stages_of(profile(0, 4, 1, 1, 2), 2)] == [2, 3]


def profile(*flops, inputs=10, outputs=None):
    """Return one layer per FLOP count; layer k has one parameter and, by default, k outputs."""
    layers = [
        LayerProfile(f'{k}', (Operator('whole', ((1,),), flops=each, kept=k),), outputs or k)
        for k, each in enumerate(flops, start=1)
    ]
    return Profile(tuple(layers), inputs)


def test_stages_report_their_parameters_outputs_and_activations():
    first, second = stages_of(profile(1, 1, 5), 2)
    assert (first.parameters, first.flops, first.kept) == (2, 2, 10 + 1)
    assert (second.inputs, second.kept) == (2, 2)
    assert [stage.parameters for stage in stages_of(profile(1, 1, 5), 2, [1, 2])] == [1, 2]


def test_a_model_that_cannot_be_partitioned_is_rejected():
    with pytest.raises(PlacementError, match=r'`stages` must be at most .* \(2\), found 3'):
        stages_of(profile(1, 1), 3)
    with pytest.raises(PlacementError, match=r'must sum to the number of model layers \(2\)'):
        stages_of(profile(1, 1), 2, [2, 2])
    silent = profile(1)
    silent = Profile((replace(silent.layers[0], name='torch', outputs=None),))
    with pytest.raises(PlacementError, match="Layer 'torch' does not declare its output shape"):
        stages_of(silent, 1)
