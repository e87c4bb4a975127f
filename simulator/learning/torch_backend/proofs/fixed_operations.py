"""Prove that a module runs the same operations in every pass, and keeps no state in Python.

Its `forward` runs in a `Confinement`, on opaque tensors and sizes. No value or size can then decide
a branch, so this call shows what every call does.
"""

from __future__ import annotations

import math
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from types import BuiltinFunctionType, FunctionType
from typing import Any

from bosphorus.simulator.host.seeding import generator_states
from bosphorus.simulator.learning.torch_backend.preparation.copying import is_stock_layer
from bosphorus.simulator.learning.torch_backend.preparation.inspection import Behavior
from bosphorus.simulator.learning.torch_backend.preparation.template import Template
from bosphorus.simulator.learning.torch_backend.proofs.confinement import (
    Confinement,
    StandIn,
    unwrap,
)
from bosphorus.simulator.learning.torch_backend.proofs.opaque import OPERATIONS, OpaquePass
from bosphorus.simulator.learning.torch_backend.proofs.screening import (
    NotProvenError,
    check_environment,
    is_constant,
    original_function,
    require,
)
from bosphorus.simulator.learning.torch_backend.state.modes import start_training

_CREATIONS = 'arange', 'eye', 'full', 'linspace', 'ones', 'rand', 'randn', 'zeros'
_NUMBER_FUNCTIONS = (
    *(float, int, min, max),
    *(math.sqrt, math.log, math.exp, math.pow, math.ceil, math.floor),
)
_CONTAINER_FUNCTIONS = list, tuple, reversed, sum


def find_obstacle(template: Template, behavior: Behavior) -> str:
    """Return '' if every pass runs the same operations, or else the words after "because"."""
    try:
        _check_run(template, behavior)
        check_environment()
        with template.scratch() as module:
            _check_passes(module.eval(), template, behavior)  # evaluation keeps no state either
            start_training(module)
            _check_passes(module, template, behavior)
    except NotProvenError as error:
        return str(error)
    except Exception:  # noqa: BLE001 - code that gets stand-ins can fail in any way
        return 'its `forward` does more than compute with tensors'
    return ''


def _check_run(template: Template, behavior: Behavior) -> None:
    inputs = template.inputs
    require(inputs.step is None, 'it has a custom step')
    require(template.is_copyable, 'workers cannot have independent copies of it')
    require(
        not (inputs.masks_padding or behavior.simulated_length), 'its passes follow the padding'
    )
    require(
        not (behavior.unused or behavior.writes_weights), 'a parameter is unused or overwritten'
    )
    require(_is_stock_loss(template.loss), 'it has a custom loss')


def _is_stock_loss(loss: Any) -> bool:
    """Return whether *loss* is None, or a loss of PyTorch with any options."""
    from torch import nn

    if isinstance(loss, nn.Module):
        original_function(type(loss), 'forward')
        return is_stock_layer(loss)
    if type(loss) is partial:
        return is_constant((*loss.args, *loss.keywords.values())) and _is_stock_loss(loss.func)
    return loss is None or any(loss is function for function in _functions_of(nn.functional))


def _check_passes(module: Any, template: Template, behavior: Behavior) -> None:
    """Confine one pass. If it has a split, confine another with more samples."""
    import torch

    def split_sizes(extra: int) -> list[tuple[int, int]]:
        batch = template.inputs.batch(template.inputs.trial(extra))
        computed, generators = OpaquePass(module, batch), generator_states()
        with torch.no_grad():
            computed.reveal(_TensorConfinement(module, computed).call(computed.hide(batch)))
        is_seeded = behavior.is_random or generator_states() == generators
        require(is_seeded, 'it samples only in evaluation')
        return computed.split_sizes

    # The code can count the parts of a split, which must therefore be the same for every batch.
    if sizes := split_sizes(0):
        extra = template.inputs.size + behavior.takes_any_batch
        require(split_sizes(extra) == sizes, 'it splits an axis that grows with the batch')


class _TensorConfinement(Confinement):
    """Also admits tensors, arithmetic on numbers, and functions that a module calls by name."""

    def __init__(self, module: Any, computed: OpaquePass):
        import torch

        self._torch, self._computed = torch, computed
        self._tensors = {*map(id, (*module.parameters(), *module.buffers()))}
        computing = [*_functions_of(torch.nn.functional), *_functions_of(torch, OPERATIONS)]
        handlers: dict[Any, Callable[..., Any]] = {
            **{function: partial(computed.compute, function) for function in computing},
            **{f: partial(computed.create, f) for f in _functions_of(torch, _CREATIONS)},
            **{f: partial(computed.compute_number, f) for f in _NUMBER_FUNCTIONS},
            len: computed.length,
            isinstance: _is_instance,
        }
        for part in module.modules():
            has_tensor = any(map(torch.is_tensor, vars(part).values()))
            require(not has_tensor, 'it holds a tensor that is neither a parameter nor a buffer')
            # A container's own `forward` leads to the user's layers inside it.
            if is_stock_layer(part) and type(part) is not torch.nn.Sequential:
                original_function(type(part), 'forward')
                handlers[type(part)] = self._call_layer
        super().__init__(module, handlers)
        self._libraries.add(id(math))

    def _call_layer(self, layer: Any, *arguments: Any, **options: Any) -> Any:
        require(all(map(is_stock_layer, layer.modules())), "a layer holds the user's code")
        return self._computed.call_layer(layer, *arguments, **options)

    def _confine(self, name: str, value: Any) -> Any:
        if id(value) in self._tensors:
            return self._computed.hide(value)
        if type(value) is self._torch.dtype:
            return value
        if any(value is kind for kind in (int, float)):
            return StandIn(f'`{name}`', call=self._handlers[id(value)], unwrap=lambda: value)
        return super()._confine(name, value)

    def _is_admitted(self, value: Any) -> bool:
        """Also admit types. Another metaclass could run any code in `isinstance`."""
        is_type = type(value) in (type, type(self._torch.Tensor), self._torch.dtype)
        return is_type or value is math.pi or value is math.inf or super()._is_admitted(value)

    def _globals_of(self, function: FunctionType) -> dict[str, Any]:
        namespace = super()._globals_of(function)
        for name, value in self._named_by(function):
            if any(value is builtin for builtin in _CONTAINER_FUNCTIONS):
                namespace[name] = value
            elif value is len or (name not in namespace and self._is_admitted(value)):
                namespace[name] = self._confine(name, value)
            elif type(value) is FunctionType and not value.__module__.startswith('bosphorus.'):
                namespace[name] = StandIn(f'`{name}`', call=partial(self._call_function, value))
        return namespace


def _functions_of(library: Any, names: Any = None) -> list[Any]:
    """Return the functions of a part of PyTorch, without patched or imported ones."""
    functions = []
    for name in names or vars(library):
        is_function = type(vars(library).get(name)) in (FunctionType, BuiltinFunctionType)
        if is_function and not name.startswith('_'):
            with suppress(NotProvenError):
                functions.append(original_function(library, name))
    return functions


def _is_instance(value: Any, kinds: Any) -> bool:
    def real(item: Any) -> Any:
        return unwrap(item) if issubclass(type(item), StandIn) else item

    kinds = tuple(map(real, kinds if type(kinds) is tuple else [kinds]))
    # A shape, or the result of `max`, has become a plain tuple.
    is_subclass = any(kind is not tuple and issubclass(kind, tuple) for kind in kinds)
    require(not is_subclass, 'it tests for a kind of tuple')
    return isinstance(real(value), kinds)
