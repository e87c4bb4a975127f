"""Send state over the network to a node that has restarted after a crash."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.training.experiment import Experiment
from bosphorus.simulator.training.nodes.state import NodeState, Roster
from bosphorus.simulator.training.runtime.execution.lifecycle import Lifecycle
from bosphorus.simulator.training.runtime.messaging.route_quality import is_cut, is_cut_forever
from bosphorus.simulator.training.runtime.messaging.wire import Wire
from bosphorus.simulator.training.runtime.recovery.redelivery import Redelivery
from bosphorus.simulator.training.runtime.recovery.snapshot import Snapshot

NO_SOURCE = None, None
"""The entry in `Roster.receiving_state` of a node that can reach no holder of its state."""


class StateTransfer:
    """Transfers a snapshot to a restarted node and resumes the node from it."""

    def __init__(
        self,
        experiment: Experiment,
        roster: Roster,
        wire: Wire,
        lifecycle: Lifecycle,
        redelivery: Redelivery,
    ):
        self._experiment = experiment
        self._roster = roster
        self._wire = wire
        self._lifecycle = lifecycle
        self._redelivery = redelivery
        self._cut_off: set[tuple[int, int]] = set()  # the IDs of a source and its receiver
        self._retries: dict[int, Callable[[], None]] = {}  # by the ID of a node with `NO_SOURCE`
        self._backoffs = defaultdict[int, float](float)  # each node's latest, in seconds

    def worth_trying(
        self, sources: Sequence[NodeState], node: NodeState, retry: Callable[[NodeState], None]
    ) -> list[NodeState]:
        """Return the *sources* except those whose transfer to *node* has met a permanent outage.

        Endless attempts would hide a stall, and keep the node from a source that it can reach.
        If none is left, *retry* is called with *node* once another node has recovered.
        """
        sources = [source for source in sources if (source.id, node.id) not in self._cut_off]
        if not sources:
            self._roster.receiving_state[node.id] = NO_SOURCE
            self._retries[node.id] = partial(retry, node)
        return sources

    def send(
        self,
        source: NodeState,
        node: NodeState,
        snapshot: Snapshot | None,
        on_arrival: Callable[[NodeState, Snapshot], None],
        on_failure: Callable[[NodeState], None],
    ) -> None:
        """Send a snapshot from *source* to the restarted *node*.

        If *snapshot* is None, the state of *source* at the time of arrival is used. The transfer is
        canceled by a later transfer to the same node, or if the node crashes again.
        """
        if not node.byzantine and source.attacks('values'):
            warn(
                'A worker that returned from a crash copied the state of a Byzantine worker. '
                'Attacks do not alter such a transfer, so the run understates what the adversary '
                'could do.',
                kind='assumption_violated',
            )
        cluster, pending = self._experiment.cluster, self._roster.receiving_state
        ends = source.device, node.device
        round_ = None if snapshot is None else snapshot.round
        transfer = round_, object()

        def failed(_: object = None) -> None:
            if pending.get(node.id) == transfer:
                on_failure(node)

        def ended(envelope: Any = None) -> None:
            if pending.get(node.id) != transfer:
                return
            state = snapshot or Snapshot.of(source)
            if envelope and state.model is not None:
                del pending[node.id]
                self._backoffs.pop(node.id, None)
                on_arrival(node, state)
            elif is_cut_forever(cluster, *ends):
                self._cut_off.add((source.id, node.id))
                failed()
            elif is_cut(cluster, *ends) and not cluster.has_crashed(source.device):
                # Datagrams fail at once, so a long outage would take millions of attempts.
                first, longest = cluster.fabric.resend_limits
                self._backoffs[node.id] = min(max(first, 2 * self._backoffs[node.id]), longest)
                cluster.clock.timeout(self._backoffs[node.id]).callbacks.append(failed)
            else:  # the source has crashed, or random losses have used up the attempts
                failed()

        size = self._experiment.state_bytes((snapshot or Snapshot.of(source)).elements)
        pending[node.id] = transfer
        sent = self._experiment.transport.send(*ends, size, ended, kind='model', step=source.round)
        sent.callbacks += (ended,)

    def is_sending(self, node: NodeState, round_: int) -> bool:
        """Return whether the snapshot for round *round_* is being sent to *node*."""
        pending = self._roster.receiving_state.get(node.id)
        return pending is not None and pending[0] == round_

    def resume(self, node: NodeState, snapshot: Snapshot) -> None:
        """Restart a node from another node's snapshot, and resend the messages that it needs."""
        snapshot.restore(node)
        self._roster.rejoined_in[node.id] = node.round
        for inbox in self._wire.inboxes.values():
            inbox.stop_expecting(node.id, before=node.round)
        detector = self._wire.inboxes[node.id].context.detector
        if detector.is_needed:  # a timeout must not take the recovery for slowness, on either side
            detector.record_recovery(node)
        self._redelivery.reconnect(node)
        self._lifecycle.start(node)
        self._redelivery.resend_to(node)
        for id_ in [*self._retries]:
            retry = self._retries.pop(id_)
            if self._roster.receiving_state.get(id_) is NO_SOURCE:  # a crash removes the entry
                retry()


def same_group(member: int, nodes: Sequence[NodeState]) -> Sequence[NodeState]:
    """Return the nodes whose most recent collective included *member*.

    If there are none, return the nodes that used no explicit group, or else all nodes.
    """
    in_group = [node for node in nodes if member in node.last_group]
    return in_group or [node for node in nodes if not node.last_group] or nodes
