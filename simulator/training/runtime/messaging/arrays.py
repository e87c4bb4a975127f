"""The size of integer and Boolean arrays in messages, such as labels, indices and masks."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import numpy as np

from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.training.basics.footprint.scale import Scale
from bosphorus.simulator.training.lazy.vectors import Vector


def array_bytes(name: str, content: Mapping[str, Any], parameters: int, scale: Scale) -> float:
    """Return the bytes of the array *name* in a message, for a model with *parameters* entries.

    An array that selects parameters grows with the simulated model, like the selected values.
    """
    array = content[name]
    if not scale.is_proxy or array.size <= 1:
        return float(array.nbytes)
    vectors = [item for item in content.values() if type(item) is Vector and item.kind != 'data']
    if _describes_parameters(array, vectors, parameters):
        return float(array.nbytes * scale.parameters)
    warn(
        f'The array `{name}` is charged at its own size, although `learning.simulate_as` scales '
        'the vectors. If it holds indices of parameters, send it together with their values, or '
        'send a Boolean mask. Otherwise send `array.tobytes()`.',
        kind='approximate_costs',
    )
    return float(array.nbytes)


def _describes_parameters(array: Any, vectors: list[Vector], parameters: int) -> bool:
    """Return whether *array* has an entry per parameter or per sent value, or is their mask."""
    lengths = {vector.length for vector in vectors}
    if array.size == parameters or array.size in lengths:
        return True
    if array.dtype == np.uint8:  # a mask from `numpy.packbits`
        return array.size == -(-parameters // 8) or int(np.unpackbits(array).sum()) in lengths
    return bool(array.dtype == bool and np.count_nonzero(array) in lengths)
