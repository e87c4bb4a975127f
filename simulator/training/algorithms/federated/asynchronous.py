"""The options and the server's side of federated learning without synchronous rounds."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Annotated, Any

from annotated_types import Ge

from bosphorus.simulator.training.algorithms.federated.options import (
    ClientOptions,
    CountOrFraction,
    polls_clients,
)
from bosphorus.simulator.training.algorithms.federated.pool import ClientPool
from bosphorus.simulator.training.basics.options import client_count
from bosphorus.simulator.training.basics.run_info import RunInfo
from bosphorus.simulator.training.measurement.updates.task_log import record_of
from bosphorus.simulator.training.runtime import Message, Node, Steps, Vector
from bosphorus.simulator.training.runtime.node import experiment_of, task_log_of


@dataclass(frozen=True, kw_only=True)
class AsyncOptions(ClientOptions):
    """Options for asynchronous federated algorithms.

    Parameters
    ----------
    concurrency : int or percentage
        Number of clients that train at any time. The default is all clients.
    max_staleness : int, optional
        Drop an update if the server has taken more than this many steps since its client got the
        model. It counts toward `late_updates`. By default there is no limit.
    """

    concurrency: CountOrFraction = 1.0
    max_staleness: Annotated[int, Ge(0)] | None = None

    def validate(self, shared: Mapping[str, Any]) -> None:
        """Reject samplers that require synchronous rounds."""
        super().validate(shared)
        properties = self.sampling.properties
        if properties.independent or properties.needs_rounds or polls_clients(self.sampling):
            raise ValueError(
                f'`sampling: {self.sampling.name}` requires synchronous rounds. Use `uniform` or '
                '`by_size`.'
            )

    def problems(self, info: RunInfo) -> Iterator[str]:
        """Yield an error if `concurrency` exceeds the number of clients."""
        if (count := client_count(self.concurrency, info.workers)) > info.workers:
            yield (
                f'`concurrency` must be at most the number of clients ({info.workers}), '
                f'found {count}.'
            )

    def tolerates_withheld(self, info: RunInfo) -> int:
        """Return one less than `concurrency`, so that an honest client is always training."""
        return client_count(self.concurrency, info.workers) - 1

    def if_withheld(self) -> str:
        """Return a hint for runs that stall because unresponsive clients fill `concurrency`."""
        return (
            'A client counts toward `concurrency` until it replies. Set `concurrency` to more '
            'than the number of Byzantine clients.'
        )


class AsyncServer:
    """Keeps `concurrency` clients training, and collects their updates as they arrive.

    With *keeps_models*, each update gets the field `start`: the model that its client was sent.
    """

    def __init__(self, node: Node, options: AsyncOptions, *, keeps_models: bool = False):
        self._node = node
        self._pool = ClientPool(node, options.sampling, options)
        task_log_of(node).is_asynchronous = True
        self._concurrency = client_count(options.concurrency, len(self._pool.ids))
        self._max_staleness = options.max_staleness
        self._keeps_models = keeps_models
        self._sent_models: dict[int, Vector] = {}
        if round_waits := experiment_of(node).round_waits:
            round_waits.concurrency = self._concurrency
        if self._max_staleness is not None:
            experiment_of(node).ties.break_at_random(node.device, 'update')

    def staleness(self, update: Message) -> int:
        """Return the number of server steps since the update's client got the model."""
        return self._node.round - update.round

    def record_weight(self, update: Message, weight: float) -> None:
        """Record an update's weight, so that the run can warn of a bias against slow clients."""
        if task := record_of(update):
            task.weight = weight

    def collect(self, count: int) -> Steps:
        """Return the next *count* updates within `max_staleness`, in the order of arrival."""
        pool = self._pool
        updates: list[Message] = []
        while len(updates) < count:
            self._assign_tasks()
            result = yield pool.next_result(or_return=len(pool.busy) < self._concurrency)
            if result is None:
                continue
            if self._keeps_models:
                result = result.replace(start=self._sent_models.pop(result.source))
            if result.kind == 'lost':
                pool.record('lost', [result.source])
            elif self._max_staleness is not None and self.staleness(result) > self._max_staleness:
                self._drop(result)
            else:
                updates.append(result)
        pool.use(updates)
        return updates

    def _assign_tasks(self) -> None:
        if (vacant := self._concurrency - len(self._pool.busy)) > 0:
            clients = self._pool.select(vacant) or []
            self._pool.assign(clients, model=self._node.model)
            if self._keeps_models:
                self._sent_models |= dict.fromkeys(clients, self._node.model)

    def _drop(self, update: Message) -> None:
        self._node.metric('dropped_staleness', self.staleness(update), of=update.source)
        self._pool.record('late', [update.source], 'increase `max_staleness`')
