"""Checkpoints, stored as a flat parameter vector with the name and shape of each array."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Any

import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.learning.arrays import Floats, freeze_array
from bosphorus.simulator.learning.models import Model, Part
from bosphorus.simulator.learning.torch_backend.detection import is_torch_model

if TYPE_CHECKING:
    from bosphorus.simulator.learning.torch_backend.model import TorchModel

FORMER_LAYOUT = (
    'The weights are from Bosphorus 0.15.0 or earlier, which gave images channels last to a module '
    'that accepted both orders. They would not fit images with channels first. Train it again.'
)


def normalization_layers(model: Model) -> list[str]:
    """Return the names of the normalization layers that have parameters, such as batch norm.

    In a PyTorch module, a layer also counts if its class is a normalization, or if it holds only a
    scale and a shift.
    """
    by_class = model.normalization_layers if is_torch_model(model) else set()
    return [
        layer.name
        for layer in model.layers
        if layer.parameters and (layer.name in by_class or _looks_like_normalization(layer))
    ]


def normalization_slices(model: Model) -> dict[str, slice]:
    """Return the slice of the parameter vector that each normalization holds, by name.

    Besides `normalization_layers`, these are the normalizations inside the attention and
    feed-forward layers of a built-in transformer, which are named ``LAYER.norm``.
    """
    whole_layers = normalization_layers(model)
    slices = {}
    for layer in model.layers:
        if layer.name in whole_layers:
            slices[layer.name] = layer.place
        elif not is_torch_model(model) and {'scale', 'shift'} <= layer.arrays.keys():
            scale, shift = layer.arrays['scale'].place, layer.arrays['shift'].place
            if scale.stop == shift.start:
                slices[f'{layer.name}.norm'] = slice(scale.start, shift.stop)
    return slices


def _looks_like_normalization(layer: Part) -> bool:
    are_vectors = all(len(array.shape) == 1 for array in layer.arrays.values())
    return are_vectors and (len(layer.arrays) == 2 or 'norm' in layer.name)


def head_layers(model: Model) -> list[str]:
    """Return the name of the last executed layer with parameters.

    If its weights are tied, the layer that owns them is returned as well.
    """
    if is_torch_model(model):
        return list(model.head_layers)
    return [layer.name for layer in model.layers if layer.parameters][-1:]


def checkpoint(
    model: Model, parameters: Floats, statistics: Floats | None = None
) -> dict[str, NDArray[Any]]:
    """Build the checkpoint arrays for *model* with the given trainable *parameters*.

    A PyTorch module's frozen parameters and buffers are included as separate arrays.
    """
    texts = np.array(list(_locate_arrays(model)))
    arrays: dict[str, NDArray[Any]] = {'parameters': parameters, 'layout': texts}
    if statistics is not None:
        arrays['statistics'] = statistics
    if is_torch_model(model):
        arrays |= _frozen_groups(model)
        arrays['root'] = np.array(model.root)
        arrays['input_shape'] = np.array('x'.join(map(str, model.input_shape)))
        if adapter := model.tensors.describe_adapter():
            arrays['adapter'] = np.array(adapter)
        if buffers := _with_shapes(model.tensors.buffer_arrays(statistics)):
            arrays['buffers'] = np.concatenate([array.ravel() for array in buffers.values()])
            arrays['buffer_layout'] = np.array(list(buffers))
        if tied := model.tensors.tied_keys():
            arrays['tied'] = np.array(list(tied.items()))
        if sparse := model.tensors.sparse_checksums():
            arrays['sparse'] = np.array(list(sparse.items()))
    return arrays


def restore(model: Model, held: Mapping[str, NDArray[Any]]) -> Floats:
    """Load a checkpoint's frozen parameters and buffers into *model*, and return the others.

    Raises
    ------
    DataError
        If the checkpoint belongs to a different model.
    """
    ordered = reorder_arrays(model, held)
    check_same(model, ordered)
    _compare_sparse_tensors(model, held)
    values = np.asarray(ordered['parameters'], np.float32)
    frozen = dict(cut(list(_frozen_arrays(model)), values[model.dimension :]))
    _load_arrays(model, {**frozen, **_matching_buffers(model, ordered)})
    return freeze_array(values[: model.dimension].copy() if frozen else values)


def layout(model: Model) -> NDArray[np.str_]:
    """Describe each parameter array by its layer, name and shape, trainable arrays first.

    Examples
    --------
    >>> from bosphorus.simulator.learning import Task
    >>> from bosphorus.simulator.learning.models.linear import linear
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
    if is_torch_model(model):
        found = {text.rpartition(' ')[0] for text in _matching_buffers(model, held)}
        if missing := [key for key in model.tensors.required_buffers() if key not in found]:
            raise DataError(
                f'The checkpoint lacks the running statistic {missing[0]}. Save the whole '
                '`state_dict`, or set `start_layers: fitting`.'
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
    different order, and may store buffers among the parameters.
    """
    if 'layout' not in held:
        return held
    wanted = layout(model).tolist()
    if wanted == held['layout'].tolist():
        return held
    theirs = _stored_arrays(model, held)
    matches = [theirs.get(text, theirs.get(f'/{text.partition("/")[2]}')) for text in wanted]
    arrays = [array for array in matches if array is not None]
    if len(arrays) < len(wanted):
        return held
    ordered = {**held, 'parameters': np.concatenate(arrays), 'layout': np.array(wanted)}
    if buffers := _matching_buffers(model, held):
        ordered['buffers'] = np.concatenate(list(buffers.values()))
        ordered['buffer_layout'] = np.array(list(buffers))
    return ordered


def check_vocabulary(known: tuple[str, ...], held: Mapping[str, NDArray[Any]]) -> None:
    """Raise a `DataError` if the checkpoint was trained with another vocabulary."""
    if 'vocabulary' in held and tuple(held['vocabulary'].tolist()) != known:
        raise DataError(
            'The checkpoint was trained with a different vocabulary. Use the same text and '
            'the same values for the dataset options `unit`, `vocab_size` and `lower`.'
        )


def check_axis_order(model: Model, held: Mapping[str, NDArray[Any]]) -> None:
    """Raise a `DataError` if a run has trained a module's checkpoint on transposed samples."""
    if not is_torch_model(model) or {'root', 'creator'}.isdisjoint(held):  # not from a run
        return
    if 'input_shape' in held:
        shapes = str(held['input_shape']).split('x'), map(str, model.input_shape)
        theirs, ours = ([size for size in shape if size != '1'] for shape in shapes)
        if theirs != ours and sorted(theirs) == sorted(ours):
            raise DataError(
                f'The checkpoint was trained on samples of shape {held["input_shape"]}, but this '
                f'module gets {"x".join(map(str, model.input_shape))}. Use the same `layout` as in '
                'its run, or train it again.'
            )
    elif model.accepts_both_layouts():
        raise DataError(FORMER_LAYOUT)


def load_matching_layers(
    model: Model, initial: Floats, held: Mapping[str, NDArray[Any]]
) -> tuple[Floats, list[str]]:
    """Load only those layers of a checkpoint whose names and shapes match the model.

    Return a copy of the *initial* parameters with these layers replaced, and the names of the
    layers. Their frozen parameters, and all matching buffers, are loaded into *model*.

    Raises
    ------
    DataError
        If the checkpoint and the model have no layer in common.
    """
    layers, parameters = common(model, held), initial.copy()
    _compare_sparse_tensors(model, held)
    theirs = _stored_arrays(model, held)
    fixed = [text for text in _frozen_arrays(model) if _layer_of(text) in layers]
    _load_arrays(model, {text: theirs[text] for text in fixed} | _matching_buffers(model, held))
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
    theirs, ours = _stored_arrays(model, held), layout(model).tolist()
    complete = set(map(_layer_of, ours)) - {_layer_of(text) for text in ours if text not in theirs}
    layers = [layer.name for layer in model.layers if layer.name in complete]
    if not layers:
        raise DataError(
            'The checkpoint has no layer in common with this model. Use a checkpoint of a '
            'model with the same first layers.'
        )
    return layers


def _stored_arrays(model: Model, held: Mapping[str, NDArray[Any]]) -> dict[str, Floats]:
    """Return a checkpoint's parameters and buffers under the names that *model* gives them.

    PyTorch stores the top-level module's own tensors without a layer name, and a tied tensor under
    any of its names.
    """
    values = held.get('parameters', np.empty(0))  # `common` needs only the layout
    arrays = dict(cut(held['layout'].tolist(), values)) if 'layout' in held else {}
    if not is_torch_model(model):
        return arrays
    if 'buffer_layout' in held and 'buffers' in held:
        arrays.update(cut(held['buffer_layout'].tolist(), held['buffers']))
    tied, renamed = model.tensors.tied_keys(), {}
    for text, array in arrays.items():
        key, _, shape = (model.root + text if text.startswith('/') else text).rpartition(' ')
        renamed[f'{tied.get(key, key)} {shape}'] = array
    return renamed


def _matching_buffers(model: Model, held: Mapping[str, NDArray[Any]]) -> dict[str, Floats]:
    if not is_torch_model(model):
        return {}
    theirs = _stored_arrays(model, held)
    return {
        text: theirs[text] for text in _with_shapes(model.tensors.buffer_arrays()) if text in theirs
    }


def _compare_sparse_tensors(model: Model, held: Mapping[str, NDArray[Any]]) -> None:
    if 'sparse' not in held or not is_torch_model(model):
        return
    checksums = model.tensors.sparse_checksums()
    for name, stored in held['sparse'].tolist():
        if checksums.get(name, stored) != stored:
            warn(
                f'The checkpoint was trained with other entries in the sparse tensor `{name}`, '
                'and does not store them. To continue that model, build the same tensor.',
                kind='adjusted_model',
            )


def _layer_of(text: str) -> str:
    return text.rpartition('/')[0]


def _frozen_groups(model: TorchModel) -> dict[str, NDArray[Any]]:
    """Return `frozen_parameters` and `frozen_layout`, with `_2` and `_3` for further groups."""
    arrays, frozen = {}, model.tensors.frozen_arrays()
    for number, keys in enumerate(model.tensors.frozen_groups(), 1):
        group = _with_shapes({key: values for key, values in frozen.items() if key in keys})
        suffix = f'_{number}' * (number > 1)
        arrays[f'frozen_parameters{suffix}'] = np.concatenate([*map(np.ravel, group.values())])
        arrays[f'frozen_layout{suffix}'] = np.array(list(group))
    return arrays


def _frozen_arrays(model: Model) -> dict[str, Floats]:
    return _with_shapes(model.tensors.frozen_arrays()) if is_torch_model(model) else {}


def _with_shapes(arrays: Mapping[str, Floats]) -> dict[str, Floats]:
    return {f'{key} {"x".join(map(str, array.shape))}': array for key, array in arrays.items()}


def _load_arrays(model: Model, arrays: Mapping[str, Floats]) -> None:
    if is_torch_model(model):
        model.tensors.load_arrays(
            {text.rpartition(' ')[0]: array for text, array in arrays.items()}
        )


def _locate_arrays(model: Model) -> dict[str, slice]:
    places = [item for layer in model.layers for item in _arrays(layer).items()]
    return dict(sorted(places, key=lambda item: item[1].start))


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
