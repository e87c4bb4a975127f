"""Check whether removing a plan's slow GPUs would expose transfers that overlap their steps."""

from __future__ import annotations

from statistics import fmean
from typing import Final

from bosphorus.analysis.causes.plans import VISIBLE, break_down_step
from bosphorus.analysis.groups import Group
from bosphorus.analysis.metrics.activity import hosts_with_role
from bosphorus.analysis.report.study import Study
from bosphorus.analysis.report.summary.notes import scope_suffix
from bosphorus.analysis.report.summary.sentence import EMPTY, Phrase, compose
from bosphorus.simulator.results.metric_names import builtin_results

_LARGE: Final = 1 / 3  # of the slow GPUs' time; below a half, because the overlap is an estimate


def slow_gpu_notice(study: Study) -> Phrase:
    """Point out plans whose slow GPUs may cost much less than their measured time."""
    groups = [group for group in study.groups if _hides_transfers(group)]
    if not groups:
        return EMPTY
    return compose(
        'removing the slow GPUs may save much less time than they take per step, because workers '
        'would then wait longer for a link{}; only a run without the slowdown shows the saving',
        scope_suffix(study, groups),
    )


def _hides_transfers(group: Group) -> bool:
    step = break_down_step(group)
    if not step.parts.get('slow_gpus') or step.fraction('slow_gpus') < VISIBLE:
        return False
    overlapped = _sending_fraction(group) - step.fraction('outside')
    return overlapped >= _LARGE * step.fraction('slow_gpus')


def _sending_fraction(group: Group) -> float:
    """Estimate the fraction of the time that the fullest link needs for its transfers."""
    summaries = [builtin_results(run.summary) for run in group.runs]
    utilization = fmean(summary.get('link_utilization') or 0.0 for summary in summaries)
    # A synchronous server sends only after it has received, so its link's directions take turns.
    run = group.first
    may_have_server = not run.rows('nodes') or hosts_with_role(run, 'server')
    takes_turns = may_have_server and not run.manifest.get('asynchronous')
    return 2 * utilization if takes_turns else utilization
