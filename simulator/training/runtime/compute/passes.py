"""Forward and backward passes through a submodule, as described in `Node.forward`."""

from __future__ import annotations

import operator
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from math import prod
from typing import TYPE_CHECKING, Any, NamedTuple

import numpy as np

from bosphorus.simulator.diagnostics.errors import AlgorithmError, ScenarioError
from bosphorus.simulator.learning import Learning
from bosphorus.simulator.learning.arrays import Floats
from bosphorus.simulator.learning.gradients.arguments import UserFunction
from bosphorus.simulator.learning.gradients.regularization import Regularized
from bosphorus.simulator.learning.gradients.requests import GRADIENT, decay_statistics
from bosphorus.simulator.learning.models.submodules import is_within
from bosphorus.simulator.learning.torch_backend.preparation.flops.meter import Meter
from bosphorus.simulator.learning.torch_backend.preparation.inputs import convert_targets
from bosphorus.simulator.learning.torch_backend.workers.passes import PassRequest
from bosphorus.simulator.signatures.calls import described_value
from bosphorus.simulator.training.basics.function_checks import (
    UnsuitableLearningError,
    function_problem,
)
from bosphorus.simulator.training.basics.journal.journal import observe
from bosphorus.simulator.training.basics.journal.marks import Skippable, pure
from bosphorus.simulator.training.basics.options import Settings
from bosphorus.simulator.training.basics.work import Work, finished_work
from bosphorus.simulator.training.experiment import Experiment
from bosphorus.simulator.training.lazy.graph import Graph
from bosphorus.simulator.training.lazy.training import EMPTY
from bosphorus.simulator.training.lazy.vectors import (
    Contribution,
    Layout,
    Vector,
    laid_out,
    reject_work,
)
from bosphorus.simulator.training.measurement.updates.step_size import lr_of
from bosphorus.simulator.training.nodes.state import NodeState
from bosphorus.simulator.training.runtime.compute.canceling import Progress, undo
from bosphorus.simulator.training.runtime.compute.computing import MAX_RUSHED, LocalTraining
from bosphorus.simulator.training.runtime.compute.modules import NodeModules
from bosphorus.simulator.training.runtime.costs.costs import ComputeCosts
from bosphorus.simulator.training.runtime.data import Batch, LocalData

if TYPE_CHECKING:
    from bosphorus.simulator.learning.torch_backend.workers.workers import Workers

Shape = tuple[int, ...]


@dataclass(eq=False, slots=True)
class _LossContribution(Contribution):
    """The samples of a loss, which travel with its gradients to the *workers* that use them."""

    workers: set[int] = field(default_factory=set)


class _Operands(NamedTuple):
    """The operands of both passes in the lazy graph, in the order of `_PassCall.__call__`."""

    weights: Vector
    statistics: Vector | None
    state: Vector | None
    rows: Any
    noise: Any
    label_rows: Any
    label_noise: Any


@dataclass(eq=False)
class _PassCall(Skippable):
    """One pass as a function of the lazy graph. Samples have None in *shapes*."""

    learning: Learning
    name: str
    place: slice
    shapes: tuple[Shape | None, ...]
    seed: int
    round: int
    is_backward: bool = False
    meter: Any = None
    user_code = 'submodule of `node.forward`'
    takes_device_arrays = True

    def __call__(self, upstream: Any, weights: Any, statistics: Any, state: Any, *data: Any) -> Any:
        """Return the result of `Workers.run_pass`."""
        request = PassRequest(
            self.name,
            self.place,
            weights,
            statistics,
            state,
            partial(self._load, *data),
            self.shapes.index(None) if None in self.shapes else None,
            self.seed,
            self.is_backward,
            upstream,
        )
        return self._workers.run_pass(request, self.round, self.meter)

    def _load(
        self, rows: Any, noise: Any, label_rows: Any, label_noise: Any, *activations: Any
    ) -> tuple[list[Any], Any]:
        load = self.learning.pool.load
        remaining = iter(activations)
        inputs = [
            self._workers.inputs.convert(load(rows, noise).inputs)
            if shape is None
            else next(remaining).reshape(shape)
            for shape in self.shapes
        ]
        if label_rows is None:
            return inputs, None
        return inputs, convert_targets(load(label_rows, label_noise).targets)

    @property
    def _workers(self) -> Workers:
        return self.learning.model.workers  # type: ignore[attr-defined, no-any-return]

    def __bound_values__(self) -> tuple[Any, ...]:
        return self.name, self.shapes, self.seed, self.round, self.is_backward


@dataclass(eq=False, repr=False, slots=True)
class Pass:
    """The result of `Node.forward`.

    Attributes
    ----------
    output : Vector or float
        The activations as a vector of kind ``'data'``, or the loss if the pass had *labels*.
    """

    output: Any
    _passes: Passes
    _node: NodeState
    _call: _PassCall
    _operands: _Operands
    _activations: list[Any]

    def backward(self, upstream: Any = None) -> Work:
        """Compute the submodule's gradient, and a list with the gradient of each activation.

        Pass the first to `Node.apply` or `Node.optimize`, which also updates the submodule's
        running statistics, and send the others back. The weights and the dropout are those of
        the forward pass, even if the node has taken a step since.

        Parameters
        ----------
        upstream : Vector, optional
            The gradient of `output`. A loss needs none. The samples of a loss travel with its
            gradients, and count once when a worker gets them. An array loses them.
        """
        arguments = self._node, self._call, self._operands, self._activations
        return self._node.claim(self._passes.backward(*arguments, self.output, upstream))


class Passes:
    """Runs the passes of submodules at once, because their time follows from counted FLOPs."""

    def __init__(
        self,
        experiment: Experiment,
        graph: Graph,
        data: LocalData,
        costs: ComputeCosts,
        training: LocalTraining,
        modules: NodeModules | None,
        settings: Settings,
    ):
        self._experiment = experiment
        self._learning = experiment.learning
        self._graph = graph
        self._data = data
        self._costs = costs
        self._training = training
        self._modules = modules
        self._settings = settings
        self._has_poisoned_loss = False

    def forward(
        self, node: NodeState, name: str, inputs: Sequence[Any], labels: Any, weights: Any
    ) -> Work:
        """Start a forward pass."""
        self._check_learning()
        place = self._training.layers[name]
        weights = self._checked_weights(node, name, place, weights)
        shapes = tuple(map(_shape_of, inputs))
        samples = [item for item, shape in zip(inputs, shapes, strict=True) if shape is None]
        if not inputs or len(samples) > 1:
            raise AlgorithmError(
                f'node.forward: Expected activations or one batch as the inputs of `{name}`, found '
                f'{len(samples)} batches.'
            )
        activations = [
            item if type(item) is Vector else np.array(item, np.float32).reshape(-1)
            for item, shape in zip(inputs, shapes, strict=True)
            if shape is not None
        ]
        batch = self._rows_and_noise(node, samples[0] if samples else None)
        is_same = bool(samples) and labels is samples[0]
        operands = _Operands(
            weights,
            weights.statistics.estimate if weights.statistics else None,
            node.module.latest,
            *batch,
            *(batch if is_same else self._rows_and_noise(node, labels)),
        )
        self._has_poisoned_loss |= self._has_poisoned_labels(operands.label_rows)
        seed = int(self._data.stream(node, 'functions').integers(2**56))
        call = _PassCall(self._learning, name, place, shapes, seed, node.round)
        results, flops = self._run(call, None, operands, activations)
        output = observe(self._graph.journal, lambda: results.value[1])
        if labels is None:
            output = self._as_data(results, 2, output)
        before = Progress.of(node, has_momentum=False)
        if self._modules and self._learning.model.workers.has_state:  # type: ignore[attr-defined]
            self._modules.record(node, self._item(results, 0, 0))
        result = Pass(output, self, node, call, operands, activations)
        work = self._work(node, flops, f'{name} forward', result)
        after = Progress.of(node, has_momentum=False)
        work.on_cancel = partial(self._cancel, node, (), before, after)
        return work

    def backward(
        self,
        node: NodeState,
        call: _PassCall,
        operands: _Operands,
        activations: list[Any],
        output: Any,
        upstream: Any,
    ) -> Work:
        """Start the backward pass of a forward pass with this *output*."""
        upstream = _checked_upstream(call.name, output, upstream)
        self._check_attack(node, operands)
        results, flops = self._run(replace(call, is_backward=True), upstream, operands, activations)
        gradient = self._as_gradient(node, results, operands.weights)
        shapes = [shape for shape in call.shapes if shape is not None]
        upstreams = [self._as_data(results, 2 + index, shape) for index, shape in enumerate(shapes)]
        losses = getattr(upstream, 'contributions', None) or ()
        if upstream is None:
            losses = (self._contribution(node, operands, output),)
        for vector in (gradient, *upstreams):
            vector.contributions = losses
        own = self._claim(node, losses)
        if own:
            gradient.contributions = own
            self._training.track_use(node, own, gradient, *upstreams)
        result = gradient, upstreams
        work = self._work(node, flops, f'{call.name} backward', result)
        work.on_cancel = partial(self._cancel, node, own, None, None)
        return work

    def _work(self, node: NodeState, flops: float, name: str, result: Any) -> Work:
        """Occupy the device for a pass. That of a rushing attacker takes no time."""
        if node.host == 'worker' and node.rushes and node.spins < MAX_RUSHED:
            return finished_work(name, result)
        return self._costs.run_function(node, flops, name, result)

    def _check_learning(self) -> None:
        learning = self._learning
        model: Any = learning.model
        problem = function_problem(['call'], model, self._experiment.scale, 1)
        if not problem and model.workers.inputs.step is not None:
            problem = (
                'node.forward: The module has its own step, which cannot be split into '
                'submodules. Pass a module whose `forward` returns the outputs, and set the loss '
                'separately.'
            )
        elif learning.passes_per_step > 1:
            problem = problem or (
                'node.forward: A pass takes one batch. Remove '
                '`learning.gradient_accumulation_steps`, and increase `learning.batch_size`.'
            )
        elif isinstance(learning.pool.model, Regularized):
            problem = problem or (
                'node.forward: The penalties and the clipping of `learning.regularization` need '
                "the whole model. Remove them, and use the optimizer's `weight_decay`."
            )
        elif self._settings.worker_momentum:
            problem = problem or (
                'node.forward: `worker_momentum` does not apply to the gradients of submodules. '
                "Remove it, and use the optimizer's `momentum`."
            )
        if problem:
            raise UnsuitableLearningError(problem)

    def _checked_weights(self, node: NodeState, name: str, place: slice, weights: Any) -> Vector:
        if node.holds and not any(is_within(name, held) for held in node.holds):
            raise AlgorithmError(
                f'node.forward: The {node.role} {node.number} holds only '
                f'{", ".join(map(repr, node.holds))}, but runs {name!r}. Add that to `holds`.'
            )
        if weights is None:
            return node.model[place]  # type: ignore[no-any-return]
        reject_work(weights)
        expected = 'model', place.start, place.stop - place.start
        if type(weights) is not Vector or (weights.kind, weights.start, len(weights)) != expected:
            raise AlgorithmError(
                f'node.forward: Expected `model[node.layers[{name!r}]]` as `weights`, found '
                f'{described_value(weights)}.'
            )
        return weights

    def _rows_and_noise(self, node: NodeState, batch: Any) -> tuple[Any, Any]:
        if batch is None:
            return None, None
        rows, noise = self._data.as_segment(node, batch, 'forward')
        return rows[0], None if noise is None else noise[0]

    def _run(
        self, call: _PassCall, upstream: Any, operands: _Operands, activations: Sequence[Any]
    ) -> tuple[Vector, float]:
        """Evaluate a pass, and return its results and its FLOPs."""
        graph = self._graph
        graph.check_arguments(call.__bound_values__())
        results = graph.derive(call, upstream, *operands, *activations, pure=False)

        def run(meter: Meter) -> None:
            call.meter = meter
            graph.settle((results,))

        rows = operands.label_rows if operands.rows is None else operands.rows
        key = {'name': call.name, 'shapes': call.shapes, 'is_loss': operands.label_rows is not None}
        kind = backward if call.is_backward else forward
        costs = self._training.functions.costs
        counted = costs.measure(UserFunction(kind, key, 0), 0 if rows is None else len(rows), run)
        return results, costs.charged(counted)

    def _item(self, results: Vector, index: int, length: int) -> Vector:
        return self._graph.derive(operator.getitem, results, index, length=length, pure=False)

    def _as_data(self, results: Vector, index: int, shape: Shape) -> Vector:
        vector = self._item(results, index, prod(shape))
        vector.steps = np.nan  # as the results of `Node.call`
        return laid_out(vector, Layout(shape or (1,)))

    def _as_gradient(self, node: NodeState, results: Vector, weights: Vector) -> Vector:
        graph = self._graph
        gradient = self._item(results, 0, len(weights))
        gradient.start = weights.start
        gradient.is_gradient = True
        gradient.steps = -1 / lr_of(self._experiment.optimizer_choice)
        if before := weights.statistics:
            after = self._item(results, 1, len(before.estimate))
            operands = before.estimate, after, graph.statistics_momentum
            batch = graph.derive(_batch_statistics, *operands, like=before.estimate, pure=False)
            gradient.statistics = graph.statistics_after(
                before, batch, gradient, node.data_owner, 1
            )
        return gradient

    def _contribution(self, node: NodeState, operands: _Operands, loss: float) -> Contribution:
        rows = operands.label_rows[None]
        noise = None if operands.label_noise is None else operands.label_noise[None]
        if (journal := self._graph.journal) is not None:
            journal.check_training(rows, None)
        contribution = _LossContribution(
            EMPTY, rows, noise, GRADIENT, (), None, node.data_owner, loss=loss
        )
        contribution.tokens = self._learning.tokens_in(rows, noise)
        return contribution

    def _claim(self, node: NodeState, losses: Sequence[Contribution]) -> list[_LossContribution]:
        """Count a step of a worker for each loss that is new to it. The first gets the samples."""
        own = []
        for loss in losses if node.host == 'worker' else ():
            if isinstance(loss, _LossContribution) and node.number not in loss.workers:
                step = loss
                if loss.workers:
                    step = replace(loss, batches=loss.batches[:, :0], tokens=0, counted=False)
                loss.workers.add(node.number)
                step.worker, step.round = node.number, node.round
                own.append(step)
        if own:
            self._training.record_contributions(node, own)
        return own

    def _cancel(
        self,
        node: NodeState,
        contributions: Sequence[_LossContribution],
        before: Progress | None,
        after: Progress | None,
        work: Work,
    ) -> None:
        undo(node, contributions, before, after, None)
        for contribution in contributions:  # a repeated pass counts instead
            contribution.workers.discard(node.number)
        self._costs.stop(node, work)

    def _has_poisoned_labels(self, rows: Any) -> bool:
        """Return whether an attack has changed the label of one of these samples."""
        if rows is None or rows.max() < self._learning.samples_per_epoch:
            return False
        targets = self._learning.pool.samples.targets
        return not np.array_equal(targets[rows], targets[self._learning.assigned(rows)])

    def _check_attack(self, node: NodeState, operands: _Operands) -> None:
        """Raise an error if an attacker trains on samples whose poisoned labels no loss reads."""
        if node.byzantine is None or self._has_poisoned_loss:
            return
        if self._has_poisoned_labels(operands.rows):
            attacks = ', '.join(attack.name for attack in node.attacks('data'))
            raise ScenarioError(
                f'adversary.{node.byzantine.role}: {attacks} changes the labels of worker '
                f'{node.number}, but the loss takes its labels from another node, so the attack '
                'would not reach them. Attack the values that it sends, as with `sign_flip`.'
            )


def forward() -> None:
    """Stand for all forward passes in the records and the warnings of `FunctionCosts`."""


def backward() -> None:
    """Like `forward`, for the backward passes."""


def _shape_of(argument: Any) -> Shape | None:
    """Return the shape of an activation, or None for samples."""
    reject_work(argument)
    if type(argument) is Vector and argument.layout is not None and argument.layout.shape:
        return argument.layout.shape
    if isinstance(argument, np.ndarray) and argument.dtype.kind == 'f':
        return tuple(argument.shape)
    if isinstance(argument, Batch | np.ndarray | list | range):
        return None
    hint = ' Pass its `output`.' if isinstance(argument, Pass) else ''
    raise AlgorithmError(
        'node.forward: Expected a batch, sample indices or the `output` of another pass as an '
        f'input, found {described_value(argument)}.{hint}'
    )


def _checked_upstream(name: str, output: Any, upstream: Any) -> Any:
    reject_work(upstream)
    if type(output) is not Vector:
        if upstream is not None:
            raise AlgorithmError('backward: Expected no argument after a pass with `labels`.')
        return None
    if isinstance(upstream, np.ndarray):
        upstream = np.array(upstream, np.float32).reshape(-1)
    if not isinstance(upstream, Vector | np.ndarray) or len(upstream) != len(output):
        hint = ' If `node.ask` has returned None, skip the batch.' if upstream is None else ''
        raise AlgorithmError(
            f'backward: Expected the gradient of the {len(output)} outputs of `{name}`, found '
            f'{described_value(upstream)}.{hint}'
        )
    return upstream


@pure
def _batch_statistics(before: Floats, after: Floats, momentum: float) -> Floats:
    """Return the statistics of a batch, given the running ones before and after it."""
    return (after - decay_statistics(before, 1 - momentum)) / momentum
