"""Read operation graphs from node-link JSON files or from CSV files."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np

from bosphorus.simulator.diagnostics.errors import (
    PlacementError,
    QuantityError,
    did_you_mean,
    resembling,
)
from bosphorus.simulator.diagnostics.notices import plural, preview, warn
from bosphorus.simulator.files import is_missing, is_quantity, read_json, read_table, report_similar
from bosphorus.simulator.files.table import EDGE_COLUMNS
from bosphorus.simulator.placement.graph import OperationGraph
from bosphorus.simulator.units import Bytes, FlopCount, InputFile, parse_quantity

SIZES = {'flops': FlopCount, 'parameters': Bytes, 'output': Bytes}
TEXT_KEYS = ('kind', 'group', 'type')
LAYOUT_KEYS = ('x', 'y', 'key', 'label', 'name')  # written by graph drawing tools
TRACE_KEYS = {'dataDeps', 'ctrlDeps', 'durationMicros', 'data_deps', 'ctrl_deps', 'duration_micros'}


class _Row(NamedTuple):
    """An operation or edge read from a file, with its location in that file."""

    location: str
    values: Mapping[str, Any]


def json(rng: np.random.Generator | None = None, *, path: InputFile) -> OperationGraph:
    r"""Read an operation graph from a node-link JSON file, as written by networkx.

    Each of the ``nodes`` has an ``id``. It may have ``flops``, ``parameters`` and ``output``: a
    number in flop or bytes, or a string with a unit such as '3 Gflop' or '10 MB' (default 0). It
    may also have ``kind`` (the device kind it needs), ``group`` (a group stays on one device) and
    ``type`` (what it computes). Each of the ``edges`` (or ``links``) has a ``source`` and a
    ``target``, which needs the source's output.

    Parameters
    ----------
    path : str
        Path of the JSON file.

    Raises
    ------
    PlacementError
        If the file or the graph is invalid. The message names the file and the operation.

    Examples
    --------
    >>> from pathlib import Path
    >>> from tempfile import TemporaryDirectory
    >>> with TemporaryDirectory() as folder:
    ...     file = Path(folder) / 'two.json'
    ...     _ = file.write_text(
    ...         '{"nodes": [{"id": "a", "flops": "3 Gflop"}, {"id": "b"}],'
    ...         '"edges": [{"source": "a", "target": "b"}]}'
    ...     )
    ...     graph = json(path=str(file))
    >>> graph.names, graph.flops.tolist(), graph.order.tolist()
    (('a', 'b'), [3000000000.0, 0.0], [0, 1])
    """
    content = read_json(path, PlacementError)
    if not isinstance(content, dict) or not isinstance(content.get('nodes'), list):
        raise PlacementError(
            f'{path}: Expected a JSON object with a `nodes` list and an `edges` list.'
        )
    links = content.get('edges', content.get('links', []))
    if not isinstance(links, list):
        raise PlacementError(f'{path}: `edges` must be a list, found {links!r:.40}.')
    if any(isinstance(node, dict) and TRACE_KEYS & node.keys() for node in content['nodes']):
        raise PlacementError(
            f'{path}: This file is an execution trace, not an operation graph. Use `training: '
            '{execution_trace: ...}` to execute it.'
        )
    nodes = [
        _Row(f'{path}: node {k}', _object(path, 'node', k, n))
        for k, n in enumerate(content['nodes'])
    ]
    edges = [
        _Row(f'{path}: edge {k}', _object(path, 'edge', k, edge)) for k, edge in enumerate(links)
    ]
    _warn_about_operations(path, nodes)
    return _graph(path, nodes, edges)


def csv(
    rng: np.random.Generator | None = None, *, operations: InputFile, edges: InputFile
) -> OperationGraph:
    r"""Read an operation graph from two CSV files: an operation list and an edge list.

    The operations file has the column ``id`` and optionally ``flops``, ``parameters``, ``output``,
    ``kind``, ``group`` and ``type``, as in the JSON format. The edges file has the columns
    ``source`` and ``target``.

    Parameters
    ----------
    operations : str
        Path of the operations file.
    edges : str
        Path of the edges file.

    Raises
    ------
    PlacementError
        If a file or the graph is invalid. The message names the file, line and operation.

    Examples
    --------
    >>> from pathlib import Path
    >>> from tempfile import TemporaryDirectory
    >>> with TemporaryDirectory() as folder:
    ...     one, other = (Path(folder) / name for name in ('operations.csv', 'edges.csv'))
    ...     _ = one.write_text('id,flops,output\na,3 Gflop,10 MB\nb,1e9,0\n')
    ...     _ = other.write_text('source,target\na,b\n')
    ...     graph = csv(operations=str(one), edges=str(other))
    >>> graph.outputs.tolist(), graph.before.tolist(), graph.after.tolist()
    ([10000000.0, 0.0], [0], [1])
    """
    nodes = _table_rows(operations, {'id': ()}, (*SIZES, *TEXT_KEYS))
    _warn_about_operations(operations, nodes)
    return _graph(edges, nodes, _table_rows(edges, EDGE_COLUMNS))


def _object(path: str, what: str, number: int, value: Any) -> Mapping[str, Any]:
    if not isinstance(value, dict):
        raise PlacementError(
            f'{path}: Expected a JSON object for {what} {number}, found {value!r:.40}.'
        )
    return value


def _table_rows(
    path: str, required: Mapping[str, Sequence[str]], optional: Sequence[str] = ()
) -> list[_Row]:
    """Read the rows of a CSV file, and warn about unknown columns."""
    known = [*required, *optional]
    aliases = [alias for names in required.values() for alias in names]
    table = read_table(path, PlacementError, expected=known + aliases, prefer_point=True)
    if optional and not table.header_line:
        raise PlacementError(
            f'{path}: The file has no header. Add a first line with the column names '
            f'({", ".join(known)}).'
        )
    records = table.records(required, optional)
    unknown = [name for name in (records[0] if records else ()) if name not in known]
    if unknown:
        warn(f'{table.name}: Ignored the unknown columns {preview(unknown)}.', kind='skipped_input')
    # without any cost column, an unknown quantity such as `seconds` is probably meant as the cost
    has_costs = not optional or any(table.find(name) is not None for name in SIZES)
    ignored = {name for name in unknown if has_costs and not resembling(name, known)}
    return [
        _Row(
            f'{path}:{line}',
            {
                name: table.plain(cell) if name in SIZES else cell
                for name, cell in record.items()
                if name not in ignored
            },
        )
        for record, line in zip(records, table.lines, strict=True)
    ]


def _warn_about_operations(path: str, nodes: Sequence[_Row]) -> None:
    """Warn about missing costs and about operation names that look like misspellings."""
    file = Path(path).name
    for quantity in SIZES:
        names = [
            str(row.values.get('id')) for row in nodes if is_missing(row.values.get(quantity, 0))
        ]
        if names:
            warn(
                f'{file}: `{quantity}` is missing for {plural(len(names), "operation")} '
                f'({preview(names)}). Using 0 instead.',
                kind='missing_values',
            )
    report_similar(f'{file}: Some operation names', (str(row.values.get('id')) for row in nodes))


def _graph(path: str, nodes: list[_Row], edges: list[_Row]) -> OperationGraph:
    number: dict[str, int] = {}
    for row in nodes:
        _check_keys(row, ('id', *SIZES, *TEXT_KEYS), 'operation')
        name = str(row.values['id'])
        if name in number:
            raise PlacementError(
                f'{row.location}: Duplicate operation {name!r}. Operation ids must be unique.'
            )
        number[name] = len(number)
    ends = [_ends(row, number) for row in edges]
    before, after = np.array(ends, np.int64).reshape(-1, 2).T
    flops, parameters, outputs = (
        np.array([_size(row, quantity) for row in nodes]) for quantity in SIZES
    )
    kinds, groups, types = (
        tuple(str(row.values.get(word) or '') for row in nodes) for word in TEXT_KEYS
    )
    try:
        graph = OperationGraph(
            tuple(number), flops, parameters, outputs, before, after, kinds, groups, types
        )
    except PlacementError as error:
        raise PlacementError(f'{path}: {error}') from None
    if nodes and not any(map(np.any, (flops, parameters, outputs))):
        raise PlacementError(
            f'{path}: No operation has a nonzero `flops`, `parameters` or `output`. Specify '
            'at least one of these costs.'
        )
    return graph


def _check_keys(row: _Row, keys: tuple[str, ...], what: str) -> None:
    """Check that a row has all required keys and no misspelled or unsupported ones."""
    for needed in keys[: 1 if what == 'operation' else 2]:
        if row.values.get(needed) in (None, ''):
            raise PlacementError(
                f'{row.location}: The {what} is missing the required key `{needed}`.'
            )
    for key in row.values:
        if key not in keys and (suggestion := resembling(key, keys)):
            raise PlacementError(
                f'{row.location}: The {what} has an unknown key `{key}`{suggestion}'
            )
        if key not in (*keys, *LAYOUT_KEYS) and is_quantity(row.values[key]):
            raise PlacementError(
                f'{row.location}: The {what} has an unsupported key `{key}` with value '
                f'{row.values[key]}. Valid keys: {", ".join(keys)}.'
            )


def _ends(row: _Row, number: Mapping[str, int]) -> tuple[int, int]:
    _check_keys(row, ('source', 'target'), 'edge')
    ends = [str(row.values[end]) for end in ('source', 'target')]
    for end in ends:
        if end not in number:
            raise PlacementError(
                f'{row.location}: The edge {ends[0]} -> {ends[1]} refers to the unknown '
                f'operation {end!r}{did_you_mean(end, number)}'
            )
    return number[ends[0]], number[ends[1]]


def _size(row: _Row, quantity: str) -> float:
    value = row.values.get(quantity)
    if is_missing(value):
        return 0.0
    try:
        size = _number(value, quantity)
    except QuantityError as error:
        text = f'{row.location}: operation {row.values["id"]!r}: {quantity}: {error}'
        raise PlacementError(text) from None
    if not 0 <= size < np.inf:
        raise PlacementError(
            f'{row.location}: operation {row.values["id"]!r}: `{quantity}` must be finite and '
            f'non-negative, found {value}.'
        )
    return size


def _number(value: Any, quantity: str) -> float:
    """Parse a plain number or a string with a unit, such as '10 MB'."""
    if not isinstance(value, bool):
        try:
            return float(value)
        except (TypeError, ValueError):
            pass
    return parse_quantity(value, SIZES[quantity])
