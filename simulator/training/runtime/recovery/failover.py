"""Crash recovery for parameter servers: fail over to a replica."""

from __future__ import annotations

from collections import defaultdict
from operator import attrgetter
from typing import Any

from bosphorus.simulator.diagnostics.errors import StalledError
from bosphorus.simulator.training.basics.options import Settings
from bosphorus.simulator.training.experiment import Experiment
from bosphorus.simulator.training.nodes.state import NodeState, Roster
from bosphorus.simulator.training.runtime.execution.lifecycle import Lifecycle
from bosphorus.simulator.training.runtime.recovery.snapshot import Snapshot


class Failover:
    """Replicates the state of each server and fails over to a replica after a crash.

    The state is sent to other servers after every update, and the newest copy is promoted.

    Attributes
    ----------
    servers : list of NodeState
        The servers that recover by failover.
    """

    def __init__(
        self, experiment: Experiment, settings: Settings, roster: Roster, lifecycle: Lifecycle
    ):
        self._experiment = experiment
        self._cluster = experiment.cluster
        self._settings = settings
        self._roster = roster
        self._lifecycle = lifecycle
        self._copies: defaultdict[int, dict[int, Snapshot]] = defaultdict(dict)  # device, server
        self.servers = [
            node
            for node in roster.nodes.values()
            if node.host == 'server' and node.keeps_model and node.returns == 'copy'
        ]
        for node in self.servers:
            for device in self._replica_devices(node):  # all nodes have the initial model
                self._copies[device][node.id] = Snapshot.of(node)

    def replicate(self, node: NodeState) -> None:
        """Send a server's state to its replicas in the background."""
        if node not in self.servers or self._experiment.scoreboard.ended:
            return
        snapshot = Snapshot.of(node)
        size = self._experiment.state_bytes(snapshot.elements)
        for device in self._replica_devices(node):
            if not self._cluster.has_crashed(device):
                self._experiment.transport.send(
                    node.device, device, size, (node.id, snapshot), 'replica', node.round, box=self
                )

    def put(self, envelope: Any) -> None:
        """Store a received copy of a server's state, unless a newer copy has already arrived."""
        server, snapshot = envelope.payload
        copies = self._copies[envelope.target]
        copies[server] = max(snapshot, copies.get(server, snapshot), key=attrgetter('round'))

    def drop_copies_on(self, device: int) -> None:
        """Discard the server replicas that were stored on a crashed device."""
        self._copies[device].clear()

    def crashed(self, node: NodeState) -> None:
        """Schedule the failover of a crashed server."""
        _, snapshot = self._newest_copy(node)
        node.model = snapshot.model  # used for evaluation until the failover
        detection = self._cluster.clock.timeout(self._settings.failover)
        detection.callbacks.append(lambda _: self._take_over(node))

    def restorable_rounds(self) -> list[int]:
        """Return the rounds from which a crashed server could continue."""
        return [
            snapshot.round
            for device, copies in self._copies.items()
            for server, snapshot in copies.items()
            if device != self._roster.nodes[server].device  # that copy would crash with it
        ]

    def _replica_devices(self, node: NodeState) -> list[int]:
        servers = self._experiment.servers
        index = servers.index(node.device)
        return (servers[index + 1 :] + servers[:index])[: self._settings.replicas]

    def _newest_copy(self, node: NodeState) -> tuple[int, Snapshot]:
        """Find the newest replica of a server's state and return ``(device, snapshot)``."""
        copies = [
            (device, held[node.id]) for device, held in self._copies.items() if node.id in held
        ]
        if not copies:
            remedy = ''
            if self._settings.traits.sharded:  # other algorithms may lack the option
                remedy = (
                    f' Set `replicas: {self._settings.replicas + 1}` and add enough servers '
                    'to hold the replicas.'
                )
            raise StalledError(
                f'Device {node.device} crashed while holding shard {node.number} of the '
                f'model, and no copy is left at {self._cluster.clock.now:.6g} s.{remedy}'
            )
        return max(copies, key=lambda copy: (copy[1].round, -copy[0]))

    def _take_over(self, node: NodeState) -> None:
        """Restore a crashed server from its newest replica, and restart the programs of all nodes.

        The server moves to the device that holds this replica.
        """
        node.device, snapshot = self._newest_copy(node)
        node.byzantine = self._experiment.adversary.by_device.get(node.device)
        snapshot.restore(node)
        live = [peer for peer in self._roster.nodes.values() if peer.is_running or peer.model]
        self._lifecycle.interrupt(live)
        if not self._cluster.is_asynchronous:  # otherwise the run's rounds go on
            for hook in self._experiment.scoreboard.hooks.rolled_back:
                for server in self.servers:
                    hook(server.round, server)
        for peer in live:
            self._lifecycle.start(peer)
