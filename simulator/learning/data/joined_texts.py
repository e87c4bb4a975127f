"""Join the files of a CSV dataset whose input columns are texts for a tokenizer."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from typing import Any

import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.files import Table
from bosphorus.simulator.files.numbers import is_number
from bosphorus.simulator.learning.data.columns import Column, parse_column
from bosphorus.simulator.learning.data.dataset import Columns
from bosphorus.simulator.learning.data.joined_tables import JoinedTables
from bosphorus.simulator.learning.data.saved_index import ID_NAME, is_saved_index
from bosphorus.simulator.learning.data.text_rows import TextRows, looks_categorical


class _Texts(Column):
    """A column of texts, as opposed to labels, whose spellings the files must agree on."""


class JoinedTexts(JoinedTables):
    """Tables in which every input column is a text, and is kept as it is written.

    With *has_responses*, the target is a text too, and the inputs are the parts of its prompt.
    """

    def __init__(
        self, train: Sequence[Table], test: Sequence[Table], *, is_list: bool, has_responses: bool
    ):
        super().__init__(train, test, is_list=is_list)
        self._has_responses = has_responses

    def text_rows(
        self, texts: Sequence[Column], target: Column, rows: NDArray[np.intp]
    ) -> TextRows:
        """Return the *rows* of the result of `used_columns`. A target alone is the only text."""
        inputs = {column.name: _values(column.select(rows)) for column in texts or [target]}
        targets = _values(target.select(rows)) if texts else None
        # As arrays, texts would take four bytes per character of the longest one in every row.
        hidden = {*inputs, target.name} if self._has_responses else {*inputs}

        def metadata(kept: NDArray[np.intp]) -> Columns:
            return self.metadata(rows[kept], hidden)

        first_test_row = int(np.searchsorted(rows, self.first_test_row))
        return TextRows(
            self.name, inputs, targets, first_test_row, lambda row: self.locate(rows[row]), metadata
        )

    def _parse_columns(
        self, table: Table, target: int, dropped: set[int], categorical: set[int]
    ) -> list[Column]:
        texts = []
        for index, name in enumerate(table.header):
            if index == target or index in dropped:
                continue
            column = _text_column(table, index)
            if index in categorical:
                texts.append(column)
            elif not name and column.gaps.all():
                continue  # a spacer column
            elif not is_saved_index(table.header, index, partial(_index_values, table, index)):
                _reject_numbers(table, column)
                texts.append(column)
        if not self._has_responses:
            _warn_of_categories(table, texts, categorical)
        elif texts:  # a prompt may lack some of its parts
            is_empty = np.logical_and.reduce([column.gaps for column in texts])
            texts = [column._replace(gaps=is_empty) for column in texts]
        if not (texts or self._has_responses):
            _reject_lone_labels(table, target)
        if self._has_responses or not texts:
            return [*texts, _text_column(table, target)]
        return [*texts, parse_column(table, target, categorical=target in categorical)]

    def _may_be_id(self, column: Column) -> bool:
        return bool(ID_NAME.search(column.name))  # distinct values are normal for texts

    def _join(self, parts: Sequence[Column]) -> Column:
        import pyarrow as pa

        if not isinstance(parts[0], _Texts):
            return super()._join(parts)
        return parts[0]._replace(
            gaps=np.concatenate([part.gaps for part in parts]),
            cells=pa.concat_arrays([part.cells for part in parts]),
        )


def _text_column(table: Table, index: int) -> Column:
    """Return a column of texts. Only an empty cell is missing, because "NA" or "?" is a text."""
    import pyarrow as pa

    texts = table.unstripped_cells(index)
    gaps = np.array([not text.strip() for text in texts])
    name = table.header[index] or f'column {index + 1}'
    return _Texts(name, index, gaps, cells=pa.array(texts, pa.large_string()))


def _values(column: Column) -> list[Any]:
    if column.numbers is None:
        return list(column.cells.to_pylist())
    return [int(value) if value.is_integer() else value for value in column.numbers.tolist()]


def _index_values(table: Table, index: int) -> NDArray[Any]:
    return parse_column(table, index, categorical=False).values()


def _first_number(table: Table, index: int) -> str | None:
    """Return a cell of a column in which most cells are numbers, and None for any other column."""
    cells = [*filter(None, table.cells(index)[:1000].to_pylist())]
    numbers: list[str] = [cell for cell in cells if is_number(cell, table.decimal)]
    return numbers[0] if 2 * len(numbers) > len(cells) else None


def _reject_numbers(table: Table, column: Column) -> None:
    if number := _first_number(table, column.position):
        raise DataError(
            f'{table.path}: A tokenizer reads only texts, but column {column.name!r} holds '
            f'numbers, such as {number!r:.40}. Add it to `drop`, or to `categories` to read it '
            'as text.'
        )


def _reject_lone_labels(table: Table, target: int) -> None:
    """Reject a target of numbers without inputs, which would train a language model on them."""
    if number := _first_number(table, target):
        raise DataError(
            f'{table.path}: Expected a column of text, but only the target remains, which holds '
            f'numbers such as {number!r:.40}. Check `drop` and `separator`.'
        )


def _warn_of_categories(table: Table, texts: Sequence[Column], confirmed: set[int]) -> None:
    """Warn if one text of a pair may be a site or the name of the label."""
    if len(texts) != 2:
        return
    repeating = [column for column in texts if looks_categorical(column.cells.to_pylist())]
    if len(repeating) == 1 and repeating[0].position not in confirmed:
        warn(
            f'{table.name}: Column {repeating[0].name!r} has few distinct values, but is read as a '
            'text of a sentence pair. Add it to `drop`, or to `categories` to keep it.',
            kind='assumed_format',
        )
