"""The figure of `--tune`: the metric against the learning rate."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from typing import Any

from bosphorus.analysis.arrangement import grammar
from bosphorus.analysis.figures.tuning import RateCurve, rate_curves
from bosphorus.analysis.groups import Group
from bosphorus.analysis.metrics.tuning import chosen_rate, rate_walk, trial_seed_counts
from bosphorus.analysis.ranking.measures import Criterion
from bosphorus.analysis.report.figures.curves import MAX_PANELS
from bosphorus.analysis.report.figures.main_figure import variant_legend
from bosphorus.analysis.report.figures.panels import Figure, Panel
from bosphorus.analysis.report.study import Study


def tuning_figure(study: Study) -> Figure | None:
    """Return one panel per condition, and one with the loss of variants that no rate suits."""
    study = study.worst_case or study
    design = study.design
    by_trials: dict[str, tuple[list[Group], str, list[int]]] = {}
    for condition in range(len(design.conditions)):
        tuned = [*filter(rate_walk, design.under(condition))]
        for field in dict.fromkeys(map(_plotted_field, tuned)):
            groups = [group for group in tuned if _plotted_field(group) == field]
            trials = repr(
                [(group.index, rate_walk(group)) for group in groups]
            )  # attacks share them
            by_trials.setdefault(trials, (groups, field, []))[2].append(condition)
    panels: list[Panel] = []
    for groups, field, conditions in by_trials.values():
        is_general = len(conditions) == len(design.conditions)
        title = '' if is_general else '; '.join(grammar.heading(design, c) for c in conditions)
        panels.append(Panel(f'tuning-{len(panels)}', _draw(study, groups, field), title=title))
    if not panels:
        return None
    tuned = [*filter(rate_walk, design.groups)]
    caption = (
        'Mean over the seeds of the trials, which use no test data. Ring: the chosen learning '
        'rate. Trials have few seeds, so a neighboring value with a similar result may be better.'
    )
    if any(max(trial_seed_counts(walk)) > walk['seeds'] for walk in map(rate_walk, tuned)):
        caption += (
            ' The leading learning rates ran with more seeds than the others, and a tie went to '
            "the one nearest the scenario's."
        )
    if any(None in _results(group, _plotted_field(group)).values() for group in tuned):
        caption += ' Cross: a seed failed, diverged or missed the target.'
    if len(panels) > MAX_PANELS:
        caption += f' {MAX_PANELS} of {len(panels)} panels are shown; search.csv has all trials.'
    return Figure(
        'tuning', 'Learning rate tuning', caption, panels[:MAX_PANELS], variant_legend(study, tuned)
    )


def _plotted_field(group: Group) -> str:
    return 'loss' if all(trial['failed'] for trial in rate_walk(group)['rates']) else 'value'


def _results(group: Group, field: str) -> dict[float, float | None]:
    """Return the result at each rate. A mean over only the successful seeds would flatter it."""
    return {
        trial['lr']: None if field == 'value' and trial['failed'] else trial[field]
        for trial in rate_walk(group)['rates']
    }


def _draw(study: Study, groups: Sequence[Group], field: str) -> partial[Any]:
    criterion = Criterion(
        tuple(groups), rate_walk(groups[0])['by'] if field == 'value' else 'val_loss'
    )
    curves = [
        RateCurve(
            group.index,
            study.design.variants[group.index],
            _results(group, field),
            chosen_rate(group),
        )
        for group in groups
    ]
    label = criterion.names.title.replace(' test ', ' validation ')
    measure = criterion.measure
    return partial(rate_curves, curves=curves, kind=measure.kind, label=label, best=measure.best)
