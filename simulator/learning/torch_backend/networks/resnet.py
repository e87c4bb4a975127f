"""The PyTorch module behind `resnet20` and `resnet18`. Importing this file imports PyTorch."""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

from bosphorus.simulator.host.devices import import_torch

nn = import_torch().nn
_Module: Any = nn.Module

GROUPS = 2
_NORM_LAYERS = {'batch': nn.BatchNorm2d, 'group': partial(nn.GroupNorm, GROUPS)}


class PaddedShortcut(_Module):  # type: ignore[misc]
    """The shortcut without parameters: every second pixel, between channels of zeros."""

    def forward(self, images: Any) -> Any:
        """Halve the height and width, and double the channels."""
        added = images.shape[1] // 2
        return nn.functional.pad(images[..., ::2, ::2], (0, 0, 0, 0, added, added))


class BasicBlock(_Module):  # type: ignore[misc]
    """Two 3x3 convolutions and a shortcut. A block that adds channels has stride 2."""

    def __init__(self, inputs: int, outputs: int, norm: Callable[[int], Any], *, projects: bool):
        super().__init__()
        stride = 1 if inputs == outputs else 2
        self.conv1 = nn.Conv2d(inputs, outputs, 3, stride, padding=1, bias=False)
        self.bn1 = norm(outputs)
        self.conv2 = nn.Conv2d(outputs, outputs, 3, padding=1, bias=False)
        self.bn2 = norm(outputs)
        if stride == 1:
            self.downsample = nn.Identity()
        elif projects:
            projection = nn.Conv2d(inputs, outputs, 1, stride, bias=False)
            self.downsample = nn.Sequential(projection, norm(outputs))
        else:
            self.downsample = PaddedShortcut()

    def forward(self, images: Any) -> Any:
        """Add the residual to the shortcut."""
        hidden = self.bn1(self.conv1(images)).relu()
        return (self.bn2(self.conv2(hidden)) + self.downsample(images)).relu()


class ChannelsFirst(_Module):  # type: ignore[misc]
    """Converts gray or channels-last images to the layout of a convolution."""

    def forward(self, images: Any) -> Any:
        """Return a batch of shape (N, C, H, W)."""
        return images[:, None] if images.ndim == 3 else images.movedim(-1, 1).contiguous()


class GlobalMean(_Module):  # type: ignore[misc]
    """Global average pooling, whose gradient is deterministic on a GPU too."""

    def forward(self, images: Any) -> Any:
        """Return the mean of each channel."""
        return images.mean(dim=(2, 3))


def build_resnet(
    channels: int,
    outputs: int,
    *,
    is_channels_first: bool,
    blocks: Sequence[int],
    width: int,
    norm: str,
    is_original: bool,
) -> Any:
    """Return a ResNet with *blocks* per stage, and torchvision's parameter names.

    The paper's CIFAR network, which *is_original* selects, has padded shortcuts and He
    initialization. The other form has projections and PyTorch's default initialization.
    """
    norm_layer = _NORM_LAYERS[norm]
    layers = OrderedDict(
        layout=nn.Identity() if is_channels_first else ChannelsFirst(),
        conv1=nn.Conv2d(channels, width, 3, padding=1, bias=False),
        bn1=norm_layer(width),
        relu=nn.ReLU(),
    )
    features = width
    for index, count in enumerate(blocks):
        layers[f'layer{index + 1}'] = stage = nn.Sequential()
        for _ in range(count):
            stage.append(BasicBlock(features, width << index, norm_layer, projects=not is_original))
            features = width << index
    layers.update(avgpool=GlobalMean(), fc=nn.Linear(features, outputs))
    module = nn.Sequential(layers)
    if is_original:
        for layer in module.modules():
            if isinstance(layer, nn.Conv2d | nn.Linear):
                nn.init.kaiming_normal_(layer.weight)
    return module
