"""Find out whether the senders that have missed a deadline are slow or gone."""

from __future__ import annotations

from collections.abc import Callable, Iterable

from bosphorus.simulator.training.nodes.messages import Message
from bosphorus.simulator.training.runtime.messaging.detector import (
    MAX_FALSE_SUSPICION,
    MAX_PROBES,
    FailureDetector,
    answer_time,
)
from bosphorus.simulator.training.runtime.messaging.inbox import Inbox

MIN_RECHECK = 1e-6  # seconds; without latency, an answer is due at once


class SilentSenders:
    """Probes the senders of one *kind* of message, for a node that waits with `Node.receive`.

    When a sender turns out to be silent, that call returns None, so that the node can continue.

    Attributes
    ----------
    silent : set of int
        The senders that have missed more probes than random loss explains, and sent nothing since.
    """

    def __init__(self, inbox: Inbox, kind: str):
        self.silent: set[int] = set()
        self._inbox = inbox
        self._kind = kind
        self._detector: FailureDetector = inbox.context.detector
        self._asked_at: dict[int, float] = {}  # for the senders that have not answered
        self._chances: dict[int, float] = {}  # that their probes were all lost at random

    def probe(self, senders: Iterable[int]) -> None:
        """Probe *senders*, except those that have yet to answer an earlier probe."""
        node = self._inbox.node
        unasked = sorted(set(senders) - self._asked_at.keys())
        for sender, latency in self._detector.latencies(node, unasked).items():
            self._asked_at[sender] = node.clock.now
            self._send_probe(sender, answer_time(latency), MAX_PROBES)

    def record_message(self, sender: int) -> None:
        """Record that *sender* is alive."""
        self._asked_at.pop(sender, None)
        self._chances.pop(sender, None)
        self.silent.discard(sender)

    def watch_losses(self, callback: Callable[[Message, int], None]) -> None:
        """Set `Inbox.on_loss`. After each call of *callback*, `Node.receive` returns None."""

        def on_loss(message: Message, other: int) -> None:
            callback(message, other)
            self._interrupt_wait()

        self._inbox.on_loss = on_loss

    def _send_probe(self, sender: int, seconds: float, remaining: int) -> None:
        node = self._inbox.node
        asked_at = self._asked_at[sender]

        def check_answer() -> None:
            if self._asked_at.get(sender) != asked_at or not node.is_running:
                return
            if is_in_transit():  # a real node sees a slow connection move data meanwhile
                delay = max(MIN_RECHECK, node.clock.now - asked_at)
                node.clock.call_on(node.device, delay, check_answer)
                return
            chance = self._chances.get(sender, 1.0) * self._detector.probe_loss(node, sender)
            self._chances[sender] = chance
            is_doubtful = chance > MAX_FALSE_SUSPICION
            if remaining > 1 or is_doubtful:
                self._send_probe(sender, seconds, remaining - 1)
            if not is_doubtful and sender not in self.silent:
                self.silent.add(sender)
                self._interrupt_wait()

        is_in_transit = self._detector.probe(
            node, sender, self._kind, node.round, lambda _: self.record_message(sender)
        )
        node.clock.call_on(node.device, seconds, check_answer)

    def _interrupt_wait(self) -> None:
        for waiting in self._inbox.waiting:
            if self._kind in waiting.kinds:
                waiting.give_up()
