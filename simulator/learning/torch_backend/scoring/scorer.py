"""Evaluate parameter vectors on a copy of the module, in batches that fit."""

from __future__ import annotations

import warnings
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, nullcontext, suppress
from functools import partial, wraps
from math import prod
from typing import Any, TypeVar, cast

import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.diagnostics.device_errors import is_out_of_gpu_memory
from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.host.process import reproducible_torch
from bosphorus.simulator.host.seeding import seeded
from bosphorus.simulator.learning.arrays import DIVERGENCE, Floats
from bosphorus.simulator.learning.data.dataset import Samples
from bosphorus.simulator.learning.models.model import Evaluation
from bosphorus.simulator.learning.models.predictions import Pairs, join_pairs, new_pairs
from bosphorus.simulator.learning.task import Task
from bosphorus.simulator.learning.torch_backend.basics.device import AT_ONCE
from bosphorus.simulator.learning.torch_backend.basics.tensors import flatten, parameters_of
from bosphorus.simulator.learning.torch_backend.instance import Trainable
from bosphorus.simulator.learning.torch_backend.lightning.ending import end_training
from bosphorus.simulator.learning.torch_backend.lightning.history import History
from bosphorus.simulator.learning.torch_backend.lightning.trainer import (
    END_HOOKS,
    has_validation_step,
    trainer_of,
)
from bosphorus.simulator.learning.torch_backend.preparation.caveats import warn_about_model
from bosphorus.simulator.learning.torch_backend.preparation.template import parts_of
from bosphorus.simulator.learning.torch_backend.rounds import in_round
from bosphorus.simulator.learning.torch_backend.scoring.accuracy import Decision, assumed_decision
from bosphorus.simulator.learning.torch_backend.scoring.evaluation import Evaluator
from bosphorus.simulator.learning.torch_backend.scoring.metrics import Metrics
from bosphorus.simulator.learning.torch_backend.scoring.parallel_passes import (
    LateChangeError,
    ParallelPasses,
    count_threads,
)
from bosphorus.simulator.learning.torch_backend.state.placement import computing_on, trial_on_cpu
from bosphorus.simulator.learning.torch_backend.state.replica import Replica
from bosphorus.simulator.learning.torch_backend.state.user_state import restoring
from bosphorus.simulator.learning.torch_backend.workers.workers import Workers
from bosphorus.simulator.results.schema.entries import Direction

Method = TypeVar('Method', bound=Callable[..., Any])

SAMPLES = 512
"""The largest default evaluation batch size."""

EVALUATION_BYTES = 32 * 2**20
EVALUATION_FLOPS = 200_000_000
"""The activations and forward FLOPs up to which evaluation uses larger batches than training."""


def _halves_batches(method: Method) -> Method:
    """Decorate an evaluation, so that it is one of the `GpuTasks`, with batches that fit."""

    @wraps(method)
    def evaluate(self: Scorer, /, *arguments: Any, **options: Any) -> Any:
        task = partial(method, self, *arguments, **options)
        while self._may_halve_batches and self.eval_batch_size > 1:
            try:
                return self._workers.gpu_tasks.run('evaluation', task)
            except Exception as error:  # a metric's error has it as its cause
                if not is_out_of_gpu_memory(error):
                    raise
            # Only here has the traceback released the tensors of the failed batch.
            self.eval_batch_size //= 2
        return self._workers.gpu_tasks.run('evaluation', task)

    return cast('Method', evaluate)


class Scorer:
    """Computes the outputs, the loss, the accuracy and the metrics of parameter vectors.

    Attributes
    ----------
    trainable : Trainable
        Holds the metrics.
    has_accuracy : bool
    eval_batch_size : int
    gradient_batch_size : int or None
        The samples per pass for the gradient of a whole dataset; by default `eval_batch_size`.
    """

    eval_batch_size = SAMPLES
    gradient_batch_size: int | None = None
    _assumed: Decision | None = None
    _metrics: Metrics | None = None
    _may_halve_batches = False
    _has_independent_batches = True  # until an evaluation has changed some state

    def __init__(self, workers: Workers, trainable: Trainable, task: Task):
        self._workers, self._device, self._task = workers, workers.device, task
        self.trainable = trainable
        self._dimension = sum(layer.parameters for layer in workers.behavior.layers)
        self._forward_flops = sum(layer.flops for layer in workers.behavior.layers)
        self.connect()
        self.has_accuracy = self._evaluator.has_accuracy

    def connect(self) -> None:
        """Create the evaluation of the workers' current template."""
        self._metrics = None
        largest_batch = int(2 * EVALUATION_BYTES / self._bytes_per_sample)
        self._evaluator = Evaluator(self._workers.template, self._device, largest_batch)
        self._evaluator.decision = self._evaluator.decision or self._assumed

    def use_default_batch_sizes(self, training_batch: int) -> None:
        """Choose the batch sizes outside training. A full GPU may halve that of evaluation."""
        self.eval_batch_size = self.default_eval_batch_size(training_batch)
        self.gradient_batch_size = self._batch_size(training_batch, on_gpu=False)
        self._may_halve_batches = (
            self._workers.behavior.takes_any_batch and self._has_any_batch_size
        )

    def default_eval_batch_size(self, training_batch: int) -> int:
        """Return the training batch size, which fits in memory, or more where that is safe."""
        return self._batch_size(
            training_batch, on_gpu=self._device.is_gpu and self._has_any_batch_size
        )

    @property
    def _has_any_batch_size(self) -> bool:
        """Whether the scores do not depend on it. In a user's module, samples may interact."""
        return self._workers.inputs.data.is_builtin

    def _batch_size(self, training_batch: int, *, on_gpu: bool) -> int:
        if not self._workers.behavior.takes_any_batch:
            return training_batch
        scale = AT_ONCE / EVALUATION_BYTES if on_gpu else 1  # the host waits after every batch
        size = scale * EVALUATION_BYTES / self._bytes_per_sample
        # FLOPs also bound the activations of frozen layers, which autograd does not save.
        if not on_gpu or parameters_of(self._workers.module, trainable=False):
            size = min(size, scale * EVALUATION_FLOPS / max(1, self._forward_flops))
        return min(SAMPLES, max(training_batch, int(size)))

    @property
    def _bytes_per_sample(self) -> float:
        task = self._task
        targets = max(1, task.steps) * (prod(task.target_shape) if task.labels else 1)
        return (
            4 * (prod(task.inputs) + task.outputs * targets)
            + self._workers.behavior.activation_bytes
        )

    @property
    def loss_name(self) -> str:
        """The name of the loss, which says if its test value is only a mean over batches."""
        return self._workers.objective.name + ' (mean over batches)' * (not self._evaluator.is_mean)

    def require_accuracy(self) -> None:
        """Read the outputs as logits, with a warning, if the loss has not confirmed a rule."""
        if self.has_accuracy:
            return
        with seeded(0), trial_on_cpu():
            self._assumed = assumed_decision(self._workers.inputs, self._workers.template.outputs)
        if self._assumed is not None:
            self._evaluator.decision, self.has_accuracy = self._assumed, True
            warn_about_model(
                'The scenario uses accuracy, but the loss does not show which class the '
                'outputs predict, so they are read as logits. If they are not logits, use the loss '
                'instead, as in `stop.loss` or `evaluate.target_loss`.'
            )

    @reproducible_torch()
    @_halves_batches
    def outputs(
        self, parameters: Floats, inputs: NDArray[Any], statistics: Floats | None = None
    ) -> Floats:
        """Run the forward pass for each worker's parameters and inputs."""
        form, objective = self._evaluator.forward
        if form.step is not None:
            raise DataError(
                "torch: This needs the module's outputs, but a `step` returns only the loss. Pass "
                '`(module, loss)` instead. For `view.test_outputs`, a `predict` that returns one '
                "row of outputs per sample and the batch's targets also works."
            )
        results, size = [], self.eval_batch_size
        running = self._running(len(parameters), statistics)
        for vector, own, rows in zip(parameters, running, inputs, strict=True):
            with self._evaluating(vector, own) as replica:
                arrays = (form.convert(rows[k : k + size]) for k in range(0, len(rows), size))
                outputs = (
                    form.forward(replica.module, self._device.tensor(array)) for array in arrays
                )
                parts = [*map(objective.predictions, outputs)]
                results.append(self._device.array(self._device.torch.cat(parts)))
        return np.stack(results)

    @DIVERGENCE
    @reproducible_torch()
    def evaluate(
        self,
        parameters: Floats,
        inputs: NDArray[Any],
        targets: NDArray[Any],
        statistics: Floats | None = None,
    ) -> Evaluation:
        """Return the loss and accuracy of one or more parameter vectors."""
        stack = parameters.reshape(-1, self._dimension)
        samples = Samples(inputs, targets)
        scores = [
            self._score(vector, running, samples, new_pairs())
            for vector, running in zip(stack, self._running(len(stack), statistics), strict=True)
        ]
        losses, accuracies, perplexities = np.array(scores).T.reshape(3, *parameters.shape[:-1])
        if not (self._task.tokens and self._task.steps):
            perplexities = np.full_like(losses, np.nan)
        return Evaluation(losses, accuracies, perplexities)

    @DIVERGENCE
    @reproducible_torch()
    def classify(self, parameters: Floats, samples: Samples, statistics: Floats) -> NDArray[Any]:
        """Return the labels and the predictions that `evaluate` counts, with shape (2, n)."""
        pairs: Pairs = []
        self._score(parameters, statistics.ravel(), samples, pairs)
        return join_pairs(pairs)

    @DIVERGENCE
    @reproducible_torch()
    @_halves_batches
    def measure(
        self,
        parameters: Floats,
        samples: Samples,
        statistics: Floats,
        history: History | None = None,
    ) -> dict[str, float]:
        """Return the user's metrics of one parameter vector, and update Lightning's *history*."""
        size = self.eval_batch_size
        if self._metrics is None or self._metrics.own is not self.trainable:
            self._metrics = Metrics(self.trainable, *self._evaluator.forward, self._device)
        with self._evaluating(parameters, statistics) as replica:
            module = replica.module
            values = self._metrics.measure(module, samples, size)
            if has_validation_step(module):
                batches = self._workers.inputs.sized_batches(
                    samples, size, self._device.evaluation_tensor
                )
                values |= self._metrics.validate(module, batches, history)
        return values

    @DIVERGENCE
    @reproducible_torch()
    @_halves_batches
    def outputs_of_predict(
        self, parameters: Floats, samples: Samples, statistics: Floats
    ) -> NDArray[Any] | None:
        """Return the outputs of a step's `predict`, or None unless it gives a row per sample."""
        if self.trainable.predict is None:
            return None
        metrics = Metrics(self.trainable, *self._evaluator.forward, self._device)
        with self._evaluating(parameters, statistics.ravel()) as replica:
            return metrics.predict(replica.module, samples, self.eval_batch_size)

    @property
    def has_metrics(self) -> bool:
        """Whether `measure` has anything to compute."""
        return bool(self.trainable.metrics) or has_validation_step(self._workers.module)

    def metric_directions(self) -> dict[str, Direction]:
        """Return the best direction of each metric. Only a call reveals the keys of some."""
        if self._metrics is not None:
            return self._metrics.directions
        own, directions = self.trainable, self.trainable.metric_directions()
        if self.has_metrics:
            with (
                suppress(DataError),  # the run reports it, if the test set fails too
                self._workers.trial(),
                restoring([own.metrics, own.predict], parts_of(own.module)),
                warnings.catch_warnings(action='ignore'),
            ):
                samples = self._workers.inputs.real_trial(
                    min(self._workers.inputs.data.batch_size, 32)
                )
                self.measure(
                    flatten(parameters_of(self._workers.module, trainable=True)),
                    samples,
                    self._workers.statistics,
                )
                directions = self.metric_directions()
            self._metrics = None
        return directions

    @property
    def has_end_hooks(self) -> bool:
        """Whether `end_training` has anything to call."""
        trainer = trainer_of(self._workers.module)
        return trainer is not None and not trainer.hooks.isdisjoint(END_HOOKS)

    @reproducible_torch()
    def end_training(self, parameters: Floats, statistics: Floats) -> None:
        """Call the last hooks of a `LightningModule`, on a copy with these weights."""
        with self._evaluating(parameters, statistics) as replica:
            end_training(replica.module.trainer)

    @property
    def averaged_metrics(self) -> set[str]:
        """The metrics that `measure` has computed as means over batches."""
        return self._metrics.averaged if self._metrics else set()

    @_halves_batches
    def _score(
        self, parameters: Floats, statistics: Floats, samples: Samples, pairs: Pairs | None
    ) -> tuple[float, float, float]:
        """Evaluate one parameter vector, in threads if its batches cannot affect each other."""
        size = self.eval_batch_size
        threads = 1
        if (
            self._workers.concurrent
            and self._has_independent_batches
            and not self._workers.inputs.step
        ):
            threads = count_threads(
                len(samples.inputs), size, self._forward_flops, 4 * self._dimension
            )
        if pairs:  # those of a failed attempt
            pairs.clear()
        with self._evaluating(parameters, statistics) as replica, ExitStack() as stack:
            if threads == 1:
                return self._evaluator.evaluate(replica.module, samples, size, pairs)

            def borrow_others() -> list[Replica]:
                loans = (self._evaluating(parameters, statistics) for _ in range(threads - 1))
                return [*map(stack.enter_context, loans)]

            shared = self._workers.template.shared_variables()
            passes = ParallelPasses(
                replica,
                borrow_others,
                shared,
                size * self._forward_flops,
                has_state=self._workers.has_state,
            )
            with suppress(LateChangeError):
                scores = self._evaluator.evaluate(replica.module, samples, size, pairs, passes)
                self._has_independent_batches = not passes.has_changed_state
                return scores
        self._has_independent_batches = False
        return self._score(parameters, statistics, samples, pairs)

    @contextmanager
    def _evaluating(self, parameters: Floats, statistics: Floats) -> Iterator[Replica]:
        """Lend a copy of the module in evaluation mode, with these weights."""
        # Some modules sample in evaluation too, such as F.dropout without training=False.
        # Trial passes show only the noise of training, and a GPU may not watch a user's module.
        may_sample = (
            self._workers.behavior.is_random or self._workers.has_state or self._device.is_gpu
        )
        seeding = seeded(0) if may_sample else nullcontext()
        state, rounds = self._workers.scored_state(), self._workers.completed_rounds
        with self._workers.for_evaluation(state) as replica, seeding:
            replica.load(parameters, statistics)
            mixes_devices = self._workers.copies.mixes_devices or self.has_metrics
            with (
                self._device.torch.no_grad(),
                in_round(max(1, rounds)),
                # It converts tensors for metrics such as scikit-learn's.
                computing_on(self._device, converts=True) if mixes_devices else nullcontext(),
            ):
                yield replica

    def _running(self, workers: int, statistics: Floats | None) -> Floats:
        values = self._workers.statistics if statistics is None else statistics
        return np.broadcast_to(values, (workers, self._workers.statistics.size))
