"""Build the topology, links and devices that the `cluster` section describes."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from dataclasses import replace
from functools import cached_property
from typing import Any, NamedTuple

import networkx as nx
import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.cluster.cluster import MAX_RESEND, MAX_TCP_RESEND, Devices, LinkSettings
from bosphorus.simulator.cluster.devices.link_rates import measured_tcp_bandwidth, saturates_cards
from bosphorus.simulator.cluster.devices.profile import DeviceProfile
from bosphorus.simulator.cluster.devices.stragglers import DeviceCount, Straggler
from bosphorus.simulator.cluster.distributions import drawn_kinds, sample_values
from bosphorus.simulator.cluster.networking.network import Network, is_lossless
from bosphorus.simulator.cluster.networking.summing_switches import find_summing_switches
from bosphorus.simulator.cluster.networking.tcp import TcpModel
from bosphorus.simulator.cluster.selectors import links_named, nodes_named
from bosphorus.simulator.collectives.pipelined import link_efficiencies
from bosphorus.simulator.collectives.tuning import nvls_gain
from bosphorus.simulator.diagnostics.errors import BosphorusError, TopologyError
from bosphorus.simulator.diagnostics.notices import collect_warnings
from bosphorus.simulator.host.memory import expect_old_garbage
from bosphorus.simulator.keys.schema import Cluster
from bosphorus.simulator.seeds import Seeds
from bosphorus.simulator.training.basics.gpus.deployment import Deployment
from bosphorus.simulator.training.basics.gpus.grouping import NodeGrouping
from bosphorus.simulator.training.basics.run_info import nodes_with
from bosphorus.topologies.boxes import TCP_BANDWIDTH, count_cards, limit_tcp_bandwidth

Floats = NDArray[np.float64]

LARGE_GRAPH_NODES = 10_000  # about 6 MB, which is worth a full garbage collection


class ClusterSetup(NamedTuple):
    """The topology, links and devices of a run's cluster, before the simulation starts."""

    graph: nx.Graph[int]
    network: Network
    devices: Devices
    workers: int
    plans: dict[Any, Any] | None = None  # cache of the collectives planned on it
    deployment: Deployment | None = None  # with `parallelism`: the GPUs of each worker
    node_grouping: NodeGrouping | None = None  # the same with `cluster.worker_per_node`


class ClusterBuilder:
    """Builds the graph of a cluster, and then its links and devices, each on first use."""

    def __init__(self, section: Cluster, seeds: Seeds):
        self.section, self.seeds = section, seeds

    @cached_property
    def graph(self) -> nx.Graph[int]:
        """The topology."""
        return build_graph(self.section, self.seeds)

    @cached_property
    def setup(self) -> ClusterSetup:
        """The topology with its links and devices."""
        workers = len(nodes_with(self.graph, 'worker'))
        if not workers:
            raise TopologyError('The topology has no workers. At least one is required.')
        network = build_network(self.section, self.graph, self.seeds)
        devices = build_devices(self.section, self.graph, self.seeds)
        return ClusterSetup(self.graph, network, devices, workers, {})


_LAST_BUILDER: ContextVar[list[ClusterBuilder] | None] = ContextVar('last_builder', default=None)


@contextmanager
def reuse_clusters() -> Iterator[None]:
    """Make `shared_builder` keep its most recent result for the duration of a `with` block.

    Use it only around code that does not modify the cluster, and only while input files do not
    change.
    """
    token = _LAST_BUILDER.set([])
    try:
        yield
    finally:
        _LAST_BUILDER.reset(token)


def shared_builder(section: Cluster, seed: int) -> ClusterBuilder:
    """Return a builder for a cluster that will be inspected but not simulated."""
    last = _LAST_BUILDER.get()
    if last and (last[0].section, last[0].seeds.seed) == (section, seed):
        return last[0]
    builder = ClusterBuilder(section, Seeds(seed))
    if last is not None:
        last[:] = [builder]
    return builder


def build_cluster_setup(cluster: Cluster, seed: int) -> ClusterSetup:
    """Build the topology, links and devices of a cluster, for inspection.

    Raises
    ------
    TopologyError
        If the topology is unsuitable for a run.
    ScenarioError
        If an override refers to a missing link or device.
    """
    return shared_builder(cluster, seed).setup


def build_graph(cluster: Cluster, seeds: Seeds) -> nx.Graph[int]:
    """Build the network topology of a cluster as a graph.

    Random topologies are sampled from the random number stream named ``topology``.

    Raises
    ------
    TopologyError
        If the options describe no valid graph.
    """
    choice = cluster.topology
    context = (seeds.stream('topology'),) if choice.context else ()
    graph: nx.Graph[int] = choice(*context)
    if cluster.tcp is not None and 'tcp_bandwidth' in graph.graph:
        limit_tcp_bandwidth(graph)
    if len(graph) > LARGE_GRAPH_NODES:  # each check builds one, and its views form a cycle
        expect_old_garbage()
    return graph


def build_network(cluster: Cluster, graph: nx.Graph[int], seeds: Seeds) -> Network:
    """Build the network links from the `cluster` section.

    Each link's properties are sampled first. Edge attributes, upload bandwidths, overrides, the
    means of traces, `scale` and the efficiencies of a GPU preset or profile are then applied in
    that order.

    Raises
    ------
    TopologyError
        If the graph is not connected.
    ScenarioError
        If an override refers to a missing link.
    """
    link, edges = cluster.link, graph.number_of_edges()
    network = Network.of(
        graph,
        hosts=_hosts(graph),
        bandwidth=sample_values(link.bandwidth, seeds.stream('bandwidth'), edges),
        latency=sample_values(link.latency, seeds.stream('latency'), edges),
        loss=sample_values(link.message_loss, seeds.stream('loss'), edges),
    )
    replaced = defaultdict[str, list[int]](list)  # by quantity: the links that the scenario sets
    if link.upload is not None:
        uplinks = uplinks_of(network)
        rates = sample_values(link.upload, seeds.stream('upload'), len(uplinks))
        if 'nics_per_node' in graph.graph:  # the rate is per card, and a link may bond several
            rates = rates * [network.attributes.get(k // 2, {}).get('scale', 1) for k in uplinks]
        is_default = network.source[uplinks] >= graph.graph.get('hosts_with_upload', 0)
        network.bandwidth[uplinks[is_default]] = rates[is_default]
        replaced['bandwidth'] += uplinks[is_default].tolist()
    columns = {
        'bandwidth': network.bandwidth,
        'latency': network.latency,
        'message_loss': network.loss,
    }
    if (tcp := _build_tcp(cluster, network, seeds)) is not None:
        columns['packet_loss'] = tcp.packet_loss
    for name, override in cluster.overrides.links.items():
        chosen = links_named(name, network)
        for quantity, value in _explicit_values(override).items():
            if quantity in columns and value is not None:
                # The streams are named after the network's columns.
                column = quantity.removeprefix('message_')
                rng = seeds.stream('override', link=name, quantity=column)
                columns[quantity][chosen] = sample_values(value, rng, len(chosen))
                replaced[quantity].extend(chosen)
    traced = traced_bandwidths(cluster, graph, network)
    network.bandwidth[[*traced]] = [*traced.values()]
    replaced['bandwidth'] += traced
    network = replace(network, given_bandwidth=network.bandwidth.copy())
    if cluster.scale is not None:
        scaled = links_between_machines(network)
        network.bandwidth[scaled] *= cluster.scale.bandwidth
        network.latency[scaled] *= cluster.scale.latency
    _adjust_contacts(cluster, network, replaced)
    if cluster.in_network_reduction:
        network = replace(network, summing_switches=find_summing_switches(network))
    between = _measured_rdma_efficiency(cluster)
    within = _measured_nvlink_efficiency(cluster, network)
    if between or within:
        measured = DeviceProfile(
            network_efficiency=between or 1.0, intra_node_efficiency=within or 1.0
        )
        network.bandwidth[:] *= link_efficiencies(network, measured)
    return replace(
        network,
        tcp=tcp,
        measured_efficiency=between,
        measured_intra_node_efficiency=within,
    )


def _adjust_contacts(cluster: Cluster, network: Network, replaced: Mapping[str, list[int]]) -> None:
    """Apply `scale` to the contacts, and drop their values on links that the scenario sets."""
    if (contacts := network.contacts) is None:
        return
    links = contacts['link']
    contacts['bandwidth'][np.isin(links, replaced['bandwidth'])] = np.nan  # `Condition` scales it
    if cluster.scale is not None:
        contacts['latency'] *= cluster.scale.latency
    is_replaced = np.isin(links, replaced['latency'])
    contacts['latency'][is_replaced] = network.latency[links[is_replaced]]


def traced_bandwidths(cluster: Cluster, graph: nx.Graph[int], network: Network) -> dict[int, float]:
    """Return the mean bandwidth of each link that follows a trace, or the lowest of several."""
    rates: dict[int, float] = {}
    for fault in cluster.faults:
        if (mean_bandwidths := fault.properties.mean_bandwidths) is None:
            continue
        # The fault's own check reports a bad file, with the fault's position in the scenario.
        with suppress(BosphorusError), collect_warnings(propagate=False):
            for link, rate in mean_bandwidths(graph, network, **fault.options).items():
                rates[link] = min(rate, rates.get(link, rate))
    return rates


def _measured_nvlink_efficiency(cluster: Cluster, network: Network) -> float | None:
    """Return the fraction of NVLink's rate that a node's all-reduce achieves, if it is known."""
    profile = cluster.device.device_profile()
    has_nvlink = cluster.topology.properties.has_nvlink and not cluster.has_pcie
    if profile is None or not has_nvlink:
        return None
    # A profile splits the rate of a large node into these two factors.
    gpus = max(map(len, network.machines.values()), default=0)
    gain = max(1.0, float(nvls_gain(gpus, profile)))
    return min(1.0, profile.intra_node_efficiency * gain)


def _measured_rdma_efficiency(cluster: Cluster) -> float | None:
    """Return the efficiency of the cards of GPU nodes, if they use RDMA and it is known."""
    profile = cluster.device.device_profile()
    # A topology with a transport of its own uses it only between sites.
    cards_use_tcp = cluster.tcp is not None and cluster.topology.properties.transport is None
    if profile is None or cards_use_tcp:
        return None
    bandwidth = nominal_node_bandwidth(cluster)
    return None if bandwidth is None else profile.on_network(bandwidth).network_efficiency


def links_between_machines(network: Network) -> NDArray[np.bool_]:
    """Return a mask of the links outside GPU nodes. It is empty if there is only one machine."""
    machines = len(np.unique(network.machine_ids))
    return ~_links_within_nodes(network) & (machines > 1)


def _links_within_nodes(network: Network) -> NDArray[np.bool_]:
    edges = [edge for edge, data in network.attributes.items() if data.get('intra_node')]
    return np.isin(np.arange(len(network.source)) // 2, edges)


def _build_tcp(cluster: Cluster, network: Network, seeds: Seeds) -> TcpModel | None:
    """Build the TCP settings of all hosts and links, before the overrides of links."""
    if (settings := cluster.tcp) is None:
        return None
    edges = len(network.source) // 2
    loss = sample_values(cluster.link.packet_loss or 0.0, seeds.stream('packet_loss'), edges)
    loss[[edge for edge, data in network.attributes.items() if is_lossless(data)]] = 0.0
    tcp = TcpModel.of(network, settings, np.repeat(loss, 2))
    tcp.packet_loss[~tcp.links] = 0.0
    distinct, index = [settings], np.zeros(network.hosts, np.int64)
    for name, override in cluster.overrides.devices.items():
        if override.transport is None:
            continue
        changes = {key: value for key, value in override.transport.tcp if value is not None}
        chosen = np.asarray(nodes_named(name, network.hosts, 'device'))
        for earlier in np.unique(index[chosen]):
            hosts = chosen[index[chosen] == earlier]
            index[hosts] = len(distinct)
            distinct.append(distinct[earlier]._replace(**changes))
            tcp.configure(hosts, distinct[-1])
    return tcp


def link_settings_of(cluster: Cluster, jitter: Floats | None = None) -> LinkSettings:
    """Return the link sharing, routing and retransmission settings of a cluster.

    *jitter* is an array of sampled extra delays.
    """
    retransmit = cluster.retransmit
    return LinkSettings(
        sharing=cluster.sharing,
        resend=retransmit.timeout,
        attempts=retransmit.attempts,
        jitter=jitter,
        routing=cluster.routing,
        max_resend=retransmit.max_timeout or MAX_RESEND,
        max_tcp_resend=retransmit.max_timeout or MAX_TCP_RESEND,
        tolerance=cluster.sharing_tolerance,
        spread=cluster.sharing_spread,
        messaging=cluster.messaging,
    )


def uplinks_of(network: Network) -> NDArray[np.int64]:
    """Return the indices of the links from a host, or from a GPU node's shared NIC, to a switch.

    The links within a GPU node are left out.
    """
    is_inside = _links_within_nodes(network)
    is_port = (network.source < network.hosts) | np.isin(network.source, network.source[is_inside])
    return np.flatnonzero(is_port & (network.target >= network.hosts) & ~is_inside)


def build_straggler(cluster: Cluster, graph: nx.Graph[int], seeds: Seeds) -> Straggler:
    """Build the straggler model of a cluster.

    Raises
    ------
    ScenarioError
        If it refers to devices that the cluster does not have.
    """
    devices = DeviceCount(_hosts(graph))
    devices.servers = frozenset(nodes_with(graph, 'server'))
    straggler: Straggler = cluster.stragglers(seeds, devices)
    return straggler


def build_devices(cluster: Cluster, graph: nx.Graph[int], seeds: Seeds) -> Devices:
    """Build the devices from the `cluster` section.

    Each device's properties are sampled first. Host attributes and overrides are then applied in
    that order.

    Raises
    ------
    ScenarioError
        If an override refers to a missing device.
    """
    device, hosts = cluster.device, _hosts(graph)
    values: dict[str, Any] = {
        quantity: np.full(hosts, np.inf) if value is None else sample_values(value, rng, hosts)
        for quantity, value, rng in (
            (quantity, getattr(device, quantity), seeds.stream(quantity))
            for quantity in ('speed', 'reduce', 'memory')
        )
    }
    for host in range(hosts):
        attributes = graph.nodes[host]
        for quantity in values.keys() & attributes.keys():
            values[quantity][host] = attributes[quantity]
    for name, override in cluster.overrides.devices.items():
        chosen = nodes_named(name, hosts, 'device')
        for quantity, value in _explicit_values(override).items():
            if quantity in values:
                rng = seeds.stream('override', device=name, quantity=quantity)
                values[quantity][chosen] = sample_values(value, rng, len(chosen))
    kinds = _device_types(cluster, hosts, seeds)
    return Devices(
        values['speed'],
        values['reduce'],
        values['memory'],
        kinds=kinds,
        profile=device_profile_of(cluster),
        memory_bandwidth=_memory_bandwidths(cluster, hosts),
    )


def device_profile_of(cluster: Cluster) -> DeviceProfile | None:
    """Return the profile for `cluster.device`, applying the scenario's `memory` override.

    A device whose speed differs from the profile's `sustained_flops` is faster or slower by that
    ratio. On PCIe, the links already have their achieved rate, and no NVSwitch sums.
    """
    profile, memory = cluster.device.device_profile(), cluster.device.memory
    if profile is not None and cluster.has_pcie:
        profile = replace(
            profile, intra_node_efficiency=1.0, switch_reduction_gain=1.0, switch_tree_gain=1.0
        )
    if profile is not None:
        profile = _on_network_of(cluster, profile)
    if profile is not None and isinstance(memory, float):
        return replace(profile, memory=memory)
    return profile


def nominal_node_bandwidth(cluster: Cluster) -> float | None:
    """Return the mean bytes per second of all cards of a GPU node, before `scale` and overrides."""
    options = cluster.topology.options
    if not cluster.topology.properties.has_nvlink or 'gpus_per_node' not in options:
        return None
    return card_bandwidth(cluster) * count_cards(options.get('nic'), options['gpus_per_node'])


def card_bandwidth(cluster: Cluster) -> float:
    """Return the mean bytes per second of one network card, before `scale` and overrides."""
    return float(sample_values(cluster.link.bandwidth, np.random.default_rng(0), 1024).mean())


def _on_network_of(cluster: Cluster, profile: DeviceProfile) -> DeviceProfile:
    """Return the profile with the efficiency that gives the cluster its measured rate."""
    if _measured_rdma_efficiency(cluster):  # the links have that rate
        return replace(profile, network_efficiency=1.0)
    has_tcp_limit = cluster.tcp is not None and 'tcp_bandwidth' in cluster.topology.options
    is_measured = has_tcp_limit and measured_tcp_bandwidth(profile, TCP_BANDWIDTH)
    if is_measured and not saturates_cards(profile):  # `tcp_bandwidth` has that rate
        return replace(profile, network_efficiency=1.0)
    bandwidth = nominal_node_bandwidth(cluster)
    return profile if bandwidth is None else profile.on_network(bandwidth)


def _memory_bandwidths(cluster: Cluster, hosts: int) -> Floats:
    """Return the memory bandwidth of each device, or infinity if it has no preset or profile."""
    profile = cluster.device.device_profile()
    bandwidths = np.full(hosts, np.inf if profile is None else profile.memory_bandwidth)
    for name, override in cluster.overrides.devices.items():
        if profile := override.device_profile():
            bandwidths[nodes_named(name, hosts, 'device')] = profile.memory_bandwidth
    return bandwidths


def _device_types(cluster: Cluster, hosts: int, seeds: Seeds) -> tuple[str, ...]:
    """Return the type of each device, such as `gpu`.

    A device without a type has ''. The tuple is empty if no device has a type.
    """
    general = cluster.device.kind
    kinds = [''] * hosts if general is None else drawn_kinds(general, seeds.stream('kind'), hosts)
    for name, override in cluster.overrides.devices.items():
        if override.kind is not None:
            chosen = nodes_named(name, hosts, 'device')
            rng = seeds.stream('override', device=name, quantity='kind')
            for node, kind in zip(
                chosen, drawn_kinds(override.kind, rng, len(chosen)), strict=True
            ):
                kinds[node] = kind
    return tuple(kinds) if any(kinds) else ()


def _explicit_values(override: Any) -> Mapping[str, Any]:
    return {key: getattr(override, key) for key in override.model_fields_set}


def _hosts(graph: nx.Graph[int]) -> int:
    return sum(data.get('kind', 'host') == 'host' for _, data in graph.nodes(data=True))
