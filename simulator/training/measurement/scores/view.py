"""The view of a run that a metric receives."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from types import MappingProxyType
from typing import Any, NamedTuple, get_args

import numpy as np

from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.learning import Learning, freeze_array
from bosphorus.simulator.learning.arrays import Floats
from bosphorus.simulator.learning.gradients.regularization import Regularization
from bosphorus.simulator.learning.scores.confusion import class_measures
from bosphorus.simulator.learning.scores.objective import Objective, Weighting
from bosphorus.simulator.learning.scores.output_scores import OutputsAndTargets
from bosphorus.simulator.learning.scores.probe import Measure, Probe
from bosphorus.simulator.seeds import Seeds
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.training.basics.run_info import RunInfo
from bosphorus.simulator.training.measurement.progress.evaluations import ScoredModel
from bosphorus.simulator.training.measurement.progress.scoreboard import Scoreboard
from bosphorus.simulator.training.measurement.scores.classes import (
    UNKNOWN_PREDICTIONS,
    tested_confusion,
)
from bosphorus.simulator.training.measurement.scores.tested_outputs import Transform, tested_outputs
from bosphorus.simulator.training.measurement.updates.decisions import Decisions

TRAINING_MODE = (
    'The gradient of a metric was computed with fixed dropout masks and batch statistics, because '
    'the model behaves differently in training. It does not vanish at a minimum of `objective`. '
    'Remove dropout and batch normalization, or use `objective`.'
)


class Reads(NamedTuple):
    """The objectives that a metric has evaluated, and the parameters that it has read."""

    weightings: tuple[Weighting, ...] = ()
    has_models: bool = False
    has_model: bool = False


class ObservedRun:
    """What the views of all evaluations of a run have in common.

    Parameters
    ----------
    optimizers : sequence of Choice
        The scenario's optimizer, followed by its server optimizer if it has one.

    Attributes
    ----------
    penalties : dict of str to float
        The factors of the penalties in the objective.
    """

    def __init__(
        self,
        board: Scoreboard,
        learning: Learning,
        info: RunInfo,
        regularization: Regularization,
        optimizers: Sequence[Choice],
    ):
        self.board = board
        self.learning = learning
        self.info = info
        self.decisions = Decisions()
        self._regularization = regularization
        self._probes: dict[Measure, Probe] = {}
        self._objectives: dict[Weighting, Objective] = {}
        self.penalties = regularization.penalties
        self._other_decays = [item for item in optimizers if item.options.get('weight_decay')]
        if optimizers[0] in self._other_decays and optimizers[0].properties.is_sgd:
            self.penalties['weight_decay'] = self._other_decays.pop(0).options['weight_decay']

    def objective(self, weighting: Weighting) -> Objective:
        """Return the penalized loss on the honest workers' samples."""
        if weighting not in self._objectives:
            self._objectives[weighting] = self._build_objective(weighting)
        return self._objectives[weighting]

    def _build_objective(self, weighting: Weighting) -> Objective:
        for optimizer in self._other_decays:
            warn(
                f'The objective of the metrics leaves out the `weight_decay` of {optimizer.name}, '
                'because only that of `learning.optimizer: sgd` is known to be an L2 penalty. Set '
                'it to 0, and use `learning.regularization.l2`.',
                kind='assumption_violated',
            )
        workers = range(len(self.learning.shards))
        honest = [number for number in workers if number not in self.info.byzantine_at]
        decay = self.penalties.get('weight_decay', 0.0)
        return Objective(self.learning, honest or workers, self._regularization, decay, weighting)

    def class_measures(self, models: Sequence[ScoredModel]) -> dict[str, float]:
        """Return the measures of the confusion matrix of *models*, once per test."""
        test = self.board.evaluations.latest
        if not test.class_measures:
            accuracy = test.values.get('test_accuracy')
            predictions = self.board.evaluations.predictions
            matrix = tested_confusion(self.learning, models, accuracy, predictions)
            if matrix is None:
                raise DataError(f'{UNKNOWN_PREDICTIONS} Remove this metric from `evaluate.also`.')
            test.class_measures = class_measures(matrix)
        return test.class_measures

    def probe(self, measure: Measure) -> Probe:
        """Return the `Probe` for one of its measures."""
        if measure not in self._probes:
            rng = Seeds(self.board.cluster.seeds.seed).stream('probe')
            self._probes[measure] = Probe(self.learning, [measure], rng)
        return self._probes[measure]


class RunView:
    """A read-only view of a run at one evaluation, which is passed to a metric.

    Nothing that a metric computes takes simulated time, or is seen by the algorithm.
    """

    def __init__(
        self, run: ObservedRun, models: Sequence[ScoredModel], tested: Sequence[ScoredModel] = ()
    ):
        self._run = run
        self._tested = tested  # those of the test scores, with their test samples
        self._models = models
        self._reads = Reads()

    def __bound_values__(self) -> tuple[Sequence[ScoredModel], ...]:
        return self._models, self._tested

    @property
    def model(self) -> Floats:
        """The global model, of shape (d,). If nodes hold different models, it is their average.

        It lacks batch-norm statistics, so use `test_outputs` instead of loading it into a module.
        """
        self._reads = self._reads._replace(has_model=True)
        parameters: Any = self._run.board.parameters
        return freeze_array(parameters.view())

    @property
    def models(self) -> Floats:
        """The models behind the test scores, of shape (k, d).

        There is one row per honest node if their models differ or are personal. Otherwise the only
        row is `model`.
        """
        self._reads = self._reads._replace(has_models=True)
        return freeze_array(np.stack([scored.model.value for scored in self._models]))

    @property
    def attackers(self) -> frozenset[int]:
        """The ids of the Byzantine workers."""
        workers = self._run.board.cluster.workers
        return frozenset(workers[number] for number in self._run.info.byzantine_at)

    @property
    def accepted(self) -> Mapping[int, float]:
        """For each worker's id, the fraction of honest receivers whose last decision accepted it.

        A decision is the `selected` of a rule's `Outcome`. The value is 1 before any decision, and
        0 after an honest node has called `node.exclude`.
        """
        self._run.board.note_timing_read()  # an exclusion is not a step of the journal
        return MappingProxyType(self._run.decisions.accepted(self._run.board.cluster.workers))

    @property
    def at(self) -> Mapping[str, float]:
        """The position in seconds, rounds, epochs, steps, bytes, bytes_up and, if any, tokens."""
        self._run.board.note_timing_read()
        return MappingProxyType(self._run.board.position())

    def loss(self, model: Any, *, weighting: Weighting = 'samples') -> float:
        """Return the mean loss of *model* on the honest workers' samples, plus the penalties.

        The penalties are those of `learning.regularization` and the `weight_decay` of SGD. Every
        sample has the same weight, or with ``weighting='uniform'`` every worker. Built-in NumPy
        models are evaluated in float64.
        """
        return self._objective(weighting).loss(self._parameters('loss', model))

    def gradient(self, model: Any, *, weighting: Weighting = 'samples') -> Floats:
        """Return the gradient of `loss` at *model*, of shape (d,), without clipping."""
        network = self._run.learning.model
        if network.noise or network.statistics.size:
            warn(TRAINING_MODE, kind='assumption_violated')
        return self._objective(weighting).gradient(self._parameters('gradient', model))

    def test_outputs(self, transform: Transform | None = None) -> list[OutputsAndTargets]:
        """Return a pair ``(outputs, targets)`` for each of the models behind the test scores.

        There is one pair, unless the nodes' models differ or are personal. In a search, the samples
        are the validation data. The metric must declare ``MetricProperties(data='test_set')``.

        A classifier's outputs are its logits, of shape (n, classes), or (n, 1) for a single logit.
        Its targets are class positions, of shape (n,). In regression, both have shape (n, k) and
        the targets' own units. If the two shapes differ, the targets stay standardized.

        *transform* gets a copy of all inputs as one NumPy array, in the dataset's layout, and
        returns an array of that shape. The models run on the result.
        """
        if not self._tested:
            raise DataError(
                'view.test_outputs: The metric must declare that it reads test data, so that a '
                "search can replace that data. Add `@MetricProperties(data='test_set')`."
            )
        return tested_outputs(self._run.learning, self._tested, transform)

    def _objective(self, weighting: Weighting) -> Objective:
        if weighting not in get_args(Weighting):
            raise DataError(f"`weighting` must be 'samples' or 'uniform', found {weighting!r}.")
        if weighting not in self._reads.weightings:
            self._reads = self._reads._replace(weightings=(*self._reads.weightings, weighting))
        return self._run.objective(weighting)

    def _parameters(self, method: str, model: Any) -> Floats:
        parameters, dimension = np.asarray(model), self._run.learning.model.dimension
        if parameters.shape != (dimension,):
            raise DataError(
                f'view.{method}: Expected one model of shape ({dimension},), found shape '
                f'{parameters.shape}. Pass `view.model`, or one row of `view.models`.'
            )
        return parameters


def reads_of(view: RunView) -> Reads:
    """Return what a metric has read from *view*."""
    return view._reads  # noqa: SLF001


def measure_classes(view: RunView) -> dict[str, float]:
    """Return the measures of the confusion matrix behind the current `test_accuracy`."""
    return view._run.class_measures(view._tested)  # noqa: SLF001


def probe_model(view: RunView, measure: Measure) -> dict[str, float]:
    """Return the curves of one measure of `Probe` for the global model."""
    return dict(view._run.probe(measure)(view.model))  # noqa: SLF001
