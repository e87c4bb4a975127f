"""Hierarchical FedAvg with clients, edge servers and a cloud server."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from operator import attrgetter
from typing import Annotated

from annotated_types import Ge, Le

from simulator.catalogue import Choice
from simulator.registry import RULES
from simulator.robust.aggregation import problems
from simulator.training.algorithm import rule_errors
from simulator.training.federated.declaration import federated
from simulator.training.federated.fedavg import client
from simulator.training.federated.options import RoundOptions
from simulator.training.federated.server import Server
from simulator.training.options import MEAN
from simulator.training.run_info import RunInfo
from simulator.training.runtime import Node, Steps, cut

__all__ = ['hierarchical_fedavg']


@dataclass(frozen=True, kw_only=True)
class HierarchicalOptions(RoundOptions):
    """Options for hierarchical FedAvg.

    Parameters
    ----------
    clients_per_round : int or percentage
        Number of updates per edge server and edge round, such as 10 or 5%. The default is all of
        its clients.
    edge_rounds : int
        Rounds that each edge server runs with its clients per round of the cloud.
    cloud_aggregation : aggregation rule
        Rule with which the cloud aggregates the updates of the edge servers. The edge servers use
        `aggregation`.
    """

    edge_rounds: Annotated[int, Ge(1), Le(10_000)] = 2
    cloud_aggregation: Annotated[Choice, RULES] = MEAN

    def clients_per_server(self, info: RunInfo) -> int:
        """Return the minimum number of clients per edge server."""
        return info.workers // max(1, info.servers - 1)  # `problems` reports too few servers

    def problems(self, info: RunInfo) -> Iterator[str]:
        """Yield an error if there are too few clients or edge servers for the given options."""
        edges = info.servers - 1
        if edges > info.workers:
            yield (
                f'Each edge server requires at least one client, found {edges} edge servers '
                f'and {info.workers} clients. Add clients or remove edge servers.'
            )
            return
        yield from super().problems(info)
        explanation = 'Here n is the number of edge servers.'
        for error in rule_errors(self.cloud_aggregation, edges, 'Add servers.', explanation):
            yield f'cloud_aggregation: {error}'


def edge(node: Node, options: HierarchicalOptions) -> Steps:
    """Run an edge server, which runs FedAvg with its clients and sends the update to the cloud."""
    edges = node.with_role('edge')
    server = Server(node, options, cut(len(node.workers), len(edges))[edges.index(node.id)])
    while node.running:
        task = yield node.receive('task')
        change = task.model * 0.0
        node.model = task.model
        for _ in range(options.edge_rounds):
            if updates := (yield server.collect(model=node.model)):
                average = yield server.average(updates)
                change = (change + average).with_statistics(average)
                node.model = task.model + change
        node.reply(task, 'update', change=change)


@federated(
    HierarchicalOptions,
    client=client,
    edge=edge,
    too_few='Use more clients per edge server (increase `clients_per_round` or add clients).',
    model_copies='one',
)
def hierarchical_fedavg(node: Node, options: HierarchicalOptions) -> Steps:
    """Hierarchical FedAvg: edge servers run FedAvg, and the cloud averages their models.

    The first server is the cloud, and the others are edge servers. Clients are divided among the
    edge servers in consecutive blocks. Rounds are counted at the cloud, which waits for every edge
    server that is online. An edge server's weight is its total sample count, or its number of
    clients with `weighting: uniform`. `compression_down` applies to everything that servers send,
    including messages from edge to cloud.

    References
    ----------
    .. [1] Liu et al., "Client-Edge-Cloud Hierarchical Federated Learning", ICC 2020.
    """
    edges = node.with_role('edge')
    rule = options.cloud_aggregation
    sizes = node.shard_sizes
    weight_of = {
        edge: sizes[part].sum() if options.weighting == 'samples' else len(sizes[part])
        for edge, part in zip(edges, cut(len(sizes), len(edges)), strict=True)
    }
    for round_ in node.rounds():
        pending = set((yield node.wait_online(edges)))
        node.assign(sorted(pending), 'task', model=node.model)
        updates = []
        while pending:
            result = yield node.receive('update', 'lost')
            if result.source in pending and result.round == round_:
                pending.remove(result.source)
                updates += [result] if result.kind == 'update' else []
        if not updates or any(problems(rule, len(updates))):
            node.count('failed_rounds')
            continue
        updates.sort(key=attrgetter('source'))
        weights = None
        if rule.properties.promises.weighted_by_samples:
            weights = [weight_of[update.source] for update in updates]
        node.apply((yield node.aggregate(updates, 'change', rule=rule, weights=weights)))
