"""Warn if the edge attribute `weight` of an overlay looks like mixing weights, which it is not."""

from __future__ import annotations

from numbers import Real

import networkx as nx
import numpy as np

from bosphorus.simulator.diagnostics.messages import no_effect
from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.training.basics.overlays.neighbors import Neighborhood
from bosphorus.simulator.training.basics.overlays.rounding import SUM_TOLERANCE
from bosphorus.simulator.training.basics.overlays.weights import AnyWeighting


def warn_of_edge_weights(near: Neighborhood, weighting: AnyWeighting, overlay: Choice) -> None:
    """Warn if no peer's edge weights sum to more than 1, and the peers mix with other weights."""
    if near.is_matrix_overlay or weighting not in ('metropolis', 'shares'):
        return
    graph = near.graph
    edges = [edge for edge in graph.edges(data='weight') if edge[0] != edge[1]]
    if not all(isinstance(weight, Real) and float(weight) >= 0 for *_, weight in edges):
        return
    if all(weight == 1 for *_, weight in edges):  # the entries of an adjacency matrix
        return
    stated = nx.to_numpy_array(graph, range(len(graph)))
    # An edge leads from the sender to the receiver, but row i of W belongs to receiver i.
    if stated.sum(axis=0).max() <= 1 + SUM_TOLERANCE:
        transpose = '.T' if graph.is_directed() else ''
    elif stated.sum(axis=1).max() <= 1 + SUM_TOLERANCE:
        transpose = ''
    else:
        return
    difference = stated.T - near.matrix(weighting)
    np.fill_diagonal(difference, 0)
    if np.abs(difference).max() <= SUM_TOLERANCE:
        return
    matrix = 'W + np.diag(1 - W.sum(axis=1))'
    use = f"replace `overlay` with `'protocol': {{'dpsgd': {{'weights': {matrix}}}}}`"
    if overlay.is_custom:
        use = f'return `{matrix}` from {overlay.name}'
    warn(
        no_effect(
            "The `weight` of the overlay's edges has no effect on mixing. To mix with it, "
            f'compute `W = nx.to_numpy_array(graph, sorted(graph)){transpose}` and {use}.',
            'training.overlay.weight',
        )
    )
