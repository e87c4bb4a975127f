"""Cut each parameter array into tiles, as the code of DeMo and SparseLoCo does."""

from __future__ import annotations

from dataclasses import dataclass
from functools import cached_property
from math import isqrt, prod
from typing import Any

import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.compression.bits import pack, packed_bytes, unpack
from bosphorus.simulator.compression.compressor import Indices, Vector
from bosphorus.simulator.compression.factors import Shapes
from bosphorus.simulator.compression.largest import largest_in_rows
from bosphorus.simulator.compression.sparse import Chunked, Scattered


@dataclass(frozen=True)
class Tiling:
    """The tiles of one parameter array.

    Attributes
    ----------
    start : int
        The position of the array in the flat vector.
    rows, columns : int
        The size of the array.
    shape : (int, int)
        The height and width of a tile.
    count_per_tile : int
        Number of entries that are sent per tile.
    """

    start: int
    rows: int
    columns: int
    shape: tuple[int, int]
    count_per_tile: int

    @cached_property
    def indices(self) -> Indices:
        """The position of each tile's entries in the flat vector, one row per tile.

        Sizes must not use it: they are also computed for models that do not fit in memory.
        """
        return self._tiles(np.arange(self.start, self.start + self.rows * self.columns))

    def largest(self, vector: Vector) -> Indices:
        """Return the positions in the flat *vector* of the largest entries of each tile."""
        height, width = self.shape
        tiles = self._tiles(vector[self.start : self.start + self.rows * self.columns])
        chosen = largest_in_rows(tiles, self.count_per_tile)
        row, column = np.divmod(np.arange(len(tiles))[:, None], self.columns // width)
        corners: Indices = self.start + row * height * self.columns + column * width
        return (corners + chosen // width * self.columns + chosen % width).reshape(-1)

    def _tiles(self, values: NDArray[Any]) -> NDArray[Any]:
        """Return the array's flat *values* with one row per tile."""
        height, width = self.shape
        grid = values.reshape(-1, height, self.columns // width, width).swapaxes(1, 2)
        return grid.reshape(-1, height * width)

    @property
    def kept(self) -> int:
        """The number of entries that are sent for the array."""
        return self.rows * self.columns // prod(self.shape) * self.count_per_tile

    @property
    def index_bytes(self) -> int:
        """The size in bytes of their positions within the tiles."""
        return packed_bytes(self.kept, prod(self.shape))


@dataclass(frozen=True)
class Tiled(Chunked):
    """A `Chunked` wire format whose chunks are tiles of the model's arrays.

    Along each axis, a tile's length is the largest divisor of the array's that is at most the
    square root of `chunk`. Every tile sends `count` entries, or all if it has fewer. A vector that
    is not the whole model has no arrays, and is chunked as in `Chunked`.

    Examples
    --------
    >>> form = Tiled(chunk=4096, count=64, shapes=((128, 100), (100,)))
    >>> [tiling.shape for tiling in form.tilings], form.kept(12900)
    ([(64, 50), (1, 50)], 356)
    """

    shapes: tuple[tuple[int, ...], ...] = ()

    @cached_property
    def tilings(self) -> list[Tiling]:
        """The tiles of each array. Leading axes count as rows."""
        side = isqrt(self.chunk)
        tilings = []
        start = 0
        for shape in filter(prod, self.shapes):
            columns = shape[-1] if shape else 1
            rows = prod(shape) // columns
            height = _largest_divisor(rows, side)
            width = _largest_divisor(columns, side)
            count = min(self.count, height * width)
            tilings.append(Tiling(start, rows, columns, (height, width), count))
            start += rows * columns
        return tilings

    def is_model(self, d: int) -> bool:
        """Return whether a vector of dimension *d* holds all the arrays."""
        return d == sum(map(prod, self.shapes))

    def kept(self, d: int) -> int:
        """Return the number of entries that are sent for a vector of dimension *d*."""
        if not self.is_model(d):
            return super().kept(d)
        return sum(tiling.kept for tiling in self.tilings)

    def largest(self, vector: Vector) -> Indices:
        """Return the sorted indices of the largest entries of each tile."""
        if not self.is_model(len(vector)):
            return super().largest(vector)
        return np.sort(np.concatenate([tiling.largest(vector) for tiling in self.tilings]))

    def overhead(self, d: int, kept: int) -> int:
        """Return the size in bytes of the indices."""
        if not self.is_model(d):
            return super().overhead(d, kept)
        return sum(tiling.index_bytes for tiling in self.tilings)

    def encode(self, content: Scattered, d: int) -> bytes:
        """Serialize the positions within the tiles, and the values."""
        if not self.is_model(d):
            return super().encode(content, d)
        is_sent = np.zeros(d, np.bool_)
        is_sent[content.indices] = True
        positions = [
            pack(np.nonzero(is_sent[tiling.indices])[1], prod(tiling.shape))
            for tiling in self.tilings
        ]
        return b''.join(positions) + self.numbers.encode(content.numbers, len(content.indices))

    def decode(self, data: bytes, d: int) -> Scattered:
        """Deserialize the indices and values."""
        if not self.is_model(d):
            return super().decode(data, d)
        selected = []
        start = 0
        for tiling in self.tilings:
            packed = data[start : start + tiling.index_bytes]
            positions = unpack(packed, tiling.kept, prod(tiling.shape))
            positions = positions.reshape(-1, tiling.count_per_tile)
            selected.append(np.take_along_axis(tiling.indices, positions, axis=1).ravel())
            start += tiling.index_bytes
        indices = np.sort(np.concatenate(selected))
        return Scattered(indices, self.numbers.decode(data[start:], len(indices)))


def chunked_form(chunk: int, count: int, arrays: Shapes | None) -> Chunked:
    """Return the format for *count* entries per tile of *arrays*, or per chunk without them."""
    if arrays is None:
        return Chunked(chunk=chunk, count=count)
    return Tiled(chunk=chunk, count=count, shapes=tuple(map(tuple, arrays)))


def _largest_divisor(number: int, limit: int) -> int:
    return next(divisor for divisor in range(min(number, limit), 0, -1) if not number % divisor)
