"""Evaluate the model of a run on schedule, look for its target, and keep the best model."""

from __future__ import annotations

import math
from collections.abc import Callable, Collection, Sequence
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass, field, replace
from functools import cached_property
from typing import TYPE_CHECKING, Any, NamedTuple, Protocol, TypeVar

import numpy as np

from bosphorus.simulator.learning import Evaluation, Learning, Samples
from bosphorus.simulator.learning.arrays import DIVERGENCE, Floats
from bosphorus.simulator.learning.gradients.pool import HeldStatistics, KnownStatistics
from bosphorus.simulator.learning.models.predictions import Pairs, collect_predictions
from bosphorus.simulator.learning.scores.confusion import missing_requirement
from bosphorus.simulator.results.measures import AVERAGE_MODEL_LOSS, AVERAGE_MODEL_SCORES
from bosphorus.simulator.results.schema.entries import Direction, Kind
from bosphorus.simulator.training.measurement.progress.stopping import ROUNDING
from bosphorus.simulator.training.measurement.progress.target import TargetChecks, TargetSearch
from bosphorus.simulator.training.measurement.updates.decisions import Decisions

if TYPE_CHECKING:
    from bosphorus.simulator.training.measurement.progress.scoreboard import Scoreboard

TEST_SCORES = ('test_loss', 'test_accuracy', 'test_perplexity')
MAX_CURVE_CLIENTS = 200  # limit for testing the global model on every client at each evaluation

Result = TypeVar('Result')


class Held(Protocol):
    """A model whose parameters a resumed run loads only if they are read, such as a `Vector`."""

    @property
    def value(self) -> Floats:
        """The parameters, of shape (d,)."""


class ScoredModel(NamedTuple):
    """One of the models whose mean is a run's test score.

    Its running statistics and its test *samples* default to those of the global model.
    """

    model: Held
    held_statistics: HeldStatistics | None = None
    samples: Samples | None = None

    @property
    def statistics(self) -> Floats | None:
        """Its own running statistics. Like the model, read them within `Scoreboard.observe`."""
        return None if self.held_statistics is None else self.held_statistics.value


def map_distinct(
    measure: Callable[[ScoredModel], Result], models: Sequence[ScoredModel]
) -> list[Result]:
    """Return *measure* of each model. Those that workers share on the same samples run once."""
    results: dict[tuple[int, ...], Result] = {}
    keys = [tuple(map(id, scored)) for scored in models]
    for key, scored in zip(keys, models, strict=True):
        if key not in results:
            results[key] = measure(scored)
    return [results[key] for key in keys]


def map_tested(
    measure: Callable[[Floats, Samples, Floats], Result],
    learning: Learning,
    models: Sequence[ScoredModel],
) -> list[Result]:
    """Return ``measure(parameters, test samples, statistics)`` for each of the *models*."""
    shared = learning.statistics()

    def measure_one(scored: ScoredModel) -> Result:
        statistics = shared if scored.statistics is None else scored.statistics
        return measure(scored.model.value, scored.samples or learning.data.test, statistics)

    return map_distinct(measure_one, models)


def _with_statistics(models: Sequence[ScoredModel], shared: HeldStatistics) -> list[ScoredModel]:
    return [
        scored._replace(held_statistics=shared) if scored.held_statistics is None else scored
        for scored in models
    ]


class ScoredModels(Protocol):
    """Lists the models of the current test. Call it outside of `Scoreboard.observe`."""

    def __call__(self, *, every_node: bool = False) -> Sequence[ScoredModel]:
        """With *every_node*, also list the nodes that the test scores leave out."""


@dataclass(eq=False)
class Snapshot:
    """One evaluated model with all its scores. The final values of a run come from one of these.

    Attributes
    ----------
    round : int
        The number of rounds completed.
    model : Held, optional
    values : dict of str to float
        The metrics that describe the model.
    scopes : dict of str to dict
        For some of these, the `model` and the `data` that they refer to.
    client_scores : array, shape (n, 3), optional
        Loss, accuracy and perplexity of each honest worker's personal model.
    on_clients : dict of str to float
        The scores on the workers' test splits, by their names on the test set, such as `test_loss`.
    statistics : array, optional
        The model's running statistics, if they are no longer those of the run.
    of_workers : dict of int to ScoredModel
        The personal model of each honest worker, by its id, if they are to be saved.
    tested : sequence of ScoredModel
        The models behind the test scores, if the run may end with them after they have changed.
    tested_on_clients : sequence of ScoredModel
        The same for the scores on the clients' test splits.
    personal_models : sequence of ScoredModel
        The models behind *client_scores*, if the run may end with them after they have changed.
    class_measures : dict of str to float
        The measures of the confusion matrix, once a listed metric has computed them.
    """

    round: int = 0
    model: Held | None = None
    values: dict[str, float] = field(default_factory=dict)
    scopes: dict[str, dict[str, str]] = field(default_factory=dict)
    client_scores: Floats | None = None
    statistics: Floats | None = None
    on_clients: dict[str, float] = field(default_factory=dict)
    of_workers: dict[int, ScoredModel] = field(default_factory=dict)
    tested: Sequence[ScoredModel] = ()
    tested_on_clients: Sequence[ScoredModel] = ()
    personal_models: Sequence[ScoredModel] = ()
    class_measures: dict[str, float] = field(default_factory=dict)


class Evaluations:
    """Evaluates the current model of a `Scoreboard`, which takes no simulated time.

    Attributes
    ----------
    latest, best : Snapshot
        The last evaluation, and the one with the best validation score, if any.
    since_best : int
        The number of evaluations since *best*.
    search, client_search : TargetSearch, optional
        Track when the test scores reach the target, and when those on the workers' test splits do.
    scopes : dict of str to dict
        The model, data, unit or direction of the metrics that are not part of a `Snapshot`.
    before_test : callable
        Called before each test, to compute the current model outside of `Scoreboard.observe`.
    evaluator : callable, optional
        Evaluates the run's models on their test data, instead of `score`.
    validator : callable, optional
        Evaluates the run's models on their validation data, instead of `score`.
    scored_models : callable
        Lists the models that *evaluator* tests, so that other metrics can describe the same ones.
    client_models : callable
        Lists the model of each federated client with its test split, if clients have splits.
    decisions : Decisions, optional
        Receives the decisions of aggregation rules, if a metric can read them.
    test_passes : int
        The number of models that one evaluation tests. *evaluator* sets it.
    predictions : list of Pairs
        The classes that the *scored_models* predicted in the *latest* test. An *evaluator* that
        also tests other models sets it. It is empty if a resumed run has skipped that test.
    """

    def __init__(self, board: Scoreboard):
        self._board = board
        self.latest = Snapshot(model=board.held)
        self.best: Snapshot | None = None
        self.since_best = 0
        self.search = TargetSearch(board.target) if board.target else None
        self.client_search: TargetSearch | None = None
        self.scopes: dict[str, dict[str, str]] = {}
        self.before_test: Callable[[], None] = lambda: None
        self.evaluator: Callable[[], Evaluation] | None = None
        self.validator: Callable[[], Evaluation] | None = None
        self.scored_models: ScoredModels = self.global_model
        self.client_models: Callable[[], Sequence[ScoredModel]] = list
        self.decisions: Decisions | None = None
        self.test_passes = 1
        self.predictions: list[Pairs] = []
        self._round_values: dict[str, float] = {}  # the metrics that are recorded between tests
        self._next_evaluation = board.every.count
        self._evaluated_at: tuple[float, int] | None = None  # the last evaluation's time and round
        self._checked_at = -1.0  # simulated time of the last target check
        self._check_rows: list[tuple[Any, ...]] = []  # its rows that are not in the metrics table
        self._target_checks: TargetChecks | None = None
        checks = board.every.checks_target if board.checks_target is None else board.checks_target
        if checks and board.learning is not None and not board.timing_only:
            self._target_checks = TargetChecks(board.learning)

    @property
    def is_tested(self) -> bool:
        """Whether the model has been tested at the current simulated time."""
        return self._is_checked or self._evaluated_at == self._moment

    @property
    def _moment(self) -> tuple[float, int]:
        """The time and the round. Several rounds end at once if the slowest peer crashes."""
        return self._board.now, self._board.rounds

    @property
    def _is_checked(self) -> bool:
        """Whether the current model has been tested for the target at this simulated time."""
        return (self._checked_at, self.latest.round) == self._moment

    @property
    def targeted(self) -> set[str]:
        """The names of the metrics that the run's target and `stop.metric` need in each test."""
        target = self._board.target
        return {*(self._board.stop.metric or ()), *([target.figure] if target else ())}

    # Called by the scoreboard

    def begin(self) -> None:
        """Evaluate the initial model."""
        self.evaluate()
        self._evaluated_at = None  # a run may end at once, and still needs its final evaluation

    def round_done(self) -> None:
        """Evaluate the model on schedule, and in between test it for the target."""
        board = self._board
        for search in self._pending_searches():
            search.round_done(board.spent())
        is_check_due = self._is_check_due()
        position = {
            'rounds': board.rounds,
            'steps': board.steps + ROUNDING,
            'epochs': board.epochs,
            'seconds': board.now,
        }[board.every.unit]
        if position >= self._next_evaluation:
            self.evaluate()
        elif is_check_due:
            self._check_target()
        while self._next_evaluation <= position:
            self._next_evaluation += board.every.count

    @DIVERGENCE
    def evaluate(self) -> None:
        """Evaluate the current model, unless it was already evaluated at this simulated time."""
        board = self._board
        if board.learning is None or board.held is None or board.timing_only:
            return
        if self._evaluated_at == self._moment:
            return
        self._evaluated_at = self._moment
        if self._is_checked:
            self._list_check()
        else:
            self._test(board.held)
        if board.learning.data.validation is not None:
            self._validate(board.learning, board.learning.data.validation)
        for hook in board.hooks.evaluated:
            hook()

    def repeat(self, tested: Collection[int]) -> None:
        """Evaluate again, because `scored_models` now lists more models.

        The devices that were *tested* keep their rows. The scores of the whole run that change are
        recorded again, and readers use the later value.
        """
        if not self.is_tested:
            return
        self.evaluate()  # to complete a check of the target
        earlier = self.latest
        self._checked_at = -1.0
        self._evaluated_at = None
        with self._board.withheld_metrics() as rows:
            self.evaluate()
        self.latest.values = earlier.values | self.latest.values
        self.latest.scopes = earlier.scopes | self.latest.scopes
        for row in rows:
            device, name, value = row[-3:]
            is_new = (
                value != earlier.values.get(name, value) if device < 0 else device not in tested
            )
            if is_new:
                self._board.cluster.recorder.metric(*row)

    def kept(self) -> Snapshot:
        """Run a final evaluation, and return the snapshot that the run ends with.

        With ``keep='best'``, this is the one with the best validation score.
        """
        self.evaluate()
        if self.best is not None and self._board.keep == 'best':
            return self.best
        return replace(self.latest, model=self._board.held, statistics=None)

    def keep_tested_models(self) -> None:
        """Add the models to a test that has just run. Doing so for every test would cost memory."""
        learning = self._board.learning
        if learning is None or not self.is_tested:
            return
        if 'test_accuracy' in self.latest.values or learning.data.target_scales:
            shared = learning.held_statistics or KnownStatistics(learning.statistics())
            self.latest.tested = _with_statistics(self.scored_models(), shared)
            self.latest.tested_on_clients = _with_statistics(self.client_models(), shared)

    # Called during an evaluation

    def score(self, samples: Samples | None = None) -> Evaluation:
        """Evaluate the current model on *samples*, by default the test set."""
        board = self._board
        learning, held = board.learning, board.held
        assert learning is not None and held is not None  # noqa: S101 - only then is it called
        if samples is None:
            return board.observe(lambda: learning.evaluate(held.value))
        return board.observe(lambda: learning.evaluate_on(samples, held.value))

    def collect_predictions(self) -> AbstractContextManager[list[Pairs]]:
        """Collect the predictions of a `with` block, if the data allow a confusion matrix."""
        return collect_predictions() if self._has_classes else nullcontext([])

    @cached_property
    def _has_classes(self) -> bool:
        learning = self._board.learning
        return learning is not None and not missing_requirement(learning.data)

    def global_model(self, **_: bool) -> list[ScoredModel]:
        """Return the global model as the only one of the `scored_models`."""
        return [] if self._board.held is None else [ScoredModel(self._board.held)]

    def record(self, name: str, value: float) -> None:
        """Record a metric, whose value for the kept model goes into the summary.

        Between tests, *latest* describes an earlier model, so the value waits for the next test.
        """
        is_current = self.latest.round == self._board.rounds
        if not is_current or name in self._round_values:
            self._round_values[name] = value
        if is_current or self._board.timing_only:  # such a run has no tests
            self.latest.values[name] = value
        self._board.metric(name, value)

    def declare(
        self, name: str, *, best: Direction, kind: Kind = 'number', data: str = 'test_set'
    ) -> None:
        """Declare a user-defined metric, so that reports can format and rank it."""
        best = self._board.stated_directions.get(name, best)
        self.scopes[name] = {'model': 'global', 'data': data, 'best': best, 'kind': kind}

    def describe_test(self, model: str, data: str) -> None:
        """Record which model and data the test scores of the current evaluation describe."""
        self.latest.scopes |= {name: {'model': model, 'data': data} for name in TEST_SCORES}

    def record_client_scores(self, loss: float, accuracy: float) -> None:
        """Record the mean scores on the workers' test splits. Call it in every test."""
        board = self._board
        self.latest.on_clients |= {'test_loss': loss, 'test_accuracy': accuracy}
        if 'client_test_loss' not in self.scopes:  # a user's metric keeps its name
            board.metric('client_test_loss', loss)
        if 'client_test_accuracy' not in self.scopes and not math.isnan(accuracy):
            board.metric('client_test_accuracy', accuracy)
        target = board.target
        if self.client_search is None and target and target.figure in self.latest.on_clients:
            self.client_search = TargetSearch(target)

    def record_average_model(self, evaluation: Evaluation) -> None:
        """Record the test scores of the global model, which is the average of the nodes' models."""
        if not math.isnan(accuracy := float(evaluation.accuracy)):  # regression has none
            self.record('average_model_accuracy', accuracy)
        if AVERAGE_MODEL_LOSS not in self.scopes:  # a user's metric keeps its name
            self.record(AVERAGE_MODEL_LOSS, float(evaluation.loss))

    def _pending_searches(self) -> list[TargetSearch]:
        searches = self.search, self.client_search
        return [search for search in searches if search and not search.reached]

    def _is_check_due(self) -> bool:
        """Return whether to test the model for the target now."""
        board, checks = self._board, self._target_checks
        if checks is None or not (self._pending_searches() or board.stop.has_target):
            return False
        return checks.is_due(board.rounds, board.epochs, board.samples, self.test_passes)

    @DIVERGENCE
    def _check_target(self) -> None:
        """Evaluate only the test set, so that early stopping and other metrics are unaffected.

        Unless *every* is `auto`, the curves get only the check that reaches the target.
        """
        board = self._board
        if board.held is None or self.search is None:
            return
        pending = self._pending_searches()
        self._checked_at = board.now
        with board.withheld_metrics() as self._check_rows:
            self._test(board.held)
        if board.every.checks_target or any(search.reached for search in pending):
            self._list_check()

    def _list_check(self) -> None:
        for row in self._check_rows:
            self._board.cluster.recorder.metric(*row)
        self._check_rows = []

    def _test(self, model: Held) -> None:
        board = self._board
        self.before_test()
        self.latest = latest = Snapshot(board.rounds, model, dict(self._round_values))
        self.describe_test('global', 'test_set')
        if board.batch_loss is not None:
            latest.values['train_loss'] = board.batch_loss
        with self.collect_predictions() as self.predictions:
            evaluation = (self.evaluator or self.score)()
        self.record('test_loss', float(evaluation.loss))
        tests_global_model = latest.scopes['test_loss']['model'] == 'global'
        if (self.targeted & AVERAGE_MODEL_SCORES) - latest.values.keys():  # there is one model
            self.record_average_model(evaluation if tests_global_model else self.score())
        if math.isnan(evaluation.loss) or not board.observe(lambda: np.isfinite(model.value).all()):
            board.metrics.setdefault('diverged', board.rounds)
        board.metric('bytes', board.bytes)
        board.metric('messages', board.cluster.fabric.totals['messages'])
        board.record_axes()
        for name in ('perplexity', 'accuracy'):  # defined only for tokens and classes, respectively
            if not math.isnan(value := float(getattr(evaluation, name))):
                self.record(f'test_{name}', value)
        for hook in board.hooks.tested:
            hook()
        for search in self._pending_searches():
            # Only the nodes' models of an asynchronous run change between the ends of rounds.
            is_global = tests_global_model
            if search.target.is_custom:
                is_global = self.scopes.get(search.target.figure, {}).get('model') in (
                    None,
                    'global',
                )
            is_current = board.cluster.is_asynchronous and not is_global
            cost = board.spent() if is_current else search.last_round
            scores = latest.values if search is self.search else latest.on_clients
            search.tested(scores.get(search.target.figure, math.nan), cost)

    def _validate(self, learning: Learning, samples: Samples) -> None:
        evaluation = self.validator() if self.validator else self.score(samples)
        latest = self.latest
        if not math.isnan(accuracy := float(evaluation.accuracy)):
            self.record('val_accuracy', accuracy)
        self.record('val_loss', loss := float(evaluation.loss))
        self.since_best += 1
        if self.best is None:
            is_best = True
        elif self._board.select_by == 'accuracy':
            is_best = accuracy > self.best.values.get('val_accuracy', math.nan)
        else:
            is_best = loss < self.best.values['val_loss']
        if is_best:  # the monitors add their metrics to the same snapshot
            latest.statistics = learning.statistics()
            if self._board.keep == 'best':
                self.keep_tested_models()
            self.best = latest
            self.since_best = 0
