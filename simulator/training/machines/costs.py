"""Compute times for training algorithms whose workers are whole GPU nodes."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import partial
from typing import Any

from simulator.training.experiment import Experiment
from simulator.training.runtime.compute.costs import ComputeCosts
from simulator.training.runtime.execution.state import NodeState
from simulator.training.runtime.execution.work import Work


class MachineCosts(ComputeCosts):
    """A cost model in which every step ends with an all-reduce among the GPUs of the worker.

    Its two halves stand for summing the gradient before the worker sends anything, and for
    distributing what the worker has received.
    """

    def __init__(self, experiment: Experiment):
        super().__init__(experiment)
        self._machines = {machine.gpus[0]: machine for machine in experiment.machines}
        self._gradient_bytes = experiment.wire_bytes(experiment.parameters)

    def run_step_in_buckets(
        self, node: NodeState, fractions: Sequence[float], sizes: Sequence[float]
    ) -> Iterator[Work]:
        """Start a step whose buckets are summed in the node while its backward pass continues."""
        if (machine := self._machines.get(node.device)) is None:
            return super().run_step_in_buckets(node, fractions, sizes)
        seconds = machine.sample_seconds(self._gradient_flops[node.number])
        stages = self._stage_fractions(fractions)
        works = [Work('contribution') for _ in stages]
        round_ = node.round

        def compute(stage: int) -> None:
            durations = [stages[stage] * whole for whole in seconds]
            machine.compute(durations, round_, partial(computed, stage))

        def computed(stage: int) -> None:
            machine.all_reduce(sizes[stage] * self._gradient_bytes, works[stage].end)
            machine.is_in_backward_pass = stage + 1 < len(stages)
            if machine.is_in_backward_pass:
                compute(stage + 1)

        compute(0)
        return iter(works)

    def occupy(
        self, node: NodeState, seconds: float, name: str, activity: str, result: Any = None
    ) -> Work:
        """Like `ComputeCosts.occupy`, but without waiting for a backward pass in progress.

        A summed bucket is compressed at once, on another stream. The pass is delayed all the same.
        """
        queued = super().occupy(node, seconds, name, activity, result)
        machine = self._machines.get(node.device)
        if queued.done or machine is None or not machine.is_in_backward_pass:
            return queued
        work = Work(name, result)
        machine.run_on_side_stream(seconds, work.end)
        return work

    def cancel(self, node: NodeState) -> None:
        """Discard the work of the node's other GPUs."""
        if machine := self._machines.get(node.device):
            machine.cancel()

    def _charge_steps(self, node: NodeState, work: Work, flops: float, steps: int) -> None:
        if (machine := self._machines.get(node.device)) is None:  # a server, or a single GPU
            super()._charge_steps(node, work, flops, steps)
            return
        round_ = node.round

        def step(remaining: int) -> None:
            then = partial(step, remaining - 1) if remaining > 1 else work.end
            all_reduce = partial(machine.all_reduce, self._gradient_bytes, then)
            machine.compute(machine.sample_seconds(flops), round_, all_reduce)

        step(steps)
