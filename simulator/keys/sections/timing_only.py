"""Defaults of timing-only runs, which simulate the costs of a model without training one."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

from bosphorus.simulator.cluster.engine.tcp_warmup import WARMUP_CALLS
from bosphorus.simulator.diagnostics.messages import no_effect
from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.registry import KINDS, TrainingProperties
from bosphorus.simulator.results.settings import lookup

_PROXY: Mapping[str, Any] = {
    'data': {'builtin:blobs': {'samples': 20_011, 'dimensions': 31}},
    'model': {'builtin:mlp': {'hidden': [31] * 7}},
}
PLACEHOLDER: Mapping[str, Any] = {
    **_PROXY,
    'optimizer': {'builtin:sgd': {'lr': 0.01}},
    'batch_size': 2,
}
"""Placeholder data and model for timing-only runs. Their results are not reported."""

LOCKSTEP_ROUNDS = 2  # if every round ends with the same model everywhere, all take equally long
DEFAULT_ROUNDS = 20  # otherwise they differ, and none must dominate
RANDOM_LINK_KEYS = ('jitter', 'message_loss')


def effective_keys(*, has_plan: bool) -> tuple[str, ...]:
    """Return the keys of `learning` that affect a timing-only run."""
    if has_plan:
        return ('simulate_as',)
    batch_keys = ('batch_size', 'global_batch_size', 'gradient_accumulation_steps')
    return (*batch_keys, 'optimizer', 'simulate_as')


def with_defaults(scenario: Any, standardize: Callable[[Any], Mapping[str, Any]]) -> Any:
    """Fill in the training algorithm of a plan, and what a timing-only scenario may leave out.

    *standardize* converts the keys of the `learning` section to their standard spelling.
    """
    if not isinstance(scenario, Mapping):
        return scenario
    has_plan = scenario.get('parallelism') is not None
    if has_plan:
        scenario = {'training': 'single_worker', **scenario}
    learning = scenario.get('learning') or {}
    if not isinstance(learning, Mapping) or _PROXY.keys() & standardize(learning).keys():
        return scenario
    learning = standardize(learning)
    training = _training_properties(scenario)
    has_costs = (
        learning.get('simulate_as') is not None and training.learns and not training.timeless
    )
    if not has_plan and not has_costs:
        return scenario
    for key in learning:
        if key not in effective_keys(has_plan=has_plan):
            warn(
                no_effect(
                    f'`learning.{key}` has no effect because a run without `data` and `model` is '
                    'timing-only.',
                    f'learning.{key}',
                )
            )
    if has_plan:
        kept = {key: value for key, value in learning.items() if key != 'global_batch_size'}
        return {**scenario, 'learning': {**kept, **PLACEHOLDER}}
    is_lockstep = training.has_barrier and not _has_random_links(scenario.get('cluster'))
    is_ideal = lookup(scenario, 'cluster.transport') in ('ideal', {'ideal': {}})
    lockstep_rounds = LOCKSTEP_ROUNDS if is_ideal else WARMUP_CALLS + 1
    rounds = lockstep_rounds if is_lockstep else DEFAULT_ROUNDS
    stop = {} if _has_disturbances(scenario) else {'stop': {'rounds': rounds}}
    return {**stop, **scenario, 'learning': {'optimizer': 'builtin:adam', **learning, **_PROXY}}


def _training_properties(scenario: Mapping[str, Any]) -> TrainingProperties:
    """Return the properties of the algorithm in `training`, or the defaults if it is invalid."""
    chosen = scenario.get('training')
    name = str(next(iter(chosen), '') if isinstance(chosen, Mapping) else chosen)
    return KINDS.entry(name).properties if name in KINDS else TrainingProperties()


def _has_disturbances(scenario: Mapping[str, Any]) -> bool:
    """Return whether the cluster has stragglers or faults, which a few rounds could miss."""
    cluster = scenario.get('cluster')
    if not isinstance(cluster, Mapping):
        return False
    return bool(cluster.get('faults')) or cluster.get('stragglers', 'none') != 'none'


def _has_random_links(section: Any) -> bool:
    """Return whether a link anywhere in *section* delays or loses messages at random."""
    return isinstance(section, Mapping) and any(
        bool(value) if key in RANDOM_LINK_KEYS else _has_random_links(value)
        for key, value in section.items()
    )
