"""Recognize the row index that pandas or R has saved, and the columns that may be ids."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from typing import Any

import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.diagnostics.notices import preview

ID_NAME = re.compile(r'(?i:^(index|idx|row|level_0|unnamed.*)$|(^|[\W_])(uu)?id$)|[a-z](Id|ID)$')

_MIN_ID_ROWS = 10  # fewer values are often sorted or distinct by chance
_ARROW_INDEX = re.compile(r'__index_level_\d+__')
_UNNAMED = re.compile(r'(Unnamed: \d+(\.\d+)*)?')  # pandas gives an empty header this name


def is_saved_index(names: Sequence[str], position: int, read: Callable[[], NDArray[Any]]) -> bool:
    """Return whether the column at *position* is a row index. *read* returns its values.

    An index may be shuffled. Concatenation also repeats its values, which is accepted only in the
    leading columns.

    Examples
    --------
    >>> import numpy as np
    >>> [is_saved_index(['', 'a', ''], k, lambda: np.array([2, 0, 2])) for k in range(3)]
    [True, False, False]
    """
    if not _UNNAMED.fullmatch(names[position]):
        return bool(_ARROW_INDEX.fullmatch(names[position]))
    values = read()
    is_unique = len(set(values.tolist())) == len(values)
    was_first = names[position] == 'Unnamed: 0' or all(map(_UNNAMED.fullmatch, names[:position]))
    if values.dtype.kind not in 'iuf':
        has_levels = all(map(_UNNAMED.fullmatch, names[:2]))
        return was_first and (has_levels or is_unique)
    return not (values % 1).any() and (was_first or is_unique)


def declared_indexes(files: Iterable[Path]) -> list[str]:
    """Return the columns that pandas has marked as the index in the first Parquet file."""
    import pyarrow.parquet as pq

    file = next((file for file in files if file.suffix == '.parquet' and file.is_file()), None)
    metadata = pq.read_schema(file).pandas_metadata if file else None
    # A range is described by a mapping, and has no column.
    return [name for name in (metadata or {}).get('index_columns', ()) if isinstance(name, str)]


def may_be_id(name: str, values: NDArray[Any]) -> bool:
    """Return whether a column's name or values suggest an id. Only the user knows if it is one.

    Examples
    --------
    >>> import numpy as np
    >>> may_be_id('user_id', np.array([7, 7])), may_be_id('x', np.arange(20))
    (True, True)
    >>> may_be_id('year', np.arange(20) // 5)
    False
    >>> may_be_id('x', -np.arange(20)), may_be_id('x', np.r_[0:9, np.nan, 9:20])
    (True, True)
    """
    if ID_NAME.search(name):
        return True
    if values.ndim != 1 or len(values) < _MIN_ID_ROWS:
        return False
    if values.dtype.kind not in 'iuf':
        cells = values[:1000].tolist()
        is_text = 2 * sum(' ' in str(cell) for cell in cells) > len(cells)  # it needs a tokenizer
        return not is_text and len({*cells}) == len(cells)
    values = values[np.isfinite(values)]  # an id may be missing
    # Testing the first hundred is only faster.
    if len(values) < _MIN_ID_ROWS or (values[:100] % 1).any() or (values % 1).any():
        return False
    steps = np.diff(values.astype(float))
    is_sorted = (steps >= 0).all() or (steps <= 0).all()
    return bool(is_sorted and 2 * np.count_nonzero(steps) > len(values))


def describe_ids(names: list[str]) -> str:
    """Return the sentence that says why these columns need the user's decision."""
    return f'Some columns may be ids ({preview(names)}), and an id can reveal the target.'
