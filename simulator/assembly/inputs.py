"""Find the input files and components that a scenario refers to.

An option is an input file if its type is `bosphorus.simulator.units.InputFile`. A relative path is
resolved against the folder of the scenario file that contains it, or against the working directory
if it comes from the command line. Checkpoints of earlier runs are looked up in the results folder,
which scenarios refer to as `runs`.
"""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

from bosphorus.simulator.assembly.model_files import find_model_file
from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.files.patterns import matching_files
from bosphorus.simulator.keys.document import Node
from bosphorus.simulator.keys.schema import ScenarioFile
from bosphorus.simulator.results.folder_names import with_variant_folder
from bosphorus.simulator.signatures import Entry, Shape

SHAPE = Shape(ScenarioFile)
RUNS = Path('runs')
"""The default results folder. In a scenario, `runs` always means the results folder in use."""


def resolve_paths(node: Node, runs: Path = RUNS, shape: Shape = SHAPE) -> Node:
    """Return a scenario tree with all file paths made absolute.

    A pattern becomes the list of its files, so that a run's ID, its stored scenario and remote
    workers all have the same files, whatever is added to the folder later.

    Parameters
    ----------
    node : Node
    runs : Path
        The results folder.
    shape : Shape
        The schema of *node*.
    """
    if isinstance(node.value, dict):
        children = {
            key: resolve_paths(child, runs, shape.at(key)) for key, child in node.value.items()
        }
        return replace(node, value=children)
    if isinstance(node.value, list):
        items: list[Node] = []
        for position, item in enumerate(node.value):
            resolved = resolve_paths(item, runs, shape.at(position))
            if isinstance(item.value, str) and isinstance(resolved.value, list):
                items += resolved.value
            else:
                items.append(resolved)
        return replace(node, value=items)
    if shape.is_file and isinstance(node.value, str):
        name = Path(os.path.expanduser(node.value))  # noqa: PTH111 - keeps an unknown ~user
        # A command-line value has a label instead of a file name, and no line number.
        folder = Path(node.mark.file).parent if node.mark.line else Path()
        if node.mark.line and shape.is_file_of_run and name.is_relative_to(RUNS):
            folder, name = runs, name.relative_to(RUNS)
        if shape.takes_pattern and (files := matching_files(str(folder / name))):
            matches = [replace(node, value=str(_with_site_name(Path(file)))) for file in files]
            return replace(node, value=matches)
        resolve = _with_site_name if shape.takes_pattern else Path.resolve
        return replace(node, value=str(resolve(folder / name)))
    return node


def _with_site_name(path: Path) -> Path:
    """Resolve *path*, except for links in its last two parts, which may name a site."""
    folder = path.parent
    if folder.is_symlink():
        return folder.parent.resolve() / folder.name / path.name
    return folder.resolve() / path.name


def input_files(resolved: Mapping[str, Any] | str, shape: Shape = SHAPE) -> list[Path]:
    """Return the input files of a run, in the order in which its scenario lists them.

    Missing files are skipped; the run itself reports them. With another *shape*, *resolved* is a
    part of a scenario.
    """
    seed = int(resolved.get('seed', 0)) if isinstance(resolved, Mapping) else 0
    return [file for path in files_named(resolved, shape) for file in files_behind(path, seed)]


def files_behind(path: Path, seed: int) -> list[Path]:
    """Return the existing files that a run with this *seed* reads for the input at *path*."""
    # Only checkpoints and platforms need the search, which is slow for thousands of tables.
    if path.suffix.lower() not in ('.npz', '.xml') and os.path.isfile(path):  # noqa: PTH113
        return [path]
    files = _resolve_checkpoint(path, seed), *companion_files(path)
    return [file for file in files if file.is_file()]


def companion_files(path: Path) -> list[Path]:
    """Return the additional files that must be read to load the input at *path*.

    These are the profiles of a SimGrid platform, or the contents of a folder.
    """
    path = with_variant_folder(path)
    if path.suffix.lower() == '.xml' and path.is_file():
        from bosphorus.topologies.readers import platform_files

        return platform_files(path)
    if path.is_file():
        return []
    from bosphorus.simulator.files.rank_files import rank_files
    from bosphorus.simulator.learning.data.huggingface_loading import dataset_files
    from bosphorus.simulator.learning.data.pretrained_source import pretrained_files

    return [file for _, file in rank_files(path)] or dataset_files(path) or pretrained_files(path)


def entries_used(resolved: Any, shape: Shape = SHAPE) -> Iterator[Entry]:
    """Yield the components that a run uses, including those from plug-ins."""
    if shape.catalogue is not None:
        chosen = [resolved] if isinstance(resolved, str) else resolved
        names = chosen if isinstance(resolved, str | Mapping) else ()
        yield from (shape.catalogue.entry(name) for name in names if name in shape.names)
    if isinstance(resolved, Mapping | list):
        items = resolved.items() if isinstance(resolved, Mapping) else enumerate(resolved)
        for key, value in items:
            yield from entries_used(value, shape.at(key))


def without_folders(data: Any, shape: Shape = SHAPE) -> Any:
    """Replace the file paths in a resolved scenario with machine-independent base names."""
    if isinstance(data, Mapping):
        return {key: without_folders(value, shape.at(key)) for key, value in data.items()}
    if isinstance(data, list):
        items = [without_folders(value, shape.at(k)) for k, value in enumerate(data)]
        if shape.takes_pattern and len(set(items)) < len(items):  # the folders name the sites
            return ['/'.join(Path(path).parts[-2:]) for path in data]
        return items
    return Path(data).name if shape.is_file and isinstance(data, str) else data


def _resolve_checkpoint(path: Path, seed: int) -> Path:
    """Resolve a run folder to its checkpoint file, or return *path* unchanged if that fails."""
    try:
        return find_model_file(path, seed)
    except DataError:
        return with_variant_folder(path)


def files_named(data: Any, shape: Shape = SHAPE) -> Iterator[Path]:
    """Yield the files and folders that a resolved scenario refers to."""
    if isinstance(data, Mapping | list):
        for key, value in data.items() if isinstance(data, Mapping) else enumerate(data):
            yield from files_named(value, shape.at(key))
    elif shape.is_file and isinstance(data, str):
        yield Path(data)
