"""The default consensus step size, with which nodes move toward each other's compressed models."""

from __future__ import annotations

from math import ceil

import numpy as np

from bosphorus.simulator.compression.compressor import Compressor, contraction

SAFETY = 0.75  # of the measured contraction; all of it stalls `dct` on a bipartite graph
PROBE_VALUES = 2**16
MAX_PROBES = 32


def default_consensus_step(compressor: Compressor, dimension: int) -> float:
    """Return the consensus step size for a compressor, or 1 if it guarantees no contraction.

    The guaranteed delta of a biased compressor can be far too small a step: for `sign` it is
    1 / d. The contraction is therefore measured. The probes are uniform, because repeated
    compression removes the large entries of a difference first.

    Examples
    --------
    >>> from bosphorus.simulator.compression.selection import random_k, top_k
    >>> default_consensus_step(top_k(fraction=0.1), 1000)
    0.2
    >>> default_consensus_step(random_k(fraction=0.1), 1000)
    0.1
    """
    _, guaranteed = contraction(compressor, dimension)
    if guaranteed is None:
        return 1.0
    if compressor.promises.unbiased or guaranteed >= SAFETY:
        return guaranteed
    rng = np.random.default_rng(0)
    probes = min(MAX_PROBES, ceil(PROBE_VALUES / dimension))
    error = np.mean([_relative_error(compressor, dimension, rng) for _ in range(probes)])
    return max(guaranteed, float(f'{SAFETY * (1 - error):.2g}'))


def _relative_error(compressor: Compressor, dimension: int, rng: np.random.Generator) -> float:
    """Return ||x - C(x)||^2 / ||x||^2 for a random vector x with uniform entries."""
    probe = 2 * rng.random(dimension, np.float32) - 1
    packet, _ = compressor.apply(probe, compressor.init(dimension), rng)
    error = np.square(probe - packet.vector).sum(dtype=np.float64)
    return float(error / np.square(probe).sum(dtype=np.float64))
