"""Compute a module's loss, accuracy and user-defined metrics on any number of samples."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator, Mapping
from contextlib import nullcontext
from functools import partial
from typing import Any

import numpy as np

from simulator.diagnostics.errors import DataError
from simulator.diagnostics.notices import warn
from simulator.learning.data.dataset import Samples
from simulator.learning.torch_backend.device import Device
from simulator.learning.torch_backend.modules.accuracy import find_decision
from simulator.learning.torch_backend.modules.batch_means import (
    PROBE_SIZE,
    Reading,
    Weighting,
    as_number,
    combine,
    find_weighting,
    is_mean_of,
    most_discrepant_pairs,
    observe,
    rows_of,
    weighted_mean,
)
from simulator.learning.torch_backend.modules.inputs import convert_targets, to_tensor
from simulator.learning.torch_backend.modules.objective import Objective, cross_entropy, logits_of
from simulator.learning.torch_backend.modules.side_effects import restoring_state
from simulator.learning.torch_backend.modules.template import Template
from simulator.learning.torch_backend.seeding import seeded

JOINED_BYTES = 2**28
"""The size of the outputs up to which a metric gets those of all samples at once."""

Score = Callable[[Any, Any], Any]
"""A function of the outputs and the targets, or of the module and a step's batch."""


class Evaluator:
    """Evaluates copies of a template that are in evaluation mode.

    Attributes
    ----------
    decision : Decision, optional
        None if the module has no accuracy.
    is_mean : bool
        False if the loss is known not to be a weighted mean over samples or targets.
    """

    def __init__(self, template: Template, objective: Objective, device: Device):
        self._inputs, self._objective, self._device = template.inputs, objective, device
        inputs, module = template.inputs, template.module
        self._loss: Score = objective if inputs.step is None else inputs.forward
        self._weighting = Weighting(None, is_certain=False)
        with seeded(0):
            self.decision = find_decision(module, inputs, objective, template.outputs)
            if objective.is_custom:
                with restoring_state(module), device.torch.no_grad():
                    read = partial(self._read, self._loss, module.eval(), upload=to_tensor)
                    self._weighting = find_weighting(read, inputs.real_trial(PROBE_SIZE))
        self.is_mean = self._weighting.position is not None or not self._weighting.is_certain

    def evaluate(self, module: Any, samples: Samples, size: int) -> tuple[float, float, float]:
        """Return the loss, the accuracy and the perplexity, computed in batches of *size*."""
        task, objective, decision = self._inputs.task, self._objective, self.decision
        is_watched = objective.is_custom and len(samples.inputs) > size
        predicts_tokens = bool(task.tokens and task.steps)
        has_entropy = predicts_tokens and decision is not None and decision.axis is not None
        readings, counts, entropies = [], [], []
        hits = total = 0
        for part in self._batches(samples, size):
            arguments = self._arguments(module, part, self._device.tensor)
            counts.append(self._count(part))
            readings.append(self._reading(self._loss, arguments, part, is_watched=is_watched))
            if decision is not None:
                logits, targets = logits_of(arguments[0]), arguments[1]
                correct, count = decision.count_correct(logits, targets)
                hits, total = hits + correct, total + count
                if objective.is_custom and has_entropy:
                    targets = targets.masked_fill(~decision.is_target(targets), -1)
                    entropy = cross_entropy(logits.movedim(decision.axis, -1), targets)
                    entropies.append(Reading(float(entropy), [count]))
        if is_watched:
            title = None if objective.is_sum else f'loss `{objective.name}`'  # it has a warning
            loss = self._combined(self._loss, title, module, samples, size, readings)
        else:
            loss = weighted_mean([reading.value for reading in readings], counts)
        entropy = combine(entropies, 0) if objective.is_custom else loss
        perplexity = float(np.exp(entropy)) if predicts_tokens else math.nan
        return loss, hits / total if total else math.nan, perplexity

    def measure(
        self, module: Any, samples: Samples, size: int, metrics: Mapping[str, Score]
    ) -> dict[str, float]:
        """Return the values of the user's *metrics*."""
        scores = {name: partial(self._metric, name, metric) for name, metric in metrics.items()}
        parts = [*self._batches(samples, size)]
        if joined := self._joined_arguments(module, parts):
            return {name: score(*joined) for name, score in scores.items()}
        readings: dict[str, list[Reading]] = {name: [] for name in scores}
        for part in parts:
            arguments = None
            for name, score in scores.items():
                if arguments is None or self._inputs.step:  # which may modify its batch
                    arguments = self._arguments(module, part, self._device.tensor)
                readings[name].append(self._reading(score, arguments, part, is_watched=True))
        return {
            name: self._combined(score, f'metric `{name}`', module, samples, size, readings[name])
            for name, score in scores.items()
        }

    def _metric(self, name: str, metric: Score, *arguments: Any) -> float:
        step = self._inputs.step
        with self._device.torch.enable_grad() if step and step.needs_autograd else nullcontext():
            value = metric(*(arguments if step else self._objective.arguments(*arguments)))
        try:
            return as_number(value)
        except (TypeError, ValueError, RuntimeError):
            found = f'shape {tuple(value.shape)}' if hasattr(value, 'shape') else f'{value!r:.40}'
            raise DataError(
                f'torch: Expected the metric `{name}` to return one number, found {found}. '
                'Define one metric per number.'
            ) from None

    def _joined_arguments(self, module: Any, parts: list[Samples]) -> tuple[Any, Any] | None:
        """Return the outputs and targets of all batches, if they are tensors that fit in memory."""
        if self._inputs.step is not None:
            return None
        torch, batches = self._device.torch, []
        for part in parts:
            outputs, targets = self._arguments(module, part, self._device.tensor)
            outputs = self._objective.arguments(outputs, targets)[0]
            is_stacked = (
                isinstance(outputs, torch.Tensor) and outputs.shape[:1] == targets.shape[:1]
            )
            if not is_stacked or outputs.nbytes * len(parts) > JOINED_BYTES:
                return None
            batches.append((outputs, targets))
        return tuple(map(torch.cat, zip(*batches, strict=True))) or None

    def _combined(
        self,
        score: Score,
        title: str | None,
        module: Any,
        samples: Samples,
        size: int,
        readings: list[Reading],
    ) -> float:
        """Return a score on all samples if it is a weighted mean, or its mean over batches."""
        if len(readings) == 1:
            return readings[0].value
        position, is_certain = self._weighting
        read = partial(self._read, score, module, upload=self._device.tensor)
        parts = [*self._batches(samples, size)]
        if not (is_certain and score is self._loss):
            count = min(len(samples.inputs), max(PROBE_SIZE, self._inputs.size))
            rows = np.linspace(0, len(samples.inputs) - 1, count).astype(int)
            position = find_weighting(read, rows_of(samples, rows)).position
        if position is not None and _holds_on_batches(read, parts, readings, position):
            return combine(readings, position)
        if title is not None:
            warn(
                f'model: The {title} is not a weighted mean over samples, so its test value is a '
                'mean over batches and depends on their size. To compute it on all samples at '
                'once, set `learning.eval_batch_size` to the size of the test set.',
                kind='assumption_violated',
            )
        return weighted_mean([reading.value for reading in readings], [*map(self._count, parts)])

    def _batches(self, samples: Samples, size: int) -> Iterator[Samples]:
        """Yield the batches that have targets."""
        for start in range(0, len(samples.inputs), size):
            part = rows_of(samples, slice(start, start + size))
            if self._count(part):
                yield part

    def _count(self, samples: Samples) -> int:
        """Return the number of labels, of which time steps may lack some, or else of samples."""
        targets = samples.targets
        return int((targets >= 0).sum()) if self._inputs.task.labels else len(targets)

    def _arguments(
        self, module: Any, samples: Samples, upload: Callable[..., Any]
    ) -> tuple[Any, Any]:
        """Return the arguments of a `Score`."""
        batch = self._inputs.batch(samples, upload)
        if self._inputs.step is not None:
            return module, batch
        return self._inputs.forward(module, batch), upload(convert_targets(samples.targets))

    def _read(
        self, score: Score, module: Any, samples: Samples, upload: Callable[..., Any]
    ) -> Reading:
        arguments = self._arguments(module, samples, upload)
        return self._reading(score, arguments, samples, is_watched=True)

    def _reading(
        self, score: Score, arguments: tuple[Any, Any], samples: Samples, *, is_watched: bool
    ) -> Reading:
        if not is_watched:
            return Reading(as_number(score(*arguments)), [])
        return observe(lambda: score(*arguments), [self._count(samples), len(samples.inputs)])


def _holds_on_batches(
    read: Callable[[Samples], Reading], parts: list[Samples], readings: list[Reading], position: int
) -> bool:
    """Return whether the weights at *position* exist, and fit the most discrepant batches."""
    if any(math.isnan(reading.weights[position]) for reading in readings):
        return False
    for first, second in most_discrepant_pairs(readings, position):
        joined = Samples(*map(np.concatenate, zip(parts[first], parts[second], strict=True)))
        if not is_mean_of(read(joined), [readings[first], readings[second]], position):
            return False
    return True
