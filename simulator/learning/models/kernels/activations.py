"""Activation functions on SIMD vectors, with the NaN and infinity behavior of the NumPy layers."""

from __future__ import annotations

from math import log

from bosphorus.simulator.learning.models.activations import LEAK
from bosphorus.simulator.learning.models.kernels.jit import inner
from bosphorus.simulator.learning.models.kernels.simd import (
    Vector,
    fma,
    maximum,
    power_of_two,
    splat,
    where_greater,
)

_RELU, _TANH, _SIGMOID, _LEAKY_RELU, _ELU, _STEP = range(6)
ACTIVATION_CODES = {
    'relu': _RELU,
    'tanh': _TANH,
    'sigmoid': _SIGMOID,
    'leaky_relu': _LEAKY_RELU,
    'elu': _ELU,
    'step': _STEP,
}
"""The number by which `activate` knows each function."""

_LN2 = log(2)
_ROUNDING = 1.5 * 2**23
"""Adding and subtracting this constant rounds a float32 to an integer."""
_UNDERFLOW = -87.0
"""Below this, the exponential is no longer a normal float32."""


@inner
def _exponential_parts(x: Vector) -> tuple[Vector, Vector]:
    """Return a power of two s and a small e such that exp(x) = s (1 + e), for |x| <= 87."""
    exponent = fma(x, 1 / _LN2, _ROUNDING) - _ROUNDING
    exponent = where_greater(exponent, -200, exponent, 0)  # NaN cannot become an integer
    rest = fma(exponent, -_LN2, x)
    series = fma(rest, 1 / 5040, 1 / 720)  # Taylor series of (exp(rest) - 1) / rest
    series = fma(fma(fma(series, rest, 1 / 120), rest, 1 / 24), rest, 1 / 6)
    series = fma(fma(series, rest, 1 / 2), rest, 1)
    return power_of_two(exponent), series * rest


@inner
def _clip(x: Vector, low: float, high: float) -> Vector:
    return where_greater(x, high, high, where_greater(low, x, low, x))


@inner
def _expm1(x: Vector) -> Vector:
    scale, excess = _exponential_parts(x)
    return fma(scale, excess, scale - 1)


@inner
def exp_nonpositive(x: Vector) -> Vector:
    """Approximate exp for x <= 0, with a relative error below 4e-7. Below -87 it returns 0."""
    scale, excess = _exponential_parts(where_greater(_UNDERFLOW, x, 0, x))
    return where_greater(_UNDERFLOW, x, 0, fma(scale, excess, scale))


@inner
def tanh(x: Vector) -> Vector:
    """Approximate tanh, with a relative error below 4e-7."""
    excess = _expm1(2 * _clip(x, -10.0, 10.0))
    return excess / (excess + 2)


@inner
def sigmoid(x: Vector) -> Vector:
    """Approximate the logistic function, with an absolute error below 3e-7."""
    return fma(tanh(x * 0.5), 0.5, 0.5)


@inner
def activate(code: int, x: Vector) -> Vector:
    """Apply the function with this code in `ACTIVATION_CODES`."""
    if code == _RELU:
        return maximum(0, x)
    if code == _TANH:
        return tanh(x)
    if code == _SIGMOID:
        return sigmoid(x)
    if code == _LEAKY_RELU:
        return where_greater(x, 0, x, x * LEAK)
    if code == _ELU:
        return where_greater(x, 0, x, _expm1(_clip(x, _UNDERFLOW, 0.0)))
    return where_greater(x, 0, 1, 0)


@inner
def derivative(code: int, y: Vector) -> Vector:
    """Return the derivative of the function with this code, given its output *y*."""
    if code == _RELU:
        return where_greater(y, 0, 1, 0)
    if code == _TANH:
        return 1 - y * y
    if code == _SIGMOID:
        return y * (1 - y)
    if code == _LEAKY_RELU:
        return where_greater(y, 0, 1, LEAK)
    if code == _ELU:
        return where_greater(y, 0, 1, y + 1)
    return splat(0)
