"""Direct convolution fused with ReLU and pooling, on (height, width, channels) images.

Max pooling passes a gradient to one pixel per window, and ReLU zeroes about half of those. The
backward pass visits the nonzero gradients only: after 2x2 pooling, at most a quarter of the
multiplications that a dense product would do. Without max pooling, it uses `dense_gradients`.
"""

from __future__ import annotations

from math import prod
from typing import TYPE_CHECKING

import numpy as np

from bosphorus.simulator.learning.arrays import Floats
from bosphorus.simulator.learning.models.kernels import dense_gradients
from bosphorus.simulator.learning.models.kernels.jit import (
    Buffer,
    Offsets,
    allocate_aligned,
    inner,
    kernel,
    read_only,
    round_up,
)
from bosphorus.simulator.learning.models.kernels.patches import locate_patches
from bosphorus.simulator.learning.models.kernels.products import (
    SPARE_ROWS,
    add_weighted_group,
    group_size,
    multiply,
    pack,
)
from bosphorus.simulator.learning.models.kernels.simd import (
    LANES,
    Pointer,
    Vector,
    at,
    load,
    maximum,
    splat,
    store,
    where_greater,
)
from bosphorus.simulator.learning.models.normalization import no_backward

if TYPE_CHECKING:
    from bosphorus.simulator.learning.models.convolution import Axis
    from bosphorus.simulator.learning.models.layer import Shape, Views, Vjp


_PIXELS = 60 if LANES == 16 else 48
"""Pixels that are convolved before they are pooled; their results stay in the L1 cache."""

_CACHED = 6 * 1024
"""Floats of input images that one pass of the weight gradient reads, to stay in the L1 cache."""


class DirectConvolution:
    """A compiled convolution with fused pooling, and its backward pass.

    Parameters
    ----------
    inputs : tuple of int
        Height, width and channels of an image.
    down, across : Axis
        The kernel's sliding window along each axis.
    pool_size : int
        Height and width of the pooling window; 1 for no pooling.
    rectifies : bool
        Whether to apply ReLU.
    averages : bool
        Whether to pool by the mean instead of the maximum. This requires ReLU, and windows of 2x2
        to 4x4 pixels, whose masks fit into the 24 binary digits of a float32.
    """

    def __init__(
        self,
        inputs: Shape,
        down: Axis,
        across: Axis,
        pool_size: int,
        *,
        rectifies: bool = False,
        averages: bool = False,
    ):
        height, width, channels = inputs
        padded_height = height + down.before + down.after
        line = (width + across.before + across.after) * channels
        self._inputs = inputs
        self._rectifies, self._averages = rectifies, averages
        self._padded = padded_height, line
        self._inside = (
            slice(down.before, down.before + height),
            slice(across.before * channels, (across.before + width) * channels),
        )
        # The last vector of a patch may reach past the image, but never into the next one.
        self._image_size = round_up(padded_height * line + LANES, LANES)
        self._pooled = down.places // pool_size, across.places // pool_size
        self._area = pool_size * pool_size

        # The start offset of each patch, grouped by pooling window.
        rows = np.arange(self._pooled[0] * pool_size) * down.stride * line
        columns = np.arange(self._pooled[1] * pool_size) * across.stride * channels
        starts = rows.reshape(-1, 1, pool_size, 1) + columns.reshape(1, -1, 1, pool_size)
        self._patches = starts.ravel()

        # A patch is one contiguous run per kernel row: as single floats, and as whole vectors.
        self._kernel_rows, self._run = down.size, across.size * channels
        runs = np.arange(down.size)[:, None] * line
        self._taps = (runs + np.arange(self._run)).ravel()
        vectors = (runs + np.arange(0, self._run, LANES)).ravel()
        self._group = group_size(len(vectors))
        self._vectors = np.pad(vectors, (0, -len(vectors) % self._group))
        self._consecutive = np.arange(len(self._vectors)) * LANES

    def __call__(
        self, weights: Views, samples: Floats, *, training: bool = True
    ) -> tuple[Floats, Vjp]:
        """Run the forward pass, and return the pooled outputs and the backward function.

        The outputs have shape (W, B, height, width, channels). Without *training*, nothing is
        recorded for a backward pass.
        """
        workers, batch = samples.shape[:2]
        if samples.shape[2:] != self._inputs:
            raise ValueError(f'Expected images of shape {self._inputs}, found {samples.shape[2:]}.')
        channels = weights[1].shape[1]
        width = round_up(channels, LANES)
        images = self._images(samples, training=training)
        bias = np.zeros((workers, width), np.float32)
        bias[:, :channels] = weights[1]
        shape = (workers, batch, self._pooled[0] * self._pooled[1], channels)
        size = workers * batch * shape[2] * channels
        outputs = allocate_aligned(size + SPARE_ROWS * width)
        winners = allocate_aligned(size + LANES if training and self._area > 1 else 0)
        panels = pack(weights[0].reshape(workers, len(self._taps), channels))
        rows = max(_PIXELS, self._area) + SPARE_ROWS
        scratch = allocate_aligned(rows, width), np.empty(rows, np.int64)
        tables = self._patches, self._taps, self._area
        steps = self._rectifies, self._averages
        _forward(images, panels, bias, channels, steps, tables, scratch, outputs, winners)
        result = outputs[:size].reshape(workers, batch, *self._pooled, channels)

        def backward(upstream: Floats, gradients: Views, wanted: bool) -> Floats | None:
            if self._rectifies and not self._averages:
                upstream = upstream * (result > 0)
            above = read_only(upstream, np.float32).reshape(shape)
            if self._area == 1 or self._averages:
                dense = above.reshape(workers, batch * shape[2], channels), winners, self._area
                return self._dense_backward(dense, images, weights[0], gradients, wanted)
            pooled = above, winners, self._area
            self._weight_gradients(pooled, images, gradients)
            return self._input_gradient(pooled, weights[0]) if wanted else None

        return result, backward if training else no_backward

    def _images(self, samples: Floats, *, training: bool) -> Buffer:
        """Return the padded images, read-only and flattened to shape (W, B, size)."""
        height, line = self._padded
        # Only the backward pass reads whole vectors, and needs room after an image.
        if training or height * line > prod(self._inputs):
            images = allocate_aligned(*samples.shape[:2], self._image_size, zeroed=True)
            self._unpadded(images)[...] = samples
        else:
            images = samples
        return read_only(images, np.float32).reshape(*samples.shape[:2], prod(images.shape[2:]))

    def _dense_backward(
        self,
        upstream: dense_gradients.Upstream,
        images: Buffer,
        weights: Floats,
        gradients: Views,
        wanted: bool,
    ) -> Floats | None:
        workers, _, channels = upstream[0].shape
        matrix, bias = dense_gradients.weight_gradients(upstream, images, self._patches, self._taps)
        gradients[0][...] = matrix.reshape(gradients[0].shape)
        gradients[1][...] = bias
        if not wanted:
            return None
        below = allocate_aligned(*images.shape, zeroed=True)
        runs = weights.reshape(workers, self._kernel_rows, self._run, channels)
        dense_gradients.add_input_gradient(upstream, runs, self._patches, self._padded[1], below)
        return self._unpadded(below)

    def _weight_gradients(
        self, pooled: tuple[Buffer, Buffer, int], images: Buffer, gradients: Views
    ) -> None:
        workers, _, windows, channels = pooled[0].shape
        filters = allocate_aligned(workers, channels, len(self._vectors) * LANES, zeroed=True)
        bias = np.zeros((workers, channels), np.float32)
        capacity = max(1, _CACHED // self._image_size) * windows
        terms = np.empty(capacity, np.int64), np.empty(capacity, np.float32)
        tables = self._patches, self._vectors, self._consecutive, self._group
        _weight_gradients(pooled, images, tables, terms, filters, bias)
        gradients[0][...] = self._as_weights(filters).reshape(gradients[0].shape)
        gradients[1][...] = bias

    def _input_gradient(self, pooled: tuple[Buffer, Buffer, int], weights: Floats) -> Floats:
        workers, batch, _, channels = pooled[0].shape
        filters = allocate_aligned(workers, channels, len(self._vectors) * LANES, zeroed=True)
        self._as_weights(filters)[...] = weights.reshape(workers, -1, self._run, channels)
        images = allocate_aligned(workers, batch, self._image_size, zeroed=True)
        shape = self._area, channels
        terms = np.empty(shape, np.int64), np.empty(shape, np.float32), np.empty(shape[0], np.int64)
        tables = self._patches, self._vectors, self._consecutive, self._group
        _input_gradient(pooled, filters, tables, terms, images)
        return self._unpadded(images)

    def _unpadded(self, images: Buffer) -> Buffer:
        """Unflatten padded images and return a view without the padding.

        *images* has shape (W, B, size), and the view (W, B, height, width, channels).
        """
        stack, (height, line) = images.shape[:2], self._padded
        padded = images[..., : height * line].reshape(*stack, height, line)
        return padded[:, :, *self._inside].reshape(*stack, *self._inputs)

    def _as_weights(self, filters: Buffer) -> Buffer:
        """Return a view of the filters without SIMD padding, ordered like the layer's weights.

        The view has shape (W, kernel rows, run, channels).
        """
        run = round_up(self._run, LANES)
        runs = filters[..., : self._kernel_rows * run].reshape(*filters.shape[:2], -1, run)
        return runs[..., : self._run].transpose(0, 2, 3, 1)


@kernel
def _forward(
    images: Buffer,
    panels: Buffer,
    bias: Buffer,
    channels: int,
    steps: tuple[bool, bool],
    tables: tuple[Offsets, Offsets, int],
    scratch: tuple[Buffer, Offsets],
    outputs: Buffer,
    winners: Buffer,
) -> None:
    """Write the outputs and, unless *winners* is empty, each window's winner or ReLU mask."""
    rectifies, averages = steps
    patches, taps, area = tables
    pixels, starts = at(scratch[0], 0), at(scratch[1], 0)
    workers, batch, image_size = images.shape
    width = bias.shape[1]
    windows, block = batch * len(patches) // area, max(1, _PIXELS // area)
    # What spills past a block or a window, spare rows and padding lanes, the next one overwrites.
    in_place = area == 1 and channels == width and not rectifies
    floor = splat(0 if rectifies else -np.inf)
    for worker in range(workers):
        weights, end = at(panels, worker * (panels.size // workers)), (worker + 1) * windows
        for first in range(worker * windows, end, block):
            count = min(block, end - first)
            locate_patches(patches, image_size, first * area, count * area, starts)
            product = at(outputs, first * channels) if in_place else pixels
            multiply(
                at(images, 0), starts, count * area, at(taps, 0), len(taps),
                weights, at(bias, worker * width), product, width,
            )  # fmt: skip
            if in_place:
                continue
            for window in range(count):
                own = at(pixels, window * area * width)
                for channel in range(0, width, LANES):
                    if averages:
                        pooled, winner = _rectified_mean(at(own, channel), area, width)
                    else:
                        pooled, winner = _maximum(at(own, channel), area, width)
                    output = (first + window) * channels + channel
                    store(at(outputs, 0), output, maximum(pooled, floor))
                    if len(winners):
                        store(at(winners, 0), output, winner)


@inner
def _maximum(pixels: Pointer, area: int, width: int) -> tuple[Vector, Vector]:
    """Return the maximum of one window's pixels, and the index of its first occurrence."""
    largest, winner = load(pixels, 0), splat(0)
    for pixel in range(1, area):
        value = load(pixels, pixel * width)
        winner = where_greater(value, largest, pixel, winner)
        largest = maximum(largest, value)
    return largest, winner


@inner
def _rectified_mean(pixels: Pointer, area: int, width: int) -> tuple[Vector, Vector]:
    """Return the mean of one window's pixels after ReLU, and the mask for `dense_gradients`."""
    total, mask = splat(0), splat(0)
    for pixel in range(area):
        value = load(pixels, pixel * width)
        total = total + maximum(value, 0)
        mask = 2 * mask + where_greater(value, 0, 1, 0)
    return total * (1 / area), mask


@kernel
def _weight_gradients(
    pooled: tuple[Buffer, Buffer, int],
    images: Buffer,
    tables: tuple[Offsets, Offsets, Offsets, int],
    terms: tuple[Offsets, Buffer],
    filters: Buffer,
    bias: Buffer,
) -> None:
    """Accumulate the filter gradients from the patches that max pooling selected."""
    upstream, winners, area = pooled
    patches, vectors, consecutive, size = tables
    workers, batch, windows, channels = upstream.shape
    image_size, block = images.shape[2], len(terms[0]) // windows
    shifts, weights = at(terms[0], 0), at(terms[1], 0)
    gradient_of, winner_of, patch_of = at(upstream, 0), at(winners, 0), at(patches, 0)
    for worker in range(workers):
        end = (worker + 1) * batch
        for first in range(worker * batch, end, block):
            for channel in range(channels):
                count, total = 0, np.float32(0)
                for image in range(first, min(first + block, end)):
                    for window in range(windows):
                        output = (image * windows + window) * channels + channel
                        gradient = gradient_of[output]
                        patch = patch_of[window * area + int(winner_of[output])]
                        shifts[count] = image * image_size + patch
                        weights[count] = gradient
                        count += gradient != 0  # without a branch, which would be mispredicted
                        total += gradient
                bias[worker, channel] += total
                target = at(filters, (worker * channels + channel) * filters.shape[2])
                for group in range(0, len(vectors), size):
                    source = at(images, 0), at(vectors, group)
                    add_weighted_group(
                        size, (target, at(consecutive, group)), source, (shifts, weights, count)
                    )


@kernel
def _input_gradient(
    pooled: tuple[Buffer, Buffer, int],
    filters: Buffer,
    tables: tuple[Offsets, Offsets, Offsets, int],
    terms: tuple[Offsets, Buffer, Offsets],
    images: Buffer,
) -> None:
    """Accumulate the input gradients of the patches that max pooling selected."""
    upstream, winners, area = pooled
    patches, vectors, consecutive, size = tables
    workers, batch, windows, channels = upstream.shape
    filter_size = filters.shape[2]
    shifts, weights, counts = at(terms[0], 0), at(terms[1], 0), at(terms[2], 0)
    gradient_of, winner_of = at(upstream, 0), at(winners, 0)
    for pixel in range(area):
        counts[pixel] = 0
    for image in range(workers * batch):
        own_filters = at(filters, image // batch * channels * filter_size)
        for window in range(windows):
            first = (image * windows + window) * channels
            for channel in range(channels):
                gradient, pixel = gradient_of[first + channel], int(winner_of[first + channel])
                slot = pixel * channels + counts[pixel]
                shifts[slot] = channel * filter_size
                weights[slot] = gradient
                counts[pixel] += gradient != 0
            for pixel in range(area):
                if counts[pixel] == 0:
                    continue
                won = at(shifts, pixel * channels), at(weights, pixel * channels), counts[pixel]
                patch = at(images, image * images.shape[2] + patches[window * area + pixel])
                for group in range(0, len(vectors), size):
                    source = own_filters, at(consecutive, group)
                    add_weighted_group(size, (patch, at(vectors, group)), source, won)
                counts[pixel] = 0
