"""Hierarchical FedAvg with clients, edge servers and a cloud server."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass
from operator import attrgetter
from typing import Annotated, Any

import numpy as np
from annotated_types import Ge, Le

from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.registry import RULES
from bosphorus.simulator.robust.aggregation import problems
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.training.algorithms.federated.client import client
from bosphorus.simulator.training.algorithms.federated.declaration import federated
from bosphorus.simulator.training.algorithms.federated.edge_assignment import assign_clients
from bosphorus.simulator.training.algorithms.federated.edge_checks import AbsentClients
from bosphorus.simulator.training.algorithms.federated.options import RoundOptions
from bosphorus.simulator.training.algorithms.federated.round_checks import Rounds
from bosphorus.simulator.training.algorithms.federated.server import Server
from bosphorus.simulator.training.basics.option_checks import rule_errors
from bosphorus.simulator.training.basics.options import MEAN
from bosphorus.simulator.training.basics.run_info import RunInfo
from bosphorus.simulator.training.runtime import Node, Steps, Vector
from bosphorus.simulator.training.runtime.node import experiment_of

UNEQUAL_EDGES = 1.1  # ratio of two edge servers' weights above which ignoring them is reported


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

    def client_blocks(self, info: RunInfo) -> Sequence[Collection[int]]:
        """Return the indices of each edge server's clients."""
        return assign_clients(info)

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


class EdgeServer(Server):
    """A `Server` that skips rounds instead of waiting for clients, so the cloud is not blocked."""

    def train(self, model: Vector, rounds: int) -> Steps:
        """Run up to *rounds* edge rounds from *model*.

        Returns the total change, or None if no update was used, and whether any round was started.
        """
        node = self._node
        node.model = model
        total = None
        for done in node.subrounds(rounds):
            if not self._has_enough_clients():
                self._fail_round()
                return total, done > 0
            updates = yield self.collect(model=node.model)
            if updates:
                average = yield self.average(updates)
                total = (total or model * 0.0) + average
                node.model = model + total
        return total, True

    def report_when_ready(self, cloud: int) -> Steps:
        """Notify the cloud once clients are available, and return its next task."""
        while not self._has_enough_clients():
            message = yield self.pool.next_result(or_return=True, or_kind='task')
            if message is not None and message.kind == 'task':
                return message
        self._node.send(cloud, 'ready')
        return (yield self._node.receive('task'))


def edge(node: Node, options: HierarchicalOptions) -> Steps:
    """Run an edge server, which runs FedAvg with its clients and sends the update to the cloud."""
    edges = node.with_role('edge')
    [cloud] = node.with_role('server')
    server = EdgeServer(
        node, options, assign_clients(experiment_of(node).info)[edges.index(node.id)]
    )
    had_clients = not node.life  # after a crash, the cloud may be waiting for this edge server
    while node.running:
        task = yield (node.receive('task') if had_clients else server.report_when_ready(cloud))
        change, had_clients = yield server.train(task.model, options.edge_rounds)
        if change is not None:
            node.reply(task, 'update', change=change)
        else:
            node.reply(task, 'empty' if had_clients else 'idle')


def _collect_from_edges(node: Node, edges: Sequence[int]) -> Steps:
    """Send the model to the edge servers, and return their updates.

    While no edge server has available clients, the cloud waits, as the server of FedAvg does.
    """
    while True:
        online = yield node.wait_online(edges)
        pending = set(online)
        node.arrived('ready')  # outdated by the new tasks
        node.assign(sorted(pending), 'task', model=node.model)
        results = []
        while pending:
            result = yield node.receive('update', 'empty', 'idle', 'lost')
            if result.source in pending and result.round == node.round:
                pending.remove(result.source)
                results.append(result)
        if any(result.kind != 'idle' for result in results):
            return [result for result in results if result.kind == 'update']
        yield node.receive('ready')


def _rule_senders(
    info: RunInfo, *, aggregation: Choice, **_: Any
) -> Iterator[tuple[str, int, int]]:
    """Yield the most attacked edge server's clients, and the edge servers that pass attacks on."""
    blocks = assign_clients(info)
    counts = [sum(attacker in block for attacker in info.byzantine_at) for block in blocks]
    yield 'aggregation', len(blocks[counts.index(max(counts))]), max(counts)
    if aggregation.properties.is_mean:
        yield 'cloud_aggregation', len(blocks), sum(map(bool, counts))


@federated(
    HierarchicalOptions,
    client=client,
    edge=edge,
    rule_senders=_rule_senders,
    too_few='Use more clients per edge server (increase `clients_per_round` or add clients).',
    model_copies='one',
    objective='samples',
    departures={
        'weights': (
            "Clients are sampled uniformly and weighted by their samples. The authors' code also "
            'samples them by size, which changes nothing if all take part. With half of 20 non-IID '
            'clients, it gains 1.4 points, within the spread of seeds, and takes the same time.'
        ),
    },
)
def hierarchical_fedavg(node: Node, options: HierarchicalOptions) -> Steps:
    """Hierarchical FedAvg: edge servers run FedAvg, and the cloud averages their models.

    The first server is the cloud, and the others are edge servers. Clients are divided evenly
    among the edge servers: in consecutive blocks, or by proximity if the blocks' mean latency is
    over 1.5 times as high. Rounds are counted at the cloud, which waits for every edge
    server that is online, and leaves out those that received no update. An edge server without
    available clients skips its edge rounds. An edge server's weight is its total sample count, or
    its number of clients with `weighting: uniform`, unless clients are sampled `by_size`.
    `compression_down` applies to everything that servers send, including messages from edge to
    cloud. A learning rate schedule counts the cloud's rounds, and advances through the edge rounds.

    References
    ----------
    .. [1] Liu et al., "Client-Edge-Cloud Hierarchical Federated Learning", ICC 2020.

    Checked against
    ---------------
    authors' code
        `LuminLiu/HierFL` at 8c882c1, `hierfavg.py` and `edge.py`.
    """
    edges = node.with_role('edge')
    rule = options.cloud_aggregation
    sizes = node.shard_sizes
    by_samples = options.weighting == 'samples' or options.sampling.properties.proportional_to_size
    client_weights = sizes if by_samples else np.ones_like(sizes)
    parts = dict(zip(edges, assign_clients(experiment_of(node).info), strict=True))
    weight_of = {edge: client_weights[part].sum() for edge, part in parts.items()}
    absent_clients = AbsentClients(node, client_weights, parts)
    supports_weights = rule.properties.promises.weighted_by_samples
    if not supports_weights and max(weight_of.values()) > UNEQUAL_EDGES * min(weight_of.values()):
        warn(
            f'cloud_aggregation: {rule.name} does not support weights, so all edge servers count '
            f'equally, although they have {min(weight_of.values()):,} to '
            f'{max(weight_of.values()):,} {"samples" if by_samples else "clients"}. Use a rule '
            'that supports weights, such as `geometric_median`.',
            kind='biased_objective',
        )
    for _ in node.rounds():
        updates = yield _collect_from_edges(node, edges)
        if not updates or any(problems(rule, len(updates))):
            node.count('failed_rounds')
            node.tally(Rounds.FAILED_AT_CLOUD)
            continue
        updates.sort(key=attrgetter('source'))
        absent_clients.check_round([update.source for update in updates])
        weights = [weight_of[update.source] for update in updates] if supports_weights else None
        change = yield node.aggregate(updates, 'change', rule=rule, weights=weights)
        node.apply(change)
