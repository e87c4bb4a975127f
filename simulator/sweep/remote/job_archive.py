"""Pack one run and its input files for another machine."""

from __future__ import annotations

import os
import pickle
from collections.abc import Mapping
from dataclasses import asdict, replace
from hashlib import sha256
from pathlib import Path
from typing import Any

from simulator.diagnostics.errors import DataError
from simulator.files.digests import content_digests
from simulator.recording import Identity
from simulator.scenario import RunSpec
from simulator.scenario.build.model_files import MODEL, find_model_file
from simulator.scenario.inputs import SHAPE, companion_files, files_named
from simulator.signatures import Shape
from simulator.sweep.job import Job
from simulator.sweep.remote.code_archive import pack_files

JOB, FILES = 'job.pickle', 'files'


def archive_of(job: Job, attempt: int = 1) -> bytes:
    """Pack *job* and the input files of its scenario into a zip file."""
    spec: RunSpec = job.spec
    places: dict[str, str] = {}
    files: dict[str, bytes] = {}
    for number, path in enumerate(dict.fromkeys(files_named(spec.resolved))):
        folder = f'{FILES}/{number:03d}'
        if companions := companion_files(path):
            names = _relative_names(path, companions)
            places[str(path)] = f'{folder}/{names[path]}'
            files |= {
                f'{folder}/{name}': file.read_bytes()
                for file, name in names.items()
                if file.is_file()
            }
        elif sources := _files_for(path, spec.seed):
            folder = Path(folder, path.parent.name).as_posix()  # it may name a dataset's site
            places[str(path)] = f'{folder}/{sources[0].name}'
            files |= {f'{folder}/{source.name}': source.read_bytes() for source in sources}
    data = {
        'resolved': spec.resolved,
        'variant': spec.variant,
        'vary': dict(spec.vary),
        'identity': asdict(job.identity),
        'fingerprint': job.fingerprint,
        'observed': job.observed,
        'device': job.device,
        'places': places,
        'attempt': attempt,
    }
    return pack_files({JOB: pickle.dumps(data), **files})


def _relative_names(path: Path, companions: list[Path]) -> dict[Path, str]:
    """Map a file and its companion files to archive paths, preserving their relative layout."""
    normalized = {file: Path(os.path.normpath(file)) for file in (path, *companions)}
    root = os.path.commonpath([file.parent for file in normalized.values()])
    return {file: place.relative_to(root).as_posix() for file, place in normalized.items()}


def _files_for(path: Path, seed: int) -> list[Path]:
    """Return the files that must be sent to a remote worker for the scenario input *path*.

    A saved model is followed by the scenario and manifest that are needed to load it.
    """
    try:
        file = find_model_file(path, seed)  # resolve a folder of runs to one saved model
    except DataError:
        return []  # the run reports this itself
    if not file.is_file():
        return []
    names = ('scenario.yaml', 'manifest.json') if file.name == MODEL else ()
    return [file, *(other for name in names if (other := file.with_name(name)).is_file())]


def job_in(place: Path, store: Path | None = None) -> tuple[Job, int]:
    """Load a job and its attempt number from an unpacked job archive.

    Plug-ins must already be installed. The run's folder is ``place/folder``. The input files
    move to the folder *store*, if one is given, where later jobs find them under the same paths.
    """
    data = pickle.loads((place / JOB).read_bytes())  # noqa: S301 - written by `archive_of`
    places = {}
    for name, relative in data['places'].items():
        _, number, *inside = Path(relative).parts
        folder = place / FILES / number
        if store is not None:
            folder = _store_input(folder, name, store)
        places[name] = str(folder.joinpath(*inside))
    spec = RunSpec.of(_relocate_paths(data['resolved'], places), data['variant'], data['vary'])
    identity = Identity(**data['identity'])
    job = Job(spec, place / 'folder', identity, data['fingerprint'], data['observed'])
    return replace(job, device=data['device']), data['attempt']


def _store_input(folder: Path, name: str, store: Path) -> Path:
    """Move the *folder* of the input *name* to *store* unless it is there, and return its place.

    With new paths for each run, a cache of ours or of a plug-in would keep one copy per run.
    """
    digests = content_digests(sorted(folder.rglob('*')))
    contents = {os.path.relpath(path, folder): digest for path, digest in digests.items()}
    stored = store / sha256(ascii((name, contents)).encode()).hexdigest()[:16]
    if contents and not stored.exists():
        folder.rename(stored)
    return stored


def _relocate_paths(data: Any, places: Mapping[str, str], shape: Shape = SHAPE) -> Any:
    """Return a copy of a resolved scenario whose file paths point to the unpacked input files."""
    if isinstance(data, Mapping):
        return {key: _relocate_paths(value, places, shape.at(key)) for key, value in data.items()}
    if isinstance(data, list):
        return [_relocate_paths(item, places, shape.at(index)) for index, item in enumerate(data)]
    return places.get(data, data) if shape.is_file and isinstance(data, str) else data
