"""Turn the PyTorch optimizers and schedulers in a scenario into components with options."""

from __future__ import annotations

import sys
from abc import ABC, abstractmethod
from collections.abc import Mapping
from functools import partial
from inspect import Parameter, Signature, ismethod, signature
from itertools import chain, repeat
from math import isfinite
from operator import methodcaller
from typing import Any

import numpy as np

from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.diagnostics.tracebacks import described_error, place_of
from bosphorus.simulator.learning.optimizers.optimizer import LearningRate, Optimizer
from bosphorus.simulator.learning.torch_backend.optimizers.captured_values import (
    captured_numbers,
    check_replaceable,
    with_captured,
)
from bosphorus.simulator.learning.torch_backend.optimizers.update import TorchUpdate
from bosphorus.simulator.learning.torch_backend.state.schedulers import TorchSchedule


class TorchComponent(ABC):
    """A component for a class or function whose plain keyword arguments are its options.

    So are the numbers that a function reads from its closure or from global variables.

    Parameters
    ----------
    make : functools.partial
        The class or function, with the arguments that a scenario cannot hold.
    given : mapping
        The plain arguments that were passed. They may include some that the signature lacks.
    """

    def __init__(self, make: partial[Any], given: Mapping[str, Any]):
        self.make = make
        self.__name__ = getattr(make.func, '__name__', 'optimizer')
        # Worker processes cannot import the classes and functions of a notebook.
        self.__module__ = '__main__' if make.func.__module__ == '__main__' else 'torch.optim'
        self._captured = _captured(make, given)
        examples = {**self._captured, **_defaults(make), **given}
        self._names = sorted(examples)
        self._tuples = {name: item for name, item in examples.items() if _has_tuple(item)}
        self._has_lr = _is_learning_rate(examples.get('lr'))

    @property
    def __signature__(self) -> Signature:
        options = []
        for name in self._names:
            default = self._captured.get(name)
            annotation: Any = Any
            if name == 'lr' and self._has_lr:
                annotation = LearningRate | None if default is None else LearningRate
            options.append(
                Parameter(name, Parameter.KEYWORD_ONLY, default=default, annotation=annotation)
            )
        return Signature(options)

    @abstractmethod
    def __call__(self, **options: Any) -> Any:
        """Return what the component provides, for these options."""

    def __hashed__(self) -> list[Any]:
        """Return the objects to hash, without the captured variables that are options."""
        make, blanks = self.make, dict.fromkeys(self._captured)
        function = with_captured(make.func, blanks) if blanks else make.func
        return [function, make.args, make.keywords, self._names, sorted(self._tuples)]

    def is_like(self, other: TorchComponent) -> bool:
        """Return whether both give the same result for the same options."""
        first, second = self.make, other.make
        return (
            (type(self), self._names, first.func) == (type(other), other._names, second.func)
            and [*map(id, first.args)] == [*map(id, second.args)]
            and _identities(first.keywords) == _identities(second.keywords)
        )

    def _with_options(self, options: Mapping[str, Any]) -> partial[Any]:
        keywords = {
            name: _with_tuples(value, self._tuples.get(name))
            for name, value in options.items()
            if value is not None
        }
        captured = {name: keywords.pop(name, value) for name, value in self._captured.items()}
        make = self.make
        if captured != self._captured:
            check_replaceable(make.func, captured)
            make = partial(with_captured(make.func, captured), *make.args, **make.keywords)
        return partial(make, **keywords)


class OptimizerComponent(TorchComponent):
    """A PyTorch optimizer that was passed in Python."""

    def __call__(self, **options: Any) -> Optimizer:
        """Return the optimizer with these options."""
        make = self._with_options(options)
        is_class = isinstance(self.make.func, type)
        return TorchUpdate(partial(_for_trainable, make) if is_class else make).optimizer


class SchedulerComponent(TorchComponent):
    """A PyTorch scheduler that was passed in Python. It advances once per round."""

    def __call__(self, **options: Any) -> TorchSchedule:
        """Return the schedule with these options."""
        return TorchSchedule(self._with_options(options))


def from_module() -> Optimizer:
    """Use the `configure_optimizers` method of the model, such as a `LightningModule`."""
    return TorchUpdate(methodcaller('configure_optimizers')).optimizer


def is_torch_optimizer(value: Any) -> bool:
    """Return whether *value* is a PyTorch optimizer, its class, or a function of the module."""
    torch = sys.modules.get('torch')
    return torch is not None and _is_or_creates(_unbound(value), torch.optim.Optimizer)


def is_torch_scheduler(value: Any) -> bool:
    """Return whether *value* is a PyTorch scheduler, its class, or a function of the optimizer."""
    torch = sys.modules.get('torch')
    return torch is not None and _is_or_creates(value, torch.optim.lr_scheduler.LRScheduler)


def as_component(kind: type[TorchComponent], value: Any) -> tuple[TorchComponent, dict[str, Any]]:
    """Return the component for a class, function or `partial`, and the options to store."""
    bound = partial(_unbound(value))
    given = {name: item for name, item in bound.keywords.items() if is_plain(item)}
    others = {name: item for name, item in bound.keywords.items() if name not in given}
    make = partial(bound.func, *bound.args, **others)
    defaults = _defaults(make)
    if isinstance(make.func, type):  # its other defaults are part of the library
        defaults = {'lr': defaults['lr']} if 'lr' in defaults else {}
    options = _captured(make, given) | defaults | given
    if _is_learning_rate(options.get('lr')):
        options['lr'] = float(options['lr'])
    return kind(make, given), options


def _is_or_creates(value: Any, base: type) -> bool:
    function = value.func if isinstance(value, partial) else value
    if isinstance(value, base) or (isinstance(function, type) and issubclass(function, base)):
        return True
    if not callable(value) or isinstance(function, type):
        return False
    try:
        parameters = signature(value).parameters.values()
    except ValueError:  # an unknown keyword, which the call will report
        return function is not value and _is_or_creates(function, base)
    required = [p for p in parameters if p.default is p.empty]
    # The simulator's own optimizers and schedules take no positional argument.
    return [p.kind <= p.POSITIONAL_OR_KEYWORD for p in required] == [True]


def _unbound(value: Any) -> Any:
    """Convert a module's method, such as `configure_optimizers`, to a function of its copy."""
    is_modules = ismethod(value) and isinstance(value.__self__, sys.modules['torch'].nn.Module)
    needs_nothing = is_modules and all(
        p.default is not p.empty for p in signature(value).parameters.values()
    )
    return value.__func__ if needs_nothing else value


def _defaults(make: partial[Any]) -> dict[str, Any]:
    """Return the plain defaults of the arguments that *make* has not set."""
    parameters = [*signature(make.func).parameters.values()][len(make.args) + 1 :]
    return {
        p.name: p.default
        for p in parameters
        if is_plain(p.default) and p.name not in make.keywords and p.kind != p.POSITIONAL_ONLY
    }


def _captured(make: partial[Any], given: Mapping[str, Any]) -> dict[str, Any]:
    """Return the plain outer variables of a function, except those named like an argument."""
    parameters = signature(make.func).parameters
    takes_any = any(p.kind is p.VAR_KEYWORD for p in parameters.values())
    return {
        name: value
        for name, value in captured_numbers(make.func).items()
        if is_plain(value) and name not in parameters and not (takes_any and name in given)
    }


def is_plain(value: Any) -> bool:
    """Return whether a scenario can hold *value*."""
    if type(value) in (list, tuple):
        return all(map(is_plain, value))
    if isinstance(value, float | np.floating):
        return isfinite(value)
    return type(value) in (bool, int, str) or isinstance(value, np.integer | np.bool_)


def _has_tuple(value: Any) -> bool:
    return isinstance(value, tuple) or (isinstance(value, list) and any(map(_has_tuple, value)))


def _with_tuples(value: Any, example: Any) -> Any:
    """Convert the lists in a stored *value* to tuples where *example* has tuples."""
    if not isinstance(value, list) or not isinstance(example, list | tuple):
        return value
    examples = chain(example, repeat(example[-1] if example else None))
    return type(example)(map(_with_tuples, value, examples))


def _is_learning_rate(value: Any) -> bool:
    return isinstance(value, int | float) and value > 0


def _identities(keywords: Mapping[str, Any]) -> dict[str, int]:
    return {name: id(value) for name, value in keywords.items()}


def _for_trainable(make: partial[Any], module: Any) -> Any:
    try:
        return make([parameter for parameter in module.parameters() if parameter.requires_grad])
    except Exception as error:  # third-party code can raise anything
        raise DataError(
            f'{place_of(error)}`{make.func.__name__}` cannot be created: {described_error(error)} '
            'Check its options. Its first argument is the list of trainable parameters.'
        ) from error
