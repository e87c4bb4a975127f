"""Track the results of skippable work, and decide which of them a snapshot must hold.

A replay needs two sets of them: those that code which it runs again has read, and those that are
still referenced when the snapshot is taken.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any, Protocol
from weakref import WeakKeyDictionary, ref

from bosphorus.simulator.device_arrays import DeviceMemory
from bosphorus.simulator.recording.encoding import content_bytes
from bosphorus.simulator.recording.store import Store

SKIPPED = object()
"""The result of a vector that a replay has not computed, and has not loaded yet."""

UNTRACKED = -1

_PREFIX = 'value '
_MIN_PRUNED = 4096
_CHECKSUMS = 2**32


class Tracked(Protocol):
    """An evaluated vector. *serial* counts the skippable vectors in order of evaluation."""

    serial: int
    result: Any


class Values:
    """The results of one run's skippable vectors.

    Attributes
    ----------
    count : int
        The number of vectors that were evaluated or skipped.
    memory : DeviceMemory, optional
        The memory of the device arrays that are loaded.
    read_bytes, unsaved_bytes : int
        The approximate size of the values that were read, and of those not in the store yet.
    """

    def __init__(self, store: Store, *, is_resumed: bool):
        self._store = store
        self.count = 0
        self.memory: DeviceMemory | None = None
        self._references: list[ref[Tracked]] = []
        self._prune_at = _MIN_PRUNED
        names = store.names() if is_resumed else []
        self._stored = {int(name[len(_PREFIX) :]) for name in names if name.startswith(_PREFIX)}
        self._is_tidy = True  # whether `_stored` lists every value in the store
        self._read: set[int] = set()
        self._names = WeakKeyDictionary[Tracked, int]()
        self._untracked_count = 0
        self._unsaved: dict[int, Any] = {}
        self.read_bytes = 0
        self.unsaved_bytes = 0

    def track(self, vector: Tracked) -> None:
        """Assign a serial to a skippable vector that has just been evaluated or skipped."""
        vector.serial = self.count
        self.count += 1
        self._references.append(ref(vector))
        if len(self._references) > self._prune_at:
            self._references = [alive for alive in self._references if alive() is not None]
            self._prune_at = _MIN_PRUNED + 2 * len(self._references)

    def name_untracked(self, vector: Tracked, checksum: int | None = None) -> None:
        """Name a vector that a replay computes too: by its *checksum*, or else by their order."""
        self._untracked_count += checksum is None
        number = _CHECKSUMS + self._untracked_count if checksum is None else checksum
        self._names[vector] = UNTRACKED - 1 - number

    def name_of(self, vector: Tracked) -> int:
        """Return a number that identifies an evaluated vector, whenever it was created."""
        return self._names.get(vector, UNTRACKED) if vector.serial == UNTRACKED else vector.serial

    def load(self, vector: Tracked) -> None:
        """Give a skipped vector its result."""
        vector.result = self._store.read(_name(vector.serial), self.memory)

    def keep(self, vector: Tracked) -> None:
        """Store a vector's result permanently, because a replay will read it."""
        serial = vector.serial
        if serial not in self._read:
            size = _size_of(vector.result)
            self.read_bytes += size
            if serial not in self._stored:
                self._unsaved[serial] = vector.result
                self.unsaved_bytes += size
            self._read.add(serial)

    def keep_stored(self) -> None:
        """Never delete the values that are in the store now, so that its snapshot stays usable."""
        self._read |= self._stored

    def referenced(self) -> tuple[int, ...]:
        """Return the serials of the existing vectors that the next snapshot will hold."""
        alive = self._alive().items()
        return tuple(key for key, result in alive if result is not SKIPPED or key in self._stored)

    def held_bytes(self, pinned: Mapping[int, Any]) -> int:
        """Return the size of the existing vectors and of *pinned*, as `save` would store them."""
        alive = {**self._alive(), **pinned}
        skipped = {serial for serial, result in alive.items() if result is SKIPPED}
        in_memory = sum(content_bytes(alive[serial]) for serial in alive.keys() - skipped)
        return in_memory + self._store.content_bytes(map(_name, skipped & self._stored))

    def save_reads(self) -> None:
        """Move the values that were read from memory to the store."""
        self._write(self._unsaved, {}, set())

    def save(self, others: Mapping[str, Any], pinned: Mapping[int, Any]) -> None:
        """Write a snapshot of the values, and the items *others*, in one transaction.

        The results in *pinned* are stored even if their vectors no longer exist.
        """
        alive = {**self._alive(), **pinned}
        new = {
            serial: result
            for serial, result in alive.items()
            if serial not in self._stored and result is not SKIPPED
        }
        self._write(new | self._unsaved, others, self._stored - alive.keys() - self._read)

    def end_replay(self, saved: Iterable[int], pinned: Iterable[int]) -> None:
        """Check the values that the run can still need, and forget the others.

        *saved* is the result of `referenced` at the snapshot. The other values may belong to later
        work, which a run with another `stop` may not repeat.
        """
        alive = self._stored.union(saved).intersection(self._alive())
        self._store.verify(map(_name, alive))
        self._stored &= {*alive, *pinned, *self._read}
        self._is_tidy = False

    def discard_unsaved(self) -> None:
        """Free the memory that recording uses."""
        self._unsaved = {}
        self._references = []
        self.unsaved_bytes = 0

    def _alive(self) -> dict[int, Any]:
        vectors = (reference() for reference in self._references)
        return {vector.serial: vector.result for vector in vectors if vector is not None}

    def _write(self, new: Mapping[int, Any], others: Mapping[str, Any], dead: set[int]) -> None:
        obsolete = set(map(_name, dead))
        if not self._is_tidy:
            present = {name for name in self._store.names() if name.startswith(_PREFIX)}
            obsolete |= present.difference(map(_name, self._stored))
        values = {_name(serial): result for serial, result in new.items()}
        self._store.write({**values, **others}, obsolete)
        self._stored = (self._stored - dead) | new.keys()
        self._is_tidy = True
        self._unsaved = {}
        self.unsaved_bytes = 0


def _name(serial: int) -> str:
    return f'{_PREFIX}{serial}'


def _size_of(value: Any) -> int:
    if isinstance(value, dict):
        return _size_of(tuple(value.values()))
    if isinstance(value, tuple | list):
        return sum(map(_size_of, value))
    return int(getattr(value, 'nbytes', 0))
