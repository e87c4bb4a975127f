"""The number of a group's rounds, their duration, and their bottleneck."""

from __future__ import annotations

from math import nan
from statistics import fmean
from typing import Final, NamedTuple

from bosphorus.analysis.causes import plans
from bosphorus.analysis.causes.attribution import CAUSES
from bosphorus.analysis.causes.places import label_cause
from bosphorus.analysis.causes.selection import bottlenecks, costly_part, saving
from bosphorus.analysis.causes.split import Split, count_rounds, split_rounds
from bosphorus.analysis.causes.work import bubble_fraction
from bosphorus.analysis.groups import Group
from bosphorus.analysis.metrics.tasks import fault_options

MAX_TRACED: Final = 24
"""Maximum number of results whose bottlenecks a report finds from traces."""

_DOMINANT: Final = 0.5  # fraction of the time from which one part is named alone
_LARGE: Final = 0.4  # fraction of a round that the removal of a second cause must save


class Pace(NamedTuple):
    """The mean number of rounds, and the mean time per round."""

    rounds: float
    seconds: float


def pace(group: Group, by: str) -> Pace:
    """Return the rounds that count for the metric *by*. This needs no traces."""
    return Pace(*map(fmean, count_rounds(group, by)))


def limited_by(group: Group, by: str) -> str:
    """Name the causes whose removal would shorten a round most, or return '' without traces."""
    if plans.applies(group):
        return _largest_parts(group)
    if (split := split_rounds(group, by)) is None:
        return ''
    causes = tuple(sorted(bottlenecks(split), key=lambda cause: -saving(cause, split)))
    if causes == ('compute',) and bubble_fraction(split) >= _DOMINANT:
        return plans.NOUNS['bubble']
    if len(causes) == 1 and (second := _second_cause(causes[0], split)):
        causes = (*causes, second)
    return ' and '.join(label_cause(cause, split) for cause in causes) or 'no single cause'


def _second_cause(main: str, split: Split) -> str | None:
    """Return a large part of the *main* cause, or another cause that costs nearly as much."""
    large = (c for c, fraction in split.fractions.items() if c != main and fraction >= _LARGE)
    rivals = (c for c in large if main not in CAUSES[c].includes)
    return costly_part(main, [split]) or next(
        (c for c in rivals if saving(c, split) >= _LARGE), None
    )


def _largest_parts(group: Group) -> str:
    if not (breakdowns := plans.break_down([group])):
        return ''
    [time] = breakdowns
    if 'kept' in time.parts:  # useful steps are no cause, but their parts are
        time = plans.break_down_step(group)
    parts = sorted(time.parts, key=time.fraction, reverse=True)
    count = 1 if time.fraction(parts[0]) >= _DOMINANT else 2
    return ' and '.join(map(time.noun, parts[:count]))


def lost_fraction(group: Group, by: str) -> float:
    """Return the fraction of the critical path in outages, retries and timeouts, or NaN."""
    split = None if plans.applies(group) else split_rounds(group, by)
    if split is None:
        return nan
    fractions = split.fractions
    lost = fractions['outage'] + fractions['loss']
    # Without faults, waiting may be a configured delay.
    return lost + fractions['wait'] if lost or [*fault_options(group.first)] else 0.0
