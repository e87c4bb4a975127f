"""The fraction of a plan's data-parallel traffic that computation cannot hide.

Traffic travels in DDP's buckets. A bucket's gradient cannot leave before the backward pass has
produced it, and the buckets share their links, so some traffic always follows the pass. The forward
pass of ZeRO 3 is the mirror image: it cannot use a bucket's weights before they have arrived.

Calibration passes a profile whose constants are arrays, so the code must not branch on them.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from functools import lru_cache, reduce
from math import ceil, prod
from typing import Any, NamedTuple

import numpy as np

from bosphorus.simulator.cluster.devices.profile import DeviceProfile
from bosphorus.simulator.learning.profiles import LayerProfile
from bosphorus.simulator.learning.profiles.architecture import Architecture
from bosphorus.simulator.learning.profiles.decoder import decoder_profile
from bosphorus.simulator.training.basics.footprint.overlap import capped_buckets
from bosphorus.simulator.training.basics.gpus.chunks import Chunk, model_chunks
from bosphorus.simulator.training.basics.gpus.costs import (
    Call,
    PassCost,
    chunk_parameters,
    stage_parameters,
    tensor_exposed,
)
from bosphorus.simulator.training.basics.gpus.plan import ParallelPlan

MIN_SECONDS = 1e-30  # avoids dividing by the time of a plan without traffic


class Backlog(NamedTuple):
    """The fractions of a chunk's bytes and backward pass that remain when a bucket is ready."""

    unsent: float
    uncomputed: float


def has_ideal_overlap(plan: ParallelPlan, profile: DeviceProfile) -> bool:
    """Return whether only the buckets limit the overlap, and the fitted fractions do not."""
    if plan.ddp_buckets is None:
        return plan.is_ddp and profile.ideal_ddp
    return plan.ddp_buckets


def busy_seconds(
    cost: PassCost,
    plan: ParallelPlan,
    profile: DeviceProfile,
    slowdown: float,
    traffic: Callable[[Iterable[Call]], float],
) -> float:
    """Return the time of a pass without data-parallel traffic, which can hide behind it.

    *traffic* gives the time of collectives on an idle network.
    """
    tensor = tensor_exposed(plan, profile) * traffic(cost.tensor)
    context = profile.context_exposed * traffic(cost.context)
    return slowdown * cost.seconds + tensor + context + traffic(cost.expert)


def sharded_exposed(
    model: Architecture,
    plan: ParallelPlan,
    profile: DeviceProfile,
    chunk: int,
    busy: Any,
    traffic: Any,
) -> Any:
    """Return the exposed fraction of the traffic of ZeRO 2 or 3 in one pass through *chunk*.

    *busy* and *traffic* are the seconds that the pass and its collectives each take alone.
    """
    if plan.zero < 2 or plan.ddp_buckets is False:
        return profile.sharded_exposed
    bucketed = _after_the_pass(model, plan, chunk, busy, traffic)
    return bucketed if plan.ddp_buckets else np.maximum(bucketed, profile.sharded_exposed)


def gradient_exposed(
    model: Architecture,
    plan: ParallelPlan,
    profile: DeviceProfile,
    stage: int,
    busy: Any,
    traffic: Any,
) -> Any:
    """Return the fraction of a stage's gradient reduction that follows its last backward pass.

    *busy* and *traffic* are the seconds that the pass and the reduction each take alone.
    """
    if plan.zero > 1 or plan.ddp_buckets is False:
        return profile.gradient_exposed
    # The last pass is through the stage's first chunk. The other chunks are ready by then.
    own = chunk_parameters(model, plan, stage) / max(stage_parameters(model, plan, stage), 1.0)
    bucketed = own * _after_the_pass(model, plan, stage, busy, own * traffic)
    if has_ideal_overlap(plan, profile):
        return bucketed
    return np.maximum(bucketed, profile.gradient_exposed)


def _after_the_pass(
    model: Architecture, plan: ParallelPlan, chunk: int, busy: Any, traffic: Any
) -> Any:
    """Return the fraction of a chunk's *traffic* that is left when its backward pass ends.

    Buckets are sent in turn, so each one delays those after it until it is ready.
    """
    if plan.pipeline > 1:  # the last stage has its own copy of a tied embedding
        model = replace(model, tied_embeddings=False)
    contents = model_chunks(model, plan)[chunk]
    backlogs = _backlogs(model, contents, chunk == 0, plan.tensor, plan.expert_gpus)
    ratio = busy / np.maximum(traffic, MIN_SECONDS)
    return reduce(np.maximum, (unsent - uncomputed * ratio for unsent, uncomputed in backlogs), 0.0)


@lru_cache(maxsize=4096)  # a search tries many plans with the same chunks
def _backlogs(
    model: Architecture, chunk: Chunk, is_first: bool, tensor: int, expert_gpus: int
) -> list[Backlog]:
    """Return the backlog of each bucket of a chunk that can be the bottleneck."""
    embeddings, *blocks, output = _layers(model)
    layers = [embeddings] * is_first + blocks[: chunk.dense_layers]
    if chunk.expert_layers:
        layers += [_with_local_experts(blocks[-1], tensor / expert_gpus)] * chunk.expert_layers
    layers += [output] * bool(chunk.outputs)
    if not layers:
        return []
    buckets = capped_buckets(layers, model.element_bytes / tensor, None)[::-1]
    unsent = np.cumsum([bucket.elements for bucket in buckets])
    uncomputed = [1 - bucket.ready for bucket in buckets]
    return _upper_hull([*map(Backlog, (unsent / unsent[-1]).tolist(), uncomputed)])


@lru_cache(maxsize=64)
def _layers(model: Architecture) -> tuple[LayerProfile, ...]:
    return decoder_profile(model, 'float32', biases=False, positions=0).layers


def _with_local_experts(layer: LayerProfile, factor: float) -> LayerProfile:
    """Return *layer* with *factor* times the experts' weights, in one tensor per operator."""
    *others, up, activation, down = layer.operators
    up, down = (
        operator._replace(arrays=((ceil(factor * sum(map(prod, operator.arrays))), 1),))
        for operator in (up, down)
    )
    return replace(layer, operators=(*others, up, activation, down))


def _upper_hull(backlogs: Sequence[Backlog]) -> list[Backlog]:
    """Keep the backlogs that maximize ``unsent - uncomputed * ratio`` for some ratio.

    *backlogs* are in ascending order. Of hundreds, only a few remain.
    """
    hull: list[Backlog] = []
    for last in backlogs:
        while len(hull) > 1:
            first, middle = hull[-2:]
            rise = (middle.unsent - first.unsent) * (last.uncomputed - first.uncomputed)
            chord = (last.unsent - first.unsent) * (middle.uncomputed - first.uncomputed)
            if rise > chord * (1 + 1e-9):
                break
            hull.pop()
        hull.append(last)
    return hull
