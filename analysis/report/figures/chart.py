"""Collect the learning curves for the interactive chart, which `templates/chart.js` draws."""

from __future__ import annotations

from base64 import b64encode
from collections.abc import Sequence
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray

from bosphorus.analysis.arrangement import grammar
from bosphorus.analysis.arrangement.factors import find_factors
from bosphorus.analysis.arrangement.naming import display_names, noun_of, short_key
from bosphorus.analysis.figures.curves import drawn_curve, is_fraction, progress_axis
from bosphorus.analysis.figures.events import marked_events
from bosphorus.analysis.figures.style import LOOKS, look
from bosphorus.analysis.figures.svg import VARIABLES
from bosphorus.analysis.groups import Group
from bosphorus.analysis.metrics.curves import (
    ALL_AXES,
    SUBSTITUTES,
    curve,
    has_diverged,
    has_exploded,
)
from bosphorus.analysis.metrics.events import Event, attack_ends, locate_event
from bosphorus.analysis.reading.load import Run
from bosphorus.analysis.report.figures.curves import has_curve
from bosphorus.analysis.report.figures.main_figure import cost_axis, main_curve
from bosphorus.analysis.report.phrases import capitalize
from bosphorus.analysis.report.study import Study
from bosphorus.analysis.report.summary.caveats.budgets import is_reversed
from bosphorus.analysis.report.summary.headline import answer_of
from bosphorus.analysis.values.scored_data import common_curve, mixed_scopes_note, with_actual_data
from bosphorus.simulator.results.measures import CURVES, curve_label

_UNITS: Final = {
    'seconds': 's',
    'rounds': '',
    'epochs': '',
    'tokens': '',
    'bytes': 'B',
    'client_seconds': 's',
}
_SYMBOLS: Final = 'osDPX^v'  # Matplotlib's markers, in the order in which Plotly numbers them


class _Arrays:
    """Arrays as Base64 of float32. Each is stored once, since many curves share their positions."""

    def __init__(self) -> None:
        self.indices: dict[str, int] = {}

    def add(self, values: NDArray[np.float64]) -> int:
        with np.errstate(over='ignore'):  # the chart omits infinite values
            encoded = b64encode(values.astype('<f4').tobytes()).decode()
        return self.indices.setdefault(encoded, len(self.indices))


def chart_data(study: Study) -> dict[str, Any] | None:
    """Return the selectors and all curves in the types of JSON, or None if nothing was trained."""
    design, metrics = study.design, _find_metrics(study)
    if not metrics:
        return None
    arrays = _Arrays()
    positions = {group: position for position, group in enumerate(design.groups)}
    cells = sorted(design.cells.items())
    runs = [_encode_group(group, metrics, arrays) for group in positions]
    return {
        'metrics': [_describe_metric(study, metric) for metric in metrics],
        'axes': [
            {'key': axis, 'label': ALL_AXES[axis], 'unit': unit}
            for axis, unit in _UNITS.items()
            if any(axis in curve(run) and curve(run)[axis].max() > 0 for run in study.runs)
        ],
        'axis': _first_axis(study),
        'selectors': _build_selectors(study),
        'variants': design.variants,
        'conditions': [grammar.heading(design, place) for place in range(len(design.conditions))],
        'cells': [{'variant': v, 'condition': c, 'group': positions[g]} for (v, c), g in cells],
        'styles': [*map(_line_style, range(LOOKS))],
        'groups': runs,
        'arrays': [*arrays.indices],
    }


def _first_axis(study: Study) -> str:
    """Return the axis that the answer is about. That is time if equal time reverses the order."""
    ranked = study.worst_case or study
    if any(is_reversed(ranked, pair) for pair in answer_of(ranked).stated):
        return 'seconds'
    return cost_axis(study.criterion) or progress_axis(study.swept or study.representatives)


def _find_metrics(study: Study) -> list[str]:
    """Return the recorded curves, starting with that of the primary metric."""
    groups = study.design.groups
    recorded = {str(name) for group in groups for name in curve(group.first)} - ALL_AXES.keys()
    if not any(CURVES[name].title for name in recorded & CURVES.keys()):
        return []
    scores = [common_curve(name, groups) for name in ('test_accuracy', 'test_loss')]
    names = dict.fromkeys([main_curve(study.criterion), *scores, *CURVES, *sorted(recorded)])
    return [name for name in names if name in recorded and any(has_curve(g, name) for g in groups)]


def _describe_metric(study: Study, metric: str) -> dict[str, Any]:
    criterion, groups = study.criterion, study.design.groups
    title = CURVES[metric].title if metric in CURVES else ''
    target = criterion.target if metric == criterion.target_curve else None
    caption = CURVES[metric].caption if metric in CURVES else ''
    return {
        'label': with_actual_data(title or capitalize(curve_label(metric)), groups),
        'note': f'{caption} {mixed_scopes_note(metric, groups)}'.strip(),
        'is_fraction': is_fraction(metric),
        'target': target.value if target else None,
    }


def _encode_group(group: Group, metrics: Sequence[str], arrays: _Arrays) -> list[dict[str, Any]]:
    events = [*marked_events(group), *attack_ends(group.first)]
    return [
        _encode_run(run, metrics, arrays) | {'events': [_locate(run, event) for event in events]}
        for run in group.runs
    ]


def _locate(run: Run, event: Event) -> dict[str, Any]:
    """Return an event's position on each axis, which is None if the run ended before it."""
    positions = {axis: locate_event(run, event, axis) for axis in _UNITS}
    return {'id': repr(event), 'label': event.noun, **positions}


def _encode_run(run: Run, metrics: Sequence[str], arrays: _Arrays) -> dict[str, Any]:
    """Return a run's curve of each metric as the indices of its arrays."""
    records = drawn_curve(run)
    columns = dict(zip(records, records.to_numpy(float).T, strict=True))
    missing = np.full(len(records), np.nan)
    curves = []
    for metric in metrics:
        values = columns.get(metric, missing)
        values = np.where(np.isnan(values), columns.get(SUBSTITUTES.get(metric), missing), values)
        rows = np.isfinite(values)
        points = {axis: columns.get(axis, missing) for axis in _UNITS} | {'value': values}
        curves.append({key: arrays.add(column[rows]) for key, column in points.items()})
    return {
        'seed': str(run.seed),
        'diverged': has_diverged(run),
        'exploded': has_exploded(run),
        'curves': curves,
    }


def _build_selectors(study: Study) -> list[dict[str, Any]]:
    """Return each swept key with its value in each cell, and the value to show first, if one.

    The chart starts with all variants under the decisive condition. A single variant starts with
    all values of its first key instead.
    """
    design = study.design
    cells = sorted(design.cells.items())
    selectors = []
    for position, key in enumerate(design.condition_keys):
        names = [condition.parts[position] for condition in design.conditions]
        if len(design.condition_keys) == 1:
            names = [condition.label for condition in design.conditions]
        initial = None if study.swept and position == 0 else names[study.decisive]
        values = [names[place] for (_, place), _ in cells]
        selectors.append(_selector(key, names, values, initial))
    for key, settings in find_factors([group for _, group in cells]).items():
        if key in design.keys and key not in design.condition_keys:
            names = display_names(key, settings)
            selectors.append(_selector(key, names, names, None))
    return selectors


def _selector(
    key: str, options: Sequence[str], values: Sequence[str], initial: str | None
) -> dict[str, Any]:
    distinct = [*dict.fromkeys(options)]
    return {
        'label': noun_of(key) or short_key(key),
        'options': distinct,
        'values': [*map(distinct.index, values)],
        'initial': None if initial is None else distinct.index(initial),
    }


def _line_style(index: int) -> dict[str, str | int]:
    color, dash, marker = look(index)
    pattern = ','.join(f'{2 * part}px' for part in dash[1]) if isinstance(dash, tuple) else 'solid'
    return {'color': VARIABLES[color], 'dash': pattern, 'symbol': _SYMBOLS.index(marker)}
