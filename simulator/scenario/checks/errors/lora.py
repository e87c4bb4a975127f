"""Checks of `lora` in `learning.simulate_as` against the ways to split a model."""

from __future__ import annotations

from collections.abc import Iterator

from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.keys.schema import Scenario
from bosphorus.simulator.signatures import Violation
from bosphorus.simulator.training import RunInfo

NEGLIGIBLE_ADAPTERS = 0.01
"""The size of the adapters, relative to the frozen weights, that a plan may leave out."""


def check_lora(scenario: Scenario, info: RunInfo) -> Iterator[Violation]:
    """Yield an error if a part of the run would be charged for training all weights."""
    large, plan, training = info.scale.large, scenario.parallelism, scenario.training
    if large is None:
        return
    if large.frozen and training.properties.splits_model:
        message = (
            f'{training.name} does not model frozen weights. Remove `lora` from '
            '`learning.simulate_as`, or split the model with `parallelism`.'
        )
        yield Violation(('training', training.name), message, at_key=True)
    if plan is None:
        return
    if large.frozen and not plan.lora:
        message = (
            '`learning.simulate_as` has `lora`, but this plan trains all weights. Set '
            '`parallelism.lora: true`.'
        )
        yield Violation(('parallelism',), message, at_key=True)
    elif plan.lora and not large.frozen and (info.workers > 1 or info.servers):
        message = (
            'The workers exchange adapters, whose size is not specified. Add `lora: {rank: 8}` to '
            'the options of the model in `learning.simulate_as`.'
        )
        yield Violation(('parallelism', 'lora'), message, at_key=True)
    elif large.frozen and (ratio := (large.parameters or 0) / large.frozen) > NEGLIGIBLE_ADAPTERS:
        warn(
            f'The adapters are {ratio:.1%} of the frozen weights, but `parallelism` does not count '
            'their compute, memory and traffic within a worker.',
            kind='approximate_costs',
        )
