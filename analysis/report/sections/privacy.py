"""Report the trade-off between accuracy and the privacy budget epsilon."""

from __future__ import annotations

from functools import partial

from analysis.figures.clients import accuracy_by_epsilon
from analysis.metrics.clients import deltas, epsilon_of
from analysis.metrics.curves import has_diverged
from analysis.report.figures.panels import FULL, HALF, Figure, Mark, Panel, sample
from analysis.report.study import Study
from analysis.report.summary.sentence import Phrase, as_name, compose, join_few, join_list
from analysis.wording.text import at_delta, number


def sweeps_epsilon(study: Study) -> bool:
    """Return whether a study measures final accuracy as a function of the privacy budget.

    The study must vary a privacy option that changes epsilon, and use a single delta. Its report
    then leads with accuracy against epsilon.
    """
    design = study.design
    return (
        study.criterion.by == 'final_accuracy'
        and bool(design.axis)
        and any('.privacy.' in key for group in study.groups for key in group.vary)
        and any(len(_budgets(study, variant)) > 1 for variant in range(len(design.variants)))
        and len(deltas(study.groups)) == 1
    )


def _budgets(study: Study, variant: int) -> list[tuple[float, str]]:
    """Return (epsilon, formatted accuracy) pairs for a variant.

    The list is empty if epsilon does not vary.
    """
    pairs = [
        (epsilon, study.criterion.format_result(group))
        for _, group in study.design.along(variant)
        if (epsilon := epsilon_of(group)) is not None
    ]
    return sorted(pairs) if len({epsilon for epsilon, _ in pairs}) > 1 else []


def epsilon_clause(study: Study) -> Phrase:
    """Describe the accuracy at the smallest and the largest privacy budget (epsilon).

    The study must satisfy `sweeps_epsilon`.
    """
    names = study.design.variants
    parts = []
    for variant, name in enumerate(names):
        budgets = _budgets(study, variant)
        budgets = budgets[:1] + budgets[-1:]
        values = join_list(
            [f'{accuracy} at ε = {number(epsilon)}' for epsilon, accuracy in budgets]
        )
        if budgets:
            parts.append(compose('{} with {}', values, as_name(name)) if len(names) > 1 else values)
    [delta] = deltas(study.groups)
    return compose('final accuracy was {} (δ = {:g})', join_few(parts, 2), delta)


def epsilon_figure(study: Study, *, main: bool = False) -> Figure | None:
    """Return a figure of accuracy versus the privacy budget (epsilon).

    Returns None if fewer than two groups report both values.

    The *main* figure of a report also shows the groups that report no epsilon.
    """
    groups = [
        group
        for group in study.design.groups
        if all(run.summary.get('test_accuracy') is not None for run in group.runs)
        and not any(map(has_diverged, group.runs))
    ]
    private = [group for group in groups if epsilon_of(group) is not None]
    if len(private) < 2:
        return None
    groups = groups if main else private
    caption = f'Epsilon is reported{at_delta(values)}. ' if (values := deltas(private)) else ''
    caption += 'Lower epsilon is more private.'
    if any(len(group.runs) > 1 for group in private):
        caption += ' Bars: minimum to maximum over seeds.'
    if len(groups) > len(private):
        caption += ' Thin horizontal lines: runs without an epsilon.'
    names = study.design.variants
    variants = sorted({group.index for group in groups}) if len(names) > 1 else []
    legend = [Mark(sample(variant), names[variant], variant) for variant in variants]
    draw = partial(accuracy_by_epsilon, groups=groups)
    panel = Panel('answer', draw, FULL) if main else Panel('epsilon', draw, HALF)
    return Figure(panel.key, 'Accuracy versus epsilon', caption, [panel], legend)
