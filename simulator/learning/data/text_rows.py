"""Tokenize rows of texts with a pretrained tokenizer, for the datasets `csv` and `huggingface`."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, Literal, NamedTuple

import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.diagnostics.notices import preview, warn
from bosphorus.simulator.files import report_similar
from bosphorus.simulator.files.names import compose_accents
from bosphorus.simulator.learning.data.dataset import (
    NO_COLUMNS,
    Columns,
    Dataset,
    HeldOut,
    Samples,
    held_out,
)
from bosphorus.simulator.learning.data.default_split import TEST_EVERY
from bosphorus.simulator.learning.data.pretrained_source import Source
from bosphorus.simulator.learning.data.sequences import sequences
from bosphorus.simulator.learning.data.targets import Kind, read_targets, reject_hidden
from bosphorus.simulator.learning.data.tokenizer import Tokenizer, pad_rows
from bosphorus.simulator.learning.task import NONE, Task

TextKind = Literal['classes', 'values', 'response']

DEFAULT_LENGTH = 128
_FEW_CLASSES = 5  # up to here, even a small table may have a row or two per class


class TextRows(NamedTuple):
    """The training rows of a dataset, followed by its test rows if it has any.

    Attributes
    ----------
    title : str
    inputs : dict of str to list of str
        The texts of each input column.
    targets : list, optional
        A number or a string per row. Without targets, the task is next-token prediction.
    first_test_row : int
        The number of rows if there are no test rows.
    locate : callable
        Returns the place of a row, for messages.
    metadata : callable
        Returns the columns that partitions see, for an array of training rows or of test rows.
    """

    title: str
    inputs: dict[str, list[str]]
    targets: list[Any] | None
    first_test_row: int
    locate: Callable[[int], str]
    metadata: Callable[[NDArray[np.intp]], Columns]

    @property
    def columns(self) -> list[list[str]]:
        """The input columns, without their names."""
        return list(self.inputs.values())

    @property
    def size(self) -> int:
        """The number of rows."""
        return len(self.columns[0])


class _Tokenized(NamedTuple):
    """The samples of all rows, with the row of each sample."""

    task: Task
    samples: Samples
    rows: NDArray[np.intp]
    description: str = ''


def check_text_options(
    *, tokenizer: Source | None, length: int | None, kind: TextKind | None, **_: object
) -> None:
    """Raise a `ValueError` if an option for texts is set without a tokenizer."""
    if length is not None and tokenizer is None:
        raise ValueError('`length` requires a `tokenizer` or a `huggingface` model. Remove it.')
    if kind == 'response' and tokenizer is None:
        raise ValueError(
            '`kind: response` requires a tokenizer. Set `tokenizer`, or use a `huggingface` model.'
        )


def tokenize_rows(
    rows: TextRows,
    tokenizer: Tokenizer,
    *,
    kind: TextKind | None,
    length: int | None,
    test_split: bool = True,
) -> Dataset:
    """Build a dataset for classification, regression, responses or next-token prediction.

    Raises
    ------
    DataError
        If the columns do not fit the task.
    """
    length = length or DEFAULT_LENGTH
    if rows.targets is None:
        tokenized = _windows(rows, tokenizer, kind, length)
    elif kind == 'response':
        tokenized = _responses(rows, rows.targets, tokenizer, length)
    else:
        tokenized = _labeled_texts(rows, rows.targets, tokenizer, kind, length)
    data = _split(rows, tokenized, test_split=test_split)
    is_pair = len(rows.inputs) == 2 and not data.task.steps
    return data._replace(
        classes=data.task.classes,
        tokenizer=tokenizer.digest,
        pair_separator=tokenizer.pair_separator if is_pair else NONE,
        notes=(tokenized.description,) if tokenized.description else (),
    )


def infer_kind(title: str, targets: Sequence[Any], training_rows: int) -> Kind:
    """Return whether the *targets* of texts are classes or regression values.

    Raises
    ------
    DataError
        If they look like responses, which are never assumed.
    """
    if any(isinstance(target, float) and not target.is_integer() for target in targets):
        return 'values'
    distinct = set(targets[:training_rows])
    if len(distinct) <= _FEW_CLASSES:
        return 'classes'
    phrases = sum(isinstance(target, str) and len(target.split()) > 1 for target in distinct)
    if 2 * len(distinct) > training_rows and 2 * phrases > len(distinct):
        raise DataError(
            f'{title}: Expected class labels, but {training_rows:,} rows have {len(distinct):,} '
            'different phrases as targets. Set `kind: response` to train a language model to write '
            'them, or `kind: classes` if they are classes.'
        )
    if TEST_EVERY * len(distinct) > training_rows:
        warn(
            f'{title}: The targets were read as {len(distinct):,} classes, although there are only '
            f'{training_rows:,} rows. Set `kind: classes` to confirm that.{_other_kind(targets)}',
            kind='assumed_format',
        )
    return 'classes'


def looks_categorical(texts: Sequence[str]) -> bool:
    """Return whether a column repeats a few strings, as a site or the name of a label does."""
    return TEST_EVERY * len(set(texts)) <= len(texts) and len(set(texts)) <= 100


def _other_kind(targets: Sequence[Any]) -> str:
    if isinstance(targets[0], str):
        return ' To train a language model to write the targets, set `kind: response`.'
    return ' For regression, set `kind: values`.'


def _windows(
    rows: TextRows, tokenizer: Tokenizer, kind: TextKind | None, length: int
) -> _Tokenized:
    if len(rows.inputs) > 1 or kind in ('values', 'response'):
        raise DataError(
            f'{rows.title}: Expected a target column besides the text in '
            f'{preview(list(rows.inputs))}. Set `target`. For next-token prediction, use one '
            'column of text and no `kind`.'
        )
    samples, owners = tokenizer.next_token_windows(rows.columns[0], length)
    return _Tokenized(tokenizer.next_token_task(length), samples, owners)


def _responses(
    rows: TextRows, targets: Sequence[Any], tokenizer: Tokenizer, length: int
) -> _Tokenized:
    """Return one sample per row, whose targets are only the tokens of the response."""
    responses = [str(target) for target in targets]
    prompts = [*map(_prompt, zip(*rows.columns, strict=True), responses)]
    tokens, starts = tokenizer.encode_responses(prompts, responses)
    longest = max(map(len, tokens)) - 1  # the last token is only a target
    width = max(1, min(length, longest))
    padded = pad_rows([row[: width + 1] for row in tokens], width + 1)
    is_response = np.arange(1, width + 1) >= np.array(starts)[:, None]
    labels = np.where(is_response, padded[:, 1:], NONE)
    has_targets = (labels != NONE).any(axis=1)
    for part in np.split(has_targets, [rows.first_test_row]):
        if len(part) and not part.any():
            raise DataError(
                f'{rows.title}: No response starts within {length} tokens. Increase `length`; the '
                f'longest row has {longest:,}.'
            )
    if truncated := sum(len(row) > width + 1 for row in tokens):
        dropped = int((~has_targets).sum())
        warn(
            f'{rows.title}: {truncated:,} of {rows.size:,} responses were cut off at {length} '
            f'tokens{f", and {dropped:,} of these rows were dropped" * bool(dropped)}. Increase '
            f'`length` to keep more; the longest row has {longest:,}.',
            kind='truncated_input',
        )
    inputs = np.where(padded[:, 1:] == NONE, NONE, padded[:, :-1])
    return _Tokenized(
        tokenizer.next_token_task(width),
        Samples(inputs[has_targets], labels[has_targets]),
        np.flatnonzero(has_targets),
        f'The prompt is {preview(list(rows.inputs))}, and the loss covers only the response.',
    )


def _prompt(texts: Sequence[str], response: str) -> str:
    """Join the texts as lines, and end the last line unless whitespace precedes the response."""
    prompt = '\n'.join(filter(None, texts))
    return prompt if prompt[-1:].isspace() or response[:1].isspace() else f'{prompt}\n'


def _labeled_texts(
    rows: TextRows,
    targets: Sequence[Any],
    tokenizer: Tokenizer,
    kind: Kind | None,
    length: int,
) -> _Tokenized:
    if len(rows.inputs) > 2:
        infer_kind(rows.title, targets, rows.first_test_row)  # its advice may fit better
        raise DataError(
            f'{rows.title}: Expected one column of text, or two for a sentence pair, found '
            f'{preview(list(rows.inputs))}. Leave out the others with `drop` for `csv`, or with '
            '`inputs` for `huggingface`.'
        )
    reject_hidden(rows.title, targets[: rows.first_test_row], targets[rows.first_test_row :])
    if (kind or infer_kind(rows.title, targets, rows.first_test_row)) == 'values':
        labels, classes = _values(rows, targets), tuple[str, ...]()
    else:
        labels, classes = _classes(rows, targets)
    inputs = _classifier_inputs(rows, tokenizer, length)
    task = Task(inputs.shape[1:], len(classes) or 1, bool(classes), tokenizer.size, classes=classes)
    description = f'The columns {preview(list(rows.inputs))} are a sentence pair.'
    return _Tokenized(
        task, Samples(inputs, labels), np.arange(rows.size), description * (len(rows.inputs) == 2)
    )


def _values(rows: TextRows, targets: Sequence[Any]) -> NDArray[Any]:
    for row, target in enumerate(targets):
        if isinstance(target, str) or not abs(target) <= float(np.finfo(np.float32).max):
            raise DataError(
                f'{rows.locate(row)}: Expected a finite number as the target of a regression, '
                f'found {target!r:.40}. Correct the value, or remove the row.'
            )
    return np.array(targets, np.float32)[:, None]


def _classes(rows: TextRows, targets: Sequence[Any]) -> tuple[NDArray[Any], tuple[str, ...]]:
    targets = [compose_accents(label) if isinstance(label, str) else label for label in targets]
    known = set(targets[: rows.first_test_row])
    for row in range(rows.first_test_row, rows.size):
        if targets[row] not in known:
            raise DataError(
                f'{rows.locate(row)}: The test class {targets[row]!r:.40} does not occur in the '
                f'training data. Correct the label, or remove the row.{_other_kind(targets)}'
            )
    [labels], classes = read_targets(rows.title, [np.array(targets)], 'classes')
    if rows.first_test_row == rows.size and np.bincount(labels).max() == 1:
        raise DataError(
            f'{rows.title}: Expected several rows per class, but every target is different.'
            f'{_other_kind(targets)}'
        )
    report_similar(f'{rows.title}: Some labels', [name for name in classes if len(name) > 1])
    return labels, classes


def _classifier_inputs(rows: TextRows, tokenizer: Tokenizer, length: int) -> NDArray[Any]:
    encoded = tokenizer.encode_inputs(rows.columns, length)
    if encoded.truncated:
        warn(
            f'{rows.title}: {encoded.truncated:,} of {rows.size:,} texts were truncated to '
            f'{length} tokens. Increase `length` to keep more.',
            kind='truncated_input',
        )
    if encoded.mistyped:
        warn(
            f'{rows.locate(encoded.mistyped[0])}: The token types of {len(encoded.mistyped):,} of '
            f"{rows.size:,} pairs differ from the tokenizer's, because the second type starts "
            'after the first separator token. If the first text contains that token, remove it.',
            kind='assumption_violated',
        )
    if not all(encoded.tokens):
        raise DataError(
            f'{rows.locate(encoded.tokens.index([]))}: The text is empty, so the model would get '
            'no token. Remove the row.'
        )
    return pad_rows(encoded.tokens, max(map(len, encoded.tokens)))


def _split(rows: TextRows, tokenized: _Tokenized, *, test_split: bool) -> Dataset:
    task, (inputs, targets), owners, _ = tokenized
    has_test_rows = rows.first_test_row < rows.size
    if has_test_rows and not test_split:
        raise DataError(
            f'{rows.title}: `test_split: false` would not use the given test samples. Remove one '
            'of them.'
        )
    if has_test_rows or not test_split:
        is_test = owners >= rows.first_test_row
    else:  # all windows of a text go to the same split
        is_test = held_out(np.zeros(rows.size) if task.steps else targets)[owners]
        if len(owners) and not is_test.any():
            raise DataError(
                f'{rows.title}: The dataset has too few rows for a test split, which takes one in '
                f'{TEST_EVERY}{" of each class" * bool(task.classes)}. Add rows, or test data.'
            )
    train = Samples(inputs[~is_test], targets[~is_test])
    test = Samples(inputs[is_test], targets[is_test]) if test_split else train
    data = sequences(rows.title, task, train, test)
    return data._replace(
        columns=rows.metadata(owners[~is_test]),
        test_columns=rows.metadata(owners[is_test]) if test_split else NO_COLUMNS,
        held_out=HeldOut(has_default_test=test_split and not has_test_rows),
        tests_on_train=not test_split,
    )
