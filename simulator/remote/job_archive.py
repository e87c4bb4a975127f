"""Pack one run and its input files for another machine."""

from __future__ import annotations

import os
import pickle
from collections.abc import Mapping
from dataclasses import asdict, replace
from hashlib import sha256
from pathlib import Path
from typing import Any, NamedTuple

from bosphorus.simulator.assembly.inputs import SHAPE, companion_files, files_named
from bosphorus.simulator.assembly.model_files import MODEL, find_model_file
from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.files.digests import content_digests
from bosphorus.simulator.recording import Identity
from bosphorus.simulator.remote.code_archive import pack_files
from bosphorus.simulator.scenario import RunSpec
from bosphorus.simulator.signatures import Shape
from bosphorus.simulator.sweep.job import Job

JOB, FILES = 'job.pickle', 'files'


class SourceFile(NamedTuple):
    """An input file on this machine, and the hash of its content."""

    path: Path
    digest: str


class InputLayout(NamedTuple):
    """The paths of a run's inputs on another machine, relative to a folder there.

    Attributes
    ----------
    places : dict
        The new path for each path in the scenario.
    files : dict
        The source of each file, by its new path.
    """

    places: dict[str, str]
    files: dict[str, SourceFile]


def lay_out_inputs(job: Job) -> InputLayout:
    """Choose paths for the inputs of *job*, which are equal in all runs that share an input.

    With new paths for each run, a cache of ours or of a plug-in would keep one copy per run.
    """
    layout = InputLayout({}, {})
    digests = dict(job.identity.notes.get('files', {}))  # the run checks its copies against these
    for path in dict.fromkeys(files_named(job.spec.resolved)):
        place, names = _name_files(path, job.spec.seed)
        if not names:
            continue
        digests |= content_digests(file for file in names if str(file) not in digests)
        files = {name: SourceFile(file, digests.get(str(file), '')) for file, name in names.items()}
        folder = f'{FILES}/{sha256(ascii((path, files)).encode()).hexdigest()[:16]}'
        layout.places[str(path)] = f'{folder}/{place}'
        layout.files.update({f'{folder}/{name}': file for name, file in files.items()})
    return layout


def archive_of(job: Job, attempt: int = 1, *, sent: InputLayout | None = None) -> bytes:
    """Pack *job* into a zip file, with its input files unless they were *sent* separately."""
    spec: RunSpec = job.spec
    layout = sent or lay_out_inputs(job)
    files = {} if sent else {name: file.path.read_bytes() for name, file in layout.files.items()}
    data = {
        'resolved': spec.resolved,
        'variant': spec.variant,
        'vary': dict(spec.vary),
        'identity': asdict(job.identity),
        'fingerprint': job.fingerprint,
        'observed': job.observed,
        'device': job.device,
        'places': layout.places,
        'attempt': attempt,
    }
    return pack_files({JOB: pickle.dumps(data), **files})


def _name_files(path: Path, seed: int) -> tuple[str, dict[Path, str]]:
    """Return relative names for the scenario input *path*, and for each of its files."""
    if companions := companion_files(path):
        names = _relative_names(path, companions)
        return names[path], {file: name for file, name in names.items() if file.is_file()}
    folder = Path(path.parent.name)  # it may name a dataset's site
    names = {file: (folder / file.name).as_posix() for file in _files_for(path, seed)}
    return next(iter(names.values()), ''), names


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
    are in the folder *store* if they were sent separately.
    """
    data = pickle.loads((place / JOB).read_bytes())  # noqa: S301 - written by `archive_of`
    root = place if store is None or (place / FILES).exists() else store
    places = {name: str(root / path) for name, path in data['places'].items()}
    spec = RunSpec.of(_relocate_paths(data['resolved'], places), data['variant'], data['vary'])
    identity = Identity(**data['identity'])
    job = Job(spec, place / 'folder', identity, data['fingerprint'], data['observed'])
    return replace(job, device=data['device']), data['attempt']


def _relocate_paths(data: Any, places: Mapping[str, str], shape: Shape = SHAPE) -> Any:
    """Return a copy of a resolved scenario whose file paths point to the unpacked input files."""
    if isinstance(data, Mapping):
        return {key: _relocate_paths(value, places, shape.at(key)) for key, value in data.items()}
    if isinstance(data, list):
        return [_relocate_paths(item, places, shape.at(index)) for index, item in enumerate(data)]
    return places.get(data, data) if shape.is_file and isinstance(data, str) else data
