"""Say where a study's runs are and how to repeat one, without the folders above the project."""

from __future__ import annotations

from collections.abc import Sequence
from io import StringIO
from pathlib import Path, PureWindowsPath
from typing import Any

from bosphorus.analysis.reading.load import Run, parse_scenario
from bosphorus.simulator.host.portability import join_command, relative_path
from bosphorus.simulator.results.provenance import base_name, plugin_file
from bosphorus.simulator.results.stored_paths import map_strings
from bosphorus.simulator.results.traces import IN_MEMORY


def shown_folder(run: Run) -> str:
    """Return the folder of *run*, relative to its project."""
    return relative_path(run.folder.resolve(), _project(run))


def reproduction_command(runs: Sequence[Run]) -> str:
    """Return the command that repeats the first run in its project, with the runs' plug-ins."""
    scenario, project = f'{shown_folder(runs[0])}/scenario.yaml', _project(runs[0])
    users = {source: run for run in runs for source in run.plugins}
    plugins = (
        _plugin_path(source, run, project)
        for source, run in users.items()
        if source.endswith('.py')
    )
    files = [*dict.fromkeys(plugins)]
    if IN_MEMORY in users:
        functions = {name for run in runs for name in run.plugins.get(IN_MEMORY, ())}
        arguments = ', '.join([*sorted(functions), *map(repr, files)])
        return f'run({scenario!r}, plugins=[{arguments}])  # in Python: from bosphorus import run'
    words = [join_command(['bosphorus', 'run', scenario])]
    for file in files:
        home = '~/' if file.startswith('~/') else ''  # the shell expands it only outside quotes
        words += ['--plugin', home + join_command([file.removeprefix(home)])]
    return ' '.join(words)


def reproduction_note(run: Run) -> str:
    """Return the limits of repeating a run that an earlier release stored, or '' for another."""
    if not run.is_migrated:
        return ''
    return (
        f'The command keeps the defaults of Bosphorus {run.release}, which stored the run. Use '
        'that version if a later one has corrected the result, or has removed an option it needs.'
    )


def shown_scenario(run: Run) -> str:
    """Return the text of a run's scenario, with its current question and only file names."""
    from ruamel.yaml import YAML

    paths = run.manifest.get('paths') or {}

    def shorten(text: str) -> str:
        # Releases before 0.15.0 stored absolute paths, and no list of them.
        return base_name(text) if text in paths or PureWindowsPath(text).root else text

    yaml = YAML()
    yaml.width = 100
    yaml.indent(mapping=2, sequence=4, offset=2)
    stored: dict[str, Any] = parse_scenario(run.text)
    shown = map_strings(stored, shorten)
    if 'question' in stored:
        shown['question'] = run.scenario.get('question', '')
    if shown == stored:
        return run.text
    yaml.dump(shown, text := StringIO())
    return text.getvalue()


def _project(run: Run) -> Path:
    """Return the folder that contains `runs`, or else the scenario's folder, or else the run."""
    folder = run.folder.resolve()
    home = folder.parent.parent
    if home.name != run.name:
        return folder.parent
    return home.parent.parent if home.parent.name == 'runs' else home.parent


def _plugin_path(source: str, run: Run, project: Path) -> str:
    file = Path(plugin_file(source, run.folder, run.manifest))
    # From results outside the project, a relative path would name the folders in between.
    if source.startswith(('~/', './')) and not file.is_relative_to(project):
        return source
    return relative_path(file, project) if file.is_absolute() else file.name
