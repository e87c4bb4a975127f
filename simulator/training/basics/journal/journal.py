"""The journal of a run: the sequence of its skippable steps, with their side effects.

A resumed run is simulated again from its start. Programs, faults and random streams thus rebuild
their own state, while the steps up to the snapshot are skipped and take their side effects from the
journal. A running checksum of the steps' inputs, and the positions of the random streams, show that
the replay follows the recorded run. A run on the same cluster must also repeat the simulated times.
A run on another cluster must repeat the values that the steps bind instead; see `bindings`.

A snapshot is valid between any two Python instructions, so a signal handler may take one. It covers
the steps that are complete, and the operands of a step in progress are still referenced.
"""

from __future__ import annotations

from array import array
from collections import deque
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from time import perf_counter
from typing import Any, NamedTuple, NoReturn, TypeAlias, TypeVar
from weakref import WeakKeyDictionary
from zlib import crc32

import numpy as np

from bosphorus.simulator.device_arrays import DeviceArray
from bosphorus.simulator.host.threads import core_count, is_worth_threads, map_in_threads
from bosphorus.simulator.learning.arrays import Floats
from bosphorus.simulator.learning.optimizers.optimizer import rule_of
from bosphorus.simulator.learning.samples.batches import Indices
from bosphorus.simulator.recording.store import Store, StoreError
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.signatures.guard import RestartError
from bosphorus.simulator.training.basics.journal.bindings import Bindings
from bosphorus.simulator.training.basics.journal.diagnostics import Diagnostics
from bosphorus.simulator.training.basics.journal.streams import Reading, Streams
from bosphorus.simulator.training.basics.journal.values import SKIPPED, Tracked, Values

Result = TypeVar('Result')

DIFFERS = (
    'the replay differs from the recorded run. A component may use unseeded randomness or depend '
    'on `stop`'
)
STREAMS_DIFFER = 'the random streams of the replay differ from those of the recorded run'

_FOLDED_FROM = 1_000_000  # bytes
_FOLD_WORDS = 1021  # a prime, so that it does not line up with the rows of a layer


class CannotResumeError(RestartError):
    """A replay cannot reproduce the recorded run. The message is a clause that gives the reason."""


class Bookmark(NamedTuple):
    """The point of a run up to which a store lets a replay skip work.

    Attributes
    ----------
    steps, checksum : int
        The number of steps, and the checksum after them.
    chunks : int
        The number of items in the store that hold the journal's entries.
    witnesses : tuple of (int, int)
        The steps that the replay must compute, each with the checksum of its results.
    values : tuple of int
        The serials of the vectors that were referenced.
    streams : Reading
        The latest positions of the random streams.
    timing : int
        The checksum of what only a run on the same cluster repeats, such as the rounds' times.
    bindings : int, optional
        That of `Bindings`. Without it, a run on another cluster cannot use the snapshot.
    """

    steps: int = 0
    checksum: int = 0
    chunks: int = 0
    witnesses: tuple[tuple[int, int], ...] = ()
    values: tuple[int, ...] = ()
    streams: Reading = Reading()
    timing: int = 0
    bindings: int | None = 0


_Entry: TypeAlias = tuple[int, int, int | None, Any, Any]
"""A step, its checksum, that of its bindings, its effects and its diagnostics."""


class Witness(NamedTuple):
    """A step that has called user code, with its results' checksum and its tracked operands."""

    step: int
    checksum: int
    operands: Mapping[int, Any]


class Journal:
    """Records the steps of a run, after replaying those up to *bookmark*.

    Parameters
    ----------
    store : Store
    diagnostics : Diagnostics
    streams : collection of numpy.random.Generator
        The run's random streams, from `collect_streams`.
    bookmark : Bookmark
    has_user_code : bool
        Whether a skippable step may call code that could keep hidden state.
    has_other_cluster : bool
        Whether *bookmark* comes from a run on another cluster.

    Attributes
    ----------
    is_active : bool
        Whether steps are being replayed or recorded. Otherwise, only skipped values are loaded.
    is_replaying, has_skipped : bool
        Whether the run is before the bookmark, and whether it has a bookmark.
    failure : str
        Why the run cannot be resumed. It remains set if a program catches the exception.
    on_replayed : callable
        Called when the replay has been verified, with the bookmark that this run would have had.
    is_deterministic : callable
        Returns whether the device has computed all steps so far with deterministic kernels.
    trainings, trained_samples : int
        The number of training requests so far, and their total number of samples.
    trained_workers : set of int
        The workers that have made those requests.
    state_sizes : mapping of State to (str, int)
        The owner and the bytes of each state that a plug-in has declared.
    undeclared : dict of str to Choice
        The plug-ins whose inputs are stored, because they may keep hidden state.
    bindings : Bindings
    skippable_seconds : float
        The wall time of the recorded work that a replay would skip.
    """

    def __init__(
        self,
        store: Store,
        diagnostics: Diagnostics,
        streams: Collection[np.random.Generator],
        bookmark: Bookmark = Bookmark(),
        *,
        has_user_code: bool = False,
        has_other_cluster: bool = False,
    ):
        self._store = store
        self.diagnostics = diagnostics
        self._bookmark = bookmark
        # On another cluster, nodes have drawn ahead by other amounts. See `bindings` instead.
        self._streams = Streams(streams, Reading() if has_other_cluster else bookmark.streams)
        self.has_user_code = has_user_code
        self.is_active = True
        self.is_replaying = self.has_skipped = bookmark.steps > 0
        self.failure = ''
        self.on_replayed: Callable[[Bookmark], None] = lambda _: None
        self.is_deterministic: Callable[[], bool] = lambda: True
        self.undeclared: dict[str, Choice] = {}
        self.trainings = 0
        self.trained_samples = 0
        self.trained_workers: set[int] = set()
        self.state_sizes: WeakKeyDictionary[object, tuple[str, int]] = WeakKeyDictionary()
        with self._failing():
            self.values = Values(store, is_resumed=self.is_replaying)
        self._checksum = 0
        self._timing = 0
        self.has_other_cluster = has_other_cluster
        self.bindings = Bindings(_array_checksum, self.values.name_of)
        if bookmark.bindings is None:  # the cause may be among the skipped steps
            self.bindings.give_up()
        self.skippable_seconds = 0.0
        # The complete steps and their three checksums, which change together.
        self._position: tuple[int, int, int, int | None] = 0, 0, 0, None
        self._entries: list[_Entry] = []  # not in the store yet
        self._chunks = bookmark.chunks
        self._recorded = self._stored_entries()
        self._expected_results = dict(bookmark.witnesses)
        self._witnesses: dict[str, Witness] = {}
        self._is_observing = False
        self._is_measuring = False

    # Steps

    def check(self, numbers: Sequence[float]) -> None:
        """Add numbers that a replay must reproduce to the checksum."""
        self._checksum = crc32(array('d', numbers), self._checksum)

    def check_round(self, rounds: int, seconds: float, messages: int) -> None:
        """Add the end of a round to the checksums."""
        self.check((rounds,))
        self._timing = crc32(array('d', (seconds, messages)), self._timing)
        self.bindings.round_done()

    def check_in_order(self, value: Any) -> None:
        """Like `check_value`, for a value that another cluster may pass at another point."""
        self._timing = checksum_of(value, self._timing)

    def check_value(self, value: Any) -> None:
        """Add the arrays and numbers in *value* to the checksum."""
        self._checksum = checksum_of(value, self._checksum)

    def check_training(self, batches: Indices, factors: Floats | None) -> None:
        """Count a training request, and add its samples and learning rates to the checksum."""
        self.trainings += 1
        self.trained_samples += batches.size
        self._checksum = crc32(batches.tobytes(), self._checksum)
        if factors is not None:
            self.check_value(factors)

    def record(self, effects: Any, diagnostics: Any) -> None:
        """Write the entry of the current step."""
        checksums = self._checksum, self.bindings.checksum
        self._entries.append((self._position[0], *checksums, effects, diagnostics))

    def recorded(self) -> tuple[Any, Any]:
        """Return the effects and the diagnostics in the entry of the current step."""
        step, checksum, bindings, effects, added = next(self._recorded, (-1, 0, 0, None, None))
        if (step, checksum) != (self._position[0], self._checksum) or self._binds_other(bindings):
            self.fail(DIFFERS)
        return effects, added

    def _binds_other(self, recorded: int | None) -> bool:
        return self.has_other_cluster and (recorded is None or recorded != self.bindings.checksum)

    def advance(self) -> None:
        """Complete the current step."""
        position = self._position[0] + 1, self._checksum, self._timing, self.bindings.checksum
        self._position = position
        if not self.is_replaying:
            self._streams.read_if_due(position[0], self.values.count)
        elif self._streams.differ(position[0]):
            self.fail(STREAMS_DIFFER)
        elif position[0] >= self._bookmark.steps:
            self._end_replay()

    def _end_replay(self) -> None:
        bookmark = self._bookmark
        has_other_times = not self.has_other_cluster and self._timing != bookmark.timing
        has_other_steps = self._position[:2] != bookmark[:2] or self._binds_other(bookmark.bindings)
        if self.failure or has_other_times or has_other_steps:
            self.fail(DIFFERS)
        with self._failing():
            self.values.end_replay(bookmark.values, self._pinned())
        self.is_replaying = False
        self.on_replayed(bookmark._replace(timing=self._timing, streams=self._streams.latest))

    @property
    def arithmetic(self) -> int | None:
        """A checksum that runs share if one can replay the steps so far of the other, or None."""
        steps, checksum, _, bindings = self._position
        return None if bindings is None else checksum_of((steps, checksum, bindings))

    @property
    def must_recompute(self) -> bool:
        """Whether the replay must compute the current step, to test it for hidden state."""
        return self._position[0] in self._expected_results

    def witness(self, kind: str, results: Any, operands: Mapping[int, Any]) -> None:
        """Complete a step that has called user code of some *kind*, instead of `advance`.

        A replay computes the latest such step again, and compares the *results*, unless a kernel
        may have varied them.
        """
        if not (self.is_replaying or self.is_deterministic()):
            self.advance()
            return
        step, checksum = self._position[0], checksum_of(results)
        if self._expected_results.get(step, checksum) != checksum:
            self.fail(
                f'the {kind} gave other results for the same inputs, so it keeps hidden state or '
                'is not deterministic'
            )
        self.advance()
        self._witnesses[kind] = Witness(step, checksum, operands)

    def observe(self, compute: Callable[[], Result], *inputs: Any) -> Result:
        """Return ``compute()``, or its recorded result during a replay.

        The vectors that *compute* reads are not stored. They must be evaluated already, and
        *compute* must change nothing. The result must be plain data that is never modified.
        *inputs* are the vectors that it reads without having bound them.
        """
        if not self.is_active or self._is_observing:
            return compute()
        self.bindings.add_observed((compute, *inputs))
        result: Result
        if self.is_replaying:
            result, diagnostics = self.recorded()
            if diagnostics is not None:
                self.diagnostics.repeat(diagnostics)
        else:
            before = self.diagnostics.state()
            result = self.measure(compute)
            self.record(result, self.diagnostics.added_since(before))
        self.advance()
        return result

    def measure(self, compute: Callable[[], Result]) -> Result:
        """Call a function that a replay skips, after `Bindings.add_observed`."""
        began = perf_counter()
        was_measuring = self._is_measuring
        self._is_measuring = True
        try:
            with self.unrecorded():
                return compute()
        finally:
            self._is_measuring = was_measuring
            self.skippable_seconds += perf_counter() - began

    def fail(self, reason: str) -> NoReturn:
        """Abandon the attempt to resume."""
        self.failure = self.failure or reason
        raise CannotResumeError(self.failure)

    # Values

    def load(self, vector: Tracked) -> None:
        """Load the result of a skipped vector."""
        with self._failing():
            self.values.load(vector)

    def read(self, vector: Tracked) -> None:
        """Provide the result of a tracked vector to code that a replay runs again."""
        if vector.result is SKIPPED:
            self.load(vector)
        if self.is_active and not self._is_observing:
            self.values.keep(vector)
        elif self._is_measuring:
            self.bindings.note_read(vector)

    @contextmanager
    def unrecorded(self) -> Iterator[None]:
        """Read vectors without storing them, in code that a replay does not run."""
        was_observing = self._is_observing
        self._is_observing = True
        try:
            yield
        finally:
            self._is_observing = was_observing

    # Snapshots

    def state_bytes(self) -> int:
        """Return the size of a snapshot taken now, without what earlier rounds have stored.

        Raises
        ------
        StoreError
            If the store is damaged.
        """
        return self.values.held_bytes(self._pinned())

    def save(self, describe: Callable[[Bookmark], Mapping[str, Any]]) -> None:
        """Write a snapshot, together with the items that *describe* returns for its bookmark.

        Raises
        ------
        StoreError
            If that fails. The previous snapshot then remains valid.
        """
        steps, checksum, timing, bindings = self._position
        entries = [entry for entry in self._entries if entry[0] < steps]
        witnesses = tuple(witness[:2] for witness in self._witnesses.values())
        values = self.values.referenced()
        reading = self._streams.latest
        chunks = self._chunks + 1
        items = describe(
            Bookmark(steps, checksum, chunks, witnesses, values, reading, timing, bindings)
        )
        self.values.save({_chunk_name(self._chunks): entries, **items}, self._pinned())
        self._chunks += 1
        del self._entries[: len(entries)]

    def stop_recording(self) -> None:
        """Record no further steps."""
        self.is_active = False
        self._entries = []
        self._witnesses = {}
        self.values.discard_unsaved()

    def _pinned(self) -> dict[int, Any]:
        witnesses = self._witnesses.values()
        return {serial: value for item in witnesses for serial, value in item.operands.items()}

    def _stored_entries(self) -> Iterator[_Entry]:
        for chunk in range(self._bookmark.chunks):
            with self._failing():
                entries = self._store.read(_chunk_name(chunk))
            yield from entries

    @contextmanager
    def _failing(self) -> Iterator[None]:
        try:
            yield
        except (StoreError, ValueError) as error:
            self.fail(str(error))


def observe(journal: Journal | None, compute: Callable[[], Result], *inputs: Any) -> Result:
    """Call `Journal.observe`, or only *compute* if the run has no journal."""
    return compute() if journal is None else journal.observe(compute, *inputs)


def checksum_of(value: Any, start: int = 0) -> int:
    """Return a checksum of the arrays, numbers and strings in nested containers.

    It also covers slices, and the options of components and of built-in optimizers. A tuple whose
    class defines ``for_comparison()`` is replaced by the result of that method.
    """
    if isinstance(value, np.ndarray | np.generic):
        return start if value.dtype.hasobject else _array_checksum(value, start)
    if type(value) is DeviceArray:
        value = value.checksum()
    if isinstance(value, int | float | str | slice):
        return crc32(repr(value).encode(), start)
    if isinstance(value, dict):
        return checksum_of([*value.items()], start)
    if isinstance(value, tuple | list | deque):
        for item in value.for_comparison() if hasattr(value, 'for_comparison') else value:
            start = checksum_of(item, start)
    elif isinstance(value, Choice):
        return checksum_of((value.name, *value.options.values()), start)
    elif callable(value) and (rule := rule_of(value)) is not None:
        return checksum_of((rule.formula, *rule.options.values()), start)
    return start


def _array_checksum(value: Any, start: int) -> int:
    """Return the CRC-32 of an array. A large one is first folded by addition, which is faster."""
    data = np.ascontiguousarray(value)
    if data.nbytes < _FOLDED_FROM:
        return crc32(data.data, start)
    data = data.reshape(-1).view(np.uint8)
    end = len(data) - len(data) % (8 * _FOLD_WORDS)
    words = data[:end].view(np.uint64).reshape(-1, _FOLD_WORDS)
    if is_worth_threads(end):
        # Integers wrap around, so their sum does not depend on the groups.
        groups = np.array_split(words, core_count())
        words = np.array(map_in_threads(lambda group: group.sum(axis=0), groups))
    folded = words.sum(axis=0)
    return crc32(data[end:].data, crc32(folded.data, start))


def _chunk_name(number: int) -> str:
    return f'entries {number}'
