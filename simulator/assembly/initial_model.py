"""Validate and load the checkpoint that a run starts from."""

from __future__ import annotations

from pathlib import Path

import numpy as np

from bosphorus.simulator.assembly.datasets import dataset_of
from bosphorus.simulator.assembly.learning import load_dataset
from bosphorus.simulator.assembly.model_files import MODEL, find_model_file, read_model
from bosphorus.simulator.assembly.trained import scenario_as_run, scenario_of
from bosphorus.simulator.assembly.weights import SUFFIX
from bosphorus.simulator.diagnostics.errors import BosphorusError, DataError
from bosphorus.simulator.keys.schema import Learning as Section
from bosphorus.simulator.learning import Dataset, Learning, Model
from bosphorus.simulator.learning.layout import (
    check_axis_order,
    check_same,
    check_vocabulary,
    common,
    reorder_arrays,
)
from bosphorus.simulator.results.folder_names import with_variant_folder
from bosphorus.simulator.results.settings import lookup
from bosphorus.simulator.results.traces import read_manifest

MAX_TEST_OVERLAP = 0.5
"""Fraction of test samples seen in training above which the overlap counts as leakage."""


def check_start(section: Section, seed: int, model: Model, data: Dataset) -> None:
    """Check that the initial checkpoint is readable and matches the model.

    A folder without a checkpoint is accepted, because an earlier scenario in the same chain may
    fill it before this one runs.

    Raises
    ------
    DataError
        If the checkpoint cannot be used.
    """
    path = Path(section.start or '')
    if is_pending_run(path):
        return
    file = find_model_file(path, seed)
    from bosphorus.simulator.learning.pretrained.adapters import complete_adapter

    arrays = complete_adapter(model, read_model(file), file)
    check_vocabulary(data.vocabulary, arrays)
    check_axis_order(model, arrays)
    check_unseen(file, section, data)
    if section.start_layers == 'fitting':
        common(model, arrays)
    else:
        check_same(model, reorder_arrays(model, arrays))


def check_unseen(file: Path, section: Section, data: Dataset) -> None:
    """Check that this run's test samples did not leak into a checkpoint's training data.

    This can happen with text datasets, because changing `samples` splits the windows of a text
    differently.

    Raises
    ------
    DataError
        If too many test windows were used for training.
    """
    scenario_file = file.with_name('scenario.yaml')
    if not section.data.properties.text_windows or not scenario_file.is_file():
        return
    earlier = scenario_of(scenario_file)
    if earlier.learning is None or earlier.learning.data in (section.data, None):
        return
    earlier_data = load_dataset(earlier.learning.data, earlier.seed)
    if (earlier_data.task, earlier_data.sha256) != (data.task, data.sha256):
        return
    before, own = (
        {row.tobytes() for row in dataset.train.inputs} for dataset in (earlier_data, data)
    )
    before -= own
    overlap = np.mean([row.tobytes() in before for row in data.test.inputs])
    if overlap > MAX_TEST_OVERLAP:
        raise DataError(
            f"The checkpoint was trained on {overlap:.0%} of this run's test samples. Use the "
            'same dataset options as the run that saved it. To train on fewer samples, set '
            '`validation: {fraction: 0.9, keep: last}`.'
        )


def _reject_other_split(file: Path, section: Section, seed: int) -> None:
    """Reject a checkpoint that was trained on this data with another default test split."""
    data = dataset_of(section, seed)
    if data.train.targets.ndim == 1 or data.overlap:  # these are split by class, or in blocks
        return
    try:
        manifest = read_manifest(file.parent)
        split = lookup(scenario_as_run(file.parent), 'learning.regression_split')
    except BosphorusError:  # a checkpoint can be used without its run
        return
    source, tested = data.sha256, data.test_digests
    if data.raw or (data.forms and data.task.labels):
        # A skew may have changed the inputs of arrays, and raw samples have no targets.
        key = 'inputs' if data.raw else 'targets'
        tested = tested | {key: lookup(manifest, f'test_data.{key}') or tested[key]}
    elif split is not None and not data.task.labels:
        other = load_dataset(section.data, seed, split)
        source, tested = other.sha256, other.test_digests
    if source in (manifest.get('data') or {}).values() and tested != data.test_digests:
        raise DataError(
            "The checkpoint was trained on most of this run's test samples, because its run "
            'split the data differently. Train it again, or remove `learning.start`.'
        )


def is_pending_run(path: Path) -> bool:
    """Return whether *path* refers to a run folder that does not contain a saved model yet."""
    path = with_variant_folder(path)
    return path.suffix not in {'.npz', SUFFIX} and not path.is_file() and not any(path.rglob(MODEL))


def start_from(section: Section, seed: int, learning: Learning) -> None:
    """Initialize *learning* from the checkpoint in `learning.start`.

    Raises
    ------
    DataError
        If the checkpoint is missing or belongs to a different model.
    """
    try:
        file = find_model_file(Path(section.start or ''), seed)
        check_unseen(file, section, learning.data)
        _reject_other_split(file, section, seed)
        from bosphorus.simulator.learning.pretrained.adapters import complete_adapter

        arrays = complete_adapter(learning.model, read_model(file), file)
        learning.start_from(arrays, fitting=section.start_layers == 'fitting')
    except DataError as error:
        raise DataError(f'learning.start: {error}') from None
