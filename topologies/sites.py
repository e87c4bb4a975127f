"""GPU clusters at several sites, joined by wide-area links."""

from __future__ import annotations

from itertools import combinations
from math import cos, pi, sin
from typing import Annotated

from annotated_types import Ge, Le

from bosphorus.simulator.diagnostics.errors import TopologyError
from bosphorus.simulator.units import BytesPerSecond, Seconds
from bosphorus.topologies.boxes import RDMA_LATENCY, count_leaves
from bosphorus.topologies.graphs import MAX_NODES, Graph, Servers, hosts_of, with_hosts
from bosphorus.topologies.properties import declares


@declares(has_nvlink=True, transport='tcp', link_latency=RDMA_LATENCY)
def multi_site(
    *,
    sites: Annotated[int, Ge(1), Le(1000)] = 2,
    gpus_per_site: Annotated[int, Ge(1), Le(MAX_NODES)] = 8,
    gpus_per_node: Annotated[int, Ge(1), Le(1024)] = 8,
    wan_bandwidth: BytesPerSecond = 1.25e9,
    wan_latency: Seconds = 0.02,
    servers: Servers = 0,
    intra_node_bandwidth: BytesPerSecond = 300e9,
    intra_node_latency: Seconds = 1e-6,
    nodes_per_leaf: Annotated[int, Ge(1), Le(MAX_NODES)] | None = None,
    oversubscription: Annotated[float, Ge(1)] = 1.0,
) -> Graph:
    """GPU clusters at several sites, with a wide-area link between every two sites.

    With `parallelism`, each site is one worker by default. Without `parallelism`, each GPU is one
    worker. Each site is built like `gpu_nodes`, and `cluster.link` describes the network link of
    each GPU. Between the sites, `cluster.transport` defaults to `tcp`.

    Parameters
    ----------
    sites : int
        Number of sites.
    gpus_per_site : int
        Number of GPUs per site. GPUs are numbered site by site.
    gpus_per_node : int
        Number of GPUs per node; the last node of a site may have fewer.
    wan_bandwidth : float
        Bandwidth between two sites in each direction, shared by all their GPUs.
    wan_latency : float
        One-way latency between two sites.
    servers : int
        Number of servers, numbered after the GPUs and assigned to the sites in turn.
    intra_node_bandwidth : float
        Bandwidth of the link between a GPU and its node's switch. With a preset or profile in
        `cluster.device`, the default is that of the GPU.
    intra_node_latency : float
        Latency of the link between a GPU and its node's switch.
    nodes_per_leaf : int, optional
        Number of nodes under each leaf switch. By default, all nodes of a site share one
        non-blocking switch.
    oversubscription : float
        Ratio of the bandwidth below a full leaf switch to that of its uplink. Requires
        *nodes_per_leaf*.

    Returns
    -------
    networkx.Graph
        The hosts, then one switch per node, one per site and any leaf switches. ``group`` is
        the index of a host's site or, in a single site, of its node. The graph's ``gpus_per_site``
        is a site's size.

    Examples
    --------
    >>> graph = multi_site(sites=3, gpus_per_site=16)
    >>> sorted(graph.neighbors(17)), graph.edges[54, 56]['latency']
    ([50, 55], 0.02)
    """
    if not wan_bandwidth > 0:
        raise TopologyError(f'multi_site: `wan_bandwidth` must be positive, found {wan_bandwidth}.')
    gpus = sites * gpus_per_site
    hosts = gpus + servers
    nodes_per_site = -(-gpus_per_site // gpus_per_node)
    first_gateway = hosts + sites * nodes_per_site
    leaves = count_leaves('multi_site', nodes_per_site, nodes_per_leaf, oversubscription)
    ports = (nodes_per_leaf or nodes_per_site) * gpus_per_node
    graph = with_hosts(
        'multi_site',
        workers=gpus,
        servers=servers,
        switches=sites * (nodes_per_site + 1 + leaves),
        edges=2 * hosts + sites * leaves + sites * (sites - 1) // 2,
    )
    graph.graph.update(gpus_per_site=gpus_per_site, routes_by_hops=True)
    intra_node_link = {
        'bandwidth': intra_node_bandwidth,
        'latency': intra_node_latency,
        'intra_node': True,
    }

    def place(node: int, site: int, position: float, radius: float) -> None:
        angle = 2 * pi * (site + 0.1 + 0.8 * position) / sites
        graph.nodes[node].update(group=site, x=radius * sin(angle), y=radius * cos(angle))

    for site in range(sites):
        gateway = first_gateway + site
        place(gateway, site, 0.5, radius=1.0)
        first_switch = hosts + site * nodes_per_site
        for node in range(nodes_per_site):
            place(first_switch + node, site, (node + 0.5) / nodes_per_site, radius=2.2)
        first_leaf = first_gateway + sites + site * leaves
        for leaf in range(leaves):
            place(first_leaf + leaf, site, (leaf + 0.5) / leaves, radius=1.4)
            graph.add_edge(first_leaf + leaf, gateway, scale=ports / oversubscription)
        for index in range(gpus_per_site):
            gpu = site * gpus_per_site + index
            place(gpu, site, (index + 0.5) / gpus_per_site, radius=3.0)
            graph.add_edge(gpu, first_switch + index // gpus_per_node, **intra_node_link)
            graph.add_edge(gpu, first_leaf + index // ports if leaves else gateway)
    for server in range(servers):
        place(gpus + server, server % sites, server / servers, radius=1.6)
        graph.add_edge(gpus + server, first_gateway + server % sites)
    pairs = combinations(range(first_gateway, first_gateway + sites), 2)
    graph.add_edges_from(pairs, bandwidth=wan_bandwidth, latency=wan_latency, wide_area=True)
    if sites == 1:
        _mark_as_gpu_nodes(graph, gpus_per_node, nodes_per_site)
    return graph


def _mark_as_gpu_nodes(graph: Graph, gpus_per_node: int, nodes: int) -> None:
    """Give a single site the groups of `gpu_nodes`, and keep TCP off its links."""
    gpus = graph.graph['gpus_per_site']
    hosts = len(hosts_of(graph))
    for node, data in graph.nodes(data=True):
        if node < gpus:
            data['group'] = node // gpus_per_node
        elif node < hosts:
            data['group'] = nodes + node - gpus
        elif node < hosts + nodes:
            data['group'] = node - hosts
        else:
            del data['group']
    for *_, data in graph.edges(data=True):
        data['rdma'] = True
