"""The server's side of a synchronous round: select clients, collect updates, average them."""

from __future__ import annotations

from collections.abc import Callable, Generator, Sequence
from functools import partial
from math import ceil, inf, nan
from operator import attrgetter
from typing import Any, NamedTuple

import numpy as np

from bosphorus.simulator.diagnostics.errors import AlgorithmError
from bosphorus.simulator.learning.arrays import Integers
from bosphorus.simulator.robust.aggregation import problems
from bosphorus.simulator.signatures.calls import described_value
from bosphorus.simulator.training.algorithms.federated.history import contributions_of
from bosphorus.simulator.training.algorithms.federated.options import RoundOptions, polls_clients
from bosphorus.simulator.training.algorithms.federated.pool import ClientPool
from bosphorus.simulator.training.algorithms.federated.round_checks import Rounds
from bosphorus.simulator.training.runtime import Message, Node, Steps, Vector
from bosphorus.simulator.training.runtime.node import counters_of, experiment_of

SMALL_ROUND = 0.5  # a round with less than this fraction of the requested updates is small
# The factor of Bonawitz et al., "Towards Federated Learning at Scale", MLSys 2019.
ORDINARY_OVER_SELECTION = 1.3


class Task(NamedTuple):
    """What a round sends to its clients: the arguments of `Server.collect`, and further bytes."""

    content: dict[str, Any]
    per_client: Callable[[int], dict[str, Any]] | None = None
    size: float | None = None

    @property
    def model_parts(self) -> dict[str, Vector]:
        """The vectors in `content` that are the model or parts of it."""
        vectors = {name: item for name, item in self.content.items() if isinstance(item, Vector)}
        return {name: vector for name, vector in vectors.items() if vector.is_model()}


class Replies(NamedTuple):
    """The replies for which a server has waited."""

    messages: list[Message]
    by_deadline: bool  # whether the deadline ended the wait


class Server:
    """The server's side of synchronous rounds: sample clients, collect updates and average them.

    Create one in the server program of a `federated` algorithm, before the loop over the rounds.

    Parameters
    ----------
    node : Node
        The server.
    options : RoundOptions
        The options that the program received.
    part : slice or array of int
        The workers that are this server's clients. The default is all of them.

    Attributes
    ----------
    cohort_size : int
        The target number of updates per round.
    expected_size : float
        The mean number of updates per round, which need not be whole with Poisson sampling.
    """

    def __init__(self, node: Node, options: RoundOptions, part: slice | Integers = slice(None)):
        if not isinstance(options, RoundOptions):
            raise AlgorithmError(
                f'Server: Expected `RoundOptions`, found {described_value(options)}. Pass the '
                '`options` of a program that is decorated with `@federated(RoundOptions)`.'
            )
        if node.id not in node.servers:
            raise AlgorithmError(
                'Server: Expected a server, found a client. Create the `Server` in the program '
                'that `@federated` decorates.'
            )
        if options.sampling is None:
            raise AlgorithmError(
                'Server: The defaults of the options are not resolved. Pass the `options` that '
                'the program received. An override of `defaults` must extend `super().defaults`.'
            )
        self._node = node
        self._options = options
        self.pool = ClientPool(node, options.sampling, options, part)
        self._polls: list[Replies] = []  # of the current round
        self._holds_model: dict[int, int] = {}  # the `Node.life` in which a client was polled
        self.cohort_size = options.cohort_size(len(self.pool.ids))
        self.expected_size = options.expected_size(len(self.pool.ids))
        self._has_all_clients = len(self.pool.ids) == len(node.workers)
        self._round = 0  # of the latest `collect`
        self._failure: dict[Rounds, bool] = {}  # the tallies of that `collect`, if it failed
        counters_of(node).selects_per_round = True
        node.count('failed_rounds', 0)
        if options.over_selection > 1:
            experiment_of(node).ties.break_at_random(node.device, 'update', 'polled_loss')

    def collect(
        self, per_client: Callable[[int], dict[str, Any]] | None = None, /, **content: Any
    ) -> Steps:
        """Send a task to sampled clients, and return the accepted updates, sorted by client.

        Use it as ``updates = yield server.collect(model=node.model)``. It applies `sampling`,
        `clients_per_round`, `min_clients`, `over_selection` and `deadline`. The result is a list of
        messages, which is empty if fewer arrived than `min_clients` or the aggregation rule needs.

        Parameters
        ----------
        per_client : callable, optional
            Maps a client id to a dict of additional content for that client's task.
        **content
            The vectors and other values that every task carries.
        """
        if per_client is not None and not callable(per_client):
            raise AlgorithmError(
                'server.collect: Expected the content of the task as keyword arguments, found '
                f'{described_value(per_client)}. Use `server.collect(model=node.model)`.'
            )
        node = self._node
        pool = self.pool
        self._failure = {}
        if self._round != node.round:
            self._round = node.round
            pool.late.clear()
        while not self._has_enough_clients():
            yield pool.next_result(or_return=True)
        unavailable = 1 - len(pool.available()) / len(pool.ids)
        task = Task(content, per_client)
        selected = yield from self._select(task)
        replies = yield from self._train(selected, task)
        updates: list[Message] = replies.messages
        node.use(())  # late updates that the server has read do not count as training progress
        node.tally(Rounds.MISSING_UPDATES, self.expected_size - len(updates))
        node.tally(Rounds.WITH_CHURN, bool(experiment_of(node).cluster.crashable or node.offline))
        is_too_few = len(updates) < self._options.min_clients
        if (selected or self._polls) and (is_too_few or any(problems(node.rule, len(updates)))):
            pool.record('late', [update.source for update in updates])
            self._fail_round(by_deadline=any(wait.by_deadline for wait in (*self._polls, replies)))
            return []
        self._count_round(len(updates), len(selected), unavailable)
        return self._use(updates)

    def late_updates(self, max_staleness: int | None = None) -> list[Message]:
        """Return the updates of earlier rounds that arrived in this round, sorted by client.

        Call it after `collect`. Each update has the field `staleness`: the number of rounds since
        its client got the task. The updates count as used, and can be passed to `average` or
        `node.aggregate`. Those that a round does not ask for are dropped.

        Parameters
        ----------
        max_staleness : int, optional
            Drop the updates that are staler than this. By default there is no limit.
        """
        late = [
            update.replace(staleness=self._node.round - update.round) for update in self.pool.late
        ]
        self.pool.late.clear()
        limit = inf if max_staleness is None else max_staleness
        late = [update for update in late if update.staleness <= limit]
        self._node.tally(Rounds.USED_LATE, len(late))
        if late and self._failure:  # the round has updates after all
            self._count_failure(-1)
            self._failure = {}
        return self._use(late)

    def _use(self, updates: list[Message]) -> list[Message]:
        self.pool.use(updates)
        updates.sort(key=attrgetter('source'))
        self._node.use(*map(contributions_of, updates))  # the program may not call `average`
        return updates

    def weights(self, updates: Sequence[Message]) -> list[float] | None:
        """Return the weight of each update, or None if the weights are uniform.

        With `weighting: samples`, a weight is the client's sample count. With `sampling: by_size`,
        it is 1 except for clients that are too large to be selected in proportion to their size.
        """
        _check_updates(updates, 'weights')
        if self._options.weighting != 'uniform':
            return [self.pool.sample_count(update.source) for update in updates]
        weights = [self.pool.sampling_weight(update.source) for update in updates]
        if len(set(weights)) <= 1:
            return None
        rule = self._node.rule
        if rule.properties.promises.weighted_by_samples:
            return weights
        self._node.tally((Rounds.UNWEIGHTED, rule.name))
        return None

    def average(self, updates: Sequence[Message], name: str = 'change') -> Steps:
        """Aggregate the field *name* of the clients' updates with the aggregation rule.

        Use it as ``change = yield server.average(updates)``. It applies `aggregation` and
        `weighting`. To modify an update first, pass ``update.replace(change=...)``.
        """
        _check_updates(updates, 'average')
        if not updates:
            raise AlgorithmError(
                'server.average: Expected at least one update, found none. A round can be empty, '
                'so check `if updates:` first.'
            )
        if not all(hasattr(update, name) for update in updates):
            raise AlgorithmError(
                f'server.average: Expected `{name}` in every update. Reply with `node.reply(task, '
                f"'update', {name}=...)`, or pass the name of the vector that clients send."
            )
        mean = yield self._node.aggregate(updates, name, weights=self.weights(updates))
        if len(updates) == 1 and isinstance(mean, Vector) and mean.statistics and mean.is_model():
            mean.statistics = mean.statistics.as_mean()
        return mean

    @property
    def _min_available(self) -> int:
        return self._options.min_clients

    def _has_enough_clients(self) -> bool:
        """Return whether enough clients are available to start a round."""
        self.pool.arrived()  # clients that were late in earlier rounds are available again
        return len(self.pool.available()) >= self._min_available

    def _fail_round(self, *, by_deadline: bool = False) -> None:
        self._failure = {
            Rounds.FAILED if self._has_all_clients else Rounds.FAILED_AT_EDGES: True,
            Rounds.FAILED_AT_DEADLINE: by_deadline,
            Rounds.FAILED_WITH_MINIMUM: self._options.min_clients > 1,
        }
        self._count_failure(1)
        if self._has_all_clients and (waits := experiment_of(self._node).round_waits):
            waits.fail_round()

    def _count_failure(self, amount: int) -> None:
        self._node.count('failed_rounds', amount)
        for name, applies in self._failure.items():
            self._node.tally(name, amount * applies)

    def _count_round(self, used: int, selected: int, unavailable: float) -> None:
        """Count a round in which the fraction *unavailable* of the clients was offline or busy."""
        expected = self.expected_size
        if self._options.sampling.properties.independent:  # its cohorts vary in size by design
            expected = min(expected, selected + unavailable * expected)
        self._node.tally(Rounds.COMPLETED)
        if used < SMALL_ROUND * expected and self._options.min_clients == 1:
            self._node.tally(Rounds.SMALL)
            self._node.tally(Rounds.SMALL_PRIVATE, bool(vars(self._options).get('privacy')))
            self._node.tally(Rounds.SMALL_UPDATES, used)
            self._node.tally(Rounds.SMALL_REQUESTS, self.cohort_size)

    def _remedy(self, *, by_deadline: bool) -> str:
        """Return a clause on how a round could wait for its late clients.

        Dropping the slowest few is the purpose of ordinary over-selection, so it needs no remedy.
        """
        if by_deadline:
            return 'increase `deadline`'
        is_excessive = self._options.over_selection > ORDINARY_OVER_SELECTION
        return 'reduce `over_selection`' if is_excessive else ''

    def _select(self, task: Task) -> Steps:
        """Return the ids of this round's clients."""
        count = self._options.sampled_size(len(self.pool.ids))
        self._polls = []
        self._holds_model = {}
        if not polls_clients(self._options.sampling):
            return self.pool.select(count) or []
        return (yield self.pool.select_with_polls(count, partial(self._poll, task, count)))

    def _poll(self, task: Task, count: float, candidates: list[int], on_batch: bool) -> Steps:
        """Return the candidates' losses, with NaN for those that are late or drop out.

        Over-selection shortens this wait by the same factor as the wait for updates.
        """
        node = self._node
        if 'model' not in task.model_parts:
            raise AlgorithmError(
                f'server.collect: `sampling: {self._options.sampling.name}` polls the loss of the '
                'global model, but the task has no `model`. Pass `model=node.model`.'
            )
        asked = [client for client in candidates if client not in self.pool.busy]
        lives = {client: node.life_of(client) for client in asked}
        self.pool.request(
            asked, 'poll', 'polled_loss', size=None, on_batch=on_batch, **task.model_parts
        )
        enough = ceil(max(count, round(len(asked) / self._options.over_selection, 9)))
        replies = yield self._wait_for(asked, enough, records_missing=False)
        self._polls.append(replies)
        losses = {reply.source: reply.loss for reply in replies.messages}
        self._holds_model |= {client: lives[client] for client in losses}
        return np.array(
            [losses.get(client, nan) if node.is_online(client) else nan for client in candidates]
        )

    def _train(self, selected: Sequence[int], task: Task) -> Steps:
        """Send the task to the selected clients, and return their `Replies`."""
        if task.per_client is None and not self._holds_model:
            self._assign(selected, task, {})
        else:
            for client in selected:
                self._assign([client], task, task.per_client(client) if task.per_client else {})
        enough = self.cohort_size if self._options.over_selection > 1 else len(selected)
        return (yield self._wait_for(selected, enough))

    def _assign(self, clients: Sequence[int], task: Task, own_content: dict[str, Any]) -> None:
        """Send a task. It omits the model if the clients have kept it from a poll."""
        kind = 'task'
        content = task.content | own_content
        if task.size is not None:
            content['size'] = task.size
        if clients and all(map(self._has_kept_model, clients)):
            kind = 'start'
            content = {name: content[name] for name in content if name not in task.model_parts}
        self.pool.request(clients, kind, 'update', **content)

    def _has_kept_model(self, client: int) -> bool:
        return self._holds_model.get(client) == self._node.life_of(client)

    def _wait_for(
        self, clients: Sequence[int], enough: int, *, records_missing: bool = True
    ) -> Steps:
        """Wait until *enough* of *clients* have replied or the deadline has passed.

        With *records_missing*, the update of a client that does not reply counts as late or lost.
        """
        node = self._node
        deadline = self._options.deadline
        pending = dict.fromkeys(clients)
        end = None if deadline is None else node.now + deadline
        messages: list[Message] = []
        while pending and len(messages) < enough and (end is None or end - node.now > 1e-12 * end):
            result = yield self.pool.next_result(None if end is None else end - node.now)
            if result is None or result.source not in pending:
                continue
            del pending[result.source]
            if result.kind != 'lost':
                messages.append(result)
            elif records_missing:
                self.pool.record('lost', [result.source])
        by_deadline = bool(pending) and len(messages) < enough
        if records_missing:
            self.pool.record('late', pending, self._remedy(by_deadline=by_deadline))
            node.tally(Rounds.ENDED_BY_DEADLINE, by_deadline)
        else:
            self.pool.give_up(pending)
        return Replies(messages, by_deadline)


def _check_updates(updates: Any, method: str) -> None:
    if isinstance(updates, Generator):
        raise AlgorithmError(
            f'server.{method}: Expected a list of updates, found a generator. Use `updates = yield '
            'server.collect(...)`.'
        )
    for update in updates:
        if not isinstance(update, Message):
            raise AlgorithmError(
                f'server.{method}: Expected the messages from `server.collect`, found '
                f'{described_value(update)}. To modify an update, use `update.replace(change=...)`.'
            )
