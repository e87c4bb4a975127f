"""Summary metrics of a run with `parallelism`."""

from __future__ import annotations

from functools import partial
from typing import Any

import numpy as np

from bosphorus.simulator.learning.arrays import Integers
from bosphorus.simulator.training.basics.clock_rule import ClockRule
from bosphorus.simulator.training.basics.footprint.memory import Holding
from bosphorus.simulator.training.basics.gpus.deployment import Floats
from bosphorus.simulator.training.basics.gpus.passes import bubble_share
from bosphorus.simulator.training.basics.gpus.step import Breakdown
from bosphorus.simulator.training.basics.gpus.step_causes import (
    Awaited,
    limit_bubble,
    summarize_causes,
)
from bosphorus.simulator.training.experiment import Experiment
from bosphorus.simulator.training.plans.margins import margin_notes, outside_fit, plan_verdict

LEFT_BEHIND = 0.5  # of the median worker's steps, below which the others did not wait for a worker


def plan_summary(
    experiment: Experiment,
    fullest: Holding,
    policy: ClockRule | None = None,
    deadline: float | None = None,
) -> dict[str, Any]:
    """Return a run's step time, throughput, MFU and memory usage.

    *fullest* is the memory requirement of the GPU with the highest usage. Only steps applied to the
    model are counted, up to the last finished round or to the end of an outage. *policy* is that of
    the algorithm's servers, if it declares one, and *deadline* that of its federated rounds.
    """
    deployment, board, groups = experiment.deployment, experiment.scoreboard, experiment.groups
    assert deployment is not None  # noqa: S101 - callers have `parallelism`
    model, plan = deployment.model, deployment.plan
    capacity = float(deployment.devices.memory[list(fullest.devices)].min())
    verdict = plan_verdict(model, plan, deployment.profile, fullest.total, capacity)
    details: dict[str, Any] = {
        'workers': deployment.workers,
        'plan': {
            **plan.settings(deployment.workers),
            'layers': list(plan.chunk_layers(model.num_layers)),
        },
        'micro_batches': plan.micro_batches,
        'memory': dict(fullest.bytes),
        'capacity': capacity,
        'fits': verdict != 'does not fit',
        'memory_verdict': verdict,
        'outside_fit': outside_fit(deployment, plan),
        'stack': deployment.profile.stack,
        'calibration': deployment.profile.calibration,
        'step_bytes': groups[0].nominal.bytes,
    }
    summary: dict[str, Any] = dict.fromkeys(('step_seconds', 'tokens_per_second', 'mfu'))
    charged = sum(group.steps for group in groups)
    if board.steps and board.last_round_at and charged:
        step_seconds = _elapsed(experiment) / board.steps
        tokens = plan.global_batch_size * model.seq_length / step_seconds
        flops = tokens * model.training_flops(frozen=plan.lora)
        summary = {
            'step_seconds': step_seconds,
            'tokens_per_second': deployment.workers * tokens,
            'mfu': flops / (plan.gpus * deployment.profile.peak_flops),
        }
        parts = _mean_step(experiment)
        if plan.pipeline > 1:
            summary['bubble_share'] = bubble_share(plan)
            total = Breakdown(*np.sum([group.totals for group in groups], axis=0))
            details['idle_share'] = float((total.bubble + total.pipeline) / sum(total))
        outside = step_seconds - sum(parts)
        cluster = experiment.cluster
        if cluster.crashable or cluster.checkpointing or groups[0].saw_outage:
            summary['goodput'] = _goodput(experiment, sum(parts))
        details['step'] = {**parts._asdict(), 'outside': outside * (outside > 1e-9 * step_seconds)}
        details |= _step_causes(experiment, step_seconds, policy, deadline)
    elif experiment.cluster.crashable:  # every step was lost
        summary['goodput'] = 0.0
    details['margins'] = margin_notes(deployment, plan, fullest.total, capacity)
    return {**summary, 'peak_memory_bytes': fullest.total, 'parallelism': details}


def _mean_step(experiment: Experiment) -> Breakdown:
    """Return the parts of the mean step, whose bubble is that of equal stages on free links."""
    groups = [group for group in experiment.groups if group.steps]
    totals = sum(group.totals + group.steps * group.causes.correction for group in groups)
    mean = np.clip(totals / sum(group.steps for group in groups), 0, None)
    bubble = Breakdown._fields.index('bubble')
    causes = [group.causes for group in groups]
    even = max(cause.even.breakdown.bubble + float(cause.correction[bubble]) for cause in causes)
    return limit_bubble(Breakdown(*mean.tolist()), even)


def _step_causes(
    experiment: Experiment, step_seconds: float, policy: ClockRule | None, deadline: float | None
) -> dict[str, Any]:
    groups = [group for group in experiment.groups if group.steps]
    for group in groups:
        group.record_faults()
    # A fault costs time only while the group works, and not while it waits for other workers.
    working = experiment.cluster.fabric.devices['busy'] / experiment.clock.now
    weights = [float(working[group.leader]) / group.steps for group in groups]
    steps = np.array([group.steps for group in groups])
    find_awaited = partial(_find_awaited, experiment, steps, policy, deadline)
    causes = [group.causes for group in groups]
    return summarize_causes(causes, steps.tolist(), weights, step_seconds, find_awaited)


def _find_awaited(
    experiment: Experiment,
    steps: Integers,
    policy: ClockRule | None,
    deadline: float | None,
    gpu_losses: Floats,
    link_losses: Floats,
) -> Awaited:
    """Return what the run waits for: as its rounds measured it, or from the workers' losses."""
    waits, workers = experiment.round_waits, len(experiment.groups)
    assert waits is not None  # noqa: S101 - there are groups
    is_asynchronous = experiment.cluster.is_asynchronous
    time_limit = policy.timeout if policy else deadline
    if not is_asynchronous and (waited := waits.per_step(experiment.scoreboard.steps, time_limit)):
        return waited
    in_sequence = workers / (waits.concurrency or workers)
    combine = partial(_combine_losses, steps, policy, is_asynchronous)
    totals = link_losses.sum(axis=1)
    links = link_losses[totals.argmax()] * combine(totals) / (totals.max() or 1.0)
    slow_gpus = max(0.0, float(combine(gpu_losses).mean()))
    return Awaited(in_sequence, in_sequence * slow_gpus, in_sequence * links)


def _combine_losses(
    steps: Integers, policy: ClockRule | None, is_asynchronous: bool, losses: Floats
) -> Floats:
    """Return the seconds lost per awaited step, given each worker's in a row of *losses*."""
    if policy is not None and policy.synchronous and policy.collects < len(steps):
        return np.asarray(np.sort(losses, axis=0)[policy.collects - 1])  # the k-th fastest worker
    bounds_staleness = policy is not None and policy.may_proceed is not None
    slowest = losses.reshape(len(steps), -1).sum(axis=1).argmax()
    is_left_behind = steps[slowest] < LEFT_BEHIND * np.median(steps)
    if (is_asynchronous or is_left_behind) and not bounds_staleness:
        return np.asarray(np.average(losses, axis=0, weights=steps))
    # A worker that takes fewer steps than the others delays only its own.
    return np.asarray((losses.T * steps / steps.mean()).T.max(axis=0))


def _goodput(experiment: Experiment, worker_step_seconds: float) -> float:
    """Return the goodput, which is the fraction of the run time spent on useful training steps.

    Each step that was not lost counts with the time that it takes without failures.
    """
    board, groups = experiment.scoreboard, experiment.groups
    seconds = worker_step_seconds
    if steps := sum(group.undisturbed_steps for group in groups):
        seconds = sum(group.undisturbed_seconds for group in groups) / steps
    return min(board.steps * seconds / _elapsed(experiment), 1.0)


def _elapsed(experiment: Experiment) -> float:
    """Return the time of the last finished round, or of the run's end if a device is down then."""
    board = experiment.scoreboard
    return board.now if experiment.cluster.down else board.last_round_at
