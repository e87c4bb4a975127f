"""Find and read the checkpoints that earlier runs saved."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.assembly.weights import SUFFIX, read_weights
from bosphorus.simulator.diagnostics.errors import DataError, RunFolderError
from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.files.text import open_binary
from bosphorus.simulator.learning.data.files import Archive, archive, read
from bosphorus.simulator.recording.frozen import find_frozen
from bosphorus.simulator.results.folder_names import SEARCH_FOLDER, with_variant_folder
from bosphorus.simulator.results.formats.releases import release_order
from bosphorus.simulator.results.provenance import stale_data_error
from bosphorus.simulator.results.shards import missing_runs
from bosphorus.simulator.results.traces import last_requested, read_manifest, read_manifests
from bosphorus.simulator.results.what_if import FOLDER as WHAT_IF_FOLDER

MODEL = 'model.npz'


def find_model_file(path: Path, seed: int) -> Path:
    """Return the checkpoint file that *path* refers to.

    Parameters
    ----------
    path : Path
        The checkpoint itself, the folder of the run that saved it, or a folder of several runs (a
        scenario or a variant). In the last case, the finished run with the same seed is used, or
        the only finished run.
    seed : int

    Raises
    ------
    DataError
        If no run matches, or more than one does, or some shards of the scenario have not finished.
    """
    path = with_variant_folder(path)
    if not path.is_dir():
        return path
    if (path / MODEL).is_file():
        return path / MODEL
    if missing := missing_runs([path]):  # the right run may be among them
        raise DataError(f"{missing[0]} Run these shards first, or specify one run's folder.")
    runs = list(_finished_model_files(path))
    valid = [
        (file, manifest) for file, manifest in runs if not stale_data_error(file.parent, manifest)
    ]
    runs = _without_superseded(valid or runs)  # `read_model` reports a stale run
    if not runs:
        raise DataError(f'{path} contains no finished run with a {MODEL}. Run its scenario first.')
    file = _select_by_seed(path, runs, seed)
    _require_latest(path, dict(runs)[file])
    return file


def _select_by_seed(path: Path, runs: list[tuple[Path, dict[str, Any]]], seed: int) -> Path:
    same_seed = [file for file, manifest in runs if manifest['seed'] == seed]
    if len(runs) == 1 or len(same_seed) == 1:
        return same_seed[0] if same_seed else runs[0][0]
    candidates = same_seed or [file for file, _ in runs]
    description = f'{len(same_seed)} runs with' if same_seed else f'{len(runs)} runs, none with'
    examples = ', '.join(str(file.parent.relative_to(path)) for file in candidates[:3])
    raise DataError(
        f'{path} contains {description} seed {seed}. Specify one of them, such as {examples}.'
    )


def _require_latest(path: Path, finished: dict[str, Any]) -> None:
    """Raise `DataError` if a later run under *path* replaces a finished one but did not finish."""
    for folder, manifest in read_manifests(file.parent for file in path.rglob('manifest.json')):
        if (
            manifest['status'] != 'finished'
            and manifest['id'] != finished['id']
            and _identity(manifest) == _identity(finished)
            and manifest.get('chosen') == finished.get('chosen')
            and last_requested(manifest) > last_requested(finished)
        ):
            raise DataError(
                f'{folder}: The latest run did not finish (status: {manifest["status"]}), and the '
                f'earlier run {finished["id"]} used other code or data. Run its scenario again, or '
                "specify the earlier run's folder."
            )


def unfinished_model(file: Path) -> str | None:
    """Return a sentence if the checkpoint *file* is the latest model of an unfinished run."""
    try:
        manifest = read_manifest(file.parent) if file.name == MODEL else {}
    except RunFolderError:
        return None
    if 'model_round' not in manifest:
        return None
    return (
        f'Run {manifest["id"]} has not finished, so this is its model after round '
        f'{manifest["model_round"]}. Run its scenario again to get the final model.'
    )


def read_model(file: Path, *, with_personal_models: bool = False) -> dict[str, NDArray[Any]]:
    """Read the arrays of an .npz or safetensors checkpoint, converting floats to float32.

    The personal models of a population may not fit in memory, so they are read only on request.

    Raises
    ------
    DataError
        If the file cannot be read or is not a checkpoint, or if its run trained on stale data.
    """
    if file.suffix == SUFFIX:
        return read_weights(file)
    with suppress(RunFolderError):  # a checkpoint needs no manifest
        if file.name == MODEL and (
            error := stale_data_error(file.parent, read_manifest(file.parent))
        ):
            raise DataError(f'{file.parent}: {error}')
    if message := unfinished_model(file):
        warn(message, kind='unfinished_model')
    skipped = () if with_personal_models else ('scored_parameters', 'scored_statistics')
    with open_binary(str(file), DataError) as opened:
        arrays = dict(Archive(str(file), opened, skipped))
    if 'parameters' not in arrays or any(array.dtype.kind not in 'fU' for array in arrays.values()):
        raise DataError(f'{file} contains no parameters. Expected the model.npz of a run.')
    for key in sorted(key for key in arrays if key.startswith('frozen_file')):
        arrays = _with_frozen_parameters(file, arrays, str(arrays[key]))
    # A module's buffers may hold integers that float32 would round.
    floats = [name for name in arrays if arrays[name].dtype.kind == 'f' and name != 'buffers']
    return {**arrays, **{name: arrays[name].astype(np.float32, copy=False) for name in floats}}


def _with_frozen_parameters(
    file: Path, arrays: dict[str, NDArray[Any]], shared_name: str
) -> dict[str, NDArray[Any]]:
    """Append the frozen parameters, which are stored once for all runs, to the trainable ones."""
    try:
        shared = find_frozen(file, shared_name)
    except RunFolderError as error:
        raise DataError(str(error)) from None
    frozen = archive(str(shared), read(str(shared)))
    names = ('parameters', 'layout')
    if not all(
        name in part and part[name].ndim == 1 for name in names for part in (arrays, frozen)
    ):
        raise DataError(f'{shared} does not hold the frozen parameters of {file}. Repeat the run.')
    return {**arrays, **{name: np.concatenate([arrays[name], frozen[name]]) for name in names}}


def _finished_model_files(path: Path) -> Iterator[tuple[Path, dict[str, Any]]]:
    for folder, manifest in read_manifests(file.parent for file in sorted(path.rglob(MODEL))):
        # Search trials and what-if runs are not results of the scenario.
        is_result = {SEARCH_FOLDER, WHAT_IF_FOLDER}.isdisjoint(folder.relative_to(path).parts)
        if manifest['status'] == 'finished' and is_result:
            yield folder / MODEL, manifest


def _identity(manifest: dict[str, Any]) -> str:
    varied = list((manifest['vary'] or {}).values())  # the keys may have been renamed
    return repr([manifest['scenario'], manifest['variant'], manifest['seed'], varied])


def _without_superseded(
    runs: list[tuple[Path, dict[str, Any]]],
) -> list[tuple[Path, dict[str, Any]]]:
    """Discard runs that were repeated with a later release, other code or other input files."""
    latest: dict[str, int] = {}
    for _, manifest in runs:
        key = _identity(manifest)
        latest[key] = max(latest.get(key, 0), release_order(manifest))
    current = [run for run in runs if release_order(run[1]) == latest[_identity(run[1])]]
    by_settings = {
        repr([_identity(manifest), manifest.get('chosen') or file]): file
        for file, manifest in sorted(current, key=lambda run: last_requested(run[1]))
    }
    return [run for run in current if run[0] in by_settings.values()]
