"""Server-side tracking of client availability, running tasks and task outcomes."""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterable, Sequence
from math import ceil
from typing import Any

import numpy as np

from bosphorus.simulator.learning.arrays import Integers, freeze_array
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.training.algorithms.federated.history import ClientHistory
from bosphorus.simulator.training.algorithms.federated.options import ClientOptions
from bosphorus.simulator.training.algorithms.federated.sampling import (
    Clients,
    certain_size,
    checked_selection,
    sample,
)
from bosphorus.simulator.training.measurement.counters import Population
from bosphorus.simulator.training.measurement.updates.task_log import Outcome, TaskRecord
from bosphorus.simulator.training.runtime import Message, Node, Steps
from bosphorus.simulator.training.runtime.node import counters_of, task_log_of


class ClientPool:
    """Tracks which of a server's clients are available and which are training.

    A task is one request to train, or another request with a reply. A client has at most one
    task at a time.

    Parameters
    ----------
    node : Node
        The server.
    sampler : client sampler
    part : slice or array of int
        The workers that are this server's clients. The default is all of them.
    options : ClientOptions, optional
        The options that set the length of a task. The default is one epoch.

    Attributes
    ----------
    ids : tuple of int
        The clients.
    sizes : array of int
        The number of training samples of each client.
    busy : dict of int to (int, float)
        The round and the start time of each open task, by client id.
    stream : str
        The name of the random stream from which clients are sampled.
    late : list of Message
        The updates that arrived after their tasks had been recorded as late.
    """

    def __init__(
        self,
        node: Node,
        sampler: Choice,
        options: ClientOptions,
        part: slice | Integers = slice(None),
    ):
        self._node = node
        self._sampler = sampler
        self._history = ClientHistory(node, options, part)
        self.ids = tuple(np.array(node.workers)[part].tolist())
        self.sizes = self._history.sizes
        self._numbers = {id_: number for number, id_ in enumerate(self.ids)}
        self._is_idle = np.ones(len(self.ids), bool)
        self._result_kinds = dict.fromkeys(('update', 'lost'))
        self.busy: dict[int, tuple[int, float]] = {}
        self.stream = 'client sampling'
        self._certain_size = np.inf
        self.late: list[Message] = []
        self._log = task_log_of(node)
        self._log.declares_late = True
        self._training: dict[int, TaskRecord] = {}  # of each client, since its last selection

    def sample_count(self, client: int) -> int:
        """Return the number of training samples of the client with the given id."""
        return int(self.sizes[self._numbers[client]])

    def sampling_weight(self, client: int) -> float:
        """Return a client's weight in the latest selection, if the sampler selects by size.

        It is 1 unless the client is too large to be selected in proportion to its size.
        """
        return max(1.0, self.sample_count(client) / self._certain_size)

    def available(self) -> Integers:
        """Return the indices in `ids` of the clients that are online and idle."""
        is_available = self._is_idle.copy()
        is_available[[self._numbers[client] for client in self._offline()]] = False
        return np.flatnonzero(is_available)

    def select(self, count: float) -> list[int] | None:
        """Sample available clients and return their IDs, or None if no client is available.

        The sampler aims for *count* clients, but may select more or fewer.
        """
        clients = self._describe_clients()
        if not len(clients.available):
            return None
        numbers = sample(self._sampler, clients, count, self._node.rng(self.stream))
        return self._accept(numbers, clients, count)

    def select_with_polls(self, count: float, poll: Callable[[list[int], bool], Steps]) -> Steps:
        """Like `select`, for a sampler that may wait for ``poll(ids, on_batch)``."""
        clients = self._describe_clients(
            lambda numbers, on_batch: poll([self.ids[number] for number in numbers], on_batch)
        )
        selection = self._sampler(clients, count, self._node.rng(self.stream))
        if isinstance(selection, Generator):
            selection = yield selection
        return self._accept(checked_selection(self._sampler, selection, clients), clients, count)

    def assign(self, clients: Sequence[int], /, **content: Any) -> None:
        """Send a task to train to the given available clients."""
        self.request(clients, 'task', 'update', **content)

    def request(
        self,
        clients: Sequence[int],
        kind: str,
        reply_kind: str,
        /,
        size: float | None = None,
        **content: Any,
    ) -> None:
        """Send a task of any kind to the given available clients. See `Node.assign`."""
        node = self._node
        self._result_kinds[reply_kind] = None
        self._is_idle[[self._numbers[client] for client in clients]] = False
        self.busy |= dict.fromkeys(clients, (node.round, node.now))
        node.assign(clients, kind, size=size, **content)
        if reply_kind == 'update':
            self._training |= {client: self._log.latest[client] for client in clients}

    def next_result(
        self, timeout: float | None = None, *, or_return: bool = False, or_kind: str | None = None
    ) -> Steps:
        """Wait until a client replies or drops out, and return the reply or the 'lost' message.

        The result is None if *timeout* seconds pass or the message is a duplicate. With
        *or_return*, it is also None when an offline client comes back online. A message of
        the kind *or_kind* also ends the wait, and is returned.
        """
        node = self._node
        round_ = node.round
        kinds = [*self._result_kinds, or_kind] if or_kind else self._result_kinds
        waiting = node.receive(*kinds, timeout=timeout)
        if or_return and (offline := self._offline()):
            waiting = node.first(waiting, node.wait_online(offline))
        message = yield waiting
        if isinstance(message, Message) and message.kind == or_kind:
            return message
        node.round = round_  # a late reply must not change an edge server's round
        return message if isinstance(message, Message) and self._close(message) else None

    def arrived(self) -> list[Message]:
        """Return the task results that have already arrived, without waiting."""
        messages = [message for kind in self._result_kinds for message in self._node.arrived(kind)]
        return [message for message in messages if self._close(message)]

    def use(self, updates: Sequence[Message]) -> None:
        """Record that the server uses *updates*."""
        self._log.use(updates)
        for update in updates:
            self._history.outcomes[self._numbers[update.source]] = 'used'

    def record(self, outcome: Outcome, clients: Iterable[int], remedy: str = '') -> None:
        """Record that the updates of *clients* are late or lost.

        The *remedy* is a clause on how to wait for late ones.
        """
        for client in clients:
            self._history.outcomes[self._numbers[client]] = outcome
            task = self._training.get(client) or self._log.latest[client]
            task.is_update = True
            task.remedy = remedy
            self._log.decide(task, outcome)

    def give_up(self, clients: Iterable[int]) -> None:
        """Record that the server no longer waits for replies of *clients* that are not updates."""
        for client in clients:
            self._log.decide(self._log.latest[client], 'late')

    def _describe_clients(self, poll: Callable[[list[int], bool], Steps] | None = None) -> Clients:
        history = self._history
        return Clients(
            freeze_array(self.available()),
            self.sizes,
            freeze_array(history.times_selected.view()),
            freeze_array(history.response_times.view()),
            self._node.round,
            history,
            poll,
        )

    def _accept(self, selection: list[int], clients: Clients, count: float) -> list[int]:
        """Record a sampler's selection, and return the ids. A late candidate cannot train."""
        sampler = self._sampler
        numbers = [number for number in selection if self._is_idle[number]]
        self._history.record_selection(numbers)
        for number in numbers:
            self._training.pop(self.ids[number], None)
        if count < len(self.ids):
            population = Population(self._node.id, self.ids, self.sizes, sampler)
            counters_of(self._node).populations[population.server] = population
        # No weights can make up for the bias of a sampler that favors some clients.
        if sampler.properties.proportional_to_size and not sampler.properties.favors:
            self._certain_size = certain_size(self.sizes[clients.available], ceil(count))
        return [self.ids[number] for number in numbers]

    def _offline(self) -> list[int]:
        return [client for client in self._node.offline if client in self._numbers]

    def _close(self, message: Message) -> bool:
        """Mark a client's pending task as finished, and return whether *message* matched it."""
        round_, start = self.busy.get(message.source, (None, 0.0))
        if message.round != round_:  # a flooding client repeats its replies
            return False
        del self.busy[message.source]
        number = self._numbers[message.source]
        self._is_idle[number] = True
        if message.kind == 'update':
            self._history.record_update(number, message, self._node.now - start)
            if (task := self._training.get(message.source)) and task.outcome == 'late':
                self.late.append(message)
        return True
