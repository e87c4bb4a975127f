"""Parse graph files into raw nodes, edges and attributes.

`bosphorus.topologies.files` interprets and validates the result.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Hashable, Mapping, Sequence
from functools import partial
from importlib import import_module
from pathlib import Path
from typing import Any
from xml.etree.ElementTree import ParseError

import networkx as nx
from networkx.readwrite.graphml import GraphMLReader

from bosphorus.simulator.diagnostics.errors import TopologyError
from bosphorus.simulator.diagnostics.notices import plural, warn
from bosphorus.simulator.files import check_nesting, read_json, read_text
from bosphorus.simulator.files.names import compose_accents
from bosphorus.simulator.files.text import check_size, open_binary
from bosphorus.simulator.files.xml import read_xml_text
from bosphorus.topologies import graphs
from bosphorus.topologies.edge_lists import read_edges
from bosphorus.topologies.raw import MAX_BYTES, RawEdge, RawGraph

SIMGRID = 'bosphorus.topologies.simgrid'
"""The extension that reads `.xml` files. Like a component, it is loaded by its name."""


def read(path: str, hosts: int | None = None, *, is_overlay: bool = False) -> RawGraph:
    """Read a graph file in the format that its suffix indicates.

    Parameters
    ----------
    path : str
    hosts : int, optional
        Number of hosts that the run uses. Large SimGrid platforms are reduced to these.
    is_overlay : bool
        Whether the edges' attributes are ignored, so that their names and units may be unclear.

    Raises
    ------
    TopologyError
        If the file cannot be read in that format.
    """
    edge_list = partial(_edge_list, is_overlay=is_overlay)
    readers: dict[str, Callable[[str], RawGraph]] = {
        '.graphml': _graphml,
        '.gml': _gml,
        '.json': _json,
        '.csv': edge_list,
        '.xml': lambda platform: import_module(SIMGRID).simgrid(platform, hosts),
        **dict.fromkeys(('.tsv', '.txt', '.edges', '.edgelist'), edge_list),
    }
    reader = readers.get(Path(path).suffix.lower())
    if reader is None:
        raise TopologyError(
            f'{path}: Unsupported file extension {Path(path).suffix!r}. Use one of '
            f'{", ".join(readers)}.'
        )
    check_size(path, TopologyError, MAX_BYTES)
    return reader(path)


def platform_files(path: Path) -> list[Path]:
    """Return the existing files that a SimGrid platform refers to."""
    return [file for file in import_module(SIMGRID).profile_files(path) if file.is_file()]


def from_pairs(pairs: Sequence[Sequence[int | str]]) -> RawGraph:
    """Return the graph that a scenario lists as `edges`."""
    edges = [
        RawEdge(
            compose_accents(str(source)), compose_accents(str(target)), {}, f'graph: edges[{index}]'
        )
        for index, (source, target) in enumerate(pairs)
    ]
    return _from_edges(edges)


def without_self_loops(path: str, raw: RawGraph) -> RawGraph:
    """Drop the edges from a node to itself, with a warning."""
    edges = [edge for edge in raw.edges if edge.source != edge.target]
    if loops := len(raw.edges) - len(edges):
        warn(f'{Path(path).name}: Dropped {plural(loops, "self-loop")}.', kind='skipped_input')
    return raw._replace(edges=edges)


def _from_edges(edges: list[RawEdge]) -> RawGraph:
    names = (name for edge in edges for name in edge[:2])
    return RawGraph({name: {} for name in names}, edges, directed=True, is_edge_list=True)


def _edge_list(path: str, *, is_overlay: bool) -> RawGraph:
    edges, has_header = read_edges(path, is_overlay=is_overlay)
    raw = _from_edges(edges)
    return raw if has_header else without_self_loops(path, raw)


def _graphml(path: str) -> RawGraph:
    text = compose_accents(read_xml_text(path, TopologyError))
    graphs.check_size(path, nodes=text.count('<node '), edges=text.count('<edge '))
    if 'xmlns=' not in text:
        text = text.replace('<graphml', f'<graphml xmlns="{GraphMLReader.NS_GRAPHML}"', 1)
    reader: Any = GraphMLReader(force_multigraph=True)
    try:
        parsed = list(reader(string=text))
        keys, defaults = reader.find_graphml_keys(reader.xml)
    except (ParseError, nx.NetworkXError, ValueError, KeyError, TypeError, AttributeError) as error:
        value = re.search(r"'([^']+)'$", str(error))
        position = text.find(f'>{value[1]}<') if value else -1
        line = f':{1 + text.count(chr(10), 0, position)}' if position >= 0 else ''
        raise TopologyError(f'{path}{line}: The file is not valid GraphML: {error}') from None
    if not parsed:
        raise TopologyError(
            f'{path}: The file is not valid GraphML, because it contains no <graph> element.'
        )
    if len(parsed) > 1:
        warn(
            f'{Path(path).name}: The file contains {len(parsed)} graphs. Only the first is used.',
            kind='skipped_input',
        )
    graph = parsed[0]
    attributes = {
        'node': list(graph.nodes.values()),
        'edge': [data for *_, data in graph.edges(data=True)],
    }
    for key, default in defaults.items():
        for scope, items in attributes.items():
            if keys[key]['for'] in (scope, 'all', None):
                for item in items:
                    item.setdefault(keys[key]['name'], default)
    return _from_networkx(path, graph)


def _gml(path: str) -> RawGraph:
    with open_binary(path, TopologyError) as file:
        check_nesting(path, file, TopologyError)
    text = compose_accents(read_text(path, TopologyError))
    graphs.check_size(path, nodes=text.count('node ['), edges=text.count('edge ['))
    # networkx rejects parallel edges unless the file declares them
    text = re.sub(r'^([ \t]*graph\s*\[)', r'\1 multigraph 1', text, count=1, flags=re.MULTILINE)
    try:
        graph = nx.parse_gml(text, label='id')
    except (
        nx.NetworkXError, ValueError, TypeError, AttributeError, IndexError, RecursionError,
    ) as error:  # fmt: skip
        raise TopologyError(f'{path}: The file is not valid GML: {error!s:.200}') from None
    return _from_networkx(path, graph)._replace(prefers_labels=True)


def _from_networkx(path: str, graph: nx.Graph[Any]) -> RawGraph:
    edges = [
        RawEdge(source, target, data, f'{path}: edge {source}-{target}')
        for source, target, data in graph.edges(data=True)
    ]
    nodes = dict(graph.nodes(data=True))
    return without_self_loops(path, RawGraph(nodes, edges, graph.is_directed()))


def _json(path: str) -> RawGraph:
    data = read_json(path, TopologyError)
    if not isinstance(data, dict):
        raise TopologyError(f'{path}: Expected a JSON object with `nodes` and `links`.')
    nodes = _objects(path, data, 'nodes', ('id',))
    links = _objects(path, data, 'edges' if 'edges' in data else 'links', ('source', 'target'))
    graphs.check_size(path, nodes=len(nodes), edges=len(links))
    names: dict[Hashable, Mapping[str, Any]] = {}
    for number, node in enumerate(nodes):
        if node['id'] in names:
            raise TopologyError(
                f'{path}: nodes[{number}]: Duplicate node id {node["id"]!r}. Ids must be unique.'
            )
        names[node['id']] = {
            key: value for key, value in node.items() if key != 'id' and value is not None
        }
    edges = [_edge(link, f'{path}: link {link["source"]}-{link["target"]}') for link in links]
    for edge in edges:
        for end in (edge.source, edge.target):
            if end not in names:
                raise TopologyError(f'{edge.place}: Unknown node {end!r}.')
    return RawGraph(names, edges, bool(data.get('directed')))


def _objects(
    path: str, data: dict[str, Any], key: str, names: tuple[str, ...]
) -> list[dict[str, Any]]:
    """Return the JSON list under *key*, checking that each item has the fields *names*."""
    items = data.get(key)
    if not isinstance(items, list):
        raise TopologyError(f'{path}: Expected a list under the key `{key}`.')
    for number, item in enumerate(items):
        named = isinstance(item, dict) and all(isinstance(item.get(n), str | int) for n in names)
        if not named or any(not str(item[name]).strip() for name in names):
            wanted = ' and '.join(f'`{name}`' for name in names)
            raise TopologyError(f'{path}: {key}[{number}]: Expected an object with {wanted}.')
        item |= {name: compose_accents(item[name]) for name in names if isinstance(item[name], str)}
    return items


def _edge(record: Mapping[str, Any], place: str) -> RawEdge:
    attributes = {key: record[key] for key in record if key not in ('source', 'target')}
    return RawEdge(record['source'], record['target'], attributes, place)
