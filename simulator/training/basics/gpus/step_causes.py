"""Measure how much of a plan's step is due to slow GPUs and to slowed links.

The `Breakdown` of a step counts a slow GPU as computing, and every wait for another stage as
bubble. It leaves the cost of faults and the wait for a slow worker to `outside`.
"""

from __future__ import annotations

from array import array
from collections.abc import Callable, Sequence
from math import isclose
from typing import TYPE_CHECKING, Any, NamedTuple

import numpy as np

from bosphorus.simulator.training.basics.gpus.deployment import Deployment, Floats
from bosphorus.simulator.training.basics.gpus.passes import bubble_share

if TYPE_CHECKING:  # the module imports Numba, which a finished study does not need
    from bosphorus.simulator.training.basics.gpus.step import Breakdown, StepResult

TYPICAL = 0.25  # quantile of the GPUs' step times, so that most GPUs may be slow
MOST = 0.7  # fraction of the lost time during which a listed GPU was the slowest
EQUALLY_SLOW = 0.99  # of the time of the slowest GPU
MAX_LISTED = 8
SMALL_WAIT = 1e-3  # of a step; a shorter wait beyond the bubble gets no second simulation
ROUNDING = 1e-9  # of a step


class Step(NamedTuple):
    """A simulated step, with the slowdown factor and the delay of each host."""

    result: StepResult
    slowdown: Floats
    delay: Floats


class Degradation(NamedTuple):
    """A worker's step under faults: with only its slowed GPUs, and with its slowed links too."""

    gpus: Step
    gpus_and_links: StepResult


class Awaited(NamedTuple):
    """What a run waits for per step: a worker's steps, and the seconds that it loses in them.

    The run's step is one step of every worker. If only half of them train at a time, it takes two
    *steps* in sequence. *links* has the parts of a `Breakdown`.
    """

    steps: float
    slow_gpus: float
    links: Floats


class StepCauses:
    """The time that one worker loses against a step on equally fast GPUs without faults.

    Attributes
    ----------
    even : StepResult
        The step if no GPU is slower than a typical one.
    correction : float array
        What to add to its `Breakdown`, for the waits that are not the bubble.
    excess : array of float
        For each sequence of steps, the seconds per step that stragglers and slower devices add.
    gpu_faults : float
        The seconds lost to faults that slow a GPU, if the worker never idled.
    link_faults : float array
        The same for faults that slow a link, by the parts of a `Breakdown`.
    """

    def __init__(self, deployment: Deployment, worker: int, nominal: StepResult):
        self.gpus = deployment.worker_gpus(worker)
        used = deployment.slowdown[: deployment.workers * deployment.plan.gpus]
        relative = deployment.slowdown / np.quantile(used, TYPICAL, method='lower')
        self._relative = relative[self.gpus]
        speedup = 1 / relative.clip(min=1)
        is_even = (self._relative <= 1).all()
        self.even = nominal if is_even else deployment.simulate(worker, speedup)
        self.correction = _correct_bubble(deployment, worker, self.even, speedup)
        self.excess = array('d')
        self.gpu_faults = 0.0
        self.link_faults = np.zeros(len(nominal.breakdown))
        self._excess_by_gpu = np.zeros(len(self.gpus))
        self._faults_by_gpu = np.zeros(len(self.gpus))

    def add_steps(self, steps: Sequence[Step]) -> None:
        """Record the *steps* between two synchronizations."""
        shares = [(step.result.seconds - self.even.seconds) / len(steps) for step in steps]
        self.excess.append(sum(shares))
        for step, share in zip(steps, shares, strict=True):
            self._excess_by_gpu += share * self._is_slowest(step)

    def add_faults(self, seconds: float, steady: StepResult, degradation: Degradation) -> None:
        """Record that faults degraded the *steady* step for some *seconds*."""
        gpus, both = degradation.gpus.result, degradation.gpus_and_links
        steps = seconds / both.seconds
        lost = steps * (gpus.seconds - steady.seconds)
        self.gpu_faults += lost
        self._faults_by_gpu += lost * self._is_slowest(degradation.gpus)
        self.link_faults += steps * _cost_of_links(both, gpus)

    def seconds_by_gpu(self, fault_weight: float) -> Floats:
        """Return the seconds per step that were lost while each GPU was the slowest."""
        return self._excess_by_gpu / len(self.excess) + fault_weight * self._faults_by_gpu

    def _is_slowest(self, step: Step) -> Floats:
        seconds = self.even.seconds * self._relative * step.slowdown[self.gpus]
        seconds += step.delay[self.gpus]
        return np.asarray(seconds >= EQUALLY_SLOW * seconds.max(), float)


def _correct_bubble(
    deployment: Deployment, worker: int, step: StepResult, slowdown: Floats
) -> Floats:
    """Return the change of each part that leaves only the bubble of equal stages on free links.

    The other waits count as communication if perfect links remove them, and else as imbalance.
    """
    share, threshold = bubble_share(deployment.plan), SMALL_WAIT * step.seconds
    bubble = step.breakdown.compute * share / (1 - share)
    if deployment.plan.pipeline == 1 or step.breakdown.bubble - bubble < threshold:
        return np.zeros(len(step.breakdown))
    unhindered = deployment.free_link_step(worker, slowdown)
    seconds = unhindered.breakdown + _cost_of_links(step, unhindered)
    parts = type(step.breakdown)(*seconds.tolist())
    return np.asarray(np.subtract(limit_bubble(parts, bubble), step.breakdown))


def limit_bubble(parts: Breakdown, seconds: float) -> Breakdown:
    """Count the part of the bubble that exceeds *seconds* as imbalance."""
    excess = max(0.0, parts.bubble - seconds)
    return parts._replace(bubble=parts.bubble - excess, imbalance=parts.imbalance + excess)


def _cost_of_links(slow: StepResult, fast: StepResult) -> Floats:
    """Return the growth of each part between two steps that differ only in their links.

    A stage idles while another one communicates, so the growth of the bubble counts as that of the
    other parts.
    """
    growth = np.subtract(slow.breakdown, fast.breakdown)
    bubble = slow.breakdown._fields.index('bubble')
    weights = growth.clip(min=0)
    weights[bubble] = 0.0
    if growth[bubble] > 0 and weights.any():
        growth += growth[bubble] * weights / weights.sum()
        growth[bubble] = 0.0
    return np.asarray(growth)


def summarize_causes(
    workers: Sequence[StepCauses],
    step_counts: Sequence[int],
    fault_weights: Sequence[float],
    step_seconds: float,
    find_awaited: Callable[[Floats, Floats], Awaited],
) -> dict[str, Any]:
    """Return the summary's `step_by_cause` and `slow_gpus`, or nothing if they would repeat `step`.

    *fault_weights* convert each worker's seconds under faults to seconds per step. *find_awaited*
    gets the seconds per step that are lost to slow GPUs and to slowed links, with a row per worker.
    """
    weighted = [*zip(workers, fault_weights, strict=True)]
    count = min(len(worker.excess) for worker in workers)
    losses = np.array([np.add(w.excess[:count], weight * w.gpu_faults) for w, weight in weighted])
    link_losses = np.array([weight * worker.link_faults for worker, weight in weighted])
    steps, slow, links = find_awaited(losses, link_losses)
    largest = losses.max(axis=0).mean()
    is_healthy = largest + link_losses.sum(axis=1).max() <= ROUNDING * step_seconds
    if is_healthy and isclose(steps, 1):
        return {}
    even = np.mean([worker.correction + worker.even.breakdown for worker in workers], axis=0)
    steps = max(1.0, min(steps, step_seconds / even.sum()))
    lost = slow + links.sum()
    # Communication between the workers may hide a part of the loss.
    fraction = min(1.0, max(0.0, step_seconds - steps * even.sum()) / lost) if lost > 0 else 0.0
    one_step = (even + fraction * links / steps).clip(min=0)
    parts = dict(zip(workers[0].even.breakdown._fields, one_step.tolist(), strict=True))
    parts['slow_gpus'] = fraction * slow
    if steps > 1 + ROUNDING:
        parts['left_out'] = float((steps - 1) * one_step.sum())
    outside = step_seconds - sum(parts.values())
    gpus = _list_slow_gpus(weighted, step_counts, largest) if slow else []
    return {
        'step_by_cause': {**parts, 'outside': outside * (outside > ROUNDING * step_seconds)},
        'slow_gpus': gpus,
    }


def _list_slow_gpus(
    workers: Sequence[tuple[StepCauses, float]], step_counts: Sequence[int], largest: float
) -> list[int]:
    """Return the GPUs that cause most of the *largest* loss per step, if they are few."""
    is_slow = [worker.seconds_by_gpu(weight) > MOST * largest for worker, weight in workers]
    gpus = np.concatenate([worker.gpus for worker, _ in workers])[np.concatenate(is_slow)]
    # If the workers take different numbers of steps, one with few long steps may lose less time in
    # total than the others.
    losses = [np.mean(worker.excess) + weight * worker.gpu_faults for worker, weight in workers]
    totals = np.multiply(losses, step_counts)
    of_listed = totals[[mask.any() for mask in is_slow]].sum()
    is_spread = np.ptp(step_counts) > 1 and of_listed < MOST * totals.sum()
    return [] if is_spread or len(gpus) > MAX_LISTED else list(gpus.tolist())
