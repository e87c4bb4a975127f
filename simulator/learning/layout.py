"""Checkpoints, stored as a flat parameter vector with the name and shape of each array."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

import numpy as np
from numpy.typing import NDArray

from simulator.errors import DataError
from simulator.learning.arrays import Floats, freeze_array
from simulator.learning.models import Model, Part
from simulator.learning.models.foreign import TorchModel

__all__ = [
    'check_same',
    'check_vocabulary',
    'checkpoint',
    'common',
    'cut',
    'layout',
    'load_matching_layers',
    'normalization_layers',
    'reorder_arrays',
    'restore',
]


def normalization_layers(model: Model) -> list[str]:
    """Return the names of the normalization layers that have parameters, such as batch norm.

    In a PyTorch module, any layer that holds only a scale and a shift is included, regardless of
    its name.
    """
    return [
        layer.name
        for layer in model.layers
        if layer.parameters
        and all(len(array.shape) == 1 for array in layer.arrays.values())
        and (len(layer.arrays) == 2 or 'norm' in layer.name)
    ]


def checkpoint(model: Model, parameters: Floats) -> dict[str, NDArray[Any]]:
    """Build the checkpoint arrays for *model* with the given trainable *parameters*.

    The model's frozen parameters are included.
    """
    fixed = [array.ravel() for array in _frozen_arrays(model).values()]
    values = np.concatenate([parameters, *fixed]) if fixed else parameters
    arrays: dict[str, NDArray[Any]] = {'parameters': values, 'layout': layout(model)}
    if isinstance(model, TorchModel):
        arrays['root'] = np.array(model.root)
    return arrays


def restore(model: Model, held: Mapping[str, NDArray[Any]]) -> Floats:
    """Load a checkpoint's frozen parameters into *model* and return the trainable parameters.

    Raises
    ------
    DataError
        If the checkpoint belongs to a different model.
    """
    held = reorder_arrays(model, held)
    check_same(model, held)
    values = np.asarray(held['parameters'], np.float32)
    _load_frozen(model, dict(cut(list(_frozen_arrays(model)), values[model.dimension :])))
    return freeze_array(values[: model.dimension])


def layout(model: Model) -> NDArray[np.str_]:
    """Describe each parameter array by its layer, name and shape, trainable arrays first.

    Examples
    --------
    >>> from simulator.learning import Task
    >>> from simulator.learning.models.linear import linear
    >>> layout(linear(Task((4,), 3))).tolist()
    ['2-dense/weights 4x3', '2-dense/bias 3']
    """
    return np.array([*_locate_arrays(model), *_frozen_arrays(model)])


def check_same(model: Model, held: Mapping[str, NDArray[Any]]) -> None:
    """Check that a checkpoint matches the architecture of *model*.

    Raises
    ------
    DataError
        If it does not. The message names the first difference.
    """
    parameters, expected = held['parameters'], layout(model)
    size = model.dimension + sum(array.size for array in _frozen_arrays(model).values())
    if parameters.shape != (size,):
        raise DataError(
            f'The checkpoint has {parameters.size} parameters, but the model has {size}. Use '
            'a checkpoint of the same model, or set `start_layers: fitting`.'
        )
    if 'layout' in held and held['layout'].tolist() != expected.tolist():
        stored = dict(enumerate(held['layout'].tolist()))
        pairs = ((stored.get(n, 'nothing'), text) for n, text in enumerate(expected.tolist()))
        theirs, ours = next(pair for pair in pairs if pair[0] != pair[1])
        raise DataError(
            f'The checkpoint is from a different model: expected {ours}, found {theirs}. Use '
            'a checkpoint of the same model, or set `start_layers: fitting`.'
        )
    statistics = held.get('statistics')
    if statistics is not None and statistics.shape != model.statistics.shape:
        raise DataError(
            f'The checkpoint has {statistics.size} running statistics, but the model has '
            f'{model.statistics.size}. Use a checkpoint of the same model.'
        )


def reorder_arrays(model: Model, held: Mapping[str, NDArray[Any]]) -> Mapping[str, NDArray[Any]]:
    """Reorder a checkpoint's arrays to match the model's layout.

    The checkpoint is returned unchanged if an array is missing. Other tools store arrays in a
    different order, and may store more than parameters. A module that is a single layer has names
    without a layer prefix.
    """
    if 'layout' not in held:
        return held
    wanted = layout(model).tolist()
    theirs = dict(cut(held['layout'].tolist(), held['parameters']))
    matches = [theirs.get(text, theirs.get(f'/{text.partition("/")[2]}')) for text in wanted]
    arrays = [array for array in matches if array is not None]
    if len(arrays) < len(wanted):
        return held
    return {**held, 'parameters': np.concatenate(arrays), 'layout': np.array(wanted)}


def check_vocabulary(known: tuple[str, ...], held: Mapping[str, NDArray[Any]]) -> None:
    """Raise a `DataError` if the checkpoint was trained with another vocabulary."""
    if 'vocabulary' in held and tuple(held['vocabulary'].tolist()) != known:
        raise DataError(
            'The checkpoint was trained with a different vocabulary. Use the same text and '
            'the same values for the dataset options `unit`, `vocab_size` and `lower`.'
        )


def load_matching_layers(
    model: Model, initial: Floats, held: Mapping[str, NDArray[Any]]
) -> tuple[Floats, list[str]]:
    """Load only those layers of a checkpoint whose names and shapes match the model.

    Return a copy of the *initial* parameters with these layers replaced, and the names of the
    layers. Their frozen parameters are loaded into *model*.

    Raises
    ------
    DataError
        If the checkpoint and the model have no layer in common.
    """
    layers, parameters = common(model, held), initial.copy()
    theirs = dict(cut(_stored_layout(model, held), held['parameters']))
    fixed = [text for text in _frozen_arrays(model) if _layer_of(text) in layers]
    _load_frozen(model, {text: theirs[text] for text in fixed})
    for layer in model.layers:
        if layer.name in layers:
            for text, place in _arrays(layer).items():
                parameters[place] = theirs[text]
    return freeze_array(parameters), layers


def common(model: Model, held: Mapping[str, NDArray[Any]]) -> list[str]:
    """Return the names of the model's layers that can be loaded from the checkpoint.

    Raises
    ------
    DataError
        If no layer can be loaded.
    """
    if 'layout' not in held:
        raise DataError(
            'The checkpoint does not store a layer layout. Rerun the scenario that saved it, '
            'or set `start_layers: all`.'
        )
    theirs, ours = set(_stored_layout(model, held)), layout(model).tolist()
    complete = set(map(_layer_of, ours)) - {_layer_of(text) for text in ours if text not in theirs}
    layers = [layer.name for layer in model.layers if layer.name in complete]
    if not layers:
        raise DataError(
            'The checkpoint has no layer in common with this model. Use a checkpoint of a '
            'model with the same first layers.'
        )
    return layers


def _stored_layout(model: Model, held: Mapping[str, NDArray[Any]]) -> list[str]:
    """Return a checkpoint's layout with a layer name for every array.

    PyTorch stores the top-level module's own parameters without a layer name.
    """
    root = model.root if isinstance(model, TorchModel) else ''
    return [root + text if text.startswith('/') else text for text in held['layout'].tolist()]


def _layer_of(text: str) -> str:
    return text.rpartition('/')[0]


def _frozen_arrays(model: Model) -> dict[str, Floats]:
    arrays = model.frozen_arrays() if isinstance(model, TorchModel) else {}
    return {f'{key} {"x".join(map(str, array.shape))}': array for key, array in arrays.items()}


def _load_frozen(model: Model, arrays: Mapping[str, Floats]) -> None:
    if isinstance(model, TorchModel):
        model.load_frozen({text.rpartition(' ')[0]: array for text, array in arrays.items()})


def _locate_arrays(model: Model) -> dict[str, slice]:
    return {text: place for layer in model.layers for text, place in _arrays(layer).items()}


def _arrays(layer: Part) -> dict[str, slice]:
    return {
        f'{layer.name}/{name} {"x".join(map(str, array.shape))}': array.place
        for name, array in layer.arrays.items()
    }


def cut(texts: list[str], parameters: Floats) -> Iterator[tuple[str, Floats]]:
    """Split a checkpoint's flat parameter vector into one slice per parameter array."""
    start = 0
    for text in texts:
        sizes = text.rpartition(' ')[2].split('x')
        stop = start + int(np.prod([int(size) for size in sizes if size]))
        yield text, parameters[start:stop]
        start = stop
