"""The engine of models that compute the gradients of many workers on stacked NumPy arrays."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from functools import partial
from itertools import repeat
from typing import TYPE_CHECKING, TypeAlias, TypeVar, cast

import numpy as np

from bosphorus.simulator.learning.arrays import DIVERGENCE, Floats, Values, chunks, freeze_array
from bosphorus.simulator.learning.data import Samples
from bosphorus.simulator.learning.gradients.accumulation import accumulate
from bosphorus.simulator.learning.gradients.requests import (
    GRADIENT,
    GradientRequest,
    RequestKind,
    ResultTuple,
    load_batches,
)
from bosphorus.simulator.learning.gradients.threads import start_in_threads
from bosphorus.simulator.learning.models import Model
from bosphorus.simulator.learning.models.fused_step import FusedStep
from bosphorus.simulator.learning.models.network import check_noise, compiled_mlp
from bosphorus.simulator.learning.optimizers import Optimizer, State
from bosphorus.simulator.learning.optimizers.optimizer import rule_of
from bosphorus.simulator.learning.samples.batches import Indices

if TYPE_CHECKING:
    from bosphorus.simulator.learning.models.kernels.mlp import CompiledMlp

AnyState = TypeVar('AnyState', bound=State)

MEMORY = 0.9
"""The decay of the running statistics per batch."""

_Fuse: TypeAlias = Callable[[State, float], tuple[FusedStep | None, State]]

_ZERO = np.float32(0)
_NO_STATISTICS = freeze_array(np.empty(0, np.float32))


class LayerEngine:
    """Computes as many workers together as fit in the CPU cache, or an MLP in one kernel."""

    def start(
        self,
        model: Model,
        samples: Samples,
        requests: Sequence[GradientRequest],
        *,
        among_others: bool,
    ) -> Iterator[ResultTuple]:
        """See `Engine.start`."""
        compute, parts = partial(self._compute, model, samples), cache_sized(model, requests)
        return start_in_threads(model, compute, parts, among_others=among_others)

    def group_size(self, model: Model, kind: RequestKind, count: int, *, has_chunks: bool) -> int:
        """See `Engine.group_size`."""
        if getattr(model, 'is_batch_invariant', False):
            return 1
        size: int = next(chunks(count, model.footprint(kind.batch_size))).stop
        return count if size > 1 and has_chunks else size

    @DIVERGENCE
    def _compute(
        self, model: Model, samples: Samples, requests: Sequence[GradientRequest]
    ) -> list[ResultTuple]:
        if (kernel := find_kernel(model, samples, requests[0])) is None:
            return compute_stacked(model, samples, requests)
        check_noise(model, requests[0].noise)
        return [*map(kernel, requests)]


def cache_sized(
    model: Model, requests: Sequence[GradientRequest]
) -> list[Sequence[GradientRequest]]:
    """Split requests into chunks that fit in the cache. They do not depend on the threads."""
    footprint = model.footprint(requests[0].batches.shape[1])
    return [requests[chunk] for chunk in chunks(len(requests), footprint)]


def find_kernel(
    model: Model, samples: Samples, first: GradientRequest
) -> Callable[[GradientRequest], ResultTuple] | None:
    """Return the compiled function that computes requests like *first*, if there is one."""
    mlp = compiled_mlp(model, first.parameters.dtype, samples.targets[first.batches[:1]])
    if mlp and first.pass_size is None and (fuse := _fused_update(first.optimizer)):
        return partial(_compute_in_kernel, mlp, fuse, samples)
    return None


@DIVERGENCE
def compute_stacked(
    model: Model, samples: Samples, requests: Sequence[GradientRequest]
) -> list[ResultTuple]:
    """Alternate between the model's gradients and the optimizer's update, for all workers."""
    parameters = _stack_vectors([request.parameters for request in requests])
    state = _stacked_states([request.state for request in requests])
    losses, added = [], np.zeros((len(requests), model.statistics.size), parameters.dtype)
    update, passes = requests[0].optimizer.update, requests[0].passes
    for batch, noise, factor in _step_by_step(requests):
        inputs, targets = load_batches(samples, batch)
        loss, gradients, measured = accumulate(model, parameters, inputs, targets, noise, passes)
        parameters, state = update(gradients, state, parameters, factor)
        losses.append(loss)
        for statistics in measured if added.size else ():
            added += (1 - MEMORY) * (statistics - added)
    totals = np.add.accumulate(losses)[-1]  # `sum` would add a lone worker's in another order
    means, remains = (totals / len(losses)).tolist(), MEMORY ** (len(losses) * len(passes))
    states = [type(state)(*parts) for parts in zip(*map(_frozen_rows, state), strict=True)]
    states = states or [state] * len(requests)
    return [*zip(_frozen_rows(parameters), means, states, _frozen_rows(added), repeat(remains))]


def _fused_update(optimizer: Optimizer) -> _Fuse | None:
    """Return the form of an optimizer that a kernel can apply, or None if it has none."""
    if optimizer is GRADIENT:
        return lambda state, _: (None, state)
    rule = rule_of(optimizer.update)
    return rule.fuse if rule else None


def _compute_in_kernel(
    mlp: CompiledMlp, fuse: _Fuse, samples: Samples, request: GradientRequest
) -> ResultTuple:
    """Give the result of `compute_stacked` for one worker, whose arrays stay in the cache."""
    parameters, steps = request.parameters, len(request.batches)
    out, state = _allocate_outputs(request)
    total = _ZERO
    added = np.zeros_like(mlp.statistics) if mlp.statistics.size else _NO_STATISTICS
    for index in range(steps):
        inputs, targets = load_batches(samples, request.batches[index])
        noise = None if request.noise is None else request.noise[index]
        factor = 1.0 if request.factors is None else request.factors.item(index)
        step, state = fuse(state, factor)
        total += mlp.run(parameters, inputs, targets, noise, out, step)
        parameters = out
        if added.size:
            added += (1 - MEMORY) * (mlp.statistics - added)
    for array in state:
        freeze_array(array)
    return freeze_array(out), float(total / steps), state, freeze_array(added), MEMORY**steps


def _allocate_outputs(request: GradientRequest) -> tuple[Floats, State]:
    """Return memory for the result of a request, and a writable copy of its optimizer state."""
    if request.optimizer is GRADIENT:  # it is written once, so aligning it costs more than it saves
        return np.empty(len(request.parameters), np.float32), request.state
    from bosphorus.simulator.learning.models.kernels.jit import allocate_aligned, copy_aligned

    state = tuple(map(copy_aligned, request.state)) or request.state
    return allocate_aligned(len(request.parameters)), state


def _step_by_step(
    requests: Sequence[GradientRequest],
) -> Iterator[tuple[Indices, Floats | None, float | Floats]]:
    first = requests[0]
    batches = _stack([request.batches for request in requests])
    noise = None if first.noise is None else np.array([request.noise for request in requests])
    factors = None if first.factors is None else np.array([request.factors for request in requests])
    for step in range(batches.shape[1]):
        yield (
            batches[:, step],
            None if noise is None else noise[:, step],
            1.0 if factors is None else factors[:, step, None],
        )


def _frozen_rows(stack: Floats) -> list[Floats]:
    """Return a read-only copy of each row of *stack*."""
    if len(stack) == 1 or not stack.size:
        return [freeze_array(stack[0])] * len(stack)
    # a view would keep the whole stack alive
    return [freeze_array(row.copy()) for row in stack]


def _stack_vectors(vectors: Sequence[Floats]) -> Floats:
    first = vectors[0]
    if all(vector is first for vector in vectors):
        return np.broadcast_to(first, (len(vectors), *first.shape))
    return _stack(vectors)


def _stack(arrays: Sequence[Values]) -> Values:
    """Stack arrays of equal shape, twice as fast as `np.stack`."""
    return cast('Values', np.concatenate(arrays).reshape(len(arrays), *arrays[0].shape))


def _stacked_states(states: Sequence[AnyState]) -> AnyState:
    return type(states[0])(*(np.stack(parts) for parts in zip(*states, strict=True)))
