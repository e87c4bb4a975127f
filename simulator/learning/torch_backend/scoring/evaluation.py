"""Compute a module's loss and accuracy on any number of samples."""

from __future__ import annotations

import math
import warnings
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Any

import numpy as np

from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.diagnostics.notices import collect_warnings, warn
from bosphorus.simulator.learning.data.dataset import Samples
from bosphorus.simulator.learning.models.predictions import Pairs, join_pairs
from bosphorus.simulator.learning.task import NONE
from bosphorus.simulator.learning.torch_backend.basics.device import Device
from bosphorus.simulator.learning.torch_backend.basics.metric_forms import as_number, weighted_mean
from bosphorus.simulator.learning.torch_backend.lightning.layer_calls import LayerCalls
from bosphorus.simulator.learning.torch_backend.lightning.steps import training_step
from bosphorus.simulator.learning.torch_backend.lightning.trainer import (
    has_validation_step,
    warn_about_hook,
)
from bosphorus.simulator.learning.torch_backend.preparation.inputs import to_tensor
from bosphorus.simulator.learning.torch_backend.preparation.objective import (
    Objective,
    cross_entropy,
    logits_of,
)
from bosphorus.simulator.learning.torch_backend.preparation.template import (
    Template,
    with_accepted_padding,
)
from bosphorus.simulator.learning.torch_backend.scoring.accuracy import (
    Decision,
    find_decision,
    forward_decision,
)
from bosphorus.simulator.learning.torch_backend.scoring.batch_means import (
    PROBE_SIZE,
    Reading,
    Weighting,
    combine,
    find_weighting,
    is_mean_of,
    most_discrepant_pairs,
    observe,
    rows_of,
)
from bosphorus.simulator.learning.torch_backend.scoring.parallel_passes import ParallelPasses
from bosphorus.simulator.learning.torch_backend.scoring.validation import Validation

Score = Callable[[Any, Any], Any]
"""A function of the outputs and the targets, or of the module and a step's batch."""

CONFIRMATIONS = 2
"""The number of evaluations that compare a weighted mean with one batch of the largest size."""


class _SkippedError(Exception):
    """Raised for a batch for which the step returns None."""


class Evaluator:
    """Evaluates copies of a template that are in evaluation mode.

    Attributes
    ----------
    decision : Decision, optional
        None if the outputs give no accuracy.
    has_accuracy : bool
    is_mean : bool
        False if the loss is known not to be a weighted mean over samples or targets.
    forward : (InputFormat, Objective)
        How to get the module's outputs. For a `LightningModule`, that bypasses its step.
    """

    def __init__(self, template: Template, device: Device, largest_batch: int):
        inputs, objective = self.forward = template.inputs, template.objective()
        self._inputs, self._objective, self._device = inputs, objective, device
        self._loss: Score = objective if inputs.step is None else self._step_loss
        self._weighting = Weighting(None, is_certain=False)
        self._largest_batch = largest_batch
        self._confirmations = 0
        self._needs_training_mode = False
        with template.scratch() as module, device.torch.no_grad():
            self.decision = find_decision(module.eval(), inputs, objective, template.outputs)
            if objective.is_custom:
                read = partial(self._read, module, upload=to_tensor)
                self._weighting = find_weighting(read, inputs.real_trial(PROBE_SIZE))
            self.is_mean = self._weighting.position is not None or not self._weighting.is_certain
            is_lightning = inputs.step is not None and inputs.step.function is training_step
            if is_lightning:
                self._try_forward(module)
            self.has_accuracy = self.decision is not None
            self._validates = is_lightning and has_validation_step(module)
            if self._validates:
                self._try_validation(module)
            self._bypasses_step = False
            if is_lightning and self.has_accuracy and not self._validates:
                self._bypasses_step = self._step_changes_inputs(module)

    def _step_changes_inputs(self, module: Any) -> bool:
        """Return whether `training_step` gives the layers other inputs than `forward` alone."""
        samples = self._inputs.real_trial(PROBE_SIZE)
        is_same = None
        module.trainer.validating = True  # as in an evaluation, so that hooks do not augment
        with suppress(Exception), LayerCalls().recording(module) as calls:
            self._step_loss(module, self._inputs.batch(samples))
            in_step = calls.take()
            self.forward[0].outputs_and_targets(module, samples, to_tensor)
            is_same = in_step.has_same_input(calls)
        module.trainer.validating = False
        return is_same is False

    def _try_validation(self, module: Any) -> None:
        """Find out whether the validation loop logs a loss and an accuracy."""
        batches = self._inputs.sized_batches(self._inputs.trial(), self._inputs.size, to_tensor)
        with (
            suppress(DataError),  # the run reports it, if the test set fails too
            collect_warnings(propagate=False),
            warnings.catch_warnings(action='ignore'),
        ):
            validation = Validation(module, batches, self.forward, None)
            self.is_mean |= validation.loss is not None
            self.has_accuracy |= not math.isnan(validation.accuracy())

    def _try_forward(self, module: Any) -> None:
        dataset, forms = self._inputs.data.dataset, self._inputs.forms
        if (dataset and dataset.raw) or (forms and forms.has_lists):
            return  # only the step knows how such a batch reaches `forward`
        with suppress(Exception):  # a `LightningModule` needs no `forward`
            inputs = with_accepted_padding(module, replace(self._inputs, step=None))
            outputs = inputs.run(module, inputs.trial())
            self.forward = inputs, Objective(inputs, None, outputs)
            self.decision = forward_decision(module, *self.forward, outputs)

    def _step_loss(self, module: Any, batch: Any) -> Any:
        """Call the step in evaluation mode. Its calls of `train()` count only if it needs them."""
        parts = [*module.eval().modules()]
        if not self._needs_training_mode:
            requests = list[bool]()

            def train(part: Any, mode: bool = True) -> Any:
                requests.append(mode)
                return part

            for part in parts:
                vars(part)['train'] = partial(train, part)
            try:
                return self._inputs.forward(module, batch)
            except Exception:  # such as a detector, which returns losses only in training mode
                if not any(requests):
                    raise
                self._needs_training_mode = True
            finally:
                for part in parts:
                    del vars(part)['train']
        return self._inputs.forward(module, batch)

    def evaluate(
        self,
        module: Any,
        samples: Samples,
        size: int,
        pairs: Pairs | None = None,
        passes: ParallelPasses | None = None,
    ) -> tuple[float, float, float]:
        """Return the loss, the accuracy and the perplexity, computed in batches of *size*.

        The labels and predictions that the accuracy counts are appended to *pairs*. Only a module
        without a step can use *passes*.
        """
        if self._bypasses_step:
            warn_about_hook(
                '`training_step` changes its inputs, but `test_accuracy` comes from `forward` on '
                'the unchanged ones. Add a `validation_step` that logs `val_loss`.'
            )
        if self._inputs.simulated_length and not self._objective.is_custom:
            return self._score_by_length(module, samples, size, pairs)
        if not self._validates:
            return self._score_batches(module, samples, size, self.decision, pairs, passes)
        batches = self._inputs.sized_batches(samples, size, self._device.evaluation_tensor)
        validation = Validation(module, batches, self.forward, self.decision, pairs)
        loss, accuracy = validation.loss, validation.accuracy()
        if self.decision is not None and math.isnan(accuracy):  # the loop gave no outputs
            step_loss, *scores = self._score_batches(module, samples, size, self.decision, pairs)
            return step_loss if loss is None else loss, scores[0], scores[1]
        if loss is None:
            loss = self._score_batches(module, samples, size, None)[0]
        return loss, accuracy, float(np.exp(validation.entropy))

    def _score_by_length(
        self, module: Any, samples: Samples, size: int, pairs: Pairs | None
    ) -> tuple[float, float, float]:
        """Score batches of rows with similar lengths, which need almost no padding."""
        order = np.argsort((samples.inputs != NONE).sum(axis=1), kind='stable')
        ordered = Samples(samples.inputs[order], samples.targets[order])
        ordered_pairs: Pairs | None = None if pairs is None else []
        scores = self._score_batches(module, ordered, size, self.decision, ordered_pairs)
        if pairs is not None and ordered_pairs:
            labels_per_row = (ordered.targets != NONE).reshape(len(order), -1).sum(axis=1)
            rows = np.repeat(order, labels_per_row)
            pairs.append(join_pairs(ordered_pairs)[:, np.argsort(rows, kind='stable')])
        return scores

    def _score_batches(
        self,
        module: Any,
        samples: Samples,
        size: int,
        decision: Decision | None,
        pairs: Pairs | None = None,
        passes: ParallelPasses | None = None,
    ) -> tuple[float, float, float]:
        task, objective = self._inputs.task, self._objective
        is_watched = objective.is_custom and len(samples.inputs) > size
        predicts_tokens = bool(task.tokens and task.steps)
        has_entropy = predicts_tokens and decision is not None and decision.axis is not None
        parts, readings, entropies = [], [], []
        hits = total = 0
        batches = self._inputs.batches(samples, size)

        def run(copy: Any, batch: Samples) -> tuple[Samples, tuple[Any, Any]]:
            part = batch if objective.is_custom else self._inputs.trim(batch)
            return part, self._arguments(copy, part, self._device.evaluation_tensor)

        results = passes.map(run, batches) if passes else map(partial(run, module), batches)
        for part, arguments in results:
            with suppress(_SkippedError):
                readings.append(self._reading(arguments, part, is_watched=is_watched))
                parts.append(part)
            if decision is not None:
                outputs, targets = arguments
                if self._inputs.step is not None:
                    outputs, targets = self.forward[0].outputs_and_targets(
                        module, part, self._device.evaluation_tensor
                    )
                logits = logits_of(outputs)
                correct, count = decision.count_correct(logits, targets, pairs)
                hits, total = hits + correct, total + count
                if objective.is_custom and has_entropy:
                    targets = targets.masked_fill(~decision.is_target(targets), -1)
                    entropy = cross_entropy(logits.movedim(decision.axis, -1), targets)
                    entropies.append(Reading(float(entropy), [count]))
        if is_watched and len(readings) > 1:
            loss = self._combined_loss(module, samples, parts, readings)
        else:
            counts = [*map(self._inputs.count_targets, parts)]
            loss = weighted_mean([reading.value for reading in readings], counts)
        entropy = combine(entropies, 0) if objective.is_custom else loss
        perplexity = float(np.exp(entropy)) if predicts_tokens else math.nan
        return loss, hits / total if total else math.nan, perplexity

    def _combined_loss(
        self, module: Any, samples: Samples, parts: list[Samples], readings: list[Reading]
    ) -> float:
        """Return the loss on all samples if it is a weighted mean, or its mean over batches."""
        position, is_certain = self._weighting
        read = partial(self._read, module, upload=self._device.evaluation_tensor)
        if not is_certain:
            count = min(len(samples.inputs), max(PROBE_SIZE, self._inputs.size))
            rows = np.linspace(0, len(samples.inputs) - 1, count).astype(int)
            position = find_weighting(read, rows_of(samples, rows)).position
        if position is not None and self._holds(read, parts, readings, position):
            return combine(readings, position)
        self.is_mean = False
        if not self._objective.is_sum:  # which has its own warning
            warn(
                f'model: The loss `{self._objective.name}` is not a weighted mean over samples, so '
                'its test value is a mean over batches and depends on their size. To compute it on '
                'all samples at once, set `learning.eval_batch_size` to the size of the test set.',
                kind='assumption_violated',
            )
        counts = [*map(self._inputs.count_targets, parts)]
        return weighted_mean([reading.value for reading in readings], counts)

    def _holds(
        self,
        read: Callable[[Samples], Reading],
        parts: list[Samples],
        readings: list[Reading],
        position: int,
    ) -> bool:
        """Return whether the weights at *position* exist, and fit batches that are joined."""
        if any(math.isnan(reading.weights[position]) for reading in readings):
            return False
        groups: list[Sequence[int]] = [*most_discrepant_pairs(readings, position)]
        count = min(len(parts), self._largest_batch // len(parts[0].inputs))
        if self._confirmations < CONFIRMATIONS and count > 2:
            groups.append(range(count))
        for group in groups:
            joined = Samples(*map(np.concatenate, zip(*(parts[k] for k in group), strict=True)))
            with suppress(Exception):  # the module may limit the size of a batch
                if not is_mean_of(read(joined), [readings[k] for k in group], position):
                    return False
        self._confirmations += 1
        return True

    def _arguments(
        self, module: Any, samples: Samples, upload: Callable[..., Any]
    ) -> tuple[Any, Any]:
        """Return the arguments of a `Score`."""
        if self._inputs.step is not None:
            return module, self._inputs.batch(samples, upload)
        return self._inputs.outputs_and_targets(module, samples, upload)

    def _read(self, module: Any, samples: Samples, upload: Callable[..., Any]) -> Reading:
        arguments = self._arguments(module, samples, upload)
        return self._reading(arguments, samples, is_watched=True)

    def _reading(
        self, arguments: tuple[Any, Any], samples: Samples, *, is_watched: bool
    ) -> Reading:
        def score() -> Any:
            if (loss := self._loss(*arguments)) is None:
                raise _SkippedError
            return loss

        if not is_watched:
            return Reading(as_number(score()), [])
        return observe(score, [self._inputs.count_targets(samples), len(samples.inputs)])
