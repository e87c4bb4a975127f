"""Assign the clients of hierarchical FedAvg to edge servers."""

from __future__ import annotations

import numpy as np

from bosphorus.simulator.learning.arrays import Floats, Integers
from bosphorus.simulator.training.basics.run_info import RunInfo, nodes_with
from bosphorus.simulator.training.measurement.scores.evaluation import spread_evenly
from bosphorus.simulator.training.runtime import cut

MAX_CLIENTS = 64  # whose routes decide whether consecutive blocks will do
TOLERANCE = 1.5  # ratio of the blocks' mean latency to that of the nearest edge servers


def assign_clients(info: RunInfo) -> list[Integers]:
    """Return the indices of each edge server's clients, in groups of nearly equal size.

    The groups are consecutive blocks, unless other edge servers are clearly nearer. Blocks keep
    the groups independent of small differences in latency.
    """
    numbers = np.arange(info.workers)
    blocks: list[Integers] = [numbers[part] for part in cut(info.workers, max(1, info.servers - 1))]
    if len(blocks) < 2 or info.graph is None:
        return blocks
    edges = np.array(nodes_with(info.graph, 'server')[1:])  # the first server is the cloud
    edge_of = np.repeat(np.arange(len(blocks)), [*map(len, blocks)])
    sample = np.asarray(spread_evenly(info.workers, MAX_CLIENTS))
    if _nearer_edges(_latencies(info, sample, edges), edge_of[sample]) is None:
        return blocks
    nearer = _nearer_edges(_latencies(info, numbers, edges), edge_of)
    return blocks if nearer is None else [numbers[nearer == edge] for edge in range(len(edges))]


def _latencies(info: RunInfo, clients: Integers, edges: Integers) -> Floats:
    """Return the latency from each client (row) to each edge server (column)."""
    sources = np.repeat(np.array(info.hosts)[clients], len(edges))
    latencies, _ = info.travel(sources, np.tile(edges, len(clients)), np.ones(len(sources)))
    return np.reshape(latencies, (len(clients), len(edges)))


def _nearer_edges(latencies: Floats, edge_of: Integers) -> Integers | None:
    """Return an assignment with the group sizes of *edge_of*, if it is clearly faster.

    Clients that lose the most with their second choice choose first.
    """
    places = np.bincount(edge_of, minlength=latencies.shape[1])
    first, second = np.sort(latencies)[:, :2].T
    nearer = np.empty_like(edge_of)
    for client in np.argsort(first - second, kind='stable'):
        nearer[client] = np.where(places > 0, latencies[client], np.inf).argmin()
        places[nearer[client]] -= 1
    rows = np.arange(len(edge_of))
    is_faster = latencies[rows, edge_of].sum() > TOLERANCE * latencies[rows, nearer].sum()
    return nearer if is_faster else None
