"""Suggestions for unknown keys and names.

A suggestion must be a likely typo of the word, or contain it. A name that merely looks similar,
like `model_parallel` for `data_parallel`, usually means something else and is not suggested.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from itertools import product

__all__ = ['closest', 'question', 'valid']


def closest(word: str, spellings: Mapping[str, str]) -> str | None:
    """Return the valid name that is closest to the misspelled *word*, or None.

    Parameters
    ----------
    word : str
        What the user wrote.
    spellings : mapping of str to str
        The standard name for each accepted spelling, including the standard names themselves.

    Examples
    --------
    >>> closest('rates', {'lr': 'lr', 'rate': 'lr'})
    'lr'
    >>> closest('data_parallel', {'model_parallel': 'model_parallel'}) is None
    True
    """
    letters = _letters(word)
    if (singular := re.sub('ies$', 'y', letters)) in spellings:
        return spellings[singular]
    allowed = 0 if len(letters) < 3 else 1 if len(letters) < 7 else 2
    distances = {
        spelling: _edit_distance(letters, _letters(spelling))
        for spelling in spellings
        if abs(len(_letters(spelling)) - len(letters)) <= allowed
    }
    if distances and min(distances.values()) <= allowed:
        return spellings[min(distances, key=distances.__getitem__)]
    containing = {name for name in spellings.values() if _contains(name, word)}
    return containing.pop() if len(containing) == 1 else None


def question(suggestion: str | None) -> str:
    """Format a suggestion as " Did you mean ...?", or return '' if there is none."""
    return f' Did you mean {suggestion!r}?' if suggestion else ''


def valid(noun: str, names: Iterable[str]) -> str:
    """Format a sentence that lists the valid names, with a leading space."""
    listed = ', '.join(sorted(names))
    return f' Valid {noun}: {listed}.' if listed else ''


def _letters(word: str) -> str:
    return re.sub(r'[-_ ]', '', word.lower())


def _contains(name: str, word: str) -> bool:
    """Return whether *word* is a prefix of *name* or appears in it between underscores."""
    word = word.lower()
    return len(word) > 2 and (name.startswith(word) or f'_{word}_' in f'_{name}_')


def _edit_distance(first: str, second: str) -> int:
    """Return the edit distance between two strings, counting a transposition as one edit."""
    costs = {(i, 0): i for i in range(len(first) + 1)} | {(0, j): j for j in range(len(second) + 1)}
    for i, j in product(range(1, len(first) + 1), range(1, len(second) + 1)):
        substitution = costs[i - 1, j - 1] + (first[i - 1] != second[j - 1])
        costs[i, j] = min(costs[i - 1, j] + 1, costs[i, j - 1] + 1, substitution)
        if i > 1 and j > 1 and first[i - 2 : i] == second[j - 2 : j][::-1]:
            costs[i, j] = min(costs[i, j], costs[i - 2, j - 2] + 1)
    return costs[len(first), len(second)]
