"""Copy a module without duplicating its frozen parameters."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from types import BuiltinFunctionType, FunctionType
from typing import Any
from weakref import WeakValueDictionary

from bosphorus.simulator.host.torch_internals import GRADIENT_HOOKS, MODULE_HOOKS, storage_id
from bosphorus.simulator.learning.torch_backend.basics.device import Tensor
from bosphorus.simulator.learning.torch_backend.basics.tensors import (
    ROLE,
    are_equal,
    copy_values,
    is_trainable,
    sparse_tensors,
)
from bosphorus.simulator.learning.torch_backend.lightning.trainer import reattach_trainer
from bosphorus.simulator.learning.torch_backend.state.references import (
    deepcopy_with_loss,
    refers_to,
)

_PRIVATE: WeakValueDictionary[int, Tensor] = WeakValueDictionary()
"""The one copy of each of the user's frozen tensors that all templates share, by its address."""


class CopyError(Exception):
    """Raised for a module that has no independent copy."""


def copy_module(module: Any, shared: Iterable[Any] = ()) -> Any:
    """Return a deep copy of *module*, with the hooks and flags of its parameters.

    The objects in *shared* are not copied either.

    Raises
    ------
    CopyError
        If the module holds an object that cannot be copied.
    """
    return copy_with_loss(module, None, shared)[0]


def copy_with_loss(module: Any, loss: Any, shared: Iterable[Any] = ()) -> tuple[Any, Any]:
    """Like `copy_module`, and also copy a loss that holds the module, such as its bound method."""
    import torch

    memo: dict[int, Any] = {
        id(parameter): torch.nn.Parameter(_frozen_values(parameter), requires_grad=False)
        for parameter in module.parameters()
        if not is_trainable(parameter) and type(parameter) is torch.nn.Parameter
    }
    for buffer in module.buffers():
        if torch.nn.parameter.is_lazy(buffer):  # `deepcopy` supports only lazy parameters
            memo[id(buffer)] = type(buffer)(device=buffer.device, dtype=buffer.dtype)
    for submodule in module.modules():  # such as the weight that `weight_norm` has computed
        for value in vars(submodule).values():
            if isinstance(value, torch.Tensor) and not value.is_leaf:
                memo[id(value)] = value.detach().clone()
    for tensor in sparse_tensors(module).values():  # `deepcopy` supports only the COO layout
        memo[id(tensor)] = tensor.detach().clone()
    memo |= {id(value): value for value in shared}
    try:
        copies = deepcopy_with_loss(module, loss, memo)
    except Exception as error:  # third-party objects can raise anything
        raise CopyError(f'`copy.deepcopy` fails ({error})') from error
    for parameter in module.parameters():
        if type(parameter) is torch.nn.Parameter and id(parameter) in memo:
            _copy_flags_and_hooks(parameter, memo[id(parameter)], module)
    reattach_trainer(copies[0])
    return copies


def _copy_flags_and_hooks(parameter: Tensor, copy: Tensor, module: Any) -> None:
    copy.__dict__.update(vars(parameter))  # such as `no_weight_decay`
    for method, hook in gradient_hooks(parameter):
        if not refers_to(hook, module):
            getattr(copy, method)(hook)


def _frozen_values(parameter: Tensor) -> Tensor:
    return copy_values(parameter) if ROLE in vars(parameter) else parameter.detach()


def assign_roles(module: Any, *, is_builtin: bool) -> None:
    """Fix which parameters are trained, and move the frozen ones out of the user's memory."""
    import torch

    frozen_role = 'constant' if is_builtin else 'frozen'
    for parameter in module.parameters():
        role = vars(parameter)[ROLE] = 'trainable' if parameter.requires_grad else frozen_role
        if role == 'frozen' and type(parameter) is torch.nn.Parameter and storage_id(parameter):
            private = _PRIVATE.get(storage_id(parameter))
            if private is None or not are_equal(private, parameter):
                private = _PRIVATE[storage_id(parameter)] = parameter.detach().clone()
                setattr(private, ROLE, role)
            vars(parameter)['_bosphorus_source'] = private  # keeps it in `_PRIVATE`
            parameter.data = copy_values(private)


def is_stock_layer(layer: Any) -> bool:
    """Return whether a layer is PyTorch's, and has no hook or function of the user's."""
    attributes = vars(layer)
    # Such as the `activation` of a transformer's layer
    functions = filter(callable, attributes.values())
    return (
        type(layer).__module__.startswith('torch.nn.modules.')
        and not any(map(attributes.get, (*MODULE_HOOKS, 'max_norm')))
        and all(_is_torch_function(function) for function in functions)
    )


def _is_torch_function(function: Any) -> bool:
    # `functools.wraps` copies `__module__`, but not the globals.
    if type(function) is FunctionType:
        return str(function.__globals__.get('__name__')).startswith('torch.')
    return type(function) is BuiltinFunctionType and str(function.__module__).startswith('torch')


def lost_hooks(module: Any) -> tuple[str, ...]:
    """Name the parameters with a gradient hook that reads *module*, and that a copy thus lacks."""
    return tuple(
        name
        for name, parameter in module.named_parameters()
        if any(refers_to(hook, module) for _, hook in gradient_hooks(parameter))
    )


def gradient_hooks(parameter: Tensor) -> Iterator[tuple[str, Any]]:
    """Yield each hook of a parameter, after the name of the method that registers it."""
    for attribute, method in GRADIENT_HOOKS.items() if parameter.requires_grad else ():
        yield from ((method, hook) for hook in (getattr(parameter, attribute) or {}).values())


@contextmanager
def independent_of(original: Any) -> Iterator[None]:
    """Raise `CopyError` before an operation in the block uses a tensor of *original*.

    A copy still uses the original if it holds a lambda or a hook that refers to it.
    """
    names = {id(t): name for name, t in (*original.named_parameters(), *original.named_buffers())}

    def check(_: Any, tensors: list[Tensor]) -> None:
        if used := [names[id(tensor)] for tensor in tensors if id(tensor) in names]:
            raise CopyError(f'a lambda or hook in its copy still uses the original `{used[0]}`')

    with watching_tensors(check):
        yield


@contextmanager
def watching_tensors(watch: Callable[[Any, list[Tensor]], None]) -> Iterator[None]:
    """Call *watch* with the function and the tensor arguments before each PyTorch operation."""
    import torch

    base: Any = torch.overrides.TorchFunctionMode

    class Watcher(base):  # type: ignore[misc]
        def __torch_function__(
            self, function: Any, _: Any, arguments: Any = (), options: Any = None
        ) -> Any:
            values = [*arguments, *(options or {}).values()]
            values += [item for value in values if type(value) in (list, tuple) for item in value]
            watch(function, [value for value in values if isinstance(value, torch.Tensor)])
            return function(*arguments, **(options or {}))

    with Watcher():
        yield
