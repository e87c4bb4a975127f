"""Try a PyTorch optimizer before the run, to report its errors and to find out what it needs."""

from __future__ import annotations

from collections import Counter
from dataclasses import replace
from typing import Any

import numpy as np

from bosphorus.simulator.diagnostics.messages import USER_CODE, no_effect
from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.host.seeding import seeded
from bosphorus.simulator.host.torch_internals import has_scheduler
from bosphorus.simulator.identity.reach import hash_objects
from bosphorus.simulator.learning.optimizers.optimizer import Position
from bosphorus.simulator.learning.torch_backend.optimizers.session import (
    Make,
    Session,
    Target,
    TorchState,
    Traits,
    configure,
    optimizer_state,
)
from bosphorus.simulator.learning.torch_backend.preparation.calls import Calls
from bosphorus.simulator.learning.torch_backend.state.joint import JointOptimizer, has_eval
from bosphorus.simulator.learning.torch_backend.state.object_state import common_objects
from bosphorus.simulator.learning.torch_backend.state.replica import Replica
from bosphorus.simulator.learning.torch_backend.state.schedulers import (
    AppliedFactors,
    is_optimizer,
    is_scheduler,
)


def try_optimizer(make: Make, target: Target) -> Traits:
    """Create the optimizer for two different sets of weights, and take one step.

    Raises
    ------
    DataError
        If the optimizer or a scheduler cannot be used.
    """
    replicas = target.new_replica(), target.new_replica()
    replicas[1].vector.mul_(2).add_(1)
    replicas[0].track()
    untouched = replicas[0].objects.save()
    calls = Calls()
    with seeded(0):
        configurations = [configure(make, replicas[0].module)]
        with calls.recording():  # not the first construction, which imports much of PyTorch
            configurations.append(configure(make, replicas[1].module))
        writes_module = not all(map(np.array_equal, untouched, replicas[0].objects.save()))
        traits = Traits(common=common_objects(*configurations), reads_weights=True)
        states = []
        for own, replica in zip(configurations, replicas, strict=True):
            replica.track()
            states.append(optimizer_state(own, replica, traits, target.device).save())
        traits = traits._replace(reads_weights=not all(map(np.array_equal, *states)))
        uncounted = replace(target, is_rate_zero=Counter())
        session = Session(make, uncounted, traits, replicas[0], configurations[0])
        configured = replicas[0].objects.save()
        session.load(TorchState(np.array(Position()), *session.initial))
        configuration, vector = configurations[0], replicas[0].vector
        optimizer = configuration.optimizer
        schedulers = [
            value
            for value in session.objects.objects
            if is_scheduler(value) and hasattr(value, 'last_epoch')
        ]
        weights, progress = vector.clone(), _progress(optimizer, schedulers)
        digest = hash_objects(configuration, weights=False)
        session.step(weights.clone(), target.device.torch.ones_like(weights), 1.0)
        sets_lr = _progress(optimizer, schedulers) != progress
        stepped = session.objects.save()
        if has_eval(optimizer):
            session.evaluation_weights(weights)
    if target.workers > 1:
        calls.warn_of_communication()
    if not configuration.schedulers and not sets_lr:
        _warn_of_idle_scheduler(session, schedulers)
    session.objects.restore(session.initial)
    replicas[0].objects.restore(configured)
    vector.copy_(weights)
    unsaved = session.objects.unsaved
    if not unsaved and hash_objects(configuration, weights=False) != digest:
        unsaved = 'an object outside of it, such as a global variable or a class attribute'
    if unsaved:
        warn(
            f'optimizer: The PyTorch optimizer keeps state in {unsaved}. A run cannot save that '
            'state, and workers may share it. Keep it in numbers, lists or tensors that the '
            'optimizer or its function creates.',
            kind='assumption_violated',
        )
    return traits._replace(
        moments=round(stepped.count_elements() / len(weights)),
        writes_module=writes_module,
        reaches_module=writes_module or _reaches_module(session, replicas[0]),
        sets_lr=sets_lr,
        is_scheduled=bool(configuration.schedulers),
        has_eval=has_eval(optimizer),
        unsaved=unsaved,
        factors=next((AppliedFactors(item.interval) for item in configuration.schedulers), None),
    )


def _progress(optimizer: Any, schedulers: list[Any]) -> list[Any]:
    """Return the learning rates, and the step counts of the schedulers."""
    rates = [repr(group.get('lr')) for group in optimizer.param_groups]
    return [*rates, *(scheduler.last_epoch for scheduler in schedulers)]


def _warn_of_idle_scheduler(session: Session, schedulers: list[Any]) -> None:
    """Warn of a scheduler that the trial has not stepped, unless a hook or subclass may do so."""
    optimizers = [value for value in session.objects.objects if is_optimizer(value)]
    optimizers = [value for value in optimizers if not isinstance(value, type)]
    is_attached = any(map(has_scheduler, optimizers))
    may_step_later = not all(map(_is_stock, optimizers))
    if (schedulers and not may_step_later) or (is_attached and not schedulers):
        lr = float(session.configuration.optimizer.param_groups[0]['lr'])
        warn(
            no_effect(
                'optimizer: A scheduler is attached to the PyTorch optimizer but never stepped, '
                f'so the learning rate stays at {lr:g}. Return it from the function, as in '
                '`return optimizer, scheduler`.',
                USER_CODE,
            )
        )


def _reaches_module(session: Session, replica: Replica) -> bool:
    """Return whether an optimizer refers to more of the module than its trainable parameters."""
    parts = replica.objects.owned | {*map(id, replica.module.buffers())}
    if _is_stock(session.configuration.optimizer):  # it skips parameters without a gradient
        parts -= {*map(id, replica.module.parameters())}
    return not parts.isdisjoint(session.objects.reached)


def _is_stock(optimizer: Any) -> bool:
    if isinstance(optimizer, JointOptimizer):
        return all(map(_is_stock, optimizer.parts))
    hooks = (getattr(optimizer, f'_optimizer_step_{when}_hooks', ()) for when in ('pre', 'post'))
    return type(optimizer).__module__.startswith('torch.') and not any(hooks)
