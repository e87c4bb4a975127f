"""Datasets from delimited tables (CSV, TSV)."""

from __future__ import annotations

import os
from collections.abc import Callable, Sequence
from contextlib import nullcontext
from functools import partial
from hashlib import sha256
from pathlib import Path
from typing import Annotated, Any, Literal, TypeAlias, cast

import numpy as np
from annotated_types import Ge, Le, MinLen
from numpy.typing import NDArray

from bosphorus.simulator.diagnostics.errors import DataError, as_sentence
from bosphorus.simulator.diagnostics.notices import collect_warnings, plural, preview, warn
from bosphorus.simulator.files import Decimal, Table, read_table, report_similar
from bosphorus.simulator.files.numbers import is_number
from bosphorus.simulator.files.patterns import (
    file_sizes,
    is_pattern,
    matching_files,
    naming_total_size,
)
from bosphorus.simulator.files.text import open_binary
from bosphorus.simulator.files.text_table import long_cells, read_text_table
from bosphorus.simulator.host.memory import refuse_above
from bosphorus.simulator.learning.data.columns import Column
from bosphorus.simulator.learning.data.dataset import (
    NO_COLUMNS,
    Dataset,
    Samples,
    dataset,
    held_out,
    with_standardized_targets,
)
from bosphorus.simulator.learning.data.joined_tables import JoinedTables, for_each_file
from bosphorus.simulator.learning.data.joined_texts import JoinedTexts
from bosphorus.simulator.learning.data.pretrained_source import Source
from bosphorus.simulator.learning.data.targets import Kind, read_targets, reject_hidden
from bosphorus.simulator.learning.data.text_rows import TextKind, check_text_options, tokenize_rows
from bosphorus.simulator.learning.data.tokenizer import Tokenizer
from bosphorus.simulator.registry import DataProperties
from bosphorus.simulator.units import FileName

Missing = Literal['refuse', 'drop', 'mean']
_Pattern: TypeAlias = Annotated[str, FileName(takes_pattern=True)]
_Files: TypeAlias = _Pattern | Annotated[list[_Pattern], MinLen(1)]

MAX_CATEGORIES = 100
_BLOCK_ROWS = 2048


def _resolve(*, standardize: bool | None, tokenizer: Source | None, **_: object) -> dict[str, bool]:
    return {'standardize': tokenizer is None if standardize is None else standardize}


@DataProperties(valid=check_text_options, resolve=_resolve, accepts_tokenizer=True)
def csv(
    _rng: np.random.Generator | None = None,
    *,
    path: _Files,
    target: str | int,
    test_path: _Files | None = None,
    kind: TextKind | None = None,
    drop: list[str | int] = [],  # noqa: B006, read only
    categories: list[str | int] = [],  # noqa: B006, read only
    keep_ids: bool = False,
    missing: Missing = 'refuse',
    separator: str | None = None,
    decimal: Decimal | None = None,
    header: bool | None = None,
    standardize: bool | None = None,
    test_split: bool | None = None,
    tokenizer: Source | None = None,
    length: Annotated[int, Ge(2), Le(100_000)] | None = None,
) -> Dataset:
    """Dataset from CSV or TSV files, with text columns one-hot encoded.

    With a `tokenizer`, the input columns are a text, a sentence pair, or the parts of a prompt.

    Parameters
    ----------
    path : str or list of str
        The file, a list of files, or a pattern such as ``sites/*.csv``. Columns are matched by
        name. A list or pattern adds the column ``file`` for the ``column`` partition, unless the
        files have such a column. The added column is never an input.
    target : str or int
        The column to predict: its name, or its position (1 is the first, -1 the last).
    test_path : str or list of str
        The test data, in the same forms as `path`. By default, a fifth of the rows is held out.
    kind : str
        Whether the target holds ``classes`` (in sorted order), ``values``, or the text of a
        ``response``. By default, text and integers are classes.
    drop : list of str or int
        Columns to exclude from the inputs. The ``column`` partition can still use them.
    categories : list of str or int
        Columns to treat as categorical even if they look numeric. In other columns, text or an
        infinite value among numbers is an error.
    keep_ids : bool
        Train on columns that look like ids, such as ``customer_id`` or increasing integers. By
        default they must be in `drop` or `categories`, because an id can reveal the target. Other
        ids pass unnoticed, so read the input columns that `check` lists.
    missing : str
        How to handle cells that are empty, ``?``, ``NA``, ``NaN`` or ``null``: ``refuse`` the
        file, ``drop`` the row, or fill in the column's ``mean`` (in a text column, a separate
        category). A row without a target is never filled in.
    separator : str
        The character between cells. By default it is detected.
    decimal : str
        The decimal separator. By default it is detected. The other mark, or a space, may separate
        thousands.
    header : bool
        Whether the table starts with column names. By default this is detected.
    standardize : bool
        Scale inputs (and regression targets) to mean 0 and standard deviation 1. This is the
        default without a `tokenizer`.
    test_split : bool
        If false, train on all samples, and measure the test scores on the training set.
    tokenizer : mapping, optional
        A pretrained tokenizer, as `{name, revision}` or `{path}`. A `huggingface` model sets it to
        its own.
    length : int
        With a tokenizer, the maximum number of tokens per sample; 128 by default.
    """
    check_text_options(tokenizer=tokenizer, length=length, kind=kind)
    standardize = _resolve(standardize=standardize, tokenizer=tokenizer)['standardize']
    names = [name for name in (target, *drop, *categories) if isinstance(name, str)]
    train_files = _list_files(path)
    files = train_files + _list_files(test_path or [])
    _reject_repeated(files, len(train_files))
    layout: dict[str, Any] = {'separator': separator, 'decimal': decimal, 'expected': names}
    read = partial(_read_numbers if tokenizer is None else _read_texts, header=header, **layout)
    with (
        collect_warnings() as warnings,
        naming_total_size(files, DataError),
        nullcontext() if tokenizer is None else long_cells(),
    ):
        tables = _read_all(files, read)
        splits = tables[: len(train_files)], tables[len(train_files) :]
        is_list = train_files != [path]
        table = (
            JoinedTables(*splits, is_list=is_list)
            if tokenizer is None
            else JoinedTexts(*splits, is_list=is_list, has_responses=kind == 'response')
        )
        if len(tables) > 1:  # each value is a float64 in its joined column and in the matrix
            refuse_above(16 * len(table) * (len(tables[0].header) - len(drop)), 'the columns')
        *features, target_column = table.used_columns(
            target, drop, categories, allow_gaps=missing != 'refuse', keep_ids=keep_ids
        )
        rows = _complete_rows(table, features, target_column, missing)
        if isinstance(table, JoinedTexts) and tokenizer is not None:
            data = tokenize_rows(
                table.text_rows(features, target_column, rows),
                Tokenizer(tokenizer),
                kind=kind,
                length=length,
                test_split=test_split is not False,
            )
            data = with_standardized_targets(data) if standardize else data
        else:
            data = _numeric_dataset(
                table,
                [column.select(rows) for column in (*features, target_column)],
                rows,
                cast('Kind | None', kind),
                standardize=standardize,
                test_split=test_split is not False,
            )
    notes = list(data.notes)
    if with_comma := [part.name for part in tables if part.decimal == ',']:
        where = f' in {preview(with_comma)}' if len(with_comma) < len(tables) else ''
        notes.append(f'The decimal separator is a comma{where}.')
    inputs = tuple(column.name for column in features)
    return data._replace(sha256=_digest(files), notes=(*notes, *warnings), input_columns=inputs)


def _numeric_dataset(
    table: JoinedTables,
    columns: Sequence[Column],
    rows: NDArray[np.intp],
    kind: Kind | None,
    *,
    standardize: bool,
    test_split: bool,
) -> Dataset:
    """Build a dataset from the feature *columns* and the target, which hold the table's *rows*."""
    *features, target_column = columns
    count = int(np.searchsorted(rows, table.first_test_row))
    inputs, encodings = _inputs(table, features, count)
    if target_column.numbers is not None:
        reject_hidden(table.name, *np.split(target_column.numbers, [count]))
    targets, classes = _targets(table, target_column, kind)
    if classes and (is_unseen := ~np.isin(targets[count:], targets[:count])).any():
        row = count + int(is_unseen.argmax())
        alternative = (
            '' if target_column.numbers is None else ' For regression, set `kind: values`.'
        )
        raise DataError(
            f'{table.locate(rows[row])}: The test class {classes[targets[row]]!r} does not occur '
            f'in the training data. Correct the label, or remove the row.{alternative}'
        )
    has_test_rows = table.first_test_row < len(table)
    data = dataset(
        table.name,
        inputs[:count],
        targets[:count],
        Samples(inputs[count:], targets[count:]) if has_test_rows else None,
        table.name,  # the caller hashes the files, so the arrays need no hash
        standardize=standardize,
        test_split=test_split,
    )
    is_test = rows >= table.first_test_row if has_test_rows else held_out(targets) & test_split
    return data._replace(
        classes=classes,
        columns=table.metadata(rows[~is_test]),
        test_columns=table.metadata(rows[is_test]) if test_split else NO_COLUMNS,
        notes=tuple(encodings),
    )


def _list_files(paths: str | list[str]) -> list[str]:
    files = []
    for path in paths if isinstance(paths, list) else [paths]:
        if os.path.isdir(path):  # noqa: PTH112 - does not raise for an invalid name
            raise DataError(
                f'{path}: Expected a file, found a folder. To read the tables in it, use a '
                f'pattern such as `{Path(path).name}/*.csv`.'
            )
        matches = matching_files(path)
        if not matches and is_pattern(path):
            raise DataError(f'{path}: No file matches this pattern. Check the folder and suffix.')
        files += matches or [path]
    return files


def _reject_repeated(files: Sequence[str], training_files: int) -> None:
    """Reject a file that would count twice, or be tested on after it was trained on."""
    positions: dict[str, int] = {}
    for position, file in enumerate(files):
        first = positions.setdefault(os.path.realpath(file), position)
        if first < training_files <= position:
            raise DataError(
                f'{file}: The file is in both `path` and `test_path`, so the model would be '
                'tested on its training data. Change `path` to leave it out.'
            )
        if first != position:
            raise DataError(f'{file}: The file is listed twice. Remove one of the entries.')


def _read_all(files: Sequence[str], read: Callable[[str], Table]) -> list[Table]:
    """Read the files, and stop as soon as the remaining ones exceed the free memory."""
    remaining = np.cumsum(file_sizes(files)[::-1])[::-1]

    def read_file(number: int) -> Table:
        if len(files) > 1:  # a single file is first checked against the limits of a table
            refuse_above(int(remaining[number]), 'the files')
        return read(files[number])

    return for_each_file(files, read_file)


def _read_numbers(path: str, header: bool | None, **layout: Any) -> Table:
    table = read_table(path, DataError, header=header, convert_numbers=True, **layout)
    _check_rows(table, header)
    return table


def _read_texts(path: str, header: bool | None, **layout: Any) -> Table:
    table = read_text_table(path, DataError, header=header, **layout)
    _check_rows(table, header)
    if header is None and table.header_line and _may_be_texts(table, layout['expected']):
        warn(
            f'{table.name}: Line {table.header_line} was read as column names '
            f'({preview(table.header)}). Set `header: false` if it is data, or `header: true`.',
            kind='assumed_format',
        )
    return table


def _may_be_texts(table: Table, names: Sequence[str]) -> bool:
    """Return whether neither an option's *names* nor a column of numbers confirms the header."""
    if any(table.find(name) is not None for name in names):
        return False
    return not any(is_number(column[0].as_py(), table.decimal) for column in table.columns)


def _check_rows(table: Table, header: bool | None) -> None:
    if not len(table):
        raise DataError(
            f'{table.path}: The table contains no data. Expected a header and at least one row.'
        )
    if header is None:
        _warn_about_header(table)


def _digest(files: Sequence[str]) -> str:
    """Return the SHA-256 hash of the concatenated files."""
    digest = sha256()
    for path in files:
        with open_binary(path, DataError) as file:
            while block := file.read(2**18):
                digest.update(block)
    return digest.hexdigest()


def _warn_about_header(table: Table) -> None:
    """Warn if the table has no header, or if its detected header might be a data row."""
    if not table.header_line:
        warn(
            f'{table.name}: No header was detected, so the columns are numbered from 1 to '
            f'{len(table.header)}. Set `header: true` if the first row contains column names.',
            kind='assumed_format',
        )
    elif 2 * sum(map(is_number, table.header)) >= len(table.header):
        warn(
            f'{table.name}: The numbers on line {table.header_line} were read as column '
            'names. Set `header: false` if they are data.',
            kind='assumed_format',
        )


def _complete_rows(
    table: JoinedTables, features: Sequence[Column], target_column: Column, missing: Missing
) -> NDArray[np.intp]:
    """Apply the missing-value policy and return the indices of the rows to keep.

    A warning reports how many rows are dropped or filled in.
    """
    with_gaps = [column for column in (*features, target_column) if column.gaps.any()]
    if not with_gaps:
        return np.arange(len(table))
    incomplete = np.logical_or.reduce([column.gaps for column in with_gaps])
    dropped = incomplete if missing == 'drop' else target_column.gaps
    for part, start in zip(table.tables, table.starts, strict=False):
        own = slice(start, start + len(part))
        if target_column.gaps[own].all():
            raise DataError(
                f'{part.path}: The target column {target_column.name!r} is empty. Set `target` '
                'to another column' + (', or leave out the file.' if len(table.tables) > 1 else '.')
            )
        if dropped[own].all():
            emptiest = with_gaps[np.argmax([column.gaps[own].sum() for column in with_gaps])]
            raise DataError(
                f'{part.path}: Every row has missing values, most often in column '
                f'{emptiest.name!r}. Add that column to `drop`, or set `missing: mean`.'
            )
    for verb, rows in (('dropped', dropped), ('filled in', incomplete & ~dropped)):
        if rows.any():
            causes = [target_column] if missing == 'mean' and rows is dropped else with_gaps
            names = [column.name for column in causes if (column.gaps & rows).any()]
            warn(
                f'{table.name}: {verb.capitalize()} {int(rows.sum()):,} of '
                f'{plural(len(table), "row")} with missing values in {preview(names)}.',
                kind='missing_values',
            )
    return np.flatnonzero(~dropped)


def _inputs(
    table: JoinedTables, features: Sequence[Column], training_rows: int
) -> tuple[NDArray[np.float64], list[str]]:
    """Build the feature matrix, one-hot encoding the categorical columns.

    Also return one message per encoded column for the user. The rows after *training_rows* are
    those of `test_path`, and do not affect the means that fill gaps.
    """
    parts: list[NDArray[Any]] = []
    notes = []
    for column in features:
        if column.numbers is None:
            names, codes = _categories(table, column)
            counts = np.bincount(codes[:training_rows], minlength=len(names))
            if len(unseen := np.flatnonzero(counts == 0)):
                warn(
                    f'{table.name}: Column {column.name!r} has categories that occur only in '
                    f'`test_path` ({preview([names[code] for code in unseen])}), so the model '
                    'cannot learn them. Check their spelling, or add the column to `drop`.',
                    kind='assumption_violated',
                )
            parts += [codes == code for code in range(len(names))]
            if len(names) > 1:
                notes.append(
                    f'Column {column.name!r} is one-hot encoded with {len(names)} categories.'
                )
        elif column.gaps[:training_rows].all():
            raise DataError(f'{table.path}: Column {column.name!r} is empty. Add it to `drop`.')
        elif column.gaps.any():
            mean = np.nanmean(column.numbers[:training_rows])
            parts.append(np.where(column.gaps, mean, column.numbers))
        else:
            parts.append(column.numbers)
    count = len(parts[0])
    try:
        refuse_above(8 * count * len(parts), 'the feature matrix')
    except MemoryError as error:
        raise DataError(
            f'{table.path}: {as_sentence(str(error))} Use fewer rows or columns.'
        ) from None
    inputs = np.empty((count, len(parts)))
    for start in range(0, count, _BLOCK_ROWS):  # transposing block by block stays in the cache
        block = slice(start, start + _BLOCK_ROWS)
        inputs[block] = np.array([part[block] for part in parts], np.float64).T
    return inputs, notes


def _categories(table: JoinedTables, column: Column) -> tuple[list[str], NDArray[np.intp]]:
    names, codes = column.categories()
    if len(names) > MAX_CATEGORIES:
        is_text = 2 * sum(' ' in name for name in names) > len(names)
        cause = ' and looks like an id' if len(names) == len(codes) and not is_text else ''
        remedy = ' To train on its text, set `tokenizer` or use a `huggingface` model.' * is_text
        raise DataError(
            f'{table.path}: Column {column.name!r} has {len(names)} distinct strings{cause}, '
            f'but at most {MAX_CATEGORIES} categories are supported. Add it to `drop`.{remedy}'
        )
    report_similar(f'{table.name}: Some categories in column {column.name!r}', names)
    return names, codes


def _targets(
    table: JoinedTables, column: Column, kind: Kind | None
) -> tuple[NDArray[Any], tuple[str, ...]]:
    source = f'{table.path}: column {column.name!r}'
    if column.numbers is not None:
        [values], classes = read_targets(source, [column.numbers], kind)
        return values, classes
    if kind == 'values':
        raise DataError(
            f'{table.path}: `kind: values` requires a numeric target, but column '
            f'{column.name!r} contains text.'
        )
    names, targets = column.categories()
    _, classes = read_targets(source, [np.array(names)], 'classes')
    report_similar(f'{table.name}: Some labels in column {column.name!r}', classes)
    return targets, classes
