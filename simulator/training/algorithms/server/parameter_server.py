"""Parameter server: workers pull the model and push gradients, and servers update the model.

`worker` and `serve` are the whole algorithm. The server's loop asks two objects:

- The *policy* (`server/policies.py`) is BSP, SSP, ASP or backup workers. It sets the number of
  gradients per update (`collects`), and whether a stale gradient is used (`counts`).
- The *collector* (`server/bookkeeping.py`) applies the policy, and handles timeouts, lost messages
  and crashes. With the option `buffer`, it keeps each worker's latest gradient for reuse.

`server/properties.py` declares what checks and predictions need to know before a run.
`runtime/messaging/server_wire.py` carries the messages of a synchronous server in buckets, and sums
them within machines.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Annotated

from annotated_types import Ge

from bosphorus.simulator.registry import CLOCKS
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.training.algorithms.server import checks
from bosphorus.simulator.training.algorithms.server.bookkeeping import Collector, create_collector
from bosphorus.simulator.training.algorithms.server.cache import compute_on_cache, send_for_caching
from bosphorus.simulator.training.algorithms.server.canceling import (
    CancelingCollector,
    compute_on_newest,
)
from bosphorus.simulator.training.algorithms.server.policies import clock_rule
from bosphorus.simulator.training.algorithms.server.properties import PROPERTIES
from bosphorus.simulator.training.algorithms.server.shards import compute_in_step
from bosphorus.simulator.training.basics.clock_rule import ClockRule
from bosphorus.simulator.training.declaration.algorithm import algorithm
from bosphorus.simulator.training.runtime import Node, Steps, joined


def worker(
    node: Node,
    *,
    sync: Annotated[Choice, CLOCKS] = checks.BSP,
    buffer: Annotated[int, Ge(1)] | None = None,
) -> Steps:
    """Run a worker: pull the model, compute a gradient and push it, one slice per server."""
    if node.life:  # the number of restarts
        node.send(node.servers, 'join', life=node.life)  # the model was lost in a crash
    shards = dict(zip(node.servers, node.parts(len(node.servers)), strict=True))
    policy = clock_rule(sync, len(node.workers), buffer)
    # Each of these special cases replaces the loop below.
    if policy.cache:
        yield from compute_on_cache(node, shards)
    elif policy.cancels:
        yield from compute_on_newest(node, shards)
    elif policy.synchronous and policy.timeout is not None and len(shards) > 1:
        yield from compute_in_step(node, shards)
    while node.running:
        model = yield from pull_model(node, shards)
        gradient = yield node.contribution(model)
        for server, part in shards.items():
            node.send(server, gradient=gradient[part])
        del model, gradient  # otherwise every worker holds two of each


def serve(node: Node, policy: ClockRule, collector: Collector) -> Steps:
    """Run a server: send the model, collect gradients, aggregate them and take a step."""
    while node.running:
        workers = collector.release_workers()
        if policy.cache:
            send_for_caching(node, workers, collector)
        elif workers:
            collector.record_sent(workers, node.send(workers, model=node.model))
        message = yield node.receive('gradient', 'join', timeout=collector.time_left())
        if message is not None:
            collector.record(message)
        if gradients := collector.take_gradients():
            aggregate = yield node.aggregate(gradients, 'gradient')
            del gradients  # or a snapshot would hold them
            factor = policy.factor(collector.staleness)
            # With `blended`, a staleness factor also scales the step of batch-norm statistics.
            node.apply(aggregate if factor == 1 else aggregate.blended(), factor=factor)
            if policy.synchronous:
                node.finish()  # each update is a round
            else:
                node.updated()  # a round is one update per worker


def pull_model(node: Node, servers: Iterable[int]) -> Steps:
    """Wait for the slice of each server, and return the whole model."""
    slices = []
    for server in servers:
        message = yield node.receive('model', source=server)
        slices.append(message.model)
    return joined(slices)


@algorithm(worker=worker, **PROPERTIES)
def parameter_server(
    node: Node,
    *,
    sync: Annotated[Choice, CLOCKS] = checks.BSP,
    buffer: Annotated[int, Ge(1)] | None = None,
    buffer_staleness: Annotated[int, Ge(0)] | None = None,
) -> Steps:
    """Parameter server: workers fetch the model, compute gradients and push them to the servers.

    Each server sends its slice of the model to the workers that `sync` lets proceed. Once it has
    enough gradients, it aggregates them and updates its slice.

    If every update averages all workers' uncompressed gradients, the GPUs of a node send one sum
    and share one copy of the model. This changes only time and traffic. With `buckets`, a
    synchronous server receives gradients during the backward pass. If it averages all of them and
    has no timeout, it returns each bucket while the later ones are still arriving.

    A worker that crashes loses its state, and requests the model from the servers when it recovers.
    Meanwhile `bsp` (for one timeout) and `ssp` wait for it, while `asp` and `backup` continue. If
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

    Checked against
    ---------------
    authors' code
        `dmlc/ps-lite` at 22bee80, the programs in `docs/overview.md`, for the order of steps and
        the sharding. They sum the gradients, and we average them, which divides the learning rate
        by n. `buffer` cites no paper. For [2]_ and [3]_, see `fedavg`.
    """
    policy = clock_rule(sync, len(node.workers), buffer)
    if policy.cancels:
        yield from serve(node, policy, CancelingCollector(node, policy))
    else:
        yield from serve(node, policy, create_collector(node, policy, buffer, buffer_staleness))
