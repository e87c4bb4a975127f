"""Check that the mixing weights fit the graph, and warn if they change the objective."""

from __future__ import annotations

from collections.abc import Iterator
from math import ceil
from typing import Any

import networkx as nx
import numpy as np

from bosphorus.simulator.diagnostics.errors import BosphorusError
from bosphorus.simulator.diagnostics.messages import no_effect
from bosphorus.simulator.diagnostics.notices import plural, warn
from bosphorus.simulator.seeds import Seeds
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.training.basics.overlays.edge_weights import warn_of_edge_weights
from bosphorus.simulator.training.basics.overlays.mixing import uses_weights
from bosphorus.simulator.training.basics.overlays.neighbors import (
    Neighborhood,
    first_round,
    neighborhood,
)
from bosphorus.simulator.training.basics.overlays.rounding import SUM_TOLERANCE
from bosphorus.simulator.training.basics.overlays.weights import (
    AnyWeighting,
    Weighting,
    graph_of,
    separated_peers,
)
from bosphorus.simulator.training.basics.run_info import RunInfo
from bosphorus.topologies.mixing import Matrix

CHECKED_PERIODS = 8  # of a directed overlay that is resampled
MATRIX_PERIODS = 32  # checked before the run; cycles of matrices take about 2 log2(n) periods
MAX_PERIODS_TO_CONNECT = 1000


def weights_of(protocol: Choice) -> AnyWeighting:
    """Return the weights with which a protocol's peers mix."""
    if protocol.properties.splits_equally:
        return 'shares'
    if not _takes_weights(protocol):
        return 'metropolis'
    weights: AnyWeighting = protocol.options['weights']
    return weights


def _takes_weights(protocol: Choice) -> bool:
    """Return whether a protocol has the built-in `weights`, and not its own of that name."""
    option = protocol.entry.parameters.get('weights')
    return option is not None and option.annotation == Weighting


def check_weights(
    info: RunInfo,
    near: Neighborhood,
    *,
    protocol: Choice,
    overlay: Choice | None,
    redraw_every: int | None,
    **_: Any,
) -> Iterator[str]:
    """Yield an error if the protocol's weights do not fit *near*, the graph of the first round."""
    weights = weights_of(protocol)
    if near.is_matrix_overlay and overlay is not None:
        yield from _check_matrix_overlay(info, protocol, overlay, redraw_every)
        return
    if near.own_matrix is not None:
        if redraw_every:
            yield 'A matrix in `weights` requires a fixed graph. Remove `redraw_every`.'
        yield from _check_edges(near, near.own_matrix)
        return
    if weights == 'samples' and near.has_one_way_edges:
        yield '`weights: samples` requires an undirected overlay. Use one, or remove `weights`.'
    if not _takes_weights(protocol) or weights == 'samples':
        return
    try:
        near.weights(int(np.argmax(near.in_degrees)), weights)
        if near.graph.is_directed() and not protocol.is_custom:
            for graph in _periods(info, overlay, redraw_every, CHECKED_PERIODS):
                if column := graph.unbalanced_column(weights):
                    yield (
                        f'On a directed overlay, {protocol.name} requires doubly stochastic '
                        f'weights, but those given to peer {column[0]} sum to {column[1]:g}. Use '
                        '`push_sum`, an overlay such as `exponential`, or a matrix in `weights`.'
                    )
                    break
    except BosphorusError as error:
        yield str(error)


def _periods(
    info: RunInfo, overlay: Choice | None, redraw_every: int | None, count: int
) -> Iterator[Neighborhood]:
    """Yield the graphs of the first *count* periods, or the only one of a fixed overlay."""
    for period in range(count if redraw_every else 1):
        yield neighborhood(info, overlay, Seeds(info.seed), period)


def _periods_of_run(
    info: RunInfo, overlay: Choice | None, redraw_every: int | None
) -> Iterator[Neighborhood]:
    """Like `_periods`, but stop with the run, because an overlay may have no later period."""
    return _periods(info, overlay, redraw_every, _count_early_periods(info, redraw_every))


def _count_early_periods(info: RunInfo, redraw_every: int | None) -> int:
    return min(ceil((info.rounds or MATRIX_PERIODS) / (redraw_every or 1)), MATRIX_PERIODS)


def _check_matrix_overlay(
    info: RunInfo, protocol: Choice, overlay: Choice, redraw_every: int | None
) -> Iterator[str]:
    """Yield an error if the protocol cannot mix with the matrices that the overlay returns."""
    start = f'The overlay {overlay.name} returns a mixing matrix'
    has_option = protocol.is_custom or 'weights' in protocol.options
    if protocol.properties.splits_equally or not has_option:
        yield (
            f'{start}, but {protocol.name} has its own weights. Use a protocol such as `dpsgd`, or '
            'return a graph.'
        )
        return
    if weights_of(protocol) != 'metropolis':
        yield f"{start}, so the protocol's `weights` would have no effect. Remove `weights`."
        return
    try:
        graphs = [*_periods_of_run(info, overlay, redraw_every)]
    except BosphorusError as error:
        yield f'overlay {error}'
        return
    if not protocol.properties.directed and any(near.graph.is_directed() for near in graphs):
        yield (
            f'{start} with one-way edges, but {protocol.name} requires bidirectional links. Make '
            'the matrix symmetric, or use another protocol.'
        )
    elif not redraw_every and (pair := separated_peers(graphs[0].matrix('metropolis'))):
        yield (
            f'{start} in which the models of peers {pair[0]} and {pair[1]} do not both reach each '
            'other. If it changes with the period, set `redraw_every: 1`.'
        )


def _warn_of_matrices(info: RunInfo, overlay: Choice | None, redraw_every: int | None) -> None:
    """Warn if the matrices of an overlay favor some peers, or never connect them."""
    for near in _periods_of_run(info, overlay, redraw_every):
        if _warn_if_unbalanced(near):
            break
    if not redraw_every or not info.rounds:
        return
    count = min(ceil(info.rounds / redraw_every), MAX_PERIODS_TO_CONNECT)
    edges = np.zeros((info.workers, info.workers))
    for near in _periods(info, overlay, redraw_every, count):
        edges += near.matrix('metropolis')
        if not separated_peers(edges):
            return
    _warn_if_separated(edges, count)


def _warn_if_separated(edges: Matrix, count: int) -> None:
    """Warn if *edges*, the sum of the matrices of *count* periods, do not connect all peers."""
    if pair := separated_peers(edges):
        warn(
            f'In the first {plural(count, "period")} of the overlay, the models of peers {pair[0]} '
            f'and {pair[1]} do not both reach each other, so they reach no consensus. Return '
            'matrices that together connect all peers, or run more rounds.',
            kind='assumption_violated',
        )


def _warn_if_unbalanced(near: Neighborhood, weights: AnyWeighting = 'metropolis') -> bool:
    """Warn if the user's mixing matrix is not doubly stochastic, and return whether it did."""
    column = near.unbalanced_column(weights)
    if column:
        warn(
            f'Column {column[0]} of the mixing matrix sums to {column[1]:g}, so gossip converges '
            'to a weighted mean of the peers, which biases the objective. Use a doubly stochastic '
            'matrix, or `push_sum`.',
            kind='biased_objective',
        )
    return bool(column)


def _check_edges(near: Neighborhood, matrix: Matrix) -> Iterator[str]:
    for source, target in graph_of(matrix).to_directed(as_view=True).edges:
        if not (near.complete or near.graph.has_edge(source, target)):
            yield (
                f'weights: W[{target}][{source}] is positive, but the overlay has no edge from '
                f'peer {source} to peer {target}. Remove `overlay`, so that the matrix defines the '
                'graph.'
            )
            return


def warn_of_weights(
    info: RunInfo, *, protocol: Choice, overlay: Choice | None, aggregation: Choice, **options: Any
) -> None:
    """Warn if the user's weights are ignored, favor some peers or prevent consensus."""
    weights = weights_of(protocol)
    follows_degrees = weights in ('metropolis', 'max_degree', 'shares')
    if follows_degrees and overlay is None:
        return
    near = first_round(info, overlay, weights)
    if follows_degrees and not near.is_matrix_overlay:
        if overlay is not None and uses_weights(aggregation):
            warn_of_edge_weights(near, weights, overlay)  # the run checks later periods
        return
    if not uses_weights(aggregation):
        defines_graph = near.is_matrix_overlay or (near.own_matrix is not None and overlay is None)
        if not (defines_graph or info.adversary_at):  # attacks read the weights
            warn(
                no_effect(
                    '`weights` has no effect, because the `aggregation` does not weight the '
                    'neighbors. Remove `weights`.',
                    'training.protocol.weights',
                )
            )
        return
    if near.is_matrix_overlay:
        _warn_of_matrices(info, overlay, options['redraw_every'])
    elif near.own_matrix is not None:
        _warn_if_unbalanced(near)
    takes_full_steps = aggregation.properties.is_linear and not (
        options['compression'] or protocol.options.get(protocol.properties.consensus_step_option)
    )
    is_fixed = weights != 'samples' and not options['redraw_every']
    if takes_full_steps and is_fixed and _is_periodic(near, weights):
        warn(
            'No peer keeps any weight for its own model, and on this graph the models then '
            'circulate without reaching consensus. Give the neighbors smaller `weights`.',
            kind='assumption_violated',
        )


class PeriodCheck:
    """Checks each period of a custom overlay when the run builds it.

    Before the run, their number can be unknown. After it, an overlay that keeps state would return
    other graphs.
    """

    def __init__(self, info: RunInfo, protocol: Choice, mixing: Choice, redraw_every: int):
        self._info = info
        self._protocol = protocol
        self._is_weighted = uses_weights(mixing)
        self._early_periods = _count_early_periods(info, redraw_every)
        self._returns_matrices = False
        self._has_warned = False
        self._edges: Matrix | None = None
        self._count = 0

    def record(self, near: Neighborhood, period: int) -> None:
        """Warn of the first period whose graph does not fit the protocol."""
        if not period:
            self._returns_matrices = near.is_matrix_overlay
        if self._returns_matrices and self._is_weighted and not self._info.rounds:
            matrix = near.matrix('metropolis')
            self._edges = matrix if self._edges is None else self._edges + matrix
            self._count = max(self._count, period + 1)
        self._has_warned = self._has_warned or self._warn_of_graph(near, period)

    def finish(self) -> None:
        """Warn if the matrices of a run without a round limit never connected all peers."""
        if self._edges is not None:
            _warn_if_separated(self._edges, self._count)

    def _warn_of_graph(self, near: Neighborhood, period: int) -> bool:
        protocol = self._protocol
        if near.has_one_way_edges and not protocol.properties.directed:
            warn(
                f'The overlay has one-way edges in period {period}, but {protocol.name} requires '
                'bidirectional links. Return an undirected graph or a symmetric matrix, or use '
                'another protocol.',
                kind='assumption_violated',
            )
            return True
        weights = weights_of(protocol)
        needs_balance = _takes_weights(protocol) and weights != 'samples' and not protocol.is_custom
        may_be_unbalanced = near.is_matrix_overlay or (needs_balance and near.has_one_way_edges)
        if not (self._is_weighted and may_be_unbalanced):
            return False
        if self._returns_matrices and period < self._early_periods:  # warned of before the run
            return bool(near.unbalanced_column(weights))
        return _warn_if_unbalanced(near, weights)


def _is_periodic(near: Neighborhood, weights: AnyWeighting) -> bool:
    if any(sum(near.weights(peer, weights).values()) < 1 - SUM_TOLERANCE for peer in near.graph):
        return False
    return near.connected and not nx.is_aperiodic(nx.DiGraph(graph_of(near.matrix(weights))))
