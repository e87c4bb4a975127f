"""Split the time of parallel plans and placements by the breakdowns that their runs store."""

from __future__ import annotations

from collections.abc import Sequence
from statistics import fmean
from typing import Final, NamedTuple

from bosphorus.analysis.groups import Group
from bosphorus.analysis.metrics.breakdowns import STEP_LABELS, mean_parts
from bosphorus.analysis.text import join_items

_LARGE: Final = 0.45  # of the gap between two plans, from which failures decide it
VISIBLE: Final = 0.05  # of the whole, from which a part matters and can be named
_MAX_NAMED: Final = 3

NOUNS: Final = STEP_LABELS | {
    'compute': 'computing',
    'optimizer': 'the optimizer',
    'bubble': 'the pipeline bubble',
    'outside': 'synchronization between workers',
    'disturbed': 'failures and checkpoints',
    'kept': 'useful steps',
    'saving': 'saving checkpoints',
    'lost': 'work lost in failures',
    'down': 'downtime and restarts',
    'transfer': 'transfers',
}


class Breakdown(NamedTuple):
    """The seconds by part of a `whole`, such as 'a step', and the name of its slow GPUs."""

    whole: str
    parts: dict[str, float]
    slow_gpus: str = NOUNS['slow_gpus']

    @property
    def seconds(self) -> float:
        """The duration of the whole."""
        return sum(self.parts.values())

    def fraction(self, part: str) -> float:
        """Return the fraction of the whole that *part* takes."""
        return self.parts.get(part, 0.0) / self.seconds

    def noun(self, part: str) -> str:
        """Return the name of *part* in a sentence."""
        if part == 'disturbed' and 'left_out' in self.parts:  # dropped steps lower the goodput too
            return 'dropped steps, failures and checkpoints'
        return self.slow_gpus if part == 'slow_gpus' else NOUNS[part]


def applies(group: Group) -> bool:
    """Return whether a group is a plan, whose spans include its communication, or a placement."""
    return not group.first.summary.keys().isdisjoint({'parallelism', 'placement'})


def break_down(groups: Sequence[Group]) -> list[Breakdown]:
    """Return the same kind of breakdown for all *groups*, or [] if one lacks it."""
    if all('placement' in group.first.summary for group in groups):
        breakdowns = [*map(_critical_path, groups)]
    else:
        breakdowns = [*map(break_down_step, groups)]
        runs = [Breakdown('the run', mean_parts(group, 'seconds')) for group in groups]
        if all(time.seconds for time in (*runs, *breakdowns)) and _failures_decide(breakdowns):
            return runs
    return breakdowns if all(time.seconds for time in breakdowns) else []


def _failures_decide(steps: Sequence[Breakdown]) -> bool:
    """Return whether failures and checkpoints are visible in one plan, or set two apart."""
    if len(steps) == 1:
        return steps[0].fraction('disturbed') >= VISIBLE
    first, second = (step.parts.get('disturbed', 0.0) for step in steps)
    return abs(first - second) >= _LARGE * abs(steps[0].seconds - steps[1].seconds)


def break_down_step(group: Group) -> Breakdown:
    """Return the parts of a plan's step. There are none if it completed no step."""
    parts = mean_parts(group, 'step')
    if parts and 'goodput' in group.first.summary:
        disturbed = parts['outside']
        if group.first.summary['parallelism']['workers'] > 1:  # goodput includes synchronization
            goodput = fmean(run.summary.get('goodput', 1.0) for run in group.runs)
            disturbed = min(disturbed, (1 - goodput) * sum(parts.values()))
        parts |= {'disturbed': disturbed, 'outside': parts['outside'] - disturbed}
    return Breakdown('a step', parts, _name_slow_gpus(group))


def _name_slow_gpus(group: Group) -> str:
    """Return a phrase such as 'slow GPU 3', with the numbers only if all seeds agree on a few."""
    sections = [run.summary.get('parallelism') or {} for run in group.runs]
    gpus, *others = {tuple(section.get('slow_gpus') or ()) for section in sections}
    if others or not 0 < len(gpus) <= _MAX_NAMED:
        return NOUNS['slow_gpus']
    return f'slow {"GPU" if len(gpus) == 1 else "GPUs"} {join_items([*map(str, gpus)])}'


def _critical_path(group: Group) -> Breakdown:
    placements = [run.summary['placement'] for run in group.runs]
    parts = {
        part: fmean(placement.get(f'critical_{part}_seconds', 0.0) for placement in placements)
        for part in ('compute', 'transfer')
    }
    return Breakdown("the run's critical path", parts)
