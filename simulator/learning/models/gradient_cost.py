"""The cost of a gradient, in forward passes."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from itertools import dropwhile
from typing import NamedTuple

from bosphorus.simulator.learning.models.model import Part

PASSES_PER_GRADIENT = 3.0  # the forward pass, and the gradients of the weights and of the inputs


class FixedFlops(NamedTuple):
    """The FLOPs per batch that do not grow with it, in a forward pass and in a whole gradient."""

    forward: float = 0.0
    gradient: float = 0.0


def passes_to_train(layers: Sequence[Part], trained: Collection[str]) -> float:
    """Return the cost in forward passes of a gradient with respect to the *trained* layers.

    The backward pass ends at the first trained layer, and skips the other layers' weight gradients.
    If all layers are trained, the cost is the conventional `PASSES_PER_GRADIENT`.
    """
    forward = sum(layer.flops for layer in layers)
    if not forward or all(layer.name in trained for layer in layers if layer.parameters):
        return PASSES_PER_GRADIENT
    first, *later = dropwhile(lambda layer: layer.name not in trained, layers)
    backward = first.flops + sum(
        layer.flops if layer.parameters and layer.name not in trained else 2 * layer.flops
        for layer in later
    )
    return 1 + backward / forward
