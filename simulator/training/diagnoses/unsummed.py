"""Warn of the time and traffic that a run loses because its vectors are not summed in transit."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

import numpy as np

from bosphorus.simulator.cluster.cluster import Cluster
from bosphorus.simulator.collectives.auto import AutoSchedule
from bosphorus.simulator.diagnostics.messages import Diagnostic
from bosphorus.simulator.learning.arrays import Integers
from bosphorus.simulator.training.basics.gpus.grouping import gpus_by_node
from bosphorus.simulator.training.basics.options import DEFAULTS, Settings
from bosphorus.simulator.training.basics.prediction.buckets import sums_tensors, timed_buckets
from bosphorus.simulator.training.diagnoses.compressed_traffic import MAX_GROWTH
from bosphorus.simulator.training.runtime.combine.exchanges import Exchange, Gathered
from bosphorus.simulator.training.runtime.messaging.pipelines import workers_by_machine
from bosphorus.simulator.training.runtime.runtime import Runtime

MIN_CARD_LOAD = 0.25  # fraction of the simulated time, in one direction
MAX_COMPUTE_LOAD = 0.8  # fraction of the simulated time
SUMMED_VECTORS = 2  # that leave a node in a bandwidth-optimal all-reduce
REMEDY = 'Set `cluster.worker_per_node: true` to make each node one worker.'


def unsummed_vectors(runtime: Runtime) -> Iterator[str]:
    """Yield a warning if `cluster.worker_per_node` would relieve a busy card, or restore sums."""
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
    growth = _traffic_growth(runtime)
    if not is_bottleneck or not any(_sends_per_gpu(runtime, gpus) for gpus in nodes[:2]):
        if growth:
            yield Diagnostic(f'{growth}{REMEDY}', 'ineffective_compression')
        return
    rule = runtime.settings.aggregation
    caveat = (
        f' With it, {rule.name} gets only {len(nodes)} vectors, so its `f` and the attackers count '
        'nodes, and you may need more nodes.'
    )
    yield Diagnostic(
        'Every GPU of a node sends its own vector over the network, and a network card is the '
        f'bottleneck: it transmits for {100 * card_load:.0f} % of the time. Real systems first sum '
        f'within each node. {growth}{REMEDY}' + ('' if rule.properties.is_mean else caveat),
        'unsummed_vectors',
    )


def slow_first_rounds(runtime: Runtime) -> Iterator[str]:
    """Yield a warning if the rounds before compression communicate unlike an uncompressed run."""
    settings, experiment = runtime.settings, runtime.experiment
    if not settings.start_compression_iter:
        return
    dense = vars(_without_compression(settings))
    lacks = ['sums within a node'] if _lost_sums(runtime) else []
    is_ddp = settings.buckets == 'auto' and runtime.usage.has('all_reduce')
    if is_ddp and sums_tensors(**dense) and not sums_tensors(**vars(settings)):
        buckets = timed_buckets(experiment.learning.model, experiment.scale.large, **dense)
        if len(buckets) > 1 and not runtime.buckets.are_several:
            lacks.append("DDP's buckets")
        if settings.algorithm == DEFAULTS.algorithm and gpus_by_node(experiment.cluster.graph):
            lacks.append("NCCL's choice of algorithm")
    if lacks:
        yield Diagnostic(
            f'The rounds before `start_compression_iter` lack {" and ".join(lacks)}, as the '
            'compressed rounds do, so their time can be too long. Take it from a run without '
            'compression.',
            'approximate_costs',
        )


def _without_compression(settings: Settings) -> Settings:
    return replace(settings, compression=[], compression_down=[])


def _lost_sums(runtime: Runtime) -> int:
    """Return how many more gradients per round reach the servers because of compression."""
    settings = runtime.settings
    if settings.sums_within_machines or not _without_compression(settings).sums_within_machines:
        return 0
    return sum(len(gpus) - 1 for gpus in workers_by_machine(runtime.experiment.cluster.graph))


def _traffic_growth(runtime: Runtime) -> str:
    """Return a sentence if the servers' lost sums outweigh the smaller packets, or else ''."""
    if not (lost := _lost_sums(runtime)):
        return ''
    ratios, workers = runtime.channel.ratios(), len(runtime.roster.workers)
    up, down = (1 / ratios.get(key, 1.0) for key in ('compression_ratio', 'compression_down_ratio'))
    growth = (up + down) / 2 * workers / (workers - lost)
    if growth <= MAX_GROWTH:
        return ''
    return (
        f"Compression raised the servers' traffic to {growth:.2g} times the uncompressed bytes, "
        'because only uncompressed vectors are summed and shared within a node. '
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
