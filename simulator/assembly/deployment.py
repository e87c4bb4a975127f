"""Build the workers that `parallelism` or `cluster.worker_per_node` forms from several GPUs."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from math import ceil, lcm

import networkx as nx

from bosphorus.simulator.assembly.cluster import ClusterSetup, device_profile_of, link_settings_of
from bosphorus.simulator.cluster.cluster import Devices
from bosphorus.simulator.cluster.networking.network import Network
from bosphorus.simulator.diagnostics.errors import Problem, ScenarioError
from bosphorus.simulator.keys.schema import Scenario
from bosphorus.simulator.keys.sections.parallelism import Parallelism
from bosphorus.simulator.learning.profiles.architecture import Architecture
from bosphorus.simulator.training.basics.footprint.memory import moments_of
from bosphorus.simulator.training.basics.gpus.deployment import Deployment, consecutive_groups
from bosphorus.simulator.training.basics.gpus.grouping import NodeGrouping, gpus_by_node
from bosphorus.simulator.training.basics.gpus.plan import ParallelPlan
from bosphorus.simulator.training.basics.run_info import nodes_with
from bosphorus.simulator.training.measurement.progress.scoreboard import SimulatedTokens
from bosphorus.simulator.training.measurement.progress.stopping import Stop


def architecture_of(scenario: Scenario) -> Architecture | None:
    """Return the transformer architecture in `learning.simulate_as`, or None if there is none."""
    choice = scenario.learning and scenario.learning.simulate_as
    return choice().architecture if choice else None


def simulated_tokens(scenario: Scenario) -> SimulatedTokens | None:
    """Return how a run counts the tokens of the simulated model, if those count."""
    plan = scenario.parallelism
    if not (plan or scenario.timing_only) or (model := architecture_of(scenario)) is None:
        return None
    if plan is None:
        return SimulatedTokens(per_sample=model.seq_length)
    return SimulatedTokens(per_step=plan.global_batch_size * model.seq_length)


def stop_of(scenario: Scenario) -> Stop:
    """Return a run's stopping conditions. A plan's token budget is converted to steps."""
    stop, rates = scenario.stop, simulated_tokens(scenario)
    if not (stop.tokens and rates and rates.per_step):
        return stop
    steps = ceil(stop.tokens / rates.per_step)
    return stop.model_copy(update={'tokens': None, 'steps': min(steps, stop.steps or steps)})


def site_size(graph: nx.Graph[int]) -> int:
    """Return the number of GPUs per site. A topology without sites counts as one site."""
    return int(graph.graph.get('gpus_per_site') or len(nodes_with(graph, 'worker')))


def plan_of(section: Parallelism, graph: nx.Graph[int]) -> ParallelPlan:
    """Build one worker's plan, which has that worker's part of the global batch.

    `data` defaults to the smallest degree that fills whole sites.
    """
    replica = section.tensor * section.pipeline * section.context
    data = section.data or lcm(replica, site_size(graph)) // replica
    workers = max(1, len(nodes_with(graph, 'worker')) // (replica * data))
    settings = section.model_dump(exclude={'check_memory'})
    settings |= {'data': data, 'layers': tuple(section.layers), 'schedule': section.schedule}
    settings['global_batch_size'] = max(1, section.global_batch_size // workers)
    return ParallelPlan(**settings)


def deployment_of(
    scenario: Scenario, graph: nx.Graph[int], network: Network, devices: Devices
) -> Deployment | None:
    """Build the GPU deployment for a validated scenario.

    The result is None if the scenario has no `parallelism` section.
    """
    if scenario.parallelism is None:
        return None
    cluster = scenario.cluster
    model, profile = architecture_of(scenario), device_profile_of(cluster)
    if model is None or profile is None:  # `check_requirements` reports the details
        raise ScenarioError([Problem('Expected a transformer and a GPU preset.', 'parallelism')])
    if scenario.learning is not None and not scenario.timing_only:
        model = replace(model, moments=moments_of(scenario.learning.optimizer()))
    plan = plan_of(scenario.parallelism, graph)
    is_constant = cluster.stragglers.properties.is_constant
    return Deployment(
        model,
        plan,
        profile,
        network,
        devices,
        link_settings_of(cluster),
        workers=len(nodes_with(graph, 'worker')) // plan.gpus,
        servers=tuple(nodes_with(graph, 'server')),
        timing_only=scenario.timing_only,
        steady=is_constant(**cluster.stragglers.options) if callable(is_constant) else is_constant,
        faulty=bool(graph.graph.get('profiles'))
        or any(not fault.properties.only_crashes for fault in cluster.faults),
        checks_memory=scenario.parallelism.check_memory,
    )


def worker_gpus(scenario: Scenario, graph: nx.Graph[int]) -> Sequence[Sequence[int]]:
    """Return the GPUs of each worker, or no groups if every device is a worker by itself."""
    if scenario.parallelism is not None:
        size = plan_of(scenario.parallelism, graph).gpus
        return consecutive_groups(len(nodes_with(graph, 'worker')), size)
    return gpus_by_node(graph) if scenario.cluster.worker_per_node else ()


def group_gpus(scenario: Scenario, world: ClusterSetup) -> ClusterSetup:
    """Return a view of the cluster in which each group of GPUs acts as one worker.

    `parallelism` or `cluster.worker_per_node` defines the groups. Without them, *world* is returned
    unchanged.
    """
    graph, network, devices, *_ = world
    if deployment := deployment_of(scenario, graph, network, devices):
        return ClusterSetup(*deployment.grouping.apply(graph), deployment.workers, {}, deployment)
    if gpus := worker_gpus(scenario, graph):
        servers = tuple(nodes_with(graph, 'server'))
        nodes = NodeGrouping(gpus, network, devices, link_settings_of(scenario.cluster), servers)
        return ClusterSetup(*nodes.apply(graph), len(gpus), {}, node_grouping=nodes)
    return world
