"""Describe a `RunSetup` as the `RunInfo` that the callbacks of components receive."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from functools import cached_property
from math import ceil
from typing import TYPE_CHECKING, Any

from bosphorus.simulator.assembly.adversary import byzantine_workers
from bosphorus.simulator.assembly.deployment import simulated_tokens, stop_of
from bosphorus.simulator.assembly.learning import scale_of
from bosphorus.simulator.assembly.speeds import predicted_gpu
from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.keys.schema import Scenario
from bosphorus.simulator.keys.sections.batches import batch_sizes
from bosphorus.simulator.learning.optimizers.optimizer import needs_module
from bosphorus.simulator.learning.samples.token_counts import mean_tokens, predicts_next_token
from bosphorus.simulator.learning.torch_backend.detection import optimizer_for
from bosphorus.simulator.training import RunInfo
from bosphorus.simulator.training.basics.footprint.memory import moments_of
from bosphorus.simulator.training.basics.run_info import nodes_with

if TYPE_CHECKING:
    from bosphorus.simulator.assembly.setup import LearningSetup, RunSetup


def describe_run(setup: RunSetup) -> RunInfo:
    """Return the `RunInfo` of a run.

    Fields that need the links or the dataset are filled in on first use. The default `f` of a rule
    is chosen before the run is checked, so it must not wait for a dataset or fail with one.
    """
    section, graph = setup.scenario.learning, setup.graph
    attackers = byzantine_workers(setup.scenario, graph)
    info = _LazyRunInfo.__new__(_LazyRunInfo)
    vars(info).update(
        _setup=setup,
        graph=graph,
        seed=setup.scenario.seed,
        workers=len(nodes_with(graph, 'worker')),
        servers=len(nodes_with(graph, 'server')),
        byzantine=len(attackers),
        byzantine_at=attackers,
        adversary_at=byzantine_workers(setup.scenario, graph, also_honest=True),
        optimizer=section.optimizer if section else None,
        partition=section.partition if section else None,
        passes_per_step=section.passes_per_step if section else 1,
    )
    return info


def _lazy(read: Callable[[RunSetup], Any]) -> Any:
    """Return a field of `_LazyRunInfo` whose value *read* takes from the setup on first use."""
    return cached_property(lambda info: read(vars(info)['_setup']))


class _LazyRunInfo(RunInfo):
    network = _lazy(lambda setup: setup.cluster.network)
    devices = _lazy(lambda setup: setup.cluster.devices)
    deployment = _lazy(lambda setup: setup.cluster.deployment)
    node_grouping = _lazy(lambda setup: setup.cluster.node_grouping)
    plans = _lazy(lambda setup: {} if setup.cluster.plans is None else setup.cluster.plans)
    gpu = _lazy(lambda setup: predicted_gpu(setup.scenario))
    link_settings = _lazy(lambda setup: setup.link_settings)
    model = _lazy(lambda setup: setup.learning and setup.learning.model)
    parameters = _lazy(lambda setup: setup.learning and setup.learning.model.dimension)
    inputs = _lazy(
        lambda setup: setup.learning.data.train.inputs.shape[1:] if setup.learning else ()
    )
    scale = _lazy(
        lambda setup: scale_of(
            setup.scenario.learning, setup.learning.model if setup.learning else None
        )
    )
    moments = _lazy(lambda setup: _count_moments(setup))  # noqa: PLW0108 - it is defined below
    batch = _lazy(lambda setup: _common_batch_size(setup.scenario, setup.learning))
    rounds = _lazy(lambda setup: _round_limit(setup.scenario, setup.learning))


def _count_moments(setup: RunSetup) -> int:
    if setup.scenario.learning is None:
        return 0
    optimizer = setup.scenario.learning.optimizer()
    if needs_module(optimizer.update):
        with suppress(DataError):  # a check reports it at its own key
            optimizer = optimizer_for(setup.model, optimizer)
    return moments_of(optimizer)


def _common_batch_size(scenario: Scenario, setup: LearningSetup | None) -> int | None:
    """Return the batch size per device if all use the same size, and None otherwise."""
    if setup is None or scenario.learning is None:
        return None
    shards = setup.shards
    sizes = batch_sizes(scenario.learning.batch_size, len(shards))
    distinct = {
        ceil(len(shard) / gpus) if size is None else size
        for shard, size, gpus in zip(shards, sizes, setup.gpus or [1] * len(shards), strict=True)
    }
    return distinct.pop() if len(distinct) == 1 else None


def _round_limit(scenario: Scenario, setup: LearningSetup | None) -> int | None:
    """Return the round limit that the stop conditions imply, or None if it is unknown."""
    stop = stop_of(scenario)
    options = scenario.training.options
    if stop.has_target or stop.epsilon is not None:
        return None
    if stop.steps is None and (stop.rounds is not None or not (stop.epochs or stop.tokens)):
        return stop.rounds
    if options.get('local_growth', 1.0) != 1.0:
        return None
    limits = [stop.rounds] if stop.rounds else []
    if stop.steps is not None:
        steps = scenario.training.properties.steps_per_round(**options)
        if not steps:
            return stop.rounds
        limits.append(ceil(stop.steps / steps))
    if setup and (stop.epochs or stop.tokens) and (samples := samples_per_round(scenario, setup)):
        if stop.epochs:
            limits.append(ceil(stop.epochs * len(setup.data.train.inputs) / samples))
        if stop.tokens and (rates := simulated_tokens(scenario)):
            limits.append(ceil(stop.tokens / (rates.per_sample * samples)))
        elif stop.tokens and predicts_next_token(setup.data.task):
            limits.append(ceil(stop.tokens / (mean_tokens(setup.data) * samples)))
    return min(limits, default=None)


def samples_per_round(scenario: Scenario, setup: LearningSetup | None) -> int:
    """Return the number of samples processed in the first round, or 0 if it is unknown."""
    if setup is None or scenario.learning is None:
        return 0
    steps = scenario.training.properties.steps_per_round(**scenario.training.options)
    if steps is None:
        return 0
    sizes = batch_sizes(scenario.learning.batch_size, len(setup.shards), setup.gpus)
    batches = steps * scenario.learning.passes_per_step
    return batches * sum(
        len(shard) if size is None else size
        for shard, size in zip(setup.shards, sizes, strict=True)
    )
