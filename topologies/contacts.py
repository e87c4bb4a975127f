"""Turn the rows of a contact plan into links, and into the periods in which each is up."""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Hashable, Iterator, Mapping, Sequence
from itertools import pairwise
from typing import Any, NamedTuple

import numpy as np

from bosphorus.simulator.diagnostics.errors import TopologyError
from bosphorus.topologies.attributes import EDGE, quantities
from bosphorus.topologies.graphs import Graph
from bosphorus.topologies.raw import RawEdge

QUANTITIES = ('bandwidth', 'latency')
CONTACT = np.dtype(
    [('source', 'i8'), ('target', 'i8'), *((name, 'f8') for name in ('start', 'end', *QUANTITIES))]
)
"""A period in which one direction of a link is up. A quantity that the file lacks is NaN."""


class _Row(NamedTuple):
    start: float
    end: float
    source: int
    values: dict[str, float]
    place: str


def add_contacts(graph: Graph, edges: Sequence[RawEdge], numbers: Mapping[Hashable, int]) -> None:
    """Add a link for each pair of nodes that has contacts, and store those as ``contacts``.

    A contact is two-way. Where the opposite direction has a row too, each has its own values.
    """
    by_pair = defaultdict[tuple[int, int], list[_Row]](list)
    for edge in edges:
        if edge.period is None:
            continue
        ends = numbers[edge.source], numbers[edge.target]
        values = quantities(edge.place, edge.attributes, EDGE)
        if graph.has_edge(*ends):
            raise TopologyError(
                f'{edge.place}: {edge.source!r} and {edge.target!r} have a contact, but a row '
                'without times makes their link permanent. Remove that row, or give it times.'
            )
        if 'scale' in values:
            raise TopologyError(f'{edge.place}: A contact cannot have a `scale`. Use `bandwidth`.')
        by_pair[min(ends), max(ends)].append(_Row(*edge.period, ends[0], values, edge.place))
    contacts = []
    for (low, high), rows in by_pair.items():
        forth, back = ([*_periods(rows, *ends)] for ends in ((low, high), (high, low)))
        link, reverse = _mean_values(forth), _mean_values(back)
        graph.add_edge(low, high, **link, **({'back': reverse} if reverse != link else {}))
        contacts += forth + back
    if contacts:
        graph.graph['contacts'] = np.sort(np.array(contacts, CONTACT), order='start', kind='stable')


def _periods(rows: Sequence[_Row], source: int, target: int) -> Iterator[tuple[Any, ...]]:
    """Yield the `CONTACT` records of one direction, in order and without overlaps."""
    times = sorted({time for row in rows for time in row[:2]})
    waiting = sorted(rows, key=lambda row: row.start, reverse=True)
    active: list[_Row] = []
    periods: list[_Row] = []
    for start, end in pairwise(times):
        while waiting and waiting[-1].start <= start:
            active.append(waiting.pop())
        active = [row for row in active if row.end > start]
        if not active:
            continue
        row = _only_row([row for row in active if row.source == source] or active)
        if periods and (periods[-1].end, periods[-1].values) == (start, row.values):
            periods[-1] = periods[-1]._replace(end=end)
        else:
            periods.append(row._replace(start=start, end=end))
    for row in (
        periods or rows[:1]
    ):  # contacts of no length still keep the link from being permanent
        yield source, target, *row[:2], *(row.values.get(name, math.nan) for name in QUANTITIES)


def _only_row(simultaneous: Sequence[_Row]) -> _Row:
    first, *others = simultaneous
    for other in others:
        if differences := [n for n in QUANTITIES if other.values.get(n) != first.values.get(n)]:
            raise TopologyError(
                f'{other.place}: The contact overlaps the one in line '
                f'{first.place.rpartition(":")[2]}, which has another `{differences[0]}`. Give '
                'both the same value, or end one where the other starts.'
            )
    return first


def _mean_values(contacts: Sequence[tuple[Any, ...]]) -> dict[str, float]:
    """Return the link's nominal values. If a contact lacks one, the scenario supplies it."""
    _, _, starts, ends, *columns = zip(*contacts, strict=True)
    lengths = [end - start for start, end in zip(starts, ends, strict=True)]
    means = {}
    for name, values in zip(QUANTITIES, columns, strict=True):
        if any(map(math.isnan, values)):
            continue
        if len({*values}) == 1 or math.inf in lengths:
            means[name] = values[-1]
        else:
            means[name] = float(np.average(values, weights=lengths))
    return means
