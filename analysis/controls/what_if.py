"""Pair the runs of a study with those of its what-if analysis."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import replace
from functools import cache
from math import nan
from pathlib import Path
from typing import NamedTuple

import pandas as pd

from bosphorus.analysis.groups import Group, variant_labels
from bosphorus.analysis.ranking.measures import Criterion
from bosphorus.analysis.reading.damage import load_intact
from bosphorus.analysis.reading.load import Run
from bosphorus.analysis.totals import find_varied_settings, with_ordered_quantities
from bosphorus.simulator.results.what_if import CHANGES, read_index


class Effect(NamedTuple):
    """A group of runs before and after one change, on the same seeds.

    `after` is None if one of its runs failed, is unfinished or is missing.
    """

    change: str
    before: Group
    after: Group | None


class WhatIf:
    """The changed runs that are stored for *runs*. It is false if no analysis was requested.

    Raises
    ------
    RunFolderError
        If one of them is damaged.
    """

    def __init__(self, runs: Iterable[Run]):
        read = cache(_finished_run)
        self._changed = {
            run: {change: read(folder) for change, folder in index.items()}
            for run in runs
            if run.finished and (index := read_index(run.folder)) is not None
        }

    def __bool__(self) -> bool:
        return bool(self._changed)

    def covered(self, group: Group) -> Group:
        """Return *group* without the runs that were added after the analysis."""
        return replace(group, runs=tuple(run for run in group.runs if run in self._changed))

    def effects(self, group: Group) -> dict[str, Effect]:
        """Return the effect of each change that applies to *group*."""
        before = self.covered(group)
        effects = {}
        for change in CHANGES:
            if any(change in self._changed[run] for run in before.runs):
                runs = [self._changed[run].get(change, run) for run in before.runs]
                after = replace(group, runs=tuple(filter(None, runs))) if all(runs) else None
                effects[change] = Effect(change, before, after)
        return effects

    def table(self, groups: Sequence[Group], criterion: Criterion) -> pd.DataFrame:
        """Return the mean of the metric before and after, with one row per change and group."""
        firsts = [group.first for group in groups]
        settings, names = find_varied_settings(firsts), variant_labels(firsts)
        effects = [self.effects(group) for group in groups]
        rows = [
            {
                'change': change,
                'variant': name,
                **values,
                'baseline': criterion.score(effect.before),
                'value': criterion.score(effect.after) if effect.after else nan,
            }
            for change in CHANGES
            for by_change, name, values in zip(effects, names, settings, strict=True)
            if (effect := by_change.get(change))
        ]
        frame = pd.DataFrame(rows, columns=['change', 'variant', *settings[0], 'baseline', 'value'])
        frame.attrs['metric'] = criterion.by
        return with_ordered_quantities(frame, settings)


def _finished_run(folder: Path) -> Run | None:
    return next((run for run in load_intact(folder).runs if run.finished), None)
