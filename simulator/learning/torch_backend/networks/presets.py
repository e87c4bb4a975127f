"""Built-in models that are PyTorch modules."""

from __future__ import annotations

from functools import partial
from typing import Annotated, Any, Literal

from annotated_types import Ge, Le, MultipleOf

from bosphorus.simulator.diagnostics.device_errors import is_out_of_host_memory
from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.host.memory import refuse_above, total_memory
from bosphorus.simulator.learning.models import Model
from bosphorus.simulator.learning.task import (
    ModelSizeError,
    Task,
    check_input_type,
    check_non_sequential,
    looks_channels_first,
)
from bosphorus.simulator.registry.learning import ModelProperties
from bosphorus.simulator.units import format_bytes

Norm = Literal['batch', 'group']
Width = Annotated[int, Ge(2), Le(512), MultipleOf(2)]


@ModelProperties(needs_torch=True)
def resnet20(task: Task, *, norm: Norm = 'batch', width: Width = 16) -> Model:
    """ResNet-20 for small images, with 269,722 parameters on CIFAR-10. Requires PyTorch.

    It has three stages of three blocks, shortcuts without parameters, and He initialization.

    Parameters
    ----------
    norm : str
        Batch normalization, or group normalization with 2 groups.
    width : int
        Channels of the first stage, an even number. Each later stage doubles them.

    References
    ----------
    .. [1] He, Zhang, Ren & Sun, "Deep Residual Learning for Image Recognition", CVPR 2016.
    """
    return _resnet('resnet20', task, blocks=(3, 3, 3), width=width, norm=norm, is_original=True)


@ModelProperties(needs_torch=True)
def resnet18(task: Task, *, norm: Norm = 'batch', width: Width = 64) -> Model:
    """ResNet-18 for small images, with 11,173,962 parameters on CIFAR-10. Requires PyTorch.

    It has four stages of two blocks, projection shortcuts, and PyTorch's default initialization.
    Unlike the ImageNet form, it starts with a 3x3 convolution of stride 1 and no max pooling.

    Parameters
    ----------
    norm : str
        Batch normalization, or group normalization with 2 groups.
    width : int
        Channels of the first stage, an even number. Each later stage doubles them.

    References
    ----------
    .. [1] He, Zhang, Ren & Sun, "Deep Residual Learning for Image Recognition", CVPR 2016.
    """
    return _resnet('resnet18', task, blocks=(2, 2, 2, 2), width=width, norm=norm, is_original=False)


def _resnet(name: str, task: Task, **architecture: Any) -> Model:
    check_non_sequential(name, task)
    check_input_type(name, task)
    shape = task.inputs
    if len(shape) not in (2, 3):
        raise DataError(f'{name}: Expected images, found samples of shape {shape}. Use `mlp`.')
    from bosphorus.simulator.learning.torch_backend.model import build_plugin_model
    from bosphorus.simulator.learning.torch_backend.networks.resnet import build_resnet

    # A user's `Dataset` can have more channels than a color image, but has fewer than columns.
    is_first = len(shape) == 3 and (looks_channels_first(shape) or shape[0] < shape[1] == shape[2])
    channels = 1 if len(shape) == 2 else shape[0 if is_first else 2]
    build = partial(build_resnet, channels, task.outputs, is_channels_first=is_first)
    size = _convolution_bytes(architecture['blocks'], architecture['width'])
    try:
        refuse_above(2 * size, name)  # even a run without training has the module and its vector
        model: Model = build_plugin_model(partial(build, **architecture), task)
    except (MemoryError, RuntimeError) as error:
        if not is_out_of_host_memory(error):
            raise
        raise ModelSizeError(
            f'{name}: Not enough memory for `width: {architecture["width"]}`. A run holds several '
            f'copies of about {format_bytes(size)} each, and may use '
            f'{format_bytes(total_memory())} on this machine. Halve `width` for a quarter of that '
            'size.'
        ) from None
    return model


def _convolution_bytes(blocks: tuple[int, ...], width: int) -> float:
    """Return a lower bound on the weights' size. A stage begins with half as many channels."""
    return 4 * sum(
        9 * (width << stage) ** 2 * (2 * count - 0.5) for stage, count in enumerate(blocks)
    )
