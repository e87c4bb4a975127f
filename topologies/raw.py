"""Graphs as the file readers return them, before their attributes are interpreted."""

from __future__ import annotations

from collections import Counter
from collections.abc import Hashable, Mapping, Sequence
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.files.names import compose_accents

MAX_BYTES = 200_000_000  # of a file that a reader accepts


class Period(NamedTuple):
    """The seconds between which a contact lasts."""

    start: float
    end: float


class RawEdge(NamedTuple):
    """An edge as written in a file.

    Attributes
    ----------
    source, target : str or int
        Names of its ends.
    attributes : mapping
    place : str
        Its location, for messages.
    period : Period, optional
        When it is up, if it is a contact.
    """

    source: Hashable
    target: Hashable
    attributes: Mapping[str, Any]
    place: str
    period: Period | None = None


class RawProfile(NamedTuple):
    """A time series of one property of a host or link, such as its speed.

    Attributes
    ----------
    quantity : str
        ``speed`` (a factor), ``bandwidth`` (bytes per second) or ``state`` (0 is off).
    nodes : tuple
        The host, or the two ends of the link.
    events : tuple of (float, float)
        Times in seconds, and the value from then on.
    period : float
        Seconds after which the events repeat; 0 if they do not.
    """

    quantity: str
    nodes: tuple[Any, ...]
    events: tuple[tuple[float, float], ...]
    period: float


class RawGraph(NamedTuple):
    """A graph as written in a file.

    Attributes
    ----------
    nodes : dict of name to mapping
        The attributes of each node.
    edges : list of RawEdge
    directed : bool
        Whether an edge may describe one direction only.
    routes : pair of arrays, optional
        Fixed routes: the offset at which each begins, then the end of the last; and the nodes of
        all routes, as positions in `nodes`.
    profiles : sequence of RawProfile
    is_edge_list : bool
        Whether the format leaves it open if an edge that is listed once has a direction.
    prefers_labels : bool
        Whether the labels are the nodes' names, and the ids only positions, as in GML.
    """

    nodes: dict[Hashable, Mapping[str, Any]]
    edges: list[RawEdge]
    directed: bool = False
    routes: tuple[NDArray[np.int64], NDArray[np.int64]] | None = None
    profiles: Sequence[RawProfile] = ()
    is_edge_list: bool = False
    prefers_labels: bool = False

    def labels(self) -> dict[Hashable, str]:
        """Return each node's display name: its label if that is unique, and otherwise its id."""
        labels = {name: str(node.get('label', '')).strip() for name, node in self.nodes.items()}
        labels = {name: compose_accents(label) for name, label in labels.items()}
        counts = Counter(labels.values())
        return {
            name: label if label and counts[label] == 1 else compose_accents(str(name))
            for name, label in labels.items()
        }

    def pairs(self) -> set[tuple[Hashable, Hashable]]:
        """Return the source and target of each edge, without self-loops."""
        return {(edge.source, edge.target) for edge in self.edges if edge.source != edge.target}

    def one_way_pairs(self) -> set[tuple[Hashable, Hashable]]:
        """Return the `pairs` that are not also listed in the opposite direction."""
        pairs = self.pairs()
        return {(source, target) for source, target in pairs if (target, source) not in pairs}
