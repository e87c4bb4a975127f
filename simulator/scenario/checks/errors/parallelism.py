"""Check the `parallelism` section against the cluster, the model and the algorithm."""

from __future__ import annotations

from collections.abc import Iterator
from math import prod

import networkx as nx

from bosphorus.simulator.assembly.cluster import device_profile_of
from bosphorus.simulator.assembly.deployment import architecture_of, plan_of
from bosphorus.simulator.keys.schema import Scenario
from bosphorus.simulator.signatures import Violation
from bosphorus.simulator.training.basics.run_info import nodes_with


def check_requirements(scenario: Scenario, graph: nx.Graph[int]) -> Iterator[Violation]:
    """Yield an error for each unmet prerequisite of the `parallelism` section.

    The plan itself is validated by `check_plan`.
    """
    if architecture_of(scenario) is None:
        message = (
            '`parallelism` requires the architecture of a decoder-only transformer. Specify '
            'a model such as llama3_70b, or use {transformer: {...}} or {huggingface: {path: '
            'config.json}}.'
        )
        yield Violation(('learning', 'simulate_as'), message, at_key=True)
    if device_profile_of(scenario.cluster) is None:
        message = (
            '`parallelism` requires a device profile. Specify a preset such as h100_80gb, or '
            'use {profile: FILE} with a file from `bosphorus calibrate`.'
        )
        yield Violation(('cluster', 'device'), message, at_key=True)
    if 'contacts' in graph.graph:
        message = (
            '`parallelism` times the traffic within a worker on links that are always up, so it '
            'cannot follow a contact plan. Remove the columns `start` and `end`, or `parallelism`.'
        )
        yield Violation(('cluster', 'topology'), message, at_key=True)
    gpus = nodes_with(graph, 'worker')
    if gpus != list(range(len(gpus))):
        message = (
            '`parallelism` requires the workers to have the lowest node numbers. List the '
            'servers after the workers in the topology.'
        )
        yield Violation(('cluster', 'topology'), message, at_key=True)
    training = scenario.training
    properties = training.properties
    if properties.splits_model or properties.timeless or not properties.learns:
        message = f'{training.name} cannot be combined with `parallelism`. Remove one of them.'
        yield Violation(('training', training.name), message, at_key=True)


def check_plan(scenario: Scenario, graph: nx.Graph[int]) -> Iterator[Violation]:
    """Yield the reasons why the plan is infeasible for this cluster and model."""
    section, model = scenario.parallelism, architecture_of(scenario)
    if section is None or model is None:
        return
    gpus, plan = len(nodes_with(graph, 'worker')), plan_of(section, graph)
    if gpus % plan.gpus:
        degrees = {'tensor': plan.tensor, 'pipeline': plan.pipeline}
        if plan.context > 1:
            degrees['context'] = plan.context
        if section.data is not None:
            degrees['data'] = plan.data
        size = prod(degrees.values())
        message = (
            f'{" x ".join(degrees)} = {" x ".join(map(str, degrees.values()))} = {size} does '
            f"not divide the cluster's {gpus} GPUs. Change the degrees, or use "
            f'{-(-gpus // size) * size} GPUs.'
        )
        yield Violation(('parallelism',), message, at_key=True)
        return
    from bosphorus.simulator.training.plans.validity import (
        batch_error,
        plan_errors,
        precision_errors,
    )

    workers = gpus // plan.gpus
    if workers > 1 and (message := batch_error(section.global_batch_size, plan, workers)):
        yield Violation(('parallelism', 'global_batch_size'), message)
        return
    errors = list(plan_errors(model, plan, workers))
    if profile := device_profile_of(scenario.cluster):
        errors += precision_errors(model, plan, profile)
    for key, message in errors:
        yield Violation(('parallelism', key), message)
