"""Check that a scenario can use the settings that describe whole GPU nodes."""

from __future__ import annotations

from collections.abc import Iterator

import networkx as nx

from bosphorus.simulator.keys.schema import Scenario
from bosphorus.simulator.signatures import Violation
from bosphorus.simulator.training.basics.gpus.grouping import gpus_by_node


def check_input_rate(scenario: Scenario, graph: nx.Graph[int]) -> Iterator[Violation]:
    """Yield an error if the nodes have an input rate, but the run does not simulate loading."""
    key, properties = 'input_samples_per_second', scenario.training.properties
    if key not in graph.graph:
        return
    if scenario.parallelism is not None:
        subject = 'a `parallelism` plan'
    elif not properties.learns or properties.splits_model or properties.timeless:
        subject = scenario.training.name
    else:
        return
    message = f'Loading is simulated in data-parallel training, not in {subject}. Remove this key.'
    place = ('cluster', 'topology', scenario.cluster.topology.name, key)
    yield Violation(place, message, at_key=True)


def check_worker_per_node(scenario: Scenario, graph: nx.Graph[int]) -> Iterator[Violation]:
    """Yield an error if `cluster.worker_per_node` conflicts with the rest of the scenario."""
    if not scenario.cluster.worker_per_node:
        return
    training = scenario.training
    if not gpus_by_node(graph):
        problem = (
            f'The topology {scenario.cluster.topology.name} has no GPU nodes. Use `gpu_nodes` or '
            '`multi_site`, or remove this key.'
        )
    elif scenario.parallelism is not None:
        problem = (
            '`parallelism` already groups GPUs into workers. Remove this key, and choose the size '
            'of a worker with `parallelism.data`.'
        )
    elif not training.properties.learns or training.properties.splits_model:
        problem = (
            f'This key applies to data-parallel training, but {training.name} assigns work to '
            'single GPUs. Remove it.'
        )
    else:
        return
    yield Violation(('cluster', 'worker_per_node'), problem, at_key=True)
