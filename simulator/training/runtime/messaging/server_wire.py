"""Carry a synchronous server's models and gradients as real systems do.

The GPUs of a machine sum their gradients before they send them, and share one copy of the model.
Buckets leave as soon as they exist. Programs still send and receive one whole message per worker
and server, which is delivered when its last byte has arrived. Only time and traffic change.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import lru_cache, partial
from math import inf
from typing import Any

from bosphorus.simulator.cluster.transport import Envelope
from bosphorus.simulator.training.basics.options import Settings
from bosphorus.simulator.training.experiment import Experiment
from bosphorus.simulator.training.lazy.vectors import Vector
from bosphorus.simulator.training.nodes.messages import Message, Sent
from bosphorus.simulator.training.nodes.state import NodeState, Roster
from bosphorus.simulator.training.runtime.messaging.channel import Channel
from bosphorus.simulator.training.runtime.messaging.inbox import Inbox
from bosphorus.simulator.training.runtime.messaging.pipelines import (
    Flow,
    Pipeline,
    pull_stages,
    push_stages,
)
from bosphorus.simulator.training.runtime.messaging.wire import Wire

Envelopes = dict[NodeState, Envelope]  # by worker


@dataclass(eq=False)
class Transfer:
    """The messages between a server and some workers of one machine, which travel as one.

    Attributes
    ----------
    envelopes : dict
        The messages that the programs have sent so far, by worker.
    computed : dict
        For a push: the number of buckets that each worker has ready.
    deadline : float
        For a push: the time at which the server stops waiting for it.
    is_lost : bool
        Whether the network has given up one of its flows.
    """

    server: NodeState
    workers: Sequence[NodeState]
    round: int
    is_push: bool
    envelopes: Envelopes = field(default_factory=dict)
    computed: Counter[NodeState] = field(default_factory=Counter)
    deadline: float = inf
    is_lost: bool = field(default=False, init=False)
    pipeline: Pipeline = field(init=False)


class ServerWire(Wire):
    """A `Wire` for workers that answer each model from a server with one gradient.

    Parameters
    ----------
    machines : sequence of sequences of int
        The groups of devices whose gradients are summed. Any other worker sends its own.
    fractions : sequence of float
        The fraction of the gradient in each bucket. Every bucket is spread over all servers.
    """

    def __init__(
        self,
        experiment: Experiment,
        inboxes: Mapping[int, Inbox],
        settings: Settings,
        roster: Roster,
        channel: Channel,
        machines: Sequence[Sequence[int]],
        fractions: Sequence[float],
    ):
        super().__init__(experiment, inboxes)
        self._cluster = experiment.cluster
        self._last_round = experiment.scoreboard.stop.rounds
        self._roster = roster
        self._fractions = fractions
        self._has_timeout = (
            settings.traits.barrier is not None and settings.traits.barrier.has_timeout
        )
        self._servers = [roster.nodes[id_] for id_ in roster.servers]
        workers = [roster.nodes[id_] for id_ in roster.workers]
        first_gpu = {gpu: gpus[0] for gpus in machines for gpu in gpus}
        self._machine_of = {node: first_gpu.get(node.device, node) for node in workers}
        self._workers_of = defaultdict[Any, list[NodeState]](list)  # by machine
        for worker, machine in self._machine_of.items():
            self._workers_of[machine].append(worker)
        self._replies_early = settings.updates_by_bucket
        self._active: dict[Transfer, None] = {}
        self._new_pulls = defaultdict[tuple[NodeState, Message, Any], Envelopes](dict)
        self._push_sizes = {node: channel.push_size(len(node.initial)) for node in self._servers}
        self._channel = channel
        self._pull_sizes: dict[NodeState, float] = {}  # by server
        self._early_pulls: dict[tuple[NodeState, Any], Transfer] = {}  # by server and machine
        self._awaiting: dict[tuple[NodeState, NodeState], Transfer] = {}  # by worker and server
        self._arrived = defaultdict[NodeState, Counter[int]](Counter)  # workers by server, bucket
        network = experiment.cluster.network
        outgoing = {node: network.links_from(node.device) for node in workers}
        self._links = {node: [*out.tolist(), *(out ^ 1).tolist()] for node, out in outgoing.items()}
        self._stages = lru_cache(2 * len(self._workers_of) * len(self._servers))(self._plan_stages)
        experiment.cluster.on_crash.append(self._crashed)
        if self._has_timeout:  # otherwise the server waits for that worker anyway
            experiment.cluster.fabric.on_link_change.append(self._link_changed)

    def carry(self, node: NodeState, target: NodeState, message: Message, size: float) -> Envelope:
        """Send a message, and return its arrival event.

        Control messages, models for workers that are cut off, and the messages of timing attackers
        travel by themselves.
        """
        [envelope] = self.carry_to_all(node, (target.id,), message, size)
        return envelope  # type: ignore[no-any-return]

    def carry_to_all(
        self, node: NodeState, targets: Iterable[int], message: Message, size: float
    ) -> Sent:
        """Send the same message to several nodes."""
        travels_alone = Vector not in map(type, vars(message).values()) or node.attacks('time')
        sent = Sent()
        for id_ in targets:
            target = self._roster.nodes[id_]
            if travels_alone or (target.host == 'worker' and self._is_cut_off(target)):
                self._stop_awaiting(node, target)
                sent.append(super().carry(node, target, message, size))
            else:
                sent.append(self._add_to_transfer(node, target, message, size))
        return sent

    def _add_to_transfer(
        self, node: NodeState, target: NodeState, message: Message, size: float
    ) -> Envelope:
        inbox = self.inboxes[target.id]
        now = self._clock.now
        callbacks = (self._transport.deliver,)
        envelope = Envelope(node.device, target.device, size, message, now, inbox, callbacks)
        if node.host == 'worker':
            self._add_gradient(node, target, envelope)
            return envelope
        if not self._new_pulls:  # the server may send the model to further workers at this instant
            self._after(0.0, self._start_new_pulls)
        self._new_pulls[node, message, self._machine_of[target]][target] = envelope
        return envelope

    def bucket_computed(self, worker: NodeState, count: int) -> None:
        """Record that the backward pass of *worker* has completed *count* buckets, but not all."""
        for server in self._servers:
            if push := self._awaiting.get((worker, server)):
                push.computed[worker] = count
                self._release_push(push)

    def recall_all(self) -> None:
        """Discard all program messages that are still in flight."""
        super().recall_all()
        self._new_pulls.clear()
        self._cancel_early_pulls()
        for transfer in list(self._active):
            self._close(transfer)

    # Faults

    def _crashed(self, device: int) -> None:
        """Restart the transfers in which a crashed device took part, without that device."""
        self._start_new_pulls()
        self._cancel_early_pulls()  # they may include a gradient that the server will discard
        for transfer in list(self._active):
            survivors = [worker for worker in transfer.workers if worker.device != device]
            if transfer.server.device == device:
                self._close(transfer)
            elif len(survivors) < len(transfer.workers):
                self._regroup(transfer, survivors)

    def _link_changed(self, link: int) -> None:
        """Separate a worker whose link has failed from its neighbors."""
        cluster = self._cluster
        if not cluster.outages[link]:
            return
        self._start_new_pulls()
        ends = {int(cluster.network.source[link]), int(cluster.network.target[link])}
        for transfer in list(self._active):
            cut_off = [worker for worker in transfer.workers if worker.device in ends]
            others = [worker for worker in transfer.workers if worker.device not in ends]
            if cut_off and others:
                self._regroup(transfer, others, cut_off)

    def _lose(self, transfer: Transfer) -> None:
        """Report the messages of a blocked transfer as lost, once the programs have sent all."""
        transfer.is_lost = True
        if transfer in self._active and len(transfer.envelopes) == len(transfer.workers):
            self._close(transfer)
            for envelope in transfer.envelopes.values():
                self._clock.on_loss(envelope)

    def _is_cut_off(self, worker: NodeState) -> bool:
        """Return whether *worker* has a failed link, as it has while it is down."""
        return any(map(self._cluster.outages.__getitem__, self._links[worker]))

    # Pushes

    def _add_gradient(self, worker: NodeState, server: NodeState, envelope: Envelope) -> None:
        """Add a complete gradient to the push that awaits it, or else send it by itself."""
        if (worker, server) not in self._awaiting:
            self._open(Transfer(server, [worker], envelope.payload.round, is_push=True))
        push = self._awaiting.pop((worker, server))
        push.envelopes[worker] = envelope
        push.computed[worker] = len(self._fractions)
        self._release_push(push)
        if len(push.envelopes) == 1:
            self._limit_wait(push)
        if push.is_lost:
            self._after(0.0, partial(self._lose, push))

    def _release_push(self, push: Transfer) -> None:
        """Send the buckets that all workers of *push* have computed."""
        if len(push.computed) < len(push.workers):
            return
        if count := min(push.computed[worker] for worker in push.workers):
            sizes = [envelope.size for envelope in push.envelopes.values()]
            push.pipeline.release(count, max(sizes, default=self._estimate_size(push)))

    def _estimate_size(self, push: Transfer) -> float:
        """Return the bytes of a gradient that is not complete yet."""
        if self._channel.compressions.is_warmup(push.round):
            return self._channel.bytes_per_element * len(push.server.initial)
        return self._push_sizes[push.server]

    def _limit_wait(self, push: Transfer) -> None:
        """Let finished workers wait for their neighbors for half of the time until the deadline."""
        if push.deadline < inf and len(push.envelopes) < len(push.workers):
            seconds = max(0.0, push.deadline - self._clock.now) / 2
            self._after(seconds, partial(self._leave_stragglers_behind, push))

    def _leave_stragglers_behind(self, push: Transfer) -> None:
        stragglers = [worker for worker in push.workers if worker not in push.envelopes]
        if push in self._active and stragglers:
            self._regroup(push, list(push.envelopes), stragglers)

    # Pulls

    def _start_new_pulls(self) -> None:
        """Send the models of this instant, and await the gradients that will answer them."""
        new_pulls, self._new_pulls = self._new_pulls, defaultdict(dict)
        for (server, message, machine), envelopes in new_pulls.items():
            workers = list(envelopes)
            pull = self._early_pulls.pop((server, machine), None)
            if pull is not None and pull.workers != workers:
                self._close(pull)
                pull = None
            pull = pull or self._open(Transfer(server, workers, message.round, is_push=False))
            pull.envelopes = envelopes
            self._pull_sizes[server] = envelopes[workers[0]].size
            pull.pipeline.release(len(self._fractions), self._pull_sizes[server])
            self._arrived[server].clear()
            if senders := [node for node in workers if not node.attacks('time', message.round)]:
                deadline = self.inboxes[server.id].deadline if self._has_timeout else inf
                self._open(
                    Transfer(server, senders, message.round, is_push=True, deadline=deadline)
                )

    def _reply_early(self, push: Transfer, count: int) -> None:
        """Send the first *count* buckets of the next model once all workers have pushed them."""
        server = push.server
        is_last_uncompressed = push.round == self._channel.compressions.warmup_rounds
        if is_last_uncompressed and self._channel.compresses_from(server):
            return  # the next model is smaller than the last one, whose size the buckets would get
        self._arrived[server][count] += len(push.workers)
        if self._arrived[server][count] < len(self._machine_of):
            return
        for machine, workers in self._workers_of.items():
            if (server, machine) not in self._early_pulls:
                pull = self._open(Transfer(server, workers, push.round + 1, is_push=False))
                self._early_pulls[server, machine] = pull
            self._early_pulls[server, machine].pipeline.release(count, self._pull_sizes[server])

    def _cancel_early_pulls(self) -> None:
        for pull in self._early_pulls.values():
            self._close(pull)
        self._early_pulls.clear()
        self._arrived.clear()

    # Both directions

    def _open(self, transfer: Transfer) -> Transfer:
        """Give a transfer its pipeline, and make a push await the gradients that it lacks."""
        server = transfer.server
        gpus = tuple({worker.device: None for worker in transfer.workers})
        transfer.pipeline = Pipeline(
            self._transport,
            self._stages(gpus, server.device, server.number, is_push=transfer.is_push),
            self._fractions,
            ('gradient' if transfer.is_push else 'model', transfer.round),
            partial(self._buckets_arrived, transfer),
            partial(self._lose, transfer),
        )
        self._active[transfer] = None
        for worker in transfer.workers if transfer.is_push else ():
            if worker not in transfer.envelopes:
                self._stop_awaiting(worker, server)
                self._awaiting[worker, server] = transfer
        return transfer

    def _plan_stages(
        self, gpus: tuple[int, ...], server: int, shard: int, *, is_push: bool
    ) -> list[list[Flow]]:
        stages = push_stages if is_push else pull_stages
        return stages(gpus, server, shard, len(self._servers))

    def _stop_awaiting(self, worker: NodeState, server: NodeState) -> None:
        """Let the push that waits for a worker's gradient, if any, continue without it."""
        if push := self._awaiting.get((worker, server)):
            self._regroup(push, [other for other in push.workers if other is not worker])

    def _close(self, transfer: Transfer) -> None:
        transfer.pipeline.cancel()
        del self._active[transfer]
        for worker in transfer.workers:
            if self._awaiting.get((worker, transfer.server)) is transfer:
                del self._awaiting[worker, transfer.server]

    def _regroup(self, transfer: Transfer, *groups: Sequence[NodeState]) -> None:
        """Replace a transfer by one per group of its workers.

        These start again from the first bucket, because a sum cannot be taken apart.
        """
        self._close(transfer)
        for workers in filter(None, groups):
            envelopes = {w: transfer.envelopes[w] for w in workers if w in transfer.envelopes}
            part = self._open(replace(transfer, workers=workers, envelopes=envelopes))
            if part.is_push:
                self._release_push(part)
                if envelopes:
                    self._limit_wait(part)
            else:
                part.pipeline.release(len(self._fractions), envelopes[workers[0]].size)

    def _buckets_arrived(self, transfer: Transfer, count: int) -> None:
        if count == len(self._fractions):
            self._close(transfer)
            for worker in transfer.workers:
                _deliver(transfer.envelopes[worker])
        elif transfer.is_push and self._replies_early and transfer.round != self._last_round:
            self._reply_early(transfer, count)

    def _after(self, seconds: float, callback: Callable[[], None]) -> None:
        self._clock.timeout(seconds).callbacks.append(lambda _: callback())


def _deliver(envelope: Envelope) -> None:
    callbacks, envelope.callbacks = envelope.callbacks, None
    for callback in callbacks:
        callback(envelope)
