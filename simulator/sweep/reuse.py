"""Decide whether runs with user code can be reused, and explain it if they cannot."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from pathlib import Path

from bosphorus.simulator.assembly.inputs import entries_used
from bosphorus.simulator.identity.effects import Effect
from bosphorus.simulator.identity.hub_models import is_hub_loader
from bosphorus.simulator.identity.reach import Reach, Untracked
from bosphorus.simulator.results.traces import IN_MEMORY
from bosphorus.simulator.scenario import RunSpec
from bosphorus.simulator.signatures import Entry, Plugin, Shape
from bosphorus.simulator.signatures.plugins import trace_plugin

_PIN = 'Pass a commit hash as `revision`, or a folder from an option of type `InputFile`,'

_CHANGED_BY_RUN: set[tuple[str, str]] = set()
"""The hash that a component had after a run that changed it, and the scenario of that run."""


def note_changed_components(specs: Sequence[RunSpec], plugins: Sequence[Plugin]) -> None:
    """Record which components the runs have changed, to explain it if the runs are requested again.

    Plug-in files are left out, because every request loads them again.
    """
    for plugin in plugins:
        if plugin.source != IN_MEMORY:
            continue
        after = trace_plugin(plugin).reach
        for spec in specs:
            for _, entry, before in _components_used(spec, [plugin]):
                _CHANGED_BY_RUN.discard((before.digest, repr(spec.resolved)))
                if after[entry.name].digest != before.digest:
                    _CHANGED_BY_RUN.add((after[entry.name].digest, repr(spec.resolved)))


def single_use_tokens(spec: RunSpec, plugins: Sequence[Plugin]) -> list[str]:
    """Return the token of each plug-in that gives a run an input which its ID cannot cover.

    An ID that includes a token matches no earlier run.
    """
    used = _components_used(spec, plugins)
    return sorted({plugin.token for plugin, entry, reach in used if _untracked(entry, reach)})


def reuse_warnings(specs: Sequence[RunSpec], plugins: Sequence[Plugin]) -> list[str]:
    """Return one warning per component that prevents reuse, and one per outdated module."""
    messages = []
    for spec in specs:
        for _, entry, reach in _components_used(spec, plugins):
            if untracked := _untracked(entry, reach):
                effect, name = untracked[0]
                remedy = _PIN if is_hub_loader(name) else effect.remedy
                messages.append(
                    f'Runs that use `{entry.name}` are repeated every time, because it '
                    f'{effect.description} (`{name}`), which a run ID cannot cover. '
                    f'They cannot resume either. {remedy} to reuse and resume them.'
                )
            elif (reach.digest, repr(spec.resolved)) in _CHANGED_BY_RUN:
                messages.append(
                    f'The previous run that used `{entry.name}` is not reused, because it changed '
                    'a value that the component refers to, such as a global counter, list or '
                    'generator. Create such values inside the component, or reset them before '
                    'each run.'
                )
            messages += [
                f'{Path(file).name} differs from the version that Python has loaded, and the '
                'results come from the loaded version. To use the file, reload the module or '
                'restart Python. If this warning remains, delete the `__pycache__` folder next '
                'to the file.'
                for file in reach.outdated
            ]
    return list(dict.fromkeys(messages))


def _components_used(
    spec: RunSpec, plugins: Sequence[Plugin]
) -> Iterator[tuple[Plugin, Entry, Reach]]:
    if not plugins:
        return
    for entry in entries_used(spec.resolved):
        for plugin in plugins:
            if plugin.source == entry.source and entry.name in plugin.reach:
                yield plugin, entry, plugin.reach[entry.name]


def _untracked(entry: Entry, reach: Reach) -> list[Untracked]:
    """Return a component's untracked inputs, other than one read per `InputFile` option.

    The files of a dataset object are covered by the hash of its samples.
    """
    others = [item for item in reach.untracked if item.effect != Effect.FILES]
    if getattr(entry.properties, 'random_access', False):
        return [item for item in others if item.effect != Effect.PROCESSES]
    reads = len(reach.untracked) - len(others)
    if reads and (reach.finds_files or reads > _count_file_options(entry)):
        return list(reach.untracked)
    return others


def _count_file_options(entry: Entry) -> int:
    options = Shape(entry.model)
    return sum(options.at(name).is_file or options.at(name).at(0).is_file for name in options.names)
