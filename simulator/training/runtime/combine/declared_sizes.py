"""Sizes from ``node.compute(bytes=...)`` in collectives. A partial sum may not fit such a size."""

from __future__ import annotations

import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.collectives import Schedule, own_chunk_sizes
from bosphorus.simulator.compression import Compressor, all_send_their_own
from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.training.basics.run_info import ELEMENT
from bosphorus.simulator.training.lazy.vectors import Vector


def transfer_sizes(schedule: Schedule, packets: NDArray[np.float64]) -> NDArray[np.float64]:
    """Return the bytes of each transfer of an all-gather, given those of each rank's input."""
    if all_send_their_own(schedule):
        return packets[schedule.source]
    ends = np.append(0.0, np.cumsum(own_chunk_sizes(packets, schedule.chunks)))
    return np.asarray(ends[schedule.first_chunk + schedule.count] - ends[schedule.first_chunk])


def warn_of_ignored_size(method: str, vector: Vector, compressor: Compressor | None = None) -> None:
    """Warn if ``node.<method>`` charges another size than the one that *vector* declares."""
    if vector.bytes is None or (compressor is None and vector.bytes == ELEMENT * len(vector)):
        return
    if compressor is None:
        reason = 'sends uncompressed partial sums, which may not fit that size'
    else:
        reason = "sends sums or differences in the format of the scenario's `compression`"
    warn(
        f'`node.{method}` ignores the size from `node.compute(bytes=...)`, because it {reason}. '
        'To send each vector at its declared size, use `node.all_gather` and `node.aggregate`.',
        kind='approximate_costs',
    )
