"""Batch normalization, ReLU and pooling of images, fused into one pass over memory.

Each of the three steps is optional. Batch normalization adds a read-only pass in each direction,
for its sums over the batch. The backward pass recomputes the normalized values from the inputs.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import numpy as np

from bosphorus.simulator.learning.arrays import Floats
from bosphorus.simulator.learning.models.kernels.jit import (
    Buffer,
    Offsets,
    allocate_aligned,
    kernel,
    read_only,
    round_up,
)
from bosphorus.simulator.learning.models.kernels.simd import (
    LANES,
    at,
    fma,
    load,
    load_first,
    maximum,
    splat,
    store,
    where_equal,
    where_greater,
)
from bosphorus.simulator.learning.models.kernels.strided import store_row_part
from bosphorus.simulator.learning.models.normalization import (
    EPSILON,
    no_backward,
    unbiased_variance,
)

if TYPE_CHECKING:
    from bosphorus.simulator.learning.models.convolution import Pooling
    from bosphorus.simulator.learning.models.layer import Context, Shape, Views, Vjp


_PIXELS = 64
"""Pixels that are processed one vector of channels at a time; they stay in the L1 cache."""

# The rows of the per-channel coefficients. Before ReLU, a value is (x - mean) * slope + shift. If g
# is its gradient, that of x is (g - (x - mean) * tilt - offset) * slope.
_MEAN, _SLOPE, _SHIFT, _TILT, _OFFSET = range(5)


class FeatureMapPass:
    """Compiled batch normalization, ReLU and pooling, in this order, and their backward pass.

    Parameters
    ----------
    inputs : tuple of int
        Height, width and channels of an image.
    normalizes, rectifies : bool
        Whether to apply batch normalization, and ReLU.
    pool_size : int
        Height and width of the pooling window; 1 for no pooling.
    pooling : str
        ``max`` or ``mean``.
    """

    def __init__(
        self, inputs: Shape, *, normalizes: bool, rectifies: bool, pool_size: int, pooling: Pooling
    ):
        height, width, channels = inputs
        down, across = height // pool_size, width // pool_size
        self._inputs, self._outputs = inputs, (down, across, channels)
        self._normalizes, self._rectifies = normalizes, rectifies
        self._selects = pooling == 'max' and pool_size > 1
        pixels = np.arange(height * width).reshape(height, width)
        pooled = pixels[: down * pool_size, : across * pool_size]
        windows = pooled.reshape(down, pool_size, across, pool_size).swapaxes(1, 2)
        self._windows = np.ascontiguousarray(windows.reshape(down * across, -1))
        # Each pixel's window and its position in it, or -1 if it does not fill a whole window.
        self._places = np.full((height * width, 2), -1)
        self._places[self._windows] = np.moveaxis(np.indices(self._windows.shape), 0, -1)

    def __call__(self, weights: Views, samples: Floats, context: Context) -> tuple[Floats, Vjp]:
        """Run the forward pass, and return the outputs and the backward function."""
        if samples.shape[2:] != self._inputs:
            raise ValueError(f'Expected images of shape {self._inputs}, found {samples.shape[2:]}.')
        (workers, batch), channels = samples.shape[:2], self._inputs[2]
        images = _as_pixel_rows(samples)
        count = batch * images.shape[2]
        padded = allocate_aligned(workers, 5, round_up(channels, LANES), zeroed=True)
        coefficients = padded[..., :channels].swapaxes(0, 1)
        if self._normalizes:
            mean, variance = _statistics(images, context)
            spread = np.sqrt(variance + EPSILON)
            coefficients[:_TILT] = mean, weights[0] / spread, weights[1]
        else:
            coefficients[_SLOPE] = 1
        outputs = allocate_aligned(workers, batch, len(self._windows), channels)
        records = self._selects and context.training
        winners = allocate_aligned(outputs.size if records else 0)
        steps = self._normalizes, self._rectifies, self._selects
        _forward(images, padded, self._windows, steps, outputs, winners)

        def backward(upstream: Floats, gradients: Views, wanted: bool) -> Floats | None:
            pooled = _as_pixel_rows(upstream).reshape(outputs.shape), winners
            operands = images, padded, pooled, (self._places, self._windows.shape[1]), steps
            sums = allocate_aligned(workers, 2, padded.shape[2], zeroed=True)
            if self._normalizes:
                _backward(*operands, sums, allocate_aligned(0))
                gradients[0][...] = sums[:, 0, :channels] / spread
                gradients[1][...] = sums[:, 1, :channels]
                # the mean and the variance also depend on the inputs
                coefficients[_TILT] = gradients[0] / (spread * count)
                coefficients[_OFFSET] = gradients[1] / count
            if not wanted:
                return None
            below = allocate_aligned(images.size)
            _backward(*operands, sums, below)
            return below.reshape(samples.shape)

        result = outputs.reshape(workers, batch, *self._outputs)
        return result, backward if context.training else no_backward


def _as_pixel_rows(images: Floats) -> Buffer:
    """Return images with shape (W, B, pixels, channels), copied if they are strided."""
    workers, batch, height, width, channels = images.shape
    return read_only(images, np.float32).reshape(workers, batch, height * width, channels)


def _statistics(images: Buffer, context: Context) -> Views:
    """Return the mean and variance to normalize with; in training, record those of the batch."""
    if not context.training:
        return context.statistics
    workers, batch, pixels, channels = images.shape
    count = batch * pixels
    sums = allocate_aligned(workers, 2, round_up(channels, LANES), zeroed=True)
    _moments(images, sums)
    mean, variance = sums[..., :channels].swapaxes(0, 1) / count
    context.statistics[0][...] = mean
    context.statistics[1][...] = unbiased_variance(variance, count)
    return mean, variance


@kernel
def _moments(images: Buffer, sums: Buffer) -> None:
    """Write each channel's sum, and its sum of squared deviations from the mean.

    Deviations are taken from the mean of a block and then corrected for the difference between the
    means, so that a large mean does not cancel the variance.
    """
    workers, batch, pixels, channels = images.shape
    rows, width = batch * pixels, sums.shape[2]
    for worker in range(workers):
        for first in range(0, rows, _PIXELS):
            count = min(_PIXELS, rows - first)
            for channel in range(0, channels, LANES):
                block = at(images, (worker * rows + first) * channels + channel)
                total, squares = splat(0), splat(0)
                for row in range(count):
                    total = total + load_first(block, row * channels, channels - channel)
                mean = total / count
                for row in range(count):
                    deviation = load_first(block, row * channels, channels - channel) - mean
                    squares = fma(deviation, deviation, squares)
                target = at(sums, 2 * worker * width + channel)
                if first:
                    gap = mean - load(target, 0) / first
                    squares = fma(gap * gap, first * count / (first + count), squares)
                store(target, 0, load(target, 0) + total)
                store(target, width, load(target, width) + squares)


@kernel
def _forward(
    images: Buffer,
    coefficients: Buffer,
    windows: Offsets,
    steps: tuple[bool, bool, bool],
    outputs: Buffer,
    winners: Buffer,
) -> None:
    """Write the outputs and, unless *winners* is empty, the position of each window's maximum."""
    _, rectifies, selects = steps
    workers, batch, pixels, channels = images.shape
    area, width = windows.shape[1], coefficients.shape[2]
    block, floor = max(1, _PIXELS // area), splat(0 if rectifies else -np.inf)
    for image in range(workers * batch):
        for first in range(0, len(windows), block):
            for channel in range(0, channels, LANES):
                own = at(coefficients, image // batch * coefficients.shape[1] * width + channel)
                mean, slope = load(own, _MEAN * width), load(own, _SLOPE * width)
                shift, lanes = load(own, _SHIFT * width), channels - channel
                source = at(images, image * pixels * channels + channel)
                for window in range(first, min(first + block, len(windows))):
                    result, winner = splat(-np.inf if selects else 0), splat(0)
                    for position in range(area):
                        value = load_first(source, windows[window, position] * channels, lanes)
                        value = maximum(fma(value - mean, slope, shift), floor)
                        if selects:
                            winner = where_greater(value, result, position, winner)
                            result = maximum(result, value)
                        else:
                            result = result + value
                    output = (image * len(windows) + window) * channels
                    result = result if selects else result * (1 / area)
                    store_row_part(at(outputs, output), channel, channels, result)
                    if len(winners):
                        winner = where_equal(result, result, winner, -1)  # NaN has no position
                        store_row_part(at(winners, output), channel, channels, winner)


@kernel
def _backward(
    images: Buffer,
    coefficients: Buffer,
    pooled: tuple[Buffer, Buffer],
    geometry: tuple[Offsets, int],
    steps: tuple[bool, bool, bool],
    sums: Buffer,
    below: Buffer,
) -> None:
    """Write the input gradient to *below* or, if that is empty, add to *sums*.

    With g the gradient before ReLU, the sums per channel are those of g * (x - mean) and of g.
    """
    upstream, winners = pooled
    places, area = geometry
    normalizes, rectifies, selects = steps
    workers, batch, pixels, channels = images.shape
    windows, width = upstream.shape[2], coefficients.shape[2]
    for image in range(workers * batch):
        for first in range(0, pixels, _PIXELS):
            for channel in range(0, channels, LANES):
                own = at(coefficients, image // batch * coefficients.shape[1] * width + channel)
                mean, slope = load(own, _MEAN * width), load(own, _SLOPE * width)
                tilt, offset = load(own, _TILT * width), load(own, _OFFSET * width)
                shift, lanes = load(own, _SHIFT * width), channels - channel
                weighted, total = splat(0), splat(0)
                for pixel in range(first, min(first + _PIXELS, pixels)):
                    row = (image * pixels + pixel) * channels
                    centered = load_first(at(images, row), channel, lanes) - mean
                    window, gradient = places[pixel, 0], splat(0)
                    if window >= 0:
                        output = (image * windows + window) * channels + channel
                        share = splat(1 / area)
                        if selects:
                            winner = load_first(at(winners, 0), output, lanes)
                            share = where_equal(winner, places[pixel, 1], 1, 0)
                        if rectifies:
                            share = where_greater(fma(centered, slope, shift), 0, share, 0)
                        # a product, so that NaN and infinity spread as they do in NumPy
                        gradient = load_first(at(upstream, 0), output, lanes) * share
                    if not len(below):
                        weighted, total = fma(gradient, centered, weighted), total + gradient
                        continue
                    if normalizes:
                        gradient = (gradient - fma(centered, tilt, offset)) * slope
                    store_row_part(at(below, row), channel, channels, gradient)
                target = at(sums, image // batch * 2 * width + channel)
                store(target, 0, load(target, 0) + weighted)
                store(target, width, load(target, width) + total)
