"""Move the vectors of idle clients from memory to a temporary file.

A suspended client program still refers to its last model and update, and the runtime cannot know
whether it will read them again. With client sampling, memory would therefore grow by one model per
client ever sampled. Offloaded vectors stay valid: they are memory-mapped, so the operating system
loads them only if they are read.
"""

from __future__ import annotations

import mmap
import tempfile
import weakref
from collections.abc import Callable, Iterable, Sequence
from typing import IO, Any

import numpy as np

from bosphorus.simulator.device_arrays import DeviceArray
from bosphorus.simulator.learning.arrays import Floats
from bosphorus.simulator.training.lazy.optimizers import ExtendedState
from bosphorus.simulator.training.lazy.vectors import DONE, Contribution
from bosphorus.simulator.training.measurement.monitors import Monitor
from bosphorus.simulator.training.nodes.held_vectors import held_vectors
from bosphorus.simulator.training.nodes.state import NodeState

MEMORY_BUDGET = 16 * 2**20  # bytes of models that idle clients may keep in memory
SEGMENT_BYTES = 256 * 2**20


class ArrayFile:
    """Stores equally sized arrays in temporary files, reusing the space of freed arrays."""

    def __init__(self, array_bytes: int):
        self._slot_bytes = -(-array_bytes // mmap.PAGESIZE) * mmap.PAGESIZE
        self._free: list[tuple[IO[bytes], mmap.mmap, int]] = []
        self._stored: weakref.WeakValueDictionary[int, Floats] = weakref.WeakValueDictionary()

    def store(self, array: Floats) -> Floats:
        """Return a read-only, file-backed copy of a one-dimensional array."""
        if id(array) in self._stored:
            return array
        if not self._free:
            self._add_segment()
        slot = file, mapping, offset = self._free.pop()
        file.seek(offset)
        file.write(np.ascontiguousarray(array).data)
        file.flush()
        stored = np.frombuffer(mapping, array.dtype, array.size, offset)
        self._stored[id(stored)] = stored
        weakref.finalize(stored, self._free.append, slot)
        return stored

    def _add_segment(self) -> None:
        slots = max(1, SEGMENT_BYTES // self._slot_bytes)
        file = tempfile.TemporaryFile(prefix='bosphorus-')  # noqa: SIM115 - closed by finalize
        weakref.finalize(self, file.close)
        file.truncate(slots * self._slot_bytes)
        mapping = mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ)
        self._free += [(file, mapping, slot * self._slot_bytes) for slot in reversed(range(slots))]


class IdleClients(Monitor):
    """Offloads the model-sized vectors of the least recently active clients to disk.

    Parameters
    ----------
    clients : sequence of NodeState
        The workers, in order.
    generators_of : callable
        Returns a node's suspended programs.
    parameters : int
        The length of a model.
    """

    def __init__(
        self,
        clients: Sequence[NodeState],
        generators_of: Callable[[NodeState], Iterable[Any]],
        parameters: int,
    ):
        self._clients = clients
        self._generators_of = generators_of
        self._parameters = parameters
        self._limit = MEMORY_BUDGET // (4 * parameters)
        self._file: ArrayFile | None = ArrayFile(4 * parameters)
        self._in_memory: dict[int, None] = {}  # by the time of their last contribution

    @property
    def is_needed(self) -> bool:
        """Whether the clients' models could exceed the memory budget."""
        return len(self._clients) > self._limit

    def after_scoring(self, contributions: Sequence[Contribution]) -> None:
        """Mark this round's clients as active, and offload idle ones to meet the memory budget."""
        active = dict.fromkeys(contribution.worker for contribution in contributions)
        idle = [number for number in self._in_memory if number not in active]
        excess = max(0, len(idle) - self._limit)
        for number in idle[:excess]:
            self._offload(self._clients[number])
        self._in_memory = dict.fromkeys(idle[excess:]) | active

    def _offload(self, node: NodeState) -> None:
        for vector in held_vectors(node, self._generators_of(node)):
            if vector.status == DONE:
                vector.result = self._offloaded(vector.result)

    def _stored(self, array: Floats) -> Floats:
        if self._file and array.shape == (self._parameters,) and array.itemsize <= 4:
            try:
                return self._file.store(array)
            except OSError:  # for example, the disk is full; keep everything in memory
                self._file = None
        return array

    def _offloaded(self, value: Any) -> Any:
        if type(value) is DeviceArray:  # it stays on the device for as long as it fits there
            value.storage.offload = self._stored
            if value.storage.tensor is None:
                value.storage.leave_device()
        elif isinstance(value, np.ndarray):
            return self._stored(value)
        if isinstance(value, ExtendedState):
            return type(value)(*map(self._offloaded, value))
        if isinstance(value, tuple) and hasattr(value, '_fields'):  # optimizer or compressor state
            return type(value)(*map(self._offloaded, value))
        return value
