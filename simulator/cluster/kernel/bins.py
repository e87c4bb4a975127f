"""The meter's two grids of time bins, which hold the bytes on each link.

One grid covers the run, and doubles its width when it is full. The other is a close-up. All widths
are one tick times a power of two, so the bins of any two grids or runs nest.

A row has one cell per link and *layer*. Layers keep kinds of traffic apart.
"""

from __future__ import annotations

import numpy as np

from bosphorus.simulator.cluster.kernel.arrays import cells_of, links_of, path_of
from bosphorus.simulator.cluster.kernel.constants import ZERO, inner
from bosphorus.simulator.cluster.kernel.state import TICKS

MAX_TICKS = 1e300  # keeps an absurd time from overflowing into an invalid bin


@inner
def widen_bins(w, ticks):
    """Merge neighboring bins until the run's grid covers the time *ticks*."""
    cells = cells_of(w)
    while min(ticks, MAX_TICKS) * w.scale >= w.bins:
        w.scale *= 0.5
        w.used_bins = (w.used_bins + 1) >> 1
        w.open_end = 0.0
        for row in range(w.used_bins):
            for column in range(w.columns):
                early = cells[np.uint64(2 * row * w.columns + column)]
                late = cells[np.uint64((2 * row + 1) * w.columns + column)]
                if early.bytes == late.bytes == early.step == late.step == 0.0:
                    continue  # the cells of idle links then take no physical memory
                size = early.bytes + late.bytes - late.step
                step = 2.0 * (early.step + late.step)
                early.bytes = early.step = late.bytes = late.step = 0.0
                merged = cells[np.uint64(row * w.columns + column)]
                merged.bytes = size
                merged.step = step


@inner
def spread_bytes(w, origin, first, hops, start, end, size):
    """Spread *size* bytes evenly from *start* to *end*, in bins from the cell *origin*."""
    cells, path = cells_of(w), path_of(w)
    low, high = np.int64(start), np.int64(end)
    rate = size / (end - start) if high > low else 0.0
    for h in range(first, first + hops):
        column = origin + path[np.uint64(h)]
        cell = cells[np.uint64(column + low * w.columns)]
        if high == low:
            cell.bytes += size
            continue
        last = cells[np.uint64(column + high * w.columns)]
        cell.bytes += rate * (low + 1 - start)
        last.bytes += rate * (end - high)
        if high > low + 1:
            cells[np.uint64(column + (low + 1) * w.columns)].step += rate
            last.step -= rate


@inner
def book_in_layer(w, layer, first, hops, start, end, size):
    """Do the work of `book` in any *layer*, and make the bin of *end* the open one."""
    end = min(end * TICKS, MAX_TICKS)
    start = min(max(start * TICKS, 0.0), end)
    if end * w.scale >= w.bins:
        widen_bins(w, end)
    origin = layer * len(links_of(w))
    spread_bytes(w, origin, first, hops, start * w.scale, end * w.scale, size)
    if start < w.zoom_end and end >= w.zoom_start:
        low, high = max(start, w.zoom_start), min(end, w.zoom_end)
        part = size * (high - low) / (end - start) if end > start else size
        low = (low - w.zoom_start) * w.zoom_scale
        high = min((high - w.zoom_start) * w.zoom_scale, w.bins)
        spread_bytes(w, origin + w.bins * w.columns, first, hops, low, high, part)
    row = np.int64(end * w.scale)
    w.used_bins = max(w.used_bins, row + 1)
    w.open_cell = row * w.columns
    w.open_start = max(row / w.scale, w.zoom_end)
    w.open_end = (row + 1) / w.scale


@inner
def book(w, first, hops, start, end, size):
    """Book *size* bytes that crossed ``path[first : first + hops]`` evenly between two times."""
    if w.open_start <= start * TICKS and end * TICKS < w.open_end:
        for h in range(first, first + hops):
            cells_of(w)[np.uint64(w.open_cell + path_of(w)[np.uint64(h)])].bytes += size
    else:
        book_in_layer(w, ZERO, first, hops, start, end, size)


@inner
def find_edge(w):
    """Set `edge` to the latest boundary between two bins of either grid."""
    ticks = w.now * TICKS
    close_up = min(np.floor(ticks * w.zoom_scale) / w.zoom_scale, w.zoom_end)
    w.edge = max(np.floor(ticks * w.scale) / w.scale, close_up)
