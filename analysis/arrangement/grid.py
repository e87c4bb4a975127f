"""Arrange the values of two varied keys as a grid, and describe regions of it in words."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import product, takewhile
from math import isnan
from typing import NamedTuple

from bosphorus.analysis.text import join_items


class Level(NamedTuple):
    """One value of a varied key, as a heading, inside a sentence, and as a number or NaN."""

    label: str
    phrase: str
    value: float


@dataclass(frozen=True)
class Grid:
    """A sweep over two keys. Numeric values are in ascending order.

    `places` maps a row and a column to the index of that combination, if it was run.
    """

    rows: Sequence[Level]
    columns: Sequence[Level]
    places: Mapping[tuple[int, int], int]

    @property
    def labels(self) -> tuple[list[str], list[str]]:
        """The headings of the rows and of the columns."""
        return [level.label for level in self.rows], [level.label for level in self.columns]

    def regions(self, places: Collection[int]) -> list[str]:
        """Describe the given combinations as a few rectangles, the largest first."""
        cells = {cell for cell, place in self.places.items() if place in places}
        return [self._region(rows, columns) for rows, columns in _cover(cells)]

    def _region(self, rows: Sequence[int], columns: Sequence[int]) -> str:
        """Describe a rectangle. A comma keeps `a or b, and c` from meaning `a, or b and c`."""
        sides = _describe(self.rows, rows), _describe(self.columns, columns)
        has_alternatives = len(rows) > 1 and not _is_range(self.rows, rows)
        return (', and ' if has_alternatives else ' and ').join(filter(None, sides))


def build_grid(combinations: Sequence[Sequence[Level]]) -> Grid | None:
    """Return the grid of *combinations*, or None unless they cross exactly two keys."""
    if any(len(levels) != 2 for levels in combinations):
        return None
    rows, columns = (_distinct(levels) for levels in zip(*combinations, strict=True))
    row_labels, column_labels = ([level.label for level in side] for side in (rows, columns))
    places = {
        (row_labels.index(row.label), column_labels.index(column.label)): place
        for place, (row, column) in enumerate(combinations)
    }
    is_crossed = len(places) == len(combinations) > max(len(rows), len(columns))
    return Grid(rows, columns, places) if is_crossed else None


def _distinct(levels: Sequence[Level]) -> list[Level]:
    distinct = [*{level.label: level for level in levels}.values()]
    return sorted(distinct, key=lambda level: level.value) if _is_numeric(distinct) else distinct


def _is_numeric(levels: Sequence[Level]) -> bool:
    return not any(isnan(level.value) for level in levels)


def _cover(cells: set[tuple[int, int]]) -> Iterator[tuple[list[int], list[int]]]:
    """Cover *cells* greedily with rectangles, which may overlap. Yield their rows and columns."""
    transposed = {(column, row) for row, column in cells}
    rectangles = [*_rectangles(cells), *(sides[::-1] for sides in _rectangles(transposed))]
    remaining = set(cells)
    while len(remaining) > 1:
        largest = max(rectangles, key=lambda sides: len(remaining.intersection(product(*sides))))
        remaining.difference_update(product(*largest))
        yield largest
    yield from (([row], [column]) for row, column in remaining)


def _rectangles(cells: set[tuple[int, int]]) -> Iterator[tuple[list[int], list[int]]]:
    """Yield for each row the largest rectangle in *cells* that has all its columns."""
    by_row: dict[int, set[int]] = {}
    for row, column in sorted(cells):
        by_row.setdefault(row, set()).add(column)
    for columns in by_row.values():
        yield [row for row in by_row if by_row[row] >= columns], sorted(columns)


def _is_range(levels: Sequence[Level], indices: Sequence[int]) -> bool:
    return _is_numeric(levels) and indices[-1] - indices[0] + 1 == len(indices) > 2


def _describe(levels: Sequence[Level], indices: Sequence[int]) -> str:
    """Describe some values of a key, as in `batch size 4 to 64`. All of them need no words."""
    if len(indices) == len(levels):
        return ''
    phrases = [levels[index].phrase for index in indices]
    if _is_range(levels, indices):
        return _join_phrases([phrases[0], phrases[-1]], 'to')
    return _join_phrases(phrases, 'or')


def _join_phrases(phrases: Sequence[str], conjunction: str) -> str:
    """Join phrases without repeating the words, other than numbers, that they all begin with.

    Examples
    --------
    >>> _join_phrases(['bandwidth 10 Mb/s', 'bandwidth 10 Gb/s'], 'to')
    'bandwidth 10 Mb/s to 10 Gb/s'
    """
    first, *others = (phrase.split() for phrase in phrases)
    is_shared = (
        len(set(words)) == 1 and not words[0][0].isdigit()
        for words in zip(*(words[:-1] for words in (first, *others)), strict=False)
    )
    shared = sum(takewhile(bool, is_shared))
    return join_items([phrases[0], *(' '.join(words[shared:]) for words in others)], conjunction)
