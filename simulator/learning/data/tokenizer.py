"""Turn texts into samples with the tokenizer of a pretrained model."""

from __future__ import annotations

from collections.abc import Sequence
from hashlib import sha256
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.host.memory import refuse_above
from bosphorus.simulator.learning.data.dataset import Samples
from bosphorus.simulator.learning.data.pretrained_source import Source
from bosphorus.simulator.learning.task import NONE, Task


class ClassifierInputs(NamedTuple):
    """The token ids of texts or sentence pairs, with their special tokens.

    Attributes
    ----------
    tokens : list of list of int
    truncated : int
        The number of rows that were too long.
    mistyped : list of int
        The rows whose token types do not follow from the tokenizer's `pair_separator`.
    """

    tokens: list[list[int]]
    truncated: int
    mistyped: list[int]


class Tokenizer:
    """A pretrained tokenizer.

    Attributes
    ----------
    size : int
        The number of token ids.
    digest : str
        A hash of the vocabulary.
    """

    def __init__(self, source: Source):
        self._tokenizer = source.load('AutoTokenizer')
        self.size: int = len(self._tokenizer)
        if self.size <= len(self._tokenizer.all_special_ids):  # built from config.json alone
            raise DataError(
                f'{source.title}: The tokenizer has no vocabulary. Save it next to the model with '
                '`tokenizer.save_pretrained`.'
            )
        self.digest = sha256(repr(sorted(self._tokenizer.get_vocab().items())).encode()).hexdigest()
        marked = self._tokenizer('a', return_special_tokens_mask=True)
        ordinary = np.flatnonzero(np.logical_not(marked['special_tokens_mask']))
        self._prefix: list[int] = marked['input_ids'][: ordinary[0]]
        self._suffix: list[int] = marked['input_ids'][ordinary[-1] + 1 :]
        end = self._tokenizer.eos_token_id
        self._end: list[int] = [] if end is None else [end]

    def encode(self, texts: Sequence[str]) -> list[list[int]]:
        """Return the token ids of each text, without special tokens."""
        encoded = self._tokenizer(list(texts), add_special_tokens=False, verbose=False)
        return list(encoded['input_ids'])

    @property
    def pair_separator(self) -> int:
        """The special token after which the second token type starts, or `NONE` without types."""
        pair = self._tokenizer('a', 'a', return_special_tokens_mask=True)
        if 1 not in pair.get('token_type_ids', ()):
            return NONE
        last = pair['token_type_ids'].index(1) - 1
        return int(pair['input_ids'][last]) if pair['special_tokens_mask'][last] else NONE

    def encode_inputs(self, columns: Sequence[list[str]], length: int) -> ClassifierInputs:
        """Encode one column of texts, or two of sentence pairs, in at most *length* tokens."""
        if len(columns) == 1:
            capacity, texts = self.capacity(length), self.encode(columns[0])
            tokens = [self.with_special_tokens(text[:capacity]) for text in texts]
            return ClassifierInputs(tokens, sum(len(text) > capacity for text in texts), [])
        self.capacity(length, is_pair=True)
        encoded = self._tokenizer(*columns, verbose=False)
        truncated = sum(len(row) > length for row in encoded['input_ids'])
        if truncated:
            encoded = self._tokenizer(*columns, truncation='longest_first', max_length=length)
        tokens, separator = list(encoded['input_ids']), self.pair_separator
        mistyped = []
        for row, types in enumerate(encoded['token_type_ids'] if separator != NONE else ()):
            first = tokens[row].index(separator) + 1
            if types != [0] * first + [1] * (len(types) - first):
                mistyped.append(row)
        return ClassifierInputs(tokens, truncated, mistyped)

    def encode_responses(
        self, prompts: Sequence[str], responses: Sequence[str]
    ) -> tuple[list[list[int]], list[int]]:
        """Return each prompt with its response and the end-of-text token, and the prompt's size."""
        starts = [[*self._prefix, *prompt] for prompt in self.encode(prompts)]
        pairs = zip(starts, self.encode(responses), strict=True)
        return [[*start, *response, *self._end] for start, response in pairs], [*map(len, starts)]

    def capacity(self, length: int, *, is_pair: bool = False) -> int:
        """Return how many ordinary tokens fit into a classifier's input of *length* tokens."""
        special = len(self._prefix) + len(self._suffix)
        if is_pair:
            special = self._tokenizer.num_special_tokens_to_add(pair=True)
        if length <= special:
            raise DataError(
                f"`length` must exceed the tokenizer's {special} special tokens, found {length}."
            )
        return length - special

    def with_special_tokens(self, tokens: Sequence[int]) -> list[int]:
        """Add the tokens that the model expects around a text, such as [CLS] and [SEP]."""
        return [*self._prefix, *tokens, *self._suffix]

    def next_token_task(self, length: int) -> Task:
        """Return the task of predicting the next token in windows of *length* tokens."""
        return Task((length,), self.size, tokens=self.size, steps=length, causal=True)

    def next_token_windows(
        self, texts: Sequence[str], length: int
    ) -> tuple[Samples, NDArray[np.intp]]:
        """Cut each text, ended by the end-of-text token, into windows that do not overlap.

        Return the windows with the next tokens as targets, and the index of each window's text.
        """
        windows, owners = [], []
        for index, encoded in enumerate(self.encode(texts)):
            tokens = [*self._prefix, *encoded, *self._end]
            for start in range(0, len(tokens) - 1 if encoded else 0, length):
                windows.append(tokens[start : start + length + 1])
                owners.append(index)
        rows = pad_rows(windows, length + 1)
        return Samples(rows[:, :-1], rows[:, 1:]), np.array(owners, np.intp)


def pad_rows(rows: Sequence[Sequence[int]], length: int) -> NDArray[Any]:
    """Stack token sequences of at most *length* tokens, padding them at the end."""
    refuse_above(16 * len(rows) * length, 'the tokenized text')
    padded = np.full((len(rows), length), NONE, np.int32)
    for target, row in zip(padded, rows, strict=True):
        target[: len(row)] = row
    return padded
