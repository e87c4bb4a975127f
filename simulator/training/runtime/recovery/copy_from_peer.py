"""Crash recovery for algorithms without collectives: copy the state of a live peer."""

from __future__ import annotations

from bosphorus.simulator.diagnostics.errors import StalledError
from bosphorus.simulator.seeds import Seeds
from bosphorus.simulator.training.nodes.state import NodeState, Roster
from bosphorus.simulator.training.runtime.execution.rounds import Rounds
from bosphorus.simulator.training.runtime.neighbors import Neighbors
from bosphorus.simulator.training.runtime.recovery.snapshot import Snapshot
from bosphorus.simulator.training.runtime.recovery.transfer import StateTransfer


class CopyFromPeer:
    """Restores a restarted node from the state of a live node with the same role.

    The node continues in its peer's round. In-neighbors are preferred as the source, then the node
    in the earliest round. Ties are broken at random, because a copied model counts twice. No other
    node is interrupted.
    """

    def __init__(
        self,
        roster: Roster,
        neighbors: Neighbors,
        rounds: Rounds,
        transfer: StateTransfer,
        seeds: Seeds,
    ):
        self._roster = roster
        self._neighbors = neighbors
        self._rounds = rounds
        self._transfer = transfer
        self._seeds = seeds

    def recover(self, node: NodeState) -> None:
        """Choose a live peer and start sending its state to the restarted *node*."""
        in_neighbors = set(
            self._neighbors.sources(node.number, node.round) if node.host == 'worker' else ()
        )
        peers = [
            peer
            for peer in self._roster.nodes.values()
            if peer.role == node.role and peer.owns_model and peer.model is not None
        ]
        if not peers:
            raise StalledError('The model is lost, because all nodes that held it have crashed.')
        if not (peers := self._transfer.worth_trying(peers, node, self.recover)):
            return
        peers = [peer for peer in peers if peer.id in in_neighbors] or peers
        earliest = min(peer.round for peer in peers)
        peers = [peer for peer in peers if peer.round == earliest]
        rng = self._seeds.stream('recovery', node=node.id, life=node.life)
        source = peers[rng.integers(len(peers))]
        self._transfer.send(source, node, None, self._arrived, self.recover)

    def _arrived(self, node: NodeState, snapshot: Snapshot) -> None:
        # Messages from before its previous recovery are lost, so it cannot roll back further.
        earliest = self._roster.rejoined_in.get(node.id, 1)
        snapshot = snapshot._replace(round=max(snapshot.round, earliest))
        node.round = snapshot.round
        node.model = snapshot.model  # the next line may end a round with this model alone
        self._rounds.rejoin(node, repeats_rounds=False)
        self._transfer.resume(node, snapshot)
