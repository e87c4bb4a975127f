"""Start and end all faults of one instant together.

A link or device then never passes through a state that lasts no time, such as being up between two
adjacent outages.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from operator import itemgetter

from bosphorus.simulator.cluster.engine.clock import Clock

Action = Callable[[], None]


class Transitions:
    """The scheduled starts and ends of faults. Within an instant, the ends come first."""

    def __init__(self, clock: Clock):
        self._clock = clock
        self._scheduled: dict[float, list[tuple[bool, Action]]] = {}
        self._deferred: list[Action] | None = None

    def call_at(
        self,
        time: float,
        action: Action,
        *,
        heals: bool = False,
        revives: bool = False,
        crashes: bool = False,
    ) -> None:
        """Call *action* at *time*, or now if that has passed. The flags are `Clock.nap_until`'s."""
        time = max(time, self._clock.now)
        self._scheduled.setdefault(time, []).append((not heals, action))
        nap = self._clock.nap_until(time, heals=heals, revives=revives, crashes=crashes)
        nap.callbacks.append(self._call_due)

    def defer(self, action: Action) -> None:
        """Call *action* after the other transitions of this instant."""
        if self._deferred is None:
            action()
        else:
            self._deferred.append(action)

    @contextmanager
    def together(self) -> Iterator[None]:
        """Hold back the deferred actions until the end of a `with` block."""
        if self._deferred is not None:  # a crash can complete a round, which starts further faults
            yield
            return
        self._deferred = []
        try:
            yield
            for action in self._deferred:  # these may append further ones
                action()
        finally:
            self._deferred = None

    def _call_due(self, _: object) -> None:
        due = self._scheduled.pop(self._clock.now, [])
        with self.together():
            for _starts, action in sorted(due, key=itemgetter(0)):
                action()
