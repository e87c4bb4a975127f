"""Run the forward passes of an evaluation in threads, with the results of one thread.

Each thread has its own copy of the module, and the caller scores the outputs in order. That equals
a serial loop unless a batch changes something that a later one reads, so every change is watched.
"""

from __future__ import annotations

from collections import ChainMap, deque
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import Any, TypeVar
from zlib import crc32

from bosphorus.simulator.host.process import reproducible_torch
from bosphorus.simulator.host.seeding import GeneratorWatch
from bosphorus.simulator.host.threads import map_in_threads, thread_count
from bosphorus.simulator.learning.data.dataset import Samples
from bosphorus.simulator.learning.models.network import THREADED_FLOPS
from bosphorus.simulator.learning.torch_backend.state.replica import Replica
from bosphorus.simulator.learning.torch_backend.state.user_state import Snapshot
from bosphorus.simulator.learning.torch_backend.workers.copies import MEMORY_BUDGET

Result = TypeVar('Result')
Pass = Callable[[Any, Samples], Result]
"""A function of a module and a batch."""

MIN_FLOPS = 2e9
"""FLOPs that take much longer than waking a thread, or watching for changes."""

MAX_THREADS = 8  # each holds the activations of a batch


class LateChangeError(Exception):
    """A batch has changed some state while others ran beside it, so the results are void."""


def count_threads(samples: int, batch_size: int, flops: float, module_bytes: float) -> int:
    """Return the number of threads for an evaluation, given the *flops* per sample."""
    if batch_size * flops < THREADED_FLOPS or samples * flops < MIN_FLOPS:
        return 1
    later_batches = (samples - 1) // batch_size
    copies = 2 + int(MEMORY_BUDGET // module_bytes)  # of any size, a second one is worth it
    return max(1, min(thread_count(), later_batches, copies, MAX_THREADS))


class ParallelPasses:
    """The forward passes of one evaluation.

    Parameters
    ----------
    first : Replica
    borrow_others : callable
        Returns the copies for the other threads, in the state that *first* has at the start.
    shared : Snapshot
        The variables that all copies share.
    batch_flops : float
    has_state : bool
        See `Workers`. Without it, no pass can change a copy, so the copies are not compared.

    Attributes
    ----------
    has_changed_state : bool
        Whether a batch has changed the module, a shared variable or a random number generator.
    """

    def __init__(
        self,
        first: Replica,
        borrow_others: Callable[[], list[Replica]],
        shared: Snapshot,
        batch_flops: float,
        *,
        has_state: bool,
    ):
        self._first = first
        self._borrow_others = borrow_others
        self._shared = shared
        self._has_state = has_state
        self._per_copy = max(1, int(MIN_FLOPS / max(batch_flops, 1)))
        self.has_changed_state = False

    def map(self, function: Pass[Result], batches: Sequence[Samples]) -> Iterator[Result]:
        """Yield the result of *function* for each batch. The watch covers the caller's scoring too.

        Raises
        ------
        LateChangeError
            After the last result. The shared variables are restored, but the copies are not.
        """
        # Most modules with state change it in every batch, and so never run in threads.
        has_changed = self._watch([self._first])
        yield from (function(self._first.module, batch) for batch in batches[:1])
        if has_changed():
            self.has_changed_state = True
            yield from (function(self._first.module, batch) for batch in batches[1:])
            return
        replicas = [self._first, *self._borrow_others()]
        has_changed = self._watch(replicas)
        yield from _map_in_groups(function, replicas, batches[1:], self._per_copy)
        if has_changed():
            self.has_changed_state = True
            self._shared.restore()
            raise LateChangeError

    def _watch(self, replicas: Sequence[Replica]) -> Callable[[], bool]:
        """Return a function that tests whether any state has changed since this call."""
        generators = GeneratorWatch()
        watched = replicas if self._has_state else ()
        states = [*map(_state_of, watched)]

        def has_changed() -> bool:
            shared = [*self._shared.changes(), *self._shared.advanced_counters()]
            return bool(shared) or generators.has_changed() or states != [*map(_state_of, watched)]

        return has_changed


def _map_in_groups(
    function: Pass[Result], replicas: Sequence[Replica], batches: Sequence[Samples], per_copy: int
) -> Iterator[Result]:
    """Run *per_copy* batches for each copy at a time, so that only their outputs are in memory."""
    import torch

    def work(remaining: deque[tuple[int, Samples]], replica: Replica) -> dict[int, Result]:
        results: dict[int, Result] = {}
        with reproducible_torch(), torch.no_grad():  # each thread has its own settings
            while True:
                try:
                    index, batch = remaining.popleft()
                except IndexError:
                    return results
                results[index] = function(replica.module, batch)

    size = per_copy * len(replicas)
    for start in range(0, len(batches), size):
        group = deque(enumerate(batches[start : start + size]))
        results = ChainMap(*map_in_threads(partial(work, group), replicas))
        yield from (results[index] for index in sorted(results))


def _state_of(replica: Replica) -> tuple[int, ...]:
    """Return checksums of a copy on the CPU."""
    replica.reattach()
    values, layout, references = replica.objects.save()
    arrays = values, layout, replica.statistics(), replica.vector.numpy()
    return len(references), *(crc32(array.data) for array in arrays)
