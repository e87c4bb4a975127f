"""Detect the use of global random number generators by their state."""

from __future__ import annotations

import random
import sys
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from typing import Any

_active: list[GeneratorWatch] = []


class GeneratorWatch:
    """Compares the global generators of Python, NumPy and PyTorch with their earlier states."""

    def __init__(self) -> None:
        self._used: set[str] = set()
        self._states = _read_states()

    def used(self) -> set[str]:
        """Return the modules whose generators have changed, such as ``'numpy.random'``."""
        states = _read_states()
        if 'torch' in states and 'torch' not in self._states:  # it has been imported since
            torch = sys.modules['torch']
            self._states['torch'] = _bytes_of(torch.Generator().manual_seed(torch.initial_seed()))
        self._used |= {name for name, state in states.items() if state != self._states[name]}
        return self._used

    def reset(self) -> None:
        """Ignore the changes since the last call of `used`."""
        self._states = _read_states()

    def add(self, modules: Collection[str]) -> None:
        """Count the generators of *modules* as used."""
        self._used.update(modules)


@contextmanager
def watching_generators() -> Iterator[GeneratorWatch]:
    """Yield a watch that also receives the calls of `report_generators` in a `with` block."""
    watch = GeneratorWatch()
    _active.append(watch)
    try:
        yield watch
    finally:
        _active.remove(watch)


@contextmanager
def unwatched_generators() -> Iterator[None]:
    """Ignore the changes that a `with` block makes to the global generators."""
    for watch in _active:
        watch.used()
    yield
    for watch in _active:
        watch.reset()


def report_generators(modules: Collection[str]) -> None:
    """Report that a cached value, which is used now, came from the generators of *modules*."""
    for watch in _active:
        watch.add(modules)


def _read_states() -> dict[str, object]:
    import numpy as np

    legacy: Any = np.random
    _, key, *position = legacy.get_state()
    states = {'random': random.getstate(), 'numpy.random': (np.asarray(key).tobytes(), position)}
    generator = getattr(sys.modules.get('torch'), 'default_generator', None)
    return {**states} if generator is None else {**states, 'torch': _bytes_of(generator)}


def _bytes_of(generator: Any) -> bytes:
    return bytes(generator.get_state().numpy().tobytes())
