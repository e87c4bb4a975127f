"""Convert the counted FLOPs of a program's functions to the FLOPs that the run charges."""

from __future__ import annotations

from collections.abc import Callable, Hashable
from contextlib import suppress
from dataclasses import is_dataclass
from functools import cached_property
from types import FunctionType
from typing import TYPE_CHECKING, Any
from weakref import WeakKeyDictionary

from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.host.torch_internals import autograd_position_warning
from bosphorus.simulator.learning.gradients.arguments import ModelSlot, TensorSlot
from bosphorus.simulator.learning.torch_backend.preparation.flops.meter import (
    CostRecord,
    Meter,
    Reading,
)
from bosphorus.simulator.training.basics.journal.journal import Journal, observe

if TYPE_CHECKING:
    from bosphorus.simulator.learning.gradients.arguments import UserFunction
    from bosphorus.simulator.learning.torch_backend.model import TorchModel
    from bosphorus.simulator.learning.torch_backend.workers.standard_step import StandardStep

MAX_RECORDS = 1024  # per function; a number in `given` may differ in every call
TOLERANCE = 0.1  # the relative difference between two counts of the standard step that warns


def name_of(function: Callable[..., Any]) -> str:
    """Return the name of a function, a `partial` or a callable object."""
    return str(getattr(getattr(function, 'func', function), '__name__', type(function).__name__))


class FunctionCosts:
    """Keeps a `CostRecord` per function and kind of arguments.

    The records are updated from journaled readings, so a resumed run counts the same calls.
    """

    def __init__(self, model: TorchModel, journal: Journal | None):
        self._model = model
        self._journal = journal
        self._records: WeakKeyDictionary[Any, dict[Hashable, CostRecord]] = WeakKeyDictionary()

    @cached_property
    def standard_step(self) -> StandardStep:
        """The count of the standard step, which is checked against the FLOPs charged for it."""
        step = observe(self._journal, self._model.workers.count_standard_step)
        charged, fixed = self._charged_per_sample, self._model.fixed_flops.gradient
        if abs(step.per_sample - charged) > TOLERANCE * (charged + fixed):
            warn(
                f"model: The algorithm's functions are timed by counting FLOPs, but that count "
                f'gives {step.per_sample:,.0f} per sample for the standard step, which is charged '
                f'{charged:,.0f}. All counts are scaled by this ratio, so their times are '
                'approximate. Use a module whose step is one forward and one backward pass.',
                kind='approximate_costs',
            )
        return step

    def measure(self, function: UserFunction, batch_size: int, run: Callable[[Meter], Any]) -> int:
        """Return the counted FLOPs of the calls of *function* that *run* makes under a meter."""
        records: dict[Hashable, CostRecord] = {}
        with suppress(TypeError):  # a callable object may be unhashable
            records = self._records.setdefault(function.function, records)
        key = batch_size, _cost_key(function.given)
        # If the longest row of a batch sets its cost, equal counts may be a coincidence.
        before = records.pop(key, CostRecord(varies=self._model.behavior.has_varying_length))
        reading = self._read(before, run, name_of(function.function))
        records[key] = record = reading.record
        if len(records) > MAX_RECORDS:
            del records[next(iter(records))]
        if record.varies and record.has_skipped and not before.varies:
            warn(
                f'The FLOPs of `{name_of(function.function)}` changed although its arguments did '
                'not. Every call is counted from then on, but the simulated time of some earlier '
                'calls may be wrong. Pass the value that decides its work in `given`.',
                kind='approximate_costs',
            )
        return sum(reading.flops)

    def _read(self, record: CostRecord, run: Callable[[Meter], Any], name: str) -> Reading:
        """Call *run* with a meter that continues *record*, and warn of operators that it misses."""
        meter = Meter(record, rounds_up=self._model.workers.rounds_up)
        run(meter)
        reading = observe(self._journal, meter.read)
        if message := autograd_position_warning(f'The exact simulated time of `{name}`'):
            warn(message, kind='approximate_costs')
        if reading.uncounted:
            warn(
                f'`{name}` runs `{reading.uncounted[0]}`, whose FLOPs cannot be counted, so its '
                'simulated time is too short. Use matrix products instead, or run that part in '
                '`node.call` and pass `flops`.',
                kind='approximate_costs',
            )
        return reading

    def charged(self, counted: float) -> float:
        """Scale counted FLOPs by the ratio that makes the standard step's count exact."""
        per_sample = self.standard_step.per_sample
        if fixed := self._model.fixed_flops.gradient:  # it may be almost the whole step
            size = self._model.workers.inputs.data.batch_size
            return (
                counted * (self._charged_per_sample * size + fixed) / self.standard_step.flops(size)
            )
        return counted * self._charged_per_sample / per_sample if per_sample > 0 else counted

    @property
    def _charged_per_sample(self) -> float:
        return self._model.gradient_passes * self._model.forward_flops


def _cost_key(value: Any) -> Hashable:
    """Return the part of a function's argument on which its FLOPs are expected to depend."""
    if value is None or isinstance(value, int | float | str | FunctionType):
        return value
    if isinstance(value, ModelSlot):
        return ModelSlot
    is_array = hasattr(value, 'ndim')
    if isinstance(value, TensorSlot) or (is_array and value.ndim):
        return TensorSlot, tuple(value.shape)
    if isinstance(value, dict):
        return tuple((key, _cost_key(item)) for key, item in value.items())
    if isinstance(value, list | tuple):
        return tuple(map(_cost_key, value))
    if is_array:
        return value.item()  # type: ignore[no-any-return]
    if is_dataclass(value) and type(value).__dataclass_params__.frozen:  # type: ignore[union-attr]
        return type(value), repr(value)  # such as the options of an algorithm
    return object()  # nothing is known about it, so it gets a new record
