"""The backward pass of a convolution whose output gradient is dense, as two matrix products.

The padded *images* have shape (W, B, size). Both products run on blocks of pixels that fit into the
L1 cache. After ReLU and mean pooling, the gradient is unpooled one block at a time.
"""

from __future__ import annotations

import numpy as np

from bosphorus.simulator.learning.arrays import Floats
from bosphorus.simulator.learning.models.kernels.jit import (
    Buffer,
    Offsets,
    allocate_aligned,
    inner,
    kernel,
    round_up,
)
from bosphorus.simulator.learning.models.kernels.patches import locate_patches
from bosphorus.simulator.learning.models.kernels.products import PANEL, SPARE_ROWS, multiply, pack
from bosphorus.simulator.learning.models.kernels.simd import (
    LANES,
    Pointer,
    at,
    load,
    load_first,
    splat,
    store,
    store_first,
    where_greater,
)

Upstream = tuple[Buffer, Buffer, int]
"""The output gradient (W, windows of the batch, channels), its masks, and the pixels per window.

A mask is a float whose binary digits mark the pixels of a window that passed ReLU, with the first
pixel as the highest digit. Windows of one pixel have no masks.
"""

_DEPTH = 96
"""Pixels whose terms of the weight gradient are summed in registers."""

_ROWS = 60 if LANES == 16 else 48
"""Rows of a product that are computed before they are added to the result."""

_SPARE_TAPS = np.zeros(SPARE_ROWS, np.int64)


def weight_gradients(
    upstream: Upstream, images: Buffer, patches: Offsets, taps: Offsets
) -> tuple[Buffer, Buffer]:
    """Return the gradients of the weights (W, taps, channels) and of the bias (W, channels).

    *patches* are the start offsets of the patches in an image, and *taps* the offsets in a patch.
    """
    workers, _, channels = upstream[0].shape
    totals = allocate_aligned(workers, len(taps) + 1, round_up(channels, LANES), zeroed=True)
    tables = patches, np.concatenate([taps, _SPARE_TAPS]), np.empty(_DEPTH + SPARE_ROWS, np.int64)
    scratch = allocate_aligned(1 + _DEPTH + _ROWS + SPARE_ROWS, PANEL, zeroed=True)
    unpooled = allocate_aligned(_DEPTH, totals.shape[2])
    _weight_gradients(upstream, images, tables, (scratch, unpooled), totals)
    return totals[:, :-1, :channels], totals[:, -1, :channels]


def add_input_gradient(
    upstream: Upstream, weights: Floats, patches: Offsets, line: int, images: Buffer
) -> None:
    """Add the gradient with respect to the padded images to *images*.

    *weights* has shape (W, kernel rows, run, channels), where a run is the part of a patch in one
    row of the image. *line* is the length of such a row.
    """
    workers, kernel_rows, run, channels = weights.shape
    panels = pack(weights.reshape(workers * kernel_rows, run, channels).swapaxes(1, 2))
    offsets = np.empty((2, _ROWS + SPARE_ROWS), np.int64)
    scratch = allocate_aligned(1 + _ROWS + SPARE_ROWS, round_up(run, LANES), zeroed=True)
    tables = patches, np.arange(channels), offsets
    unpooled = allocate_aligned(_ROWS, round_up(channels, LANES))
    _input_gradient(upstream, panels, tables, (line, run), (scratch, unpooled), images)


@inner
def _pixel_gradients(
    upstream: Upstream, first: int, count: int, unpooled: Buffer
) -> tuple[Pointer, int]:
    """Return the gradients of *count* pixels, which fill whole windows, and their row stride."""
    gradients, masks, area = upstream
    channels, width = gradients.shape[2], unpooled.shape[1]
    if area == 1:
        return at(gradients, first * channels), channels
    highest, start = np.float32(1 << (area - 1)), first // area
    for window in range(count // area):
        for channel in range(0, channels, LANES):
            output = (start + window) * channels + channel
            share = load_first(at(gradients, 0), output, channels - channel) * (1 / area)
            mask = load(at(masks, 0), output)
            for pixel in range(window * area, (window + 1) * area):
                passed = where_greater(highest, mask, 0, 1)
                store(at(unpooled, 0), pixel * width + channel, share * passed)
                mask = 2 * (mask - passed * highest)
    return at(unpooled, 0), width


@kernel
def _weight_gradients(
    upstream: Upstream,
    images: Buffer,
    tables: tuple[Offsets, Offsets, Offsets],
    buffers: tuple[Buffer, Buffer],
    totals: Buffer,
) -> None:
    """Add the transposed patches times *upstream* to *totals*, whose last row is for the bias."""
    patches, taps, starts = tables
    (workers, windows, channels), area = upstream[0].shape, upstream[2]
    scratch, unpooled = buffers
    pixels, block = windows * area, _DEPTH // area * area
    height, width = totals.shape[1] - 1, totals.shape[2]
    zeros, panel, product = at(scratch, 0), at(scratch, PANEL), at(scratch, (1 + _DEPTH) * PANEL)
    for worker in range(workers):
        end = (worker + 1) * pixels
        for first in range(worker * pixels, end, block):
            depth = min(block, end - first)
            gradients, stride = _pixel_gradients(upstream, first, depth, unpooled)
            locate_patches(patches, images.shape[2], first, depth, at(starts, 0))
            for channel in range(0, width, PANEL):
                filled = min(PANEL, width - channel)
                total = at(totals, worker * (height + 1) * width + channel)
                for lane in range(0, filled, LANES):
                    source, bias = at(gradients, channel + lane), splat(0)
                    for pixel in range(depth):
                        gradient = load_first(source, pixel * stride, channels - channel - lane)
                        store(panel, pixel * PANEL + lane, gradient)
                        bias = bias + gradient
                    store(total, height * width + lane, load(total, height * width + lane) + bias)
                for tap in range(0, height, _ROWS):
                    count = min(_ROWS, height - tap)
                    multiply(
                        at(images, 0), at(taps, tap), count, at(starts, 0), depth,
                        panel, zeros, product, filled,
                    )  # fmt: skip
                    for lane in range(0, filled, LANES):
                        for row in range(count):
                            target = at(total, (tap + row) * width + lane)
                            store(target, 0, load(target, 0) + load(product, row * filled + lane))


@kernel
def _input_gradient(
    upstream: Upstream,
    panels: Buffer,
    tables: tuple[Offsets, Offsets, Offsets],
    lengths: tuple[int, int],
    buffers: tuple[Buffer, Buffer],
    images: Buffer,
) -> None:
    """Multiply *upstream* by each transposed kernel row, and add the runs to their patches."""
    patches, columns, offsets = tables
    line, run = lengths
    (workers, windows, channels), area = upstream[0].shape, upstream[2]
    scratch, unpooled = buffers
    pixels, block = windows * area, _ROWS // area * area
    kernel_rows, width, whole = len(panels) // workers, scratch.shape[1], run // LANES * LANES
    zeros, product = at(scratch, 0), at(scratch, width)
    starts, rows = at(offsets, 0), at(offsets, offsets.shape[1])
    for worker in range(workers):
        end = (worker + 1) * pixels
        for first in range(worker * pixels, end, block):
            count = min(block, end - first)
            gradients, stride = _pixel_gradients(upstream, first, count, unpooled)
            locate_patches(patches, images.shape[2], first, count, starts)
            for pixel in range(count + SPARE_ROWS):
                rows[pixel] = min(pixel, count - 1) * stride
            for row in range(kernel_rows):
                matrix = at(panels, (worker * kernel_rows + row) * (panels.size // len(panels)))
                multiply(
                    gradients, rows, count, at(columns, 0), channels,
                    matrix, zeros, product, width,
                )  # fmt: skip
                for pixel in range(count):
                    source = at(product, pixel * width)
                    target = at(images, starts[pixel] + row * line)
                    for lane in range(0, whole, LANES):
                        store(target, lane, load(target, lane) + load(source, lane))
                    if whole < run:  # a padding lane is NaN if the gradient is infinite
                        rest = load(target, whole) + load(source, whole)
                        store_first(target, whole, run - whole, rest)
