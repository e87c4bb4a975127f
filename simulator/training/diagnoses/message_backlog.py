"""Warn if nodes send faster than their links deliver.

Many messages in transit do not prove that: a server may have one per client, and an algorithm may
allow several rounds of delay. The backlog of any program must therefore keep growing. A built-in
timer never waits for the network, so it also counts the models that find a queue.
"""

from __future__ import annotations

from collections.abc import Iterator
from enum import auto

from bosphorus.simulator.diagnostics.messages import Diagnostic
from bosphorus.simulator.training.measurement.monitors import Monitor
from bosphorus.simulator.training.measurement.tallies import Tally
from bosphorus.simulator.training.runtime.runtime import Runtime

BACKLOG = 2  # successive messages in transit; chance or a crashed neighbor often delays one
MAX_BACKLOGGED = 0.3  # fraction of the models; requests that coincide by chance give up to 0.2
MIN_UPLOADS = 100  # below which that fraction is not judged
MIN_GROWTH = 1.5  # while the rounds double; a steady overload gives 2, and a bounded backlog 1
CONSEQUENCE = 'Their receivers therefore used outdated messages, which can cost much accuracy.'


class Uploads(Tally):
    """The tallies of the models that honest peers send on a timer."""

    ALL = auto()
    BACKLOGGED = auto()


class MessageBacklog(Monitor):
    """Measures the bytes in transit whenever the number of rounds has doubled."""

    guarded_task = 'diagnosis of a backlog of messages'

    def __init__(self, runtime: Runtime):
        self._runtime = runtime
        self._bytes_after: dict[int, float] = {}  # by round

    def round_counted(self) -> None:
        """Record the bytes in transit. A growing backlog is too long to sum in every round."""
        if (rounds := self._runtime.board.rounds).bit_count() == 1:
            self._bytes_after[rounds] = self._in_transit()[0]

    def warnings(self) -> Iterator[str]:
        """Yield a warning if messages have piled up in the network."""
        tallies = self._runtime.experiment.tallies
        uploads, backlogged = tallies.get(Uploads.ALL, 0), tallies.get(Uploads.BACKLOGGED, 0)
        if uploads >= MIN_UPLOADS and backlogged > MAX_BACKLOGGED * uploads:
            yield Diagnostic(
                f'Peers sent {backlogged / uploads:.0%} of their models while the previous '
                f'{BACKLOG} were still in transit. {CONSEQUENCE} Increase `period`.',
                'assumption_violated',
            )
        else:
            yield from self._growth_warnings()

    def _growth_warnings(self) -> Iterator[str]:
        board = self._runtime.board
        earlier = [size for rounds, size in self._bytes_after.items() if 2 * rounds <= board.rounds]
        if not earlier:
            return
        size, age = self._in_transit()
        total = size + board.cluster.fabric.totals['bytes']
        if size > MIN_GROWTH * earlier[-1] and size - earlier[-1] > BACKLOG * total / board.rounds:
            remedy = 'Send less, or use faster links.'
            if self._runtime.experiment.has_custom_programs:
                remedy = 'Send less, wait with `yield node.send(...)`, or `cancel` outdated sends.'
            yield Diagnostic(
                f'Nodes sent faster than their links delivered: {size / total:.0%} of the bytes '
                f'were still in transit at the end, for up to {age:.3g} s. {CONSEQUENCE} {remedy}',
                'assumption_violated',
            )

    def _in_transit(self) -> tuple[float, float]:
        """Return the bytes and the highest age of the messages between honest, connected nodes."""
        runtime = self._runtime
        nodes, now = runtime.roster.nodes, runtime.board.now
        cut_off = set(runtime.board.cluster.fabric.retransmitting())
        waiting = [
            envelope
            for envelope in runtime.wire.in_transit()
            if (envelope.source, envelope.target) not in cut_off
            and not nodes[envelope.payload.source].byzantine
        ]
        oldest = min((envelope.sent for envelope in waiting), default=now)
        return sum(envelope.size for envelope in waiting), now - oldest
