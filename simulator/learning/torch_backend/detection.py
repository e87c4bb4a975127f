"""Recognize a user's PyTorch module without importing the code that trains it."""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING, Any, TypeGuard

if TYPE_CHECKING:
    from bosphorus.simulator.learning.optimizers.optimizer import Optimizer
    from bosphorus.simulator.learning.torch_backend.model import TorchModel
    from bosphorus.simulator.learning.torch_backend.state.schedulers import TorchSchedule
    from bosphorus.simulator.results.schema.entries import Direction


def is_torch_model(model: object) -> TypeGuard[TorchModel]:
    """Return whether *model* is a `TorchModel`."""
    return _is_instance(model, 'model', 'TorchModel')


def metric_directions(model: object) -> dict[str, Direction]:
    """Return the best direction of each metric that *model* defines, by name."""
    return model.scorer.metric_directions() if is_torch_model(model) else {}


def optimizer_for(model: Any, optimizer: Optimizer) -> Optimizer:
    """Return the version of *optimizer* that trains *model*.

    Raises
    ------
    DataError
        If it is a PyTorch optimizer that cannot train this model.
    """
    if is_torch_model(model):
        return model.bind(optimizer)
    update: Any = optimizer.update
    if _is_instance(update, 'optimizers.update', 'TorchUpdate'):
        update.session(())  # raises
    return optimizer


def is_torch_schedule(schedule: object) -> TypeGuard[TorchSchedule]:
    """Return whether *schedule* is a PyTorch scheduler."""
    return _is_instance(schedule, 'state.schedulers', 'TorchSchedule')


def _is_instance(value: object, module: str, class_name: str) -> bool:
    # A class has no instances before its module is imported.
    loaded = sys.modules.get(f'{__package__}.{module}')
    return isinstance(value, getattr(loaded, class_name, ()))
