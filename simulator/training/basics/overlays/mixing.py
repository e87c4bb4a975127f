"""Gossip aggregation: how a peer combines its own model with those it received.

Each component takes ``(own, received, weights)``: the peer's model of shape (d,), the neighbors'
models, and one weight per neighbor. It may take a `Context` as a fourth parameter called `context`.
It returns a model of shape (d,), which is *own* if nothing was received. A plug-in may return
an `Outcome` instead. Except in linear rules, zeros replace any input that is not a finite vector.
"""

from __future__ import annotations

import inspect
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from functools import cache, partial
from typing import Annotated, Any

import numpy as np
from annotated_types import Ge, Gt, Le

from bosphorus.simulator.device_arrays import (
    DeviceArray,
    accepts_device_arrays,
    takes_device_arrays,
)
from bosphorus.simulator.diagnostics.errors import ScenarioError
from bosphorus.simulator.diagnostics.notices import plural
from bosphorus.simulator.learning.arrays import Floats
from bosphorus.simulator.learning.sums import COMPILED_FROM, sum_in_order
from bosphorus.simulator.registry import RULES, MixProperties
from bosphorus.simulator.registry.training import NEEDS_ROUNDS
from bosphorus.simulator.robust.aggregation import (
    ALONE,
    Context,
    Outcome,
    clean_vectors,
    configured_f,
    flops,
    inputs_of,
    on_updates,
    outcome,
    problems,
    unwrap_rules,
)
from bosphorus.simulator.robust.aggregation.application import (
    as_outcome,
    memory_accesses,
    runs_on_device,
    takes_unstacked,
    takes_weights,
    warn_of_replaced_vectors,
)
from bosphorus.simulator.robust.aggregation.distances import distances_to
from bosphorus.simulator.robust.aggregation.mean import average, weighted_sum
from bosphorus.simulator.robust.aggregation.similarity import clip_factors, norms_of
from bosphorus.simulator.robust.blocks import Rows, are_long
from bosphorus.simulator.signatures import Choice

Weights = Sequence[float]

NO_MOMENTUM = (
    'The paper uses momentum at the peers, which is off unless you set `worker_momentum`. Under '
    'ALIE, it moves the accuracy of ClippedGossip, CS+ and MoNNA by about 1 point or less.'
)
MAX_VECTORS_FOR_LOOP = 4  # up to this many vectors, a loop is faster than a matrix product
# FLOPs for the distances to n models and their weighted sum
DISTANCE_FLOPS = lambda n, d, **_: 5.0 * n * d


def mix_models(
    choice: Choice, own: Floats, received: Sequence[Floats], weights: Weights, context: Context
) -> Outcome:
    """Combine a peer's model with its neighbors' models, using the gossip rule *choice*.

    In the selection of the outcome, index 0 is *own* and index k is ``received[k - 1]``.
    """
    if choice.is_custom and not choice.properties.is_linear and len(received):
        warn_of_replaced_vectors([choice], received)
        received = [*clean_vectors(received)]
    if (with_selection := choice.properties.outcome) is not None:
        context = context if needs_context(choice) else ALONE
        context = _with_weights(context, choice.properties.rule(**choice.options), weights)
        result: Outcome = with_selection(own, received, context, **choice.options)
        return result
    arguments = (context,) if needs_context(choice) else ()
    return as_outcome(choice(own, received, weights, *arguments), None)


@cache
def mixes_on_device(choice: Choice) -> bool:
    """Return whether a gossip rule computes with device arrays. A plug-in gets NumPy arrays."""
    rule = choice.properties.rule(**choice.options)
    is_ported = accepts_device_arrays(choice.function) if rule is None else runs_on_device(rule)
    return is_ported and not choice.is_custom


def uses_weights(choice: Choice) -> bool:
    """Return whether a gossip rule, or the aggregation rule that it wraps, gets the weights."""
    rule = choice.properties.rule(**choice.options)
    return choice.properties.outcome is None if rule is None else takes_weights(rule)


def _with_weights(context: Context, rule: Choice | None, weights: Weights) -> Context:
    """Return the context with the weights of all models, if an aggregation rule asks for them."""
    if rule is None or not takes_weights(rule):
        return context
    return replace(context, samples=np.array([max(0.0, 1 - sum(weights)), *weights]))


@cache
def needs_context(choice: Choice) -> bool:
    """Return whether a gossip rule, or the aggregation rule that it wraps, requires a `Context`."""
    properties = choice.properties
    if properties.outcome is not None and (rule := properties.rule(**choice.options)) is not None:
        return bool(inputs_of(rule))
    return choice.context[3:] == ('context',)


def steps_first(choice: Choice) -> bool:
    """Return whether a gossip rule, or the rule that it wraps, follows the local step."""
    rule = choice.properties.rule(**choice.options)
    return bool(choice.properties.steps_first or (rule is not None and rule.properties.steps_first))


@cache
def spare_neighbors(choice: Choice) -> int:
    """Return the number of neighbors that a peer need not wait for, by the paper of its rule."""
    rule = choice.properties.rule(**choice.options)
    if rule is None or not rule.properties.spares_slowest:
        return 0
    return configured_f(rule) or 0


def gossip_problems(rule: Choice) -> Iterator[str]:
    """Yield an error if an aggregation rule cannot be used in gossip."""
    remedy = (
        'Use it with a server-based algorithm, or use a gossip rule such as `cs_plus` or `balance`.'
    )
    if 'server_update' in inputs_of(rule):
        yield (
            f'{rule.name} requires a server with a root dataset, which gossip does not have. '
            f'{remedy}'
        )
    elif on_updates(rule):
        yield (
            f'{rule.name} is defined on updates, but gossip peers exchange whole models. {remedy}'
        )


def _coefficients(weights: Weights) -> tuple[float, ...] | None:
    return (1.0 - sum(weights), *weights) if len(weights) <= MAX_VECTORS_FOR_LOOP else None


@takes_device_arrays
@MixProperties(flops=lambda n, d, **_: 2.0 * n * d, is_linear=True, coefficients=_coefficients)
def weighted(own: Floats, received: Sequence[Floats], weights: Weights) -> Floats:
    """Take the weighted average of the peer's own model and its neighbors' models.

    The peer's own model has a weight of 1 minus the sum of the neighbors' weights.

    References
    ----------
    .. [1] Xiao & Boyd, "Fast linear iterations for distributed averaging", Systems & Control
       Letters 53, 2004.

    Checked against
    ---------------
    third party
        The iteration matrix in CVX's example `fdla.m`, which implements the paper. The paper's text
        was not found.

    Examples
    --------
    >>> weighted(np.array([1.0, 2.0]), [np.array([3.0, 4.0])], [0.5])
    array([2., 3.])
    """
    if coefficients := _coefficients(weights):
        return sum_in_order([own, *received], coefficients)
    # Stacking the models would take twice as long as their sum.
    if own.size >= COMPILED_FROM or type(own) is DeviceArray:
        return sum_in_order([own, *received], (1.0 - sum(weights), *weights))
    rest = own.dtype.type(1.0 - sum(weights))
    return np.asarray(rest * own + np.asarray(weights, own.dtype) @ np.stack(received))


def _validate_radius_or_f(*, radius: float | None, f: int | None) -> None:
    if radius is not None and f is not None:
        raise ValueError('`radius` and `f` are mutually exclusive. Remove one of them.')


@MixProperties(
    flops=DISTANCE_FLOPS,
    valid=_validate_radius_or_f,
    steps_first=True,
    departures={
        'update': (
            'The adaptive radius treats the f farthest neighbors as the Byzantine ones. Under ALIE '
            'and dissensus, this moves accuracy by less than 0.1 points.'
        ),
        'defaults': NO_MOMENTUM,
    },
)
def self_centered_clipping(
    own: Floats,
    received: Sequence[Floats],
    weights: Weights,
    *,
    radius: Annotated[float, Gt(0)] | None = None,
    f: Annotated[int, Ge(1)] | None = None,
) -> Floats:
    """ClippedGossip: move toward each neighbor, with the difference clipped to a radius.

    The update is x <- x + sum_j W_ij (x_j - x) min(1, radius / |x_j - x|). The radius is either
    fixed or, if f is given, recomputed by each peer in each round: its square is the weighted sum
    of squared distances of all but the f farthest neighbors, divided by the weight of those f. The
    adaptive radius mixes slowly across a bottleneck, because the honest neighbor on the other side
    is among the farthest.

    Parameters
    ----------
    radius : float, optional
        Clipping radius (tau), applied before the weights. The default is 1, as in the paper's
        experiments.
    f : int, optional
        Number of Byzantine neighbors to assume for an adaptive radius.

    References
    ----------
    .. [1] He, Karimireddy & Jaggi, "Byzantine-Robust Decentralized Learning via ClippedGossip",
       arXiv:2202.01545, 2022.

    Checked against
    ---------------
    authors' code
        `epfml/byzantine-robust-decentralized-optimizer` at 5387d60. `papers/clipped_gossip`
        compares its published results.

    Examples
    --------
    >>> others, weights = [np.array([2.0]), np.array([99.0])], [0.25, 0.25]
    >>> self_centered_clipping(np.array([1.0]), others, weights, radius=2.0)
    array([1.75])
    >>> self_centered_clipping(np.array([1.0]), others, weights, f=1)
    array([1.5])
    """
    if not received:
        return own
    differences = clean_vectors([own, *received])[1:] - own
    distances = np.sqrt(np.einsum('nd,nd->n', differences, differences, dtype=np.float64))
    mixing = np.asarray(weights, np.float64)
    limit = _radius(distances, mixing, f) if f else radius or 1.0
    mixing = mixing * np.minimum(1.0, limit / np.maximum(distances, 1e-300))
    return np.asarray(own + mixing.astype(own.dtype) @ differences)


def _radius(lengths: Floats, weights: Floats, f: int) -> float:
    """Return the adaptive clipping radius of ClippedGossip (He et al., 2022)."""
    order = np.argsort(lengths, kind='stable')
    near, far = order[: max(0, len(order) - f)], order[max(0, len(order) - f) :]
    spread = float(weights[near] @ lengths[near] ** 2)
    return float(np.sqrt(spread / weights[far].sum())) if weights[far].sum() > 0 else np.inf


def _check_cs_plus(n: int, *, f: int, **_: Any) -> Iterator[str]:
    if n - 1 <= 2 * f:
        yield (
            f'cs_plus requires more than 2f neighbors per peer, but f={f} and some peers '
            f'may receive as few as {plural(n - 1, "model")}, so they would never mix. '
            'Reduce `f` or use a denser `overlay`.'
        )


@MixProperties(
    flops=DISTANCE_FLOPS,
    check=_check_cs_plus,
    steps_first=True,
    departures={'defaults': NO_MOMENTUM},
)
def cs_plus(
    own: Floats,
    received: Sequence[Floats],
    weights: Weights,
    *,
    f: Annotated[int, Ge(0)],
    step: Annotated[float, Gt(0), Le(1)] = 1.0,
) -> Floats:
    """CS+: clipped gossip with an adaptive radius that clips only the farthest neighbors.

    The update is x_i += step sum_j w_ij clip(x_j - x_i). Let b be the total weight of the f
    heaviest neighbors. The radius is the largest distance to a neighbor beyond which a weight of at
    least 2b lies, as in the authors' code. With equal weights, the 2f farthest neighbors are
    clipped to the distance of the next one.

    Parameters
    ----------
    f : int
        Number of Byzantine neighbors to tolerate. It is capped at peers with at most 2f neighbors.
        The paper's guarantee also requires a well-connected graph of honest peers.
    step : float
        The communication step size (eta).

    References
    ----------
    .. [1] Gaucher, Dieuleveut & Hendrikx, "Unified Breakdown Analysis for Byzantine Robust Gossip",
       ICML 2025.

    Checked against
    ---------------
    authors' code
        The code of the paper, whose clipping radius this rule follows.

    Examples
    --------
    >>> others = [np.array([1.0]), np.array([2.0]), np.array([99.0])]
    >>> cs_plus(np.array([0.0]), others, [0.25] * 3, f=1)
    array([0.75])
    """
    if not received:
        return own
    differences = clean_vectors([own, *received])[1:] - own
    distances = norms_of(differences)
    mixing = np.asarray(weights, np.float64)
    order = np.argsort(-distances, kind='stable')
    farther_weight = np.cumsum(mixing[order]) - mixing[order]
    byzantine_weight = np.sort(mixing)[::-1][:f].sum()
    radius = distances[order][farther_weight >= 2 * byzantine_weight - 1e-9].max(initial=0.0)
    return own + weighted_sum(step * mixing * clip_factors(distances, radius), differences)


def _mix_balance(
    own: Floats,
    received: Sequence[Floats],
    context: Context,
    gamma: float,
    kappa: float,
    alpha: float,
    rounds: int | None,
) -> Outcome:
    horizon = rounds or context.rounds
    if horizon is None:
        raise ScenarioError(NEEDS_ROUNDS.format(name='balance'))
    models = clean_vectors([own, *received])
    decay = np.exp(-kappa * ((context.round or 1) - 1) / horizon)
    radius = gamma * decay * norms_of(models[:1])[0]
    selected = np.flatnonzero(distances_to(models, models[0]) <= radius)
    neighbors = selected[1:]
    if not len(neighbors):
        return Outcome(own, selected)
    return Outcome(alpha * own + (1 - alpha) * average(models, neighbors), selected)


@MixProperties(
    flops=DISTANCE_FLOPS,
    outcome=_mix_balance,
    needs_rounds=lambda *, rounds, **_: not rounds,
    steps_first=True,
)
def balance(
    own: Floats,
    received: Sequence[Floats],
    weights: Weights,
    context: Context = ALONE,
    *,
    gamma: Annotated[float, Gt(0)] = 0.3,
    kappa: Annotated[float, Ge(0)] = 1.0,
    alpha: Annotated[float, Ge(0), Le(1)] = 0.5,
    rounds: Annotated[int, Ge(1)] | None = None,
) -> Floats:
    """BALANCE: average the neighbors whose models are close to the peer's own.

    After t of T rounds, neighbor j is accepted if |x_i - x_j| <= gamma exp(-kappa t / T) |x_i|.
    The new model is alpha x_i + (1 - alpha) times the mean of the accepted models, or x_i if none
    is accepted. The graph's weights are not used. The rule declares no tolerance.

    Parameters
    ----------
    gamma : float
        Largest accepted distance in the first round, relative to the norm of the peer's model.
    kappa : float
        Rate at which that distance shrinks over the run.
    alpha : float
        Weight of the peer's own model.
    rounds : int
        The length T of the run in rounds. The default is `stop.rounds`.

    References
    ----------
    .. [1] Fang et al., "Byzantine-Robust Decentralized Federated Learning", CCS 2024.

    Checked against
    ---------------
    third party
        Public implementations, for the formulas and the three defaults. A quotation of the paper's
        equation 3 confirms that the test follows the local step. No readable text of the paper was
        found, and no code by its authors.

    Examples
    --------
    >>> balance(np.array([10.0]), [np.array([12.0]), np.array([99.0])], [0.3, 0.3], rounds=100)
    array([11.])
    """
    return _mix_balance(own, received, context, gamma, kappa, alpha, rounds).vector


def _by_rule(own: Floats, received: Sequence[Floats], context: Context, rule: Choice) -> Outcome:
    models: Rows = [own, *received]
    warn_of_replaced_vectors(unwrap_rules(rule), models)
    if not (are_long(models) and takes_unstacked(rule)):  # else the rule cleans them without a copy
        models = clean_vectors(models)
    if not _is_applicable(rule, len(models)):
        return Outcome(own)
    return outcome(rule, models, replace(context, previous=own))


@MixProperties(
    flops=lambda n, d, *, rule: flops(rule, n, d),
    memory_accesses=lambda n, d, *, rule: memory_accesses(rule, n, d),
    rule=lambda *, rule: rule,
    outcome=_by_rule,
    rule_is_general=True,
)
def by_rule(
    own: Floats,
    received: Sequence[Floats],
    weights: Weights,
    context: Context = ALONE,
    *,
    rule: Annotated[Choice, RULES],
) -> Floats:
    """Apply a server-side aggregation rule to all models.

    As in BRIDGE, a peer applies the rule once per round. BRIDGE also has `overlap: true`.

    `f` is capped at a peer that has too few
    neighbors for it. A peer that misses too many of their models in a round keeps its own model.
    Only a plug-in that takes `weights` gets the graph's weights.

    Parameters
    ----------
    rule : aggregation rule
        A deterministic aggregation rule. A stateful rule uses the peer's own model as its previous
        result. The rule can also be given directly, as in `aggregation: krum`.

    References
    ----------
    .. [1] Fang, Yang & Bajwa, "BRIDGE: Byzantine-Resilient Decentralized Gradient Descent", IEEE
       Transactions on Signal and Information Processing over Networks 8, 2022, arXiv:1908.08098.

    Checked against
    ---------------
    authors' code
        `INSPIRE-Lab-US/Byzantine-resilient-distributed-learning` at 0a4b631, `DecLearning.py`. As
        there, the rule also screens the peer's own model. Their Krum scores weights and biases
        separately, by unsquared distances; here, `krum` has one definition everywhere.

    Examples
    --------
    >>> others = [np.array([1.1]), np.array([0.9]), np.array([1.0]), np.array([99.0])]
    >>> by_rule(np.array([1.0]), others, [0.2] * 4, rule=RULES.read({'krum': {'f': 1}}))
    array([1.])
    """
    return _by_rule(own, received, _with_weights(context, rule, weights), rule).vector


@cache
def _is_applicable(rule: Choice, n: int) -> bool:
    """Return whether an aggregation rule keeps its robustness with only *n* models."""
    for problem in gossip_problems(rule):
        raise ScenarioError(problem)
    return n >= rule.properties.equals_mean_below and not any(problems(rule, n))


@cache
def can_mix(choice: Choice, n: int) -> bool:
    """Return whether *n* models, including the peer's own, are enough for a gossip rule."""
    if any(choice.properties.check(n, **choice.options)):
        return False
    rule = choice.properties.rule(**choice.options)
    return rule is None or _is_applicable(rule, n)


def from_aggregation_rule(name: str, summary: str, **properties: Any) -> Callable[..., Floats]:
    """Create a gossip rule from the aggregation rule *name*.

    The gossip rule inherits the documentation and the required options of the aggregation rule.
    """
    rule = RULES.choice(name).entry
    choice = cache(partial(RULES.choice, name))

    def mix(own: Floats, received: Sequence[Floats], weights: Weights, **options: Any) -> Floats:
        return by_rule(own, received, weights, rule=choice(**options))

    def with_selection(
        own: Floats, received: Sequence[Floats], context: Context, **options: Any
    ) -> Outcome:
        return _by_rule(own, received, context, choice(**options))

    *context, _ = inspect.signature(mix).parameters.values()
    options = [option for option in rule.parameters.values() if option.default is option.empty]
    mix.__signature__ = inspect.Signature([*context, *options])  # type: ignore[attr-defined]
    mix.__doc__ = f'{summary}\n\n{inspect.cleandoc(str(rule.function.__doc__))}'
    mix.__module__ = rule.function.__module__
    declared: dict[str, Any] = {
        'flops': rule.properties.flops,
        'memory_accesses': rule.properties.memory_accesses,
        'rule': choice,
        'outcome': with_selection,
    }
    return MixProperties(**declared | properties)(mix)


median = from_aggregation_rule(
    'median',
    "Take the coordinate-wise median of all models, ignoring the graph's weights.",
    rule_is_general=True,
)
trimmed_mean = from_aggregation_rule(
    'trimmed_mean',
    'Take the coordinate-wise mean of all models, without the f largest and f smallest values.',
    rule_is_general=True,
)
nearest_neighbor_averaging = from_aggregation_rule(
    'monna',
    "Nearest neighbor averaging (MoNNA): average all models except the f farthest from the peer's.",
    flops=DISTANCE_FLOPS,
    departures={
        'order': (
            'A peer waits for n - f - 1 models under `dpsgd`, as in the paper, but also uses any '
            'others that have arrived, and skips rounds to catch up. With random step times, '
            'accuracy and time are the same to three digits.'
        ),
        'defaults': NO_MOMENTUM,
    },
)
