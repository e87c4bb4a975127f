"""Find the input files of a stored run after its project folder was moved or copied.

Each path in a stored scenario is looked for again around the run's folder, and a
candidate is accepted only if its contents are those that the run's manifest records.
"""

from __future__ import annotations

import os
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any, NamedTuple

from pydantic import ValidationError

from bosphorus.simulator.assembly.datasets import local_digest
from bosphorus.simulator.assembly.inputs import SHAPE, files_behind, files_named
from bosphorus.simulator.diagnostics.errors import BosphorusError
from bosphorus.simulator.files.digests import content_digests
from bosphorus.simulator.registry import DATA
from bosphorus.simulator.results.provenance import moved_paths
from bosphorus.simulator.results.stored_paths import (
    absolute_path,
    with_paths,
)
from bosphorus.simulator.signatures import Shape

Place = tuple[str | int, ...]


class Relocated(NamedTuple):
    """A stored scenario with the current paths of its input files.

    Attributes
    ----------
    scenario : dict
    warnings : dict of Path to str
        A message for each path in `scenario` that the user may not expect.
    """

    scenario: dict[str, Any]
    warnings: dict[Path, str]


def relocate(scenario: Mapping[str, Any], folder: Path, manifest: Mapping[str, Any]) -> Relocated:
    """Update the paths in the *scenario* of the run that is stored in *folder*.

    A path for which no matching file is found stays as it is.
    """
    scenario = with_paths(scenario, manifest, lambda path: str(absolute_path(path, folder)))
    search = _Search(scenario, folder, manifest)
    return Relocated(search.updated(scenario, SHAPE, ()), search.warnings)


class _Search:
    """The search for the input files of one stored run."""

    def __init__(self, scenario: Mapping[str, Any], folder: Path, manifest: Mapping[str, Any]):
        self._scenario = scenario
        self._manifest = manifest
        self._folder = folder
        self._seed = manifest['seed']
        files = manifest.get('files') or {}
        self._recorded = {self._absolute(path): digest for path, digest in files.items()}
        self._named = {self._absolute(path) for path in files_named(scenario)}
        self._moved_folders: dict[Path, list[Path]] = {}
        self.warnings: dict[Path, str] = {}

    def updated(self, data: Any, shape: Shape, place: Place) -> Any:
        """Return the part of the scenario at *place* with its paths updated."""
        if isinstance(data, Mapping):
            return {
                key: self.updated(value, shape.at(key), (*place, key))
                for key, value in data.items()
            }
        if isinstance(data, list):
            return [self.updated(item, shape.at(k), (*place, k)) for k, item in enumerate(data)]
        if shape.is_file and isinstance(data, str):
            return str(self._find(self._absolute(data), shape, place))
        return data

    def _absolute(self, path: str | Path) -> Path:
        return absolute_path(path, self._folder)

    def _find(self, path: Path, shape: Shape, place: Place) -> Path:
        """Return the nearest file with the contents that the run read from *path*."""
        expected = self._expected(path, shape)
        is_dataset = place[:2] == ('learning', 'data') and len(place) == 4
        if not expected and (self._exists(path) or not is_dataset):
            return path
        candidates = self._candidates(path, shape)
        for candidate in candidates:
            if expected:
                is_match = self._has_contents(candidate, path, expected, shape)
            else:
                is_match = self._loads_same_dataset(candidate, place)
            if is_match:
                if candidate != candidates[0]:
                    self.warnings[candidate.resolve()] = (
                        f'{candidates[0]} differs from the file that the stored run read, so '
                        f'{candidate} is used, which has the original contents.'
                    )
                return candidate
        if path in candidates:
            self.warnings[path.resolve()] = (
                f'{path} has changed since the stored run read it, so the results may differ.'
            )
        elif candidates:
            key = '.'.join(map(str, place))
            self.warnings[path.resolve()] = (
                f'{candidates[0]} is not used in place of {path}, because its contents differ '
                f'from those that the stored run read. To use it anyway, set `{key}`.'
            )
        return path

    def _candidates(self, path: Path, shape: Shape) -> list[Path]:
        """Return the existing files that *path* may have become, nearest first."""
        if not shape.takes_pattern:
            return [file for file in moved_paths(path, self._folder) if self._exists(file)]
        # A pattern may have matched thousands of files, so their folder is searched for once.
        if path.parent not in self._moved_folders:
            folders = (file.parent for file in moved_paths(path, self._folder))
            self._moved_folders[path.parent] = [*filter(os.path.isdir, folders)]
        files = (folder / path.name for folder in self._moved_folders[path.parent])
        return [*filter(os.path.isfile, files)]

    def _exists(self, path: Path) -> bool:
        with suppress(OSError):  # a folder above the project may be unreadable
            return path.exists() or bool(files_behind(path, self._seed))
        return False

    def _expected(self, path: Path, shape: Shape) -> dict[Path, str]:
        """Return the recorded hashes of *path*, or of the files in the folder or trace it names."""
        if path in self._recorded:
            return {path: self._recorded[path]}
        return {
            file: digest
            for file, digest in self._recorded.items()
            if file.is_relative_to(path)
            or (
                not shape.is_file_of_run
                and file not in self._named
                and file.parent == path.parent
                and file.name.startswith(f'{path.name}.')
            )
        }

    def _has_contents(
        self, candidate: Path, path: Path, expected: Mapping[Path, str], shape: Shape
    ) -> bool:
        """Return whether *candidate* and its companion files are those that *path* had."""
        files = files_behind(candidate, self._seed)
        digests = content_digests(files, rehash=True, expected=[*self._recorded.values()])
        if shape.is_file_of_run:  # the run that wrote the checkpoint may have a new ID
            return bool(digests) and set(digests.values()) <= set(expected.values())
        found = {
            Path(os.path.normpath(path / os.path.relpath(file, candidate))): digest
            for file, digest in digests.items()
        }
        return expected.items() <= found.items() <= self._recorded.items()

    def _loads_same_dataset(self, candidate: Path, place: Place) -> bool:
        """Return whether the dataset has its recorded hash if it is read from *candidate*.

        This identifies inputs without a recorded hash, such as the `root` of a standard dataset.
        """
        _, _, name, option = place
        options = {**self._scenario['learning']['data'][name], option: str(candidate)}
        split = self._scenario['learning'].get('regression_split')
        try:
            digest = local_digest(DATA.read({name: options}), self._seed, split)
        except (BosphorusError, ValidationError):
            return False
        return digest in (self._manifest.get('data') or {}).values()
