"""The gate code of the LSTM, for the loop in `recurrence`.

The gates are in the order input, forget, output, candidate. The memory is the cell state.
"""

from __future__ import annotations

from bosphorus.simulator.learning.models.kernels.activations import sigmoid, tanh
from bosphorus.simulator.learning.models.kernels.jit import inner, kernel
from bosphorus.simulator.learning.models.kernels.recurrence import (
    HIDDEN,
    CompiledCell,
    Gradients,
    Panels,
    Product,
    Sample,
    SampleGradients,
    Tape,
    run_backward,
    run_forward,
    sum_of,
)
from bosphorus.simulator.learning.models.kernels.simd import LANES, fma, load, splat, store


def compiled_lstm() -> CompiledCell:
    """Return the LSTM cell, which computes all four gates from one product."""
    return CompiledCell((Product(0, 4, HIDDEN, 0),), _forward, _backward)


@inner
def _compute_gates(_: int, sample: Sample) -> None:
    gates, width = sample.slots, sample.width
    for unit in range(0, 3 * width, LANES):
        store(gates, unit, sigmoid(sum_of(sample, unit)))
    for unit in range(3 * width, 4 * width, LANES):
        store(gates, unit, tanh(sum_of(sample, unit)))
    for unit in range(0, width, LANES):
        written = load(gates, unit) * load(gates, 3 * width + unit)
        memory = fma(load(gates, width + unit), load(sample.memory, unit), written)
        store(sample.next_memory, unit, memory)
        store(sample.next_hidden, unit, load(gates, 2 * width + unit) * tanh(memory))


@inner
def _compute_slopes(_: int, sample: Sample, gradients: SampleGradients) -> None:
    gates, slopes, width = sample.slots, gradients.slopes, sample.width
    for unit in range(0, width, LANES):
        i, f = load(gates, unit), load(gates, width + unit)
        o, g = load(gates, 2 * width + unit), load(gates, 3 * width + unit)
        squashed = tanh(load(sample.next_memory, unit))
        d_hidden = load(gradients.hidden, unit)
        d_memory = fma(d_hidden * o, 1 - squashed * squashed, load(gradients.memory, unit))
        store(slopes, unit, d_memory * g * i * (1 - i))
        store(slopes, width + unit, d_memory * load(sample.memory, unit) * f * (1 - f))
        store(slopes, 2 * width + unit, d_hidden * squashed * o * (1 - o))
        store(slopes, 3 * width + unit, d_memory * i * (1 - g * g))
        store(gradients.hidden, unit, splat(0))
        store(gradients.memory, unit, d_memory * f)


@kernel
def _forward(tape: Tape, panels: Panels) -> None:
    run_forward(_compute_gates, tape, panels)


@kernel
def _backward(tape: Tape, panels: Panels, gradients: Gradients) -> None:
    run_backward(_compute_slopes, tape, panels, gradients)
