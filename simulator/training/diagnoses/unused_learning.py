"""Warn if the programs trained without the scenario's optimizer or learning rate schedule."""

from __future__ import annotations

from collections.abc import Iterator

from bosphorus.simulator.diagnostics.messages import no_effect
from bosphorus.simulator.registry import OPTIMIZERS
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.training.basics.usage import Usage
from bosphorus.simulator.training.experiment import Experiment

_COMPUTING = frozenset({'gradient', 'contribution', 'train', 'call'})


def unused_learning_settings(experiment: Experiment, usage: Usage) -> Iterator[str]:
    """Yield a warning for each of the two settings that no program has used or read."""
    has_computed = any(calls & _COMPUTING for calls in usage.calls.values())
    if not (has_computed and experiment.scoreboard.steps):  # other warnings explain such a run
        return
    optimizer = experiment.optimizer_choice
    if optimizer is not None and 'optimizer' not in usage.applied:
        yield from _unused_optimizer(optimizer, usage.optimizer_options)
    if experiment.schedule is not None and 'lr_schedule' not in usage.applied:
        yield no_effect(
            '`learning.lr_schedule` had no effect, because the programs take their own steps. '
            'Call `node.optimize`, multiply the steps by `node.lr_factors`, or remove the '
            'schedule.',
            'learning.lr_schedule',
        )


def _unused_optimizer(optimizer: Choice, read: set[str]) -> Iterator[str]:
    """Yield a warning unless the options that the programs have *read* define the optimizer."""
    plain = OPTIMIZERS.choice('sgd')
    if optimizer == plain:  # the key is required
        return
    if not read:
        yield no_effect(
            '`learning.optimizer` had no effect, because the programs take their own steps or '
            'pass their own optimizer. Call `node.optimize`, or set `optimizer: sgd` without '
            'options.',
            'learning.optimizer',
        )
        return
    defaults = {item.name: item.default for item in optimizer.entry.parameters.values()}
    if optimizer.expanded.properties.is_sgd:
        defaults |= plain.options  # a shorthand may have a momentum by default
    unused = [
        f'`{name}`'
        for name, value in optimizer.options.items()
        if name not in read and value != defaults.get(name)
    ]
    if read == {'lr'} and not optimizer.expanded.properties.is_sgd:
        unused = [f'the update rule of {optimizer.name}']
    if unused:
        yield no_effect(
            f'`learning.optimizer`: The programs take their own steps, so {", ".join(unused)} had '
            'no effect. Call `node.optimize`, or use `sgd` with only the options that they read.',
            'learning.optimizer',
        )
