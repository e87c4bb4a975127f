"""FedBuff: asynchronous federated learning with a buffer at the server."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

from annotated_types import Ge, Le

from bosphorus.simulator.training.algorithms.federated.asynchronous import AsyncOptions, AsyncServer
from bosphorus.simulator.training.algorithms.federated.client import client
from bosphorus.simulator.training.algorithms.federated.declaration import federated
from bosphorus.simulator.training.basics.run_info import RunInfo
from bosphorus.simulator.training.runtime import Node, Steps


@dataclass(frozen=True, kw_only=True)
class FedBuffOptions(AsyncOptions):
    """Options for FedBuff.

    Parameters
    ----------
    buffer_size : int
        Number of updates per server step. Each server step counts as a round.
    staleness_exponent : float
        An update is divided by (1 + staleness) to this power, where staleness is the number of
        server steps since its client got the model.
    """

    buffer_size: Annotated[int, Ge(1), Le(100_000)] = 10
    staleness_exponent: Annotated[float, Ge(0), Le(10)] = 0.5

    def aggregated(self, info: RunInfo) -> int:
        """Return the number of updates per aggregation, which is the buffer size."""
        return self.buffer_size


@federated(
    FedBuffOptions,
    client=client,
    too_few='Increase `buffer_size`.',
    model_copies='one',
    objective='uniform',
    departures={
        'weights': (
            "The server averages the buffer, whereas the authors' code sums it. For the same "
            'result, multiply their server learning rate by `buffer_size`. Time and traffic do not '
            'differ.'
        ),
    },
)
def fedbuff(node: Node, options: FedBuffOptions) -> Steps:
    """FedBuff: clients train asynchronously, and the server aggregates their updates in batches.

    When a client reports or drops out, the server sends the current model to a newly sampled
    client. The server averages the buffered updates with equal weights, after scaling each down
    according to its staleness.

    If all clients train at once, equally fast ones always fill the buffer in the same groups. Here
    and in FedAsync, a client that withholds its update keeps its `concurrency` slot, and neither
    Oort nor polling is supported.

    References
    ----------
    .. [1] Nguyen et al., "Federated Learning with Buffered Asynchronous Aggregation", AISTATS
       2022.

    Checked against
    ---------------
    authors' code
        `facebookresearch/FLSim` at 7311f2d, `async_aggregators.py` and
        `async_staleness_weights.py`.
    """
    server = AsyncServer(node, options)
    for _ in node.rounds():
        buffer = yield server.collect(options.buffer_size)
        scaled = []
        for update in buffer:
            divisor = (1 + server.staleness(update)) ** options.staleness_exponent
            server.record_weight(update, 1 / divisor)
            scaled.append(update.replace(change=update.change / divisor))
        mean_change = yield node.aggregate(scaled, 'change')
        node.apply(mean_change)
        del buffer, scaled  # or a snapshot and the next round would hold them
