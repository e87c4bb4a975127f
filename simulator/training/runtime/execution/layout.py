"""Create the nodes of a run, and assign their roles, devices and initial models."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence

from bosphorus.simulator.learning import freeze_array
from bosphorus.simulator.training.basics.options import Settings
from bosphorus.simulator.training.basics.usage import Usage
from bosphorus.simulator.training.experiment import Experiment
from bosphorus.simulator.training.lazy.graph import Graph
from bosphorus.simulator.training.lazy.vectors import Vector, cut
from bosphorus.simulator.training.nodes.state import Nodes, NodeState, Roster
from bosphorus.simulator.training.runtime.execution.programs import Programs


def create_roster(
    experiment: Experiment,
    programs: Programs,
    settings: Settings,
    graph: Graph,
    initial: Vector,
    usage: Usage,
) -> Roster:
    """Create the worker and server nodes of a run.

    There is one node per device that runs a program. A sharded model has one server node per shard.
    """
    nodes = Nodes()
    ids = {'worker': tuple(experiment.workers), 'server': tuple(experiment.servers)}
    for host, devices in ids.items():
        roles = [role for role, role_host in programs.hosts.items() if role_host == host]
        if not roles:
            continue
        if host == 'server':
            created = _servers(experiment, programs, settings, initial)
            roles = programs.server_roles(len(created))
        else:
            created = _one_per_device(experiment, devices, host, initial)
            roles *= len(created)
        for node, role in zip(created, roles, strict=True):
            _configure(node, role, experiment, programs, usage)
            nodes[node.id] = node
        ids[host] = tuple(node.id for node in created)
    by_role = defaultdict[str, list[int]](list)
    for node in nodes.values():
        by_role[node.role].append(node.id)
    for members in by_role.values():
        host = nodes[members[0]].host
        shared = ids[host] if len(members) == len(ids[host]) else tuple(members)
        for member in members:
            nodes[member].members = shared
    if settings.start == 'own':
        for worker in ids['worker']:
            rng = experiment.cluster.seeds.stream('initial', device=worker)
            initial_model = graph.constant(
                freeze_array(experiment.learning.model.init(rng)), weight=1.0, common=False
            )
            nodes[worker].initial = nodes[worker].model = initial_model
    return Roster(nodes, ids['worker'], ids['server'])


def _one_per_device(
    experiment: Experiment, devices: Sequence[int], host: str, initial: Vector
) -> list[NodeState]:
    return [
        NodeState(device, device, number, host, experiment.clock, initial)
        for number, device in enumerate(devices)
    ]


def _servers(
    experiment: Experiment, programs: Programs, settings: Settings, initial: Vector
) -> list[NodeState]:
    devices = experiment.servers
    if settings.traits.sharded:
        return _shards(experiment, devices, initial, settings.shards or len(devices))
    if programs.one_server and not devices:
        unused_id = experiment.cluster.network.hosts
        return [NodeState(unused_id, experiment.workers[0], 0, 'server', experiment.clock, initial)]
    used = devices[:1] if programs.one_server else devices
    return _one_per_device(experiment, used, 'server', initial)


def _shards(
    experiment: Experiment, devices: Sequence[int], initial: Vector, count: int
) -> list[NodeState]:
    """Create one server node per model shard.

    If there are more shards than servers, the additional nodes get ids greater than all host ids.
    """
    experiment.scale.check_parts(experiment.parameters, count, 'slices')
    hosts = experiment.cluster.network.hosts
    ids = (*devices, *range(hosts + len(devices), hosts + count))
    return [
        NodeState(ids[k], devices[k % len(devices)], k, 'server', experiment.clock, initial[part])
        for k, part in enumerate(cut(experiment.parameters, count))
    ]


def _configure(
    node: NodeState, role: str, experiment: Experiment, programs: Programs, usage: Usage
) -> None:
    adversary = experiment.adversary
    node.device = adversary.hosts.get(node.device, node.device)  # Sybils may share a device
    is_guest = node.host == 'server' and not experiment.servers  # on a worker's device
    node.byzantine = None if is_guest else adversary.by_device.get(node.device)
    node.role = role
    if node.host == 'server':
        node.data_owner = len(experiment.learning.shards) + node.number
    node.calls = usage.calls[node.host]
    node.owns_model = role == programs.model_role and node.id not in usage.relays
    has_tiers = bool(programs.roles or usage.relays)
    node.is_relay = has_tiers and node.host == 'server' and not node.owns_model
    node.keeps_model = node.owns_model and bool(programs.scored)
    node.holds = programs.held_by(role, node.number)
    node.is_holder = bool(node.holds and programs.scored) and programs.is_assembled
    node.saves_model = node.owns_model and programs.saves_model
    node.returns = programs.returns if node.owns_model else 'nothing'
