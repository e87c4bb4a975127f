"""The Krum and Multi-Krum aggregation rules."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Annotated

import numpy as np
from annotated_types import Ge

from bosphorus.simulator.device_arrays import takes_device_arrays
from bosphorus.simulator.diagnostics.messages import too_few_vectors
from bosphorus.simulator.robust.aggregation.constants import krum_constant
from bosphorus.simulator.robust.aggregation.costs import pair_flops, passes_per_vector
from bosphorus.simulator.robust.aggregation.distances import squared_distances
from bosphorus.simulator.robust.aggregation.mean import average
from bosphorus.simulator.robust.aggregation.rule import Needs, Outcome, rule
from bosphorus.simulator.robust.arrays import Indices, Matrix, Vector, Vectors

KRUM = Needs(2, 3)


@takes_device_arrays
@rule(
    needs=KRUM,
    flops=pair_flops,
    memory_accesses=passes_per_vector(1),
    constant=krum_constant,
    allows_stand_in=True,
)
def krum(vectors: Vectors, *, f: Annotated[int, Ge(0)]) -> Outcome:
    """Krum: select the vector with the smallest sum of squared distances to its neighbors.

    Each vector is scored by its n - f - 2 nearest other vectors, so f colluding vectors cannot
    support each other alone. Ties go to the vector that is nearer to all others, and then to the
    first.

    Other code can select another vector: ByzFL scores by n - f - 1 neighbors, FLPoison by as many
    unsquared distances, and the bucketing paper by fourth powers.

    Parameters
    ----------
    vectors : array, shape (n, d)
    f : int
        Number of Byzantine vectors to tolerate. Requires n >= 2f + 3.

    Returns
    -------
    array, shape (d,)
        One of the vectors.

    References
    ----------
    .. [1] Blanchard et al., "Machine Learning with Adversaries: Byzantine Tolerant Gradient
       Descent", NeurIPS 2017.

    Checked against
    ---------------
    authors' code
        `LPD-EPFL/AggregaThor`, from the authors' group, which this rule follows. Their later
        `LPD-EPFL/ByzantineMomentum` at 1ef2c84, also run, sums n - f - 1 unsquared distances.

    Examples
    --------
    >>> krum(np.array([[1.0, 0.0], [1.1, 0.0], [0.8, 0.0], [1.4, 0.0], [9.0, -9.0]]), f=1)
    array([1., 0.])
    """
    n = len(vectors)
    distances = squared_distances(vectors)
    scores = krum_scores(distances, n - f - 2)
    best = order_of(scores, distances)[0]
    return Outcome(vectors[best].copy(), selected=np.array([best]))


def krum_scores(distances: Matrix, neighbours: int) -> Vector:
    """Return the Krum score of each vector: the sum of squared distances to its neighbors.

    Parameters
    ----------
    distances : array, shape (n, n)
        Pairwise squared distances.
    neighbours : int
        Number of nearest neighbors in the sum, limited to n - 1.

    Examples
    --------
    >>> krum_scores(np.array([[0.0, 1.0, 9.0], [1.0, 0.0, 4.0], [9.0, 4.0, 0.0]]), 1)
    array([1., 1., 4.])
    """
    others = distances.copy()
    np.fill_diagonal(others, np.inf)  # a vector is not its own neighbor
    nearest = np.sort(others, axis=1)[:, : min(neighbours, len(others) - 1)]
    return np.asarray(nearest.sum(axis=1))


def order_of(scores: Vector, distances: Matrix) -> Indices:
    """Return the indices of the vectors sorted by increasing score.

    Ties go to the vector that is nearer to all others. Exact ties are common: two vectors that are
    each other's only neighbor have the same score. Scores are compared to 24 bits, so that rounding
    does not make the result depend on the order of the vectors.

    Examples
    --------
    >>> line = np.array([[0.0], [1.0], [5.0]])
    >>> order_of(np.array([0.1 + 0.2, 0.3, 16.0]), (line - line.T) ** 2)
    array([1, 0, 2])
    """
    mantissas, exponents = np.frexp(scores)
    return np.lexsort((distances.sum(axis=1), np.ldexp(np.rint(mantissas * 2**24), exponents)))


def krum_order(distances: Matrix, neighbours: int) -> Indices:
    """Return the indices of the vectors sorted by increasing Krum score."""
    return order_of(krum_scores(distances, neighbours), distances)


def _keep_fits(n: int, *, f: int, keep: int | None = None) -> Iterator[str]:
    if keep is not None and keep > n - f:
        yield too_few_vectors(
            f'multi_krum requires keep <= n - f, found n={n}, f={f} and keep={keep}.',
            'Reduce `keep`',
            add_workers=False,
        )


def _multi_krum_constant(n: int, *, f: int, keep: int | None = None) -> float | None:
    """Return the robustness constant of Multi-Krum, or None if *keep* exceeds n - f - 2."""
    return krum_constant(n, f=f) if keep is None or keep <= n - f - 2 else None


@takes_device_arrays
@rule(
    needs=KRUM,
    flops=pair_flops,
    memory_accesses=passes_per_vector(2),
    constant=_multi_krum_constant,
    problems=_keep_fits,
    allows_stand_in=True,
)
def multi_krum(
    vectors: Vectors, *, f: Annotated[int, Ge(0)], keep: Annotated[int, Ge(1)] | None = None
) -> Outcome:
    """Multi-Krum: average the vectors with the lowest Krum scores.

    By default it averages n - f - 2 vectors, where other tools, such as ByzFL, average n - f. Set
    `keep` to n - f to compare with them, or to n / 5 for FLPoison. Their scores differ as for
    `krum`.

    The same group's later code sums n - f - 1 unsquared distances. `papers/distributed_momentum`
    has it as a plug-in. There it is up to 5 points less accurate under ALIE.

    Parameters
    ----------
    vectors : array, shape (n, d)
    f : int
        Number of Byzantine vectors to tolerate. Requires n >= 2f + 3.
    keep : int
        Number of vectors to average, at most n - f; 1 gives Krum. The default is n - f - 2, the
        largest number for which the robustness constant is proved.

    Returns
    -------
    array, shape (d,)

    References
    ----------
    .. [1] Blanchard et al., "Machine Learning with Adversaries: Byzantine Tolerant Gradient
       Descent", NeurIPS 2017.

    Checked against
    ---------------
    authors' code
        `LPD-EPFL/AggregaThor`, from the authors' group, which this rule follows. Their later
        `LPD-EPFL/ByzantineMomentum` at 1ef2c84, also run, sums n - f - 1 unsquared distances.

    Examples
    --------
    >>> multi_krum(np.array([[1.0], [2.0], [3.0], [4.0], [99.0]]), f=1)
    array([2.5])
    """
    neighbors = len(vectors) - f - 2
    order = krum_order(squared_distances(vectors), neighbors)
    selected = order[: neighbors if keep is None else keep]
    return Outcome(average(vectors, selected), selected)
