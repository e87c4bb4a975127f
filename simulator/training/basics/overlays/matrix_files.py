"""Read a mixing matrix from a file, and order its rows and columns by their labels."""

from __future__ import annotations

import io
import re
from collections.abc import Sequence
from fractions import Fraction
from typing import NamedTuple

import numpy as np

from bosphorus.simulator.diagnostics.errors import TopologyError
from bosphorus.simulator.diagnostics.notices import preview, warn
from bosphorus.simulator.files.numbers import is_missing, is_number
from bosphorus.simulator.files.table import MAX_TABLE_BYTES, Table, read_table
from bosphorus.simulator.files.text import check_is_text, check_size, decode_text, read_bytes
from bosphorus.simulator.results.graph_names import display_name
from bosphorus.simulator.units import parse_percentage
from bosphorus.topologies.numbering import parse_numbers

_COMMENT = re.compile(r'("[^"\r\n]*")|# [^\r\n]*')  # as `numpy.savetxt` writes it, outside quotes


class LabeledRows(NamedTuple):
    """The rows of a matrix, and the name of each row and its column, if they have names."""

    rows: list[list[float]]
    names: Sequence[str] = ()


def read_matrix(path: str) -> LabeledRows:
    """Read a table or a NumPy array. Rows and columns labeled 0 to n - 1 are put in that order.

    Raises
    ------
    TopologyError
        If the file does not hold a matrix of numbers.
    """
    check_size(path, TopologyError, MAX_TABLE_BYTES)
    raw = read_bytes(path, TopologyError)
    if raw.startswith(b'\x93NUMPY'):
        return LabeledRows(_array_rows(path, raw))
    check_is_text(path, raw, TopologyError)
    raw = _COMMENT.sub(r'\1', decode_text(path, raw, TopologyError)).encode()
    # Spaces are not detected as the separator if the row of labels is shorter than the others.
    separator = None if re.search(rb'[,;|\t]', raw) else ' '
    table = read_table(
        path,
        TopologyError,
        raw=raw,
        separator=separator,
        header=False,
        optional_corner=True,
        prefer_point=True,
    )
    cells = _with_labels_first(table)
    top, left = _find_labels(cells)
    rows = [
        [_parse_weight(table, cell, index) for cell in cells[index][left:]]
        for index in range(top, len(table))
    ]
    if not (top or left):
        return LabeledRows(rows)
    row_labels = [row[0] for row in cells[top:]] if left else cells[0]
    column_labels = cells[0][left:] if top else row_labels
    return _order_by_labels(path, rows, _normalized(row_labels), _normalized(column_labels))


def _array_rows(path: str, raw: bytes) -> list[list[float]]:
    try:
        array = np.load(io.BytesIO(raw))
    except (ValueError, EOFError, MemoryError) as error:
        raise TopologyError(f'{path}: Expected an array from `numpy.save`: {error}') from None
    if array.ndim != 2 or array.dtype.kind not in 'fiu':
        raise TopologyError(
            f'{path}: Expected a matrix of numbers, found {array.dtype} of shape {array.shape}.'
        )
    return list(array.tolist())


def _with_labels_first(table: Table) -> list[list[str]]:
    """Move the column that repeats the header's labels to the front, and drop unrelated columns."""
    header, *rows = table.rows
    for index, heading in enumerate(header):
        labels = [cells[index] for cells in rows]
        if rows and not is_number(heading) and _are_labels(labels) and set(labels) < set(header):
            kept = [index, *(k for k, name in enumerate(header) if name in labels and k != index)]
            if others := [name for k, name in enumerate(header) if k not in kept]:
                warn(
                    f'{table.name}: Ignored the columns {preview(others)}, which label no row.',
                    kind='skipped_input',
                )
            return [[cells[k] for k in kept] for cells in table.rows]
    return table.rows


def _find_labels(rows: list[list[str]]) -> tuple[int, int]:
    """Return the number of rows and of columns, each 0 or 1, that label a square matrix."""
    first_row, first_column = rows[0], [cells[0] for cells in rows]
    if len(first_column) == len(first_row) + 1:
        return int(_are_labels(first_row)), 0
    if len(first_row) == len(first_column) + 1:
        return 0, int(_are_labels(first_column))
    corner = rows[0][0]
    has_both = len(first_row) == len(rows) > 1 and not re.match(r'[+-]?[.,]?\d', corner)
    has_both = has_both and all(
        _are_labels(cells[1:], may_be_fractions=not is_missing(corner))
        for cells in (first_row, first_column)
    )
    return (1, 1) if has_both else (0, 0)


def _are_labels(cells: list[str], *, may_be_fractions: bool = False) -> bool:
    """Return whether the cells are distinct names or integers, as opposed to weights."""
    has_fraction = any(re.fullmatch(r'0?[.,]\d*[1-9]\d*|\d+/\d+', cell) for cell in cells)
    return all(cells) and len(set(cells)) == len(cells) and (may_be_fractions or not has_fraction)


def _normalized(labels: list[str]) -> list[str]:
    """Return the labels, with the numbers 0 to n - 1 in one spelling."""
    return [*map(str, parse_numbers(labels) or labels)]


def _order_by_labels(
    path: str, rows: list[list[float]], row_labels: list[str], column_labels: list[str]
) -> LabeledRows:
    matrix, positions = np.array(rows), [*map(str, range(len(rows)))]
    if set(row_labels) != set(column_labels):
        if positions not in (row_labels, column_labels):  # pandas numbers an axis without labels
            strays = sorted(set(row_labels) ^ set(column_labels))
            warn(
                f'{display_name(path)}: The columns were taken to be in the order of the rows, '
                f'because {preview(strays)} label only a row or only a column. Give the rows and '
                'the columns the same labels.',
                kind='assumed_format',
            )
        prefers_columns = row_labels == positions or (
            column_labels != positions and parse_numbers(column_labels)
        )
        row_labels = column_labels = column_labels if prefers_columns else row_labels
    numbers = parse_numbers(row_labels)
    names = positions if numbers else row_labels
    ordered = matrix[np.ix_(_positions(names, row_labels), _positions(names, column_labels))]
    loses_symmetry = np.array_equal(matrix, matrix.T) and not np.array_equal(ordered, ordered.T)
    if loses_symmetry and positions in (row_labels, column_labels):
        warn(
            f'{display_name(path)}: The rows and the columns are labeled in different orders. '
            'The labels were used, although the matrix is symmetric only without them. If one axis '
            'has only default numbers, give it the labels of the other.',
            kind='assumed_format',
        )
    return LabeledRows(ordered.tolist(), () if numbers else names)


def _positions(names: Sequence[str], labels: Sequence[str]) -> list[int]:
    by_label = {label: position for position, label in enumerate(labels)}
    return [by_label[name] for name in names]


def order_like_peers(path: str, matrix: LabeledRows, *namings: Sequence[str]) -> list[list[float]]:
    """Return the rows of a square matrix in the order of the first naming that has its names."""
    names = set(matrix.names)
    for peers in namings:
        if names and len(peers) == len(names) and set(peers) == names:
            order = _positions(peers, matrix.names)
            return [[matrix.rows[i][j] for j in order] for i in order]
    for peers in namings:
        if names & set(peers) and not parse_numbers(peers):
            warn(
                f'{display_name(path)}: The labels were ignored, because no peer is named '
                f'{preview(sorted(names - set(peers)))}. Use the names of the peers.',
                kind='skipped_input',
            )
            break
    return matrix.rows


def _parse_weight(table: Table, cell: str, row: int) -> float:
    try:
        if (percentage := parse_percentage(cell.replace(',', '.'))) is not None:
            return percentage
        return float(Fraction(cell) if '/' in cell else table.plain(cell))
    except (ValueError, ArithmeticError):
        raise TopologyError(
            f'{table.path}:{table.lines[row]}: Expected a weight such as 0.25 or 1/4, found '
            f'{cell!r:.40}. Write one row and one column per peer, with distinct labels or none.'
        ) from None
