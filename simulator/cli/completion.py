"""Shell completion of scenario and component names."""

from __future__ import annotations

import glob
from pathlib import Path

import click
from click.shell_completion import CompletionItem


def complete_shipped(_context: click.Context, _parameter: click.Parameter, start: str) -> list[str]:
    """Return the built-in scenarios whose full name, or else whose short name, has this *start*."""
    from bosphorus.simulator.shipped import list_shipped

    names = list_shipped()
    short = [name.rpartition('/')[2] for name in names]
    unambiguous = [name for name in short if short.count(name) == 1]
    return [name for name in names if name.startswith(start)] or [
        name for name in unambiguous if name.startswith(start)
    ]


def complete_scenario(
    context: click.Context, parameter: click.Parameter, start: str
) -> list[CompletionItem]:
    """Complete the name of a built-in scenario or of a file."""
    names = complete_shipped(context, parameter, start)
    if not names:
        return [CompletionItem(start, type='file')]
    # Bash drops all other candidates if it is asked to complete file names, so they are listed.
    paths = sorted(glob.glob(f'{glob.escape(start)}*'))  # noqa: PTH207 - keeps the typed spelling
    files = [f'{path}/' if Path(path).is_dir() else path for path in paths]
    return [CompletionItem(name) for name in (*files, *names)]


def complete_word(_context: click.Context, _parameter: click.Parameter, start: str) -> list[str]:
    """Return the categories and sections, or else the components, whose name has this *start*."""
    from bosphorus.simulator.keys.spelling import scenario_shape
    from bosphorus.simulator.registry import CATALOGUES

    shape = scenario_shape()
    sections = [key for key in shape.names if shape.at(key).names]
    groups = dict.fromkeys((*CATALOGUES, 'scenario', *sections))
    components = {name for catalogue in CATALOGUES.values() for name in catalogue}
    return [name for name in groups if name.startswith(start)] or [
        name for name in sorted(components) if name.startswith(start)
    ]


def complete_component(
    context: click.Context, _parameter: click.Parameter, start: str
) -> list[str]:
    """Return the components of the category in the argument `kind` whose name has this *start*."""
    from bosphorus.simulator.diagnostics.errors import BosphorusError
    from bosphorus.simulator.registry import CATALOGUES
    from bosphorus.simulator.registry.kinds import kind_called

    try:
        category = kind_called(context.params.get('kind') or '')
    except BosphorusError:
        return []
    return [name for name in CATALOGUES[category] if name.startswith(start)]
