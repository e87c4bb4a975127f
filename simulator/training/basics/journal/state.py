"""Save the mutable state of a rule or an attack as a value, so that a replay can skip its calls.

The component keeps working on its own dictionary. After each skippable call, the journal tracks a
copy, as it tracks a vector. A snapshot that is taken during the next call therefore stays valid.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from itertools import pairwise
from typing import Any, NamedTuple, NoReturn

import numpy as np

from bosphorus.simulator.device_arrays import DeviceArray
from bosphorus.simulator.recording.encoding import STORABLE
from bosphorus.simulator.training.basics.journal.journal import Journal
from bosphorus.simulator.training.basics.journal.values import SKIPPED, UNTRACKED


@dataclass(eq=False, slots=True, weakref_slot=True)
class SavedState:
    """A copy of a `State` after one call."""

    journal: Journal
    result: Any
    serial: int = UNTRACKED


class _Reference(NamedTuple):
    """Replaces a mutable object that occurs earlier in the same saved state."""

    number: int


class _Unstorable(NamedTuple):
    """Replaces a state that cannot be copied, and makes a snapshot fail with the reason."""

    reason: str

    def for_snapshot(self) -> NoReturn:
        raise TypeError(self.reason)


class State:
    """A dictionary that persists between the calls of a component.

    Attributes
    ----------
    saved : SavedState, optional
        The copy after the latest call, if a replay skips that call.
    """

    def __init__(self) -> None:
        self._value: Any = {}
        self.saved: SavedState | None = None

    @property
    def value(self) -> dict[Any, Any]:
        """The dictionary, which the caller may modify."""
        if self.saved is not None:  # a replay runs the caller again, and needs this copy
            self.saved.journal.read(self.saved)
            self.begin_call()
        return self._value  # type: ignore[no-any-return]

    def begin_call(self) -> None:
        """Prepare `value` for a call. The caller keeps `saved` alive until the call is recorded."""
        if self._value is SKIPPED and self.saved is not None:
            if self.saved.result is SKIPPED:
                self.saved.journal.load(self.saved)
            self._value = restore_state(self.saved.result)
        self.saved = None

    def end_call(self, journal: Journal, owner: str) -> Any:
        """Save a copy of the state after a call of *owner*, and return the state to compare."""
        try:
            result = copy_state(self._value)
        except (TypeError, RecursionError) as error:
            result = _Unstorable(
                f'the state of the {owner} cannot be saved: {error}. Keep only {STORABLE}, or '
                'remove `no_hidden_state=True`'
            )
        if owner:
            journal.state_sizes[self] = owner, _full_size(result)
        self._track(journal, result)
        return result if isinstance(result, _Unstorable) else self._value

    def skip_call(self, journal: Journal) -> None:
        """Take the state after a skipped call from the store, once it is needed."""
        self._value = SKIPPED
        self._track(journal, SKIPPED)

    def _track(self, journal: Journal, result: Any) -> None:
        self.saved = SavedState(journal, result)
        journal.values.track(self.saved)


def copy_state(value: Any) -> Any:
    """Return a deep copy of plain data for `restore_state`. It shares the read-only arrays.

    Raises
    ------
    TypeError
        If a snapshot cannot hold *value*.
    """
    arrays: list[np.ndarray] = []
    saved = _copy(value, {}, arrays)
    if any(array.base is not None for array in arrays):
        arrays.sort(key=lambda array: array.ctypes.data)
        if any(np.shares_memory(*pair) for pair in pairwise(arrays)):
            raise TypeError('one of its arrays is a view of another, instead of a copy')
    return saved


def restore_state(saved: Any) -> Any:
    """Return a new state from a result of `copy_state`, with shared objects shared again."""
    return _restore(saved, [])


def _copy(item: Any, numbers: dict[int, int], arrays: list[np.ndarray]) -> Any:
    """Copy *item*. Add its mutable objects to *numbers*, by id, and writable arrays to *arrays*.

    A recursive closure would be a reference cycle, which keeps the arrays of every round alive.
    """
    if id(item) in numbers:
        return _Reference(numbers[id(item)])
    result = _copy_level(item, lambda child: _copy(child, numbers, arrays))
    if _is_mutable(item):
        numbers[id(item)] = len(numbers)
    if type(item) is np.ndarray and item.flags.writeable:
        arrays.append(item)
    return result


def _restore(item: Any, objects: list[Any]) -> Any:
    if type(item) is _Reference:
        return objects[item.number]
    result = _copy_level(item, lambda child: _restore(child, objects))
    if _is_mutable(item):
        objects.append(result)
    return result


def _full_size(value: Any) -> int:
    """Return the approximate bytes of a saved state once its bounded deques are full."""
    if isinstance(value, dict):
        return sum(map(_full_size, value.values()))
    if isinstance(value, deque) and value and value.maxlen:
        return sum(map(_full_size, value)) * value.maxlen // len(value)
    if isinstance(value, tuple | list | deque):
        return sum(map(_full_size, value))
    return len(value) if isinstance(value, str) else int(getattr(value, 'nbytes', 8))


def _is_mutable(value: Any) -> bool:
    if type(value) is np.ndarray:
        return value.flags.writeable or value.base is not None  # a view may still change
    return type(value) in (dict, list, deque)


def _copy_level(value: Any, copy_item: Callable[[Any], Any]) -> Any:
    """Return a copy of *value*, using *copy_item* for the items of a container."""
    kind = type(value)
    if value is None or kind in (bool, int, float, str) or isinstance(value, np.number | np.bool_):
        return value
    if kind is np.ndarray and value.dtype.kind in 'biufc':
        return value.copy('K') if _is_mutable(value) else value
    if kind is DeviceArray:  # a rule's previous result, which nothing modifies
        return value
    if kind is dict:
        return {copy_item(key): copy_item(item) for key, item in value.items()}
    if kind is list:
        return [*map(copy_item, value)]
    if kind is deque:
        return deque(map(copy_item, value), value.maxlen)
    if isinstance(value, tuple) and not getattr(value, '__dict__', None):
        return tuple.__new__(kind, map(copy_item, value))
    raise TypeError(f'it holds a value of type `{kind.__name__}`')
