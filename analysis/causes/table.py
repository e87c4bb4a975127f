"""The time per round by cause, as numbers."""

from __future__ import annotations

from collections.abc import Sequence
from math import fsum

import pandas as pd

from bosphorus.analysis.causes import plans
from bosphorus.analysis.causes.attribution import CAUSES
from bosphorus.analysis.causes.split import split_rounds
from bosphorus.analysis.groups import group
from bosphorus.analysis.reading.load import Run
from bosphorus.analysis.values.run_values import value_of

REQUIREMENTS = (
    'completed rounds that cover most of the run, all traces of `record`, and for the all-reduce '
    '`auto` a run of version 0.14.0 or later'
)
"""What a run needs for its time to be split by cause."""


def cause_table(runs: Sequence[Run]) -> pd.DataFrame:
    """Return a row per run and a column per cause, in seconds. Runs without traces have NaN."""
    rows = [*map(_seconds_by_cause, runs)]
    columns = dict.fromkeys([*CAUSES, *(part for row in rows for part in row)], 0.0)
    return pd.DataFrame([row and columns | row for row in rows], columns=[*columns], dtype=float)


def _seconds_by_cause(run: Run) -> dict[str, float]:
    """Return the parts of a round as the report draws them, or {} without the traces."""
    [alone] = group([run])
    plan = run.summary.get('parallelism') or {}
    if plan.get('workers') != 1 and (split := split_rounds(alone)):
        return {cause: split.seconds * float(part) for cause, part in split.fractions.items()}
    if not plan:
        return {}
    step, total = plans.break_down_step(alone), value_of('time_per_round', run)
    parts = {part: total * step.fraction(part) for part in step.parts}
    slow = parts.pop('slow_gpus', 0.0)
    # Left-out workers lengthen the mean step. A round spends that time on the steps of the others.
    if left_out := parts.pop('left_out', 0.0):
        within = {part: parts[part] for part in parts.keys() - {'outside', 'disturbed'}}
        factor = 1 + left_out / fsum(within.values())
        parts |= {part: factor * seconds for part, seconds in within.items()}
    return parts | {'straggler': slow} if parts else {}
