"""Warn if attackers send their updates in a form that no attack on values changes."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping
from typing import Any

import numpy as np

from bosphorus.simulator.diagnostics.messages import Diagnostic
from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.training.basics.adversary import field_name
from bosphorus.simulator.training.lazy.vectors import Vector
from bosphorus.simulator.training.runtime.containers import holds_float_arrays

MAX_METADATA_ENTRIES = 128  # such as a hash or label counts, which can outweigh a tiny model
MAX_INDEX_ENTRIES = 8  # the coordinates or bytes of one index


class BypassCheck:
    """Finds the updates among the fields of attackers' messages that are not vectors.

    A float array always counts as one. Numbers, integer arrays and bytes usually describe a vector,
    as labels and indices do. They count if the attackers never send a vector, or if a message
    without vectors has room for one bit per parameter, as with packed signs. Beside a vector, a
    field of that size counts unless it has the form of indices, counters, labels or a mask.
    """

    def __init__(self, dimension: int):
        self._dimension = dimension
        self._max_entries = max(MAX_METADATA_ENTRIES, dimension // 8 - 1)
        self._largest_message = (0, '')  # its entries that may be updates, and its largest field

    def record(self, content: Mapping[str, Any], attacked: list[str]) -> None:
        """Record a flattened message, of which an attack targets the fields *attacked*."""
        if arrays := [name for name in attacked if holds_float_arrays(content[name])]:
            warn(_bypass_warning(arrays[0]), 'ineffective_attack')
        elif vectors := [value for value in content.values() if type(value) is Vector]:
            self._record_beside(vectors, {name: content[name] for name in attacked})
        elif attacked:
            entries = {name: _count_entries(content[name]) for name in attacked}
            message = sum(entries.values()), max(entries, key=entries.__getitem__)
            self._largest_message = max(self._largest_message, message)

    def _record_beside(self, vectors: list[Vector], attacked: Mapping[str, Any]) -> None:
        if any(vector.kind == 'data' for vector in vectors):  # labels can have any form
            return
        fields = defaultdict[str, list[Any]](list)
        for name, value in attacked.items():
            if isinstance(value, bytes):
                fields[field_name(name)].append(np.frombuffer(value, np.uint8))
            elif isinstance(value, int | float | np.generic | np.ndarray):
                fields[field_name(name)].append(np.ravel(value))
        lengths = {*map(len, vectors), sum(map(len, vectors))}
        for name, parts in fields.items():
            entries = sum(map(len, parts))
            is_largest = entries > max(self._max_entries, self._largest_message[0])
            if is_largest and not _is_metadata(parts, lengths, self._dimension):
                self._largest_message = entries, name

    def warnings(self, *, has_sent_vectors: bool) -> Iterator[str]:
        """Yield a warning if updates have traveled as numbers, integer arrays or bytes."""
        entries, name = self._largest_message
        if entries > (self._max_entries if has_sent_vectors else 0):
            yield _bypass_warning(name)


def _is_metadata(parts: list[Any], lengths: set[int], dimension: int) -> bool:
    """Return whether a field's arrays can describe vectors with one of these *lengths*."""
    if any(part.dtype.kind not in 'biuf' for part in parts):
        return True
    values = np.concatenate(parts)
    if values.dtype.kind == 'f' or values.min() < 0:
        return False
    if values.max() <= 1:  # a mask of a dense vector, or one that has selected a vector
        return len(values) in lengths or np.count_nonzero(values) in lengths
    per_value = {len(values) / length for length in lengths if 0 < length < dimension}
    if len(values) != dimension and per_value.intersection(range(1, MAX_INDEX_ENTRIES + 1)):
        return True  # the positions of a sparse vector
    if values.itemsize == 1:  # quantization levels, unless they are a packed mask
        return np.count_nonzero(np.unpackbits(values.view(np.uint8))) in lengths
    # Quantization levels repeat much more often than indices and seeds.
    return len(values) in lengths or 2 * len(np.unique(values)) > len(values)


def _count_entries(value: Any) -> int:
    if isinstance(value, bytes):
        return len(value)
    return int(value is not None and np.prod(getattr(value, 'shape', ())))


def _bypass_warning(name: str) -> Diagnostic:
    return Diagnostic(
        f'The attack does not change `{field_name(name)}`, because it is sent as an array, bytes '
        'or numbers, so the method can look more robust than it is. Send the k values as a vector: '
        '`update[:k].put(slice(None), array)`. To set its size, use `node.compute(..., bytes=n)`.',
        'ineffective_attack',
    )
