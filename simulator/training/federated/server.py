"""The server's side of a synchronous round: select clients, collect updates, average them."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from operator import attrgetter
from typing import Any

from simulator.notices import warn
from simulator.robust.aggregation import problems
from simulator.training.federated.options import RoundOptions
from simulator.training.federated.pool import ClientPool
from simulator.training.runtime import Message, Node, Steps

__all__ = ['Server']

EMPTY_ROUNDS = (
    'Some rounds received too few updates to aggregate, so no client update was applied (see '
    '`failed_rounds`). Increase `deadline` or `clients_per_round`.'
)


class Server:
    """A federated server that runs synchronous rounds.

    Its clients are the workers in the slice *part*, by default all workers.

    Attributes
    ----------
    pool : ClientPool
    cohort_size : int
        The target number of updates per round.
    """

    def __init__(self, node: Node, options: RoundOptions, part: slice = slice(None)):
        self._node = node
        self._options = options
        self.pool = ClientPool(node, options.sampling, part)
        self.cohort_size = options.cohort_size(len(self.pool.ids))
        node.count('failed_rounds', 0)

    def collect(
        self, per_client: Callable[[int], dict[str, Any]] | None = None, /, **content: Any
    ) -> Steps:
        """Send a task to sampled clients, and return the accepted updates, sorted by client.

        *per_client* maps a client id to extra message content. The result is empty if the
        aggregation rule needs more updates than have arrived.
        """
        node = self._node
        pool = self.pool
        yield from pool.wait_for_start()
        pool.arrived()  # clients that were late in earlier rounds are available again
        while (selected := pool.select(self._options.selection_size(len(pool.ids)))) is None:
            yield pool.next_result(or_return=True)
        if per_client is None:
            pool.assign(selected, **content)
        else:
            for client in selected:
                pool.assign([client], **content, **per_client(client))
        updates = yield self._wait_for(selected)
        node.use(())  # late updates that the server has read do not count as training progress
        if selected and (not updates or any(problems(node.rule, len(updates)))):
            pool.record('late', [update.source for update in updates])
            node.count('failed_rounds')
            warn(EMPTY_ROUNDS)
            return []
        pool.record('used', [update.source for update in updates])
        return sorted(updates, key=attrgetter('source'))

    def weights(self, updates: Sequence[Message]) -> list[int] | None:
        """Return the clients' sample counts as aggregation weights, or None if uniform."""
        if self._options.weighting == 'uniform':
            return None
        return [self.pool.sample_count(update.source) for update in updates]

    def average(self, updates: Sequence[Message], name: str = 'change') -> Steps:
        """Aggregate the field *name* of the clients' updates with the aggregation rule."""
        return (yield self._node.aggregate(updates, name, weights=self.weights(updates)))

    def _wait_for(self, selected: Sequence[int]) -> Steps:
        """Wait until enough client updates have arrived or the round's deadline has passed."""
        node = self._node
        options = self._options
        pending = dict.fromkeys(selected)
        enough = self.cohort_size if options.over_selection > 1 else len(selected)
        end = None if options.deadline is None else node.now + options.deadline
        updates: list[Message] = []
        while pending and len(updates) < enough and (end is None or end - node.now > 1e-12 * end):
            result = yield self.pool.next_result(None if end is None else end - node.now)
            if result is None or result.source not in pending:
                continue
            del pending[result.source]
            if result.kind == 'update':
                updates.append(result)
            else:
                self.pool.record('lost', [result.source])
        self.pool.record('late', pending)
        return updates
