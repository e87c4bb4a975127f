"""State what a run assumes about its network."""

from __future__ import annotations

from collections.abc import MutableMapping
from typing import Any

import networkx as nx
import numpy as np

from bosphorus.simulator.cluster.engine.tcp_summary import has_large_exchanges, has_two_way_queues
from bosphorus.simulator.cluster.networking.network import Network
from bosphorus.simulator.results.measures import EXCHANGE_ERROR, TWO_WAY_ERROR
from bosphorus.simulator.training import Experiment
from bosphorus.topologies.boxes import network_cards

ASSUMES_RDMA = 'The times assume RDMA between GPU nodes, such as InfiniBand or RoCE.'


def network_assumptions(graph: nx.Graph[int], network: Network) -> list[str]:
    """Return sentences on the transport and the total bandwidth of GPU nodes.

    The list is empty unless the cluster has GPU nodes that use a network.
    """
    nodes = len(network.machines)
    if 'nics_per_node' not in graph.graph:
        sites = len({graph.nodes[host].get('group') for host in range(network.hosts)})
        has_wan = any(data.get('wide_area') for data in network.attributes.values())
        return [ASSUMES_RDMA] if nodes > (sites if has_wan else 1) else []
    if len(network_cards(graph)) < 2:
        return []
    nics, totals = graph.graph['nics_per_node'], node_bandwidths(graph, network)
    cards = f'{nics} network cards' if nics > 1 else 'one network card'
    rates = ' to '.join(dict.fromkeys(map(format_gbps, (totals.min(), totals.max()))))
    bandwidth = f'Each GPU node has {cards}, with {rates} in total'
    if efficiency := network.measured_efficiency:
        bandwidth += (
            f', of which it achieves {100 * efficiency:.0f} % according to `cluster.device`'
        )
    limit = tcp_limit(network)
    if limit is None:
        return [f'{ASSUMES_RDMA} For TCP, set `cluster.transport: tcp`.', f'{bandwidth}.']
    if limit < totals.max():
        return [f'{bandwidth}, of which TCP achieves {format_gbps(limit)} (`tcp_bandwidth`).']
    return [f'{bandwidth}.']


def note_network_assumptions(summary: MutableMapping[str, Any], experiment: Experiment) -> None:
    """Append the `network_assumptions` of a run to the sentences on its expected error."""
    cluster = experiment.cluster
    if cluster.fabric.links['bytes'].any() or experiment.deployment is not None:
        grouping = experiment.deployment or experiment.node_grouping
        network = grouping.network if grouping else cluster.network
        sentences = network_assumptions(cluster.graph, network)
        sentences += experiment.messaging_check.margins()
        if is_two_way := has_two_way_queues(cluster.fabric, experiment.workers):
            sentences.append(TWO_WAY_ERROR)
        if factors := experiment.messaging_check.time_factors(
            experiment.scoreboard.rounds, has_two_way_queues=is_two_way
        ):
            summary['time_factors'] = factors
        is_nccl = experiment.messaging_check.has_only_nccl  # which has measurements of its own
        if not is_nccl and has_large_exchanges(cluster.fabric, experiment.workers):
            sentences.append(EXCHANGE_ERROR)
        sentences += dict.fromkeys(text for margins in cluster.margins for text in margins())
        if sentences:
            details = summary.get('parallelism') or summary.get('collective') or summary
            details['margins'] = [*details.get('margins', ()), *sentences]
        limit = tcp_limit(network)
        if limit is not None and limit < node_bandwidths(cluster.graph, network).max():
            summary['tcp_node_limit'] = limit


def tcp_limit(network: Network) -> float | None:
    """Return the bytes per second to which TCP limits a GPU node, or None without a limit."""
    edges = (edge for edge, data in network.attributes.items() if data.get('tcp_limit'))
    return next((float(network.bandwidth[2 * edge]) for edge in edges), None)


def node_bandwidths(graph: nx.Graph[int], network: Network) -> np.ndarray:
    """Return the nominal bytes per second that all cards of each full GPU node can receive."""
    ends = zip(network.source.tolist(), network.target.tolist(), strict=True)
    efficiency = network.measured_efficiency
    nominal = np.round(network.bandwidth / efficiency) if efficiency else network.bandwidth
    rates = dict(zip(ends, nominal.tolist(), strict=True))
    cards = network_cards(graph)
    nodes = [cards[node] for node in range(len(network.machines))]
    full = [edges for edges in nodes if len(edges) == len(nodes[0])]
    return np.array([sum(rates[switch, port] for port, switch in edges) for edges in full])


def format_gbps(bytes_per_second: float) -> str:
    """Format a bandwidth in Gb/s."""
    return f'{8e-9 * bytes_per_second:,.4g} Gb/s'
