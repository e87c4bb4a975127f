"""Pair the attacked runs of a study with the scores of the mean, with and without the attack."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import cache
from typing import NamedTuple

from bosphorus.analysis.reading.load import Run
from bosphorus.simulator.results.attack_controls import read_controls

Scores = Mapping[str, float | None]


class ControlPair(NamedTuple):
    """The scores of the mean with and without one attack, and the runs that share them."""

    attacked: Scores
    clean: Scores
    runs: list[Run]


class AttackControls:
    """The stored controls of *runs*.

    Attributes
    ----------
    pairs : list of ControlPair
        Those of one seed, although a study that grew by `--seed` has several first seeds.
    is_incomplete : bool
        Whether `--what-if` would add further controls.
    """

    def __init__(self, runs: Sequence[Run]):
        read = cache(read_controls)
        pairs: dict[tuple[str, ...], ControlPair] = {}
        lacking = []
        for run in runs:
            folder = run.folder.resolve()
            stored = read(folder.parent.parent)
            if ids := stored.runs.get(folder.name):
                attacked, clean = (stored.scores[control] for control in ids)
                if not attacked.get('is_defended'):
                    pairs.setdefault((*ids,), ControlPair(attacked, clean, [])).runs.append(run)
            elif ids is not None:
                lacking.append(run)
        seed = next((pair.runs[0].seed for pair in pairs.values()), None)
        self.pairs = [pair for pair in pairs.values() if pair.runs[0].seed == seed]
        self.is_incomplete = any(seed in (None, run.seed) for run in lacking)
