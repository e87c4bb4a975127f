"""Resolve the name of a metric for a set of runs, and read its measured values."""

from __future__ import annotations

from collections.abc import Sequence
from math import isnan, nan
from typing import Final

from bosphorus.analysis.groups import Group
from bosphorus.analysis.metrics import curve
from bosphorus.analysis.metrics.curves import SUBSTITUTES
from bosphorus.analysis.metrics.scaling import tokens_per_sample
from bosphorus.analysis.ranking.default_metric import choose_metric, stated_direction
from bosphorus.analysis.reading.load import Run
from bosphorus.analysis.values.run_values import (
    Scope,
    declared,
    has_exact_consensus,
    has_lost_model,
    run_target,
    scope_of,
    value_of,
)
from bosphorus.analysis.values.scored_data import client_curve, common_column
from bosphorus.simulator.diagnostics.errors import BosphorusError
from bosphorus.simulator.results.measures import (
    CLIENT_COSTS,
    MEASURES,
    METRICS,
    curve_name,
    is_measure,
    measure_of,
    standard_name,
)
from bosphorus.simulator.results.metric_hints import suggest_metrics
from bosphorus.simulator.results.metric_names import user_metrics
from bosphorus.simulator.results.schema.entries import Best

_PLAIN_COSTS: Final = {column: name for name, column in CLIENT_COSTS.items()}


def applies(by: str, groups: Sequence[Group]) -> bool:
    """Return whether the given metric is available for at least one group."""
    return any(not isnan(value_of(by, group.first)) for group in groups)


class Metric:
    """The metric *by* as the runs of *groups* have recorded it, or else their default metric.

    *best* sets the direction of a user's metric.

    Attributes
    ----------
    by : str
        Its standard name.
    column : str
        The stored value by which all runs are ranked.
    measure : Measure
        Its declared properties.
    target : Target or None
        The target that all runs share, or None if there is no single one among the `targets`.
    """

    def __init__(self, groups: Sequence[Group], by: str = '', best: Best | None = None):
        custom = declared(groups)
        if by and not is_measure(by) and by not in custom:
            columns = [key for g in groups for key in g.first.summary if applies(key, (g,))]
            if by not in columns:
                hint = suggest_metrics(by, [*MEASURES, *columns])
                raise BosphorusError(f'Unknown measure {by!r}. {hint}')
        by = by or choose_metric(groups)
        self.groups = groups
        self.by: str = by if by in custom else _PLAIN_COSTS.get(by) or standard_name(by)
        self.column = by if by in _PLAIN_COSTS else common_column(self.by, groups)
        self.measure = custom.get(self.by) or measure_of(self.by)
        self.is_custom = self.by in custom
        self.is_builtin = self.by in METRICS and not self.is_custom
        if not self.is_builtin and (best := best or stated_direction(self.by, groups)):
            self.measure = self.measure._replace(
                best=best, wins=f'had the {best} {self.measure.title}'
            )
        self.on_client_splits = self.column != self.by
        is_weighted = self.on_client_splits and any(
            scope_of(self.column, g.first).data == 'label_mix' for g in groups
        )
        self.client_data = 'label_mix' if is_weighted else 'client_splits'
        self.counts_tokens = self.measure.unit == 'samples/s' and all(
            tokens_per_sample(g.first) for g in groups
        )
        self.targets = {goal for g in groups if (goal := run_target(g.first)) is not None}
        self.target = next(iter(self.targets)) if len(self.targets) == 1 else None
        self._scopes: dict[Run, Scope | None] = {}

    @property
    def lacks_direction(self) -> bool:
        """Whether this is a user's metric for which nothing says which values are better."""
        return not self.is_builtin and self.measure.best == 'neither'

    @property
    def scored(self) -> str:
        """The compared metric, or for a cost to a target, the metric of that target."""
        return self.target.figure if self.target and self.measure.to_target else self.by

    @property
    def curve(self) -> str:
        """The learning curve that ends in the metric, or '' if there is none."""
        if self.is_custom:
            return self.by
        if not (self.measure.curve and self.measure.curve.is_main):
            return ''
        if self.measure.source and not any(self.by in curve(g.first) for g in self.groups):
            return ''
        return self._on_same_data(curve_name(self.by))

    @property
    def target_curve(self) -> str:
        """The learning curve that has to reach the target, or '' if there is no single target."""
        return self._on_same_data(self.target.figure) if self.target else ''

    def _on_same_data(self, name: str) -> str:
        return client_curve(name, self.groups) if self.on_client_splits else name

    def measured(self, run: Run) -> float:
        """Return the value that a run has recorded, even if it diverged."""
        may_be_builtin = self.is_custom and measure_of(self.by).source
        if may_be_builtin and self.by not in user_metrics(run.summary):
            return nan  # this run has only the built-in measure of that name
        # The test scores of a diverged model have the worst value, and `client_*` may be missing.
        is_lost = self.on_client_splits and self.measure.score and has_lost_model(run)
        name = self.by if is_lost else self.column
        if name not in run.memory:
            value = value_of(name, run)
            if name in SUBSTITUTES and isnan(value):  # all nodes hold the same model
                value = value_of(SUBSTITUTES[name], run)
            run.memory[name] = 0.0 if self.measure.decays and has_exact_consensus(run) else value
        return float(run.memory[name])

    def scope(self, run: Run) -> Scope | None:
        """Return the metric's model, data and unit in a run, or None if it has no value."""
        if run not in self._scopes:
            self._scopes[run] = None if isnan(value_of(self.by, run)) else scope_of(self.by, run)
        return self._scopes[run]

    def initial(self, g: Group) -> list[float]:
        """Return the value of each run before training, or [] unless all have recorded it."""
        is_final_score = self.measure.score and not self.measure.is_derived
        column = self.measure.column if is_final_score else ''
        column = self.curve if self.on_client_splits else column or self.by
        curves = [curve(run) for run in g.runs]
        if not all(column in c and len(c) and c['rounds'].iloc[0] == 0 for c in curves):
            return []
        return [float(c[column].iloc[0]) for c in curves]
