"""Bring TCP connections into the state that they have after a long use."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.cluster.engine.tcp_summary import LIMITS

if TYPE_CHECKING:
    from bosphorus.simulator.cluster.engine.fabric import Fabric

WARMUP_CALLS = 5  # as many as nccl-tests leave untimed
SECONDS = (*(f'{limit}_seconds' for limit in LIMITS), 'large_seconds')
"""The statistics of a connection."""

_TIMES = ('since', 'begun', 'flight_start', 'horizon', 'used', 'large_sent', 'large_delivered')


def settle_windows(connections: NDArray[Any]) -> None:
    """Lower the limits of the windows to their long-run values under packet loss.

    With rare losses, that would take hundreds of calls. A first loss that `sample_losses` has
    sampled stays, because its spread is the purpose of that option.
    """
    connections['peak'][connections['first_loss'] == 0] = 0.0


def window_state(connections: NDArray[Any]) -> bytes:
    """Return the state that idle *connections* keep for their next messages, for comparisons."""
    return connections['cwnd'].tobytes() + connections['flight'].tobytes()


def shift_times(connections: NDArray[Any], seconds: float) -> None:
    """Move the history of idle *connections* by *seconds*, so that they keep their idle times."""
    for name in _TIMES:
        connections[name] += seconds


def adopt_connections(fabric: Fabric, used: Fabric, now: float) -> None:
    """Give a new *fabric* the idle connections of the *used* one, whose time *now* becomes 0."""
    numbers = np.flatnonzero(used.connections['is_tcp'])
    if not len(numbers):
        return
    connections, routes = used.connections[numbers], used.table.routes[numbers]
    shift_times(connections, -now)
    for name in (*SECONDS, 'stamp'):
        connections[name] = 0
    nodes = np.arange(fabric.network.nodes)
    own = fabric.table.between(nodes, routes['source'], routes['target'])
    fabric.route(*routes[['source', 'target']][own.argmax()].item())  # the kernel takes them all
    fabric.connections[own] = connections
