"""Name the part of a module's or an optimizer's state that a snapshot cannot hold."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import suppress
from types import FunctionType
from typing import Any

import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.learning.torch_backend.state.plain_pickles import load_plain, outline

_REMEDY = (
    'which a snapshot cannot store. Create it in the constructor, or replace it by numbers, '
    'strings, tensors or objects of your own classes'
)


def require_storable(owner: str, layout: NDArray[np.uint8], references: NDArray[Any]) -> None:
    """Raise a `TypeError` that names what a snapshot cannot hold in these parts of a `Saved`."""
    if not references.size:
        return
    culprit = references[0]
    culprit = culprit[0] if isinstance(culprit, tuple) else culprit  # a `_Reference`
    attribute = ''
    with suppress(Exception):  # a third-party pickle may expect more of a placeholder
        record, foreign = outline(load_plain(layout.tobytes())[1], _resolver(references))
        if len(references) == 1 and foreign and isinstance(references[0], FunctionType):
            culprit = foreign[0]  # the only reference is the function that loads such a pickle
        names = (name for name, value in _entries(record) if _is_from(value, culprit))
        attribute = next((f' in `{name}`' for name in names if name), '')
    if isinstance(culprit, list):
        raise TypeError(
            f'the {owner} holds a long list{attribute}, with {len(culprit):,} items. Keep a '
            'running sum, a tensor or a `deque` with `maxlen` instead'
        )
    raise TypeError(f'the {owner} holds {_describe(culprit)}{attribute}, {_REMEDY}')


def _resolver(references: NDArray[Any]) -> Callable[[Any], Any]:
    return lambda key: references[key[1]] if type(key) is tuple and key[0] != 'id' else None


def _entries(value: Any, name: str = '') -> Iterator[tuple[str, Any]]:
    """Yield everything in a record with the innermost key that is a string."""
    yield name, value
    pairs: Any = ()
    if type(value) is dict:
        pairs = value.items()
    elif type(value) is tuple:  # a record lists a dictionary's keys, and then its values
        pairs = zip(value[: len(value) // 2], value[len(value) // 2 :], strict=False)
    elif type(value) is list:
        pairs = enumerate(value)
    for key, item in pairs:
        yield from _entries(item, key if isinstance(key, str) else name)


def _is_from(value: Any, culprit: Any) -> bool:
    return value is culprit or type(value) is culprit


def _describe(value: Any) -> str:
    if isinstance(value, FunctionType):
        return f'the function `{value.__qualname__}`'
    return f'a `{(value if isinstance(value, type) else type(value)).__name__}`'
