"""Device vectors as the rows of a matrix that is never stored whole."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import Any, TypeAlias

import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.device_arrays.array import ArrayLike, DeviceArray, Flags
from bosphorus.simulator.device_arrays.memory import Tensor

BLOCK_ENTRIES = 2**26
"""Entries per block of columns. That hides a kernel's launch, and takes about 1 GB to work on."""

Block: TypeAlias = Callable[[NDArray[np.intp], slice], Any]
"""Returns the entries in some rows and columns, as a `DeviceArray` with two axes."""


class DeviceRows(ArrayLike):  # type: ignore[misc]
    """An immutable matrix of shape (n, d), whose entries are computed in blocks of columns.

    Element-wise arithmetic, selections and ``weights @ rows`` only describe another matrix. A rule
    thus needs no more memory than one block, even if its inputs exceed the device. The blocks
    depend only on the shape, so the rounding does too.

    Products are taken in float64, which neither TF32 nor autocast affects.
    """

    wraps_device_arrays = True
    ndim = 2
    flags = Flags(writeable=False)

    def __init__(
        self,
        block: Block,
        shape: tuple[int, int],
        dtype: np.dtype[Any],
        vectors: Sequence[Any] | None = None,
    ):
        self._block = block
        self.shape = shape
        self.dtype = dtype
        self._vectors = vectors

    @classmethod
    def of(cls, vectors: Sequence[Any]) -> Any:
        """Return the matrix whose rows are these device arrays."""

        def block(rows: NDArray[np.intp], columns: slice) -> Any:
            return np.stack([vectors[row][columns] for row in rows.tolist()])

        return cls(block, (len(vectors), len(vectors[0])), vectors[0].dtype, vectors)

    def blocks(self) -> Iterator[tuple[Any, slice]]:
        """Yield each block of columns as a new `DeviceArray`, with its position."""
        count, length = self.shape
        width = max(1, BLOCK_ENTRIES // count)
        for start in range(0, length, width):
            columns = slice(start, min(start + width, length))
            yield self._block(np.arange(count), columns), columns

    def reduce_columns(self, function: Callable[[Any], Any]) -> NDArray[Any]:
        """Return *function* of the matrix, given that it treats each column separately."""
        # A row of a block, such as its median, would keep the whole block in memory.
        parts = [function(block).copy() for block, _ in self.blocks()]
        return parts[0] if len(parts) == 1 else np.concatenate(parts)

    def squared_norms(self) -> NDArray[np.float64]:
        """Return the squared L2 norm of each row."""
        return self._add_blocks(lambda block: block.double().square_().sum(1))

    def products(self, origin: Any) -> NDArray[np.float64]:
        """Return the inner product of each pair of rows, after subtracting *origin* from them."""
        centered: DeviceRows = self - origin
        return centered._add_blocks(lambda block: (wide := block.double()) @ wide.T)

    def sum(self, axis: int) -> Any:
        """Return the sum of the rows. *axis* must be 0."""
        assert axis == 0  # noqa: S101 - only the simulator's own code gets this class
        return self.reduce_columns(lambda block: block.sum(0))

    def all(self, axis: int, *, keepdims: bool) -> NDArray[np.bool_]:
        """Return whether each row has no 0, as a column. *axis* must be 1."""
        assert axis == 1 and keepdims  # noqa: S101 - as in `sum`
        return np.asarray(self._add_blocks(lambda block: (block == 0).sum(1, True)) == 0)

    def __len__(self) -> int:
        return self.shape[0]

    def __iter__(self) -> Iterator[Any]:
        return (self[row] for row in range(len(self)))

    def __getitem__(self, index: Any) -> Any:
        """Return one row as a `DeviceArray`, or else select rows, or columns as in ``[:, ::k]``."""
        if type(index) is tuple:
            return self[index[0]]._of_columns(range(self.shape[1])[index[1]])  # noqa: SLF001
        chosen = np.arange(len(self))[index]
        if self._vectors is not None and not chosen.ndim:
            return self._vectors[chosen]
        if not chosen.ndim:
            return self[[chosen]].reduce_columns(lambda block: block[0])
        vectors = self._vectors and [self._vectors[row] for row in chosen.tolist()]
        block = lambda rows, columns: self._block(chosen[rows], columns)
        return DeviceRows(block, (len(chosen), self.shape[1]), self.dtype, vectors)

    def __array__(self, dtype: Any = None, copy: bool | None = None) -> NDArray[Any]:
        return np.array([np.asarray(row) for row in self], dtype).reshape(self.shape)

    def __array_ufunc__(self, ufunc: Any, method: str, *inputs: Any, out: Any = None) -> Any:
        """Describe the result. An operator such as `*=` only rebinds its name."""
        if method != '__call__' or (out is not None and out[0] is not self):
            return NotImplemented
        if ufunc is np.matmul:
            return self._mixed(inputs[0]) if inputs[1] is self else NotImplemented
        return self._elementwise(ufunc, inputs)

    def __array_function__(self, function: Any, _: Any, arguments: Any, options: Any) -> Any:
        return self._elementwise(function, arguments) if function is np.where else NotImplemented

    def _elementwise(self, function: Callable[..., Any], operands: Sequence[Any]) -> DeviceRows:
        def block(rows: NDArray[np.intp], columns: slice) -> Any:
            return function(*[_entries(operand, rows, columns) for operand in operands])

        samples = [np.ones(1, item.dtype) if hasattr(item, 'dtype') else item for item in operands]
        return DeviceRows(block, self.shape, function(*samples).dtype)

    def _mixed(self, weights: NDArray[Any]) -> Any:
        """Return ``weights @ self``, for weights of shape (n,) or (m, n)."""
        if weights.ndim == 1:
            return self.reduce_columns(partial(_weighted, weights))

        def block(rows: NDArray[np.intp], columns: slice) -> Any:
            return _weighted(weights[rows], self._block(np.arange(len(self)), columns))

        return DeviceRows(block, (len(weights), self.shape[1]), self.dtype)

    def _of_columns(self, chosen: range) -> DeviceRows:
        def block(rows: NDArray[np.intp], columns: slice) -> Any:
            part = chosen[columns]
            return self._block(rows, slice(part.start, part.stop, part.step))

        return DeviceRows(block, (len(self), len(chosen)), self.dtype)

    def _add_blocks(self, function: Callable[[Tensor], Tensor]) -> NDArray[Any]:
        first, *others = (block.apply(function) for block, _ in self.blocks())
        return np.array(sum(others, first))


def _weighted(weights: NDArray[Any], block: DeviceArray) -> Any:
    return block.apply(lambda rows, left: (left.double() @ rows.double()).to(rows.dtype), weights)


def _entries(operand: Any, rows: NDArray[np.intp], columns: slice) -> Any:
    """Return the part of a matrix, a column, a row or a number that meets a block."""
    if type(operand) is DeviceRows:
        return operand._block(rows, columns)  # noqa: SLF001
    shape = np.shape(operand)
    if shape and shape[-1] > 1:
        operand = operand[..., columns]
    return operand[rows] if len(shape) == 2 and shape[0] > 1 else operand
