"""Search for the best values of the `parallelism` keys that a scenario leaves unset."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import replace
from math import prod
from pathlib import Path
from typing import Any

from bosphorus.simulator.assembly.cluster import build_cluster_setup
from bosphorus.simulator.assembly.deployment import deployment_of, site_size
from bosphorus.simulator.assembly.predictions import memory_requirements
from bosphorus.simulator.assembly.setup import build_run_info
from bosphorus.simulator.cluster.devices.presets import DEFAULT_STACK
from bosphorus.simulator.diagnostics.errors import BosphorusError, Problem, ScenarioError
from bosphorus.simulator.keys.schema import Scenario
from bosphorus.simulator.keys.sections.parallelism import Parallelism
from bosphorus.simulator.scenario.checks.errors.parallelism import check_requirements
from bosphorus.simulator.scenario.load import load
from bosphorus.simulator.signatures import Violation
from bosphorus.simulator.signatures.problems import missing_key
from bosphorus.simulator.training.plans.search import SearchResult, search
from bosphorus.simulator.units import format_bytes

DEGREES = ('tensor', 'pipeline', 'data')


def load_open_scenario(path: Path, sets: Iterable[str] = ()) -> Scenario:
    """Load a scenario for a parallelism plan search, ignoring `variants` and `vary`.

    Its parallelism plan does not have to be complete or valid.
    """
    (spec,) = load(path, sets=sets, checks=_check, base_only=True)
    return spec.scenario


def _check(scenario: Scenario) -> Iterator[Violation]:
    if scenario.parallelism is None:
        message = missing_key(
            ' Add the section with at least the batch size, such as {global_batch_size: 1024}.'
        )
        yield Violation(('parallelism',), message, at_key=True)
        return
    try:
        world = build_cluster_setup(scenario.cluster, scenario.seed)
    except BosphorusError as error:
        yield Violation(('cluster',), str(error), at_key=True)
    else:
        yield from check_requirements(scenario, world.graph)


def best_plans(scenario: Scenario, top: int) -> tuple[SearchResult, int]:
    """Search for the *top* fastest ways to parallelize the model over the GPUs of a worker.

    Return the search result and the number of such workers that fit in the cluster.

    Raises
    ------
    ScenarioError
        If no plan is possible, or none fits in memory.
    """
    section, world = scenario.parallelism, build_cluster_setup(scenario.cluster, scenario.seed)
    deployment = deployment_of(scenario, world.graph, world.network, world.devices)
    assert section is not None  # noqa: S101 - see `_check`
    assert deployment is not None  # noqa: S101
    settings: dict[str, Any] = section.model_dump(exclude_unset=True, exclude_none=True)
    settings['layers'] = tuple(section.layers)
    settings['schedule'] = section.schedule
    settings.pop('check_memory', None)
    degrees = [settings[key] for key in DEGREES if key in settings]
    fixed, site = prod(degrees) * section.context, site_size(world.graph)
    sizes = [fixed] if len(degrees) == len(DEGREES) else range(site, world.workers + 1, site)
    gpus = next((size for size in sizes if size % fixed == 0 == world.workers % size), None)
    if gpus is None:
        raise _error(
            f"The product of the parallelism degrees ({fixed}) does not divide the cluster's "
            f'{world.workers} GPUs. Change the degrees or leave them unset.'
        )
    workers = world.workers // gpus
    if (batch := section.global_batch_size) % workers:
        raise _error(
            f'`global_batch_size` must be a multiple of the {workers} workers, found {batch}. '
            f'Use {-(-batch // world.workers) * world.workers}.'
        )
    settings['global_batch_size'] = batch // workers
    state = _algorithm_state(scenario, workers, gpus) if workers > 1 else 0.0
    result = search(replace(deployment, workers=1), gpus, settings, top, state)
    if result.smallest is None:
        raise _error(
            f'No valid parallelism plan exists for {gpus} GPUs. For example, one candidate '
            f'failed with this error: {result.rejection}'
        )
    if not result.ranking:
        needed, plan = result.smallest
        capacity = format_bytes(result.capacity)
        raise _error(
            f'None of the {result.possible} valid plans for {gpus} GPUs fits in {capacity}. '
            f'The smallest requires {format_bytes(needed)} per GPU (tensor {plan.tensor}, '
            f'pipeline {plan.pipeline}, data {plan.data}, zero {plan.zero}, recompute '
            f'{plan.recompute}). Use more or larger GPUs, or leave more plan settings unset '
            'so that the search can choose them.'
        )
    return result, workers


def _algorithm_state(scenario: Scenario, workers: int, gpus: int) -> float:
    """Return the bytes per GPU that `training` adds, which are equal for all plans on *gpus*."""
    section = Parallelism(data=gpus, global_batch_size=workers * gpus)
    unsplit = scenario.model_copy(update={'parallelism': section})
    return memory_requirements(unsplit, build_run_info(unsplit))[0].bytes['algorithm state']


def assumed_device(scenario: Scenario) -> dict[str, Any]:
    """Return `cluster.device` with the stack that the search uses, or {} if it has no preset.

    A run's default stack depends on the plan, but one ranking needs one stack.
    """
    device = scenario.cluster.device
    if not device.preset:
        return {}
    implied = device.model_validate({'preset': device.preset}).model_dump(mode='json')
    settings = device.model_dump(mode='json')
    written = {key: value for key, value in settings.items() if value != implied[key]}
    return {'preset': device.preset, **written, 'stack': device.stack or DEFAULT_STACK}


def _error(message: str) -> ScenarioError:
    return ScenarioError([Problem(message, 'parallelism')])
