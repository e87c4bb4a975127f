"""Compute chunks of requests in parallel threads, where that is faster."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextvars import copy_context
from itertools import chain

from bosphorus.simulator.host.threads import thread_pool as _threads
from bosphorus.simulator.learning.arrays import CACHE
from bosphorus.simulator.learning.gradients.requests import GradientRequest, ResultTuple
from bosphorus.simulator.learning.models import Model

THREAD_FLOPS = 1e6
"""Forward FLOPs per step and layer from which a chunk of workers gets a thread."""


def start_in_threads(
    model: Model,
    compute: Callable[[Sequence[GradientRequest]], list[ResultTuple]],
    parts: Sequence[Sequence[GradientRequest]],
    *,
    among_others: bool,
) -> Iterator[ResultTuple]:
    """Start *compute* on each chunk of requests, or defer it if threads would not be faster."""
    has_company = among_others or len(parts) > 1
    threads = _threads() if has_company and _gains_from_threads(model, parts[0]) else None
    if threads is None:
        return chain.from_iterable(map(compute, parts))
    context = copy_context()  # warnings are collected per run
    return chain.from_iterable(threads.map(lambda part: context.copy().run(compute, part), parts))


def _gains_from_threads(model: Model, chunk: Sequence[GradientRequest]) -> bool:
    """Return whether a chunk spends most of its time outside Python's global interpreter lock."""
    if not getattr(model, 'concurrent', False):
        return False
    batch = chunk[0].batches.shape[1]
    if model.footprint(batch) > CACHE / 2:
        return True
    flops: float = len(chunk) * batch * model.forward_flops
    return flops >= THREAD_FLOPS and flops >= THREAD_FLOPS * sum(
        layer.flops > 0 and layer.parameters + layer.frozen > 0 for layer in model.layers
    )
