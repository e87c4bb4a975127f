"""Batch normalization of a dense layer's outputs, in place, for the MLP kernel.

The rows of all matrices are padded to whole vectors. *scale* points to the learned scale, which is
followed by the shift.
"""

from __future__ import annotations

from bosphorus.simulator.learning.models.kernels.jit import inner
from bosphorus.simulator.learning.models.kernels.simd import (
    LANES,
    Pointer,
    at,
    fma,
    load,
    load_first,
    splat,
    square_root,
    store,
)
from bosphorus.simulator.learning.models.kernels.strided import Matrix, store_row_part
from bosphorus.simulator.learning.models.normalization import EPSILON


@inner
def normalize(
    signal: Matrix, normalized: Matrix, scale: Pointer, measured: Pointer, batch: int, units: int
) -> None:
    """Normalize, scale and shift *signal*, and write its means and variances to *measured*.

    *normalized* gets the values before scaling, and then one row of inverse standard deviations.
    """
    for unit in range(0, units, LANES):
        total = squares = splat(0)
        for sample in range(batch):
            total = total + load(signal[0], sample * signal[1] + unit)
        mean = total / batch
        for sample in range(batch):
            centered = load(signal[0], sample * signal[1] + unit) - mean
            squares = fma(centered, centered, squares)
        store_row_part(measured, unit, units, mean)
        store_row_part(at(measured, units), unit, units, squares / max(1, batch - 1))
        shrink = 1 / square_root(squares / batch + EPSILON)
        store(normalized[0], batch * normalized[1] + unit, shrink)
        factor = load_first(scale, unit, units - unit)
        shift = load_first(scale, units + unit, units - unit)
        for sample in range(batch):
            standard = (load(signal[0], sample * signal[1] + unit) - mean) * shrink
            store(normalized[0], sample * normalized[1] + unit, standard)
            store(signal[0], sample * signal[1] + unit, fma(standard, factor, shift))


@inner
def normalize_back(
    slopes: Matrix, normalized: Matrix, scale: Pointer, gradient: Pointer, batch: int, units: int
) -> None:
    """Backpropagate *slopes* in place, and write the gradient of the scale and the shift."""
    for unit in range(0, units, LANES):
        by_scale = by_shift = splat(0)
        for sample in range(batch):
            upstream = load(slopes[0], sample * slopes[1] + unit)
            by_scale = fma(upstream, load(normalized[0], sample * normalized[1] + unit), by_scale)
            by_shift = by_shift + upstream
        store_row_part(gradient, unit, units, by_scale)
        store_row_part(at(gradient, units), unit, units, by_shift)
        shrink = load(normalized[0], batch * normalized[1] + unit)
        factor = load_first(scale, unit, units - unit) * shrink
        # the mean and the variance also depend on the inputs
        through_mean, through_variance = by_shift / batch, by_scale / batch
        for sample in range(batch):
            standard = load(normalized[0], sample * normalized[1] + unit)
            upstream = load(slopes[0], sample * slopes[1] + unit)
            below = upstream - fma(standard, through_variance, through_mean)
            store(slopes[0], sample * slopes[1] + unit, below * factor)
