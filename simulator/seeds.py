"""Named random streams: one seed a scenario, one generator a purpose and place.

Every draw of a run comes from a generator that is named by what it is for and where it stands::

    seeds = Seeds(7)
    rng = seeds.stream('stragglers', device=3)

The stream depends on nothing else: not on the order in which streams are made, not on what other
streams have drawn, not on the algorithm under test. So the k-th step of device 3 takes the same
time under every algorithm, and comparisons between algorithms are paired.
"""

from __future__ import annotations

import operator
import struct
from collections.abc import Collection
from hashlib import blake2b
from json.encoder import encode_basestring_ascii as _quoted
from typing import Any, SupportsIndex

import numpy as np
from numpy.random.bit_generator import ISeedSequence

__all__ = ['Seeds', 'WatchedSeeds']

_START = np.zeros(4, np.uint64)  # of Philox's counter: numpy takes apart a number at more cost
_WORDS = struct.Struct('>QQ').unpack


class Seeds:
    """The source of all randomness of a run.

    The streams are Philox generators (counter-based: Salmon et al., 2011, "Parallel random
    numbers: as easy as 1, 2, 3", SC'11) whose 128-bit key is a hash of the seed, the purpose and
    the sorted places, so that two names share a stream with probability 2**-128.

    Parameters
    ----------
    seed : int
        The scenario's seed, any whole number.

    Examples
    --------
    >>> first = Seeds(7).stream('stragglers', device=3).random()
    >>> first == Seeds(7).stream('stragglers', device=3).random()
    True
    >>> first == Seeds(7).stream('stragglers', device=4).random()
    False
    """

    __slots__ = ('seed',)

    def __init__(self, seed: SupportsIndex):
        self.seed = operator.index(seed)

    def stream(self, purpose: str, **places: SupportsIndex | str) -> np.random.Generator:
        """Return a fresh generator, at the start of the stream named by *purpose* and *places*.

        Parameters
        ----------
        purpose : str
            What the draws are for, such as ``'batches'``.
        **places : int or str
            Where they are made, such as ``device=3``; their order does not matter.

        Returns
        -------
        numpy.random.Generator
            Two calls with the same arguments return generators that draw the same numbers.
        """
        high, low = _WORDS(self._digest(purpose, places))
        key: Any = _Key((low, high))
        return np.random.Generator(np.random.Philox(key, _START))

    def integer(self, purpose: str, **places: SupportsIndex | str) -> int:
        """Return a number in 0 .. 2**63 - 1 fixed by the name, to seed hashes in compiled code.

        Examples
        --------
        >>> Seeds(7).integer('loss') == Seeds(7).integer('loss')
        True
        """
        return int.from_bytes(self._digest(purpose, places), 'big') >> 65

    def _digest(self, purpose: str, places: dict[str, SupportsIndex | str]) -> bytes:
        return blake2b(_as_text(self.seed, purpose, places).encode(), digest_size=16).digest()

    def __repr__(self) -> str:
        return f'Seeds({self.seed})'


class WatchedSeeds(Seeds):
    """Seeds that know whether anything was ever drawn from their streams.

    Parameters
    ----------
    seed : int
    besides : collection of str, optional
        Purposes for which draws do not count.

    Examples
    --------
    >>> seeds = WatchedSeeds(7)
    >>> stream = seeds.stream('stragglers', device=3)
    >>> before, _, after = seeds.drawn, stream.random(), seeds.drawn
    >>> before, after
    (False, True)
    """

    __slots__ = ('_besides', '_drawn', '_fresh')

    def __init__(self, seed: SupportsIndex, besides: Collection[str] = ()):
        super().__init__(seed)
        self._besides = besides
        self._drawn = False
        self._fresh: list[np.random.Generator] = []

    def stream(self, purpose: str, **places: SupportsIndex | str) -> np.random.Generator:
        """Return the stream that `Seeds` returns, and keep an eye on it."""
        rng = super().stream(purpose, **places)
        if not self._drawn and purpose not in self._besides:
            count = len(self._fresh)
            if count & (count - 1) == 0:  # now and then: once something is drawn, no more is kept
                self._look()
            self._fresh.append(rng)
        return rng

    @property
    def drawn(self) -> bool:
        """Whether any stream is no longer at its start."""
        self._look()
        return self._drawn

    def _look(self) -> None:
        if not all(map(_is_fresh, self._fresh)):
            self._drawn = True
            self._fresh.clear()


def _is_fresh(rng: np.random.Generator) -> bool:
    """Whether a stream is at its start: no block of numbers has been made."""
    state: Any = rng.bit_generator.state
    return not state['state']['counter'].any()


def _as_text(seed: int, purpose: str, places: dict[str, SupportsIndex | str]) -> str:
    """Return a name as JSON: it tells device=3 from device='3', and no two parts run together."""
    named = []
    for place in sorted(places):
        where = places[place]
        text = _quoted(where) if isinstance(where, str) else int(operator.index(where))
        named.append(f'{_quoted(place)}:{text}')
    return f'[{seed},{_quoted(purpose)},{{{",".join(named)}}}]'


@ISeedSequence.register
class _Key(tuple[int, int]):
    """The two words of the key of a Philox generator, handed over as the seed that it asks for it.

    Given as ``key=``, they come with a call for entropy that nobody needs, at five times the price.
    """

    __slots__ = ()

    def generate_state(self, n_words: int, dtype: Any = np.uint64) -> _Key:
        """Return the key itself: Philox asks for nothing else."""
        return self
