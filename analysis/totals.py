"""Collect the final results of many runs in one DataFrame."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from math import isfinite
from typing import Any, Final

import pandas as pd

from bosphorus.analysis.arrangement.factors import parse_setting
from bosphorus.analysis.arrangement.worst_case import pool_attacks
from bosphorus.analysis.groups import (
    Group,
    find_changed_keys,
    group,
    plain,
    spans_releases,
    variant_labels,
)
from bosphorus.analysis.ranking.default_metric import choose_metric, latest_comparisons
from bosphorus.analysis.ranking.measures import Criterion
from bosphorus.analysis.reading.load import Run, Units
from bosphorus.analysis.text import unit_name
from bosphorus.analysis.values.run_values import has_lost_model, scopes_of
from bosphorus.simulator.results.measures import DATA_COLUMNS, data_columns, is_measure
from bosphorus.simulator.results.traces import SUMMARY

_TEXTS: Final = ('scenario', 'variant', 'status', *DATA_COLUMNS)


def totals(runs: Sequence[Run]) -> pd.DataFrame:
    """Return the final values of each run.

    Returns
    -------
    DataFrame
        One row per run, in the given order. The columns are `scenario`, `variant` and `status`
        (categorical), `id`, `seed`, one per varied key (numbers, or strings as the scenario writes
        them; quantities sort by value), and one per number in the summaries, such as
        `simulated_seconds` and `bytes`. Missing values are NaN. `tested_on`, `clients_tested_on`
        and `validated_on` name the data behind the `test_*`, `client_*` and `val_*` scores.
        The compared metric has a column under its name in `compare.by`. `diverged` is the round in
        which a run diverged, or NaN.
        `attrs['units']` gives the unit of each numeric column.

    Examples
    --------
    In a notebook::

        totals(load(Path('runs')).runs).groupby('variant')['simulated_seconds'].median()
    """
    settings = find_varied_settings(runs)
    frame = pd.DataFrame([_row(run, values) for run, values in zip(runs, settings, strict=True)])
    if runs:
        frame['variant'] = variant_labels(runs)
    frame = with_ordered_quantities(frame, settings)
    groups = group(run for run in runs if run.finished)
    requested = [section.get('by') for section in latest_comparisons(groups)]
    for name in filter(None, [*requested, choose_metric(groups)]) if groups else ():
        if name not in frame and is_measure(name):
            values = _metric_values(name, groups)
            frame[name] = [values.get(run, float('nan')) for run in runs]
    for column in frame.select_dtypes(exclude='number').columns.intersection(list(_TEXTS)):
        frame[column] = frame[column].astype('category')
    frame['diverged'] = [*map(_round_of_divergence, runs)]
    numbers = [str(name) for name in frame.select_dtypes('number')]
    frame.attrs['units'] = Units((name, unit_name(name)) for name in numbers)
    return frame


def _round_of_divergence(run: Run) -> float:
    """Return the round in which a run diverged, or NaN."""
    summary = run.summary
    # Finite weights can give a loss that is not finite, which reports count as divergence too.
    if 'diverged' not in summary and not summary.get('test_accuracy') and has_lost_model(run):
        return _number(summary.get('rounds'))
    return _number(summary.get('diverged'))


def _metric_values(name: str, groups: Sequence[Group]) -> dict[Run, float]:
    """Return the finite values of a metric. The runs of a seed share their worst attack's."""
    criterion = Criterion(groups, name, as_measured=True)
    values = {run: criterion.figure(run) for cell in groups for run in cell.runs}
    if name == 'worst_accuracy' and (pooled := pool_attacks(groups)):
        cells = pooled.design.groups
        values = {run: criterion.values(cell)[run.seed] for cell in cells for run in cell.runs}
    return {run: value for run, value in values.items() if isfinite(value)}


def find_varied_settings(runs: Sequence[Run]) -> list[dict[str, Any]]:
    """Return the settings that vary across *runs*, as one dictionary per run.

    Values are numbers, or strings in scenario syntax. Settings that were changed between commands
    count as varied too, and so does the `release` if several stored the runs.
    """
    keys = dict.fromkeys([*(key for run in runs for key in run.vary), *find_changed_keys(runs)])
    has_releases = spans_releases(runs)
    return [
        {key: _cell(run.vary[key] if key in run.vary else run.chosen(key)) for key in keys}
        | ({'release': run.release} if has_releases else {})
        for run in runs
    ]


def with_ordered_quantities(
    frame: pd.DataFrame, settings: Sequence[Mapping[str, Any]]
) -> pd.DataFrame:
    """Make each varied setting with a unit an ordered categorical, so that it sorts by value.

    Labels that are no quantity, such as `none`, come last.
    """
    for key in settings[0] if settings else ():
        labels = [*dict.fromkeys(values[key] for values in settings)]
        parsed = {label: number for label in labels if (number := parse_setting(key, label))}
        if any(isinstance(label, str) for label in parsed):
            order = sorted(parsed, key=lambda label: parsed[label][0])
            order += [label for label in labels if label not in parsed]
            frame[key] = pd.Categorical(frame[key], order, ordered=True)
    return frame


def _cell(value: Any) -> Any:
    return value if isinstance(value, int | float) else plain(value)


def _row(run: Run, settings: Mapping[str, Any]) -> dict[str, Any]:
    row: dict[str, Any] = {
        'scenario': run.name,
        'variant': run.variant,
        'id': run.id,
        'status': run.status,
        'seed': run.seed,
    }
    row |= settings
    figures = dict.fromkeys(SUMMARY) | dict(run.summary)
    row |= {key: _number(value) for key, value in figures.items() if _is_numeric_result(key, value)}
    return row | data_columns(run.summary, scopes_of(run))


def _is_numeric_result(key: str, value: Any) -> bool:
    return key not in ('status', 'predicted') and not isinstance(value, str | Mapping | list)


def _number(value: Any) -> float:
    return float('nan') if value is None else float(value)
