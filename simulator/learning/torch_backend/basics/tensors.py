"""Locate a module's tensors in flat vectors, and name them for checkpoints."""

from __future__ import annotations

from collections.abc import Mapping
from hashlib import sha256
from types import SimpleNamespace
from typing import Any

import numpy as np

from bosphorus.simulator.host.torch_internals import copy_on_write, data_address
from bosphorus.simulator.learning.arrays import Floats
from bosphorus.simulator.learning.models.model import Array
from bosphorus.simulator.learning.torch_backend.basics.device import Tensor

ROLE = '_bosphorus_role'
"""The attribute that fixes a parameter's place, even if a step changes its `requires_grad`.

It is 'trainable', 'frozen', or 'constant' for a frozen one that no user code can write to.
"""


def parameters_of(module: Any, *, trainable: bool) -> dict[str, Tensor]:
    """Return the trainable or the frozen parameters by name. Tied ones are listed once."""
    return {
        name: parameter
        for name, parameter in module.named_parameters()
        if is_trainable(parameter) == trainable
    }


def is_trainable(parameter: Tensor) -> bool:
    """Return whether a parameter belongs to the vector that workers train and exchange."""
    role = vars(parameter).get(ROLE)
    return bool(role == 'trainable' if role else parameter.requires_grad)


def copy_values(tensor: Tensor) -> Tensor:
    """Copy a tensor. A frozen parameter shares its memory until either side writes to it."""
    role = vars(tensor).get(ROLE)
    if role == 'frozen':
        return copy_on_write(tensor)
    return tensor.data if role == 'constant' else tensor.detach().clone()


def are_equal(first: Tensor, second: Tensor) -> bool:
    """Return whether two dense tensors have the same type, shape and values, including NaN."""
    if (first.shape, first.dtype) != (second.shape, second.dtype):
        return False
    second = second.to(first.device)
    is_equal = data_address(first) == data_address(second) or first.equal(second)
    return bool(is_equal or first.isclose(second, 0, 0, equal_nan=True).all())


def read_only_array(tensor: Tensor) -> Floats:
    """Return the values of a frozen parameter. `numpy` would count as a write, and copy them."""
    values = copy_values(tensor).cpu().contiguous()
    interface = {
        'data': (data_address(values), True),
        'shape': tuple(values.shape),
        'typestr': values.new_empty(0).numpy().dtype.str,
    }
    return np.asarray(SimpleNamespace(__array_interface__=interface, owner=values))


def is_sparse(tensor: Tensor) -> bool:
    """Return whether a tensor has any sparse layout. `Tensor.is_sparse` means only COO."""
    return 'sparse' in str(tensor.layout)


def stored_values(tensor: Tensor) -> int:
    """Return the number of values in a tensor, without the implicit zeros of a sparse one."""
    if is_sparse(tensor):
        tensor = (tensor.coalesce() if tensor.is_sparse else tensor).values()
    return int(tensor.numel())


def sparse_tensors(module: Any) -> dict[str, Tensor]:
    """Return the sparse buffers and attributes of a module and its submodules, by name."""
    import torch

    values = dict(module.named_buffers())
    for prefix, part in module.named_modules():
        values |= {f'{prefix}.{name}'.lstrip('.'): value for name, value in vars(part).items()}
    for name, value in [*values.items()]:
        if isinstance(value, list | tuple):  # such as one matrix per relation of a graph
            values |= {f'{name}[{index}]': item for index, item in enumerate(value)}
    return {
        name: value for name, value in values.items() if torch.is_tensor(value) and is_sparse(value)
    }


def sparse_checksum(tensor: Tensor) -> str:
    """Return a hash of a sparse tensor's entries, which does not depend on its layout."""
    entries = tensor.detach().cpu().clone().to_sparse().coalesce()
    parts = entries.indices(), entries.values().float()
    return sha256(b''.join(part.numpy().tobytes() for part in parts)).hexdigest()


def is_unused_counter(module: Any, name: str) -> bool:
    """Return whether a buffer is the batch counter of a layer that has a fixed momentum."""
    owner = module.get_submodule(owner_of(name))
    return name.endswith('num_batches_tracked') and getattr(owner, 'momentum', None) is not None


def persistent_buffers(module: Any) -> dict[str, Tensor]:
    """Return the buffers that belong to the module's `state_dict`, except sparse ones."""
    saved = module.state_dict(keep_vars=True)
    return {
        name: buffer
        for name, buffer in module.named_buffers()
        if name in saved and not is_sparse(buffer)
    }


def tied_names(module: Any) -> dict[str, str]:
    """Map each further name of a shared parameter or buffer to its first name."""
    first = {id(t): name for name, t in (*module.named_parameters(), *module.named_buffers())}
    saved = module.state_dict(keep_vars=True)
    dense = {
        name: tensor
        for name, tensor in saved.items()
        if id(tensor) in first and not is_sparse(tensor)
    }
    return {name: first[id(t)] for name, t in dense.items() if first[id(t)] != name}


def owner_of(name: str) -> str:
    """Return the name of the submodule that holds a tensor, or '' for the module itself."""
    return name.rpartition('.')[0]


def locate(tensors: Mapping[str, Tensor]) -> dict[str, Array]:
    """Return the position of each tensor in their concatenation."""
    arrays, start = {}, 0
    for name, tensor in tensors.items():
        arrays[name] = Array(slice(start, start + tensor.numel()), tuple(tensor.shape))
        start += tensor.numel()
    return arrays


def flatten(tensors: Mapping[str, Tensor]) -> Floats:
    """Concatenate tensors into a new float32 vector."""
    arrays = [tensor.detach().cpu().float().numpy().ravel() for tensor in tensors.values()]
    return np.concatenate([*arrays, np.empty(0, np.float32)])
