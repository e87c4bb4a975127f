"""The forms in which a user passes a module, and their use as a model component."""

from __future__ import annotations

import pickle
import sys
from collections.abc import Callable, Mapping
from dataclasses import KW_ONLY, dataclass, field
from functools import partial
from inspect import signature
from multiprocessing.reduction import ForkingPickler
from typing import Any

from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.learning.task import Task
from bosphorus.simulator.learning.torch_backend.basics.metric_forms import (
    is_metric_object,
    metrics_by_name,
    outputs_of,
)
from bosphorus.simulator.results.metric_names import RESERVED_METRICS
from bosphorus.simulator.results.schema.entries import Direction


@dataclass(frozen=True, eq=False)
class Trainable:
    """A PyTorch module with the functions that train and evaluate it.

    Pass it as `learning.model`, or return it from a model function.

    Attributes
    ----------
    module : torch.nn.Module
    loss : callable, optional
        ``loss(outputs, targets)`` returns the mean loss of a batch.
    step : callable, optional
        Instead of `loss`: ``step(module, batch)`` calls the module and returns the loss, or None to
        skip the batch.
    collate : callable, optional
        Turns a list of samples into the step's batch. The default is that of `DataLoader`.
    metrics : mapping of str to callable or object
        By name, functions that return a number, or objects with `reset`, `update` and `compute`,
        such as those of torchmetrics. They take the same arguments as `loss` or `step`, unless the
        step updates the object itself. A dictionary of numbers gives one metric per key.
    higher_is_better, lower_is_better : tuple of str
        The names of the metrics for which higher or lower values are better. A target, a ranking
        and a search need that direction. Other metrics have one only if they have the attribute
        `higher_is_better`, or if the scenario states `best`.
    predict : callable, optional
        With a step: ``predict(module, batch)`` returns (outputs, targets), which all metrics then
        take as their arguments. Its outputs also give `attack_success_rate`.
    """

    module: Any
    loss: Callable[..., Any] | None = None
    _: KW_ONLY
    step: Callable[..., Any] | None = None
    collate: Callable[..., Any] | None = None
    metrics: Mapping[str, Any] = field(default_factory=dict)
    higher_is_better: tuple[str, ...] = ()
    lower_is_better: tuple[str, ...] = ()
    predict: Callable[..., Any] | None = None

    def __post_init__(self) -> None:
        if problem := self._problem():
            raise DataError(f'Trainable: {problem}')

    def metric_directions(self) -> dict[str, Direction]:
        """Return whether the highest or the lowest value is best, by the name in the results."""
        return {name: self.listed_direction(name, own) for name, own in self._metric_outputs()}

    def listed_direction(self, name: str, default: Direction) -> Direction:
        """Return the direction under which *name* is listed, or else *default*."""
        if name in self.higher_is_better:
            return 'highest'
        return 'lowest' if name in self.lower_is_better else default

    def _metric_outputs(self) -> list[tuple[str, Direction]]:
        metrics = metrics_by_name(self.metrics)
        return [item for name in metrics for item in outputs_of(name, metrics[name]).items()]

    def _problem(self) -> str:
        if not _is_instance(self.module):
            return (
                f'Expected a `torch.nn.Module` instance, found {self.module!r:.60}. To construct '
                'the module per seed, pass a function that returns the `Trainable`.'
            )
        if self.loss is not None and self.step is not None:
            return 'Expected `loss` or `step`, found both. Compute the loss in the step.'
        if self.collate is not None and not (self.step or hasattr(self.module, 'training_step')):
            return '`collate` makes the batch of a step. Also pass `step`.'
        if self.predict is not None and self.step is None:
            return "`predict` gives the outputs for a step's batch. Also pass `step`."
        given = {name: getattr(self, name) for name in ('loss', 'step', 'collate', 'predict')}
        for name, function in given.items():
            if function is not None and not callable(function):
                return f'Expected `{name}` to be a function, found {function!r:.40}.'
        return self._metrics_problem()

    def _metrics_problem(self) -> str:
        if not hasattr(self.metrics, 'items'):
            return "Expected `metrics` to map names to functions, as in `{'iou': iou}`."
        names = [name for name, _ in self._metric_outputs()]
        for name in names:
            if not (isinstance(name, str) and name.isidentifier()) or name in RESERVED_METRICS:
                return (
                    f'Expected a metric name that is an identifier and not that of a built-in '
                    f'metric, found {name!r}. Rename it.'
                )
            if names.count(name) > 1:
                return f'Expected distinct metric names, found {name!r} twice. Rename one.'
        for name, metric in metrics_by_name(self.metrics).items():
            if isinstance(metric, type) or not (callable(metric) or is_metric_object(metric)):
                return (
                    f'Expected `{name}` to be a function, or an instance with `reset`, `update` '
                    f'and `compute`, found {metric!r:.60}.'
                )
        return self._directions_problem(names)

    def _directions_problem(self, names: list[str]) -> str:
        prefixes = tuple(f'{name}_' for name in names)  # a metric may return a dictionary
        for key in ('higher_is_better', 'lower_is_better'):
            listed = getattr(self, key)
            if isinstance(listed, str | bool):
                return f'Expected a list of metric names in `{key}`, found {listed!r}.'
            if unknown := [name for name in listed if not f'{name}_'.startswith(prefixes)]:
                return f'Expected a list of metric names in `{key}`, found {unknown[0]!r}.'
        if both := {*self.higher_is_better} & {*self.lower_is_better}:
            return f'`{min(both)}` is in both `higher_is_better` and `lower_is_better`. Remove one.'
        return ''


def _is_instance(value: Any) -> bool:
    torch = sys.modules.get('torch')  # torch is already imported if a module exists
    return torch is not None and isinstance(value, torch.nn.Module)


def is_module(value: Any) -> bool:
    """Return whether *value* is a PyTorch module, a (module, loss) pair or a `Trainable`."""
    module = value[0] if isinstance(value, tuple) and len(value) == 2 else value
    return isinstance(value, Trainable) or _is_instance(module)


def as_trainable(value: Any) -> Trainable:
    """Convert a value that passes `is_module`."""
    if isinstance(value, Trainable):
        return value
    return Trainable(*value) if isinstance(value, tuple) else Trainable(value)


def is_function_with_loss(value: Any) -> bool:
    """Return whether *value* pairs a loss with a function or class that constructs the module."""
    is_pair = isinstance(value, tuple) and len(value) == 2 and all(map(callable, value))
    return is_pair and not is_module(value)


class ModelFactory:
    """A model component for a module, a `functools.partial`, or a function with a loss.

    It is named after the module's class or the function. The run id covers the weights and the
    code, as it does for any object with state.
    """

    def __init__(self, value: Any):
        self.value = value
        if isinstance(value, partial):
            parts: list[Any] = [value.func]
        elif is_function_with_loss(value):
            parts = [getattr(value[0], 'func', value[0]), value[1]]
        else:
            own = as_trainable(value)
            functions = own.loss, own.step, own.collate, own.predict, *own.metrics.values()
            parts = [*map(type, own.module.modules()), *functions]
        self.__name__ = getattr(parts[0], '__name__', 'model')
        # Worker processes cannot import the classes and functions of a notebook.
        is_interactive = any(getattr(part, '__module__', '') == '__main__' for part in parts)
        self.__module__ = '__main__' if is_interactive else 'torch.nn'

    def __call__(self, task: Task) -> Any:
        """Return the module, or call the function with *task* if it needs an argument."""
        if is_function_with_loss(self.value):
            return Trainable(_construct(self.value[0], task), self.value[1])
        return _construct(self.value, task) if isinstance(self.value, partial) else self.value


def _construct(function: Callable[..., Any], task: Task) -> Any:
    try:
        signature(function).bind()
    except TypeError:
        return function(task)
    return function()


def _send_by_value(instance: ModelFactory) -> tuple[Any, ...]:
    return pickle.loads, (pickle.dumps(instance),)


# PyTorch would otherwise move the user's tensors to shared memory, which containers limit.
ForkingPickler.register(ModelFactory, _send_by_value)
