"""Leave a parameter without a gradient alone, as the optimizers of `torch.optim` do.

In a flat gradient, a missing one is a slice of zeros. It differs from a gradient that happens to be
zero, to which weight decay and momentum still apply, in that autograd has omitted it: in that step
if the step is local, and otherwise in any earlier one.
"""

from __future__ import annotations

import threading
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from functools import cache, partial
from typing import Any, NamedTuple

import numpy as np

from bosphorus.simulator.learning.arrays import Floats
from bosphorus.simulator.learning.models.fused_step import FusedStep
from bosphorus.simulator.learning.optimizers.adaptive import MomentsState
from bosphorus.simulator.learning.optimizers.optimizer import (
    Fuse,
    Optimizer,
    State,
    Update,
    rule_of,
    with_rule,
)


class OptionalGradients:
    """Records which of a module's trainable parameters have lacked a gradient.

    Attributes
    ----------
    places : list of slice
        The position of each parameter in the flat vector.
    seen : set of int
        The indices into `places` of those that have lacked one in any backward pass. A snapshot
        of the run includes them.
    """

    def __init__(self, places: Iterable[slice]):
        self.places = list(places)
        self.seen = set[int]()
        self._thread = threading.local()

    @contextmanager
    def local_steps(self) -> Iterator[set[int]]:
        """Yield a set for the indices of the current step, which replaces `seen` in this thread."""
        self._thread.current = current = set[int]()
        try:
            yield current
        finally:
            del self._thread.current

    def missing(self, gradient: Any, start: int = 0) -> dict[int, slice]:
        """Return the parameters without a gradient in an array or tensor that begins at *start*."""
        if not (indices := getattr(self._thread, 'current', self.seen)):
            return {}
        places = {index: self.within(index, start) for index in indices.copy()}
        parts = {index: gradient[..., place] for index, place in places.items()}
        return {i: places[i] for i, part in parts.items() if part.shape[-1] and not part.any()}

    def within(self, index: int, start: int) -> slice:
        """Return the position of a parameter in a part of the vector that begins at *start*."""
        place = self.places[index]
        return slice(max(0, place.start - start), max(0, place.stop - start))


class LaggingMoments(NamedTuple):
    """Adam's state, and the bias corrections of the parameters that have missed a step.

    `own_weights` has one pair per parameter, which is NaN while the shared pair applies.
    """

    mean: Floats
    squares: Floats
    mean_weight: Floats
    squares_weight: Floats
    own_weights: Floats


def skipping_missing(
    optimizer: Optimizer, optional: OptionalGradients, start: int = 0
) -> Optimizer:
    """Wrap *optimizer* for a module's vector, or for the part of it that begins at *start*."""
    rule = rule_of(optimizer.update)
    formula, options = (rule.formula, rule.options) if rule else ('', {})
    if formula == 'sgd' and not (options['weight_decay'] or options.get('momentum')):
        return optimizer

    def init(parameters: Floats) -> State:
        state = optimizer.init(parameters)
        if formula != 'adam':
            return state
        shape = (*parameters.shape[:-1], len(optional.places), 2)
        return LaggingMoments(*state, np.full(shape, np.nan, np.float32))  # type: ignore[call-arg]

    def update(
        gradient: Floats, state: State, parameters: Floats, factor: float | Floats = 1.0
    ) -> tuple[Floats, State]:
        missing = optional.missing(gradient, start)
        moved, new = optimizer.update(gradient, shared_state(state), parameters, factor)
        if missing:
            moved = _restored(moved, parameters, missing.values())
            parts = [
                _restored(part, old, missing.values()) if np.shape(old) == moved.shape else part
                for part, old in zip(new, shared_state(state), strict=True)
            ]
            new = type(new)(*parts) if hasattr(new, '_fields') else tuple(parts)
        if not isinstance(state, LaggingMoments):
            return moved, new
        own = state.own_weights.copy()
        for index in lagging(state) - missing.keys():
            place = optional.within(index, start)
            weights = own[index, :1], own[index, 1:]
            before = MomentsState(state.mean[place], state.squares[place], *weights)
            moved[place], after = optimizer.update(
                gradient[place], before, parameters[place], factor
            )
            own[index] = np.concatenate(after[2:])
        for index in missing.keys() - lagging(state):
            own[index] = np.concatenate(state[2:4])
        return moved, LaggingMoments(*new, own)  # type: ignore[call-arg]

    update.for_part = cache(  # type: ignore[attr-defined]
        lambda offset, _: skipping_missing(optimizer, optional, offset)
    )
    if rule is not None:
        # A kernel computes every gradient, so its steps skip nothing.
        fuse = partial(_fuse_adam, rule.fuse) if rule.fuse and formula == 'adam' else rule.fuse
        with_rule(
            update, 'skipping', fuse, inner=optimizer.update, exact=_Host(update), optional=optional
        )
    return Optimizer(init, update)


def _fuse_adam(fuse: Fuse, state: State, factor: float) -> tuple[FusedStep, State]:
    step, shared = fuse(state[:4], factor)
    return step, LaggingMoments(*shared, *state[4:])


class _Host:
    """Holds an update function in the options of its own rule, without making them recursive."""

    def __init__(self, update: Update):
        self.update = update


def shared_state(state: State) -> State:
    """Return the state of the wrapped optimizer."""
    return MomentsState(*state[:4]) if isinstance(state, LaggingMoments) else state


def lagging(state: State) -> set[int]:
    """Return the parameters that have their own bias corrections. A stack of states has none."""
    if not isinstance(state, LaggingMoments) or state.own_weights.ndim > 2:
        return set()
    return {*np.flatnonzero(~np.isnan(state.own_weights[:, 0])).tolist()}


def _restored(new: Floats, old: Floats, places: Iterable[slice]) -> Floats:
    result = new if new.flags.writeable else new.copy()
    for place in places:
        result[..., place] = old[..., place]
    return result
