"""Keep the tallies of built-in components apart from those of plug-ins.

A built-in component names its tallies with a `Tally` enum. It marks its `diagnose` with `@reads`,
so that the hook also runs for a plug-in that calls its code.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable, Mapping
from enum import Enum

Diagnose = Callable[..., None]


class Tally(Enum):
    """The base class of the names that a built-in component passes to `Node.tally`.

    Unlike a string, a member cannot clash with a plug-in's name. It may also start a tuple.
    """

    __hash__ = object.__hash__  # that of `Enum` runs Python code, once per tallied message


_READERS: dict[type, Diagnose] = {}


def reads(names: type[Tally]) -> Callable[[Diagnose], Diagnose]:
    """Mark the `diagnose` hook that judges *names*. It must not require any option.

    The hook then also runs if a plug-in calls the component's code without declaring its hooks.
    """

    def register(diagnose: Diagnose) -> Diagnose:
        _READERS[names] = diagnose
        return diagnose

    return register


def find_readers(names: Iterable[Hashable]) -> list[Diagnose]:
    """Return the hooks that judge any of *names*, in the order of the first tally."""
    owners = dict.fromkeys(map(_owner_of, names))
    return [_READERS[owner] for owner in owners if owner in _READERS]


def _owner_of(name: Hashable) -> type:
    return type(name[0] if isinstance(name, tuple) and name else name)


class VisibleTallies(dict[Hashable, float]):
    """The totals of a run. Those of built-in components are not listed, but can be looked up."""

    def __init__(self, totals: Mapping[Hashable, float]):
        super().__init__(
            {name: totals[name] for name in totals if not issubclass(_owner_of(name), Tally)}
        )
        self._totals = totals

    def __missing__(self, name: Hashable) -> float:
        return self._totals.get(name, 0)
