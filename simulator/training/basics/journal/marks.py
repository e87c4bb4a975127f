"""Declare which functions of the lazy graph a replay may skip.

An unmarked function runs again in a replay, so its state needs no saving, but all of its inputs are
stored. A missing mark therefore costs disk space, and a wrong mark gives wrong results.
"""

from __future__ import annotations

import operator
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from typing import Any, Self, TypeAlias, TypeVar

import numpy as np

from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.training.basics.journal.byproducts import Byproduct
from bosphorus.simulator.training.basics.journal.state import State

Function = TypeVar('Function', bound=Callable[..., Any])
Rows: TypeAlias = Sequence[tuple[Any, ...]]
"""The operands of each vector in a batch."""


class Skippable:
    """Describes the side effects of a function that a replay may skip.

    A callable object may inherit from this class, and a plain function gets an instance through
    `marked`. Warnings and overflow counts are restored for all of them.

    Attributes
    ----------
    is_skippable : bool
        False for an instance that must run again after all.
    user_code : str
        The kind of component that the function calls, if that may be a user's. A replay repeats
        the latest call of each kind, to detect hidden state.
    undeclared : sequence of Choice
        The plug-ins that prevent skipping, because they may keep hidden state.
    """

    is_skippable = True
    user_code = ''
    undeclared: Sequence[Choice] = ()

    def __bound_values__(self) -> Iterable[Any]:
        """Return the attributes on which the results depend. See `bindings`."""
        return vars(self).values()

    def calls(self, components: Iterable[Choice]) -> Self:
        """Set the attributes for a function that calls *components*, and return the mark."""
        if custom := [component for component in components if component.is_custom]:
            self.undeclared = [
                plugin
                for plugin in custom
                if not getattr(plugin.properties, 'no_hidden_state', False)
            ]
            self.is_skippable = not self.undeclared
            self.user_code = 'plug-in ' + ' or '.join(f'`{plugin.name}`' for plugin in custom)
        return self

    def prepare(self) -> None:
        """Update the attributes just before the call, if they depend on earlier calls."""

    def states(self) -> Sequence[State]:
        """Return the states that the function may read or change."""
        return ()

    def generators(self, rows: Rows) -> Sequence[np.random.Generator]:
        """Return the random generators that the function may draw from."""
        return ()

    def byproducts(self, rows: Rows) -> Sequence[Byproduct]:
        """Return the byproducts that the call will replace, or afterwards those that it has left.

        `restore` must leave the same ones, with the result `SKIPPED`.
        """
        return ()

    def effects(self, rows: Rows) -> Any:
        """Return the other side effects of the call that has just ended, as plain data."""
        return None

    def restore(self, rows: Rows, effects: Any) -> None:
        """Apply the *effects* of a skipped call."""


class Drawing(Skippable):
    """The mark of a function whose only side effect is to draw from *rng*."""

    def __init__(self, rng: np.random.Generator):
        self._rng = rng

    def generators(self, rows: Rows) -> Sequence[np.random.Generator]:
        """Return the function's generator."""
        return (self._rng,)


PURE = Skippable()
"""The mark of a function without any side effect. It does not even warn."""

_ARITHMETIC = (operator.add, operator.sub, operator.mul, operator.truediv, operator.getitem)
_PURE_LIBRARY_FUNCTIONS = frozenset(map(id, (*_ARITHMETIC, np.asarray, np.copy)))


def marked(function: Function, mark: Skippable | None) -> Function:
    """Attach *mark* to a function, a method or a `partial`, and return it."""
    function.resume_mark = mark  # type: ignore[attr-defined]
    return function


def pure(function: Function) -> Function:
    """Mark a function whose result depends only on its arguments, and that has no side effect."""
    return marked(function, PURE)


def warning(function: Function) -> Function:
    """Mark a function whose only side effect is to issue warnings."""
    return marked(function, Skippable())


def mark_of(function: Callable[..., Any]) -> Skippable | None:
    """Return the mark of *function*, or None if a replay must run it.

    Examples
    --------
    >>> mark_of(operator.add) is PURE, mark_of(print)
    (True, None)
    """
    mark = attached_mark(function)
    return mark if mark is not None and mark.is_skippable else None


def attached_mark(function: Callable[..., Any]) -> Skippable | None:
    """Return the mark of *function*, even if it does not allow skipping."""
    if id(function) in _PURE_LIBRARY_FUNCTIONS:
        return PURE
    mark = function if isinstance(function, Skippable) else getattr(function, 'resume_mark', None)
    return attached_mark(function.func) if mark is None and type(function) is partial else mark
