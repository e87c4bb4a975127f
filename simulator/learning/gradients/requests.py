"""Requests for gradients and local steps, computed for many workers at once."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextvars import copy_context
from dataclasses import dataclass, field
from functools import partial
from itertools import chain, groupby, repeat
from typing import TYPE_CHECKING, Any, NamedTuple, TypeAlias, TypeVar, cast

import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.host.threads import thread_pool as _threads
from bosphorus.simulator.learning.arrays import (
    CACHE,
    DIVERGENCE,
    Floats,
    Values,
    chunks,
    freeze_array,
)
from bosphorus.simulator.learning.data import Samples
from bosphorus.simulator.learning.gradients.accumulation import accumulate
from bosphorus.simulator.learning.models import Model
from bosphorus.simulator.learning.models.model import is_module_model
from bosphorus.simulator.learning.models.network import check_noise, compiled_mlp
from bosphorus.simulator.learning.optimizers import Optimizer, State
from bosphorus.simulator.learning.optimizers.optimizer import (
    FusedStep,
    Position,
    needs_module,
    rule_of,
)
from bosphorus.simulator.learning.samples.batches import Indices

if TYPE_CHECKING:
    from bosphorus.simulator.learning.gradients.arguments import UserFunction
    from bosphorus.simulator.learning.models.kernels.mlp import CompiledMlp

AnyState = TypeVar('AnyState', bound=State)

MEMORY = 0.9
"""The decay of the running statistics per batch."""

THREAD_FLOPS = 1e6
"""Forward FLOPs per step and layer from which a chunk of workers gets a thread."""

LoadBatches: TypeAlias = Callable[[Indices], tuple[NDArray[Any], NDArray[Any]]]
"""Returns the inputs and targets of the samples with the given indices."""

_Fuse: TypeAlias = Callable[[State, float], tuple[FusedStep | None, State]]

_ZERO = np.float32(0)
_NO_STATISTICS = freeze_array(np.empty(0, np.float32))

GRADIENT = Optimizer(lambda _: (), lambda gradient, state, _, __=1.0: (gradient, state))
"""A pseudo-optimizer whose step returns the gradient in place of the parameters."""


class RequestKind(NamedTuple):
    """The batching key. Requests of one kind can be computed together."""

    optimizer: Optimizer
    steps: int
    batch_size: int
    has_noise: bool
    has_factors: bool
    pass_size: int | None = None

    def __hash__(self) -> int:
        """Identify an optimizer by its address if it is unhashable, as a mutable dataclass is."""
        try:
            return tuple.__hash__(self)
        except TypeError:
            return hash((id(self.optimizer), *self[1:]))


@dataclass(slots=True)
class Turn:
    """A worker's own PyTorch module before a task, which the task advances.

    Attributes
    ----------
    worker : int
    position : Position
    state : ModuleState, optional
        None before the first task.
    has_loss : bool
        Whether a batch of the task has given a loss, and was not skipped.
    """

    worker: int = 0
    position: Position = Position(steps=0)  # noqa: RUF009 - immutable
    state: Any = None
    has_loss: bool = False

    def position_after(self, steps: int) -> Position:
        """Return the position after this many more steps."""
        return self.position._replace(steps=self.position.steps + steps)


@dataclass(eq=False, slots=True)
class GradientRequest:
    """One worker's request for a gradient or for local optimizer steps.

    Attributes
    ----------
    parameters : array, shape (d,)
        The starting point.
    batches : array of int, shape (H, B)
        Sample indices, one batch per step.
    noise : array, shape (H, B, model.noise), or None
        The worker's random numbers, uniform on [0, 1).
    optimizer : Optimizer
        `GRADIENT` to request a gradient.
    state : State
        The initial optimizer state.
    factors : array, shape (H,), or None
        The factor on the learning rate at each step; None for a constant 1.
    pass_size : int, optional
        The samples per forward and backward pass, if a step accumulates gradients.
    statistics : array, shape (s,), optional
        The running statistics at the start, for a model whose training reads them.
    round : int, optional
        The worker's round, which a PyTorch module can read.
    turn : Turn, optional
    function : UserFunction, optional
        The step that replaces the loss of a PyTorch module. It requires a *turn*.
    meter : Meter, optional
        Measures the FLOPs of each step of a PyTorch module.
    """

    parameters: Floats
    batches: Indices
    noise: Floats | None
    optimizer: Optimizer
    state: State
    factors: Floats | None
    pass_size: int | None = field(default=None, kw_only=True)
    statistics: Floats | None = field(default=None, kw_only=True)
    round: int | None = field(default=None, kw_only=True)
    turn: Turn | None = field(default=None, kw_only=True)
    function: UserFunction | None = field(default=None, kw_only=True)
    meter: Any = field(default=None, kw_only=True)

    @property
    def kind(self) -> RequestKind:
        """The batching key."""
        steps, batch_size = self.batches.shape
        has_noise, has_factors = self.noise is not None, self.factors is not None
        return RequestKind(
            self.optimizer, steps, batch_size, has_noise, has_factors, self.pass_size
        )

    @property
    def passes(self) -> list[slice]:
        """The part of a step's batch that each pass computes. The last one may be smaller."""
        batch_size = self.batches.shape[1]
        size = self.pass_size or batch_size
        return [slice(start, start + size) for start in range(0, batch_size, size)]


class Result(NamedTuple):
    """The result of a `GradientRequest`: a gradient or the updated parameters.

    Attributes
    ----------
    value : array, shape (d,)
        Gradient, or parameters after the last step.
    loss : float
        Mean over samples and steps.
    state : State
        The optimizer state after the last step.
    statistics : array, shape (s,)
        The term that these batches add to the running statistics.
    remains : float
        The factor by which these batches decay the previous running statistics.
    """

    value: Floats
    loss: float
    state: State
    statistics: Floats
    remains: float


ResultTuple: TypeAlias = tuple[Floats, float, State, Floats, float]  # the parts of a `Result`


def decay_statistics(statistics: Floats, remains: float) -> Floats:
    """Multiply running statistics by the factor *remains*. A factor of 0 also clears infinities.

    Examples
    --------
    >>> decay_statistics(np.array([-np.inf]), 0.0).tolist()
    [0.0]
    """
    return remains * statistics if remains else np.zeros_like(statistics)


def compute_batch(
    model: Model,
    samples: Samples,
    requests: Sequence[GradientRequest],
    *,
    among_others: bool = False,
) -> Iterator[ResultTuple]:
    """Compute several workers' gradient requests together.

    All requests must have the same `kind`. They are batched as far as they fit in the CPU cache,
    which leaves the results of a built-in model bitwise unchanged. Chunks with enough work per
    step start at once in parallel threads, and the others are computed when they are read. The
    chunks do not depend on the number of threads. Results are plain tuples, which are six times
    faster to create than a `Result`.

    *among_others* means that the caller starts more requests before it reads these, so that even
    a single chunk can run in parallel.
    """
    batch = requests[0].batches.shape[1]
    module: Any = model if hasattr(model, 'compute_request') else None
    twin = getattr(module, 'twin', None)
    groups = [[*group] for _, group in groupby(requests, twin.accepts)] if twin else []
    if len(groups) > 1:  # some were made before a program's first step of its own
        return chain.from_iterable([compute_batch(model, samples, group) for group in groups])
    uses_layers = module is None or bool(twin and twin.accepts(requests[0]))
    if uses_layers or is_vectorized(module, requests[0].kind, len(requests)):
        parts = [requests[chunk] for chunk in chunks(len(requests), model.footprint(batch))]
        compute = partial(_compute_chunk, model, samples)
        is_parallel = uses_layers  # vmap changes the process's warning filters
    else:
        parts = [[request] for request in requests]
        compute = partial(_compute_on_device, module, samples)
        is_parallel = True
    if is_parallel and (among_others or len(parts) > 1):
        return start_in_threads(model, compute, parts)
    return chain.from_iterable(map(compute, parts))


def is_vectorized(module: Any, kind: RequestKind, count: int) -> bool:
    """Return whether a PyTorch module computes *count* requests with `vmap`, or one by one."""
    if needs_module(kind.optimizer.update) or kind.pass_size is not None:
        return False
    return bool(module.is_vectorized(count, kind.steps, kind.batch_size))


def start_in_threads(
    model: Model,
    compute: Callable[[Sequence[GradientRequest]], list[ResultTuple]],
    parts: Sequence[Sequence[GradientRequest]],
) -> Iterator[ResultTuple]:
    """Start *compute* on each chunk of requests, or defer it if threads would not be faster."""
    threads = _threads() if _gains_from_threads(model, parts[0]) else None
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


def _load_batches(samples: Samples, batches: Indices) -> tuple[NDArray[Any], NDArray[Any]]:
    return samples.inputs.take(batches, axis=0), samples.targets[batches]


def _compute_on_device(
    module: Any, samples: Samples, requests: Sequence[GradientRequest]
) -> list[ResultTuple]:
    load = partial(_load_batches, samples)
    return [module.compute_request(request, load) for request in requests]


@DIVERGENCE
def _compute_chunk(
    model: Model, samples: Samples, requests: Sequence[GradientRequest]
) -> list[ResultTuple]:
    first = requests[0]
    twin = model.twin if is_module_model(model) else None  # a wrapper's penalties cannot be fused
    network = twin.network if twin else model
    mlp = compiled_mlp(network, first.parameters.dtype, samples.targets[first.batches[:1]])
    if mlp and first.pass_size is None and (fuse := _fused_update(first.optimizer)):
        if twin:
            return [*twin.map_requests(partial(_compute_in_kernel, mlp, fuse, samples), requests)]
        check_noise(model, first.noise)
        return [_compute_in_kernel(mlp, fuse, samples, request) for request in requests]
    return _compute_stacked(model, samples, requests)


def _compute_stacked(
    model: Model, samples: Samples, requests: Sequence[GradientRequest]
) -> list[ResultTuple]:
    """Alternate between the model's gradients and the optimizer's update, for all workers."""
    parameters = _stack_vectors([request.parameters for request in requests])
    state = _stacked_states([request.state for request in requests])
    losses, added = [], np.zeros((len(requests), model.statistics.size), parameters.dtype)
    update, passes = requests[0].optimizer.update, requests[0].passes
    for batch, noise, factor in _step_by_step(requests):
        inputs, targets = _load_batches(samples, batch)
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
    """Give the result of `_compute_stacked` for one worker, whose arrays stay in the cache."""
    parameters, steps = request.parameters, len(request.batches)
    out, state = _allocate_outputs(request)
    total = _ZERO
    added = np.zeros_like(mlp.statistics) if mlp.statistics.size else _NO_STATISTICS
    for index in range(steps):
        inputs, targets = _load_batches(samples, request.batches[index])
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
