"""Write the adapter of a stored run as a folder that `PeftModel.from_pretrained` loads."""

from __future__ import annotations

import json
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from numpy.typing import NDArray

from bosphorus.simulator.assembly.trained import Trained
from bosphorus.simulator.assembly.weights import named_tensors, write_tensors
from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.learning.data.pretrained_source import ADAPTER_CONFIG
from bosphorus.simulator.learning.torch_backend.detection import is_torch_model
from bosphorus.simulator.recording.files import write_text
from bosphorus.simulator.results.provenance import located_path
from bosphorus.simulator.results.stored_paths import stored_path
from bosphorus.simulator.results.traces import read_manifests

ADAPTER_WEIGHTS = 'adapter_model.safetensors'
_BASE_KEY = 'base_model_name_or_path'


def write_adapter(file: Path, arrays: Mapping[str, NDArray[Any]], folder: Path) -> None:
    """Write the adapter in the *arrays* of the checkpoint *file* to *folder*.

    Raises
    ------
    DataError
        If the run has no adapter, or the folder holds a whole model.
    """
    if (folder / 'config.json').exists():
        raise DataError(
            f'{folder} holds a model, which `transformers` would from then on load with the '
            'adapter. Specify another folder.'
        )
    description = str(arrays['adapter']) if 'adapter' in arrays else _rebuild(file, arrays)
    if description is None:
        raise DataError(
            f'{file.parent}: Expected a run of a `huggingface` model with `lora`, or of a '
            '`PeftModel` with one adapter that is no prompt. Use --weights FILE for this model.'
        )
    record, tensors = json.loads(description), named_tensors(arrays)
    saved = {
        key: tensors[name]
        for key, name in record['tensors'].items()
        if not name.endswith('num_batches_tracked')  # no checkpoint holds it
    }
    if base := _local_base(file, record['config'].get(_BASE_KEY) or ''):
        # `peft` reads a relative path from the working directory.
        is_near = base.is_relative_to(Path.cwd())
        name = base.relative_to(Path.cwd()).as_posix() if is_near else stored_path(base, Path.cwd())
        record['config'][_BASE_KEY] = name
    write_tensors(saved, arrays, folder / ADAPTER_WEIGHTS)
    write_text(folder / ADAPTER_CONFIG, json.dumps(record['config'], indent=2) + '\n')


def _local_base(file: Path, name: str) -> Path | None:
    """Return the folder of the base model *name* of the checkpoint *file*, if it has one."""
    notes = (manifest.get('base_model') for _, manifest in read_manifests([file.parent]))
    stored = next(notes, None) or (name if Path(name).is_absolute() else None)  # before 0.15.0
    return Path(located_path(stored, file.parent)) if stored else None


def _rebuild(file: Path, arrays: Mapping[str, NDArray[Any]]) -> str | None:
    """Describe the adapter of a run from before 0.14.0, whose checkpoint does not."""
    if not str(arrays.get('root', '')).startswith('PeftModel'):
        return None
    model = Trained.of(file, 0).model
    return model.tensors.describe_adapter() if is_torch_model(model) else None
