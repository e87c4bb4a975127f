"""Evaluate the training of many workers in stages, so that their results never all exist at once.

A server's mean is a chain of partial sums. Each *stage* trains a few workers, adds their results to
the sum and drops them. Workers that continue from an optimizer state take turns in the same way,
because a step of the journal keeps the old states until all new ones exist.

Stages change no value. They only reorder the operations of `Graph.settle`, and those that share
state, such as a random generator, keep their order. Their size may thus follow the threads.
"""

from __future__ import annotations

import heapq
import operator
from collections import Counter, defaultdict
from collections.abc import Collection, Hashable, Iterable, Iterator, Sequence
from itertools import chain, pairwise
from typing import Any
from weakref import WeakSet

from bosphorus.simulator.host.threads import thread_count
from bosphorus.simulator.training.basics.journal.journal import Journal, observe
from bosphorus.simulator.training.basics.journal.marks import PURE, attached_mark
from bosphorus.simulator.training.basics.run_info import ELEMENT
from bosphorus.simulator.training.lazy.batches import ANY_STATE, Batched, Schedule, group_by_depth
from bosphorus.simulator.training.lazy.linear import FUSED_FROM, fuse
from bosphorus.simulator.training.lazy.training import Training
from bosphorus.simulator.training.lazy.vectors import Vector

STAGED_FROM = FUSED_FROM
"""The model size from which a chain of additions is as fast as one sum, and worth planning."""

THREAD_BYTES = 2**25  # of results per thread and stage; smaller stages would save little
MIN_UTILIZATION = 0.9  # of the threads, as estimated from the workers' samples
MAX_EXTRA = 6  # further workers per thread that a stage may take to reach that utilization


def workers_per_thread(dimension: int) -> int:
    """Return the usual number of workers that each thread trains in one stage."""
    return max(1, THREAD_BYTES // (ELEMENT * dimension))


class Stages:
    """Splits the evaluations of a run whose model has *dimension* parameters into stages."""

    def __init__(self, dimension: int, journal: Journal | None):
        self._per_thread = workers_per_thread(dimension)
        self._journal = journal
        self._partial_sums = WeakSet[Vector]()
        self._totals = WeakSet[Vector]()

    def is_worth_staging(self, count: int) -> bool:
        """Return whether *count* workers need several stages on a single thread."""
        return count > self._per_thread

    def add_sum(self, total: Vector, count: int) -> None:
        """Let stages end after the partial sums of *total*, a chain of *count* terms."""
        self._totals.add(total)
        for _ in range(count - 1):
            if total.function is not operator.add:  # a shared sum may be evaluated already
                return
            self._partial_sums.add(total)
            total = total.operands[0]

    def split(self, pending: list[Vector], wanted: Sequence[Vector]) -> list[Schedule]:
        """Return the schedule of each stage. The arguments are those of `fuse`."""
        ends = {vector for vector in pending if self._may_end_stage(vector)}
        if len(ends) < max(2, self._per_thread):
            return [group_by_depth(fuse(pending, wanted))]
        stage_of = self._assign(pending, ends)
        carried = [  # fusing these into a later stage would keep their operands until then
            operand
            for vector in pending
            for operand in _pending_operands(vector, stage_of)
            if stage_of[operand] != stage_of[vector]
        ]
        carried += filter(self._totals.__contains__, pending)  # a program keeps a fused one's terms
        stages = defaultdict[int, Schedule](lambda: defaultdict(lambda: defaultdict(list)))
        for depth, batches in group_by_depth(fuse(pending, [*wanted, *carried])).items():
            for key, vectors in batches.items():
                for vector in vectors:
                    stages[stage_of[vector]][depth][key].append(vector)
        return [stages[stage] for stage in sorted(stages)]

    def _may_end_stage(self, vector: Vector) -> bool:
        if isinstance(vector.function, Training):
            return vector.function.replaces_state(vector)
        return vector in self._partial_sums

    def _assign(self, pending: list[Vector], ends: set[Vector]) -> dict[Vector, int]:
        """Return the stage of each vector. A stage may close after any vector in *ends*."""
        functions = {vector.function for vector in pending if isinstance(vector.function, Batched)}
        threads = 1
        if any(function.uses_threads for function in functions):
            threads = observe(self._journal, thread_count)  # a replay must take the same steps
        plan = _Plan(group_by_depth(pending))
        for vector in filter(ends.__contains__, plan.requirements):
            plan.add(vector)
            if _is_full(plan.samples.values(), threads, threads * self._per_thread):
                plan.close_stage()
        return {vector: plan.stage_of.get(vector, plan.stage) for vector in pending}


class _Plan:
    """Assigns vectors to consecutive stages, each after the vectors that it requires.

    Attributes
    ----------
    requirements : dict
        The vectors in the order of an unstaged evaluation, each with those that must not be in a
        later stage.
    stage : int
        The number of the open stage.
    stage_of : dict
        The stage of each vector that has one.
    samples : Counter
        The training samples of the open stage, by worker.
    """

    def __init__(self, schedule: Schedule):
        self.requirements = _find_requirements(schedule)
        self.stage = 0
        self.stage_of: dict[Vector, int] = {}
        self.samples = Counter[int]()
        self._members: list[Vector] = []  # of the open stage
        self._dependents = defaultdict[Vector, list[Vector]](list)
        for vector, requirements in self.requirements.items():
            for required in requirements:
                self._dependents[required].append(vector)

    def add(self, vector: Vector) -> None:
        """Add *vector* and its requirements to the open stage, unless they have a stage."""
        unvisited = [vector]
        while unvisited:
            if (vector := unvisited.pop()) not in self.stage_of:
                self.stage_of[vector] = self.stage
                self._members.append(vector)
                unvisited += self.requirements[vector]
                if isinstance(vector.function, Training):
                    contribution = vector.operands[-1]
                    self.samples[contribution.worker] += contribution.batches.size

    def close_stage(self) -> None:
        """Add the other uses of the stage's results, which would keep them, and open a new stage.

        An example is the sum of another shard, which takes other slices of the same gradients.
        """
        for member in self._members:  # grows during the loop
            for vector in self._dependents.pop(member, ()):
                is_ready = all(map(self.stage_of.__contains__, self.requirements[vector]))
                if is_ready and self._may_follow(vector):
                    self.add(vector)
        self.stage += 1
        self.samples.clear()
        self._members = []

    def _may_follow(self, vector: Vector) -> bool:
        if isinstance(vector.function, Training):  # such as the smaller last batch of an epoch
            return vector.operands[-1].worker in self.samples
        return attached_mark(vector.function) is PURE


def _find_requirements(schedule: Schedule) -> dict[Vector, list[Vector]]:
    """Return the value of `_Plan.requirements`."""
    requirements: dict[Vector, list[Vector]] = {}
    latest: dict[Hashable, tuple[Vector, int]] = {}  # the last user of each state, and its depth
    for depth in sorted(schedule):
        singles = schedule[depth].pop(None, [])
        batches = [*reversed(schedule[depth].values())]
        for vector in chain(*batches, singles):
            requirements[vector] = [*_pending_operands(vector, requirements)]
            for state in _shared_states(vector):
                if state in latest:
                    previous, previous_depth = latest[state]
                    requirements[vector].append(previous)
                    if state is not ANY_STATE and previous_depth == depth:
                        requirements[previous].append(vector)  # both read it before either writes
                latest[state] = vector, depth
        for vectors in batches:
            size = vectors[0].function.group_size(vectors)
            for index, (first, second) in enumerate(pairwise(vectors), 1):
                if index % size:
                    requirements[first].append(second)
                    requirements[second].append(first)
    return requirements


def _pending_operands(vector: Vector, pending: dict[Vector, Any]) -> Iterator[Vector]:
    return (item for item in vector.operands if type(item) is Vector and item in pending)


def _shared_states(vector: Vector) -> Iterable[Hashable]:
    if isinstance(vector.function, Batched):
        return vector.function.shared_states(vector)
    return () if attached_mark(vector.function) is PURE else (ANY_STATE,)


def _is_full(samples: Collection[int], threads: int, size: int) -> bool:
    """Return whether a stage of at least *size* workers, with these *samples*, may close."""
    if not size <= len(samples) < size + MAX_EXTRA * threads:
        return len(samples) >= size
    loads = [0] * threads
    for count in sorted(samples, reverse=True):  # as `start_training` starts them
        heapq.heapreplace(loads, loads[0] + count)
    return sum(loads) >= MIN_UTILIZATION * threads * max(loads)
