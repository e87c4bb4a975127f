"""Warn if the model omits slow workers or keeps absent ones."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from functools import cached_property, partial
from math import lgamma, log, nan, sqrt
from statistics import fmean
from typing import Any

import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.cluster.cluster import Cluster
from bosphorus.simulator.diagnostics.messages import Diagnostic
from bosphorus.simulator.learning import Learning
from bosphorus.simulator.learning.arrays import Floats
from bosphorus.simulator.learning.samples.heterogeneity import is_heterogeneous
from bosphorus.simulator.training.lazy.vectors import Contribution
from bosphorus.simulator.training.measurement.counters import Counters
from bosphorus.simulator.training.measurement.monitors import Monitor
from bosphorus.simulator.training.measurement.updates.task_log import TaskLog, TaskRecord
from bosphorus.simulator.training.nodes.state import NodeState, Roster
from bosphorus.simulator.training.runtime.messaging.arrivals import Arrivals

SIGNIFICANCE = 1e-3  # probability below which an observation is not put down to chance
# Ages at which a client's state is stale, in mean intervals between two updates of a client.
STALE_IF_OFFLINE = 5
STALE_IF_ONLINE = 20
MIN_RETRIES = 20  # further tasks of clients that had only been late
MIN_RETRY_SUCCESS = 0.5  # fraction of these tasks that is on time, relative to all tasks
MAX_UNEQUAL_WEIGHT = 0.04  # total variation distance from the intended weights
# A quantity explains unequal contributions if it varies by this ratio, and correlates this well.
MIN_SPREAD = 1.1
MIN_CORRELATION = 0.5
MAX_CRASH_RATE = 0.01  # restarts per update
MIN_RESTARTS = 3
FILTER_REMEDY = 'Compare with a filter that accepts more updates.'


class Participation(Monitor):
    """Records the last round in which each worker's update was used."""

    guarded_task = 'diagnosis of the participation'

    def __init__(
        self, roster: Roster, learning: Learning, counters: Counters, cluster: Cluster, log: TaskLog
    ):
        self._cluster = cluster
        self._log = log
        self._counters = counters
        self._nodes = roster.nodes.values()
        self._workers = [roster.nodes[worker] for worker in roster.workers]
        self._learning = learning
        self._last_used: dict[int, int] = {}  # by worker number
        self._rounds = 0  # with at least one update
        self._updates = 0
        self._used = Counter[int]()  # computations, by worker number

    def after_scoring(self, contributions: Sequence[Contribution]) -> None:
        """Record the workers behind the *contributions* that a round used."""
        if self._counters.samples_other_workers and self._owners is not None:
            workers = [owner for item in contributions for owner in self._owners_of(item)]
        else:
            workers = [contribution.worker for contribution in contributions]
        self._used.update(workers)
        if numbers := set(workers):
            self._rounds += 1
            self._updates += len(numbers)
            self._last_used |= dict.fromkeys(numbers, self._rounds)

    def contributors(self) -> set[int]:
        """Return the numbers of the workers with an update in the model, from a task or not."""
        used = {task.client.number for task in self._log.updates if task.outcome == 'used'}
        return used | {number for number in self._used if number < len(self._workers)}

    @cached_property
    def _tasks(self) -> dict[int, list[TaskRecord]]:
        """The tasks of each honest client that count as updates, by its number, after the run."""
        tasks = defaultdict(list)
        for task in self._log.updates:
            if not task.client.byzantine:
                tasks[task.client.number].append(task)
        return dict(tasks)

    @cached_property
    def _owners(self) -> dict[int, int] | None:
        """The worker that holds each training sample, or None if workers share samples."""
        shards = self._learning.shards
        owners = {
            sample: number for number, shard in enumerate(shards) for sample in shard.tolist()
        }
        return owners if len(owners) == sum(map(len, shards)) else None

    def _owners_of(self, contribution: Contribution) -> set[int]:
        """Return the workers whose data a computation used, which redundant workers replicate."""
        owners = self._owners or {}
        samples = contribution.batches.ravel().tolist()
        return {owners.get(sample, contribution.worker) for sample in samples}

    def excluded_workers(
        self,
        offline: Collection[int],
        filtered: Counter[int],
        arrivals: Arrivals,
        *,
        is_federated: bool,
    ) -> Iterator[str]:
        """Yield a warning if more honest workers trained in vain than chance explains.

        Outside federated learning, dropping slow workers is harmless if their data is like the
        others', so the warning also requires that their labels or inputs differ. *filtered* counts
        the computations of each worker that arrived, but that the program rejected.
        """
        unused = self._unused_workers(offline)
        is_systematic = bool(unused) and self._exceeds_chance(len(unused))
        if self._counters.selects_per_round:  # only those that a round did not wait for count
            is_systematic |= _stay_late(self._tasks.values())
            unused = [
                self._workers[number]
                for number, tasks in self._tasks.items()
                if any(task.remedy for task in tasks) and not any(map(_is_used, tasks))
            ]
        if not (unused and is_systematic and (is_federated or self._data_differs(unused))):
            return
        everyone = f'{len(self._workers):,} {"clients" if is_federated else "workers"}'
        numbers = {worker.number for worker in unused}
        arrived = {*filtered, *self._banned}
        if not self._counters.selects_per_round:  # otherwise all of them are known to be late
            arrived |= arrivals.at_honest
        if rejected := len(numbers & arrived):
            yield Diagnostic(
                f'The algorithm filtered out every update of {rejected:,} of {everyone}, although '
                f'they are honest, so the model omits their data. {FILTER_REMEDY}',
                'excluded_workers',
            )
        # A peer whose neighbors are all Byzantine is on time, although no honest node hears it.
        if late := len(numbers - arrived - arrivals.at_byzantine):
            yield Diagnostic(
                f'{late:,} of {everyone} trained, but none of their '
                f'updates arrived in time to be used, so the model omits their data. '
                + self._remedy(numbers),
                'excluded_workers',
            )

    def _unused_workers(self, offline: Collection[int]) -> list[NodeState]:
        """Return the honest workers that trained, but whose updates were never used."""
        if self._tasks:
            return [
                self._workers[number]
                for number, tasks in self._tasks.items()
                if any(task.samples for task in tasks) and not any(map(_is_used, tasks))
            ]
        return [  # without tasks, slow workers cannot be told from those that crashed
            worker
            for worker in self._workers
            if worker.contributions
            and worker.number not in self._last_used
            and not (worker.byzantine or worker.life or worker.id in offline)
        ]

    def _remedy(self, numbers: Collection[int]) -> str:
        """Return a sentence on how to include the workers with these *numbers*."""
        tasks = [task for number in numbers for task in self._tasks.get(number, ())]
        if remedies := {task.remedy for task in tasks} - {''}:
            return ' and '.join(sorted(remedies)).capitalize() + '.'
        if tasks and all(task.outcome == 'lost' for task in tasks):
            return 'All their tasks were lost to crashes or to the network.'
        return 'If they are too slow, wait for more updates per round, or wait longer.'

    def unequal_updates(
        self,
        offline: Collection[int],
        filtered: Counter[int],
        *,
        is_federated: bool,
    ) -> Iterator[str]:
        """Yield a warning if workers with non-IID data contributed unequally often."""
        numbers = [
            worker.number
            for worker in self._workers
            if worker.number in self._used and not (worker.byzantine or worker.id in offline)
        ]
        if not numbers:
            return
        counts = np.array([self._used[number] for number in numbers])
        is_unequal = partial(self._is_unequal, numbers, is_federated=is_federated)
        if not (is_unequal(counts) and self._is_non_iid()):
            return
        favored = self._favored(numbers, counts, is_unequal)
        most = max(self._used[number] + filtered[number] for number in numbers)
        arrived = [
            most if number in self._banned else self._used[number] + filtered[number]
            for number in numbers
        ]
        if not is_unequal(np.array(arrived)):
            favored = f"those that the algorithm's filter accepts. {FILTER_REMEDY}"
        yield Diagnostic(
            f'Some workers contributed {counts.max() / counts.min():.1f} times as often as '
            f'others, and the workers hold non-IID data, so the model favors the data of {favored}',
            'biased_objective',
        )

    def _favored(
        self, numbers: Sequence[int], counts: NDArray[np.int_], is_unequal: Callable[[Any], bool]
    ) -> str:
        """Name the workers that contributed most, by what the run has measured about them."""
        cluster = self._cluster
        now = cluster.clock.now
        devices = [self._workers[number].device for number in numbers]
        online = np.array(
            [cluster.down.get(device, now) - cluster.downtime[device] for device in devices]
        )
        totals = counts * self._mean_weights(numbers)
        if self._tasks:
            is_faster = _explains(-np.log(self._task_seconds(numbers)), totals)
        else:  # their pace is the number of updates per second online
            is_faster = is_unequal(counts * online.mean() / online)
        if _explains(np.log(online), totals):
            return f'those that are {"faster or " * is_faster}online longer.'
        if is_faster:
            return (
                'the faster ones. Use an algorithm that waits for every worker, or an IID '
                'partition.'
            )
        return 'those workers.'

    def _used_tasks(self, number: int) -> list[TaskRecord]:
        return [*filter(_is_used, self._tasks.get(number, ()))]

    def _task_seconds(self, numbers: Sequence[int]) -> list[float]:
        """Return the mean time of each worker's used tasks, or NaN if it has none."""
        seconds = ([*map(self._log.seconds_of, self._used_tasks(number))] for number in numbers)
        return [fmean(times or [nan]) or nan for times in seconds]

    def _mean_weights(self, numbers: Sequence[int]) -> list[float]:
        """Return the mean weight that each worker's updates got for their staleness."""
        weights = ([task.weight for task in self._used_tasks(number)] for number in numbers)
        return [fmean(own or [1.0]) for own in weights]

    @cached_property
    def _banned(self) -> set[int]:
        """The numbers of the workers that an honest node has excluded, at the end of the run."""
        excluded = {peer for node in self._nodes if not node.byzantine for peer in node.excluded}
        return {worker.number for worker in self._workers if worker.id in excluded}

    def _is_unequal(
        self,
        numbers: Sequence[int],
        counts: NDArray[np.int_],
        *,
        is_federated: bool,
    ) -> bool:
        """Return whether the workers' *counts* of updates differ by more than chance explains.

        A federated server may also select clients in proportion to their samples.
        """
        totals = counts * self._mean_weights(numbers)
        intended = [np.ones(len(numbers))]
        if is_federated:
            intended.append(np.array([len(self._learning.shards[number]) for number in numbers]))
        distance = min(
            np.abs(totals / totals.sum() - weights / weights.sum()).sum() / 2
            for weights in intended
        )
        chance = sqrt(len(numbers) / counts.sum())  # random turns give about 0.4 times this
        return bool(distance > max(MAX_UNEQUAL_WEIGHT, chance))

    def training_lost_in_crashes(self) -> Iterator[str]:
        """Yield a warning if peers that pass on their training with a delay crashed often."""
        restarts = sum(worker.life for worker in self._workers)
        if restarts >= max(MIN_RESTARTS, MAX_CRASH_RATE * self._updates) and self._is_non_iid():
            yield Diagnostic(
                f'{restarts:,} crashes destroyed training that peers had not yet passed on. The '
                'peers hold non-IID data, so the model favors those that crash less often. Use '
                '`dpsgd` without compression, which passes on every step.',
                'biased_objective',
            )

    def _is_non_iid(self) -> bool:
        return is_heterogeneous(self._learning.data, self._learning.shards)

    def stale_clients(self, offline: Collection[int]) -> Iterator[str]:
        """Yield a warning if a drift correction still includes long-absent clients."""
        if not self._updates:
            return
        interval = len(self._last_used) * self._rounds / self._updates
        ages = []
        for number, last_used in self._last_used.items():
            limit = STALE_IF_OFFLINE if self._workers[number].id in offline else STALE_IF_ONLINE
            if (age := self._rounds - last_used) >= limit * interval:
                ages.append(age)
        if ages:
            yield Diagnostic(
                f'{len(ages):,} of {len(self._workers):,} clients contributed nothing to the last '
                f'{min(ages):,} rounds, but the drift correction still includes their last state, '
                'such as a control variate. This biases the model. Let these clients return, or '
                'use an algorithm without client state, such as `fedavg`.',
                'biased_objective',
            )

    def _exceeds_chance(self, count: int) -> bool:
        """Return whether *count* unused workers are unlikely if all had the same chance."""
        if not self._rounds:
            return False
        workers = len(self._workers)
        expected = workers * (1 - self._updates / (workers * self._rounds)) ** self._rounds
        # The probability is at most expected ** count / count!.
        return not expected or count * log(expected) - lgamma(count + 1) < log(SIGNIFICANCE)

    def _data_differs(self, workers: Sequence[NodeState]) -> bool:
        """Return whether *workers* hold other data than the workers whose updates were used."""
        shards = self._learning.shards
        groups = [
            np.concatenate([shards[number] for number in numbers])
            for numbers in ([worker.number for worker in workers], self._last_used)
        ]
        return is_heterogeneous(self._learning.data, groups)


def _is_used(task: TaskRecord) -> bool:
    return task.outcome == 'used'


def _explains(logarithms: Floats, totals: Floats) -> bool:
    """Return whether the workers' *totals* grow with the quantity that has these *logarithms*."""
    if not np.ptp(logarithms) > log(MIN_SPREAD) or not np.ptp(totals):
        return False
    return bool(np.corrcoef(logarithms, np.log(totals))[0, 1] > MIN_CORRELATION)


def _stay_late(tasks_by_client: Iterable[Sequence[TaskRecord]]) -> bool:
    """Return whether clients that started late were rarely on time when selected again."""
    recovered = retries = on_time = total = 0
    for tasks in tasks_by_client:
        timely = [task.outcome == 'used' for task in tasks if task.remedy or task.outcome == 'used']
        on_time += sum(timely)
        total += len(timely)
        if timely and not timely[0]:
            recovered += any(timely)
            retries += timely.index(True) if any(timely) else len(timely) - 1
    return retries >= MIN_RETRIES and recovered / retries < MIN_RETRY_SUCCESS * on_time / total
