"""Find the scenarios that must run first, because they save a model that another one loads."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from pathlib import Path

from bosphorus.simulator.assembly.model_files import MODEL
from bosphorus.simulator.keys.schema import Learning as Section
from bosphorus.simulator.results.folder_names import with_variant_folder
from bosphorus.simulator.scenario.spec import RunSpec
from bosphorus.simulator.shipped import locate_scenario

_NAME = re.compile(r'^name:\s*(.+?)\s*(?:#.*)?$', re.MULTILINE)


def to_run_before(scenario: Path, specs: Iterable[RunSpec], made: Iterable[Path] = ()) -> list[str]:
    """Return a message for each missing checkpoint, naming the scenario that produces it.

    Parameters
    ----------
    scenario : Path
        A scenario file, or the name of a built-in scenario. Its folder is searched for the
        scenarios that produce the checkpoints.
    specs : iterable of RunSpec
        Its runs.
    made : iterable of Path
        Result folders of the scenarios that will run before this one.
    """
    filled = set(made)
    needs = dict.fromkeys(need for spec in specs for need in _models_of(spec.scenario.learning))
    return [
        (
            f'learning.{key}: {place} does not contain a model yet. '
            f'Run {_producer(scenario, place)} first.'
        )
        for key, place in needs
        if not (place.is_file() or any(place.rglob(MODEL)) or filled & {place, *place.parents})
    ]


def _models_of(section: Section | None) -> Iterator[tuple[str, Path]]:
    """Yield the key and path of each checkpoint that the `learning` section refers to."""
    if section is not None and section.start is not None:
        yield 'start', with_variant_folder(Path(section.start))
    if section is not None and section.distillation is not None:
        yield 'distillation.teacher', with_variant_folder(Path(section.distillation.teacher))


def _producer(scenario: Path, folder: Path) -> Path | str:
    """Find the scenario file that writes its results to *folder*.

    Only the folder of *scenario* is searched. If no file matches, a generic description is
    returned.
    """
    siblings = sorted(locate_scenario(scenario).parent.glob('*.yaml'))
    return next(
        (file for file in siblings if _produces(file, folder)), 'the scenario that produces it'
    )


def _produces(scenario: Path, folder: Path) -> bool:
    """Return whether the scenario file *scenario* writes its results to *folder*."""
    named = _NAME.search(scenario.read_text('utf-8', errors='replace'))
    return (named[1].strip('\'"') if named else scenario.stem) in folder.parts
