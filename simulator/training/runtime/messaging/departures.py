"""Let a program wait until its messages have left the node, and cancel those that have not.

The fabric usually transmits a message after its latency, which is too late to tell its sender. If
a program waits for a send or cancels one, all messages of the run are transmitted before their
latency instead. On routes of equal latency, they arrive at the same times either way.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial
from typing import Any, NamedTuple

from bosphorus.simulator.cluster.transport import Envelope
from bosphorus.simulator.training.basics.usage import Usage
from bosphorus.simulator.training.basics.work import Work
from bosphorus.simulator.training.experiment import Experiment
from bosphorus.simulator.training.measurement.updates.task_log import TaskLog
from bosphorus.simulator.training.nodes.messages import Message, Sent
from bosphorus.simulator.training.nodes.state import NodeState
from bosphorus.simulator.training.runtime.messaging.route_quality import transfer_seconds


class Delivery(NamedTuple):
    """An encoded message to one receiver, and its size in bytes."""

    target: NodeState
    message: Message
    size: float


class Compressing(Work):
    """A placeholder in a `Sent` for its messages, until they are compressed or canceled."""

    __slots__ = ('deliveries',)

    def __init__(self, deliveries: list[Delivery]):
        super().__init__('compress')
        self.deliveries = deliveries


class Departures:
    """Implements waiting for the result of `Node.send`, and canceling it.

    Parameters
    ----------
    on_cancel : callable
        Called with each canceled message and its receiver.
    """

    def __init__(
        self,
        experiment: Experiment,
        usage: Usage,
        tasks: TaskLog,
        on_cancel: Callable[[Message, NodeState], None],
    ):
        self._cluster = experiment.cluster
        self._transport = experiment.transport
        self._usage = usage
        self._tasks = tasks
        self._on_cancel = on_cancel
        self._transport.watches_departures = usage.has('awaited_sends')

    def have_left(self, sent: Sent) -> bool:
        """Return whether no message of *sent* is still at its sender."""
        return not self._unsent(sent)

    def wait(self, sent: Sent) -> Work:
        """Return the work that ends when no message of *sent* is still at its sender."""
        work = Work('send')
        work.on_cancel = lambda _: self.cancel(sent)
        self._end_after(sent, work)
        return work

    def cancel(self, sent: Sent) -> None:
        """Cancel the messages of *sent* that have not left, and resume those who wait for them."""
        canceled: list[Delivery] = []
        listeners: list[Callable[[], None]] = []
        for event in self._unsent(sent):
            if type(event) is Compressing:
                canceled += event.deliveries
                event.deliveries = []
                listeners.append(event.end)
                continue
            unsent = 0.0 if event.task < 0 else self._transport.withdraw(event)
            if unsent is not None:
                self._tasks.record_canceled(event, unsent)
                canceled.append(Delivery(event.box.node, event.payload, event.size))
                waiting = event.callbacks[1:]  # the first would deliver it
                listeners += [partial(listener, event) for listener in waiting]
                event.callbacks = None
        for target, message, _ in canceled:
            self._on_cancel(message, target)
        for listener in listeners:  # last, because a resumed program may send again
            listener()

    def _unsent(self, sent: Sent) -> list[Any]:
        self._usage.observe('awaited_sends')
        return [event for event in _events_of(sent) if self._is_unsent(event)]

    def _is_unsent(self, event: Any) -> bool:
        if event.callbacks is None or type(event) is Compressing:
            return event.callbacks is not None
        if self._is_stuck(event):
            return self._nominal_end(event) > self._cluster.clock.now
        return event.departure.callbacks is not None

    def _is_stuck(self, envelope: Envelope) -> bool:
        """Return whether an attack or a crashed receiver holds a message, but not its sender."""
        return envelope.task < 0 or self._cluster.has_crashed(envelope.target)

    def _end_after(self, sent: Sent, work: Work) -> None:
        """End *work* if all messages have left, or else check again when the last one may have."""
        if not (unsent := self._unsent(sent)):
            work.end()
            return
        event = unsent[-1]
        # The listeners of an envelope outlive the wait, and must not keep its vectors in a cycle.
        pending = [partial(self._end_after, sent, work)]

        def check(_: Any) -> None:
            if pending:
                pending.pop()()

        if type(event) is Compressing:
            event.then(partial(check, None))
            return
        event.callbacks += (partial(self._after_loss, check),)
        if self._is_stuck(event):
            self._call_at(self._nominal_end(event), check)
        else:
            event.departure.callbacks.append(check)

    def _after_loss(self, check: Callable[[Any], None], envelope: Envelope) -> None:
        """Call *check* after a loss. A send that failed at once could be repeated without limit."""
        if envelope.sent == self._cluster.clock.now and self._cluster.has_crashed(envelope.target):
            self._call_at(self._nominal_end(envelope), check)
        else:
            check(envelope)

    def _nominal_end(self, envelope: Envelope) -> float:
        route = envelope.source, envelope.target
        return envelope.sent + transfer_seconds(self._cluster, *route, envelope.size)

    def _call_at(self, time: float, callback: Callable[[Any], None]) -> None:
        clock = self._cluster.clock
        clock.timeout(time - clock.now).callbacks.append(callback)


def _events_of(sent: Sent) -> Iterator[Any]:
    """Yield the events of the messages. The result of `Node.assign` has one `Sent` per task."""
    for event in sent:
        yield from event if type(event) is Sent else (event,)
