"""Record the metrics that `evaluate.also` lists."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial

from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.learning.scores.objective import Weighting
from bosphorus.simulator.registry.metrics import ProbeProperties, ScoreProperties
from bosphorus.simulator.results.schema.entries import Direction
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.signatures.guard import warn_on_failure
from bosphorus.simulator.training.measurement.monitors import Monitor
from bosphorus.simulator.training.measurement.scores.client_scores import record_client_curves
from bosphorus.simulator.training.measurement.scores.view import ObservedRun, RunView, reads_of
from bosphorus.simulator.training.measurement.scores.weighting import warn_of_other_weighting


class ListedMetrics(Monitor):
    """Records each metric at every evaluation, and in every test if it is a target."""

    def __init__(self, run: ObservedRun, metrics: Sequence[Choice]):
        self._run = run
        self._board = run.board
        self._evaluations = evaluations = run.board.evaluations
        self._probes = [item for item in metrics if isinstance(item.properties, ProbeProperties)]
        scalars = [metric for metric in metrics if metric not in self._probes]
        self._targeted = [metric for metric in scalars if metric.name in evaluations.targeted]
        self._others = [metric for metric in scalars if metric not in self._targeted]
        self._weightings: dict[str, Weighting] = {}  # of the metrics that read one objective
        for metric in scalars:
            properties = metric.properties
            if not isinstance(properties, ScoreProperties):  # those are in `METRICS`
                best: Direction = properties.best or 'neither'
                evaluations.declare(metric.name, best=best, data=properties.data)
        if scalars:
            evaluations.decisions = run.decisions

    def tested(self) -> None:
        """Record the metrics that are targets."""
        self._record(self._targeted)

    def evaluated(self) -> None:
        """Record the other metrics."""
        self._record(self._others)
        for probe in self._probes:
            curves = self._board.observe(partial(probe, RunView(self._run, ())))
            for name, value in curves.items():
                self._board.metric(name, value)

    def finished(self) -> None:
        """Warn if training has minimized another objective than a metric measures."""
        with warn_on_failure("diagnosis of the objective's weights"):
            warn_of_other_weighting(self._run, self._weightings)

    def _record(self, metrics: Sequence[Choice]) -> None:
        if not metrics:
            return
        models = self._evaluations.scored_models(every_node=True)
        on_test_set = {metric.name for metric in metrics if metric.properties.data == 'test_set'}
        tested = self._evaluations.scored_models() if on_test_set else ()
        for name in on_test_set & self._evaluations.scopes.keys():
            self._evaluations.scopes[name] |= self._evaluations.latest.scopes['test_loss']
        for metric in metrics:
            view = RunView(self._run, models, tested if metric.name in on_test_set else ())
            if metric.is_custom and self._board.journal is not None:
                self._board.journal.bindings.note_plugin(metric.name)
            value, weightings, has_models, has_model = self._board.observe(
                partial(_measure, metric, view)
            )
            self._evaluations.record(metric.name, value)
            if isinstance(metric.properties, ScoreProperties):
                scopes = self._evaluations.latest.scopes
                scopes[metric.name] = scopes['test_loss']
            if metric.is_custom and (has_model or has_models):
                self._warn_of_missing_statistics(metric.name, 'model' if has_model else 'models')
            if weightings:
                self._describe_objective(metric.name, weightings)
                if not has_models:
                    self._warn_of_personal_models(metric.name)
        record_client_curves(self._board, self._run.learning, [metric.name for metric in metrics])

    def _describe_objective(self, name: str, weightings: Sequence[Weighting]) -> None:
        """Store which objective a metric reads, so that reports do not rank different ones."""
        factors = [f'{penalty} {factor:g}' for penalty, factor in self._run.penalties.items()]
        description = ' and '.join(factors) or 'none'
        if 'uniform' in weightings:
            description += ' with uniform weights'
        self._evaluations.scopes[name]['penalty'] = description
        if len(weightings) == 1:
            self._weightings[name] = weightings[0]

    def _warn_of_missing_statistics(self, name: str, attribute: str) -> None:
        if self._run.learning.model.statistics.size:
            warn(
                f"The metric `{name}` reads `view.{attribute}`, which lacks the model's running "
                'statistics, such as those of batch normalization. A module that it loads these '
                "parameters into gives wrong outputs. Declare `data='test_set'`, and get the "
                'outputs from `view.test_outputs(transform)`.',
                kind='assumption_violated',
            )

    def _warn_of_personal_models(self, name: str) -> None:
        if self._evaluations.latest.scopes['test_loss']['model'] == 'personal':
            warn(
                f'`{name}` describes the global model, but the test scores describe personal '
                'models. Compare such runs by `test_loss` or `test_accuracy`, and remove the '
                'metric from `evaluate.also` unless you study the global model.',
                kind='assumption_violated',
            )


def _measure(metric: Choice, view: RunView) -> tuple[float, tuple[Weighting, ...], bool, bool]:
    value = float(metric(view))
    return value, *reads_of(view)
