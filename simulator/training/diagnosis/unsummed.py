"""Warn if a network card is the bottleneck because the GPUs of a node do not sum first."""

from __future__ import annotations

from collections.abc import Iterator

import numpy as np

from simulator.cluster.cluster import Cluster
from simulator.collectives.auto import AutoSchedule
from simulator.diagnostics.messages import Diagnostic
from simulator.learning.arrays import Integers
from simulator.training.machines.grouping import gpus_by_node
from simulator.training.runtime.combine.exchanges import Exchange, Gathered
from simulator.training.runtime.runtime import Runtime

MIN_CARD_LOAD = 0.25  # fraction of the simulated time, in one direction
MAX_COMPUTE_LOAD = 0.8  # fraction of the simulated time
SUMMED_VECTORS = 2  # that leave a node in a bandwidth-optimal all-reduce


def unsummed_vectors(runtime: Runtime) -> Iterator[str]:
    """Yield a warning if `cluster.worker_per_node` would relieve a card that limits the run."""
    experiment, cluster = runtime.experiment, runtime.experiment.cluster
    if experiment.deployment or experiment.node_grouping or runtime.settings.sums_within_machines:
        return
    nodes = gpus_by_node(cluster.graph)
    if not nodes or len(nodes[0]) == 1 or not (elapsed := cluster.clock.now):
        return
    compute_load = cluster.fabric.devices['busy'][experiment.workers].max() / elapsed
    seconds = cluster.fabric.links['bytes'] / cluster.network.bandwidth
    card_load = seconds[_card_links(cluster)].max(initial=0.0) / elapsed
    is_bottleneck = card_load >= MIN_CARD_LOAD and compute_load <= MAX_COMPUTE_LOAD
    if not is_bottleneck or not any(_sends_per_gpu(runtime, gpus) for gpus in nodes[:2]):
        return
    rule = runtime.settings.aggregation
    caveat = (
        f' With it, {rule.name} gets only {len(nodes)} vectors, so its `f` and the attackers count '
        'nodes, and you may need more nodes.'
    )
    yield Diagnostic(
        'Every GPU of a node sends its own vector over the network, and a network card is the '
        f'bottleneck: it transmits for {100 * card_load:.0f} % of the time. Real systems first sum '
        'within each node. Set `cluster.worker_per_node: true` to make each node one worker.'
        + ('' if rule.properties.is_mean else caveat),
        'unsummed_vectors',
    )


def _card_links(cluster: Cluster) -> Integers:
    """Return the links that connect a GPU node or a server to the network."""
    network = cluster.network
    edges = np.arange(len(network.source)) // 2
    is_inside, is_limit = (
        np.isin(edges, [edge for edge, data in network.attributes.items() if data.get(name)])
        for name in ('intra_node', 'tcp_limit')
    )
    ports = np.union1d(np.arange(network.hosts), network.source[is_inside])
    is_card = np.isin(network.source, ports) | np.isin(network.target, ports)
    return np.flatnonzero((is_card & ~is_inside) | is_limit)


def _sends_per_gpu(runtime: Runtime, gpus: list[int]) -> bool:
    """Return whether the vectors of a node's *gpus* leave it separately."""
    if exchanges := list(runtime.collectives.exchanges):
        return any(_exchanges_per_gpu(exchange, gpus) for exchange in exchanges)
    routes = runtime.experiment.cluster.fabric.table.used()
    return bool(np.isin(gpus, routes['source'][~np.isin(routes['target'], gpus)]).all())


def _exchanges_per_gpu(exchange: Exchange, gpus: list[int]) -> bool:
    is_inside, schedule = np.isin(exchange.members, gpus), exchange.schedule
    if is_inside.all() or not is_inside.any() or isinstance(schedule, AutoSchedule):
        return False
    if isinstance(exchange, Gathered):
        return True
    if exchange.context.settings.algorithm.properties.levels:
        return False
    leaves = is_inside[schedule.source] & ~is_inside[schedule.target]
    all_send = np.isin(np.flatnonzero(is_inside), schedule.source[leaves]).all()
    return bool(all_send and schedule.count[leaves].sum() > SUMMED_VECTORS * schedule.chunks)
