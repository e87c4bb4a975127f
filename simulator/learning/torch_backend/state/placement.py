"""Let code that was written for one device run on another.

A loss may hold tensors on the CPU, and a step may name a GPU although trial passes use the CPU.
The user's objects are shared with their program, so they stay where they are. Instead, an operation
that fails on tensors from two devices is repeated on copies.
"""

from __future__ import annotations

import math
import threading
from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext
from functools import cache
from typing import Any

from bosphorus.simulator.diagnostics.device_errors import is_out_of_gpu_memory
from bosphorus.simulator.host.devices import names_accelerator, resolve_device
from bosphorus.simulator.host.torch_internals import (
    replace_values,
    storage_id,
    tree_leaves,
    tree_map,
    updates_each,
)
from bosphorus.simulator.learning.torch_backend.basics.device import Device, Tensor
from bosphorus.simulator.learning.torch_backend.state.references import reachable

_AUGMENTED = ('add', 'sub', 'mul', 'div', 'truediv', 'floordiv', 'mod', 'pow', 'and', 'or', 'xor')
_WRITING_OPERATORS = {'__setitem__', *(f'__i{name}__' for name in _AUGMENTED)}
_UPDATING_STATISTICS = ('batch_norm', 'instance_norm')
_OF_PROBABILITIES = frozenset({'binary_cross_entropy', 'bernoulli', 'multinomial'})
_CONVERSIONS = ('numpy', '__array__')


class _Rules(threading.local):
    """What the innermost block of a thread has asked for. PyTorch's modes are per thread too."""

    place: Any = None
    converts = False


_RULES = _Rules()


def computing_on(device: Device, *, converts: bool = False) -> AbstractContextManager[None]:
    """Copy the operands that are not on a GPU *device* to it, in a `with` block.

    With *converts*, its tensors can also become NumPy arrays. Such an array is a copy, so training
    must not allow it: writing to it would have no effect.
    """
    return _mixing(device.place, converts) if device.is_gpu else nullcontext()


@contextmanager
def trial_on_cpu() -> Iterator[None]:
    """Copy the operands that the user's code has put on the run's GPU back, in a `with` block."""
    with _mixing('cpu', False) if names_accelerator(resolve_device()) else nullcontext():
        yield


def move_module(module: Any, place: Any, holders: Any = None) -> Any:
    """Like `module.to`, but keep its tensors' identity, and move their views, also in *holders*.

    A loss that holds a buffer would otherwise keep reading the old buffer, which is not updated.
    """
    import torch

    target = torch.empty(0, device=place).device  # with its index
    groups = defaultdict[Any, dict[int, Tensor]](dict)
    for tensor in (*module.parameters(), *module.buffers()):
        if tensor.device != target and not torch.nn.parameter.is_lazy(tensor):
            groups[storage_id(tensor), tensor.dtype][id(tensor)] = tensor
    for value in reachable((module, holders), ()) if groups else ():
        is_plain = type(value) is torch.Tensor and value.is_leaf
        if is_plain and (key := (storage_id(value), value.dtype)) in groups:
            groups[key][id(value)] = value
    for (storage, _), tensors in groups.items():
        if storage:  # `module.to` moves sparse tensors and subclasses
            _move_views([*tensors.values()], target)
    return module.to(place)


def _move_views(tensors: Sequence[Tensor], place: Any) -> None:
    """Move tensors that share their memory, and keep them sharing it."""
    first = tensors[0].data
    if len(tensors) == 1:
        moved = [first.to(place)]
    else:
        size = first.untyped_storage().nbytes() // first.element_size()
        memory = first.as_strided((size,), (1,), 0).to(place)
        moved = [memory.as_strided(t.shape, t.stride(), t.storage_offset()) for t in tensors]
    for tensor, values in zip(tensors, moved, strict=True):
        replace_values(tensor, values)


@contextmanager
def _mixing(place: Any, converts: bool) -> Iterator[None]:
    outer = _RULES.place, _RULES.converts
    with _mode_class()() if _RULES.place is None else nullcontext():
        _RULES.place, _RULES.converts = place, converts
        try:
            yield
        finally:
            _RULES.place, _RULES.converts = outer


@cache
def _mode_class() -> Any:
    import torch

    base: Any = torch.overrides.TorchFunctionMode

    class Mixing(base):  # type: ignore[misc]
        def __torch_function__(
            self, function: Any, _: Any, arguments: Any = (), options: Any = None
        ) -> Any:
            options = options or {}
            name = getattr(function, '__name__', '')
            if _RULES.converts and name in _CONVERSIONS:
                return function(arguments[0].cpu(), *arguments[1:], **options)
            if name in _OF_PROBABILITIES:
                _raise_as_on_cpu(function, arguments, options)
            if updates_each(name) and _has_mixed_lists(arguments):
                return _call_per_item(function, arguments, options)
            return _call(function, arguments, options)

    return Mixing


def _call(function: Any, arguments: Any, options: dict[str, Any]) -> Any:
    # It is tried as written first, because some operations need an operand on the CPU.
    try:
        return function(*arguments, **options)
    except RuntimeError as error:
        if is_out_of_gpu_memory(error) or not _is_mixed(function, arguments, options):
            raise
    return _call_on_one_device(function, arguments, options)


def _raise_as_on_cpu(function: Any, arguments: Any, options: dict[str, Any]) -> None:
    """Let the CPU reject invalid probabilities, such as those of a diverged run.

    CUDA checks them with an assertion, after which the process cannot use the GPU again.
    """
    name = function.__name__
    checked = _tensors_in((arguments, options))[: 2 if name == 'binary_cross_entropy' else 1]
    limit = math.inf if name == 'multinomial' else 1  # it takes any finite weights
    are_valid = (x.is_cpu or (x.isfinite() & (x >= 0) & (x <= limit)).all() for x in checked)
    if not all(are_valid):
        to_cpu = lambda value: value.detach().cpu() if hasattr(value, 'is_cpu') else value
        arguments, options = tree_map(to_cpu, (arguments, options))
        function(*arguments, **options)


def _has_mixed_lists(arguments: Any) -> bool:
    lists = [value for value in arguments if isinstance(value, list | tuple)]
    return len({item.device for items in lists for item in items if hasattr(item, 'is_cpu')}) > 1


def _call_per_item(function: Any, arguments: Any, options: dict[str, Any]) -> Any:
    """Update each tensor of a list alone. Repeating the whole call would update some twice."""

    def select(value: Any, index: int) -> Any:
        is_per_item = isinstance(value, list | tuple) or getattr(value, 'ndim', 0) == 1
        return value[index : index + 1] if is_per_item else value

    for index in range(len(arguments[0])):
        selected = {name: select(value, index) for name, value in options.items()}
        _call(function, [select(value, index) for value in arguments], selected)
    return arguments[0]


def _tensors_in(values: Any) -> list[Tensor]:
    import torch

    return [value for value in tree_leaves(values) if isinstance(value, torch.Tensor)]


def _is_mixed(function: Any, arguments: Any, options: dict[str, Any]) -> bool:
    """Return whether copies of the operands can mend a failed call."""
    # A backward pass has accumulated some gradients already, and an attribute needs the original.
    if getattr(function, '__name__', '') in ('backward', 'grad', '__set__'):
        return False
    return len({tensor.device for tensor in _tensors_in((arguments, options))}) > 1


def _call_on_one_device(function: Any, arguments: Any, options: dict[str, Any]) -> Any:
    """Call *function* with copies of the operands that are elsewhere, and keep its writes."""
    import torch

    name = getattr(function, '__name__', '')
    is_in_place = name in _WRITING_OPERATORS or (name.endswith('_') and not name.endswith('__'))
    written = _tensors_in(arguments[:1] if is_in_place else options.get('out'))
    place = written[0].device if written else _RULES.place
    copies: list[tuple[Tensor, Tensor]] = []

    def move(tensor: Any) -> Any:
        if not isinstance(tensor, torch.Tensor):
            return tensor
        if (copy := tensor.to(place)) is not tensor:
            copies.append((tensor, copy))
        return copy

    moved_arguments, moved_options = tree_map(move, (arguments, options))
    result = function(*moved_arguments, **moved_options)
    for tensor, copy in copies:
        is_statistic = name in _UPDATING_STATISTICS and tensor.ndim == 1
        if (is_statistic and not tensor.requires_grad) or any(tensor is item for item in written):
            tensor.data.copy_(copy.detach())
    return result
