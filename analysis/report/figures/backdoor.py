"""Plot a backdoor's success rate beside the accuracy, which alone would hide the attack."""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from typing import Final

import numpy as np

from bosphorus.analysis.arrangement import grammar
from bosphorus.analysis.figures import heat_map
from bosphorus.analysis.metrics.classes import has_backdoor
from bosphorus.analysis.ranking.budget import is_final_value
from bosphorus.analysis.ranking.measures import Criterion
from bosphorus.analysis.report.figures.benchmark import heat_maps
from bosphorus.analysis.report.figures.main_figure import answer, main_curve
from bosphorus.analysis.report.figures.panels import Figure, Panel
from bosphorus.analysis.report.study import Study, WorstCase, rule_name

_SUCCESS: Final = 'attack_success_rate'


def backdoor_figure(study: Study) -> Figure | None:
    """Return the main figure for both metrics, or None unless a model with a backdoor is scored."""
    criterion = study.criterion
    is_scored = is_final_value(criterion) or main_curve(criterion)
    if not is_scored or not any(map(has_backdoor, study.runs)):
        return None
    if study.worst_case:
        figure = heat_maps(study.worst_case)
        return figure._replace(panels=[_success_map(study.worst_case), *figure.panels])
    other = 'final_accuracy' if criterion.by == _SUCCESS else _SUCCESS
    first = answer(_view(study, criterion, worst=study.design.worst))
    second = answer(_view(study, Criterion(study.groups, other), worst=False))
    if first is None or second is None:
        return None
    left = first.panels[0]
    right = next((panel for panel in second.panels if panel.axis == left.axis), second.panels[0])
    panels = [
        left._replace(title=first.title, axis=''),
        right._replace(key='backdoor', title=second.title, axis=''),
    ]
    sentences = f'{first.caption} {second.caption}'.strip().removesuffix('.').split('. ')
    caption = ' '.join(f'{sentence}.' for sentence in dict.fromkeys(sentences) if sentence)
    legend = sorted(
        {*first.legend, *second.legend}, key=lambda mark: (mark.variant or 0, mark.name)
    )
    return Figure('backdoor', 'Main task and backdoor', caption, panels, legend)


def _success_map(study: WorstCase) -> Panel:
    """Return a heat map of the most successful backdoor, by variant and condition."""
    design, success = study.design, Criterion(study.groups, _SUCCESS, as_measured=True)
    rows = [rule_name(design, variant) for variant in range(len(design.variants))]
    columns = [grammar.heading(design, place) for place in range(len(design.conditions))]
    values = np.full((len(rows), len(columns)), np.nan)
    for cell, pooled in design.cells.items():
        groups = study.pooled.by_attack(pooled).values()
        rates = [success.mean(group) for group in groups if has_backdoor(group.first)]
        values[cell] = max(filter(np.isfinite, rates), default=np.nan)
    draw = partial(
        heat_map, values=values.tolist(), rows=rows, columns=columns, best='lowest', limits=(0, 1)
    )
    size = 90.0 + 70 * len(columns), 50.0 + 27 * len(rows)
    return Panel('backdoor', draw, size, "Backdoor's success rate")


def _view(study: Study, criterion: Criterion, *, worst: bool) -> Study:
    """Return the study as measured by *criterion*, without a map that would show only winners."""
    view = replace(study)
    design = replace(study.design, worst=worst, has_contest=False)
    vars(view).update(criterion=criterion, design=design)
    return view
