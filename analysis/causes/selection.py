"""Choose the causes whose removal would shorten a round, or close the gap between two variants."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import combinations
from typing import Final

import pyarrow.compute as pc

from bosphorus.analysis.causes.attribution import CAUSES, with_included
from bosphorus.analysis.causes.split import Split
from bosphorus.analysis.reading.load import Run

_REQUIRED: Final = 0.45  # a third, and a margin for the error of the estimate
_REQUIRED_OF_BOUND: Final = 0.5  # a bound misses new waits, such as those for a busy peer
_REQUIRED_OF_PAIR: Final = 0.55
# Allowances on the time that both variants save, whose errors could exceed a small gap.
_RETIMING_ERROR: Final = 0.05
_BOUND_ERROR: Final = 0.2
_LARGE_SAVING: Final = 0.35  # of a round, from which a part of the bottleneck is named too
_CLOSE_BEHIND: Final = 0.15  # of a round; a hidden cause that takes over so soon is a limit too
_VISIBLE: Final = 0.1  # of the gap, below which a cause counts as absent from the path
_ALL: Final = 0.95  # of a round


def main_causes(slower: Split, faster: Split | None = None) -> tuple[str, ...]:
    """Return the cause of the gap in time per round, or of the whole round without *faster*.

    The result has two causes if only their joint removal would help enough, and none if no pair's
    would.
    """
    gap = slower.seconds - (faster.seconds if faster else 0.0)
    is_retimed = all(run.is_retimed for run, _ in slower.traced)
    threshold = _REQUIRED if faster or is_retimed else _REQUIRED_OF_BOUND

    def closed(causes: tuple[str, ...]) -> float:
        """Estimate the fraction of the gap that closes without *causes* in both variants."""
        other = faster.seconds_without(causes) if faster else 0.0
        if faster and 'outage' in causes:
            # An outage can cost time under another cause: a quorum then needs the slow worker.
            healthy = sum(weight * run.healthy_round_time for run, weight in faster.traced)
            other = min(other, healthy)
        remaining = slower.seconds_without(causes)
        if faster:
            remaining += (_RETIMING_ERROR if is_retimed else _BOUND_ERROR) * (
                faster.seconds - other
            )
        return 1 - (remaining - other) / gap

    def excess(cause: str) -> float:
        """Return the fraction of the gap that *cause* has on the critical paths."""
        other = faster.seconds * faster.fractions[cause] if faster else 0.0
        return (slower.seconds * slower.fractions[cause] - other) / gap

    def narrowest(cause: str) -> str:
        """Return a part of *cause* whose removal alone closes the gap as well, or else *cause*."""
        parts = (part for part in CAUSES[cause].includes if excess(part) >= _VISIBLE)
        required = min(1.0, closed((cause,)))
        return next((part for part in parts if closed((part,)) >= required), cause)

    visible = sorted((cause for cause in CAUSES if excess(cause) >= _VISIBLE), key=excess)[::-1]
    # A masked cause is not on the critical path. Narrow causes are tried before broad ones.
    hidden = sorted((c for c in CAUSES if c not in visible), key=lambda c: len(CAUSES[c].includes))
    for cause in [*visible, *hidden] if faster else visible:
        if faster is None and CAUSES[cause].sets_pace and excess(cause) >= _REQUIRED:
            return (cause,)
        # a cause is not named for the effect of a larger one that it includes
        is_specific = all(excess(part) <= excess(cause) for part in CAUSES[cause].includes)
        if is_specific and closed((cause,)) >= threshold:
            return (narrowest(cause),)
    # `closed` underestimates outages on purpose, so a pair could pass with a harmless second cause.
    if faster and visible == ['outage'] and _outages_may_suffice(slower, faster):
        return ()
    pairs = (pair for pair in combinations([*visible, *hidden], 2) if pair[0] in visible)
    return next((pair for pair in pairs if closed(pair) >= _REQUIRED_OF_PAIR), ())


def _outages_may_suffice(slower: Split, faster: Split) -> bool:
    remaining = slower.seconds_without(['outage']) - faster.seconds_without(['outage'])
    return 1 - remaining / (slower.seconds - faster.seconds) >= _REQUIRED_OF_PAIR


def bottlenecks(split: Split) -> tuple[str, ...]:
    """Return the main causes of a round, without one that is hidden far behind the other."""
    causes = main_causes(split)
    if len(causes) == 1:
        return causes
    # A round that is all computing has that cause, whatever would limit it next. Messages for which
    # no worker waits never would.
    is_computing = sum(split.fractions[cause] for cause in with_included(['compute'])) >= _ALL
    if is_computing and (not causes or all(_never_waits(run.run) for run, _ in split.traced)):
        return ('compute',)
    exposed = tuple(cause for cause in causes if saving(cause, split) >= _RETIMING_ERROR)
    is_close = len(exposed) < 2 and all(saving(c, split) < _CLOSE_BEHIND for c in exposed)
    return causes if is_close else exposed


def _never_waits(run: Run) -> bool:
    waits = run.arrays('spans', ['device'], pc.field('activity') == 'wait')
    return bool(run.manifest.get('asynchronous')) and not len(waits['device'])


def saving(cause: str, split: Split) -> float:
    """Estimate the fraction of a round that the removal of *cause* saves."""
    return 1 - split.seconds_without([cause]) / split.seconds


def costly_part(cause: str, splits: Sequence[Split]) -> str | None:
    """Return a part of *cause* that is large in all *splits*, if its removal saves much in one."""
    for part in CAUSES[cause].includes:
        is_large = all(split.fractions[part] >= _LARGE_SAVING for split in splits)
        if is_large and any(saving(part, split) >= _LARGE_SAVING for split in splits):
            return part
    return None
