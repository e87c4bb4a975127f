"""Aggregation rule wrappers for lazy evaluation."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Hashable, Sequence
from copy import deepcopy
from dataclasses import replace
from functools import cache
from typing import Any, NamedTuple, TypeAlias

import numpy as np

from bosphorus.simulator.compression import Form, mean_over_senders
from bosphorus.simulator.device_arrays import DeviceRows, to_host
from bosphorus.simulator.diagnostics.errors import AlgorithmError
from bosphorus.simulator.learning.arrays import Floats
from bosphorus.simulator.learning.sums import sum_in_order
from bosphorus.simulator.robust.aggregation import (
    ALONE,
    Context,
    Outcome,
    aggregate,
    inputs_of,
    on_updates,
    outcome,
    unwrap_rules,
)
from bosphorus.simulator.robust.aggregation.application import runs_on_device, takes_unstacked
from bosphorus.simulator.robust.arrays import Indices
from bosphorus.simulator.robust.blocks import are_long, stacked
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.training.basics.journal.marks import Rows, Skippable
from bosphorus.simulator.training.basics.journal.state import State
from bosphorus.simulator.training.lazy.running_statistics import average_updates
from bosphorus.simulator.training.lazy.vectors import Vector, statistics_of, sum_vectors
from bosphorus.simulator.training.measurement.updates.aggregate_error import Quality
from bosphorus.simulator.training.measurement.updates.decisions import Decisions

Key: TypeAlias = tuple[Any, int]
"""A label that distinguishes the aggregations of one round, and the vectors' offset."""
OnSelection: TypeAlias = Callable[[Indices | None], None]
"""Takes the rows that a rule has selected, or None if it reports no selection."""


@cache
def takes_context(choice: Choice) -> bool:
    """Return whether a rule accepts a `Context` with the senders, round, layers and model."""
    return may_read_rounds(unwrap_rules(choice)) or needs_context(choice)


@cache
def needs_context(choice: Choice) -> bool:
    """Return whether a rule requires inputs other than the vectors, such as the model."""
    return bool(inputs_of(choice)) or on_updates(choice)


@cache
def keeps_state(choice: Choice) -> bool:
    """Return whether a rule's result can depend on its earlier calls or on its `Context`."""
    uses_previous = any(rule.properties.uses_previous for rule in unwrap_rules(choice))
    return uses_previous or takes_context(choice)


@cache
def is_stateless_builtin(choice: Choice) -> bool:
    """Return whether a rule is known to depend only on its vectors, weights and generator."""
    return not (keeps_state(choice) or any(rule.is_custom for rule in unwrap_rules(choice)))


@cache
def is_randomized(choice: Choice) -> bool:
    """Return whether a rule, or one that it wraps, may draw random numbers."""
    rules = unwrap_rules(choice)
    # A plug-in that gets the whole `Context` can draw without declaring it.
    return any(rule.properties.randomized for rule in rules) or may_read_rounds(rules)


def mixing_components(choice: Choice) -> list[Choice]:
    """Return a gossip rule, and the aggregation rules that it applies."""
    rule = choice.properties.rule(**choice.options)
    return [choice] if rule is None else [choice, *unwrap_rules(rule)]


def may_read_rounds(components: Sequence[Choice]) -> bool:
    """Return whether a plug-in gets the whole `Context`, and so may depend on `stop.rounds`."""
    return any(rule.is_custom and 'context' in rule.context for rule in components)


class Inputs(NamedTuple):
    """Metadata for one aggregation, available before the input vectors are evaluated."""

    key: Key
    context: Context
    are_models: bool = False
    senders: Sequence[int] = ()  # for the metrics; the rule must not learn which of them attack


class Rule:
    """A per-node instance of an aggregation rule, with its own state and random generator.

    With a *sparse_form*, the mean divides each entry by the number of vectors that contain it.
    """

    def __init__(
        self,
        choice: Choice,
        rng: np.random.Generator,
        quality: Quality | None,
        sparse_form: Form | None = None,
        decisions: Decisions | None = None,
    ):
        self._sparse_form = sparse_form if choice.properties.is_mean else None
        self.choice = choice
        self.quality = quality
        self.decisions = decisions
        self.rng = rng
        self._rng_by_label: dict[Any, np.random.Generator] = {}
        # Each has the rule's 'state', its 'previous' result, and the latest 'inputs' for trials.
        self.states = defaultdict[Key, State](State)
        # The latest `Vector.kind` of the inputs, by the kind of their messages and their name.
        self._input_kinds = defaultdict[str, dict[str, str]](dict)
        self.last_label: Any = None
        self.trial_rng = np.random.default_rng(0)
        self.measured: Any = None  # the closeness and the selection of the latest aggregate

    def separate_draws(
        self, label: Any, create_rng: Callable[[], np.random.Generator], *, may_share: bool = True
    ) -> None:
        """Give the aggregations under *label* a generator that those of other labels do not use.

        The lazy graph may evaluate independent aggregations in any order, which would otherwise
        decide their random numbers. With *may_share*, the first label keeps the rule's generator.
        """
        if label not in self._rng_by_label:
            shares = may_share and not self._rng_by_label
            self._rng_by_label[label] = self.rng if shares else create_rng()

    def rng_of(self, key: Key) -> np.random.Generator:
        """Return the generator of the aggregations under *key*."""
        return self._rng_by_label.get(key[0], self.rng)

    def note_input_kind(self, label: Any, kind: str) -> None:
        """Record the `Vector.kind` of the inputs under *label*, and report the measured unit."""
        if self.quality is None:
            return
        if isinstance(label, tuple):  # a collective has no messages
            message_kind, name = label
            self._input_kinds[message_kind][name] = kind
        if not self.is_model_beside_update(label):
            self.quality.note_unit(kind)

    def is_model_beside_update(self, label: Any) -> bool:
        """Return whether *label* names models whose messages also hold an aggregated update.

        Only the update's error is measured then. Otherwise the lazy graph's order of evaluation
        would decide which of the two a round reports.
        """
        if not isinstance(label, tuple):
            return False
        message_kind, name = label
        kinds = self._input_kinds[message_kind]
        return kinds.get(name) == 'model' and not {'gradient', 'change'}.isdisjoint(kinds.values())

    def __call__(self, key: Key, senders: Sequence[int], weights: Any, *vectors: Floats) -> Floats:
        """Apply the aggregation rule to *vectors*, one per sender."""
        is_plain_mean = self.choice.properties.is_mean and self._sparse_form is None
        if is_plain_mean and weights is None and self.quality is None:
            return sum_in_order(vectors) / len(vectors)  # avoids stacking them
        received = _as_input(self.choice, vectors)
        if len(received) == 1 and self.choice.properties.is_mean:
            result = Outcome(received[0])
        elif self._sparse_form is not None:
            factors = None if weights is None else weights.tolist()
            result = Outcome(mean_over_senders(vectors, self._sparse_form, factors))
        else:
            kept = self.states[key].value
            state = kept.setdefault('state', {})
            previous = kept.get('previous')
            previous = previous if type(received) is DeviceRows else to_host(previous)
            context = Context(previous, self.rng_of(key), weights, state=state)
            result = outcome(self.choice, received, context)
        return self._record_outcome(key, senders, received, result)

    def with_context(self, inputs: Inputs, *operands: Any) -> Floats:
        """Aggregate vectors with a rule that uses a `Context`.

        *operands* are ``*vectors, model, server_update``.
        """
        *vectors, model, server_update = operands
        key = inputs.key
        kept = self.states[key].value
        kept['inputs'] = model, server_update, inputs.are_models
        context = replace(
            inputs.context,
            model=model,
            server_update=server_update,
            previous=kept.get('previous'),
            rng=self.rng_of(key),
            state=kept.setdefault('state', {}),
        )
        received = stacked(vectors)
        result = self._outcome(received, context, are_models=inputs.are_models)
        senders = inputs.senders or context.senders or ()
        return self._record_outcome(key, senders, received, result)

    def saved_states(self, key: Key) -> Sequence[State]:
        """Return the state of the aggregations under *key*, if a snapshot needs it."""
        return () if is_stateless_builtin(self.choice) else (self.states[key],)

    def _outcome(self, vectors: Floats, context: Context, *, are_models: bool) -> Outcome:
        """Run the aggregation rule, and return the aggregate with the indices it selected.

        If *vectors* are models and the rule is defined on updates, the rule is applied to their
        differences from the current model.
        """
        if not (are_models and on_updates(self.choice)):
            return outcome(self.choice, vectors, context)
        model = context.require('model', self.choice.name)
        centered = {
            name: value - model
            for name in ('previous', 'server_update')
            if (value := getattr(context, name)) is not None
        }
        change, selected = outcome(self.choice, vectors - model, replace(context, **centered))
        return Outcome(model + change, selected)

    def _record_outcome(
        self, key: Key, senders: Sequence[int], received: Any, result: Outcome
    ) -> Floats:
        self.last_label = key[0]
        self.states[key].value['previous'] = result.vector
        if self.quality is not None and self.is_model_beside_update(key[0]):
            self.quality.record(_part_of(key), senders, None, result.selected, aggregator=self)
            self.measured = None, result.selected
        elif self.quality is not None:
            closeness = self.quality.measure(
                _part_of(key), received, senders, result, aggregator=self
            )
            self.measured = closeness, result.selected
        else:
            self.measured = None, result.selected
        if self.decisions is not None:
            self.decisions.record(self, senders, result.selected)
        return result.vector.astype(received[0].dtype, copy=False)

    def trial(self, vectors: Floats, known: Context = ALONE, start: int = 0) -> Floats:
        """Return the aggregate of *vectors* without changing the rule's state.

        *vectors* has shape (n, d), and begins at offset *start* of the model.
        *known* provides the senders, weights, round and layers. The
        model and the server's update are those of the previous aggregation. Before the first
        aggregation, rules that require them return the mean.
        """
        kept = self.states[self.last_label, start].value
        previous = to_host(kept.get('previous'))
        # Ignore the previous result if it was only a slice of the model.
        if previous is not None and len(previous) != vectors.shape[1]:
            previous = None
        if not takes_context(self.choice):
            return aggregate(self.choice, vectors, Context(previous, self.trial_rng, known.samples))
        senders = known.senders or ()
        context = replace(
            known,
            previous=previous,
            rng=self.trial_rng,
            senders=senders if len(senders) == len(vectors) else range(len(vectors)),
            state={} if previous is None else deepcopy(kept['state']),
        )
        are_models = False
        if previous is not None:
            model, server_update, are_models = kept['inputs']
            context = replace(context, model=model, server_update=server_update)
        if any(getattr(context, name) is None for name in inputs_of(self.choice)):
            return np.asarray(vectors.mean(axis=0))
        return self._outcome(vectors, context, are_models=are_models).vector


class RuleCall(Skippable):
    """One aggregation as a function of the lazy graph. A rule with a `Context` has *inputs*."""

    def __init__(
        self,
        rule: Rule,
        key: Key,
        senders: Sequence[int],
        weights: Floats | None,
        inputs: Inputs | None = None,
    ):
        self._rule = rule
        self._key = key
        self._senders = senders
        self._weights = weights
        self._inputs = inputs
        self.on_selection: OnSelection | None = None
        self._keeps_draws = False
        self._draws: np.random.BitGenerator | None = None
        self.calls(unwrap_rules(rule.choice))

    @property
    def takes_device_arrays(self) -> bool:
        """Whether the rule computes on the device."""
        return runs_on_device(self._rule.choice)

    def __call__(self, *operands: Any) -> Floats:
        """Aggregate one vector per sender. See `Rule.with_context` for further operands."""
        if self._keeps_draws:
            self._draws = deepcopy(self._rule.rng_of(self._key).bit_generator)
        if self._inputs is not None:
            result = self._rule.with_context(self._inputs, *operands)
        else:
            result = self._rule(self._key, self._senders, self._weights, *operands)
        if self.on_selection is not None:
            self.on_selection(self._rule.measured[1])
        return result

    def keep_draws(self) -> None:
        """Let `repeat` use the random numbers of this call, which a replay must then compute."""
        self._keeps_draws = True
        self.is_skippable = False

    def repeat(self, *vectors: Floats) -> Floats:
        """Apply the rule to other *vectors*, without its state, after the call has run."""
        rng = None if self._draws is None else np.random.Generator(self._draws)
        return _stateless_outcome(self._rule.choice, vectors, rng, None).vector

    def __bound_values__(self) -> tuple[Any, ...]:
        rule, key = self._rule, self._key
        is_measured = rule.quality is not None and not rule.is_model_beside_update(key[0])
        return rule.choice, key, self._senders, self._weights, self._inputs, is_measured

    def states(self) -> Sequence[State]:
        """Return the rule's state."""
        return self._rule.saved_states(self._key)

    def generators(self, rows: Rows) -> Sequence[np.random.Generator]:
        """Return the rule's generator, unless it is the mean."""
        return () if self._rule.choice.properties.is_mean else (self._rule.rng_of(self._key),)

    def effects(self, rows: Rows) -> Any:
        """Return the measured quality of the aggregate."""
        return self._rule.measured

    def restore(self, rows: Rows, effects: Any) -> None:
        """Record the quality of a skipped aggregate."""
        self._rule.last_label = self._key[0]
        if (quality := self._rule.quality) is not None:
            closeness, selected = effects
            quality.record(_part_of(self._key), self._senders, closeness, selected, self._rule)
        if self._rule.decisions is not None and effects is not None:
            self._rule.decisions.record(self._rule, self._senders, effects[1])
        if self.on_selection is not None:
            self.on_selection(effects[1])


class StatelessCall(Skippable):
    """One aggregation without state, which keeps the selection for all nodes that share it.

    Calls of the same rule and *seed* without weights are equal, so that the graph shares their
    results. Only a randomized rule has a seed.
    """

    def __init__(self, choice: Choice, weights: Floats | None, seed: int | None):
        self._choice = choice
        self._weights = weights
        self._seed = seed
        self._key = choice, id(weights), seed
        self._selected: Indices | None = None
        self._listeners: list[OnSelection] | None = []  # None once the rule has run
        self.calls(unwrap_rules(choice))

    @property
    def takes_device_arrays(self) -> bool:
        """Whether the rule computes on the device."""
        return runs_on_device(self._choice)

    def __hash__(self) -> int:
        return hash(self._key)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, StatelessCall) and self._key == other._key

    def __call__(self, *vectors: Floats) -> Floats:
        """Aggregate one vector per sender."""
        rng = None if self._seed is None else np.random.default_rng(self._seed)
        result = _stateless_outcome(self._choice, vectors, rng, self._weights)
        self.restore((), result.selected)
        return result.vector

    def __bound_values__(self) -> tuple[Any, ...]:
        return self._choice, self._weights, self._seed

    def report_to(self, listener: OnSelection) -> None:
        """Pass the selection to *listener* as soon as it is known."""
        if self._listeners is None:
            listener(self._selected)
        else:
            self._listeners.append(listener)

    def effects(self, rows: Rows) -> Any:
        """Return the selection."""
        return self._selected

    def restore(self, rows: Rows, effects: Any) -> None:
        """Report the selection."""
        self._selected = effects
        for listener in self._listeners or ():
            listener(effects)
        self._listeners = None


def _as_input(choice: Choice, vectors: Sequence[Floats]) -> Any:
    """Return a stacked copy of *vectors*, unless the rule only reads them in blocks."""
    return vectors if are_long(vectors) and takes_unstacked(choice) else stacked(vectors)


def _part_of(key: Key) -> Hashable:
    """Identify a part of the round's aggregate: a slice of the model, or a dictionary's entry."""
    label, start = key
    is_entry = isinstance(label, tuple) and str(label[-1]).endswith(']')
    return key if is_entry else start


def _stateless_outcome(
    choice: Choice, vectors: Sequence[Floats], rng: np.random.Generator | None, weights: Any
) -> Outcome:
    result = outcome(choice, _as_input(choice, vectors), Context(None, rng, weights))
    return result._replace(vector=result.vector.astype(vectors[0].dtype, copy=False))


def check_weights(method: str, weights: Sequence[float], vectors: Sequence[Vector]) -> None:
    """Check that there is exactly one weight per vector."""
    if len(weights) != len(vectors):
        raise AlgorithmError(
            f'node.{method}: Expected one weight per vector, found {len(vectors)} vectors and '
            f'{len(weights)} weights.'
        )


def weighted_mean(vectors: Sequence[Vector], weights: Sequence[float]) -> Vector:
    """Return the weighted mean of *vectors*.

    The weights must not sum to 0.
    """
    total = float(sum(weights))
    fractions = [float(weight) / total for weight in weights]
    pairs = zip(vectors, fractions, strict=True)
    mean = sum_vectors([vector * fraction for vector, fraction in pairs])
    if not mean.is_model() and (carried := statistics_of(vectors)):
        mean.statistics = average_updates(carried, fractions)
    return mean
