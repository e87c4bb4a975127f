"""The `resilience` workload: measure the bias of an aggregation rule under attack."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from math import ceil
from typing import Annotated, Any

import numpy as np
from annotated_types import Ge, Le

from bosphorus.simulator.aliases import Alias
from bosphorus.simulator.learning import Learning, freeze_array
from bosphorus.simulator.learning.arrays import Floats
from bosphorus.simulator.registry import ATTACKS, RULES, TrainingProperties
from bosphorus.simulator.robust.aggregation import constant, describe_guarantees, problems
from bosphorus.simulator.robust.attacks import apply_attack
from bosphorus.simulator.robust.resilience import Moments, replace_byzantine_rows
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.training.basics.run_info import RunInfo
from bosphorus.simulator.training.experiment import Experiment
from bosphorus.simulator.training.runtime.aggregation.rules import Rule

GRADIENT_BATCH_SIZE = 1024  # batch size for computing the full gradient


def check(
    info: RunInfo,
    *,
    aggregation: Choice,
    attack: Choice | None = None,
    byzantine: int = 0,
    **_: Any,
) -> Iterator[str]:
    """Yield an error for each option that conflicts with another or with the worker count."""
    yield from problems(aggregation, info.workers)
    if byzantine and attack is None:
        yield (
            f'`byzantine: {byzantine}` requires an attack. Set `attack`, for example `attack: '
            'sign_flip`.'
        )
    if attack is not None and not byzantine:
        yield (
            f'{attack.name} requires at least one Byzantine worker. Set `byzantine` to 1 or more.'
        )
    if byzantine >= info.workers:
        yield (
            f'`byzantine` must be less than the number of workers ({info.workers}), found '
            f'{byzantine}.'
        )
    if attack is None:
        return
    properties = attack.properties
    if properties.acts_on != 'values':
        yield (
            f'{attack.name} acts on {properties.acts_on}, but this workload supports only '
            'attacks that modify gradient values. Use another attack.'
        )
    if properties.needs_receiver or properties.per_receiver:
        yield (
            f'{attack.name} requires several receivers, but this workload has a single '
            'aggregator. Use another attack.'
        )


def predict(
    info: RunInfo, *, aggregation: Choice, byzantine: int = 0, **_: Any
) -> dict[str, float]:
    """Return the published robustness constant of the aggregation rule.

    The constant bounds |E[F] - g| relative to the deviation of the gradients.
    """
    value = constant(aggregation, info.workers, byzantine)
    return {} if value is None else {'constant': value}


@TrainingProperties(
    check=check,
    predict=predict,
    promises=lambda info, **of: describe_guarantees(
        of['aggregation'], info.workers, of['byzantine']
    ),
    timeless=True,
    metrics=('gradient_error', 'gradient_angle', 'leeway'),
    compared_by='gradient_error',
    default_f=lambda info, *, byzantine, **_: (byzantine, 'the number of Byzantine workers'),
    rule_senders=lambda info, *, byzantine, **_: [('aggregation', info.workers, byzantine)],
)
def resilience(
    experiment: Experiment,
    *,
    aggregation: Annotated[Choice, RULES],
    attack: Annotated[Choice, ATTACKS] | None = None,
    byzantine: Annotated[int, Ge(0), Alias('liars')] = 0,
    draws: Annotated[int, Ge(2), Le(1_000_000)] = 1000,
    steps: Annotated[int, Ge(0), Le(1_000_000)] = 0,
) -> dict[str, Any]:
    """Estimate the bias of an aggregation rule relative to the full gradient, at fixed parameters.

    The parameters are the initial ones, optionally after some honest steps. Each trial takes one
    mini-batch gradient per worker, lets the last workers attack, and aggregates. The result is the
    distance |E[F] - g| and the angle between the mean aggregate E[F] and the full gradient g, next
    to the rule's published bounds. The theory assumes that all workers sample from the same data,
    so use `partition: shared`; with other partitions, the measurement includes the heterogeneity of
    the data. This workload takes no simulated time.

    Parameters
    ----------
    aggregation : aggregation rule
        Aggregation rule to test, including its parameter f.
    attack : attack
        Attack of the Byzantine workers. By default all workers are honest.
    byzantine : int
        Number of Byzantine workers.
    draws : int
        Number of trials, each with one new mini-batch per worker.
    steps : int
        Honest training steps before the measurement, using the mean gradient and the scenario's
        optimizer.

    References
    ----------
    .. [1] Blanchard et al., "Machine Learning with Adversaries: Byzantine Tolerant Gradient
       Descent", NeurIPS 2017 (definition 2, proposition 1).

    Checked against
    ---------------
    nothing
        Neither the paper's full text nor its authors' code was found.
    """
    learning, scoreboard = experiment.learning, experiment.scoreboard
    workers, seeds = len(experiment.workers), experiment.cluster.seeds
    parameters, state = learning.initial, experiment.optimizer.init(learning.initial)
    for _ in range(steps):
        mean = gradients(learning, parameters, workers).mean(axis=0)
        parameters, state = experiment.optimizer.update(mean, state, parameters)
    scoreboard.parameters = parameters = freeze_array(np.asarray(parameters))
    scoreboard.begin()
    bound = constant(aggregation, workers, byzantine)
    moments = Moments(full_gradient(learning, parameters), bound)
    rule = Rule(aggregation, seeds.stream('rule', shard=0), None)
    attack_, rng = (
        partial(apply_attack, attack or ATTACKS.choice('sign_flip')),
        seeds.stream('attack'),
    )
    received = partial(replace_byzantine_rows, f=byzantine, rng=rng, rule=rule.trial, memory={})
    for draw in range(1, draws + 1):
        honest = gradients(learning, parameters, workers)
        moments.add(rule(('', 0), (), None, *received(honest, attack_, step=draw)), honest)
        scoreboard.round_done()
        if draw == draws or draw & (draw - 1) == 0:  # record at powers of 2, for plots
            measured = moments.measured()
            scoreboard.metric('resilience_distance', measured.distance)
            scoreboard.metric('resilience_error', measured.distance_error)
            scoreboard.metric('resilience_angle', measured.angle)
    figures = {
        **measured._asdict(),
        'parameters': len(parameters),
        'largest_angle': measured.largest_angle,
        'holds': measured.holds if np.isfinite(measured.bound) else None,
        'liars': byzantine,
        'draws': draws,
    }
    return {'resilience': figures}


def gradients(learning: Learning, parameters: Floats, workers: int) -> Floats:
    """Compute each worker's gradient at *parameters* on its next mini-batch.

    The result has shape (workers, d).
    """
    return np.stack(learning.gradients(range(workers), parameters))


def full_gradient(learning: Learning, parameters: Floats) -> Floats:
    """Compute the gradient at *parameters* over all training samples, in double precision."""
    model, (inputs, targets) = learning.pool.model, learning.data.train
    total = np.zeros(model.dimension)
    for part in np.array_split(np.arange(len(inputs)), ceil(len(inputs) / GRADIENT_BATCH_SIZE)):
        samples = inputs[part][None], targets[part][None]
        result = model.losses_and_gradients(parameters[None], *samples)
        total += len(part) * result.gradients[0].astype(np.float64)
    return total / len(inputs)
