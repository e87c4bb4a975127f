"""The neighbor graph of the workers in each round."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import cached_property, lru_cache

import numpy as np

from bosphorus.simulator.registry import OVERLAYS
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.training.basics.options import Settings
from bosphorus.simulator.training.basics.overlays.capping import (
    cap_f,
    highest_f,
    honest_degrees,
    suits_any_peer,
)
from bosphorus.simulator.training.basics.overlays.edge_weights import warn_of_edge_weights
from bosphorus.simulator.training.basics.overlays.mixing import uses_weights
from bosphorus.simulator.training.basics.overlays.neighbors import (
    Neighborhood,
    first_round,
    neighborhood,
)
from bosphorus.simulator.training.basics.overlays.weight_checks import PeriodCheck
from bosphorus.simulator.training.basics.run_info import RunInfo
from bosphorus.simulator.training.basics.usage import Usage
from bosphorus.simulator.training.experiment import Experiment
from bosphorus.simulator.training.nodes.state import NodeState
from bosphorus.topologies.numbering import PEER_NAMES

MAX_PRECOMPUTED_ROUTES = 20_000
MAX_DRAWN_PEERS = 64


class Neighbors:
    """Looks up each worker's neighbors in the network topology or in an overlay graph."""

    def __init__(
        self, experiment: Experiment, settings: Settings, workers: tuple[int, ...], usage: Usage
    ):
        self._experiment = experiment
        self._settings = settings
        self._workers = workers
        self._usage = usage
        self._of_period = lru_cache(maxsize=4)(self._build)  # peers may be a few rounds apart
        self._ids_are_indices = workers == tuple(range(len(workers)))  # as in most topologies
        self.period_check: PeriodCheck | None = None
        overlay, traits = settings.overlay, settings.traits
        self._has_f = highest_f(traits.mixing) > 0
        if traits.protocol and overlay and overlay.is_custom and settings.redraw_every:
            self.period_check = PeriodCheck(
                experiment.info, traits.protocol, traits.mixing, settings.redraw_every
            )

    def graph(self, round_: int) -> Neighborhood:
        """Return the neighbor graph for round *round_* (1-based)."""
        period = self._settings.redraw_every
        return self._of_period((round_ - 1) // period if period else 0)

    def _build(self, period: int) -> Neighborhood:
        experiment = self._experiment
        overlay = self._settings.overlay
        weights = self._settings.traits.weights
        near = neighborhood(experiment.info, overlay, experiment.cluster.seeds, period, weights)
        if period and overlay and overlay.is_custom and uses_weights(self._settings.traits.mixing):
            warn_of_edge_weights(near, weights, overlay)
        if self.period_check:
            self.period_check.record(near, period)
        if weights == 'samples':
            near = replace(near, samples=[len(shard) for shard in experiment.learning.shards])
        return replace(near, is_redrawn=bool(self._settings.redraw_every))

    def targets(self, number: int, round_: int) -> Sequence[int]:
        """Return the ids of the workers that worker *number* sends to."""
        return self._ids(self.graph(round_).targets(number))

    def sources(self, number: int, round_: int) -> Sequence[int]:
        """Return the ids of the workers that send to worker *number*."""
        return self._ids(self.graph(round_).sources(number))

    def weights(self, node: NodeState) -> Mapping[int, float]:
        """Return a node's mixing weight for each of its neighbors.

        The remaining weight goes to the node's own vector.
        """
        weights = self.graph(node.round).weights(node.number, self._settings.traits.weights)
        if self._ids_are_indices:
            return weights
        return {self._workers[number]: weight for number, weight in weights.items()}

    def mixed_by(self, node: NodeState) -> set[int] | None:
        """Return the ids of *node* and its in-neighbors.

        Returns None for servers, and if the algorithm does not use neighbors.
        """
        if node.host != 'worker' or not self._usage.has('neighbors'):
            return None
        return {*self.sources(node.number, node.round), node.id}

    def mixing_rule(self, node: NodeState, received: int = 0) -> Choice:
        """Return the gossip rule of *node*, with `f` capped at what its neighborhood allows.

        A program may have *received* more models than the node has neighbors.
        """
        rule = self._settings.traits.mixing
        if not self._has_f or node.host != 'worker':
            return rule
        has_graph = self._settings.traits.protocol or 'neighbors' in self._usage.features
        if not has_graph or not suits_any_peer(rule, self._honest_sizes):
            return rule
        # Papers attach attackers as leaves to a graph that suits `f`, and those do not mix.
        if node.byzantine and cap_f(rule, min(self._honest_sizes)) == rule:
            return rule
        degree = len(self.graph(node.round).sources(node.number))
        return cap_f(rule, 1 + max(degree, received))

    @cached_property
    def _honest_sizes(self) -> set[int]:
        """The numbers of models that honest peers can mix in the first round."""
        degrees = honest_degrees(self._experiment.info, self.graph(1), self._settings.redraw_every)
        return {1 + degree for degree in degrees}

    def precompute_routes(self) -> None:
        """Compute the routes between all neighbors in advance, which is faster than on demand."""
        graph = self.graph(1)
        if sum(graph.degrees) > MAX_PRECOMPUTED_ROUTES:
            return
        peers = range(len(graph.degrees))
        pairs = [(peer, target) for peer in peers for target in graph.targets(peer)]
        ends = np.array(pairs, np.int64).reshape(-1, 2).T
        self._experiment.cluster.fabric.table.prepare(*np.array(self._experiment.workers)[ends])

    def record_graph(self) -> None:
        """Store the first round's graph in the manifest, if a report can draw it."""
        peers = range(len(self._workers))
        if 1 < len(peers) <= MAX_DRAWN_PEERS:
            self._experiment.notes['overlay'] = {
                'targets': [' '.join(map(str, self.graph(1).targets(peer))) for peer in peers],
                'attackers': sorted(self._experiment.info.byzantine_at),
                'is_redrawn': bool(self._settings.redraw_every),
            }

    def _ids(self, numbers: Sequence[int]) -> Sequence[int]:
        return numbers if self._ids_are_indices else [self._workers[number] for number in numbers]


def peer_names(info: RunInfo, training: Choice) -> Sequence[str]:
    """Return each peer's name in the user's graph, if an algorithm has one as its `overlay`."""
    overlay = training.options.get('overlay')
    if not isinstance(overlay, Choice) or overlay.catalogue is not OVERLAYS or overlay.is_custom:
        return ()
    if overlay.properties.is_complete:  # its graph is never built
        return ()
    return tuple(first_round(info, overlay).graph.graph.get(PEER_NAMES, ()))
