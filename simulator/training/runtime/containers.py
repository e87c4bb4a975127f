"""Lists and dictionaries in messages. Each entry travels like a field called ``name[key]``."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, NoReturn, Self

import numpy as np

from bosphorus.simulator.diagnostics.errors import AlgorithmError
from bosphorus.simulator.training.lazy.vectors import Vector, reject_work


def _reject_change(self: Any, *_: Any, **__: Any) -> NoReturn:
    copy = 'dict' if isinstance(self, dict) else 'list'
    raise AlgorithmError(
        'Messages are immutable, because their receivers share them. To change a received '
        f'container, copy it with `{copy}(...)` first.'
    )


class SentDict(dict[Any, Any]):
    """A message's read-only copy of a dictionary."""

    __setitem__ = __delitem__ = pop = popitem = clear = update = setdefault = _reject_change

    def __ior__(self, other: Any) -> dict[Any, Any]:  # type: ignore[override, misc]
        return {**self, **dict(other)}

    def __deepcopy__(self, _: Any) -> Self:
        return self

    def __copy__(self) -> dict[Any, Any]:
        return dict(self)


class SentList(list[Any]):
    """A message's read-only copy of a list or tuple."""

    __setitem__ = __delitem__ = __imul__ = _reject_change
    append = extend = insert = pop = remove = clear = sort = reverse = _reject_change

    def __iadd__(self, other: Any) -> list[Any]:  # type: ignore[override, misc]
        return [*self, *other]

    def __deepcopy__(self, _: Any) -> Self:
        return self

    def __copy__(self) -> list[Any]:
        return list(self)


def captured(name: str, value: Any) -> Any:
    """Copy the containers and arrays in a value, so that the sender may change its own."""
    reject_work(value)
    if isinstance(value, Mapping):
        return SentDict({plain_key(name, key): captured(name, item) for key, item in value.items()})
    if isinstance(value, list) or type(value) is tuple:
        return SentList(captured(name, item) for item in value)
    if isinstance(value, np.ndarray):
        value = value.copy()
        value.flags.writeable = False
    elif type(value) is Vector:
        value.mark_used()  # a message marks only the vectors outside containers
    return value


def plain_key(name: str, key: Any) -> Any:
    """Return a key of the dictionary *name* in the form that is equal on all nodes."""
    if isinstance(key, tuple):
        return tuple(plain_key(name, part) for part in key)
    if isinstance(key, np.generic):
        return key.item()
    if key is not None and not isinstance(key, int | float | str):
        raise AlgorithmError(
            f'Expected numbers, strings or tuples of them as the keys of `{name}`, found a '
            f'`{type(key).__name__}`. Convert the keys, for example with `int`.'
        )
    return key


def entry_name(name: str, key: Any) -> str:
    """Return the name under which compressors, attacks and rules know an entry.

    Examples
    --------
    >>> entry_name('prototypes', 3)
    'prototypes[3]'
    """
    return f'{name}[{key!r}]'


def flattened(content: Mapping[str, Any]) -> dict[str, Any]:
    """Return the fields of a message, with one field per entry of its captured containers."""
    fields: dict[str, Any] = {}
    for name, value in content.items():
        if type(value) is SentDict or type(value) is SentList:
            fields |= flattened({entry_name(name, key): item for key, item in _entries(value)})
        else:
            fields[name] = value
    return fields


def with_fields(name: str, value: Any, fields: Mapping[str, Any]) -> Any:
    """Undo `flattened` for one *value* of a message, with the entries from *fields*."""
    if type(value) is not SentDict and type(value) is not SentList:
        return fields[name]
    items = {key: with_fields(entry_name(name, key), item, fields) for key, item in _entries(value)}
    return SentDict(items) if type(value) is SentDict else SentList(items.values())


def holds_vectors(value: Any) -> bool:
    """Return whether *value* is a list, tuple or dictionary with a vector at any depth."""
    if not isinstance(value, dict | list | tuple):
        return False
    return any(type(item) is Vector or holds_vectors(item) for _, item in _entries(value))


def holds_float_arrays(value: Any) -> bool:
    """Return whether *value* is or contains a floating-point array or tensor of several entries."""
    if isinstance(value, dict | list | tuple):
        return any(holds_float_arrays(item) for _, item in _entries(value))
    return 'float' in str(getattr(value, 'dtype', '')) and bool(np.prod(np.shape(value)) > 1)


def _entries(container: Any) -> Iterator[tuple[Any, Any]]:
    return iter(container.items()) if isinstance(container, dict) else enumerate(container)
