"""Select stored runs by their variant, seed and varied settings."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

import numpy as np
from pandas.api.types import is_list_like

from bosphorus.analysis.arrangement.factors import parse_setting
from bosphorus.analysis.groups import plain, variant_labels
from bosphorus.analysis.reading.load import Run
from bosphorus.analysis.totals import find_varied_settings
from bosphorus.simulator.diagnostics.errors import RunFolderError, resembling

Settings = Mapping[Run, Mapping[str, str]]


def select(runs: Sequence[Run], where: Mapping[str, Any], label: str) -> list[Run]:
    """Return the runs that have, for each key of *where*, its value or one of its list of values.

    Raises
    ------
    RunFolderError
        If a key is unknown, a value matches no run, or no run remains. *label* starts the message.
    """
    settings = settings_by_run(runs)
    names = dict(zip(runs, variant_labels(runs), strict=True))  # as a frame shows them
    remaining = settings
    for key, wanted in where.items():
        is_list = is_list_like(wanted) and not isinstance(wanted, Mapping)
        values = [*map(_as_text, wanted if is_list else [wanted])]
        matches: set[Run] = set()
        for value in values:
            same = {run for run, own in settings.items() if _is_same(key, own.get(key), value)}
            if key == 'variant':
                same |= {run for run in runs if names[run] and names[run] == value}
            if not same:
                raise _no_match(label, key, value, settings)
            matches |= same
        if matches.isdisjoint(remaining):
            raise _no_match(label, key, ', '.join(values) or '[]', remaining)
        remaining = {run: own for run, own in remaining.items() if run in matches}
    return [*remaining]


def settings_by_run(runs: Sequence[Run]) -> dict[Run, dict[str, str]]:
    """Return the values by which each run can be selected, as text."""
    settings = {}
    for run, varied in zip(runs, find_varied_settings(runs), strict=True):
        values = {'scenario': run.name, 'variant': run.variant, **varied, 'seed': run.seed}
        settings[run] = {key: str(value) for key, value in values.items() if value != ''}
    return settings


def list_choices(settings: Settings) -> dict[str, list[str]]:
    """Return the distinct values of each key."""
    keys = dict.fromkeys(key for own in settings.values() for key in own)
    return {
        key: [*dict.fromkeys(own[key] for own in settings.values() if key in own)] for key in keys
    }


def format_choices(choices: Mapping[str, Sequence[str]]) -> str:
    """Format one indented line per key."""
    return '\n'.join(f'  {key}: {" | ".join(values)}' for key, values in choices.items())


def _as_text(value: Any) -> str:
    return plain(value.item() if isinstance(value, np.generic) else value)


def _no_match(label: str, key: str, value: str, settings: Settings) -> RunFolderError:
    choices = list_choices(settings)
    unknown = (
        '' if key in choices else f' Unknown key {key!r}{resembling(str(key), choices) or "."}'
    )
    return RunFolderError(
        f'{label} {key}={value}: No run matches.{unknown} Expected KEY=VALUE with one of '
        f'these:\n{format_choices(choices)}'
    )


def _is_same(key: str, stored: str | None, typed: str) -> bool:
    """Return whether two values are equal as text, as Booleans, as numbers or as quantities."""
    if stored is None or stored == typed or key in ('scenario', 'variant', 'seed'):
        return stored == typed
    if stored in ('True', 'False'):
        return stored.lower() == typed.lower()
    try:
        return float(stored) == float(typed)
    except ValueError:
        quantity = parse_setting(key, stored)
        return quantity is not None and quantity == parse_setting(key, typed)
