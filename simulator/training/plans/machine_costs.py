"""Compute times for training algorithms whose workers are whole GPU nodes."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from functools import partial

from bosphorus.simulator.training.basics.work import Work
from bosphorus.simulator.training.experiment import Experiment
from bosphorus.simulator.training.nodes.state import NodeState
from bosphorus.simulator.training.runtime.costs.costs import ComputeCosts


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
        stages = machine.sample_seconds(self._staged_flops(node), self._stage_fractions(fractions))
        works = [Work('contribution') for _ in stages]
        round_ = node.round

        def compute(stage: int) -> None:
            machine.compute(stages[stage], round_, partial(computed, stage))

        def computed(stage: int) -> None:
            machine.all_reduce(sizes[stage] * self._gradient_bytes, works[stage].end)
            if stage + 1 < len(stages):
                compute(stage + 1)

        self._mark_busy(node.device, works[-1])
        self._next_batch(node, self._staged_flops(node)).then(partial(compute, 0))
        return iter(works)

    def encode_bucket(self, node: NodeState, seconds: float) -> Work:
        """Encode a bucket beside the backward pass, which has continued during the bucket's sum."""
        if node.device not in self._machines:
            return super().encode_bucket(node, seconds)
        return self.run_codec(node, seconds, 'compress')

    def cancel(self, node: NodeState) -> None:
        """Also discard the work of the node's other GPUs."""
        super().cancel(node)
        if machine := self._machines.get(node.device):
            machine.cancel()

    def _gpus_of(self, device: int) -> Sequence[int]:
        return self._machines[device].gpus if device in self._machines else (device,)

    def _can_merge_steps(self, node: NodeState) -> bool:
        return node.device not in self._machines and super()._can_merge_steps(node)

    def _run_step(
        self, node: NodeState, work: Work, flops: float, layers: Collection[str] | None
    ) -> None:
        if (machine := self._machines.get(node.device)) is None:  # a single GPU
            super()._run_step(node, work, flops, layers)
            return
        self._mark_busy(node.device, work)
        all_reduce = partial(machine.all_reduce, self._bytes_of(layers), work.end)
        [seconds] = machine.sample_seconds(flops)
        machine.compute(seconds, node.round, all_reduce)

    def _bytes_of(self, layers: Collection[str] | None) -> float:
        """Return the size of the gradient of the named *layers*, or of all."""
        if layers is None:
            return self._gradient_bytes
        model = self._experiment.learning.model
        parameters = sum(layer.parameters for layer in model.layers if layer.name in layers)
        return self._experiment.wire_bytes(parameters)
