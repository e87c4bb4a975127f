"""Observe what a pass does to a module's tensors."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.host.torch_internals import (
    intercept_operators,
    storage_id,
    written_tensors,
)
from bosphorus.simulator.learning.torch_backend.basics.device import Tensor
from bosphorus.simulator.learning.torch_backend.basics.tensors import (
    is_sparse,
    parameters_of,
    sparse_checksum,
    sparse_tensors,
)


def saved_buffers(module: Any) -> dict[str, Tensor]:
    """Return a copy of each initialized dense buffer, by name."""
    from torch.nn.parameter import is_lazy

    return {
        name: buffer.clone()
        for name, buffer in module.named_buffers()
        if not is_lazy(buffer) and not is_sparse(buffer)
    }


def changed_buffers(module: Any, saved: dict[str, Tensor]) -> set[str]:
    """Return the buffers that differ from *saved*. One with a new shape is a cache, and omitted."""
    return {
        name
        for name, buffer in module.named_buffers()
        if name in saved
        and buffer.shape == saved[name].shape
        and not buffer.isclose(saved[name].to(buffer), 0, 0, equal_nan=True).all()
    }


@contextmanager
def noting_writes(module: Any) -> Iterator[set[str]]:
    """Yield a set that gets the trainable parameters that a block writes to, also via `data`."""
    leaves = parameters_of(module, trainable=True)
    addresses = {name: storage_id(leaf) for name, leaf in leaves.items()}
    written, names = set[int](), set[str]()

    def record(operator: Any, arguments: Any, options: dict[str, Any]) -> Any:
        written.update(map(storage_id, written_tensors(operator, arguments, options)))
        return operator(*arguments, **options)

    with intercept_operators(record):
        yield names
    for name, address in addresses.items():
        if address in written or storage_id(leaves[name]) != address:
            names.add(name)


@contextmanager
def fixed_sparse_tensors(module: Any) -> Iterator[None]:
    """Raise a `DataError` if a block writes to a sparse tensor, which no saved state covers."""
    before = {
        name: (tensor, sparse_checksum(tensor)) for name, tensor in sparse_tensors(module).items()
    }
    yield
    for name, (tensor, checksum) in before.items():
        if sparse_checksum(tensor) != checksum:
            raise DataError(
                f'torch: Expected the sparse tensor `{name}` to stay constant, but training '
                'changes it in place. Keep its values in a dense buffer, and build it in `forward`.'
            )
