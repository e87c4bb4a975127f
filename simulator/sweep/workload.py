"""Estimate how much a run trains, and time a run whose rounds are too long for a trial."""

from __future__ import annotations

from math import ceil, inf
from time import monotonic
from typing import NamedTuple

from bosphorus.simulator.assembly.deployment import stop_of
from bosphorus.simulator.assembly.experiment import build_learning
from bosphorus.simulator.assembly.setup import RunSetup
from bosphorus.simulator.diagnostics.notices import collect_warnings
from bosphorus.simulator.host.memory import peak_memory
from bosphorus.simulator.keys.sections.batches import batch_sizes
from bosphorus.simulator.learning.samples.token_counts import mean_tokens, predicts_next_token
from bosphorus.simulator.scenario.checks.errors.lower_bounds import GRADIENT_COST
from bosphorus.simulator.scenario.tools.changes import learning_depends_on_timing
from bosphorus.simulator.sweep.estimate import Estimate
from bosphorus.simulator.sweep.single_job import one_thread
from bosphorus.simulator.training.basics.options import client_count

LONG_ROUND_FLOPS = 3e11  # about ten seconds on one core, and a trial needs two rounds
TIMED_SECONDS = 1.5
REPEATED_ROUNDS = 2  # a replay computes the last round, and tests user code on the one before


class Workload(NamedTuple):
    """The training of a run according to its options.

    Attributes
    ----------
    workers, active_workers : int
        The workers with their own data, and those of them that train in one round.
    batch_size : float
        The mean over the workers.
    round_samples : float
        The samples of all workers in one round.
    rounds : float
        Infinite if only a time or a target ends the run.
    evaluations : float
    concurrent_workers : int
        The workers that train at once, which in an asynchronous run span several rounds.
    """

    workers: int
    active_workers: int
    batch_size: float
    round_samples: float
    rounds: float
    evaluations: float
    concurrent_workers: int

    @property
    def sampled_workers(self) -> float:
        """The expected number of workers that ever train, with uniform sampling."""
        return float(self.workers * (1 - (1 - self.active_workers / self.workers) ** self.rounds))


def workload_of(setup: RunSetup) -> Workload:
    """Return the workload of a run that trains a model. Undeclared local steps count as one."""
    scenario, learning = setup.scenario, setup.learning
    assert learning is not None and scenario.learning is not None  # noqa: S101
    properties, options = scenario.training.properties, scenario.training.options
    shards = [len(shard) for shard in learning.shards]
    workers = active = len(shards)
    if properties.federated:
        edges = max(1, setup.info.servers - 1)  # each aggregates its own clients
        active = min(workers, max(1, edges * properties.aggregated(setup.info, **options)))
    sizes = batch_sizes(scenario.learning.batch_size, workers, learning.gpus)
    batch_size = sum(size or shard for size, shard in zip(sizes, shards, strict=True)) / workers
    step_samples = workers * batch_size * scenario.learning.passes_per_step
    epochs = options.get('local_epochs')
    if isinstance(epochs, int | float) and epochs > 0:
        samples = epochs * sum(shards) * active / workers
    else:
        samples = (properties.steps_per_round(**options) or 1) * step_samples * active / workers
    per_round = {
        'rounds': 1,
        'steps': samples / step_samples,
        'epochs': samples / len(learning.data.train.inputs),
    }
    if predicts_next_token(learning.data.task):
        per_round['tokens'] = samples * mean_tokens(learning.data)
    stop = stop_of(scenario)
    limits = {unit: limit for unit in per_round if (limit := getattr(stop, unit))}
    rounds = min((ceil(limit / per_round[unit]) for unit, limit in limits.items()), default=inf)
    every = scenario.evaluate.every
    evaluations = 1 + rounds * min(1, per_round.get(every.unit, inf) / every.count)
    concurrent = active
    if isinstance(concurrency := options.get('concurrency'), int | float) and concurrency < inf:
        concurrent = max(active, min(workers, client_count(concurrency, workers)))
    return Workload(workers, active, batch_size, samples, rounds, evaluations, concurrent)


def has_long_rounds(setup: RunSetup) -> bool:
    """Return whether the run has a known length, and rounds that are too long for a trial."""
    if setup.scenario.timing_only or setup.learning is None:
        return False
    workload = workload_of(setup)
    flops = GRADIENT_COST * setup.learning.model.forward_flops * workload.round_samples
    return flops > LONG_ROUND_FLOPS and workload.rounds < inf


class GradientTimer:
    """Times a few gradients, once per model and batch size, and extrapolates them to whole runs."""

    def __init__(self) -> None:
        self._per_sample: dict[tuple[object, ...], float] = {}

    def estimate(self, setup: RunSetup) -> Estimate:
        """Time a run's training and evaluations. Its few rounds leave small traces."""
        workload, model = workload_of(setup), setup.model
        section = setup.scenario.learning
        key = section and section.backend, model.dimension, model.forward_flops, workload.batch_size
        earlier_peak = peak_memory()
        if key not in self._per_sample:
            self._per_sample[key] = _seconds_per_sample(setup)
        data, _ = setup.partition
        tested = workload.evaluations * len(data.test.inputs)
        trained = workload.rounds * workload.round_samples
        seconds = self._per_sample[key] * (trained + tested / GRADIENT_COST)
        memory = peak if (peak := peak_memory()) > earlier_peak else 0.0
        replay_seconds = seconds * min(1.0, REPEATED_ROUNDS / workload.rounds)
        may_replay = setup.scenario.resume is not False and not learning_depends_on_timing(setup)
        return Estimate(seconds, 0.0, memory, replay_seconds=replay_seconds if may_replay else None)


def _seconds_per_sample(setup: RunSetup) -> float:
    with one_thread(), collect_warnings(propagate=False):  # the run reports them
        learning = build_learning(setup)
        assert learning is not None  # noqa: S101 - it has a workload
        ends: list[float] = []  # the first gradient only warms up
        while not ends or ends[-1] - ends[0] < TIMED_SECONDS:
            learning.gradients([0], learning.initial)
            ends.append(monotonic())
    return (ends[-1] - ends[0]) / (len(ends) - 1) / learning.batch(0)
