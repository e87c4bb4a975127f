"""The columns of `compare.reference` that select runs by their variant or their settings."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from difflib import get_close_matches
from typing import Any, Final

from bosphorus.simulator.diagnostics.errors import BosphorusError, DataError
from bosphorus.simulator.diagnostics.notices import preview, warn
from bosphorus.simulator.files.header_units import with_unit
from bosphorus.simulator.files.names import column_key, name_key
from bosphorus.simulator.files.table import Table
from bosphorus.simulator.keys.document import parse
from bosphorus.simulator.keys.spelling import split_key, standard_key
from bosphorus.simulator.scenario.spec import RunSpec

_ANNOTATIONS: Final = ('seed', 'run', 'source', 'note')
_SAVED_INDEX: Final = re.compile(r'|Unnamed: \d+|index')
_ABSENT: Final = object()


def find_selectors(
    table: Table, taken: Collection[int | None], units: Mapping[int, str], specs: Sequence[RunSpec]
) -> list[Selector]:
    """Return a selector per column that is not *taken* and names a setting, and report the others.

    Raises
    ------
    DataError
        If a column's name is ambiguous, or nearly that of a setting.
    """
    skipped = {*taken, *map(table.find, _ANNOTATIONS)}
    variant_column = _variant_column(table, specs)
    keys = {
        column: '' if column == variant_column else _find_key(table, column, specs)
        for column in range(len(table.header))
        if column not in skipped
    }
    varied = dict.fromkeys(key for spec in specs for key in spec.cell)
    lacks_setting = any(standard_key(key) not in keys.values() for key in varied if key != 'seed')
    unknown = [
        table.header[column]
        for column, key in keys.items()
        if key is None and not _is_saved_index(table, column, may_be_setting=lacks_setting)
    ]
    _report_unknown(table, unknown, ['variant', *varied, 'round', *_ANNOTATIONS])
    return [
        Selector(table, column, key, units.get(column), specs)
        for column, key in keys.items()
        if key is not None
    ]


def _variant_column(table: Table, specs: Sequence[RunSpec]) -> int | None:
    """Return the column `variant`, or else an unnamed row index that holds variants."""
    if (column := table.find('variant')) is not None or not _SAVED_INDEX.fullmatch(table.header[0]):
        return column
    variants = {_variant_key(spec.variant) for spec in specs}
    return 0 if any(_variant_key(cells[0]) in variants for cells in table.rows) else None


def _variant_key(name: str) -> str:
    """Normalize a name. Unlike in a heading, a star or a minus sign may mark another variant."""
    return name_key(re.sub(r'_|(?<=\w)-(?=\w)', ' ', name))


def _is_saved_index(table: Table, column: int, *, may_be_setting: bool) -> bool:
    """Return whether a column holds the row numbers that pandas or R has saved."""
    cells = [row[column] for row in table.rows]
    if not _SAVED_INDEX.fullmatch(table.header[column]) or not all(map(str.isdecimal, cells)):
        return False
    return not may_be_setting or {*map(int, cells)} == {*range(len(cells))}


def _report_unknown(table: Table, names: list[str], valid: Sequence[str]) -> None:
    """Reject a misspelled setting, whose rows would be pooled, and warn of the other columns."""
    spellings = {column_key(ending): ending for key in valid for ending in _endings(key)}
    for name in names:
        for guess in get_close_matches(column_key(name), spellings, n=1, cutoff=0.85):
            if abs(len(guess) - len(column_key(name))) < 2 and guess not in _ANNOTATIONS:
                raise DataError(
                    f'{table.path}:{table.header_line}: The column {name!r} is not a setting of '
                    f'any run. Did you mean {spellings[guess]!r}? Otherwise rename or remove it.'
                )
    if names:
        warn(
            f'{table.name}: Ignored the columns {preview(names)}, so rows that differ only there '
            f'count as seeds. Valid columns besides the values: {", ".join(valid)}.',
            kind='skipped_input',
        )


def _find_key(table: Table, column: int, specs: Sequence[RunSpec]) -> str | None:
    """Return the dotted key that the column names, in full or by its last parts, or None."""
    name = table.header[column]
    varied = dict.fromkeys(key for spec in specs for key in spec.cell)
    written = dict.fromkeys(key for spec in specs for key in spec.written)
    for keys in varied, written:  # an override turns a varied key into a written one
        named = {standard_key(k) for k in keys if column in map(table.find, _endings(k))}
        if len(named) == 1:
            return named.pop()
        if named:
            raise DataError(
                f'{table.path}:{table.header_line}: The column {name!r} is ambiguous. Name it '
                f'{" or ".join(sorted(named))}.'
            )
    key = standard_key(name)
    return key if key and any(_setting(spec, key) is not _ABSENT for spec in specs) else None


class Selector:
    """A column that selects runs by the value of a scenario key, or ('') by their variant."""

    def __init__(
        self, table: Table, column: int, key: str, unit: str | None, specs: Sequence[RunSpec]
    ):
        self._table = table
        self._name = table.header[column] if key else 'variant'
        self._key = key
        self._cells = [cells[column] for cells in table.rows]
        self._unit = unit
        self._variants = {spec.variant for spec in specs}
        self._rows: dict[str, set[int]] = {}

    def rows(self, spec: RunSpec) -> set[int]:
        """Return the indices of the rows that select a run. An empty cell selects every run."""
        setting = self.describe(spec)
        if setting not in self._rows:
            texts = {text for text in set(self._cells) if not text or self._selects(text, spec)}
            self._rows[setting] = {row for row, text in enumerate(self._cells) if text in texts}
        return self._rows[setting]

    def describe(self, spec: RunSpec) -> str:
        """Return the column's name and its value in a run."""
        value = _setting(spec, self._key) if self._key else spec.variant
        return f'no {self._name}' if value is _ABSENT else f'{self._name} {value!r}'

    def describe_row(self, row: int) -> str:
        """Return the column's name and its cell in a row, or '' if that is empty."""
        return self._cells[row] and f'{self._name} {self._cells[row][:40]!r}'

    def _variant_named(self, text: str) -> str:
        """Return the only variant that differs from *text* in case or spacing, or else *text*."""
        similar = [name for name in self._variants if _variant_key(name) == _variant_key(text)]
        return similar[0] if len(similar) == 1 else text

    def _selects(self, text: str, spec: RunSpec) -> bool:
        if not self._key:
            return self._variant_named(text) == spec.variant
        if (actual := _setting(spec, self._key)) is _ABSENT:
            return False
        if with_unit(text, self._unit) == actual:
            return True
        with suppress(BosphorusError, ValueError):  # an invalid value is not that of any run
            value = parse(with_unit(self._table.plain(text), self._unit), placed=False).plain()
            if _is_part_of(value, actual):
                return True
            # Validation resolves aliases and units, such as 1000 Mb/s for 1 Gb/s.
            return spec.with_values({tuple(split_key(self._key)): value}).resolved == spec.resolved
        return False


def _endings(key: str) -> list[str]:
    parts = split_key(key)
    return ['.'.join(parts[start:]) for start in range(len(parts))]


def _setting(spec: RunSpec, key: str) -> Any:
    """Return the value of a standard key in a run, as written if the key is varied."""
    for varied, written in spec.vary.items():
        if standard_key(varied) == key:
            return written
    value: Any = spec.resolved
    for part in split_key(spec.standard_keys.get(key, key)):
        value = value.get(part, _ABSENT) if isinstance(value, Mapping) else _ABSENT
    return value


def _is_part_of(value: Any, actual: Any) -> bool:
    """Return whether *value* is *actual*, possibly without some of a component's options."""
    if not isinstance(actual, Mapping):
        return bool(value == actual)
    if isinstance(value, Mapping):
        return all(_is_part_of(inner, actual.get(key, _ABSENT)) for key, inner in value.items())
    return list(actual) == [value]
