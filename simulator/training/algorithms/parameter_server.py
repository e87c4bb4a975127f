"""Parameter server training and its synchronization modes (BSP, SSP, ASP, backup workers)."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, replace
from operator import attrgetter
from typing import Annotated, Any, Literal, NamedTuple

from annotated_types import Ge, Gt

from simulator.aliases import Alias
from simulator.diagnostics.errors import ScenarioError
from simulator.diagnostics.notices import warn
from simulator.registry import CLOCKS
from simulator.registry.formula import Formula
from simulator.registry.training import ClockProperties
from simulator.robust.aggregation import problems
from simulator.signatures import Choice
from simulator.training.algorithm import algorithm
from simulator.training.run_info import ELEMENT, RunInfo
from simulator.training.runtime import Message, Node, Steps, joined
from simulator.units import Seconds

BSP = CLOCKS.choice('bsp')
STALE_ROUNDS = 20  # age at which a buffered gradient is reported, unless `buffer_staleness` is set


class Standing(NamedTuple):
    """The progress of a worker relative to the slowest worker.

    *finished* and *slowest* are the numbers of rounds completed by this worker and by the slowest
    worker. *lag* is the number of server updates since this worker last fetched the model.
    """

    finished: int
    slowest: int
    lag: int


@dataclass(frozen=True, slots=True)
class ClockRule:
    """A synchronization policy that decides when workers wait and which gradients are used.

    Attributes
    ----------
    collects : int
        Number of gradients per update.
    may_proceed : callable, optional
        ``Standing -> bool``: whether a worker that has sent its gradient may start another round.
        By default it always may.
    counts : callable, optional
        ``staleness -> bool``: whether a gradient with this staleness is used. By default all are.
    factor : callable
        ``staleness -> float``: the factor on the learning rate for such a gradient.
    synchronous : bool
        Whether each update is a round. Otherwise, a round is one update per worker.
    timeout : float, optional
        Seconds after which a round proceeds with the gradients received so far.
    lockstep : bool
        Whether no worker starts a round before all have finished the previous one. Without a
        `buffer`, the server then takes one optimizer step per round, as in `bsp`.
    """

    collects: int
    may_proceed: Callable[[Standing], bool] | None = None
    counts: Callable[[int], bool] | None = None
    factor: Callable[[int], float] = lambda _: 1.0
    synchronous: bool = True
    timeout: float | None = None
    lockstep: bool = False


@ClockProperties(synchronous=True)
def bsp(workers: int, *, timeout: Annotated[Seconds, Gt(0)] | None = None) -> ClockRule:
    """Bulk synchronous parallel (BSP): all workers synchronize at a barrier after every round.

    Parameters
    ----------
    timeout : time, optional
        Time that a server waits for all gradients after sending the model. It then proceeds with
        the gradients received so far, provided they are enough for the aggregation rule. Late
        gradients are dropped, and their workers continue from the current model. By default there
        is no timeout.

    References
    ----------
    .. [1] Valiant, "A bridging model for parallel computation", CACM 33(8), 1990.

    Examples
    --------
    >>> rule = bsp(4)
    >>> rule.collects, rule.may_proceed(Standing(3, 2, 0)), rule.may_proceed(Standing(3, 3, 1))
    (4, False, True)
    """
    return ClockRule(
        workers,
        lambda standing: standing.lag > 0,
        lambda staleness: staleness == 0,
        timeout=timeout,
    )


def backup(
    workers: int, *, wait_for: Annotated[int, Ge(1)], late: Literal['drop', 'apply'] = 'drop'
) -> ClockRule:
    """Backup workers: each update uses the first k gradients of the round.

    A late worker continues from the newer model.

    Parameters
    ----------
    wait_for : int
        Number of gradients per update, k.
    late : {'drop', 'apply'}
        Whether a gradient from an earlier round is dropped, or counts toward the current one.

    References
    ----------
    .. [1] Chen et al., "Revisiting Distributed Synchronous SGD", ICLR workshop, 2016.

    Examples
    --------
    >>> rule = backup(5, wait_for=4)
    >>> rule.collects, rule.counts(0), rule.counts(1)
    (4, True, False)
    """
    if wait_for > workers:
        raise ScenarioError(
            f'backup: `wait_for` must be at most the number of workers ({workers}), found '
            f'{wait_for}.'
        )
    rule = replace(bsp(workers), collects=wait_for)
    return rule if late == 'drop' else replace(rule, counts=None)


@ClockProperties(
    departures={
        'weights': "The paper adds each worker's update in full. Here it has the factor 1/n.",
        'traffic': 'A worker fetches the model in every round, instead of reading a cached copy.',
    }
)
def ssp(workers: int, *, staleness: Annotated[int, Ge(0)]) -> ClockRule:
    """Stale synchronous parallel (SSP): no worker runs more than s rounds ahead of the slowest.

    Each gradient is one optimizer step, taken on arrival with the factor 1/n. The optimizer's
    state, such as momentum, therefore advances n times per round.

    Parameters
    ----------
    staleness : int
        The bound s. With 0 and no `buffer`, training is BSP: one step per round on all n gradients.

    References
    ----------
    .. [1] Ho et al., "More Effective Distributed ML via a Stale Synchronous Parallel Parameter
       Server", NeurIPS 2013.

    Examples
    --------
    >>> rule = ssp(4, staleness=2)
    >>> rule.factor(1), rule.may_proceed(Standing(3, 1, 0)), rule.may_proceed(Standing(4, 1, 0))
    (0.25, True, False)
    """
    return ClockRule(
        1,
        lambda standing: standing.finished - standing.slowest <= staleness,
        factor=lambda _: 1.0 / workers,
        synchronous=False,
        lockstep=staleness == 0,
    )


@ClockProperties(
    departures={
        'weights': (
            '`damped` divides by 1 + the staleness. Zhang et al. divide by the staleness, if it is '
            'not 0.'
        )
    }
)
def asp(workers: int, *, damped: bool = False) -> ClockRule:
    """Asynchronous parallel (ASP): each gradient is applied on arrival, and workers never wait.

    Parameters
    ----------
    damped : bool
        Divide the learning rate by 1 + the gradient's staleness. Otherwise n workers take n full
        steps where BSP takes one, so tune the learning rate separately when comparing them.

    References
    ----------
    .. [1] Dean et al., "Large Scale Distributed Deep Networks", NeurIPS 2012.
    .. [2] Zhang et al., "Staleness-aware Async-SGD for Distributed Deep Learning", IJCAI 2016.

    Examples
    --------
    >>> asp(4, damped=True).factor(3)
    0.25
    """
    return ClockRule(
        1, factor=lambda staleness: 1.0 / (1 + staleness) if damped else 1.0, synchronous=False
    )


def clock_rule(sync: Choice, workers: int, buffer: int | None) -> ClockRule:
    """Return the synchronization policy that the servers follow."""
    rule: ClockRule = sync(workers)
    return bsp(workers) if rule.lockstep and buffer is None else rule


def is_asynchronous(
    workers: int, *, sync: Choice = BSP, buffer: int | None = None, **_: Any
) -> bool:
    """Return whether the workers run without a barrier."""
    return not clock_rule(sync, workers, buffer).synchronous


def tolerates_withheld(info: RunInfo, *, sync: Choice, buffer: int | None, **_: Any) -> int | None:
    """Return how many workers can withhold their gradients without a stall, or None for any."""
    rule = clock_rule(sync, info.workers, buffer)
    if rule.timeout is not None:
        return None
    far_ahead = Standing(finished=info.rounds or 10**9, slowest=0, lag=10**9)
    if rule.may_proceed is not None and not rule.may_proceed(far_ahead):
        return 0
    return info.workers - (buffer or rule.collects)


def check(
    info: RunInfo, *, sync: Choice, buffer: int | None, buffer_staleness: int | None, **_: Any
) -> Iterator[str]:
    """Yield an error if `sync` and `buffer` conflict with each other or with the worker count."""
    try:
        rule = sync(info.workers)
    except ScenarioError as error:  # the sync rule requires more workers than exist
        yield error.messages
        return
    if buffer is None:
        if buffer_staleness is not None:
            yield (
                '`buffer_staleness` requires `buffer`. Set `buffer` or remove `buffer_staleness`.'
            )
    elif rule.synchronous:
        reason = f'{sync.name} already collects {rule.collects} gradients per update'
        yield f'`buffer` requires an asynchronous `sync` mode, but {reason}. Remove `buffer`.'
    elif buffer > info.workers:
        yield (f'`buffer` must be at most the number of workers ({info.workers}), found {buffer}.')


def predict(info: RunInfo, *, sync: Choice, shards: int | None, **options: Any) -> dict[str, float]:
    """Predict the total bytes and messages of a BSP run with a known number of rounds.

    Each worker transfers two model-sized vectors per round.
    """
    if info.rounds is None or info.parameters is None or not sync.properties.synchronous:
        return {}
    if any(options.get(name) for name in ('compression', 'compression_down', 'replicas')):
        return {}
    passes = 2 * info.workers * info.rounds
    return {
        'bytes': passes * info.parameters * ELEMENT * info.scale.bytes,
        'messages': float(passes * (shards or info.servers)),
    }


def worker(node: Node) -> Steps:
    """Run a worker that repeatedly fetches the model, computes a gradient and pushes it."""
    if node.life:
        node.send(node.servers, 'join')  # the model was lost in a crash
    shards = [*zip(node.servers, node.parts(len(node.servers)), strict=True)]
    while node.running:
        parts = []
        for server, _ in shards:
            parts += [(yield node.receive('model', source=server)).model]
        contribution = yield node.contribution(joined(parts))
        for server, part in shards:
            node.send(server, gradient=contribution[part])
        del contribution  # otherwise every worker holds two gradients while it computes


@algorithm(
    worker=worker,
    uses={
        'worker': ('receive', 'contribution', 'send'),
        'server': ('receive', 'aggregate', 'apply', 'send'),
    },
    vector_names={'worker': ('gradient',), 'server': ()},
    asynchronous=is_asynchronous,
    sharded=True,
    tolerates_withheld=tolerates_withheld,
    if_withheld=lambda **_: (
        'Set a timeout, as in `sync: {bsp: {timeout: 1 s}}`, or wait for fewer gradients.'
    ),
    check=check,
    predict=predict,
    without={
        'timeout': (
            'Only `sync: bsp` supports a timeout. Set it there, for example `sync: {bsp: '
            '{timeout: 1 s}}`.'
        )
    },
    aggregated=lambda info, *, sync, buffer, **_: (
        buffer or clock_rule(sync, info.workers, buffer).collects
    ),
    too_few=(
        'Aggregate more gradients per update (set `buffer` for `asp` and `ssp`, or '
        '`wait_for` for `backup`).'
    ),
    bytes_formulas=lambda **_: [Formula('2 R n N', lambda R, n, N: 2 * R * n * N)],
    model_copies='one',
    objective='uniform',
)
def parameter_server(
    node: Node,
    *,
    sync: Annotated[Choice, CLOCKS, Alias(was='clock')] = BSP,
    buffer: Annotated[int, Ge(1)] | None = None,
    buffer_staleness: Annotated[int, Ge(0)] | None = None,
) -> Steps:
    """Parameter server: workers fetch the model, compute gradients and push them to the servers.

    Each server sends its slice of the model to the workers that `sync` lets proceed. Once it has
    enough gradients, it aggregates them and updates its slice.

    A worker that crashes loses its state, and requests the model from the servers when it recovers.
    Meanwhile `bsp` (up to its timeout) and `ssp` wait for it, while `asp` and `backup` continue. If
    a server crashes, the run fails unless it has `replicas`. In that case the newest replica takes
    over, and all nodes restart the round.

    Parameters
    ----------
    sync : synchronization mode
        Synchronization mode, which determines when workers may proceed and how many gradients are
        used per update.
    buffer : int
        With asynchronous `sync`: keep the latest gradient of each worker, and aggregate all kept
        gradients on every arrival, once at least this many workers have one. The buffer is never
        emptied, so a gradient is reused until its worker sends the next. For a buffer that is
        emptied after each update, use `fedbuff`. The gradient of a worker that goes offline is
        dropped. If fewer workers remain, the server aggregates theirs and warns, or waits if they
        are too few for the aggregation rule.
    buffer_staleness : int
        Maximum staleness, in updates, of a gradient in the buffer. By default there is no limit.

    References
    ----------
    .. [1] Li et al., "Scaling Distributed Machine Learning with the Parameter Server", OSDI 2014.
    .. [2] McMahan et al., "Communication-Efficient Learning of Deep Networks from Decentralized
       Data", AISTATS 2017 (local steps).
    .. [3] Reddi et al., "Adaptive Federated Optimization", ICLR 2021 (server optimizers).
    """
    rule = clock_rule(sync, len(node.workers), buffer)
    tracker = WorkerTracker(rule, node.workers, buffer, buffer_staleness)
    staleness, deadline = 0, None
    can_be_stale = rule.collects < len(node.workers) or rule.timeout is not None
    if not can_be_stale:
        node.metric('staleness', 0, listed=False)
    required = None  # gradients per update, if too few workers are online to fill the buffer
    while node.running:
        can_update = required is None or required <= len(node.online)
        if can_update and (released := tracker.released()):
            node.send(released, model=node.model)
        if rule.timeout is not None and deadline is None:
            deadline = node.now + rule.timeout
        left = None if deadline is None or node.now >= deadline else deadline - node.now
        push = yield node.receive('gradient', 'join', timeout=left)
        if push is not None and push.kind == 'join':
            tracker.joined(push.source)
        elif push is not None:
            staleness = tracker.pushed(push)
            if can_be_stale:
                is_used = rule.counts is None or rule.counts(staleness)
                name = 'staleness' if is_used else 'dropped_staleness'
                node.metric(name, staleness, of=push.source)
        late = deadline is not None and node.now >= deadline
        required = drop_offline_workers(node, tracker, buffer) if buffer else None
        least = min_vectors(node.rule, rule.collects) if late else required
        if taken := tracker.take_gradients(least):
            deadline = None
            if buffer and buffer_staleness is None:
                warn_if_stale(node, tracker)
            node.apply((yield node.aggregate(taken, 'gradient')), factor=rule.factor(staleness))
            node.finish() if rule.synchronous else node.updated()
        else:
            fail_if_buffer_cannot_fill(node, tracker, buffer)


def fail_if_buffer_cannot_fill(node: Node, tracker: WorkerTracker, buffer: int | None) -> None:
    """Fail the run if withheld gradients keep the server from ever updating again."""
    if buffer is not None:
        node.require_senders(buffer, 'buffer', received=tracker.pending_workers())


def drop_offline_workers(node: Node, tracker: WorkerTracker, buffer: int) -> int | None:
    """Remove the gradients of offline workers from the buffer.

    Returns the number of gradients per update if the other workers cannot fill the buffer.
    """
    offline = node.offline
    for worker in offline:
        tracker.forget(worker)
    online = len(node.workers) - len(offline)
    if online >= buffer:
        return None
    warn(
        f'Fewer than `buffer: {buffer}` workers were online at times, so the server aggregated '
        'fewer gradients, or waited if the rule required more. Reduce `buffer`.',
        kind='too_few_clients',
    )
    return max(online, min_vectors(node.rule, buffer))


def warn_if_stale(node: Node, tracker: WorkerTracker) -> None:
    """Warn if the buffer holds the gradient of a worker that has long been silent."""
    if tracker.max_staleness() > STALE_ROUNDS * len(node.workers):
        warn(
            f'The server kept aggregating a gradient that was more than {STALE_ROUNDS} rounds '
            'old, because its worker sent no newer one. This biases the model. Set '
            '`buffer_staleness` to drop such gradients.',
            kind='stale_gradients',
        )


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
        self._rule, self._buffer, self._oldest = rule, buffer, oldest
        self.updates = 0
        self._fetched = dict.fromkeys(workers, -1)  # update count at fetch; -1: no model
        self._finished = dict.fromkeys(self._fetched, 0)
        self._ended, self._slowest = Counter[int](), 0  # workers that have finished each round
        # idle workers: those not yet checked with `may_proceed`, and those that it blocked
        self._idle, self._held = {*self._fetched}, set[int]()
        # gradients for the next update, with the update count at which their model was fetched
        self._pushes: dict[Message, int] = {}
        self._news = False

    def released(self) -> list[int]:
        """Release the idle workers that may start their next round, and return their IDs."""
        released, updates = [*self._idle], self.updates
        released.sort()
        self._idle.clear()
        if (may_proceed := self._rule.may_proceed) is not None:
            done, slowest = self._finished, self._slowest
            for worker in released:
                if not may_proceed(
                    Standing(done[worker], slowest, updates - self._fetched[worker])
                ):
                    self._held.add(worker)
            released = [worker for worker in released if worker not in self._held]
        for worker in released:
            self._fetched[worker] = updates
        return released

    def _recheck_blocked(self) -> None:
        """Mark all blocked workers for a new check of the synchronization condition."""
        self._idle |= self._held
        self._held.clear()

    def joined(self, worker: int) -> None:
        """Record that a worker has restarted and must fetch the model again."""
        self._idle.add(worker)
        self._held.discard(worker)
        self._fetched[worker] = -1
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

    def pushed(self, push: Message) -> int:
        """Record a pushed gradient and return its staleness.

        Staleness is the number of server updates since the worker fetched the model.
        """
        worker, rule = push.source, self._rule
        staleness = self.updates - self._fetched[worker]
        self._idle.add(worker)
        if rule.may_proceed is not None:
            self._finish_round(worker)
        if rule.counts is None or rule.counts(staleness):
            if self._buffer:
                self.forget(worker)
            self._pushes[push] = self._fetched[worker]
            self._news = True
        return staleness

    def _finish_round(self, worker: int) -> None:
        """Record that a worker has finished a round."""
        self._held.discard(worker)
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
        if not self._news or len(self._pushes) < (least or self._buffer or self._rule.collects):
            return []
        taken = [*self._pushes]
        if len(taken) > 1:
            taken.sort(key=attrgetter('source'))
        if not self._buffer:
            self._pushes.clear()
        self._news = False
        self.updates += 1
        if self._held:
            self._recheck_blocked()
        return taken
