"""Timing attacks: delaying messages, withholding them, and flooding the network."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import partial
from typing import Any

import numpy as np

from bosphorus.simulator.cluster.transport import Envelope
from bosphorus.simulator.diagnostics.errors import ScenarioError, StalledError
from bosphorus.simulator.robust.attacks import HONEST
from bosphorus.simulator.training.basics.work import Steps, Work
from bosphorus.simulator.training.experiment import Experiment
from bosphorus.simulator.training.nodes.messages import Message
from bosphorus.simulator.training.nodes.state import NodeState
from bosphorus.simulator.training.runtime.messaging.wire import Wire

MARGIN = 1e-6  # seconds before the deadline at which a delayed message arrives


class TimingAttacks:
    """Applies delay, withholding and flooding attacks to the messages of Byzantine nodes.

    Attributes
    ----------
    silent_devices : set of int
        The devices that have withheld a message.
    """

    def __init__(self, experiment: Experiment, nodes: Mapping[int, NodeState], wire: Wire):
        self._experiment = experiment
        self._nodes = nodes
        self._wire = wire
        self._silence_rng = experiment.cluster.seeds.stream('silence')
        self.silent_devices: set[int] = set()
        self._silent_senders: dict[int, set[int]] = {}  # by receiver
        self._held: dict[int, list[tuple[NodeState, Callable[[], None]]]] = {}  # by receiver
        self._recalls = 0

    def recall_all(self) -> None:
        """Discard all delayed messages, because the programs that sent them start again."""
        self._recalls += 1
        self._held.clear()

    def send(self, node: NodeState, target: NodeState, message: Message, size: float) -> Envelope:
        """Send a Byzantine node's message, applying the node's active timing attacks.

        Returns the arrival event, which never fires unless the message is sent immediately.
        """
        timing = node.timing()
        if timing is HONEST and node.is_running:
            return self._wire.carry(node, target, message, size)
        clock = self._experiment.clock
        inbox = self._wire.inboxes[target.id]
        route = node.device, target.device
        event = Envelope(*route, size, message, clock.now, inbox, (inbox.put,))
        if timing.silence and self._silence_rng.random() < timing.silence:
            self.silent_devices.add(node.device)
            self._silent_senders.setdefault(target.id, set()).add(node.id)
            return event
        life = node.life
        recalls = self._recalls

        def release(_: Any = None) -> None:
            nonlocal event
            has_crashed = node.life != life or not node.is_running
            is_canceled = event.callbacks is None
            if not (has_crashed or is_canceled) and self._recalls == recalls:
                event.sent = -np.inf  # it has left the program, which can no longer cancel it
                event = self._wire.carry(node, target, message, size)
                self._flood(node, target, size, message.round)

        if not timing.delays:
            release()
        elif timing.delay is not None:
            clock.timeout(timing.delay).callbacks.append(release)
        elif inbox.deadline > clock.now:
            slack = inbox.deadline - clock.now - self._travel_seconds(node, target, size) - MARGIN
            clock.timeout(max(0.0, slack)).callbacks.append(release)
        else:
            self._held.setdefault(target.id, []).append((node, release))
            inbox.on_waiting = partial(self._release_if_awaited, target)
            self._release_if_awaited(target)
        return event

    def _travel_seconds(self, node: NodeState, target: NodeState, size: float) -> float:
        route = map(np.atleast_1d, (node.device, target.device, size))
        latency, transfer = self._experiment.info.travel(*route)
        trips = 2 if self._wire.awaits_notices else 1
        return float(trips * latency[0] + transfer[0])

    def join_collective(self, node: NodeState, steps: Steps) -> Steps:
        """Run a collective on a Byzantine node after applying its delay and flooding attacks."""
        timing = node.timing()
        party = node.byzantine
        if party is not None and (timing.silence or party.machines is not None):
            cause = 'withhold' if timing.silence else '`devices`'
            raise ScenarioError(
                f'adversary.{party.role}: {cause} cannot be used with collectives, which '
                'require all members to take part and to run on separate devices. Remove '
                f'{cause}, or use an algorithm without collectives.'
            )
        if timing.copies:
            members = node.members
            successor = self._nodes[members[(members.index(node.id) + 1) % len(members)]]
            size = self._experiment.wire_bytes(len(node.initial)) / len(members)
            self._flood(node, successor, size, node.round)
        if timing.delay is not None:
            delay = Work('sleep')
            node.clock.timeout(timing.delay).callbacks.append(delay.end)
            yield delay
        return (yield from steps)

    def require_senders(
        self, node: NodeState, count: int, option: str, received: Iterable[int], workers: int
    ) -> None:
        """Raise `StalledError` if fewer than *count* of the *workers* can still reach *node*.

        The other workers keep sending, so the run never deadlocks. A worker whose message was
        withheld waits for a reply forever, unless a crash restarts it.
        """
        if self._experiment.cluster.crashable:
            return
        senders = workers - len(self._silent_senders.get(node.id, set()).difference(received))
        if senders < count:
            raise StalledError(
                f'The simulation stalled at {node.clock.now:.6g} s: Byzantine workers withhold '
                f'their messages, so at most {senders} workers can fill `{option}: {count}`. '
                f'Reduce `{option}`.'
            )

    def diagnosis(self) -> Iterator[str]:
        """Describe the delay attacks that may have stalled the run."""
        if delaying := {node.device for held in self._held.values() for node, _ in held}:
            yield (
                f'Byzantine devices ({", ".join(map(str, sorted(delaying)))}) delay messages '
                'indefinitely, because their receivers have no deadline (specify the delay, '
                'for example `by: 100 ms`)'
            )

    def _flood(self, node: NodeState, target: NodeState, size: float, round_: int) -> None:
        """Flood *target* with junk messages, which use bandwidth but are never read."""
        timing = node.timing()
        send = self._experiment.transport.send
        size = timing.bytes or size
        for _ in range(timing.copies if node.device != target.device else 0):
            # Each has its own connection, or the whole flood would get one flow's bandwidth.
            send(node.device, target.device, size, kind='flood', step=round_, in_order=False)

    def _release_if_awaited(self, target: NodeState) -> None:
        """Release the delayed messages for *target* if they would complete its quorum."""
        held = self._held.get(target.id)
        inbox = self._wire.inboxes[target.id]
        if held and inbox.would_be_satisfied_by({node.id for node, _ in held}):
            del self._held[target.id]
            inbox.on_waiting = None
            for _, release in held:
                release()
