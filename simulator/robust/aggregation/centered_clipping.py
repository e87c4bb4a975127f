"""The centered clipping aggregation rule."""

from __future__ import annotations

from typing import Annotated, Any

import numpy as np
from annotated_types import Ge, Gt

from bosphorus.simulator.device_arrays import takes_device_arrays
from bosphorus.simulator.registry import Promises
from bosphorus.simulator.robust.aggregation.context import Context
from bosphorus.simulator.robust.aggregation.coordinatewise import median
from bosphorus.simulator.robust.aggregation.distances import distances_to
from bosphorus.simulator.robust.aggregation.mean import weighted_sum
from bosphorus.simulator.robust.aggregation.rule import Needs, rule
from bosphorus.simulator.robust.arrays import Vector, Vectors


def _flops(n: int, d: int, *, iterations: int = 1, **_: Any) -> float:
    """Return the FLOP count of centered clipping, summed over all iterations."""
    return float(5 * n * d * iterations)


@takes_device_arrays
@rule(
    needs=Needs(2, 1),
    flops=_flops,
    promises=Promises(scale_equivariant=False, returns_unanimous=False),
    uses_previous=True,
    departures={
        'update': (
            "The first round starts from the median, and the authors' code from zero. Under ALIE, "
            'this changes the accuracy by 0.1 points, and does not change the time.'
        ),
    },
)
def centered_clipping(
    vectors: Vectors,
    context: Context,
    *,
    radius: Annotated[float, Gt(0)] = 10.0,
    iterations: Annotated[int, Ge(1)] = 1,
) -> Vector:
    """Centered clipping: move the previous aggregate by the mean of the clipped deviations.

    The update is v <- v + (1/n) sum_i (G_i - v) min(1, radius / |G_i - v|). It starts from the
    rule's previous result (`context.previous`), or in the first round from the coordinate-wise
    median. In gossip it starts from the node's own model, which gives self-centered clipping.

    Parameters
    ----------
    vectors : array, shape (n, d)
    context : Context
    radius : float
        Clipping radius (tau).
    iterations : int
        Number of clipping iterations per aggregation.

    Returns
    -------
    array, shape (d,)

    References
    ----------
    .. [1] Karimireddy, He & Jaggi, "Learning from History for Byzantine Robust Optimization",
       ICML 2021.
    .. [2] He, Karimireddy & Jaggi, "Byzantine-Robust Decentralized Learning via ClippedGossip",
       arXiv:2202.01545, 2022.

    Checked against
    ---------------
    authors' code
        `epfml/byzantine-robust-optimizer` at 288417f, `codes/aggregator/clipping.py`.

    Examples
    --------
    >>> here = Context(previous=np.zeros(2))
    >>> centered_clipping(np.array([[3.0, 4.0], [0.0, 0.0]]), here, radius=1.0)
    array([0.3, 0.4])
    """
    center = median(vectors) if context.previous is None else context.previous
    for _ in range(iterations):
        weights = radius / np.maximum(distances_to(vectors, center), radius) / len(vectors)
        step = weighted_sum(weights, vectors)
        center = vectors.dtype.type(1 - weights.sum()) * center + step
    return center
