"""Build a run's cluster, data, model and predictions without running the simulation."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from math import ceil
from typing import Any, NamedTuple

import networkx as nx

from simulator.cluster.cluster import Devices
from simulator.cluster.network import Network
from simulator.errors import TopologyError
from simulator.learning import Dataset, Model
from simulator.learning.data.downloads import NotDownloadedError
from simulator.learning.partitions import Shards
from simulator.scenario.build.adversary import workers_without_data
from simulator.scenario.build.cluster import (
    build_devices,
    build_graph,
    build_network,
    link_settings_of,
)
from simulator.scenario.build.deployment import deployment_of
from simulator.scenario.build.learning import load_and_partition, load_dataset, scale_of
from simulator.scenario.schema import Cluster, Scenario
from simulator.scenario.sections.batches import batch_sizes
from simulator.seeds import Seeds
from simulator.training import RunInfo
from simulator.training.memory import moments_of
from simulator.training.plans.deployment import Deployment

__all__ = [
    'ClusterSetup',
    'LearningSetup',
    'facts_of',
    'gathered',
    'group_gpus',
    'known_of',
    'reusing_worlds',
    'samples_a_round',
    'scored_by',
    'shards_of',
    'world_of',
]


class ClusterSetup(NamedTuple):
    """The topology, links and devices of a run's cluster, before the simulation starts."""

    graph: nx.Graph[int]
    network: Network
    devices: Devices
    workers: int
    plans: dict[Any, Any] | None = None  # cache of the collectives planned on it
    deployment: Deployment | None = None  # with `parallelism`: the GPUs of each worker


class LearningSetup(NamedTuple):
    """The dataset of a run, its partition into shards, and the model."""

    data: Dataset
    shards: Shards
    model: Model


_last_world: ContextVar[list[tuple[Cluster, int, ClusterSetup]] | None] = ContextVar(
    'world', default=None
)


@contextmanager
def reusing_worlds() -> Iterator[None]:
    """Cache the most recent result of `world_of` for the duration of a `with` block.

    Use it only around code that does not modify the cluster, and only while input files do not
    change.
    """
    token = _last_world.set([])
    try:
        yield
    finally:
        _last_world.reset(token)


def world_of(cluster: Cluster, seed: int) -> ClusterSetup:
    """Build the topology, links and devices of a run.

    Raises
    ------
    TopologyError
        If the topology is unsuitable for a run.
    ScenarioError
        If an override refers to a missing link or device.
    """
    last = _last_world.get()
    if last and last[0][:2] == (cluster, seed):
        return last[0][2]
    seeds = Seeds(seed)
    graph = build_graph(cluster, seeds)
    workers = sum(data.get('role') == 'worker' for _, data in graph.nodes(data=True))
    if not workers:
        raise TopologyError('The topology has no workers. At least one is required.')
    network = build_network(cluster, graph, seeds)
    world = ClusterSetup(graph, network, build_devices(cluster, graph, seeds), workers, {})
    if last is not None:
        last[:] = [(cluster, seed, world)]
    return world


def group_gpus(scenario: Scenario, world: ClusterSetup) -> ClusterSetup:
    """Return a view of the cluster in which each group of GPUs acts as one worker.

    The `parallelism` section defines the groups. Without it, *world* is returned unchanged.
    """
    deployment = deployment_of(scenario, world.graph, world.network, world.devices)
    if deployment is None:
        return world
    return ClusterSetup(*deployment.grouped(world.graph), deployment.workers, {}, deployment)


def known_of(scenario: Scenario) -> tuple[ClusterSetup, LearningSetup | None]:
    """Build the cluster, dataset and model descriptions for a validated run."""
    world = group_gpus(scenario, world_of(scenario.cluster, scenario.seed))
    learning = scenario.learning
    if learning is None:
        return world, None
    borrowers = workers_without_data(scenario, world.graph)
    data, shards = load_and_partition(
        learning, scenario.seed, shards_of(scenario, world.workers), borrowers
    )
    return world, LearningSetup(data, shards, learning.model(data.task))


def facts_of(scenario: Scenario) -> RunInfo:
    """Build the `RunInfo` for a validated run without simulating it."""
    return gathered(scenario, *known_of(scenario))


def scored_by(scenario: Scenario) -> str:
    """Return a run's test metric: 'accuracy', 'perplexity' or 'loss'."""
    if scenario.learning is None:
        return 'loss'
    try:
        task = load_dataset(scenario.learning.data, scenario.seed).task
    except NotDownloadedError:  # only in `check`; a run uses the dataset's actual task
        return 'perplexity' if scenario.learning.data.builtin == 'shakespeare' else 'accuracy'
    if task.tokens and task.steps:
        return 'perplexity'
    return 'accuracy' if task.labels else 'loss'


def gathered(scenario: Scenario, world: ClusterSetup, setup: LearningSetup | None) -> RunInfo:
    """Build the `RunInfo` for a run from its cluster, dataset and model."""
    return RunInfo.of(
        world.graph,
        world.network,
        world.devices,
        link_settings=link_settings_of(scenario.cluster),
        parameters=setup.model.dimension if setup else None,
        rounds=_rounds(scenario, setup),
        scale=scale_of(scenario.learning, setup.model if setup else None),
        seed=scenario.seed,
        optimizer=scenario.learning.optimizer if scenario.learning else None,
        deployment=world.deployment,
        plans={} if world.plans is None else world.plans,
        batch=_batch(scenario, setup),
        model=setup.model if setup else None,
        inputs=setup.data.train.inputs.shape[1:] if setup else (),
        moments=moments_of(scenario.learning.optimizer()) if scenario.learning else 0,
    )


def shards_of(scenario: Scenario, workers: int) -> int:
    """Return the number of data shards, which is one per worker for most algorithms."""
    training = scenario.training
    return training.properties.shards(workers, **training.options)


def _batch(scenario: Scenario, setup: LearningSetup | None) -> int | None:
    """Return the batch size if all workers use the same size, and None otherwise."""
    if setup is None or scenario.learning is None:
        return None
    shards = setup.shards
    sizes = batch_sizes(scenario.learning.batch_size, len(shards))
    distinct = {
        len(shard) if size is None else size for shard, size in zip(shards, sizes, strict=True)
    }
    return distinct.pop() if len(distinct) == 1 else None


def _rounds(scenario: Scenario, setup: LearningSetup | None) -> int | None:
    """Return the round limit that the stop conditions imply, or None if it is unknown."""
    stop = scenario.stop
    options = scenario.training.options
    if stop.accuracy is not None or stop.loss is not None:
        return None
    if stop.steps is None and (stop.rounds is not None or stop.epochs is None):
        return stop.rounds
    if options.get('local_growth', 1.0) != 1.0:
        return None
    limits = [stop.rounds] if stop.rounds else []
    if stop.steps is not None:
        steps = scenario.training.properties.steps_per_round(**options)
        if not steps:
            return stop.rounds
        limits.append(ceil(stop.steps / steps))
    if stop.epochs is not None and setup and (samples := samples_a_round(scenario, setup)):
        limits.append(ceil(stop.epochs * len(setup.data.train.inputs) / samples))
    return min(limits, default=None)


def samples_a_round(scenario: Scenario, setup: LearningSetup | None) -> int:
    """Return the number of samples processed in the first round, or 0 if it is unknown."""
    if setup is None or scenario.learning is None:
        return 0
    steps = scenario.training.properties.steps_per_round(**scenario.training.options)
    if steps is None:
        return 0
    sizes = batch_sizes(scenario.learning.batch_size, len(setup.shards))
    return steps * sum(
        len(shard) if size is None else size
        for shard, size in zip(setup.shards, sizes, strict=True)
    )
