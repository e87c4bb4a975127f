"""Compute a module's convolutions in channels-last memory, where the CPU is faster that way."""

from __future__ import annotations

from statistics import median_low
from typing import Any

from bosphorus.simulator.learning.torch_backend.preparation.template import Template

VECTOR_CHANNELS = 16
"""The number of channels that fill a vector register. With fewer, channels-last is slower."""

TRANSPOSED_WEIGHTS = 1_000_000
"""Convolution weights above which reordering them in every step costs more than it saves."""


def favors_channels_last(template: Template) -> bool:
    """Return whether a module's convolutions work, and are faster, in channels-last memory."""
    import torch

    layers = [layer for layer in template.module.modules() if isinstance(layer, torch.nn.Conv2d)]
    if not layers or median_low(layer.out_channels for layer in layers) < VECTOR_CHANNELS:
        return False
    if sum(p.numel() for layer in layers for p in layer.parameters()) > TRANSPOSED_WEIGHTS:
        return False
    try:
        with template.scratch() as module, torch.enable_grad():
            use_channels_last(module)
            template.objective().of(module, template.inputs.trial()).backward()
    except RuntimeError:  # `view` requires the default layout
        return False
    return True


def use_channels_last(module: Any) -> None:
    """Make the convolutions of *module* compute in channels-last memory. Shapes are unchanged."""
    import torch

    def convert(_: Any, arguments: tuple[Any, ...]) -> Any:
        if not arguments or arguments[0].ndim != 4:
            return None
        return arguments[0].to(memory_format=torch.channels_last), *arguments[1:]

    for layer in module.modules():
        if isinstance(layer, torch.nn.Conv2d):
            layer.register_forward_pre_hook(convert)
