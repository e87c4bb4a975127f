"""Running statistics, such as those of batch normalization, attached to vectors.

They are not parameters: no optimizer, compressor or value attack modifies them. Each model, model
update and gradient carries an *estimate* of them, and vector arithmetic only takes convex
combinations of estimates, so a variance stays positive under any algorithm.

* Local steps move the model's estimate toward their batches, as in PyTorch.
* A gradient carries the statistics of its batch. Applying it takes one running-average step.
* A model update carries the newer model's estimate. Applying it replaces the model's estimate,
  whatever the learning rate; see `Effect`. In a fraction of a model, as in push-sum, its batches
  count for more, like its gradients.
* ``x - lr * (x - mean)`` is such an update if all models in the mean were trained from x, and the
  result becomes `Node.model`. Otherwise it is a mix, as in EASGD or a moving average.
* A sum carries the mean of its terms' estimates, weighted by their coefficients. A term that
  another one continues, such as a momentum or a control variate, is left out.
* A slice that is put into a model brings the statistics of its own layers only. A gradient that is
  applied in slices therefore counts its batch once per layer, also in a layer that they cut.

One invariant keeps them from going back in time: statistics never count against others that
*outdate* them, in a sum or in a model. A stale gradient is not outdated, because its batch is new:
it takes its step from the model's estimate, whatever terms it has. Another worker's stale update is
new too, and is all that an asynchronous server has. If a worker loses its own batches to one, the
run warns. What these rules cannot decide is measured by `diagnoses.stale_statistics`.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from enum import Enum, auto
from functools import cache, partial, reduce
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.diagnostics.messages import Diagnostic
from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.learning.arrays import Floats
from bosphorus.simulator.robust.aggregation import (
    Context,
    aggregate,
    inputs_of,
    problems,
    promises,
    unwrap_rules,
)
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.training.basics.journal.marks import (
    Skippable,
    mark_of,
    marked,
    pure,
    warning,
)
from bosphorus.simulator.training.lazy.selected_statistics import finite_median, over_selected

MAX_LOST_FACTOR = 1.1  # by which a peer's batches may count too little without a warning
WHOLE = 1 - 1e-6  # a mean's coefficients sum to 1 only up to rounding


class Effect(Enum):
    """What a vector's estimate does to that of a model to which the vector is added."""

    BLEND = auto()
    """It counts by its coefficient: a model, or the difference of two peers' models."""
    PROGRESS = auto()
    """A model y minus its ancestor x. It blends too, because x + a (y - x) is a mean of models."""
    STEP = auto()
    """It replaces it: progress after an aggregation, a sum or an element-wise operation."""
    BATCH = auto()
    """It enters the running average: a gradient."""


class History(NamedTuple):
    """The minimum `Statistics.age` and `Statistics.seen` over the models in a mean."""

    age: int
    seen: NDArray[np.float64]


@dataclass(frozen=True, slots=True)
class Statistics:
    """The running statistics (such as batch normalization buffers) attached to a vector.

    Attributes
    ----------
    estimate : Vector
        The values of the statistics, as a lazy vector of shape (s,).
    mass : float
        Their weight in a sum: the magnitude of the vector's coefficient.
    age : int
        The length of the longest chain of batches that they depend on.
    origin : Vector, optional
        After local steps or a gradient, the estimate from which they started.
    seen : array
        For each worker, the number of its latest computation that they depend on: a vector clock.
        NaN makes them unrelated to all others.
    started : array or float
        The part of *seen* from which their last computations started.
    effect : Effect
    since : int
        For an update, the age of the model from which it started. For a model, that of its last
        `Effect.STEP`.
    step_mass : float
        For a model, the total mass of its steps that started at the age *since*.
    sent_count : float, optional
        For joined slices or a sketch, the number of statistics that they carry.
    gradient : Statistics, optional
        For a gradient plus a model, as in ``g + mu * w - mu * x``, those of the gradient. They
        return once the models cancel.
    pulls : int
        How often the model and its ancestors were pulled toward another model.
    shared : History, optional
        For a mean of models, and its difference from their start: what all depend on.
    as_server_step : Statistics, optional
        For ``x - lr * (x - mean)``, the statistics that it gets if it becomes `Node.model`.
    is_decayed : bool
        Whether they come from a change that counts as a model, because it contains weight decay.
    batch : Statistics, optional
        For a sum of a gradient and other terms, those of the gradient.
    mixed_gradient : Statistics, optional
        For ``g + mu * (w - x)``, those of g if the estimate also depends on those of x. The sum can
        be a proximal gradient or a corrected update, which only `Node.optimize` tells apart.
    newest : Statistics, optional
        For a sum of models, the term that outdates the rest. It remains in ``w + mean - own``.
    displaced : array of bool, optional
        For a model that no node holds yet, the workers whose batches gave way to an older update.
    last_batch : array, optional
        After a gradient step, the *seen* of that gradient.
    other_layers : Statistics, optional
        For a model with a slice from a gradient step, the statistics of that step in all layers.
    """

    estimate: Any
    mass: float = 1.0
    age: int = 0
    origin: Any = None
    seen: NDArray[np.float64] = field(default_factory=lambda: np.full(1, np.nan), compare=False)
    effect: Effect = Effect.BLEND
    since: int = -1
    step_mass: float = 0.0
    sent_count: float | None = None
    gradient: Statistics | None = None
    pulls: int = 0
    shared: History | None = field(default=None, compare=False)
    as_server_step: Statistics | None = None
    is_decayed: bool = False
    started: Any = field(default=0.0, compare=False)
    batch: Statistics | None = None
    newest: Statistics | None = None
    displaced: NDArray[np.bool_] | None = field(default=None, compare=False)
    mixed_gradient: Statistics | None = None
    last_batch: NDArray[np.float64] | None = field(default=None, compare=False)
    other_layers: Statistics | None = None

    def scaled(self, factor: float) -> Statistics:
        """Return the statistics of a vector after the vector is multiplied by *factor*.

        Only their weight changes: it is multiplied by ``abs(factor)``.
        """
        step = self.as_server_step and self.as_server_step.scaled(factor)
        gradient = self.mixed_gradient and self.mixed_gradient.scaled(factor)
        mass = self.mass * abs(factor)
        return replace(self, mass=mass, as_server_step=step, newest=None, mixed_gradient=gradient)

    def includes(self, other: Statistics) -> bool:
        """Return whether these statistics depend on all batches behind *other*."""
        return bool((self.seen >= other.seen).all())

    def continues(self, other: Statistics) -> bool:
        """Return whether these statistics result from further training after *other*."""
        return self.age > other.age and self.includes(other)

    def outdates(self, other: Statistics) -> bool:
        """Return whether training has gone on from *other*, or from one worker's part of it."""
        if self.continues(other):
            return True
        is_contributor = other.seen > other.started
        has_gone_on = (self.started >= other.seen) & (self.seen > other.seen)
        return bool((is_contributor & has_gone_on).any())

    def as_step(self) -> Statistics:
        """Return the statistics of a vector that is no longer a multiple of a model difference."""
        return replace(self, effect=Effect.STEP) if self.effect is Effect.PROGRESS else self

    def as_mean(self) -> Statistics:
        """Return the statistics of a round's only model, which stands for a mean of models."""
        return replace(self, shared=self.shared or History(self.age, self.seen))

    def as_running(self) -> Statistics:
        """Replace the statistics of a batch by the running statistics after that batch."""
        if self.effect is not Effect.BATCH:
            return self
        graph = self.estimate.graph
        mean = partial(_mean, (1 - graph.statistics_momentum, graph.statistics_momentum))
        estimate = graph.derive(mean, self.origin, self.estimate, like=self.estimate, pure=False)
        return replace(self, estimate=estimate, effect=Effect.STEP, batch=self)


def combine_statistics(
    function: Callable[..., Floats], inputs: Sequence[Statistics], *more: Any
) -> Statistics:
    """Combine the running statistics of several vectors by applying *function* to them.

    *more* are further operands, which follow the estimates. The result has weight 1.
    """
    effects = {statistics.effect for statistics in inputs}
    if len(inputs) > 1 and effects & {Effect.PROGRESS, Effect.STEP}:
        running = [statistics.as_running() for statistics in inputs]
        combined = replace(_combine(function, running, *more), effect=Effect.STEP)
    elif Effect.BATCH in effects:
        batch = next(statistics for statistics in inputs if statistics.effect is Effect.BATCH)
        combined = replace(
            _combine(function, inputs, *more), effect=Effect.BATCH, origin=batch.origin
        )
    else:
        combined = replace(_combine(function, inputs, *more), effect=inputs[0].effect)
        if len(inputs) > 1:
            combined = _with_history(combined, inputs)
    batches = [*filter(None, map(_batch_of, inputs))]
    if combined.effect is Effect.STEP and len(batches) == len(inputs):
        combined = replace(combined, batch=combine_statistics(function, batches, *more))
    gradients = [*filter(None, map(_gradient_in, inputs))]
    if len(gradients) == len(inputs) and any(item.mixed_gradient for item in inputs):
        combined = replace(combined, mixed_gradient=combine_statistics(function, gradients, *more))
    return replace(combined, since=max(statistics.since for statistics in inputs))


def _batch_of(statistics: Statistics) -> Statistics | None:
    """Return the statistics of the batch, if these are those of a gradient and further terms."""
    if statistics.effect is Effect.STEP:
        return statistics.batch
    return statistics if statistics.effect is Effect.BATCH else None


def _gradient_in(statistics: Statistics) -> Statistics | None:
    return statistics.mixed_gradient or _batch_of(statistics)


def track_gradient(total: Statistics, terms: Sequence[Statistics]) -> Statistics:
    """Set `Statistics.mixed_gradient` of an update, given the updates that it is computed from."""
    terms = [term for term in terms if term.mass]
    gradients = [*filter(None, map(_gradient_in, terms))]
    others = [term for term in terms if term.mixed_gradient or not _batch_of(term)]
    if not gradients or not others:
        return total
    for term in terms:
        if _batch_of(term) and not term.mixed_gradient:
            is_kept = total.estimate is term.estimate and total.age == term.age
            if is_kept or all(_supersedes(term, other) for other in others):
                return total
    latest = [old for old in gradients if not any(new.continues(old) for new in gradients)]
    return replace(total, mixed_gradient=pool_statistics(latest))


def new_mixed_gradient(model: Statistics, update: Statistics) -> Statistics | None:
    """Return the `mixed_gradient` of *update*, unless *model* has it or lacks earlier steps."""
    gradient = update.mixed_gradient
    if gradient is None or model.includes(gradient) or gradient.since > model.age:
        return None
    return gradient


def _merge_clocks(*inputs: Statistics) -> dict[str, Any]:
    """Return the fields that date statistics which depend on all *inputs*."""
    return {
        'age': max(statistics.age for statistics in inputs),
        'pulls': max(statistics.pulls for statistics in inputs),
        'seen': reduce(np.maximum, (statistics.seen for statistics in inputs)),
        'started': reduce(np.maximum, (statistics.started for statistics in inputs)),
    }


def _with_history(mean: Statistics, inputs: Sequence[Statistics]) -> Statistics:
    """Record whether a mean pulls one model toward another, or else what its models share."""
    inputs = [item for item in inputs if item.mass] or inputs  # a sum can start from `0 * model`
    first, last = inputs[0], inputs[-1]
    if len(inputs) == 2 and first.includes(last) != last.includes(first):
        return replace(mean, pulls=mean.pulls + 1)
    histories = [item.shared or History(item.age, item.seen) for item in inputs]
    ages, seen = zip(*histories, strict=True)
    return replace(mean, shared=History(min(ages), reduce(np.minimum, seen)))


def _combine(
    function: Callable[..., Floats], inputs: Sequence[Statistics], *more: Any
) -> Statistics:
    estimates = [statistics.estimate for statistics in inputs]
    estimate = first = estimates[0]
    if any(other is not first for other in estimates):
        if places := first.graph.other_statistics:
            checked = partial(_combine_with_warning, places, function, len(estimates))
            function = warning(checked) if mark_of(function) else checked
        estimate = first.graph.derive(function, *estimates, *more, like=first, pure=False)
    is_decayed = any(statistics.is_decayed for statistics in inputs)
    return Statistics(estimate, is_decayed=is_decayed, **_merge_clocks(*inputs))


def _combine_with_warning(
    places: dict[str, slice], function: Callable[..., Floats], count: int, *operands: Floats
) -> Floats:
    for name, place in places.items():
        rows = np.stack([estimate[place] for estimate in operands[:count]])
        if not np.allclose(rows, rows[0], rtol=1e-4, atol=1e-6, equal_nan=True):
            warn(
                f'model: The buffer `{name}` differs between workers, and is averaged like the '
                'statistics of a normalization. That is wrong for a queue or an index. Use `ddp`, '
                "which takes the first worker's buffers, or keep it per worker in an attribute.",
                kind='assumption_violated',
            )
            break
    return function(*operands)


def pool_statistics(inputs: Sequence[Statistics]) -> Statistics:
    """Return the weighted mean of the running statistics of vectors that are being summed."""
    masses = [statistics.mass for statistics in inputs]
    if not sum(masses):
        return inputs[0]
    pooled = combine_statistics(partial(_mean, masses), inputs)
    batch = pooled.batch or next(filter(None, map(_batch_of, inputs)), None)
    return replace(pooled, mass=sum(masses), batch=batch if pooled.effect is Effect.STEP else None)


def average_updates(inputs: Sequence[Statistics], fractions: Sequence[float]) -> Statistics:
    """Return the statistics of a weighted mean of updates, whatever factor each update has."""
    terms = [
        replace(statistics.as_step(), mass=abs(fraction) if statistics.mass else 0.0)
        for statistics, fraction in zip(inputs, fractions, strict=True)
    ]
    return reduce(lambda total, term: pool_statistics((total, term)), terms)


def subtract_statistics(left: Statistics, right: Statistics) -> Statistics:
    """Return the statistics of a difference, which is outdated as soon as either term is."""
    return replace(newer(left, right), **_merge_clocks(left, right))


def subtract_models(left: Statistics, right: Statistics) -> Statistics:
    """Return the running statistics of the difference of two models."""
    result = subtract_statistics(left, right)
    if left.continues(right) or right.continues(left):
        return replace(result, effect=Effect.PROGRESS, since=min(left.age, right.age))
    return result


def superseding(left: Statistics, right: Statistics) -> Statistics | None:
    """Return the statistics of two combined updates, or None if both bring new batches."""
    for new, old in ((left, right), (right, left)):
        if new.mass and new.effect is not Effect.BLEND and _supersedes(new, old):
            return new.as_step() if old.effect is Effect.BATCH else new.as_step().as_running()
    return None


def _supersedes(new: Statistics, old: Statistics) -> bool:
    if new.effect is Effect.BATCH and old.effect is Effect.BLEND:  # a pull toward another model
        return True
    # A stale update does not continue the momentum of an asynchronous server.
    applied = new.estimate.graph.applied_statistics
    is_spent = old.effect is Effect.STEP and old.estimate in applied and new.estimate not in applied
    return is_spent or new.outdates(old)


def newer(first: Statistics, second: Statistics) -> Statistics:
    """Return whichever running statistics are based on more batches.

    A tie goes to *first*. The result always has the weight of *first*.
    """
    return replace(second, mass=first.mass) if second.age > first.age else first


def merge_layers(own: Statistics, new: Statistics, is_replaced: NDArray[np.bool_]) -> Statistics:
    """Return a model's statistics after some of its parameters were copied from another model.

    As in `load_state_dict`, a layer's statistics follow its parameters, of which *is_replaced*
    marks the copied ones. A layer that is only partly copied gets the newer statistics.
    """
    graph = own.estimate.graph
    is_newer = new.age >= own.age
    is_taken = np.full(len(own.estimate), is_newer)
    for place, parameters in graph.statistics_places:
        replaced = is_replaced[parameters]
        is_taken[place] = replaced.all() or (is_newer and replaced.any())
    if new.estimate is own.estimate or not is_taken.any():
        return own
    step = None if new.last_batch is None else new
    if is_taken.all():
        return Statistics(new.estimate, own.mass, origin=new.origin, **_merge_clocks(new))
    estimate = graph.derive(_select, new.estimate, own.estimate, is_taken, like=own.estimate)
    return Statistics(estimate, own.mass, other_layers=step, **_merge_clocks(own, new))


def after_same_batch(model: Statistics, update: Statistics) -> Statistics | None:
    """Return the result of a step with *update*, if an earlier slice of *model* has taken it."""
    step = model.other_layers
    if step is None or not np.array_equal(step.last_batch, update.seen):  # type: ignore[arg-type]
        return None
    return replace(step, mass=model.mass)


def pool_layers(inputs: Sequence[Statistics], weights: Sequence[Floats], start: int) -> Statistics:
    """Return the statistics of a sum of models, given the weight of each parameter from *start*."""
    first = inputs[0].estimate
    by_layer = np.ones((len(inputs), len(first)))
    for place, parameters in first.graph.statistics_places:
        part = slice(max(0, parameters.start - start), max(0, parameters.stop - start))
        totals = np.array([np.abs(row[part]).sum() for row in weights])
        if totals.any():
            by_layer[:, place] = totals[:, None]
    first.graph.check_arguments(by_layer)
    pooled = _combine(partial(_mean_per_entry, by_layer), inputs)
    return pooled.scaled(sum(statistics.mass for statistics in inputs))


@pure
def _mean_per_entry(weights: Floats, *estimates: Floats) -> Floats:
    return np.asarray(np.average(estimates, axis=0, weights=weights), estimates[0].dtype)


@pure
def _select(first: Floats, second: Floats, is_first: NDArray[np.bool_]) -> Floats:
    return np.where(is_first, first, second)


def update_statistics(model: Statistics, update: Statistics, *, is_gradient: bool) -> Statistics:
    """Return a model's running statistics after applying a gradient or model update."""
    momentum = model.estimate.graph.statistics_momentum
    if repeated := after_same_batch(model, update):
        return repeated
    update = _stale_batch(model, update) or update
    if new_mixed_gradient(model, update):
        model.estimate.graph.misuse.has_mixed_gradient = True
    if update.effect is Effect.BATCH or (is_gradient and update.effect is Effect.BLEND):
        return replace(_blend(model, update, momentum), last_batch=update.seen)
    if not update.mass or model.outdates(update):
        return model
    moved = _apply_change(model, update, momentum)
    return replace(moved, displaced=model.seen > update.seen) if update.age < model.age else moved


def _stale_batch(model: Statistics, update: Statistics) -> Statistics | None:
    """Return the batch of a stale gradient in *update*, if no other term is ahead of *model*."""
    batch = _batch_of(update)
    if batch is None or batch.origin is model.estimate or model.includes(batch):
        return None
    is_ahead = batch.since > model.age or update.age > max(model.age, batch.age)
    return None if is_ahead else batch


def _apply_change(model: Statistics, update: Statistics, momentum: float) -> Statistics:
    if update.origin is model.estimate and 0 < model.mass < WHOLE:
        return _update_fraction_of_model(model, update, momentum)
    if update.effect is not Effect.STEP:
        return _pull(model, update, update.mass / (model.mass or 1.0))
    # Parts of one step that are added one by one count as in their sum.
    total = update.mass + (model.step_mass if update.since == model.since else 0.0)
    stepped = _blend(model, update, update.mass / min(1.0, total))
    return replace(stepped, since=update.since, step_mass=total)


def _pull(model: Statistics, update: Statistics, fraction: float) -> Statistics:
    """Return the statistics of ``x + fraction * (y - x)``, given those of x and of ``y - x``."""
    pulled = _blend(model, update, fraction)
    if fraction > WHOLE:
        return pulled
    step = _blend(model, update, 1.0) if _is_pseudo_gradient(update, model) else None
    return replace(pulled, pulls=pulled.pulls + 1, as_server_step=step)


def _is_pseudo_gradient(update: Statistics, model: Statistics) -> bool:
    """Return whether *update* is the difference of *model* and a mean of models trained from it."""
    if update.effect is not Effect.PROGRESS or update.since != model.age or not update.shared:
        return False
    age, seen = update.shared
    return update.pulls == model.pulls and age > model.age and bool((seen >= model.seen).all())


def _blend(model: Statistics, update: Statistics, fraction: float) -> Statistics:
    if fraction <= WHOLE:
        mean = partial(_mean, (1 - fraction, fraction))
        return _combine(mean, (model, update)).scaled(model.mass)
    return Statistics(
        update.estimate,
        model.mass,
        origin=update.origin,
        **_merge_clocks(model, update),
    )


def _update_fraction_of_model(model: Statistics, update: Statistics, momentum: float) -> Statistics:
    """Move the estimate by the update's change over the model's mass, but not past the batches."""
    factor = update.mass / model.mass
    limit = 1 / (1 - (1 - momentum) ** max(1, update.age - model.age))
    if factor > MAX_LOST_FACTOR * limit:
        warn(
            "Some peers' push-sum weights were too small to take in their batches, so the running "
            'statistics of batch normalization underweight those peers. Use an overlay in which '
            'all peers have the same in- and out-degree, such as `exponential`.',
            kind='biased_objective',
        )
    moved = _combine(partial(_moved, min(factor, limit)), (model, update))
    return moved.scaled(model.mass)


@pure
def _moved(factor: float, start: Floats, end: Floats) -> Floats:
    return start + factor * (end - start)


def aggregate_statistics(
    rule: Choice,
    inputs: Sequence[Statistics],
    weights: Sequence[float] | Floats | None = None,
    selected: Any = None,
    seed: int | None = None,
) -> Statistics:
    """Aggregate the running statistics of several vectors with an aggregation rule.

    *selected* is the `Selection.mask` of the rule on the vectors. If the rule has selected senders,
    the result is the mean of their statistics. Otherwise the rule is applied to the statistics.
    A randomized rule requires a *seed*.

    Unlike gradients, statistics are not centered at zero. A rule that does not guarantee
    translation equivariance, such as one that clips norms, is replaced by the coordinate-wise
    median. So is a rule that requires extra inputs, which describe the parameters and not the
    statistics. The run warns about the replacement.
    """
    factors = None if weights is None else np.array(weights, float)
    if rule.properties.is_mean:
        return combine_statistics(partial(_mean, factors), inputs)
    by_rule = marked(partial(_robust, rule, factors, seed), Skippable().calls(unwrap_rules(rule)))
    if selected is None:
        return combine_statistics(by_rule, inputs)
    return combine_statistics(over_selected(by_rule, factors), inputs, selected)


@cache
def median_instead_of(rule: Choice) -> Diagnostic | None:
    """Return a warning if *rule* cannot aggregate running statistics, and None if it can."""
    if rule.properties.is_mean or (promises(rule).translation_equivariant and not inputs_of(rule)):
        return None
    return Diagnostic(
        f'aggregation: {rule.name} is not defined for the running statistics of batch '
        'normalization, so they are aggregated with the coordinate-wise median. To evaluate the '
        'rule alone, use a model without batch normalization.',
        'rule_bypassed',
    )


@pure
def _mean(weights: Any, *estimates: Floats) -> Floats:
    rows = np.stack(estimates)
    if weights is not None:
        weights = np.abs(weights)
        rows, weights = rows[weights > 0], weights[weights > 0]  # 0 * nan is nan
    return np.asarray(np.average(rows, axis=0, weights=weights), rows.dtype)


def _robust(rule: Choice, weights: Floats | None, seed: int | None, *estimates: Floats) -> Floats:
    rows = np.stack(estimates)
    if message := median_instead_of(rule):
        warn(message)
    if message or any(problems(rule, len(rows))):
        return finite_median(rows)
    lower = np.sort(rows, axis=0)[(len(rows) - 1) // 2]
    context = Context(lower, None if seed is None else np.random.default_rng(seed), weights)
    return np.asarray(aggregate(rule, rows, context), rows.dtype)
