"""Count the bytes that lost messages did not carry, because a crash or an outage cut them."""

from __future__ import annotations

from collections import defaultdict
from typing import TYPE_CHECKING, Any, NamedTuple

from bosphorus.simulator.cluster.engine.clock import Clock

if TYPE_CHECKING:
    from bosphorus.simulator.cluster.engine.store import Records


class Uncarried(NamedTuple):
    """The *size* in bytes that a message has not carried from its *source* to its *target*."""

    source: int
    target: int
    size: float


class Cuts:
    """Reads from the fabric's trace how far each lost message got.

    The trace costs time, so it is read only once a link has failed. Until then, a lost message has
    crossed its whole route.
    """

    def __init__(self, clock: Clock):
        self._clock = clock
        self._is_watching = False
        self._carried = defaultdict[int, float](float)  # in failed attempts, by task ID
        self._pending: dict[int, Uncarried] = {}  # lost, but their last rows may be buffered
        self._uncarried: dict[int, Uncarried] = {}

    def watch(self) -> None:
        """Start reading the trace. Call it before a link fails."""
        if not self._is_watching:
            self._is_watching = True
            self._clock.fabric.tap(messages=self._read)
            self._clock.on_cut = self._record_loss

    def uncarried(self) -> dict[int, Uncarried]:
        """Return the part of each lost message that was never sent, by its ID in the fabric."""
        if self._pending:
            self._clock.fabric.flush()
            self._settle()
        return self._uncarried

    def _record_loss(self, event: Any) -> None:
        if hasattr(event, 'size'):  # an `Envelope`
            self._pending[event.task] = Uncarried(event.source, event.target, event.size)

    def _read(self, rows: Records) -> None:
        failed = rows[rows['delivered'] < 0]
        for task, carried in zip(failed['task'].tolist(), failed['carried'].tolist(), strict=True):
            self._carried[task] += carried
        self._settle()
        for task in [task for task in self._carried if task not in self._clock.completions]:
            del self._carried[task]  # a later attempt has delivered it

    def _settle(self) -> None:
        for task, message in self._pending.items():
            if (size := message.size - self._carried.pop(task, 0.0)) > 0:
                self._uncarried[task] = message._replace(size=size)
        self._pending.clear()
