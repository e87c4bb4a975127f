"""Record the metrics of a user's `Trainable`, for the models and data of the test scores."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

import numpy as np

from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.learning import Learning, Samples
from bosphorus.simulator.learning.arrays import Floats
from bosphorus.simulator.results.measures import MEAN_OVER_BATCHES
from bosphorus.simulator.results.schema.entries import Direction
from bosphorus.simulator.training.measurement.monitors import Monitor
from bosphorus.simulator.training.measurement.progress.evaluations import ScoredModel, map_tested
from bosphorus.simulator.training.measurement.progress.scoreboard import Scoreboard

if TYPE_CHECKING:
    from bosphorus.simulator.learning.torch_backend.model import TorchModel

History = dict[Any, Any]
Row = tuple[str, float, Direction, bool]  # name, value, direction, and whether batches are averaged


class TrainableMetrics(Monitor):
    """Records the metrics of a PyTorch module, and lets its evaluations read the round."""

    def __init__(self, board: Scoreboard, learning: Learning, module: TorchModel):
        self._board = board
        self._learning = learning
        self._module = module
        self._history: History = {}  # of Lightning; a resumed run gets it from `observe`
        has_custom_target = board.target is not None and board.target.is_custom
        if has_custom_target and 'target_metric' in module.scorer.metric_directions():
            raise DataError(
                'A run with a target for a custom metric stores that target as `target_metric`, '
                'which is also the name of one of your metrics. Rename that metric.'
            )
        self._is_targeted = board.stop.metric is not None or has_custom_target

    def round_counted(self) -> None:
        """Update the round that the module's evaluations see."""
        self._module.workers.completed_rounds = self._board.rounds

    def tested(self) -> None:
        """Record the metrics, if the target needs them."""
        if self._is_targeted:
            self._record()

    def evaluated(self) -> None:
        """Record the metrics, unless the test has done so."""
        if not self._is_targeted:
            self._record()

    def _record(self) -> None:
        evaluations = self._board.evaluations
        if not self._module.scorer.has_metrics or not (models := evaluations.scored_models()):
            return
        rows, self._history = self._board.observe(lambda: self._measure(models))
        for name, value, best, is_averaged in rows:
            evaluations.declare(name, best=best)
            evaluations.scopes[name] |= evaluations.latest.scopes['test_loss']
            evaluations.record(name, value)
            if is_averaged:
                evaluations.scopes[name]['combined'] = MEAN_OVER_BATCHES

    def _measure(self, models: Sequence[ScoredModel]) -> tuple[list[Row], History]:
        """Return the mean of each metric over *models*, and the history after the first model."""
        results = map_tested(self._measure_one, self._learning, models)
        names = dict.fromkeys(name for values, _ in results for name in values)
        best, averaged = (
            self._module.scorer.metric_directions(),
            self._module.scorer.averaged_metrics,
        )
        rows = []
        for name in names:
            mean = float(np.mean([values[name] for values, _ in results if name in values]))
            rows.append((name, mean, best[name], name in averaged))
        return rows, results[0][1] if self._board.rounds else {}  # round 0 does not count

    def _measure_one(
        self, parameters: Floats, samples: Samples, statistics: Floats
    ) -> tuple[dict[str, float], History]:
        history = dict(self._history)
        return self._module.scorer.measure(
            parameters, samples, statistics.ravel(), history
        ), history
