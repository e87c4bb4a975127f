"""Check `cluster.transport`, and warn if the default transport is far faster than TCP."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Any

import numpy as np

from simulator.catalogue import Choice, Violation
from simulator.cluster.tcp import FAR_LATENCY, MAX_SLOWDOWN, TcpModel
from simulator.learning.arrays import Integers
from simulator.notices import warn
from simulator.registry import CollectiveProperties
from simulator.scenario.schema import Cluster, Scenario
from simulator.training import RunInfo
from simulator.training.collective_plan import Collective
from simulator.training.plans.deployment import Deployment
from simulator.training.run_info import nodes_with
from simulator.training.scale import ELEMENT
from simulator.training.tcp_time import Traffic, tcp_slowdown

__all__ = [
    'check_transport',
    'estimate_slowdown',
    'has_long_routes',
    'plan_slowdown',
    'warn_of_ideal_transport',
    'warn_of_tcp_limitations',
]

MAX_PACKET_LOSS = 0.03  # per link; beyond it, timeouts dominate, which the model leaves out
MAX_SAMPLED_PAIRS = 256  # of neighboring workers


def check_transport(cluster: Cluster) -> Iterator[Violation]:
    """Reject the settings that only TCP uses, unless the transport is TCP."""
    if cluster.tcp is not None:
        return
    links: dict[tuple[str, ...], Any] = {('link',): cluster.link}
    links |= {('overrides', 'links', name): link for name, link in cluster.overrides.links.items()}
    for place, link in links.items():
        if link.packet_loss:
            message = (
                'Packet loss slows down TCP, but the transport is ideal. Set `cluster.transport: '
                'tcp`, or use `message_loss` to lose whole messages.'
            )
            yield Violation(('cluster', *place, 'packet_loss'), message, at_key=True)
    for name, device in cluster.overrides.devices.items():
        if device.transport is not None:
            message = 'This overrides TCP settings, so it requires `cluster.transport: tcp`.'
            place = ('cluster', 'overrides', 'devices', name, 'transport')
            yield Violation(place, message, at_key=True)


def warn_of_tcp_limitations(info: RunInfo) -> None:
    """Warn of settings that the TCP model follows only in part."""
    if info.network is None or (tcp := info.network.tcp) is None:
        return
    _warn_of_heavy_loss(tcp)
    if info.deployment is not None:
        _warn_of_plan_limitations(info.deployment, tcp)


def _warn_of_plan_limitations(deployment: Deployment, tcp: TcpModel) -> None:
    """Warn of TCP settings that are lost when GPUs are merged, or when one step stands for all."""
    gpus = tcp.hosts[: deployment.workers * deployment.plan.gpus].copy()
    gpus['shards'] = 1
    by_worker = gpus.reshape(deployment.workers, -1)
    if deployment.workers > 1 and (by_worker != by_worker[:, :1]).any():
        warn(
            'The GPUs of a worker have different TCP settings, but traffic between workers uses '
            "those of the worker's first GPU. Give all GPUs of a worker the same settings.",
            kind='approximate_costs',
        )
    keeps_state = not gpus['restarts'].all() or gpus['samples_losses'].any()
    if keeps_state and _spans_long_links(deployment):
        warn(
            'Within a worker of a parallel plan, every step starts on new TCP connections and has '
            'the same packet losses for every seed. With BBR or `restart_after_idle: false`, real '
            'steps skip slow start and are faster.',
            kind='approximate_costs',
        )


def _spans_long_links(deployment: Deployment) -> bool:
    """Return whether the traffic within a worker uses links with a long latency."""
    latency = deployment.network.latency[deployment.layout(0).links()]
    return bool(latency.max(initial=0.0) >= FAR_LATENCY / 2)


def _warn_of_heavy_loss(tcp: TcpModel) -> None:
    """Warn if the packet loss is far beyond the measurements that the TCP model was tested on."""
    if (loss := tcp.packet_loss.max(initial=0.0)) > MAX_PACKET_LOSS:
        warn(
            f'A link loses {100 * loss:.3g}% of its packets, but the TCP model was tested up to '
            '1%. It leaves out retransmission timeouts, so real transfers are slower.',
            kind='approximate_costs',
        )


def warn_of_ideal_transport(factor: float) -> bool:
    """Warn if TCP would be *factor* times slower and that is too much. Return whether it is."""
    if factor <= MAX_SLOWDOWN:
        return False
    shown = f'{factor:,.0f}' if factor >= 10 else f'{factor:.1f}'
    warn(
        f'With one TCP stream per pair of hosts, the traffic on routes of {1e3 * FAR_LATENCY:g} ms '
        f'or more would take about {shown} times as long. Set `cluster.transport: tcp` to '
        'simulate that, or `cluster.transport: ideal` to keep the full link rate.',
        kind='ideal_transport',
    )
    return True


def has_long_routes(info: RunInfo) -> bool:
    """Return whether a route may be long enough for the comparison with TCP."""
    if info.network is None:
        return False
    # A route has each link at most once, and few routes have more than this many.
    longest = np.sort(info.network.latency[::2].clip(min=info.network.latency[1::2]))[-64:]
    return bool(longest.sum() >= FAR_LATENCY)


def estimate_slowdown(scenario: Scenario, info: RunInfo, figures: Mapping[str, float]) -> float:
    """Estimate before a run how many times slower TCP would make its traffic on long routes.

    *figures* are the run's closed-form predictions. The result is 1 if the traffic is unknown.
    """
    if scenario.cluster.transport is not None or not has_long_routes(info):
        return 1.0
    return max(tcp_slowdown(info, _typical_traffic(scenario, info, figures)), plan_slowdown(info))


def plan_slowdown(info: RunInfo) -> float:
    """Return how many times longer TCP would make the step of a plan that spans long links."""
    deployment = info.deployment
    if deployment is None or not has_long_routes(info) or not _spans_long_links(deployment):
        return 1.0
    network = deployment.network
    with_tcp = deployment.simulate(0, network=replace(network, tcp=TcpModel.of(network)))
    return with_tcp.seconds / deployment.simulate(0).seconds


def _typical_traffic(
    scenario: Scenario, info: RunInfo, figures: Mapping[str, float]
) -> list[Traffic]:
    """Return the transfers of one round, or an empty list if their sizes are unknown."""
    training = scenario.training
    options = {} if training.is_custom else training.options
    size = options.get('bytes') or _vector_bytes(info, options)
    algorithm: Any = options.get('algorithm')
    is_collective = isinstance(algorithm, Choice) and isinstance(
        algorithm.properties, CollectiveProperties
    )
    if isinstance(size, float) and is_collective and info.workers > 1:
        return Collective.of(info, algorithm, size).traffic(size, options.get('repeat', 1))
    if figures.get('messages') and figures.get('bytes'):
        size = figures['bytes'] / figures['messages']
    if not isinstance(size, float) or info.graph is None:
        return []
    workers = np.array(info.hosts)
    if servers := nodes_with(info.graph, 'server'):
        source, target = workers, np.resize(servers, len(workers))
    elif len(workers) > 1:
        source, target = _neighbors(info, workers)
    else:
        return []
    return [Traffic(1, source, target, np.full(len(source), size))]


def _neighbors(info: RunInfo, workers: Integers) -> tuple[Integers, Integers]:
    """Return some pairs of workers that share a link or, if none do, that are consecutive."""
    network = info.routes.network
    is_direct = np.isin(network.source, workers) & np.isin(network.target, workers)
    source, target = workers, np.roll(workers, -1)
    if is_direct.any():
        source, target = network.source[is_direct], network.target[is_direct]
    stride = -(-len(source) // MAX_SAMPLED_PAIRS)
    return source[::stride], target[::stride]


def _vector_bytes(info: RunInfo, options: Mapping[str, Any]) -> float | None:
    """Return the size of the vectors that an algorithm exchanges, or None if it is unknown."""
    if info.parameters is None or 'compression' not in options or options['compression']:
        return None
    pieces = options.get('fragments') or 1
    return float(info.parameters * ELEMENT * info.scale.bytes / pieces)
