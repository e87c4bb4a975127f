"""Check whether a busy link would take back the time that a plan loses to slow GPUs."""

from __future__ import annotations

from statistics import fmean
from typing import Final

from analysis.arrangement.groups import Group
from analysis.causes.plans import VISIBLE, break_down_step
from analysis.report.study import Study
from analysis.report.summary.notes import variant_names
from analysis.report.summary.sentence import EMPTY, Phrase, compose

# Link utilization, relative to the slow GPUs' fraction of a step. Below it, the fullest link's
# transfers could replace less than half of that time, even if its two directions took turns.
_BUSY: Final = 0.25


def busy_link_notice(study: Study) -> Phrase:
    """Point out plans whose slow GPUs may cost much less than their measured part of a step."""
    groups = [group for group in study.groups if _may_hide_transfers(group)]
    if not groups:
        return EMPTY
    is_everywhere = len(groups) == len(study.groups)
    return compose(
        'slow GPUs may cost much less than their part of a step, because other workers can use a '
        'busy link meanwhile{}; to measure their cost, compare with a run without the slowdown',
        EMPTY if is_everywhere else compose(' (applies to {})', variant_names(study, groups)),
    )


def _may_hide_transfers(group: Group) -> bool:
    step = break_down_step(group)
    if not step.parts.get('slow_gpus'):
        return False
    slow = step.fraction('slow_gpus')
    utilization = fmean(run.summary.get('link_utilization') or 0.0 for run in group.runs)
    return slow >= VISIBLE and utilization >= _BUSY * slow
