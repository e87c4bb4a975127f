"""Describe the values in a pickle, so that equal states compare equal.

The bytes of a pickle also depend on which equal strings and tuples are the same object, and on the
order of sets. Both differ between a state that was restored and one that was not.
"""

from __future__ import annotations

import io
import pickle
from functools import lru_cache
from typing import Any


@lru_cache(maxsize=4)  # the workers of one step mostly have the same layout
def describe_layout(layout: bytes) -> str:
    """Return a text that is equal for the layouts of equal `Saved` states."""
    if not layout:
        return ''
    table, pickled = _Unpickler(io.BytesIO(layout)).load()
    return _describe([table, _Unpickler(io.BytesIO(pickled)).load()], ())


class _Instance:
    """Replaces an object, and keeps all that the pickle gives it. No code of the pickle runs."""

    parts: list[Any]

    def __new__(cls, *arguments: Any, **keywords: Any) -> _Instance:  # noqa: PYI034 - any subclass
        instance = super().__new__(cls)
        instance.parts = [cls.__name__, arguments, keywords]
        return instance

    def __call__(self, *arguments: Any) -> _Instance:
        return _Instance(self, *arguments)

    def __setstate__(self, state: Any) -> None:
        self.parts.append(state)

    def __setitem__(self, key: Any, value: Any) -> None:
        self.parts.append((key, value))

    def extend(self, items: Any) -> None:
        self.parts.extend(items)


@lru_cache(maxsize=256)
def _class_for(name: str) -> type:
    return type(name, (_Instance,), {})


class _Unpickler(pickle.Unpickler):
    def find_class(self, module: str, name: str) -> Any:
        return _class_for(f'{module}.{name}')

    def persistent_load(self, key: Any) -> Any:
        return _Instance(key)


def _describe(value: Any, path: tuple[int, ...]) -> str:
    """Describe *value*, which lies inside the containers whose ids are in *path*."""
    if not isinstance(value, _Instance | dict | list | tuple | set | frozenset):
        return value.__name__ if isinstance(value, type) else repr(value)
    if id(value) in path:
        return f'cycle {path.index(id(value))}'
    items: Any = value.parts if isinstance(value, _Instance) else value
    inner = (*path, id(value))
    parts = [_describe(item, inner) for item in (items.items() if type(value) is dict else items)]
    if isinstance(value, set | frozenset):
        parts.sort()
    return f'{type(value).__name__}({",".join(parts)})'
