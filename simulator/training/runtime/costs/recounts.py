"""Notice that the step of a user's module has changed its cost since it was first measured.

A loss term may start after a warmup, or layers may be unfrozen. One request is counted in rounds at
growing intervals, and all others stay lazy until a count differs.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import cached_property, partial
from typing import TYPE_CHECKING, Any, NamedTuple

from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.learning import Learning
from bosphorus.simulator.learning.arrays import Floats
from bosphorus.simulator.learning.samples.batches import Indices
from bosphorus.simulator.learning.torch_backend.preparation.flops.meter import CostRecord, Meter
from bosphorus.simulator.training.basics.journal.journal import Journal, observe
from bosphorus.simulator.training.lazy.vectors import Contribution
from bosphorus.simulator.training.nodes.state import NodeState

if TYPE_CHECKING:
    from bosphorus.simulator.learning.torch_backend.model import TorchModel
    from bosphorus.simulator.learning.torch_backend.workers.standard_step import StandardStep

ADVICE = 'For exact times, pass the step to `node.train`, with its switch in `given`.'


class CountedStep(NamedTuple):
    """The FLOPs of one step, with its samples, their random numbers and the passes over them."""

    flops: int
    rows: Indices
    noise: Floats | None
    passes: list[slice]


class Recounts:
    """Recounts the standard steps of a module that runs code of the user's.

    *is_measured* is whether the time of a step is independent of the module's FLOP count.
    """

    def __init__(
        self, learning: Learning, model: TorchModel, journal: Journal | None, *, is_measured: bool
    ):
        self._is_measured = is_measured
        self._learning = learning
        self._model = model
        self._journal = journal
        self._counted_round = 0
        self._first: CountedStep | None = None
        self._standard: StandardStep | None = None  # set once the cost has changed
        if not is_measured and not model.workers.runs_user_code:  # no step of it will be counted
            _warn_of_uncounted(model.behavior.uncounted)

    def is_due(self, node: NodeState) -> bool:
        """Return whether the node's next request must be counted."""
        if self._standard is not None:
            return True
        is_next = node.round > self._counted_round + self._counted_round // 4
        # An attacker's work may be discarded.
        return is_next and self._model.workers.runs_user_code and not node.byzantine

    def count(self, node: NodeState, request: Contribution, run: Callable[[Meter], Any]) -> float:
        """Evaluate *request* by calling *run*, and return its cost relative to standard steps."""
        workers = self._model.workers
        steps, batch_size = request.batches.shape
        noise = request.noise  # evaluation releases it
        meter = Meter(CostRecord(varies=self._standard is not None), rounds_up=workers.rounds_up)
        run(meter)
        reading = observe(self._journal, meter.read)
        flops = reading.flops[-steps:]  # a task may be run twice
        if not self._is_measured:
            _warn_of_uncounted(reading.uncounted)
        self._counted_round = max(self._counted_round, node.round)
        if self._standard is None:
            counted = {
                count: CountedStep(
                    count, rows, None if noise is None else noise[index], request.passes
                )
                for index, (count, rows) in enumerate(zip(flops, request.batches, strict=True))
                if count  # else the step has skipped its batch
            }
            if not any(map(self._has_changed, counted.values())):
                return 1.0
            self._standard = observe(self._journal, workers.count_standard_step)
            warn(
                'model: The FLOPs of a step changed during the run. Every step is counted from '
                'then on, but the simulated time of the steps just before may be wrong. '
                f'{ADVICE}',
                kind='approximate_costs',
            )
        standard = steps * self._standard.flops(batch_size)
        return sum(flops) / standard if standard > 0 else 1.0

    def finish(self, state: Callable[[], Any], rounds: int) -> None:
        """Warn of a change since the last count, given the module's *state* after *rounds*."""
        if self._standard is not None or not 0 < self._counted_round < rounds:
            return
        if self._model.workers.has_other_cost(state(), rounds):
            warn(
                'model: The FLOPs of a step changed in the last rounds, which were simulated with '
                f'the earlier cost. {ADVICE}',
                kind='approximate_costs',
            )

    def _has_changed(self, step: CountedStep) -> bool:
        """Return whether a step differs from the first by more than its samples explain."""
        first = self._first = self._first or step
        if step.flops * len(first.rows) == first.flops * len(step.rows):
            return False
        before = self._initial_flops_of_first
        now = observe(self._journal, partial(self._initial_flops, step))
        if before is None or now is None:
            return False
        return step.flops - first.flops != now - before

    @cached_property
    def _initial_flops_of_first(self) -> int | None:
        assert self._first is not None  # noqa: S101 - later steps are compared with it
        return observe(self._journal, partial(self._initial_flops, self._first))

    def _initial_flops(self, step: CountedStep) -> int | None:
        """Return the FLOPs of the initial module on a step's samples, whose lengths may vary."""
        load, noise = self._learning.pool.load, step.noise
        passes = [
            load(step.rows[part], None if noise is None else noise[part]) for part in step.passes
        ]
        return self._model.workers.count_initial_step(passes)


def _warn_of_uncounted(operators: Sequence[str]) -> None:
    if operators:
        warn(
            f'model: A step runs `{operators[0]}`, whose FLOPs cannot be counted, so its simulated '
            'time is too short. Use matrix products instead, or set a measured '
            '`cluster.device.step_time`.',
            kind='approximate_costs',
        )
