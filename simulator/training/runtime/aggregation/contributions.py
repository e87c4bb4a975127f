"""Track which workers' computations went into each update, so that none is counted twice."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import chain

from bosphorus.simulator.training.lazy.vectors import Contribution, Vector
from bosphorus.simulator.training.nodes.state import NodeState


def record_use(
    node: NodeState, contributions: Sequence[Sequence[Contribution]], result: Vector | None = None
) -> None:
    """Record which workers' computations went into the node's next update or message.

    *result* is the vector that the node computed from them.
    """
    if node.owns_model:
        node.used += contributions
        return
    # A relay may run several rounds with its clients before it reports to the next level.
    pending = [] if node.handed_out and not node.is_relay else node.contributions
    merged = dict.fromkeys(chain(pending, *contributions))
    node.contributions = [contribution for contribution in merged if not contribution.counted]
    node.handed_out = False
    if result is not None:
        result.contributions = None  # the message that carries it lists them all
