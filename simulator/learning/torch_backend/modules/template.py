"""Turn what a model factory returns into a module that the simulator owns."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import ExitStack, nullcontext
from dataclasses import replace
from typing import Any, NamedTuple

from simulator.errors import DataError
from simulator.learning.task import NONE
from simulator.learning.torch_backend.modules.copying import CopyError, copy_module, independent_of
from simulator.learning.torch_backend.modules.inputs import InputFormat

__all__ = ['Template', 'make_template']


class Template(NamedTuple):
    """A float32 module on the CPU whose lazy layers are initialized.

    Attributes
    ----------
    module : torch.nn.Module
    inputs : InputFormat
        The format in which it accepts samples.
    outputs : object
        Its outputs for two random samples.
    is_copy : bool
        False if the factory's module cannot be copied, and is used directly.
    """

    module: Any
    inputs: InputFormat
    outputs: Any
    is_copy: bool


def make_template(module: Any, formats: list[InputFormat], rebuild: Callable[[], Any]) -> Template:
    """Copy *module*, and find the first of the input *formats* that it accepts.

    *rebuild* calls the module's factory again.

    Raises
    ------
    DataError
        If the module cannot be copied and its factory does not create a new one.
    """
    try:
        return _first_accepted(lambda: copy_module(module), formats, module)
    except CopyError as error:
        if {*map(id, module.parameters())} & {*map(id, rebuild().parameters())}:
            raise DataError(
                f'torch: The module cannot be trained without modifying it, because {error}. '
                'Pass a function that constructs a new module.'
            ) from None
    return _first_accepted(lambda: module, formats, None)


def _first_accepted(
    fresh: Callable[[], Any], formats: list[InputFormat], original: Any
) -> Template:
    import torch

    failures: list[tuple[tuple[int, ...], Exception]] = []
    for inputs in formats:
        module = fresh().cpu().float().eval()
        batch = inputs.sample(2)
        try:
            with ExitStack() as stack, torch.no_grad():
                stack.enter_context(nullcontext() if original is None else independent_of(original))
                if inputs is not formats[-1] and original is not None:
                    _guard_lazy_convolutions(stack, module, batch)
                outputs = module(batch)
                accepted = _with_accepted_padding(module, inputs, batch)
                return Template(module, accepted, outputs, original is not None)
        except CopyError:
            raise
        except Exception as error:  # noqa: BLE001 - the user's code can raise anything
            failures.append((tuple(batch.shape), error))
    (shape, first), *others = failures
    for other_shape, other in others:
        first.add_note(
            f'The inputs had shape {shape}. With channels first, {other_shape}, the module fails '
            f'too: {other}'
        )
    raise first


def _with_accepted_padding(module: Any, inputs: InputFormat, batch: Any) -> InputFormat:
    """Replace the padding token for a module that fails on it, as `nn.Embedding` does."""
    import torch

    if not inputs.task.tokens or inputs.padding != NONE or batch.shape[-1] < 2:
        return inputs
    padded = batch.clone()
    padded[-1, ..., -1] = NONE
    try:
        module(padded)
    except Exception:  # noqa: BLE001 - the user's code can raise anything
        tables = [layer for layer in module.modules() if isinstance(layer, torch.nn.Embedding)]
        declared = (table.padding_idx for table in tables if table.padding_idx is not None)
        return replace(inputs, padding=next(declared, 0))
    return inputs


def _guard_lazy_convolutions(stack: ExitStack, module: Any, images: Any) -> None:
    """Keep a `LazyConv2d` from taking the rows of channels-last images for channels."""
    import torch

    def reject(_: Any, arguments: tuple[Any, ...]) -> None:
        is_image = images.ndim == 3 or images.shape[-1] < images.shape[1]
        if is_image and arguments[0].shape == images.shape:
            raise ValueError('`LazyConv2d` expects channels first.')

    for layer in module.modules():
        if isinstance(layer, torch.nn.LazyConv2d):
            stack.enter_context(layer.register_forward_pre_hook(reject, prepend=True))
