"""Functions that built the parts of a run separately, before `RunSetup` built all of them."""

from __future__ import annotations

from collections.abc import Sequence

import networkx as nx

from simulator.cluster.cluster import Devices
from simulator.cluster.networking.network import Network
from simulator.learning import Learning
from simulator.scenario.build.cluster import ClusterSetup
from simulator.scenario.build.learning import assemble_learning, load_and_partition
from simulator.scenario.build.setup import LearningSetup, build_setup
from simulator.scenario.schema import Learning as Section
from simulator.scenario.schema import Scenario
from simulator.training import RunInfo
from simulator.training.plans.deployment import Deployment

__all__ = ['gathered', 'known_of', 'learning_of']


def known_of(scenario: Scenario) -> tuple[ClusterSetup, LearningSetup | None]:
    """Build the cluster, dataset and model of a validated run."""
    setup = build_setup(scenario)
    return setup.cluster, setup.learning


def gathered(scenario: Scenario, world: ClusterSetup, setup: LearningSetup | None) -> RunInfo:
    """Build the `RunInfo` of a run from its cluster, dataset and model."""
    run = build_setup(scenario)
    run.cluster, run.learning = world, setup
    return run.info


def learning_of(
    section: Section, seed: int, workers: int, borrowers: Sequence[int] = ()
) -> Learning:
    """Build the model and partition the dataset among the workers."""
    data, shards = load_and_partition(section, seed, workers, borrowers)
    return assemble_learning(section, seed, data, shards, section.model(data.task))


def grouped_cluster(
    self: Deployment, graph: nx.Graph[int]
) -> tuple[nx.Graph[int], Network, Devices]:
    """Return the cluster description with each worker's GPUs merged into one device."""
    return self.grouping.apply(graph)
