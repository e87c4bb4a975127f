"""The size of the step that a model takes per gradient."""

from __future__ import annotations

from statistics import fmean
from typing import NamedTuple

from bosphorus.analysis.groups import Group
from bosphorus.analysis.reading.load import at


class StepSize(NamedTuple):
    """How far the gradients of a group's runs moved the model."""

    weight: float | None  # of one gradient; None if it was not measured
    full_steps: float  # the total weight of one gradient from each worker that trains at once
    lr: float
    optimizers: tuple[str, ...]

    def ratio_to(self, other: StepSize) -> float:
        """Return how many times larger the algorithm makes these steps than *other*.

        Averaging over fewer workers does not count, and neither does a larger learning rate. A
        smaller one compensates, if the optimizers are the same.
        """
        ratio = self.full_steps / other.full_steps
        if self.weight and other.weight:
            ratio = min(ratio, self.weight / other.weight)
        if self.has_lower_rate(other):
            ratio *= self.lr / other.lr
        return ratio

    def has_lower_rate(self, other: StepSize) -> bool:
        """Return whether the optimizers are those of *other*, with a smaller learning rate."""
        return self.optimizers == other.optimizers and self.lr < other.lr


def step_size(group: Group) -> StepSize | None:
    """Return the mean step size over the seeds, or None if the runs could not follow it."""
    if 'step_size' not in group.first.manifest:  # assume one step per round
        return StepSize(None, 1, learning_rate(group)[1], (_optimizer_name(group),))
    sizes = [size for run in group.runs if (size := run.manifest.get('step_size'))]
    if not sizes:
        return None
    return StepSize(
        fmean(size['weight'] for size in sizes),
        fmean(size['weight'] * size['concurrency'] for size in sizes),
        sizes[0]['lr'],
        tuple(sizes[0]['optimizers']),
    )


def learning_rate(group: Group) -> tuple[str, float]:
    """Return the key and the value of a group's learning rate."""
    key = f'learning.optimizer.{_optimizer_name(group)}.lr'
    return key, float(at(group.scenario, key) or 0.01)


def _optimizer_name(group: Group) -> str:
    optimizer = at(group.scenario, 'learning.optimizer')
    return str(next(iter(optimizer)) if isinstance(optimizer, dict) else optimizer)
