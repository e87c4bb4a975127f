"""Parse device selectors (``3``, ``0..7``, ``*``) and link selectors (``0-16``, ``0>16``)."""

from __future__ import annotations

import re
from typing import Annotated, TypeAlias

import numpy as np
from annotated_types import MinLen
from numpy.typing import NDArray

from bosphorus.simulator.cluster.networking.network import Network
from bosphorus.simulator.diagnostics.errors import ScenarioError

Names: TypeAlias = str | int | Annotated[list[str | int], MinLen(1)]

_NODES = re.compile(r'(\d+)(?:\.\.(\d+))?|(\*)')


def nodes_named(name: str, nodes: int, what: str = 'node') -> NDArray[np.int64]:
    """Return the nodes that a selector such as ``3``, ``0..7`` or ``*`` refers to.

    Raises
    ------
    ScenarioError
        If the selector is invalid or outside 0..nodes-1.

    Examples
    --------
    >>> nodes_named('1..3', 8).tolist(), nodes_named('*', 2).tolist()
    ([1, 2, 3], [0, 1])
    """
    match = _NODES.fullmatch(name.strip())
    if match is None:
        raise ScenarioError(
            f'{name!r} is not a valid {what} selector. Use a number (3), a range (0..7) or "*" '
            'for all.'
        )
    if match[3]:
        return np.arange(nodes)
    first, last = int(match[1]), int(match[2] or match[1])
    if first > last:
        raise ScenarioError(f'The {what} range {name!r} is empty. Use {last}..{first} instead.')
    if last >= nodes:
        problem = f'Unknown {what} {name!r}'
        if first < last:
            problem = f'The {what} range {name!r} is out of bounds'
        raise ScenarioError(f'{problem}. Valid {what} numbers are 0..{nodes - 1}.')
    return np.arange(first, last + 1)


def links_named(name: str, network: Network) -> NDArray[np.int64]:
    """Return the links that a selector such as ``a-b`` or ``a>b`` refers to.

    ``a-b`` selects both directions, and ``a>b`` only the direction from a to b.

    Raises
    ------
    ScenarioError
        If no edge joins the two ends.

    Examples
    --------
    >>> import networkx as nx
    >>> pair = Network.of(nx.path_graph(2), hosts=2, bandwidth=1.0, latency=0.0)
    >>> links_named('0-1', pair).tolist(), links_named('1>0', pair).tolist()
    ([0, 1], [1])
    """
    ends = re.split(r'([->])', name.strip())
    if len(ends) != 3:
        raise ScenarioError(
            f'{name!r} is not a valid link selector. Use a form such as 0-16, 0>16 or 0..7-16.'
        )
    sources, targets = (nodes_named(end, network.nodes) for end in (ends[0], ends[2]))
    source, target = _named_ends(network)
    chosen = np.isin(source, sources) & np.isin(target, targets)
    if ends[1] == '-':
        chosen |= np.isin(source, targets) & np.isin(target, sources)
    if not chosen.any():
        raise ScenarioError(f'Unknown link {name!r}. No edge of the topology connects these nodes.')
    return np.flatnonzero(chosen)


def _named_ends(network: Network) -> tuple[NDArray[np.int64], NDArray[np.int64]]:
    """Return the ends by which selectors refer to each link, whatever the transport is."""
    source, target = network.source.copy(), network.target.copy()
    for edge, data in network.attributes.items():
        if 'named_end' in data:
            target[2 * edge] = source[2 * edge + 1] = data['named_end']
    return source, target


def resolve_nodes(names: Names, nodes: int, what: str) -> list[int]:
    """Resolve node selectors such as ``0..7`` to a sorted list of nodes."""
    selectors = names if isinstance(names, list) else [names]
    return sorted({int(k) for name in selectors for k in nodes_named(str(name), nodes, what)})
