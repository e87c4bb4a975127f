"""Recurrent layers and encoder-decoder layers built from a cell."""

from __future__ import annotations

from math import inf
from typing import TYPE_CHECKING

import numpy as np

from bosphorus.simulator.host.jit import is_jit_disabled
from bosphorus.simulator.learning.arrays import Floats
from bosphorus.simulator.learning.models.construction import Recorded, record_arguments
from bosphorus.simulator.learning.models.initialization import Draw
from bosphorus.simulator.learning.models.layer import Context, Forward, Layer, Views, Vjp, Weight
from bosphorus.simulator.learning.models.recurrent.cell import (
    Cell,
    Present,
    Unrolled,
    matmul_transposed,
    merge_time_batch,
)

if TYPE_CHECKING:
    from bosphorus.simulator.learning.models.kernels.recurrence import (
        CompiledCell,
        CompiledRecurrence,
    )

MIN_COMPILED_UNITS = {'lstm_cell': 1, 'gru_cell': 32, 'rnn_cell': 64}
"""The width from which each built-in cell uses its kernel.

Narrower layers gain too little time to repay the compilation.
"""


@record_arguments('forward')
def recurrent(cell: Cell, steps: int, inputs: int, units: int, draw: Draw) -> Layer:
    """Return a recurrent layer that outputs its hidden state at each time step.

    The initial state is 0. After a sequence's end, its last state is repeated.

    Parameters
    ----------
    cell : Cell
    steps : int
        The typical sequence length, for the FLOP count; any length works.
    inputs, units : int
    draw : callable
        The initializer of the input weights.

    Examples
    --------
    >>> from bosphorus.simulator.learning.models.initialization import zeros
    >>> from bosphorus.simulator.learning.models.recurrent import lstm_cell
    >>> layer = recurrent(lstm_cell(1.0, lambda *_: zeros), 16, 8, 32, zeros)
    >>> layer.outputs, [(weight.name, weight.shape) for weight in layer.weights]
    ((16, 32), [('input', (8, 128)), ('bias', (128,)), ('recurrent', (32, 128))])
    """

    def forward(weights: Views, samples: Floats, context: Context) -> tuple[Floats, Vjp]:
        start = _zero_states(cell, samples, units)
        run = _run(cell, weights, samples, start, _time_major_mask(context.present))

        def vjp(upstream: Floats, gradients: Views, wanted: bool) -> Floats | None:
            below, _ = run.back(upstream, _zero_gradients(run.final), gradients, wanted)
            return below

        return run.outputs, vjp

    return _layer(cell.name, (steps, units), forward, _weights(cell, inputs, units, draw), cell)


@record_arguments('forward')
def encoder_decoder(
    cell: Cell, source: int, steps: int, inputs: int, units: int, draw: Draw
) -> Layer:
    """Return a recurrent encoder-decoder layer.

    The decoder starts from the encoder's final state. The input is the source (source, inputs)
    followed by the decoder's inputs (steps, inputs). The states of both are output, so that these
    layers can be stacked.

    References
    ----------
    .. [1] Sutskever, Vinyals & Le, "Sequence to Sequence Learning with Neural Networks",
       NeurIPS 2014.
    """
    half = _weights(cell, inputs, units, draw)
    split = len(half)

    def forward(weights: Views, samples: Floats, context: Context) -> tuple[Floats, Vjp]:
        present = _time_major_mask(context.present)
        first, second = (
            (None, None) if present is None else (present[:, :source], present[:, source:])
        )
        start = _zero_states(cell, samples, units)
        encoder = _run(cell, weights[:split], samples[:, :, :source], start, first)
        decoder_inputs = samples[:, :, source:]
        decoder = _run(cell, weights[split:], decoder_inputs, encoder.final, second)

        def vjp(upstream: Floats, gradients: Views, wanted: bool) -> Floats | None:
            last, decoder_gradients = upstream[:, :, source:], gradients[split:]
            late, between = decoder.back(
                last, _zero_gradients(decoder.final), decoder_gradients, wanted
            )
            early, _ = encoder.back(upstream[:, :, :source], between, gradients[:split], wanted)
            return None if early is None or late is None else np.concatenate([early, late], axis=2)

        return np.concatenate([encoder.outputs, decoder.outputs], axis=2), vjp

    both = [
        weight._replace(name=f'{side}_{weight.name}')
        for side in ('encoder', 'decoder')
        for weight in half
    ]
    return _layer(f'{cell.name}_pair', (source + steps, units), forward, tuple(both), cell)


def _run(
    cell: Cell, weights: Views, samples: Floats, start: Views, present: Present
) -> _Run | CompiledRecurrence:
    """Run *cell* over a batch, with a compiled kernel if it has one and the weights are float32."""
    stacked = samples.size and len(weights[0]) == len(samples)  # the kernels do not broadcast
    if stacked and weights[0].dtype == np.float32:
        compiled = _find_kernel(cell, units=start[0].shape[1])
        if compiled is not None:
            from bosphorus.simulator.learning.models.kernels.recurrence import CompiledRecurrence

            return CompiledRecurrence(compiled, weights, samples, start, present)
    return _Run(cell, weights, samples, start, present)


def _find_kernel(cell: Cell, units: int) -> CompiledCell | None:
    """Return the compiled form of a built-in cell, unless the layer is too small to need it."""
    if not isinstance(cell.unroll, Recorded):
        return None
    constructor, options = cell.unroll.constructor, cell.unroll.options
    if is_jit_disabled() or units < MIN_COMPILED_UNITS.get(constructor, inf):
        return None
    if constructor == 'lstm_cell':
        from bosphorus.simulator.learning.models.kernels.lstm import compiled_lstm

        return compiled_lstm()
    if constructor == 'gru_cell':
        from bosphorus.simulator.learning.models.kernels.gru import compiled_gru

        return compiled_gru(options['form'])
    from bosphorus.simulator.learning.models.kernels.rnn import compiled_rnn

    return compiled_rnn(options['activation'])


class _Run:
    """One forward and backward pass of a recurrent cell over a batch, computed with NumPy."""

    def __init__(self, cell: Cell, weights: Views, samples: Floats, start: Views, present: Present):
        matrix, bias = weights[:2]
        self._matrix = matrix
        # steps first, the batch last
        self._inputs = np.ascontiguousarray(samples.transpose(0, 2, 3, 1))
        incoming = np.matmul(matrix.swapaxes(1, 2)[:, None], self._inputs)
        incoming += bias[:, None, :, None]
        unrolled: Unrolled = cell.unroll(incoming, weights[2:], start, present)
        self.outputs: Floats = unrolled.states.transpose(0, 3, 1, 2)
        self.final = unrolled.final
        self._back = unrolled.back

    def back(
        self, upstream: Floats, final: Views, gradients: Views, wanted: bool
    ) -> tuple[Floats | None, list[Floats]]:
        """Backpropagate through time and return the input and initial-state gradients.

        The input gradient is None if *wanted* is false.
        """
        above = np.ascontiguousarray(upstream.transpose(0, 2, 3, 1))
        slopes, start = self._back(above, final, gradients[2:])
        seen = merge_time_batch(slopes)
        matmul_transposed(merge_time_batch(self._inputs), seen, gradients[0])
        gradients[1][...] = seen.sum(axis=2)
        if not wanted:
            return None, start
        return np.matmul(self._matrix[:, None], slopes).transpose(0, 3, 1, 2), start


def _weights(cell: Cell, inputs: int, units: int, draw: Draw) -> tuple[Weight, ...]:
    width = cell.gates * units
    matrix = Weight('input', (inputs, width), draw)
    bias = Weight('bias', (width,), lambda rng, shape: cell.bias(units))
    return (matrix, bias, *cell.weights(units))


def _layer(
    name: str, outputs: tuple[int, int], forward: Forward, weights: tuple[Weight, ...], cell: Cell
) -> Layer:
    steps, units = outputs
    inputs, width = weights[0].shape
    flops = steps * (2.0 * (inputs + units) * width + cell.flops * units)
    # only the gates are stored for the backward pass
    return Layer(name, outputs, forward, weights, flops, scratch=steps * width)


def _zero_states(cell: Cell, samples: Floats, units: int) -> list[Floats]:
    shape = (len(samples), units, samples.shape[1])
    return [np.zeros(shape, samples.dtype) for _ in range(cell.remembers)]


def _zero_gradients(final: Views) -> list[Floats]:
    return [np.zeros_like(state) for state in final]


def _time_major_mask(present: Present) -> Present:
    return None if present is None else present.transpose(0, 2, 1)[:, :, None]
