"""Warn if a metric weights the workers differently from the training algorithm."""

from __future__ import annotations

from collections.abc import Mapping
from itertools import permutations

import numpy as np

from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.learning.scores.objective import Weighting
from bosphorus.simulator.training.measurement.scores.view import ObservedRun

MIN_RATIO = 2.0  # of the squared gradient norms; above it, the weights cause most of the larger one

_UNITS: Mapping[Weighting, str] = {'samples': 'sample', 'uniform': 'worker'}


def warn_of_other_weighting(run: ObservedRun, weightings: Mapping[str, Weighting]) -> None:
    """Warn if the objective of a metric has a much larger final gradient than the other one.

    The weights of an algorithm depend on its rule, sampler and faults, so they are measured here
    instead of being declared.
    """
    model = run.learning.model
    if not weightings or model.noise or model.statistics.size:  # no gradient vanishes then
        return
    if run.objective('samples').has_equal_shards or (parameters := run.board.parameters) is None:
        return
    norms = {
        weighting: float(np.sum(run.objective(weighting).gradient(parameters) ** 2))
        for weighting in _UNITS
    }
    for weighting, other in permutations(_UNITS):
        names = [f'`{name}`' for name, used in weightings.items() if used == weighting]
        if names and norms[weighting] > MIN_RATIO * norms[other]:
            warn(
                f'In {" and ".join(names)}, every {_UNITS[weighting]} has the same weight. The '
                'shards differ in size, and training has come closer to the optimum in which all '
                f'{_UNITS[other]}s count equally. To measure that objective, set `weighting: '
                f"{other}` in the metric's options, or pass it to `view.loss` and `view.gradient`.",
                kind='biased_objective',
            )
