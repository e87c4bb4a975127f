"""Load the model of a finished run, for distillation or text generation."""

from __future__ import annotations

from collections.abc import Mapping
from math import prod
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np
from pydantic import ValidationError
from ruamel.yaml import YAML
from ruamel.yaml.error import YAMLError

from bosphorus.simulator.assembly.datasets import dataset_of, load_dataset, with_options
from bosphorus.simulator.assembly.model import build_model
from bosphorus.simulator.assembly.model_files import find_model_file, read_model
from bosphorus.simulator.assembly.relocation import relocate
from bosphorus.simulator.assembly.stored_plugins import require_stored_plugins
from bosphorus.simulator.diagnostics.errors import DataError, RunFolderError
from bosphorus.simulator.diagnostics.notices import collect_warnings
from bosphorus.simulator.keys.document import parse, read_text
from bosphorus.simulator.keys.schema import Scenario
from bosphorus.simulator.learning import Dataset, Model, Task
from bosphorus.simulator.learning.arrays import Floats
from bosphorus.simulator.learning.data.downloads import without_downloads
from bosphorus.simulator.learning.layout import FORMER_LAYOUT, check_axis_order, layout, restore
from bosphorus.simulator.registry import DATA
from bosphorus.simulator.results.formats.format12_weights import has_former_layout
from bosphorus.simulator.results.formats.stored_scenarios import current_scenario, scenario_of_model
from bosphorus.simulator.results.traces import read_manifest, stored_format


class Trained(NamedTuple):
    """A trained model and the dataset it was trained on.

    Attributes
    ----------
    model : Model
    parameters : array, shape (d,)
    statistics : array, shape (s,)
    data : Dataset
    options : mapping
        The options of the dataset.
    """

    model: Model
    parameters: Floats
    statistics: Floats
    data: Dataset
    options: Mapping[str, Any]

    @classmethod
    def of(cls, path: Path, seed: int) -> Trained:
        """Load the model of a run.

        Parameters
        ----------
        path : Path
            A path that `find_model_file` accepts. The run's scenario must be next to the
            checkpoint.
        seed : int
            The seed of the run that needs the model.

        Raises
        ------
        DataError
            If the checkpoint is missing or incomplete.
        """
        file = find_model_file(path, seed)
        if not file.exists():
            raise DataError(f'{file} does not exist. Run the scenario that writes it first.')
        scenario = scenario_of(file.parent / 'scenario.yaml')
        if scenario.learning is None:
            raise DataError(
                f'The run in {file.parent} has no `learning` section, so it has no model.'
            )
        section = scenario.learning
        if not section.data.is_custom and 'keep_ids' in section.data.options:
            # The run has finished, so its columns need no decision.
            section = section.model_copy(update={'data': with_options(section.data, keep_ids=True)})
        data = dataset_of(section, scenario.seed)
        model = build_model(scenario.learning, data)
        arrays = read_model(file)
        if size := _stored_vocab_size(model, data.task, arrays):
            data = data._replace(task=data.task._replace(tokens=size, outputs=size))
            model = build_model(scenario.learning, data)
        check_axis_order(model, arrays)
        try:
            parameters = restore(model, arrays)
        except DataError:
            raise DataError(
                f'{file} has {arrays["parameters"].size} parameters, but the model of its '
                f'scenario has {model.dimension}. The dataset has changed since that run. '
                'Repeat the run.'
            ) from None
        statistics = np.asarray(arrays.get('statistics', model.statistics), np.float32)
        return cls(model, parameters, statistics, data, scenario.learning.data.options)


def _stored_vocab_size(model: Model, task: Task, arrays: Mapping[str, Any]) -> int | None:
    """Return the checkpoint's number of token ids, if a user's dataset of ids now gives another."""
    if not (task.is_native and task.tokens == task.outputs) or 'layout' not in arrays:
        return None
    for built, stored in zip(layout(model).tolist(), arrays['layout'].tolist(), strict=False):
        shapes = (text.rpartition(' ')[2].split('x') for text in (built, stored))
        for ours, theirs in zip(*shapes, strict=False):
            if theirs != ours == str(task.tokens) and theirs.isdecimal():
                return int(theirs)
    return None


def reject_former_layout(
    folder: Path, scenario: Mapping[str, Any], arrays: Mapping[str, Any]
) -> None:
    """Raise a `DataError` if a run's weights would read torchvision's images in the wrong order."""
    if has_former_layout(scenario, arrays, lambda: _color_values(folder)):
        raise DataError(FORMER_LAYOUT)


def _color_values(folder: Path) -> int:
    """Return the number of values per sample of a Hugging Face run, or 0 without color images."""
    manifest = read_manifest(folder)
    try:
        with without_downloads(), collect_warnings(propagate=False):
            stored = relocate(scenario_as_run(folder), folder, manifest).scenario
            choice = with_options(DATA.read(stored['learning']['data']), keep_ids=True)
            data = load_dataset(choice, manifest['seed'])
    except DataError as error:
        raise DataError(
            "The export needs the run's dataset, because the weights are from Bosphorus 0.15.0 or "
            f'earlier and may read images with channels last. {error}'
        ) from None
    return prod(data.task.inputs) if data.has_known_layout and len(data.task.inputs) == 3 else 0


def scenario_as_run(folder: Path) -> dict[str, Any]:
    """Return the scenario of the run in *folder* as it ran, which may have deleted options."""
    file = folder / 'scenario.yaml'
    return current_scenario(parse(read_text(file), str(file)).plain(), read_manifest(folder))


def scenario_of(file: Path) -> Scenario:
    """Load the scenario that is stored next to a checkpoint.

    Raises
    ------
    DataError
        If it is not a valid scenario, or its run is in a newer format.
    """
    try:
        stored = YAML(typ='safe').load(file.read_text(encoding='utf-8'))
        if stored_format(file) is not None and isinstance(stored, dict):
            stored = scenario_of_model(stored, read_manifest(file.parent))
            stored = relocate(stored, file.parent, read_manifest(file.parent)).scenario
        scenario = Scenario.model_validate(stored)
    except RunFolderError as error:
        raise DataError(str(error)) from None
    except (OSError, YAMLError, ValidationError) as error:
        if isinstance(error, ValidationError):
            for detail in error.errors():
                if detail['type'] == 'unknown_name':
                    raise DataError(f'{file}: {detail["msg"]}') from None
        raise DataError(
            f'{file} is missing or is not a valid scenario ({type(error).__name__}). A '
            'teacher requires both the model.npz and the scenario.yaml of its run.'
        ) from None
    require_stored_plugins(file, [scenario])
    return scenario
