"""The gate code of the GRU, for the loop in `recurrence`.

The gates are in the order update, reset, candidate. The first product gives the update and reset
gates, the second the candidate's recurrent term. In the form ``coupled``, the memory is the reset
state that the second product reads. In the form ``common``, that product goes to a fourth slot,
which the reset gate multiplies.
"""

from __future__ import annotations

from bosphorus.simulator.learning.models.kernels.activations import sigmoid, tanh
from bosphorus.simulator.learning.models.kernels.jit import inner, kernel
from bosphorus.simulator.learning.models.kernels.recurrence import (
    HIDDEN,
    MEMORY,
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

_COUPLED, _COMMON = range(2)


def compiled_gru(form: str) -> CompiledCell:
    """Return the GRU cell of the form ``coupled`` or ``common``."""
    gating = Product(0, 2, HIDDEN, 0)
    if form == 'coupled':
        return CompiledCell((gating, Product(2, 1, MEMORY, 2)), _forward, _backward, _COUPLED)
    return CompiledCell((gating, Product(2, 1, HIDDEN, 3)), _forward, _backward, _COMMON)


@inner
def _compute_gates(stage: int, sample: Sample) -> None:
    gates, width = sample.slots, sample.width
    if stage == 0:
        for unit in range(0, 2 * width, LANES):
            store(gates, unit, sigmoid(sum_of(sample, unit)))
        if sample.option == _COUPLED:
            for unit in range(0, width, LANES):
                reset_state = load(gates, width + unit) * load(sample.hidden, unit)
                store(sample.next_memory, unit, reset_state)
        return
    for unit in range(0, width, LANES):
        total = sum_of(sample, 2 * width + unit)
        if sample.option == _COMMON:
            total = fma(load(gates, width + unit), sum_of(sample, 3 * width + unit), total)
        candidate = tanh(total)
        store(gates, 2 * width + unit, candidate)
        difference = load(sample.hidden, unit) - candidate
        store(sample.next_hidden, unit, fma(load(gates, unit), difference, candidate))


@inner
def _compute_slopes(stage: int, sample: Sample, gradients: SampleGradients) -> None:
    gates, slopes, width = sample.slots, gradients.slopes, sample.width
    for unit in range(0, width, LANES):
        update, reset = load(gates, unit), load(gates, width + unit)
        hidden, d_hidden = load(sample.hidden, unit), load(gradients.hidden, unit)
        if stage == 1:
            candidate = load(gates, 2 * width + unit)
            d_candidate = d_hidden * (1 - update) * (1 - candidate * candidate)
            store(slopes, unit, d_hidden * (hidden - candidate) * update * (1 - update))
            store(slopes, 2 * width + unit, d_candidate)
            store(gradients.hidden, unit, d_hidden * update)
            if sample.option == _COMMON:
                d_reset = d_candidate * sum_of(sample, 3 * width + unit)
                store(slopes, width + unit, d_reset * reset * (1 - reset))
                store(slopes, 3 * width + unit, d_candidate * reset)
        elif sample.option == _COUPLED:
            d_reset_state = load(gradients.memory, unit)
            store(slopes, width + unit, d_reset_state * hidden * reset * (1 - reset))
            store(gradients.hidden, unit, fma(d_reset_state, reset, d_hidden))
            store(gradients.memory, unit, splat(0))


@kernel
def _forward(tape: Tape, panels: Panels) -> None:
    run_forward(_compute_gates, tape, panels)


@kernel
def _backward(tape: Tape, panels: Panels, gradients: Gradients) -> None:
    run_backward(_compute_slopes, tape, panels, gradients)
