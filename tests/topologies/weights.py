"""Dense gossip weights, as a reference for those that the peers of a run compute.

Rows are in ascending node order.
"""

import networkx as nx
import numpy as np


def metropolis(graph):
    """Return W_ij = 1 / (1 + max(degree i, degree j)) between neighbors (Xiao et al., 2007)."""
    adjacent = nx.to_numpy_array(graph, sorted(graph), weight=None)
    degree = adjacent.sum(axis=1)
    return with_self_weights(adjacent / (1 + np.maximum(degree[:, None], degree)))


def max_degree(graph):
    """Return W_ij = 1 / (1 + the largest degree) between neighbors (Xiao and Boyd, 2004)."""
    adjacent = nx.to_numpy_array(graph, sorted(graph), weight=None)
    return with_self_weights(adjacent / (1 + adjacent.sum(axis=1).max()))


def with_self_weights(weights):
    return weights + np.diag(1 - weights.sum(axis=1))


MIXINGS = {'metropolis': metropolis, 'max_degree': max_degree}
