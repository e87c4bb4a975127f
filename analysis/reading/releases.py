"""Decide which runs of earlier releases a later release has replaced."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from bosphorus.analysis.reading.load import Run, Skipped
from bosphorus.simulator.results.settings import differing_keys, lookup

# Releases before 0.17.0 assumed a metric's direction, so a rerun may have had to add these keys.
_DIRECTIONS = ('stop.best', 'evaluate.best')


def differ_only_in_defaults(later: Run, earlier: Run, scenarios: Sequence[Any]) -> bool:
    """Return whether the user's own settings are equal in the runs of two releases.

    *scenarios* are the settings of the two runs, without those that do not affect a simulation.
    """
    tuned = _tuned_keys(later)
    searches = {(run.manifest.get('edit') or {}).get('search') for run in (later, earlier)}
    if tuned != _tuned_keys(earlier) or (tuned and len(searches - {None}) > 1):
        return False
    if _have_same_request(later, earlier):
        return True
    # The same search may select other values under other defaults.
    return all(
        any(f'{key}.'.startswith(f'{path}.') for path in tuned)
        or ((key in _DIRECTIONS or _is_left_open(later, key)) and earlier.has_former_default(key))
        for key in differing_keys(*scenarios)
    )


def _have_same_request(first: Run, second: Run) -> bool:
    """Return whether the hashes of a scenario file and of a command show equal settings.

    They also cover a name that has changed its meaning, and a default that follows from another.
    """
    edits = [run.manifest.get('edit') or {} for run in (first, second)]
    hashes = [(edit.get('variant'), edit.get('overrides')) for edit in edits]
    return all(hashes[0]) and hashes[0] == hashes[1] and first.vary == second.vary


def _tuned_keys(run: Run) -> set[str]:
    return {*map(run.standard_key, (run.manifest.get('tuned') or {}).get('values', ()))}


def _is_left_open(run: Run, key: str) -> bool:
    """Return whether a run is known to have the default of its release for a dotted key."""
    written = [f'{path}.' for path in run.manifest.get('written_keys') or ()]
    # A written section, such as a preset's name, may stand for the keys within it.
    if written and not any(p.startswith(f'{key}.') or f'{key}.'.startswith(p) for p in written):
        return True
    # `chosen` lacks the options of components that have their defaults.
    chosen: Mapping[str, Any] = run.manifest.get('chosen') or run.scenario
    return key in run.assumed or lookup(chosen, key) is None or run.has_former_default(key)


def split_earlier_releases(runs: Iterable[Run]) -> tuple[list[Run], list[Skipped]]:
    """Split runs into those of each variant's latest release, and the others.

    A ranking of one variant against itself would only show what has changed in Bosphorus.
    """
    listed = list(runs)
    by_age = sorted(listed, key=lambda run: run.recency)
    latest = {(run.name, run.variant): run.release for run in by_age}
    kept, skipped = [], []
    for run in listed:
        if (release := latest[run.name, run.variant]) == run.release:
            kept.append(run)
        else:
            reason = f'Bosphorus {run.release} stored it, and {release} has also run its variant.'
            skipped.append(Skipped(run.folder, reason))
    return kept, skipped
