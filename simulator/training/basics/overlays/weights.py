"""The `weights` option of gossip protocols, and the user's own mixing matrix."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Annotated, Any, Literal, get_args

import networkx as nx
import numpy as np
from annotated_types import Gt, Le
from pydantic import BeforeValidator

from bosphorus.simulator.diagnostics.errors import TopologyError
from bosphorus.simulator.diagnostics.notices import plural
from bosphorus.simulator.signatures.options import Options
from bosphorus.simulator.training.basics.overlays.matrix_files import (
    LabeledRows,
    order_like_peers,
    read_matrix,
)
from bosphorus.simulator.training.basics.overlays.rounding import invalid_rows, rescale
from bosphorus.simulator.units import InputFile
from bosphorus.topologies.mixing import Matrix


class MatrixPath(Options):
    """The location of a mixing matrix."""

    path: InputFile
    """A table with one row per peer and optional labels, or an array that `numpy.save` wrote."""


class MatrixFile(Options):
    """A mixing matrix in a file."""

    file: MatrixPath
    """The `path` of the file."""


Rule = Literal['metropolis', 'max_degree', 'samples']


def _check_form(value: object) -> object:
    """Replace the errors of all alternatives by one that names the valid forms."""
    is_weight = isinstance(value, int | float) and value is not True and 0 < value <= 1
    if is_weight or isinstance(value, list | dict | MatrixFile) or value in get_args(Rule):
        return value
    raise ValueError(
        f'Expected {", ".join(get_args(Rule))}, a number above 0 and at most 1, a matrix as nested '
        f'lists, or `{{file: {{path: ...}}}}`, found {value!r:.40}.'
    )


Weighting = Annotated[
    Rule | Annotated[float, Gt(0), Le(1)] | list[list[float]] | MatrixFile,
    BeforeValidator(_check_form),
]
AnyWeighting = Weighting | Literal['shares']
"""With 'shares', each sender splits its vector equally among its receivers and itself."""


def load_matrix(weights: AnyWeighting, peers: int, *namings: Sequence[str]) -> Matrix | None:
    """Return the mixing matrix that *weights* specifies, or None if it is a name or a number.

    Each of *namings* lists a name per peer. A matrix with those labels is put in that order.

    Raises
    ------
    TopologyError
        If the matrix is not row-stochastic, or does not connect exactly *peers* peers.
    """
    if isinstance(weights, MatrixFile):
        source = weights.file.path
        labeled = read_matrix(source)
    elif isinstance(weights, list):
        source = 'weights'
        labeled = LabeledRows(weights)
    else:
        return None
    matrix = as_mixing_matrix(source, order_like_peers(source, labeled, *namings), peers)
    if pair := separated_peers(matrix):
        raise TopologyError(
            f'{source}: The graph of the mixing matrix is not connected: the models of peers '
            f'{pair[0]} and {pair[1]} do not both reach each other. Add positive weights between '
            'them.'
        )
    return matrix


def as_mixing_matrix(source: str, rows: Any, peers: int) -> Matrix:
    """Return *rows* as an array, or raise a `TopologyError` unless they are row-stochastic."""
    if problem := _shape_problem(rows, peers) or _value_problem(np.array(rows, float)):
        raise TopologyError(f'{source}: {problem}')
    return rescale(np.array(rows, float))


def separated_peers(matrix: Matrix) -> tuple[int, int] | None:
    """Return two peers whose models do not both reach each other, or None if there are none."""
    groups = sorted(map(min, nx.strongly_connected_components(nx.DiGraph(graph_of(matrix)))))
    return (groups[0], groups[1]) if len(groups) > 1 else None


def graph_of(matrix: Matrix) -> nx.Graph[int]:
    """Return the graph in which j sends to i if W[i][j] > 0. It is undirected if possible.

    Examples
    --------
    >>> list(graph_of(np.array([[0.5, 0.5], [0.0, 1.0]])).edges)
    [(1, 0)]
    """
    sends = (matrix.T > 0) & ~np.eye(len(matrix), dtype=bool)
    graph: nx.Graph[int] = nx.Graph() if (sends == sends.T).all() else nx.DiGraph()
    graph.add_nodes_from(range(len(matrix)))
    graph.add_edges_from((int(sender), int(peer)) for sender, peer in np.argwhere(sends))
    return graph


def _shape_problem(rows: list[list[float]], peers: int) -> str:
    expected = f'Expected a {peers} x {peers} mixing matrix'
    remedy = 'Give each worker one row and one column.'
    if len(rows) != peers:
        return f'{expected}, found {plural(len(rows), "row")}. {remedy}'
    for peer, row in enumerate(rows):
        if len(row) != peers:
            return f'{expected}, found {plural(len(row), "value")} in row {peer}. {remedy}'
    return ''


def _value_problem(matrix: Matrix) -> str:
    for i, j in np.argwhere(~(matrix >= -1e-7)):  # 1 - sum(others) may round to below 0
        return f'Expected no negative or missing weight, found W[{i}][{j}] = {matrix[i, j]:g}.'
    sums = matrix.sum(axis=1)
    for peer in invalid_rows(matrix):
        is_transposed = not invalid_rows(matrix.T)
        remedy = 'Transpose the matrix.' if is_transposed else 'Divide each row by its sum.'
        return (
            f'Each row must sum to 1, but row {peer} sums to {sums[peer]:g}. W[i][j] is the weight '
            f'that peer i gives to peer j. {remedy}'
        )
    return ''
