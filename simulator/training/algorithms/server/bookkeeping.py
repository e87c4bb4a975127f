"""Bookkeeping of a parameter server: waiting workers, pending gradients and timeouts."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from operator import attrgetter

from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.robust.aggregation import problems
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.training.basics.clock_rule import ClockRule, Standing
from bosphorus.simulator.training.nodes.messages import Sent
from bosphorus.simulator.training.runtime import Message, Node
from bosphorus.simulator.training.runtime.node import experiment_of, watch_senders

STALE_ROUNDS = 20  # age at which a buffered gradient is reported, unless `buffer_staleness` is set


class Collector:
    """Decides which workers get the model, and when the gradients suffice for an update.

    It sends only probes, and never waits or reads a vector; the server's loop does.

    Attributes
    ----------
    staleness : int
        The staleness of the latest gradient, in updates.
    """

    def __init__(self, node: Node, policy: ClockRule, tracker: WorkerTracker):
        self._node = node
        self._policy = policy
        self._tracker = tracker
        self._deadline: float | None = None
        self._detector = watch_senders(node, 'gradient')
        self._served_lives: dict[int, int] = {}  # the life in which each worker last got the model
        self._can_be_stale = policy.collects < len(node.workers) or policy.timeout is not None
        self.staleness = 0
        self._stranded: set[int] = set()  # workers whose model or gradient was lost
        if policy.timeout is not None:
            self._detector.watch_losses(self._record_loss)
        if not self._can_be_stale:
            node.metric('staleness', 0, listed=False)
        if policy.collects < len(node.workers) and (policy.synchronous or policy.counts):
            # A worker whose gradient is dropped gets the next model together with the others.
            drops_late = policy.synchronous and policy.counts is not None
            ties = experiment_of(node).ties
            ties.break_at_random(node.device, 'gradient', affects_time=not drops_late)

    def release_workers(self) -> list[int]:
        """Return the workers that may now start a round, and record that they get the model."""
        workers = self._tracker.released()
        for worker in workers:
            self._served_lives[worker] = self._node.life_of(worker)
        if self._stranded:  # usually empty, and this runs once per gradient
            self._stranded.difference_update(workers)
        return workers

    def record_sent(self, workers: Sequence[int], sent: Sent) -> None:
        """Record the transfers of the model to *workers*, which only a subclass needs."""

    def cached_rounds(self, worker: int) -> int:
        """Return the number of rounds for which a worker may use the model that it gets now."""
        return self._tracker.cached_rounds(worker)

    def time_left(self) -> float | None:
        """Return the time until the update is overdue, or None to wait without a limit.

        The first call after an update starts the policy's timeout.
        """
        if self._policy.timeout is None:
            return None
        now = self._node.now
        if self._deadline is None:
            self._deadline = now + self._policy.timeout
        return self._deadline - now if now < self._deadline else None

    def record(self, message: Message) -> None:
        """Record a worker's gradient, or its request to join after a crash."""
        if self._policy.timeout is not None:
            self._detector.record_message(message.source)
        if message.kind == 'join':
            if self._lacks_model(message.source, message.life):
                self._tracker.joined(message.source)
            return
        self.staleness = self._tracker.pushed(message, self._staleness_of(message))
        if self._can_be_stale:
            is_used = self._policy.counts is None or self._policy.counts(self.staleness)
            name = 'staleness' if is_used else 'dropped_staleness'
            self._node.metric(name, self.staleness, of=message.source)

    def _staleness_of(self, gradient: Message) -> int:
        """Return the number of updates since the model on which a gradient was computed."""
        return self._tracker.lag(gradient.source)

    def _record_loss(self, message: Message, other: int) -> None:
        """Record that a worker will send no gradient unless it gets the model again."""
        if other not in self._node.workers:
            return
        if message.kind != 'join' or self._lacks_model(other, message.life):
            self._stranded.add(other)

    def _lacks_model(self, worker: int, life: int) -> bool:
        """Return whether a worker is still in this *life*, and has not been sent a model in it.

        A second model would circulate forever: it yields a gradient, which earns another model.
        """
        return life == self._node.life_of(worker) and life != self._served_lives.get(worker)

    def take_gradients(self) -> list[Message]:
        """Return the gradients of the next update, or an empty list if there are too few."""
        return self._take(None)

    def _take(self, required: int | None) -> list[Message]:
        node = self._node
        policy = self._policy
        is_overdue = self._deadline is not None and node.now >= self._deadline
        if is_overdue:
            required = min_vectors(node.rule, policy.collects)
        elif silent := self._detector.silent:
            reachable = min(policy.collects, len(node.workers) - len(silent))
            required = max(reachable, min_vectors(node.rule, policy.collects))
        gradients = self._tracker.take_gradients(required)
        if gradients:
            if is_overdue and policy.synchronous:
                self._detector.probe({*node.workers} - {push.source for push in gradients})
            self._deadline = None
        if self._stranded and (gradients or is_overdue):
            # They join the next round. If this one has too few gradients to end, they repeat it.
            for worker in self._stranded:
                self._tracker.joined(worker)
            self._deadline = None
        return gradients


class BufferedCollector(Collector):
    """A collector that keeps the latest gradient of every online worker (the option `buffer`)."""

    def __init__(self, node: Node, policy: ClockRule, buffer: int, max_staleness: int | None):
        super().__init__(node, policy, WorkerTracker(policy, node.workers, buffer, max_staleness))
        self._buffer = buffer
        self._max_staleness = max_staleness
        self._required: int | None = None  # gradients per update, while the buffer cannot fill

    def release_workers(self) -> list[int]:
        """Release no worker while too few are online for an update."""
        if self._required is not None and self._required > len(self._node.online):
            return []
        return super().release_workers()

    def take_gradients(self) -> list[Message]:
        """Return the buffered gradients, and fail the run if withheld ones stall it forever."""
        self._required = self._drop_offline_workers()
        gradients = self._take(self._required)
        if not gradients:
            senders = self._tracker.pending_workers()
            self._node.require_senders(self._buffer, 'buffer', received=senders)
        elif self._max_staleness is None:
            self._warn_if_stale()
        return gradients

    def _drop_offline_workers(self) -> int | None:
        """Remove the gradients of offline workers from the buffer.

        Returns the number of gradients per update if the other workers cannot fill the buffer.
        """
        offline = self._node.offline
        for worker in offline:
            self._tracker.forget(worker)
        online = len(self._node.workers) - len(offline)
        if online >= self._buffer:
            return None
        warn(
            f'Fewer than `buffer: {self._buffer}` workers were online at times, so the server '
            'aggregated fewer gradients, or waited if the rule required more. Reduce `buffer`.',
            kind='too_few_clients',
        )
        return max(online, min_vectors(self._node.rule, self._buffer))

    def _warn_if_stale(self) -> None:
        if self._tracker.max_staleness() > STALE_ROUNDS * len(self._node.workers):
            warn(
                f'The server kept aggregating a gradient that was more than {STALE_ROUNDS} rounds '
                'old, because its worker sent no newer one. This biases the model. Set '
                '`buffer_staleness` to drop such gradients.',
                kind='stale_gradients',
            )


def create_collector(
    node: Node, policy: ClockRule, buffer: int | None, max_staleness: int | None
) -> Collector:
    """Return the collector for a server's options."""
    if buffer is None:
        return Collector(node, policy, WorkerTracker(policy, node.workers))
    return BufferedCollector(node, policy, buffer, max_staleness)


def min_vectors(rule: Choice, most: int) -> int:
    """Return the minimum number of vectors with which an aggregation rule keeps its robustness.

    The result is at most *most*.
    """
    least = max(1, rule.properties.equals_mean_below)
    return next((n for n in range(least, most) if not any(problems(rule, n))), most)


class WorkerTracker:
    """Server-side state of the workers: idle status, progress and pending gradients.

    Normally an update consumes the number of gradients that the rule sets. With a *buffer*, an
    update uses the latest gradient of every worker, and requires that many. Each gradient is kept
    until it is replaced or more than *oldest* updates old.
    """

    def __init__(
        self,
        rule: ClockRule,
        workers: Iterable[int],
        buffer: int | None = None,
        oldest: int | None = None,
    ):
        self._rule = rule
        self._buffer = buffer
        self._oldest = oldest
        self.updates = 0
        self._fetched = dict.fromkeys(workers, -1)  # update count at fetch; -1: no model
        self._finished = dict.fromkeys(self._fetched, 0)
        self._ended = Counter[int]()  # number of workers that have finished each round
        self._slowest = 0
        self._idle = set(self._fetched)  # waiting, and not yet checked with `may_proceed`
        self._blocked = set[int]()  # waiting, because `may_proceed` was false
        # gradients for the next update, with the update count at which their model was fetched
        self._pushes: dict[Message, int] = {}
        self._has_new_gradient = False
        self._cached_until = dict.fromkeys(self._fetched, -1)  # in rounds that it has finished

    def released(self) -> list[int]:
        """Release the idle workers that may start their next round, and return their IDs."""
        may_proceed = self._rule.may_proceed
        cache_staleness = self._rule.cache_staleness
        released = []
        for worker in sorted(self._idle):
            finished = self._finished[worker]
            lag = self.updates - self._fetched[worker]
            if may_proceed is None or may_proceed(Standing(finished, self._slowest, lag)):
                self._fetched[worker] = self.updates
                if cache_staleness is not None and self.cached_rounds(worker) <= 0:
                    self._cached_until[worker] = self._slowest + cache_staleness
                released.append(worker)
            else:
                self._blocked.add(worker)
        self._idle.clear()
        return released

    def cached_rounds(self, worker: int) -> int:
        """Return the number of further rounds for which a worker's cached model is fresh enough."""
        return self._cached_until[worker] - self._finished[worker] + 1

    def lag(self, worker: int) -> int:
        """Return the number of updates since a worker fetched the model."""
        return self.updates - self._fetched[worker]

    def interrupt_all(self) -> None:
        """Let all workers start their next round, even those that have not sent a gradient."""
        self._idle.update(self._fetched)

    def hold(self, is_busy: Callable[[int], bool]) -> None:
        """Keep the idle workers for which *is_busy* is true waiting for a push or an update."""
        busy = set(filter(is_busy, self._idle))
        self._idle -= busy
        self._blocked |= busy

    def _recheck_blocked(self) -> None:
        """Mark all blocked workers for a new check of the synchronization condition."""
        self._idle |= self._blocked
        self._blocked.clear()

    def joined(self, worker: int) -> None:
        """Record that a worker must fetch the model again, after a restart or a lost message."""
        self._idle.add(worker)
        self._blocked.discard(worker)
        self._fetched[worker] = -1
        self._cached_until[worker] = -1
        self.forget(worker)

    def max_staleness(self) -> int:
        """Return the staleness of the oldest pending gradient, in updates."""
        return self.updates - min(self._pushes.values(), default=self.updates)

    def pending_workers(self) -> set[int]:
        """Return the workers that have a pending gradient."""
        return {push.source for push in self._pushes}

    def forget(self, worker: int) -> None:
        """Drop the pending gradients of a worker."""
        for old in [push for push in self._pushes if push.source == worker]:
            del self._pushes[old]

    def pushed(self, push: Message, staleness: int | None = None) -> int:
        """Record a pushed gradient and return its *staleness*, which defaults to `lag`."""
        worker = push.source
        rule = self._rule
        if staleness is None:
            staleness = self.lag(worker)
        if rule.may_proceed is not None:
            self._finish_round(worker)
        if not (rule.cache and self.cached_rounds(worker) > 0):
            self._idle.add(worker)
        if rule.counts is None or rule.counts(staleness):
            if self._buffer:
                self.forget(worker)
            self._pushes[push] = self._fetched[worker]
            self._has_new_gradient = True
        return staleness

    def _finish_round(self, worker: int) -> None:
        """Record that a worker has finished a round."""
        self._blocked.discard(worker)
        self._finished[worker] = finished = self._finished[worker] + 1
        self._ended[finished] += 1
        if finished == self._slowest + 1 and self._ended[finished] == len(self._finished):
            self._slowest = finished
            del self._ended[finished]  # all workers have finished it
            self._recheck_blocked()

    def take_gradients(self, least: int | None = None) -> list[Message]:
        """Return the gradients to aggregate in the next update, sorted by worker.

        The result is empty if too few gradients have arrived.
        """
        if self._oldest is not None:
            oldest = self.updates - self._oldest
            self._pushes = {push: after for push, after in self._pushes.items() if after >= oldest}
        required = least or self._buffer or self._rule.collects
        if not self._has_new_gradient or len(self._pushes) < required:
            return []
        taken = sorted(self._pushes, key=attrgetter('source'))
        if not self._buffer:
            self._pushes.clear()
        self._has_new_gradient = False
        self.updates += 1
        self._recheck_blocked()
        return taken
