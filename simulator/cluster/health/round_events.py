"""Start and end faults after a number of rounds, instead of at a simulated time."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from operator import itemgetter
from typing import Any

import simpy

from bosphorus.simulator.cluster.health.transitions import Transitions
from bosphorus.simulator.diagnostics.errors import QuantityError
from bosphorus.simulator.diagnostics.messages import Mismatch, message_of, mismatch
from bosphorus.simulator.signatures import Plain
from bosphorus.simulator.units import ROUNDS, Seconds, format_quantity, parse_quantity, parse_rounds


@dataclass(frozen=True)
class AfterRounds:
    """The moment at which a run has completed *count* rounds, as `stop.rounds` counts them."""

    count: int

    def __str__(self) -> str:
        return f'{self.count} {"round" if self.count == 1 else "rounds"}'


class TimeOrRounds(Plain):
    """Annotation for an option that takes a time or a number of rounds."""

    def read(self, data: object) -> float | AfterRounds:
        """Parse a string such as '5 s' or '20 rounds'."""
        if (rounds := parse_rounds(data)) is not None:
            return AfterRounds(rounds) if rounds else 0.0
        if type(data) is int and data >= 0:
            raise QuantityError(f'{data} has no unit. Write `{data} rounds` or `{data} s`.')
        try:
            return parse_quantity(data, Seconds)
        except QuantityError as error:
            if isinstance(message_of(error), Mismatch) and 'round' not in str(data):
                raise
            expected = "a time or whole rounds, such as '5 s' or '20 rounds'"
            raise QuantityError(mismatch(expected, f'{data!r:.60}.')) from None

    def write(self, value: float | AfterRounds) -> str:
        """Format *value* as a string that `read` accepts."""
        return str(value) if isinstance(value, AfterRounds) else format_quantity(value, Seconds)

    def for_editors(self) -> dict[str, Any]:
        """Return a JSON Schema that accepts both forms."""
        from pydantic import TypeAdapter

        rounds = {'type': 'string', 'pattern': ROUNDS, 'examples': ['20 rounds']}
        return {'anyOf': [TypeAdapter(Seconds).json_schema(), rounds]}


class RoundEvents:
    """Events that fire when a round is first completed. A rollback does not repeat them.

    The program that completes a round sends the next round's messages before any event
    is processed. A fault that is to affect those messages must therefore act through `call_after`.

    Attributes
    ----------
    completed : int
        The largest number of completed rounds so far.
    """

    def __init__(self, clock: simpy.Environment, transitions: Transitions):
        self.completed = 0
        self._clock = clock
        self._transitions = transitions
        self._events: dict[int, simpy.Event] = {}
        self._actions: list[tuple[int, bool, Callable[[], None]]] = []
        self._fault_ends: set[int] = set()

    @property
    def next_round(self) -> float:
        """The next round for which a fault waits, or infinity."""
        return min(self._events, default=math.inf)

    def after(self, rounds: int, *, ends_fault: bool = False) -> simpy.Event:
        """Return the event of a round that is not yet complete."""
        if ends_fault:
            self._fault_ends.add(rounds)
        return self._events.setdefault(rounds, self._clock.event())

    def call_after(self, rounds: int, action: Callable[[], None], *, ends_fault: bool) -> None:
        """Call *action* as soon as a round is complete. Faults end before others begin."""
        self._actions.append((rounds, not ends_fault, action))
        self._actions.sort(key=itemgetter(0, 1))

    def advance(self, rounds: int) -> None:
        """Fire the events of all rounds up to *rounds*."""
        self.completed = max(self.completed, rounds)
        if self._actions:
            with self._transitions.together():
                while self._actions and self._actions[0][0] <= rounds:
                    *_, action = self._actions.pop(0)
                    action()
        while self._events and min(self._events) <= rounds:
            self._events.pop(min(self._events)).succeed()

    def stall_causes(self) -> Iterator[str]:
        """Yield an explanation if an active fault waits for a round."""
        if ends := self._fault_ends & self._events.keys():
            yield (
                f'A fault has `until: {AfterRounds(min(ends))}`, but round {self.completed + 1} '
                'did not finish, so the fault never ends. Specify `until` as a time.'
            )
