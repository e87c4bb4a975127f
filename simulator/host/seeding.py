"""Seed the global random number generators that a user's PyTorch code samples from."""

from __future__ import annotations

import ctypes
import random
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from hashlib import blake2b
from threading import RLock
from typing import Any

import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.host.devices import active_accelerators
from bosphorus.simulator.host.process import process_wide

_NUMPY: Any = np.random
GLOBAL_STATE = RLock()
"""Held while a thread uses the global generators, or has changed a setting of all threads."""

_TWISTER_STATE = ctypes.c_uint32 * 625  # the 624 words of MT19937, and its position


@contextmanager
def preserved_generators() -> Iterator[None]:
    """Reserve the global generators of PyTorch, NumPy and Python, and restore them afterwards.

    All threads share these generators, so only one thread at a time can be inside such a block.
    """
    with GLOBAL_STATE, restoring_generators():
        yield


@contextmanager
def seeded(seed: int) -> Iterator[None]:
    """Reserve the global generators for a `with` block, and seed them."""
    with preserved_generators():
        if torch := sys.modules.get('torch'):
            torch.default_generator.manual_seed(seed)
            for accelerator in active_accelerators():
                accelerator.manual_seed(seed)
        random.seed(seed)
        _NUMPY.seed(seed % 2**32)
        yield


@process_wide
def restoring_generators() -> Iterator[None]:
    """Restore the global generators after a `with` block.

    Around a loop, it saves each `seeded` block inside the loop the cost of doing so.
    """
    torch_states = [(module, module.get_rng_state()) for module in _torch_modules()]
    python_state, numpy_state = random.getstate(), _NUMPY.get_state()
    try:
        yield
    finally:
        for module, state in torch_states:
            module.set_rng_state(state)
        random.setstate(python_state)
        _NUMPY.set_state(numpy_state)


def generator_states() -> tuple[object, ...]:
    """Return a value that changes whenever one of the global generators is used."""
    _, key, *position = _NUMPY.get_state()
    torch_states = [module.get_rng_state().numpy().tobytes() for module in _torch_modules()]
    return torch_states, np.asarray(key).tobytes(), position, random.getstate()


class GeneratorWatch:
    """Detects any later use of the global generators, much faster than `generator_states`."""

    def __init__(self) -> None:
        self._modules = _torch_modules()
        self._owner = _NUMPY.get_bit_generator()  # keeps the memory of `_words` alive
        self._words: Any = None
        # `get_state` copies word by word. Only it shows the use of a cached normal sample, though.
        if type(self._owner) is np.random.MT19937 and not _NUMPY.get_state(False)['has_gauss']:
            self._words = _TWISTER_STATE.from_address(self._owner.ctypes.state_address)
        self._states = self._read()

    def has_changed(self) -> bool:
        """Return whether a generator's state differs from that at the watch's creation."""
        return self._read() != self._states

    def _read(self) -> tuple[object, ...]:
        if self._words is None:
            return generator_states()
        torch_states = [module.get_rng_state().numpy().tobytes() for module in self._modules]
        return torch_states, _NUMPY.get_bit_generator(), bytes(self._words), random.getstate()


def _torch_modules() -> list[Any]:
    """Return the modules that hold PyTorch's generators: that of the CPU, and those of GPUs."""
    torch = sys.modules.get('torch')
    return [torch, *active_accelerators()] if torch else []


def seed_of(noise: NDArray[Any] | None) -> int:
    """Derive a seed from the random numbers that a worker has sampled for one batch."""
    if noise is None:
        return 0
    digest = blake2b(np.ascontiguousarray(noise, np.float32).tobytes(), digest_size=7).digest()
    return int.from_bytes(digest, 'little')
