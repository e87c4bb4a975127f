"""PyTorch versions of composite layers, and the translation from NumPy layers."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.learning.models.attention import Region
from bosphorus.simulator.learning.models.attention.blocks import Order
from bosphorus.simulator.learning.models.construction import Recorded
from bosphorus.simulator.learning.models.layer import Context, Layer, part, shares
from bosphorus.simulator.learning.torch_backend.basics.device import Tensor
from bosphorus.simulator.learning.torch_backend.networks import layers as plain
from bosphorus.simulator.learning.torch_backend.networks import sequences
from bosphorus.simulator.learning.torch_backend.networks.layers import Forward, Views


def translate_layer(layer: Layer) -> Forward:
    """Return the PyTorch forward function of a layer.

    Raises
    ------
    DataError
        If the layer has no PyTorch equivalent.
    """
    record = layer.forward
    if not isinstance(record, Recorded) or record.constructor not in EQUIVALENTS:
        raise DataError(
            f'backend: The `torch` backend does not support the layer `{layer.name}`. Set '
            '`backend: numpy`.'
        )
    return EQUIVALENTS[record.constructor](**record.options)


def sequence(*, layers: Sequence[Layer], **_: object) -> Forward:
    """Apply layers in sequence."""
    chain = list(zip(map(translate_layer, layers), shares(layers), strict=True))

    def forward(weights: Views, signal: Tensor, context: Context) -> Tensor:
        for function, share in chain:
            signal = function(weights[share.weights], signal, part(context, share))
        return signal

    return forward


def each_step(*, layer: Layer, **_: object) -> Forward:
    """Apply a layer to each time step independently."""
    inner = translate_layer(layer)

    def forward(weights: Views, inputs: Tensor, context: Context) -> Tensor:
        outputs = inner(weights, inputs.flatten(1, 2), Context(context.training))
        return outputs.unflatten(1, inputs.shape[1:3])

    return forward


def on_region(*, layer: Layer, region: Region, **_: object) -> Forward:
    """Apply a layer to a range of time steps only."""
    inner = translate_layer(layer)

    def forward(weights: Views, inputs: Tensor, context: Context) -> Tensor:
        before, inside, after = _cut(inputs, region)
        return _concat_steps(before, inner(weights, inside, Context(context.training)), after)

    return forward


def residual(*, layer: Layer, norm: Layer, order: Order, region: Region, **_: object) -> Forward:
    """Add a residual connection around a layer, with pre- or post-normalization."""
    inner, normed, split = translate_layer(layer), translate_layer(norm), len(layer.weights)
    visible = slice(0 if region.sees_source else region.first, region.last)

    def forward(weights: Views, inputs: Tensor, context: Context) -> Tensor:
        before, inside, after = _cut(inputs, region)
        norm_weights, rest = weights[split:], Context(context.training)
        normalized = normed(norm_weights, inside, rest) if order == 'before' else inside
        shown = _concat_steps(before[:, :, visible], normalized)
        present = None if context.present is None else context.present[:, :, visible]
        outputs = inside + inner(weights[:split], shown, context._replace(present=present))
        outputs = normed(norm_weights, outputs, rest) if order == 'after' else outputs
        return _concat_steps(before, outputs, after)

    return forward


def _cut(inputs: Tensor, region: Region) -> Sequence[Tensor]:
    cuts: Sequence[Tensor] = inputs.tensor_split([region.first, region.last], 2)
    return cuts


def _concat_steps(*parts: Tensor) -> Tensor:
    """Concatenate along the time axis, without a copy if only one part is non-empty."""
    import torch

    non_empty = [piece for piece in parts if piece.shape[2]]
    return non_empty[0] if len(non_empty) == 1 else torch.cat(non_empty, 2)


EQUIVALENTS: dict[str, Callable[..., Forward]] = {
    function.__name__: function
    for function in (
        plain.dense, plain.dense_without_bias,
        plain.activation, plain.convolution, plain.pool, plain.reshape,
        plain.embedding, plain.positional_encoding, plain.dropout, plain.batch_norm,
        plain.layer_norm, plain.channel_dropout,
        sequences.last_step, sequences.last_steps, sequences.repeat, sequences.average,
        sequences.windows, sequences.attention, sequences.cross_attention, sequences.recurrent,
        sequences.encoder_decoder, sequence, each_step, on_region, residual,
    )
}  # fmt: skip
"""The equivalents, by the name of the constructor in `bosphorus.simulator.learning.models`."""
