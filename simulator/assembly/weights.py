"""Read and write parameters as named tensors in a safetensors file."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Any

import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.host.atomic import prepare_output, replacing
from bosphorus.simulator.learning.layout import cut
from bosphorus.simulator.recording.files import make_folder

SUFFIX = '.safetensors'

_RECORDED = ('creator', 'input_shape')  # for `check_axis_order`
_FLOATS = {'F64': '<f8', 'F32': '<f4', 'F16': '<f2'}
_INTEGERS = {'BOOL': '?'} | {
    f'{kind}{8 * size}': f'<{kind.lower()}{size}' for kind in 'IU' for size in (1, 2, 4, 8)
}


def read_weights(file: Path) -> dict[str, NDArray[Any]]:
    """Load a safetensors file as a checkpoint.

    The result holds the flattened `parameters` and their `layout`. Integer and boolean tensors,
    such as counters and masks, are its `buffers`.

    Raises
    ------
    DataError
        If the file cannot be read, or holds no parameters or quantized ones.
    """
    library = _library()
    try:
        tensors = dict(library.deserialize(file.read_bytes()))
        with library.safe_open(file, 'numpy') as opened:
            metadata = opened.metadata() or {}
    except (OSError, library.SafetensorError) as error:
        raise DataError(f'{file}: The file cannot be read as safetensors ({error}).') from error
    floats, integers = {}, {}
    for name, tensor in sorted(tensors.items()):
        layer, _, parameter = name.rpartition('.')
        text = f'{layer}/{parameter} {"x".join(map(str, tensor["shape"]))}'
        if tensor['dtype'].startswith(('F', 'BF')):
            floats[text] = _float32(tensor, f'{file}: The tensor {name!r}')
        elif tensor['dtype'] in _INTEGERS:
            integers[text] = np.frombuffer(tensor['data'], _INTEGERS[tensor['dtype']])
    if not floats:
        raise DataError(f'{file} contains no floating-point tensors to use as parameters.')
    held = {'parameters': np.concatenate([*floats.values()]), 'layout': np.array([*floats])}
    if metadata.get('creator') == 'Bosphorus':
        held |= {key: np.array(metadata[key]) for key in _RECORDED if key in metadata}
    if integers:
        held['buffers'] = np.concatenate([*integers.values()], dtype=np.float64)
        held['buffer_layout'] = np.array([*integers])
    return held


def _float32(tensor: dict[str, Any], where: str) -> NDArray[np.float32]:
    dtype = tensor['dtype']
    if dtype == 'BF16':  # the upper half of a float32; NumPy has no such type
        return (np.frombuffer(tensor['data'], '<u2').astype(np.uint32) << 16).view(np.float32)
    if dtype not in _FLOATS:
        raise DataError(
            f'{where} has dtype {dtype}, but only float64, float32, float16 and bfloat16 are '
            'supported. Dequantize the weights and save them again.'
        )
    return np.frombuffer(tensor['data'], _FLOATS[dtype]).astype(np.float32)


def write_weights(held: dict[str, NDArray[Any]], file: Path) -> None:
    """Write the arrays of a `model.npz` as tensors named `layer.parameter`.

    Raises
    ------
    DataError
        If the file name does not end in `.safetensors`, which is needed to read it back.
    """
    if file.suffix != SUFFIX:
        raise DataError(
            f'The file name {file} must end in {SUFFIX}. Use {file.with_suffix(SUFFIX)}.'
        )
    make_folder(file.parent)
    write_tensors(named_tensors(held), held, file)


def named_tensors(held: Mapping[str, NDArray[Any]]) -> dict[str, NDArray[Any]]:
    """Return the parameters and buffers of a `model.npz` under their names in a `state_dict`."""
    tensors = {}
    root = f'{held["root"]}/' if 'root' in held else ''  # has no prefix in a state_dict
    arrays = dict(cut(held['layout'].tolist(), held['parameters']))
    if 'buffers' in held:
        for text, values in cut(held['buffer_layout'].tolist(), held['buffers']):
            single = values.astype(np.float32)  # only large integers do not fit
            is_exact = np.array_equal(single, values, equal_nan=True)
            arrays[text] = single if is_exact else values.astype(np.int64)
    for text, values in arrays.items():
        name, _, sizes = text.rpartition(' ')
        tensors[name] = values.reshape([int(size) for size in sizes.split('x') if size])
    for alias, name in held['tied'].tolist() if 'tied' in held else ():
        if name in tensors:
            tensors[alias] = tensors[name]
    return {name.removeprefix(root).replace('/', '.'): values for name, values in tensors.items()}


def write_tensors(
    tensors: Mapping[str, NDArray[Any]], held: Mapping[str, NDArray[Any]], file: Path
) -> None:
    """Write *tensors* of the checkpoint *held* atomically. Only an earlier export is replaced."""
    prepare_output(file, rb'"creator":"Bosphorus"')
    metadata = {'format': 'pt', 'creator': 'Bosphorus'}  # `transformers` requires the format
    metadata |= {key: str(held[key]) for key in _RECORDED if key in held}
    with replacing(file) as temporary:
        _library().numpy.save_file(
            {key: value.copy() for key, value in tensors.items()}, temporary, metadata
        )


def _library() -> Any:
    try:
        import safetensors.numpy
    except ImportError:
        raise DataError(
            'Reading and writing safetensors files requires the safetensors package. Install '
            'it with `pip install safetensors`.'
        ) from None
    return safetensors
