"""The gate code of the Elman RNN, for the loop in `recurrence`.

Its one gate saves the derivative of the activation. The memory is not used.
"""

from __future__ import annotations

from bosphorus.simulator.learning.models.kernels.activations import (
    ACTIVATION_CODES,
    activate,
    derivative,
)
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
from bosphorus.simulator.learning.models.kernels.simd import LANES, load, splat, store


def compiled_rnn(activation: str) -> CompiledCell:
    """Return the Elman cell with an activation function from `ACTIVATION_CODES`."""
    code = ACTIVATION_CODES[activation]
    return CompiledCell((Product(0, 1, HIDDEN, 0),), _forward, _backward, code)


@inner
def _compute_gates(_: int, sample: Sample) -> None:
    for unit in range(0, sample.width, LANES):
        value = activate(sample.option, sum_of(sample, unit))
        store(sample.next_hidden, unit, value)
        store(sample.slots, unit, derivative(sample.option, value))


@inner
def _compute_slopes(_: int, sample: Sample, gradients: SampleGradients) -> None:
    for unit in range(0, sample.width, LANES):
        store(gradients.slopes, unit, load(gradients.hidden, unit) * load(sample.slots, unit))
        store(gradients.hidden, unit, splat(0))


@kernel
def _forward(tape: Tape, panels: Panels) -> None:
    run_forward(_compute_gates, tape, panels)


@kernel
def _backward(tape: Tape, panels: Panels, gradients: Gradients) -> None:
    run_backward(_compute_slopes, tape, panels, gradients)
