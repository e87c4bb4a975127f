"""Elias coding for QSGD, which transmits only the nonzero entries."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

import numpy as np
from numpy.typing import NDArray

from simulator.compression.levels import Counted, Levels, chunks_of

__all__ = ['EliasLevels', 'omega', 'omega_bits', 'read_omega']


@dataclass(frozen=True)
class EliasLevels(Levels):
    """Wire format that encodes the nonzero quantization levels with Elias codes.

    It holds one float32 step size per chunk, followed by the gap, sign and level of each nonzero
    entry. The gap is the distance to the previous nonzero entry, at least 1. Gaps and levels use
    the Elias omega code. A final gap points past the end of the vector.
    """

    def size(self, d: int, kept: int) -> int | None:
        """Return None, because the size is data-dependent."""
        return None

    def measure(self, content: Counted) -> int:
        """Return the encoded size in bytes without encoding *content*."""
        gaps, counts = _gaps_and_counts(content.counts)
        bits = int(omega_bits(gaps).sum() + omega_bits(np.abs(counts)).sum()) + len(counts)
        return content.steps.nbytes + -(-bits // 8)

    def encode(self, content: Counted, d: int) -> bytes:
        """Serialize the step sizes, followed by the Elias codes."""
        gaps, counts = _gaps_and_counts(content.counts)
        codes = [
            f'{omega(gap)}{int(count < 0)}{omega(abs(count))}'
            for gap, count in zip(gaps[:-1].tolist(), counts.tolist(), strict=True)
        ]
        bits = ''.join([*codes, omega(int(gaps[-1]))])
        packed = np.packbits(np.frombuffer(bits.encode(), np.uint8) - ord('0'))
        return content.steps.astype('<f4').tobytes() + packed.tobytes()

    def decode(self, data: bytes, d: int) -> Counted:
        """Deserialize the quantization levels and step sizes."""
        chunks = chunks_of(d, self.chunk)
        steps = np.frombuffer(data, '<f4', chunks).astype(np.float32)
        bits = iter(np.unpackbits(np.frombuffer(data[4 * chunks :], np.uint8)).tolist())
        counts = np.zeros(d, np.int64)
        position = read_omega(bits) - 1
        while position < d:
            sign = -1 if next(bits) else 1
            counts[position] = sign * read_omega(bits)
            position += read_omega(bits)
        return Counted(counts, steps)


def omega(number: int) -> str:
    """Return the Elias omega code of *number* >= 1 as a string of bits.

    Examples
    --------
    >>> [omega(number) for number in (1, 2, 4, 16)]
    ['0', '100', '101000', '10100100000']
    """
    code = '0'
    while number > 1:
        group = f'{number:b}'
        code = group + code
        number = len(group) - 1
    return code


def omega_bits(numbers: NDArray[np.integer]) -> NDArray[np.int64]:
    """Return the length in bits of each number's omega code.

    Examples
    --------
    >>> omega_bits(np.array([1, 2, 4, 16]))
    array([ 1,  3,  6, 11])
    """
    bits = np.ones(len(numbers), np.int64)
    rest = np.asarray(numbers, np.int64)
    while (more := rest > 1).any():
        groups = np.frexp(rest)[1].astype(np.int64)  # bit lengths
        bits += np.where(more, groups, 0)
        rest = np.where(more, groups - 1, 1)
    return bits


def read_omega(bits: Iterator[int]) -> int:
    """Read one omega code from *bits* and return its value.

    Examples
    --------
    >>> read_omega(iter([1, 0, 1, 0, 0, 0]))
    4
    """
    number = 1
    while next(bits):
        group = 1
        for _ in range(number):
            group = 2 * group + next(bits)
        number = group
    return number


def _gaps_and_counts(counts: NDArray[np.integer]) -> tuple[NDArray[np.int64], NDArray[np.int64]]:
    """Return the index gaps between nonzero entries, and the quantization level of each entry.

    A final gap points past the end of the vector.
    """
    positions = np.flatnonzero(counts)
    gaps = np.diff(positions, prepend=-1, append=len(counts))
    return gaps.astype(np.int64), counts[positions].astype(np.int64)
