"""Record which senders the honest nodes have accepted, for `RunView.accepted`."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Hashable, Iterable, Sequence
from statistics import fmean

from bosphorus.simulator.robust.arrays import Indices


class Decisions:
    """The last decision of each honest receiver about each sender.

    Examples
    --------
    >>> decisions = Decisions()
    >>> decisions.record('first peer', [4, 5], selected=[0])
    >>> decisions.record('second peer', [4, 5], selected=[0, 1])
    >>> decisions.accepted([4, 5, 6])
    {4: 1.0, 5: 0.5, 6: 1.0}
    """

    def __init__(self) -> None:
        self._by_sender = defaultdict[int, dict[Hashable, bool]](dict)
        self._selective = set[Hashable]()  # the receivers that have reported a selection
        self._excluded = set[int]()

    def record(self, receiver: Hashable, senders: Sequence[int], selected: Indices | None) -> None:
        """Record the rows of *senders* that *receiver* has *selected*. None selects all."""
        if selected is None and receiver not in self._selective:
            return  # a rule such as the median makes no decision
        self._selective.add(receiver)
        rows = range(len(senders)) if selected is None else {*map(int, selected)}
        for row, sender in enumerate(senders):
            self._by_sender[sender][receiver] = row in rows

    def exclude(self, sender: int) -> None:
        """Record that an honest node ignores *sender* for the rest of the run."""
        self._excluded.add(sender)

    def accepted(self, workers: Iterable[int]) -> dict[int, float]:
        """Return the fraction of its receivers that accept each of *workers*, or another sender."""
        decided = {sender: fmean(by.values()) for sender, by in self._by_sender.items()}
        return dict.fromkeys(workers, 1.0) | decided | dict.fromkeys(self._excluded, 0.0)
