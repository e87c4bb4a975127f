"""Backup workers with `late: cancel`: a newer model stops the computation on an older one."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from bosphorus.simulator.training.algorithms.server.bookkeeping import Collector, WorkerTracker
from bosphorus.simulator.training.basics.clock_rule import ClockRule
from bosphorus.simulator.training.basics.work import Work
from bosphorus.simulator.training.nodes.messages import Sent
from bosphorus.simulator.training.runtime import Message, Node, Steps, joined


def compute_on_newest(node: Node, shards: Mapping[int, slice]) -> Steps:
    """Run a worker that restarts its computation when all servers have sent a newer model."""
    unanswered: dict[int, Message] = {}  # the newest slice of each server
    used: dict[int, Message] = {}  # the slices that `work` computes on
    work: Work | None = None
    while node.running:
        if work is None and len(unanswered) == len(shards):
            used = dict(unanswered)
            work = node.contribution(joined([used[server].model for server in shards]))
        if work is None:
            result = yield node.receive('model')
        else:
            result = yield node.first(work, node.receive('model'))
        if isinstance(result, Message):
            if result.round >= unanswered.get(result.source, result).round:  # else it was overtaken
                unanswered[result.source] = result
            # Until all servers have moved on, one of them may still need this gradient.
            if work is not None and all(unanswered[s].round > used[s].round for s in shards):
                work.cancel()
                work, used = None, {}
            continue
        for server, part in shards.items():
            node.send(server, gradient=result[part], round=used[server].round)
            if unanswered[server] is used[server]:
                del unanswered[server]
        work, used, result = None, {}, None  # otherwise every worker holds two models


class CancelingCollector(Collector):
    """A collector that also gives each new model to the workers that are still computing.

    It skips a worker that is still downloading an earlier model, because models would otherwise
    pile up on a slow link. That worker gets the model with its gradient, or with a later update.
    """

    def __init__(self, node: Node, policy: ClockRule):
        super().__init__(node, policy, WorkerTracker(policy, node.workers))
        self._downloads: dict[int, tuple[Sent, int]] = {}  # each worker's latest, and its index

    def release_workers(self) -> list[int]:
        """Return the workers that lack the current model and are not downloading one."""
        self._tracker.hold(self._is_downloading)
        return super().release_workers()

    def record_sent(self, workers: Sequence[int], sent: Sent) -> None:
        """Record the transfers of the model to *workers*."""
        self._downloads.update({worker: (sent, index) for index, worker in enumerate(workers)})

    def record(self, message: Message) -> None:
        """Record a gradient, or the restart of a worker, which has lost its download."""
        if message.kind == 'join':
            self._downloads.pop(message.source, None)
        super().record(message)

    def take_gradients(self) -> list[Message]:
        """Return the gradients of the next update, after which all workers need the model."""
        if gradients := super().take_gradients():
            self._tracker.interrupt_all()
        return gradients

    def _staleness_of(self, gradient: Message) -> int:
        # The worker may have been sent a newer model while this gradient was on its way.
        return self._node.round - gradient.round

    def _is_downloading(self, worker: int) -> bool:
        if worker not in self._downloads:
            return False
        sent, index = self._downloads[worker]
        # While the server compresses the model, *sent* holds only that computation.
        return sent[min(index, len(sent) - 1)].callbacks is not None
