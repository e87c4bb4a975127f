"""Compute a user's metrics on the whole test set.

A metric object accumulates over batches. A function gets all samples at once if memory allows, and
otherwise its value is a mean over batches. Nothing is inferred about how batches combine.
"""

from __future__ import annotations

import math
import warnings
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager, nullcontext, suppress
from copy import deepcopy
from functools import cached_property, partial
from inspect import signature
from itertools import product
from typing import Any

import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.diagnostics.errors import BosphorusError, DataError
from bosphorus.simulator.diagnostics.tracebacks import described_error, place_of
from bosphorus.simulator.host.seeding import seeded
from bosphorus.simulator.host.torch_internals import storage_id, tree_leaves, tree_map
from bosphorus.simulator.identity.reach import hash_objects
from bosphorus.simulator.learning.data.dataset import Samples
from bosphorus.simulator.learning.torch_backend.basics.device import Device, Tensor
from bosphorus.simulator.learning.torch_backend.basics.metric_forms import (
    as_number,
    is_metric_object,
    member_name,
    metrics_by_name,
    weighted_mean,
)
from bosphorus.simulator.learning.torch_backend.instance import Trainable
from bosphorus.simulator.learning.torch_backend.lightning.history import History
from bosphorus.simulator.learning.torch_backend.lightning.steps import (
    recording_forward,
    training_step,
    validate,
    validation_step,
)
from bosphorus.simulator.learning.torch_backend.lightning.trainer import (
    has_validation_step,
    trainer_of,
)
from bosphorus.simulator.learning.torch_backend.preparation.caveats import warn_about_model
from bosphorus.simulator.learning.torch_backend.preparation.copying import (
    CopyError,
    independent_of,
    watching_tensors,
)
from bosphorus.simulator.learning.torch_backend.preparation.inputs import (
    InputFormat,
    convert_targets,
)
from bosphorus.simulator.learning.torch_backend.preparation.objective import Objective, logits_of
from bosphorus.simulator.learning.torch_backend.scoring import broadcasts
from bosphorus.simulator.learning.torch_backend.scoring.batch_means import rows_of
from bosphorus.simulator.learning.torch_backend.state.references import reachable, refers_to
from bosphorus.simulator.learning.torch_backend.state.user_state import restoring
from bosphorus.simulator.results.metric_names import RESERVED_METRICS, VALIDATION_SCORES
from bosphorus.simulator.results.schema.entries import Direction

WHOLE_SET_BYTES = 2**28
"""The size of the largest tensor up to which a function gets all samples at once."""

Arguments = tuple[Any, Any]
"""The outputs and the targets, or the module and a step's batch."""

_Updated = tuple[Callable[[Any, Any], Any], Callable[[Any], Any]]
"""A step, and a function from a copy of the module to the metric object that it updates."""


class Metrics:
    """The metrics of one `Trainable`.

    Attributes
    ----------
    own : Trainable
    averaged : set of str
        The metrics whose values are means over batches.
    directions : dict
        The best direction of each value that has been measured.
    """

    def __init__(self, own: Trainable, inputs: InputFormat, objective: Objective, device: Device):
        self.directions: dict[str, Direction] = {}
        self._declared = own.metric_directions()
        self.own, self.averaged = own, set[str]()
        self._inputs, self._objective, self._device = inputs, objective, device
        self._metrics = metrics_by_name(own.metrics)
        self._takes_batch = inputs.step is not None and own.predict is None
        self._fits: dict[str, bool] = {}
        self._first_values: dict[str, float] = {}
        self._checked = set[str]()
        self._holders: dict[str, _Updated | None] = {}

    def measure(self, module: Any, samples: Samples, size: int) -> dict[str, float]:
        """Return the metrics of *module*, which is a copy in evaluation mode.

        Raises
        ------
        DataError
            If a metric fails, returns no number, or reads the user's original module.
        """
        parts = self._inputs.batches(samples, size)
        with self._isolated('`predict`' if self.own.predict else 'The module', module):
            stored = self._stored_arguments(module, parts)
        values = dict[str, float]()
        for name in self._metrics:
            score = partial(self._score, name, module, samples, parts)
            with broadcasts.watching(name, module) if self._takes_batch else nullcontext():
                scores = score(stored)
            if stored:
                broadcasts.check_pairing(name, score, stored[0])
            for key, value in scores.items():
                if not is_metric_object(self._metrics[name]) and self._is_repeat_due(key, value):
                    _warn_if_different(key, value, score(stored)[key])
                best = self._declared.get(key) or self._declared.get(name, 'neither')
                self.directions[key] = self.own.listed_direction(key, best)
            values |= scores
        return values

    def predict(self, module: Any, samples: Samples, size: int) -> NDArray[Any] | None:
        """Return the outputs of `predict`, or None unless it gives one row for each sample."""
        torch, results = self._device.torch, []
        with self._isolated('`predict`', module):
            for start in range(0, len(samples.inputs), size):
                part = rows_of(samples, slice(start, start + size))
                outputs, targets = self._arguments(module, part)
                outputs = logits_of(outputs)
                if not torch.is_tensor(outputs) or outputs.shape[:1] != part.targets.shape[:1]:
                    return None
                # Other targets mean that it has reordered the samples or renumbered the classes.
                is_comparable = torch.is_tensor(targets) and targets.shape == part.targets.shape
                if is_comparable and not np.allclose(targets.tolist(), part.targets):
                    return None
                outputs = outputs.detach()
                results.append(outputs.float() if outputs.is_floating_point() else outputs)
        if len({outputs.shape[1:] for outputs in results}) != 1:
            return None
        return np.asarray(torch.cat(results).cpu().numpy())

    def validate(
        self, module: Any, batches: Iterable[tuple[Any, int]], history: History | None
    ) -> dict[str, float]:
        """Return the metrics that the `validation_step` of a `LightningModule` logs."""
        logged = validate(module.trainer, batches, history=history)
        values = {}
        for key, (value, direction) in logged.items():
            name = member_name('', key)
            is_free = name in VALIDATION_SCORES and not self._inputs.data.plan.has_validation_set
            if name in self._declared or (name in RESERVED_METRICS and not is_free):
                name = f'logged_{name}'
            values[name] = value
            self.directions[name] = direction
        return values

    def _score(
        self,
        name: str,
        module: Any,
        samples: Samples,
        parts: list[Samples],
        stored: list[Arguments] | None,
    ) -> dict[str, float]:
        if not is_metric_object(self._metrics[name]):
            return self._apply(name, module, samples, parts, stored)
        with self._isolated(_title(name), module):
            return _numbers(name, self._accumulate(name, module, parts, stored))

    @contextmanager
    def _isolated(self, title: str, module: Any) -> Iterator[None]:
        """Keep the user's code from changing *module* or the generators, and explain its errors."""
        step = self._inputs.step
        is_original_reachable = self._reads_original and module is not self.own.module
        try:
            with (
                seeded(0),
                restoring([module]) if step or trainer_of(module) else nullcontext(),
                independent_of(self.own.module) if is_original_reachable else nullcontext(),
                self._device.torch.set_grad_enabled(bool(step and step.needs_autograd)),
            ):
                yield
        except CopyError:
            raise DataError(
                'torch: A metric reads the module from a closure or a global variable, but the '
                'run trains a copy. Use a `step`, whose metrics get that copy as an argument.'
            ) from None
        except BosphorusError:
            raise
        except Exception as error:  # the user's code can raise anything
            raise DataError(
                f'{place_of(error)}{title} failed on the test set: {described_error(error)}'
            ) from error

    @cached_property
    def _reads_original(self) -> bool:
        return refers_to((self.own.metrics, self.own.predict), self.own.module)

    def _arguments(self, module: Any, samples: Samples) -> Arguments:
        upload = self._device.evaluation_tensor
        if self._inputs.step is None:
            outputs, targets = self._inputs.outputs_and_targets(module, samples, upload)
            if has_validation_step(module):
                outputs = self._outputs_in_step(module, samples, outputs)
            return self._objective.arguments(outputs, targets)
        batch = self._inputs.batch(samples, upload)
        if trainer := trainer_of(module):
            batch = trainer.prepare_pass(batch)
        module.eval()
        if self.own.predict is None:
            return module, batch
        pair = self.own.predict(module, batch)
        if not isinstance(pair, tuple | list) or len(pair) != 2:
            raise DataError(
                f'torch: Expected `predict` to return (outputs, targets), found {pair!r:.40}.'
            )
        return pair[0], pair[1]

    def _outputs_in_step(self, module: Any, samples: Samples, plain: Any) -> Any:
        """Return the outputs that `validation_step` gets in place of the *plain* ones, if any."""
        upload = self._device.evaluation_tensor
        batch = [self._inputs.batch(samples, upload), upload(convert_targets(samples.targets))]
        with recording_forward(module) as results:
            validation_step(module, module.trainer.transfer(batch))
        shapes = [getattr(logits_of(result), 'shape', None) for result in results]
        return results[0] if shapes == [logits_of(plain).shape] else plain

    def _stored_arguments(self, module: Any, parts: list[Samples]) -> list[Arguments] | None:
        """Return the outputs and targets of all batches, if they are tensors that fit in memory."""
        if self._takes_batch or not self._metrics:
            return None
        stored = []
        for part in parts:
            arguments = self._arguments(module, part)
            leaves = tree_leaves(arguments)
            if not all(isinstance(leaf, self._device.torch.Tensor) for leaf in leaves):
                return None
            if sum(map(_bytes_of, leaves)) * len(parts) > WHOLE_SET_BYTES:
                return None
            stored.append(tree_map(lambda leaf: leaf.detach(), arguments))
        return stored

    def _each_batch(
        self, module: Any, parts: list[Samples], stored: list[Arguments] | None
    ) -> Iterable[Arguments]:
        """Yield the arguments for each batch. They are new, because a metric may modify them."""
        if stored is None:
            return (self._arguments(module, part) for part in parts)
        return (tree_map(lambda leaf: leaf.clone(), arguments) for arguments in stored)

    def _copy(self, metric: Any) -> Any:
        """Copy a metric's state, except the tensors of the user's module, whose use is an error."""
        original = self.own.module
        memo = {id(tensor): tensor for tensor in (*original.parameters(), *original.buffers())}
        try:
            return deepcopy(metric, memo)
        except Exception:  # noqa: BLE001 - such as an object with an open file
            return metric

    def _accumulate(
        self, name: str, module: Any, parts: list[Samples], stored: list[Arguments] | None
    ) -> Any:
        """Return what a metric object computes after it has seen every batch."""
        metric = self._metrics[name]
        if self._takes_batch and name not in self._holders:
            self._holders[name] = self._find_updated(metric, module, parts[0])
        if updated := self._holders.get(name):
            return self._accumulate_in_step(updated, module, parts)
        metric.reset()  # `deepcopy` fails on a state that has a gradient
        metric = self._copy(metric)
        if hasattr(metric, 'to') and self._device.is_gpu:
            metric = metric.to(self._device.place)
        for arguments in self._each_batch(module, parts, stored):
            try:
                _update(metric, arguments)
            except Exception as error:
                if self._takes_batch:
                    error.add_note(
                        'The step does not update this metric in evaluation mode, so it got '
                        '`update(module, batch)`. To give it outputs and targets, pass a function '
                        'such as `predict=lambda module, batch: (module(batch[0]), batch[1])`.'
                    )
                raise
        return metric.compute()

    def _find_updated(self, metric: Any, module: Any, samples: Samples) -> _Updated | None:
        """Find the step that updates a metric object, if there is one."""
        holders: list[Callable[[Any], Any]] = [
            lambda copy, position=position: _held_metrics(copy)[position]  # type: ignore[misc]
            for position, held in _held_metrics(self.own.module).items()
            if held is metric
        ]
        holders.append(lambda _: metric)
        steps = [self.own.step] if self.own.step else [validation_step, training_step]
        for step, holder in product(steps, holders):
            _reset([holder(module)])
            before = _state_digest(holder(module))
            step(*self._arguments(module, samples))
            if _state_digest(holder(module)) != before:
                return step, holder
        return None

    def _accumulate_in_step(self, updated: _Updated, module: Any, parts: list[Samples]) -> Any:
        step, holder = updated
        metric = holder(module)
        _reset([*_held_metrics(module).values(), metric])
        for part in parts:
            step(*self._arguments(module, part))
        return metric.compute()

    def _apply(
        self,
        name: str,
        module: Any,
        samples: Samples,
        parts: list[Samples],
        stored: list[Arguments] | None,
    ) -> dict[str, float]:
        """Return a function's value on all samples, or else its mean over batches."""
        if stored and (joined := _concatenate(stored)):
            with self._isolated(_title(name), module):
                return self._call(name, module, joined)
        if len(parts) > 1 and name not in self._fits:
            self._fits[name] = self._fits_at_once(name, module, samples, len(parts[0].inputs))
        with self._isolated(_title(name), module):
            if self._fits.get(name):
                return self._call(name, module, self._arguments(module, samples))
            batches = self._each_batch(module, parts, stored)
            values = [self._call(name, module, arguments) for arguments in batches]
        if len(parts) > 1:
            self.averaged.update(values[0])
            warn_about_model(
                f'The metric `{name}` is a mean over batches, because the test set cannot '
                'be passed to it at once. That is wrong for a score such as F1. Pass an object '
                'with `reset`, `update` and `compute`, as in torchmetrics, or set '
                '`learning.eval_batch_size` to the size of the test set.'
            )
        counts = [*map(self._inputs.count_targets, parts)]
        return {
            key: weighted_mean([batch.get(key, math.nan) for batch in values], counts)
            for key in (values[0] if values else [name])
        }

    def _call(self, name: str, module: Any, arguments: Arguments) -> dict[str, float]:
        """Call a function, without the state that earlier calls have left in its objects."""
        _reset([*self._used_objects[name], *_held_metrics(module).values()])
        return _numbers(name, self._copy(self._metrics[name])(*arguments))

    @cached_property
    def _used_objects(self) -> dict[str, list[Any]]:
        """The metric objects that each function refers to."""
        ends = {*map(id, self.own.module.modules())}
        return {
            name: [*filter(is_metric_object, reachable(metric, ends))]
            for name, metric in self._metrics.items()
            if not is_metric_object(metric)
        }

    def _fits_at_once(self, name: str, module: Any, samples: Samples, size: int) -> bool:
        """Return whether a function works on all samples at once, within `WHOLE_SET_BYTES`.

        The batch grows by doubling, because memory may grow faster than the number of samples.
        """
        weights = {*map(storage_id, (*module.parameters(), *module.buffers()))}
        total, sizes = len(samples.inputs), [0]

        def record(_: Any, tensors: list[Tensor]) -> None:
            sizes.extend(_bytes_of(t) for t in tensors if storage_id(t) not in weights)

        while True:
            size, has_worked = min(size, total), False
            with (
                suppress(DataError),  # a small batch may lack a class
                warnings.catch_warnings(action='ignore'),
                self._isolated(_title(name), module),
                watching_tensors(record),
            ):
                self._call(name, module, self._arguments(module, rows_of(samples, slice(size))))
                has_worked = True
            if size == total:
                return has_worked
            if max(sizes) * total / size > WHOLE_SET_BYTES:
                return False
            size *= 2

    def _is_repeat_due(self, name: str, value: float) -> bool:
        """Return True once, when a value first changes. Until then, a running mean looks right."""
        if name in self._checked or not math.isfinite(value):
            return False
        if math.isclose(value, self._first_values.setdefault(name, value), rel_tol=1e-3):
            return False
        self._checked.add(name)
        return True


def _title(name: str) -> str:
    return f'The metric `{name}`' if name else 'The collection of metrics'


def _held_metrics(module: Any) -> dict[tuple[str, str], Any]:
    """Return the metric objects in a module, by the name of their owner and their attribute."""
    return {
        (owner, attribute): value
        for owner, part in module.named_modules()
        for attribute, value in (*part.named_children(), *vars(part).items())
        if is_metric_object(value)
    }


def _state_digest(metric: Any) -> str:
    """Hash the attributes of a metric object and of its members."""
    parts = metric.modules() if hasattr(metric, 'named_modules') else [metric]
    return hash_objects([getattr(part, '__dict__', part) for part in parts])


def _reset(metrics: Iterable[Any]) -> None:
    for metric in metrics:
        metric.reset()


def _update(metric: Any, arguments: Arguments) -> None:
    try:
        signature(metric.update).bind(*arguments)
    except TypeError:  # Ignite's metrics take one pair
        metric.update(arguments)
    else:
        metric.update(*arguments)


def _concatenate(batches: list[Arguments]) -> Arguments | None:
    """Join tensors along their first axis, or return None if that is not the batch axis."""
    import torch

    for arguments in batches:
        if len({leaf.shape[:1] for leaf in tree_leaves(arguments)}) > 1:
            return None
    with suppress(RuntimeError, ValueError):  # such as sequences with different padding
        outputs, targets = tree_map(lambda *leaves: torch.cat(leaves), *batches)
        return outputs, targets
    return None


def _bytes_of(tensor: Tensor) -> int:
    return int(tensor.numel() * tensor.element_size())


def _numbers(name: str, value: Any) -> dict[str, float]:
    """Return a metric's number, or those in its dictionary, by their names in the results."""
    if isinstance(value, Mapping):
        parts = (_numbers(member_name(name, key), item) for key, item in value.items())
        return {key: number for part in parts for key, number in part.items()}
    if name in RESERVED_METRICS:
        raise DataError(f'torch: `{name}` is the name of a built-in metric. Rename the key.')
    try:
        return {name: as_number(value)}
    except (TypeError, ValueError, RuntimeError):
        found = f'shape {tuple(value.shape)}' if hasattr(value, 'shape') else f'{value!r:.40}'
        raise DataError(
            f'torch: Expected the metric `{name}` to return one number, found {found}. '
            'Return several numbers as a dictionary.'
        ) from None


def _warn_if_different(name: str, first: float, second: float) -> None:
    if not math.isclose(first, second, rel_tol=1e-5, abs_tol=1e-12):
        warn_about_model(
            f'The metric `{name}` returned two different values for the same model, so it '
            'depends on earlier evaluations. Keep its state in an object with `reset`, `update` '
            'and `compute`.'
        )
