"""The `single_worker` algorithm: training on a single group of GPUs."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from simpy.events import Event

from bosphorus.simulator.registry import TrainingProperties
from bosphorus.simulator.training.algorithms.parallel.parts import steps
from bosphorus.simulator.training.algorithms.workloads.repeated import Executions, Program
from bosphorus.simulator.training.basics.run_info import RunInfo
from bosphorus.simulator.training.experiment import Experiment
from bosphorus.simulator.training.runtime.recovery.checkpoints import Checkpoints

RECORDS = 100  # a long run with constant step time is recorded at about this many points


class GroupSteps(Executions):
    """Executor for a single worker's training steps, with checkpoint recovery after crashes.

    Attributes
    ----------
    stride : int
        Steps per execution.
    """

    what, metric = 'the training step', 'step_seconds'

    def __init__(self, experiment: Experiment):
        (self.worker,) = experiment.groups
        super().__init__(experiment, [self.worker.leader])
        self.stride = 1

    def begin(self, step: int) -> Event:
        """Start the next `stride` training steps, and return their completion event."""
        seconds, cluster = self.worker.charge(self.stride), self.experiment.cluster
        done: Event = cluster.work(self.worker.leader, seconds, 'gradient', 'compute', step)
        return done

    def timed_steps(self, checkpoints: Checkpoints, *, is_steady: bool) -> Program:
        """Simulate the timing of the training steps without training a model.

        If the step time is constant (*is_steady*), many steps are simulated at once.
        """
        board = self.experiment.scoreboard
        stop, seconds = board.stop, self.worker.steady_seconds
        by_time = stop.time and int(stop.time / seconds)
        total = min(limit for limit in (stop.rounds, stop.steps, by_time) if limit is not None)
        longest = total // RECORDS if is_steady else 1
        while board.wants(board.rounds + 1):
            # Run the last step separately, because the time limit may interrupt it.
            left = min(total, board.cluster.round_events.next_round) - board.rounds
            if stop.time is not None:
                left = min(left, int((stop.time - board.now) / seconds))
            self.stride = int(max(1, min(longest, left - 1, checkpoints.steps_until_due(seconds))))
            yield from self.execution(board.rounds + self.stride, repeats=self.stride)
            if self.stride > 1:  # only the first step can have waited for a checkpoint
                first_end = board.now - (self.stride - 1) * seconds
                self.experiment.round_log.add_round(board.rounds + 1, first_end)
            board.skip_rounds(self.stride - 1)
            board.round_done()
            yield from checkpoints.after_round()


def check(info: RunInfo) -> Iterator[str]:
    """Yield an error unless all GPUs form a single worker."""
    if info.deployment is None:
        yield (
            'single_worker requires a `parallelism` section. Add the section or use `all_reduce`.'
        )
    elif info.workers > 1:
        size = info.deployment.plan.gpus
        yield (
            f'The cluster has {info.workers} workers of {size} GPUs each, so a distributed '
            'training algorithm is required. Add one, such as `training: diloco`, or set '
            f'`parallelism.data` to {info.workers * info.deployment.plan.data} to form a '
            'single worker.'
        )


def predict(info: RunInfo) -> dict[str, float]:
    """Return the step time without stragglers or faults."""
    assert info.deployment is not None  # noqa: S101 - see `check`
    return {'step_seconds': info.deployment.nominal_step(0).seconds}


@TrainingProperties(
    check=check, predict=predict, repeats_rounds=lambda **_: True, objective='samples'
)
def single_worker(experiment: Experiment) -> dict[str, Any]:
    """Train on a single group of GPUs, as configured in the `parallelism` section.

    This is the default training algorithm of a scenario with `parallelism`. Convergence is the same
    as on a single device. A crash loses the steps since the last checkpoint, or all steps if there
    is no `checkpoint` section.

    References
    ----------
    .. [1] Narayanan et al., "Efficient Large-Scale Language Model Training on GPU Clusters Using
       Megatron-LM", SC 2021.
    .. [2] Rajbhandari et al., "ZeRO: Memory Optimizations Toward Training Trillion Parameter
       Models", SC 2020.

    Checked against
    ---------------
    paper
        Sections 2.2 and 2.3 of [1]_, in a text conversion, for the pipeline's flush and bubble, and
        the tensor-parallel split. The text of [2]_ was not compared.
    """
    deployment, execution = experiment.deployment, GroupSteps(experiment)
    assert deployment is not None  # noqa: S101 - see `check`
    checkpoints = Checkpoints(experiment, execution.nodes)
    if deployment.timing_only:
        is_steady = deployment.steady and not deployment.faulty
        is_steady &= not experiment.recorder.options.all_rounds
        execution.run(execution.timed_steps(checkpoints, is_steady=is_steady))
    else:
        execution.run(steps(execution, checkpoints=checkpoints))
    return checkpoints.summary()
