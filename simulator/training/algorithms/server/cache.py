"""SSP's caches: a worker reuses a fetched model for as long as the staleness bound allows."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.training.algorithms.server.bookkeeping import Collector
from bosphorus.simulator.training.runtime import Node, Steps, Vector, joined


def send_for_caching(node: Node, workers: Iterable[int], collector: Collector) -> None:
    """Send the model to each worker, with the number of rounds for which it may use it."""
    for worker in workers:
        node.send(worker, model=node.model, rounds=collector.cached_rounds(worker))


def compute_on_cache(node: Node, shards: Mapping[int, slice]) -> Steps:
    """Run a worker that fetches a server's slice only when its cached copy has expired."""
    cache: dict[int, Vector] = {}
    rounds_left = dict.fromkeys(shards, 0)
    while node.running:
        for server in shards:
            if not rounds_left[server]:
                message = yield node.receive('model', source=server)
                cache[server] = message.model
                rounds_left[server] = message.rounds
        model = joined(list(cache.values()))
        gradient = yield node.contribution(model)
        model = with_own_update(node, model, gradient)
        for server, part in shards.items():
            node.send(server, gradient=gradient[part])
            cache[server] = model[part]
            rounds_left[server] -= 1


def with_own_update(node: Node, model: Vector, update: Vector) -> Vector:
    """Return a cached model after the step that the server will take with the worker's update."""
    is_change = update.kind == 'change'
    options = node.optimizer.options
    has_state = options.get('momentum') or options.get('weight_decay')
    is_plain_sgd = node.optimizer.properties.is_sgd and not has_state
    if node.server_optimizer is not None or not (is_change or is_plain_sgd):
        warn(
            'ssp: Workers cannot add their own updates to their caches, because the optimizer of '
            'the server is not plain SGD. They compute on staler models than in the paper. Use '
            '`sgd` without momentum, weight decay and `server_optimizer`, or set `cache: false`.',
            kind='assumption_violated',
        )
        return model
    factor = 1.0 if is_change else -options['lr'] * float(node.lr_factors(1)[0])
    return model + update * (factor / len(node.workers))
