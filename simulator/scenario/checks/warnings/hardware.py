"""Warn if a run does not use the hardware that the scenario describes."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import replace
from math import floor
from typing import Any

import networkx as nx
import numpy as np
from pydantic import BaseModel

from bosphorus.simulator.assembly.cluster import device_profile_of, links_between_machines
from bosphorus.simulator.cluster.devices.link_rates import measured_tcp_latency
from bosphorus.simulator.cluster.devices.presets import PCIE_PRESETS
from bosphorus.simulator.cluster.networking.network import Network, find_machines
from bosphorus.simulator.cluster.selectors import nodes_named
from bosphorus.simulator.collectives.pipelined import link_efficiencies
from bosphorus.simulator.diagnostics.messages import Diagnostic, no_effect
from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.keys.schema import Cluster, Link, Scenario
from bosphorus.simulator.registry import CollectiveProperties
from bosphorus.simulator.scenario.checks.warnings.gpu_network import gpu_network_warnings
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.training import Experiment, RunInfo
from bosphorus.simulator.training.basics.gpus.deployment import Deployment
from bosphorus.simulator.training.basics.run_info import nodes_with
from bosphorus.simulator.units import Seconds, parse_quantity
from bosphorus.topologies.boxes import PCIE_EFFICIENCY, RDMA_LATENCY

MAX_OVERLAP_GAIN = 0.1  # fraction of the step time
MAX_RATE_GAIN = 0.1  # fraction of the simulated time
MAX_FSDP_LEAD = 0.02  # fraction of the step time of a plan that sends fewer bytes


def hardware_warnings(cluster: Cluster, info: RunInfo) -> Iterator[str]:
    """Yield a warning for each hardware setting that misses the links it was probably meant for."""
    if info.graph is None:
        return
    yield from _server_links_only(cluster, info.graph)
    if info.network is not None:
        yield from _machines_without_switch(info.network)
    if info.deployment is not None:
        yield from _missing_overlap(info.deployment)
    if cluster.topology.properties.has_nvlink:
        yield from _unused_links(cluster, info.graph)
        yield from _nvlink_of_overrides(cluster, info)
        yield from gpu_network_warnings(cluster, info)


def _machines_without_switch(network: Network) -> Iterator[str]:
    """Yield a warning if an ``intra_node`` edge joins two hosts, and so defines no machine."""
    for end, hosts in network.machines.items():
        if end < network.hosts:
            yield Diagnostic(
                f'An `intra_node` edge joins the devices {hosts[0]} and {end}. A machine is '
                'identified by its switch, so failures and collectives can group the wrong '
                'devices. Give each machine a switch, and mark only the edges to it.',
                'assumption_violated',
            )
            return


def _missing_overlap(deployment: Deployment) -> Iterator[str]:
    """Yield a warning if the device's fitted overlap hides much less traffic than buckets would.

    A smaller difference also counts if it lets ZeRO 3 win, which sends more bytes.
    """
    from bosphorus.simulator.training.basics.gpus.data_overlap import has_ideal_overlap
    from bosphorus.simulator.training.plans.search import lower_bound

    plan = deployment.plan
    is_decided = plan.ddp_buckets is not None or has_ideal_overlap(plan, deployment.profile)
    if is_decided or plan.zero > 1 or plan.replicas == 1:
        return
    fitted, bucketed, sharded = (
        lower_bound(deployment, variant, deployment.layout(0))
        for variant in (plan, replace(plan, ddp_buckets=True), replace(plan, zero=3))
    )
    gain = 1 - bucketed / fitted
    loses_to_fsdp = bucketed < sharded < (1 - MAX_FSDP_LEAD) * fitted
    if gain > MAX_OVERLAP_GAIN or loses_to_fsdp:
        ranking = ', and would beat `zero: 3`' if loses_to_fsdp else ''
        yield Diagnostic(
            'This plan overlaps its gradient reduction only as much as was fitted to the '
            f"device. With PyTorch's gradient buckets, a step would be about {100 * gain:.0f} % "
            f'shorter{ranking}. Set `parallelism.ddp_buckets` to `true` to use them, or to `false` '
            'to use only the fitted overlap.',
            'approximate_costs',
        )


def selected_collectives(options: Mapping[str, Any]) -> Iterator[CollectiveProperties]:
    """Yield the properties of each collective that an option selects, at any nesting depth."""
    for value in options.values():
        if isinstance(value, Choice):
            if isinstance(value.properties, CollectiveProperties):
                yield value.properties
        elif isinstance(value, BaseModel):
            yield from selected_collectives(dict(value))


def warn_of_nominal_rates(scenario: Scenario, experiment: Experiment) -> None:
    """Warn if a profile's network efficiency would slow a run whose links do not have it.

    GPU nodes have it over RDMA. Over TCP and on other topologies, only `auto` applies it.
    """
    info, training, cluster = experiment.info, scenario.training, scenario.cluster
    profile, network = device_profile_of(cluster), experiment.cluster.network
    # A preset describes RDMA between GPU nodes, and says nothing about other networks.
    if profile is None or cluster.device.preset or info.deployment is not None:
        return
    collectives = [*selected_collectives(training.options)]
    uses_auto = any(collective.simulated_as_flows for collective in collectives)
    if not collectives or uses_auto or 'bus_bandwidth' in training.properties.metrics:
        return  # a benchmark states this in its margins
    scale = cluster.scale.bandwidth if cluster.scale else 1.0
    is_nominal = links_between_machines(network) & (link_efficiencies(network, profile) < scale)
    seconds = experiment.cluster.fabric.links['bytes'] / network.bandwidth
    efficiency = profile.network_efficiency
    gained = seconds[is_nominal].max(initial=0.0) * (1 / efficiency - 1)
    if gained > MAX_RATE_GAIN * (elapsed := experiment.clock.now):
        warn(
            f'The network ran at its nominal rate, but NCCL on {profile.name} reaches '
            f'{100 * efficiency:.0f} % of it. This run would take up to '
            f'{100 * gained / elapsed:.0f} % longer. To use the measured rate, set '
            f'`cluster.scale.bandwidth: {floor(1000 * efficiency) / 1000:g}`.',
            kind='approximate_costs',
        )


def _is_set(cluster: Cluster, key: str) -> bool:
    """Return whether a key of `cluster.link` differs from its default and from the topology's."""
    defaults = [Link.model_fields[key].default]
    if key == 'latency' and cluster.topology.properties.has_nvlink:
        defaults.append(parse_quantity(RDMA_LATENCY, Seconds))
        defaults.append(measured_tcp_latency(cluster.device.device_profile()))
    return getattr(cluster.link, key) not in defaults


def _server_links_only(cluster: Cluster, graph: nx.Graph[int]) -> Iterator[str]:
    """Yield a warning if the topology leaves only the servers' links to `cluster.link`."""
    topology, servers = cluster.topology, set(nodes_with(graph, 'server'))
    for key in ('bandwidth', 'latency'):
        if not _is_set(cluster, key):
            continue
        edges = [ends for *ends, data in graph.edges.data() if key not in data]
        if edges and all(servers.intersection(ends) for ends in edges) and _sets(graph, key):
            yield no_effect(
                f'`cluster.link.{key}` applies only to the links of the servers because the '
                f'topology {topology.name} sets the {key} of every worker. For the workers, use '
                f'{link_options(cluster, key)}. For a server, use `cluster.overrides.links`.',
                f'cluster.link.{key}',
            )


def _sets(graph: nx.Graph[int], key: str) -> bool:
    """Return whether the topology sets *key* on every link of a worker."""
    return all(key in data for *_, data in graph.edges(nodes_with(graph, 'worker'), data=True))


def link_options(cluster: Cluster, key: str) -> str:
    """Return the settings that change the workers' *key* where the topology sets it."""
    topology = cluster.topology
    options = topology.properties.bandwidth_options if key == 'bandwidth' else ()
    paths = [f'`cluster.topology.{topology.name}.{option}`' for option in options]
    return ' and '.join(paths) or '`cluster.overrides.links`'


def _unused_links(cluster: Cluster, graph: nx.Graph[int]) -> Iterator[str]:
    """Yield a warning for the settings of a network that one GPU node does not use."""
    switches = find_machines(graph.edges.data()).keys()
    servers = nodes_with(graph, 'server')
    if len(switches) != 1 or any(switches.isdisjoint(graph[server]) for server in servers):
        return
    keys = ('bandwidth', 'upload', 'latency', 'message_loss', 'packet_loss')
    unused = [f'cluster.link.{key}' for key in keys if _is_set(cluster, key)]
    paths = [f'`{key}`' for key in unused]
    if paths:
        verb = 'has' if len(paths) == 1 else 'have'
        yield no_effect(
            f'{" and ".join(paths)} {verb} no effect because all GPUs are in one node. Its links '
            f'are set by `intra_node_bandwidth` and `intra_node_latency` of '
            f'{cluster.topology.name}.',
            *unused,
        )


def _nvlink_of_overrides(cluster: Cluster, info: RunInfo) -> Iterator[str]:
    """Yield a warning for each overriding preset whose GPUs keep the NVLink of the others."""
    network, default = info.network, cluster.topology.options.get('intra_node_bandwidth')
    if network is None:
        return
    links = network.machine_links
    for name, override in cluster.overrides.devices.items():
        profile = override.device_profile()
        if profile is None or profile.intra_node_bandwidth == default:
            continue
        own = links[np.isin(network.source[links], nodes_named(name, network.hosts, 'device'))]
        achieved = (default or 0) * (network.measured_intra_node_efficiency or 1)
        if (network.bandwidth[own] == achieved).any():
            switches = network.target[own]
            efficiency = PCIE_EFFICIENCY if override.preset in PCIE_PRESETS else 1.0
            bandwidth = efficiency * profile.intra_node_bandwidth
            yield Diagnostic(
                f'`cluster.overrides.devices.{name}` takes only the speed and memory of '
                f'{profile.name}. For its links within a node, add `"{name}-{switches.min()}..'
                f'{switches.max()}": {{bandwidth: {bandwidth / 1e9:g} GB/s}}` '
                'to `cluster.overrides.links`.',
                'approximate_costs',
            )
