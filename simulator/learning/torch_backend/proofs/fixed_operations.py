"""Prove that a module runs the same operations in every pass, and keeps no state in Python."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from types import BuiltinFunctionType, FunctionType
from typing import Any

from bosphorus.simulator.learning.torch_backend.preparation.inspection import Behavior
from bosphorus.simulator.learning.torch_backend.preparation.template import Template
from bosphorus.simulator.learning.torch_backend.proofs.confinement import (
    Confinement,
    StandIn,
    unwrap,
)
from bosphorus.simulator.learning.torch_backend.proofs.screening import (
    check_environment,
    is_constant,
    is_default_loss,
    is_library_layer,
    original_function,
    require,
)
from bosphorus.simulator.learning.torch_backend.state.modes import start_training

_FUNCTIONS = 'flatten', 'relu', 'sigmoid', 'tanh', 'softmax', 'log_softmax'
_METHODS = *_FUNCTIONS, 'view', 'reshape', 'contiguous', 'permute', 'transpose', 'mean'


def has_fixed_operations(template: Template, behavior: Behavior) -> bool:
    """Return whether every pass runs the same operations, on the module's own tensors alone."""
    with suppress(Exception):  # code that gets stand-ins can fail in any way
        _check_run(template, behavior)
        check_environment()
        with template.scratch() as module:
            _Operations(module.eval()).confine()  # evaluation relies on it keeping no state too
            start_training(module)
            _Operations(module).confine()
        return True
    return False


def _check_run(template: Template, behavior: Behavior) -> None:
    from torch import nn

    require(template.inputs.step is None and template.is_copyable, 'it needs its own state')
    require(not (template.inputs.masks_padding or behavior.simulated_length), 'it reads its tokens')
    require(not (behavior.unused or behavior.writes_weights), 'it has special parameters')
    require(not any(layer.frozen for layer in behavior.layers), 'a parameter is frozen')
    losses = {nn.CrossEntropyLoss: nn.functional.cross_entropy, nn.NLLLoss: nn.functional.nll_loss}
    require(is_default_loss(template.loss, losses), 'it has a custom loss')


class _Sizes(StandIn):
    """A tensor's shape. Its length is unknown, so it can only be indexed."""

    def __getitem__(self, axis: Any) -> StandIn:
        require(type(axis) is int, 'it slices a shape')
        return object.__getattribute__(self, 'uses')['size']()  # type: ignore[no-any-return]


class _Operations:
    """Confines a module to PyTorch's layers and functions, whose results it cannot look into."""

    def __init__(self, module: Any):
        self._module = module
        # A function may write to a buffer, in a way that trial passes have not shown.
        self._parameters = {*map(id, module.parameters())}
        self._results: dict[int, StandIn] = {}

    def confine(self) -> None:
        """Raise an exception unless every call of the module does what this one does."""
        import torch

        functional = torch.nn.functional
        handlers: dict[Any, Callable[..., Any]] = {}
        for name, value in vars(functional).items():
            if type(value) in (FunctionType, BuiltinFunctionType) and not name.startswith('_'):
                with suppress(Exception):  # a patched or imported function stays out of reach
                    handlers[original_function(functional, name)] = self._compute
        for name in _FUNCTIONS:
            handlers[original_function(torch, name)] = self._compute
        for part in self._module.modules():
            require(not any(map(torch.is_tensor, vars(part).values())), 'a tensor stays on the CPU')
            # A container's own `forward` leads to the user's layers inside it.
            if is_library_layer(part) and type(part) is not torch.nn.Sequential:
                if _is_torch(part):
                    original_function(type(part), 'forward')
                handlers[type(part)] = self._call_layer
        self._check(Confinement(self._module, handlers).call(self._result()))

    def _call_layer(self, layer: Any, *arguments: Any, **options: Any) -> StandIn:
        require(all(map(is_library_layer, layer.modules())), "a layer holds the user's code")
        return self._compute(*arguments, **options)

    def _compute(self, *arguments: Any, **options: Any) -> StandIn:
        self._check([*arguments, *options.values()])
        return self._result()

    def _check(self, value: Any) -> None:
        """Require a constant, a result, or one of the module's parameters."""
        if type(value) in (list, tuple):
            for item in value:
                self._check(item)
        elif not (is_constant(value) or id(value) in self._results):
            require(id(unwrap(value)) in self._parameters, 'it passes on another object')

    def _result(self) -> StandIn:
        def read(name: str) -> StandIn:
            if name == 'shape':
                return _Sizes('a shape', size=self._result)
            require(name == 'size' or name in _METHODS, f'it uses `Tensor.{name}`')
            return StandIn(f'`Tensor.{name}`', call=self._compute)

        result = StandIn('a tensor', read=read)
        self._results[id(result)] = result
        return result


def _is_torch(layer: Any) -> bool:
    return str(type(layer).__module__).startswith('torch.')
