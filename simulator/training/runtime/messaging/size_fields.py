"""The two meanings of `size` in `Node.reply`: a number of bytes as in `Node.send`, or a field."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from functools import partial
from typing import Any

import numpy as np

from bosphorus.simulator.diagnostics.messages import Diagnostic
from bosphorus.simulator.training.basics.work import NUMBERS
from bosphorus.simulator.training.lazy.vectors import Vector
from bosphorus.simulator.training.nodes.messages import Content


class SizeFields:
    """Keeps `size` a field, such as a sample count, in a reply that can be sent without a size."""

    def __init__(self) -> None:
        self._sent: set[str] = set()  # message kinds
        self._read: set[str] = set()

    def resolve(self, kind: str, content: Content, metadata: Content) -> tuple[Any, Content]:
        """Return a reply's declared size and metadata. A declared size leaves *content*."""
        if not isinstance(content['size'], NUMBERS):
            return None, metadata
        if not _has_known_size(content):
            return content.pop('size'), metadata
        kind = kind or next(iter(content))
        self._sent.add(kind)
        return None, {**metadata, 'on_size_read': partial(self._read.add, kind)}

    def warnings(self) -> Iterator[str]:
        """Yield a warning if no receiver has read the field, which was then meant as bytes."""
        for kind in sorted(self._sent - self._read):
            yield Diagnostic(
                f'node.reply: `size` did not set the bytes of {kind!r}, whose content has a known '
                'size. It was sent as a field, which no receiver read. Use `node.reply_with_size`, '
                'or remove it.',
                'ambiguous_key',
            )


def _has_known_size(value: Any) -> bool:
    if isinstance(value, Mapping):
        return all(map(_has_known_size, value.values()))
    if isinstance(value, list) or type(value) is tuple:
        return all(map(_has_known_size, value))
    if isinstance(value, np.ndarray):
        return value.dtype.kind in 'biu'
    return value is None or isinstance(value, (Vector, bytes, NUMBERS))
