"""Evaluate lazy vectors in a run that has a journal, or skip them during a replay."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from math import inf
from time import perf_counter
from typing import Any

import numpy as np

from bosphorus.simulator.training.basics.journal.journal import Journal
from bosphorus.simulator.training.basics.journal.marks import PURE, Rows, Skippable, attached_mark
from bosphorus.simulator.training.basics.journal.values import SKIPPED, UNTRACKED, Tracked
from bosphorus.simulator.training.lazy.vectors import DONE, Contribution, Vector

Compute = Callable[[Sequence[Vector]], None]

_CHECKED = frozenset({Vector, Contribution, float, int, type(None), np.ndarray})


def evaluate(journal: Journal, vectors: Sequence[Vector], compute: Compute) -> None:
    """Evaluate *vectors*, which share one function, by calling *compute* on them."""
    rows = [vector.operands for vector in vectors]  # keeps them alive until the step is complete
    if not journal.is_active:
        _load_operands(journal, rows)
        compute(vectors)
        return
    if (mark := attached_mark(vectors[0].function)) is not None:
        mark.prepare()
        for plugin in mark.undeclared:
            journal.undeclared[plugin.name] = plugin
    _check_inputs(journal, vectors)
    if mark is not None and mark.is_skippable:
        _take_step(journal, vectors, compute, mark, rows)
    else:
        for operand in _tracked(rows):
            journal.read(operand)
        compute(vectors)
        journal.check_value([vector.result for vector in vectors])
        for vector in vectors:
            journal.values.name_untracked(vector)


def _take_step(
    journal: Journal, vectors: Sequence[Vector], compute: Compute, mark: Skippable, rows: Rows
) -> None:
    """Compute and record a skippable call, or skip it."""
    states = mark.states()
    # These are kept alive like the operands.
    before: list[Tracked] = [state.saved for state in states if state.saved]
    before += mark.byproducts(rows)
    if journal.bindings.checksum is not None:
        _check_bindings(journal, vectors[0].function, mark, rows, before)
    if journal.is_replaying and not journal.must_recompute:
        _skip(journal, vectors, mark, rows)
        for state in states:
            state.skip_call(journal)
        journal.advance()
        return
    if journal.has_skipped:
        _load_operands(journal, rows)
    for state in states:
        state.begin_call()
    began = perf_counter()
    if mark is PURE:
        compute(vectors)
    else:
        _compute_with_effects(journal, vectors, compute, mark, rows)
    journal.skippable_seconds += perf_counter() - began
    for vector in vectors:
        journal.values.track(vector)
    _track_byproducts(journal, mark, rows)
    after = [state.end_call(journal, mark.user_code) for state in states]
    if mark.user_code and journal.has_user_code:
        inputs: list[Tracked] = [*_tracked(rows), *before]
        operands = {item.serial: item.result for item in inputs if item.serial != UNTRACKED}
        results = [_without_dictionaries(vector.result) for vector in vectors]
        journal.witness(mark.user_code, results + after, operands)
    else:
        journal.advance()


def _track_byproducts(journal: Journal, mark: Skippable, rows: Rows) -> None:
    for byproduct in mark.byproducts(rows):
        if byproduct.serial == UNTRACKED:
            byproduct.track(journal)


def _tracked(rows: Rows) -> Iterator[Vector]:
    for row in rows:
        for operand in row:
            if type(operand) is Vector and operand.serial != UNTRACKED:
                yield operand


def _load_operands(journal: Journal, rows: Rows) -> None:
    for operand in _tracked(rows):
        if operand.result is SKIPPED:
            journal.load(operand)


def _check_inputs(journal: Journal, vectors: Sequence[Vector]) -> None:
    numbers: list[float] = []
    name_of = journal.values.name_of
    for vector in vectors:
        numbers.append(inf)  # separates the rows
        for operand in vector.operands:
            kind = type(operand)
            if kind is Vector:
                numbers.append(name_of(operand))
            elif kind is Contribution:
                numbers.append(operand.worker)
                journal.trained_workers.add(operand.worker)
                journal.check_training(operand.batches, operand.factors)
            elif kind is float or kind is int:
                numbers.append(operand)
            elif operand is None:
                numbers.append(-inf)
            elif kind is np.ndarray or journal.has_user_code:
                journal.check_value(operand)
    journal.check(numbers)


def _check_bindings(
    journal: Journal, function: Any, mark: Skippable, rows: Rows, before: Sequence[Tracked]
) -> None:
    """Add the inputs of a skippable call that `_check_inputs` leaves out."""
    add = journal.bindings.add
    add(function)
    for row in rows:
        for operand in row:
            if type(operand) not in _CHECKED:
                add(operand)
            elif type(operand) is Contribution and mark is not PURE:  # else it is complete
                turn = operand.turn and (operand.turn.worker, operand.turn.position)
                add((operand.round, operand.noise, operand.function, turn))
    if before:
        add([item.serial for item in before])
    if mark is not PURE and (generators := mark.generators(rows)):
        add(generators)  # a skipped call sets their positions, which would hide a difference


def _compute_with_effects(
    journal: Journal, vectors: Sequence[Vector], compute: Compute, mark: Skippable, rows: Rows
) -> None:
    generators = [rng.bit_generator for rng in mark.generators(rows)]
    states = [generator.state for generator in generators]
    diagnostics = journal.diagnostics.state()
    compute(vectors)
    if journal.is_replaying:
        journal.recorded()
        return
    rng_states: list[Any] = [
        (index, state)
        for index, generator in enumerate(generators)
        if _comparable(state := generator.state) != _comparable(states[index])
    ]
    journal.record((mark.effects(rows), rng_states), journal.diagnostics.added_since(diagnostics))


def _comparable(state: Any) -> Any:
    if type(state) is dict:
        return [*map(_comparable, state.values())]
    return state.tobytes() if type(state) is np.ndarray else state


def _skip(journal: Journal, vectors: Sequence[Vector], mark: Skippable, rows: Rows) -> None:
    for vector in vectors:
        vector.operands = ()
        vector.function = None
        vector.status = DONE
        vector.result = SKIPPED
        journal.values.track(vector)
    if mark is PURE:
        return
    (effects, rng_states), diagnostics = journal.recorded()
    if rng_states:
        generators = mark.generators(rows)
        for index, state in rng_states:
            generators[index].bit_generator.state = state
    if diagnostics is not None:
        journal.diagnostics.repeat(diagnostics)
    mark.restore(rows, effects)
    _track_byproducts(journal, mark, rows)


def _without_dictionaries(result: Any) -> Any:
    """Leave out the dictionaries of a result. Those of equal modules can hold different pickles."""
    if isinstance(result, tuple | list) and not hasattr(result, 'for_comparison'):
        return [*map(_without_dictionaries, result)]
    return None if isinstance(result, dict) else result
