"""PyTorch versions of the attention, recurrent and other sequence layers.

The functions follow the conventions of the `layers` module.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TypeAlias

from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.learning.models.activations import ActivationName
from bosphorus.simulator.learning.models.construction import Recorded
from bosphorus.simulator.learning.models.layer import Context
from bosphorus.simulator.learning.models.recurrent import Cell
from bosphorus.simulator.learning.torch_backend.basics.device import Tensor
from bosphorus.simulator.learning.torch_backend.networks.layers import (
    Forward,
    Views,
    batched_linear,
    curve,
)

States: TypeAlias = Sequence[Tensor]
Step = Callable[[Tensor, States, Views], States]
"""Maps the projected inputs (W, B, gates * H), the states and the weights to the new states."""


def last_step(**_: object) -> Forward:
    """Keep only the last time step."""
    return lambda weights, inputs, context: inputs[:, :, -1]


def last_steps(*, source: int, **_: object) -> Forward:
    """Drop the time steps of the source sequence and keep those of the target."""
    return lambda weights, inputs, context: inputs[:, :, source:]


def repeat(*, steps: int, **_: object) -> Forward:
    """Repeat a vector for each time step."""
    return lambda weights, inputs, context: inputs[:, :, None].expand(-1, -1, steps, -1)


def average(**_: object) -> Forward:
    """Average over the time steps that are not padding."""

    def forward(weights: Views, inputs: Tensor, context: Context) -> Tensor:
        if context.present is None:
            return inputs.mean(2)
        is_present = context.present[..., None]
        return (inputs * is_present).sum(2) / is_present.sum(2).clamp(min=1)

    return forward


def windows(*, size: int, **_: object) -> Forward:
    """Concatenate each time step with its predecessors in a sliding window."""
    from torch.nn import functional

    def forward(weights: Views, inputs: Tensor, context: Context) -> Tensor:
        padded = functional.pad(inputs, (0, 0, size - 1, 0))
        return padded.unfold(2, size, 1).transpose(3, 4).flatten(3)

    return forward


def attention(*, heads: int, causal: bool, **_: object) -> Forward:
    """Apply multi-head self-attention, optionally causal."""

    def forward(weights: Views, inputs: Tensor, context: Context) -> Tensor:
        inner = batched_linear(weights, inputs).unflatten(3, (3, heads, -1))
        return batched_linear(
            weights[2:], _attend(*inner.unbind(3), present=context.present, causal=causal)
        )

    return forward


def cross_attention(*, source: int, heads: int, **_: object) -> Forward:
    """Apply cross-attention from the target steps to the source."""

    def forward(weights: Views, inputs: Tensor, context: Context) -> Tensor:
        queries = batched_linear(weights, inputs[:, :, source:]).unflatten(3, (heads, -1))
        pairs = batched_linear(weights[2:], inputs[:, :, :source]).unflatten(3, (2, heads, -1))
        present = None if context.present is None else context.present[:, :, :source]
        return batched_linear(weights[4:], _attend(queries, *pairs.unbind(3), present=present))

    return forward


def _attend(
    queries: Tensor, keys: Tensor, values: Tensor, *, present: Tensor | None, causal: bool = False
) -> Tensor:
    """Apply scaled dot-product attention and concatenate the heads.

    The queries, keys and values have shape (W, B, steps, heads, units).
    """
    from torch.nn import functional

    mask = None
    if present is not None:  # a mask for all heads, (W * B, 1, queries, keys)
        mask = present.flatten(0, 1)[:, None, None]
        mask = mask.expand(-1, -1, queries.shape[2], -1)
        mask = mask.tril() if causal else mask
    attended = functional.scaled_dot_product_attention(
        *(tensor.flatten(0, 1).transpose(1, 2) for tensor in (queries, keys, values)),
        attn_mask=mask,
        is_causal=causal and mask is None,
    )
    return attended.transpose(1, 2).flatten(2).unflatten(0, queries.shape[:2])


def recurrent(*, cell: Cell, units: int, **_: object) -> Forward:
    """Apply a recurrent cell, and return its hidden state at each time step."""
    step = _step(cell)

    def forward(weights: Views, inputs: Tensor, context: Context) -> Tensor:
        start = _zero_states(cell, inputs, units)
        return _unroll(step, weights, inputs, start, context.present)[0]

    return forward


def encoder_decoder(*, cell: Cell, source: int, units: int, **_: object) -> Forward:
    """Apply a recurrent encoder to the source, then a decoder that starts from its final state."""
    import torch

    step = _step(cell)

    def forward(weights: Views, inputs: Tensor, context: Context) -> Tensor:
        split = len(weights) // 2
        present: Tensor = context.present
        early, late = (None, None) if present is None else present.tensor_split([source], 2)
        read, target = inputs.tensor_split([source], 2)
        start = _zero_states(cell, inputs, units)
        first, encoder_states = _unroll(step, weights[:split], read, start, early)
        second, _ = _unroll(step, weights[split:], target, encoder_states, late)
        return torch.cat([first, second], 2)

    return forward


def _zero_states(cell: Cell, inputs: Tensor, units: int) -> States:
    return [inputs.new_zeros(*inputs.shape[:2], units)] * cell.remembers


def _unroll(
    step: Step, weights: Views, inputs: Tensor, states: States, present: Tensor | None
) -> tuple[Tensor, States]:
    """Unroll a cell over time, and return the hidden state at each step and the final states."""
    import torch

    outputs = []
    for time, sums in enumerate(batched_linear(weights, inputs).unbind(2)):
        new = step(sums, states, weights[2:])
        if present is not None:
            is_present = present[:, :, time, None]
            new = [
                after.where(is_present, before) for after, before in zip(new, states, strict=True)
            ]
        states = new
        outputs.append(states[0])
    return torch.stack(outputs, 2), states


def _step(cell: Cell) -> Step:
    record = cell.unroll
    if not isinstance(record, Recorded) or record.constructor not in CELLS:
        raise DataError(
            f'backend: The `torch` backend does not support the cell `{cell.name}`. Set '
            '`backend: numpy`.'
        )
    return CELLS[record.constructor](**record.options)


def rnn_cell(*, activation: ActivationName, **_: object) -> Step:
    """Return the step function of an Elman RNN cell."""
    activated = curve(activation)
    return lambda sums, states, weights: [activated(sums.baddbmm(states[0], weights[0]))]


def lstm_cell(**_: object) -> Step:
    """Return the step function of an LSTM cell."""

    def step(sums: Tensor, states: States, weights: Views) -> States:
        before, memory = states
        gates = sums.baddbmm(before, weights[0])
        units = memory.shape[-1]
        input_gate, forget, output_gate = gates[..., : 3 * units].sigmoid().chunk(3, -1)
        memory = forget * memory + input_gate * gates[..., 3 * units :].tanh()
        return [output_gate * memory.tanh(), memory]

    return step


def gru_cell(*, form: str, **_: object) -> Step:
    """Return the step function of a GRU cell."""

    def step(sums: Tensor, states: States, weights: Views) -> States:
        [before] = states
        units, matrix = before.shape[-1], weights[0]
        gates = sums[..., : 2 * units].baddbmm(before, matrix[..., : 2 * units])
        forget, reset = gates.sigmoid().chunk(2, -1)
        candidate, proposing = sums[..., 2 * units :], matrix[..., 2 * units :]
        if form == 'coupled':
            candidate = candidate.baddbmm(reset * before, proposing).tanh()
        else:
            met = weights[1][:, None].baddbmm(before, proposing)
            candidate = (candidate + reset * met).tanh()
        return [candidate + forget * (before - candidate)]

    return step


CELLS: dict[str, Callable[..., Step]] = {
    function.__name__: function for function in (rnn_cell, lstm_cell, gru_cell)
}
"""The cells, by the name of their constructor."""
