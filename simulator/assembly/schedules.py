"""Apply `learning.lr_schedule`: as factors on the learning rate, or as a PyTorch scheduler."""

from __future__ import annotations

from bosphorus.simulator.keys.schema import Learning
from bosphorus.simulator.learning import Optimizer, Schedule
from bosphorus.simulator.learning.optimizers.optimizer import module_update, needs_module
from bosphorus.simulator.learning.optimizers.schedules import unit_factor
from bosphorus.simulator.learning.torch_backend.detection import is_torch_schedule


def scheduled_optimizer(section: Learning) -> Optimizer:
    """Return `learning.optimizer`, with the scheduler attached if both are PyTorch's."""
    optimizer: Optimizer = section.optimizer()
    update = module_update(optimizer.update)
    if update is not None and is_torch_schedule(schedule := section.lr_schedule()):
        optimizer = update.with_schedule(schedule)
    return optimizer


def build_schedule(section: Learning) -> Schedule | None:
    """Return the factors on the learning rate, or None if there are none, which is faster."""
    schedule: Schedule = section.lr_schedule()
    if not is_torch_schedule(schedule):
        return None if schedule is unit_factor else schedule
    if needs_module(section.optimizer().update):
        return None
    return schedule.factors(section.optimizer.options.get('lr'))
