"""Suggestions for unknown keys and names.

A suggestion must mean what the user wrote. A name that merely looks similar, like `model_parallel`
for `data_parallel` or `resnet50` for `resnet18`, would lead to a different experiment.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from itertools import product

from simulator.catalogue.synonyms import DISTINCT_TERMS, KEY_SYNONYMS

__all__ = ['closest', 'closest_key', 'question', 'synonym', 'valid']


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
    containing = {name for name in spellings.values() if _contains(name, word)}
    return _corrected(word, spellings) or (containing.pop() if len(containing) == 1 else None)


def closest_key(word: str, spellings: Mapping[str, str]) -> str | None:
    """Return the key that the unknown *word* stands for, or None. See `closest`.

    A key that adds a word is not suggested, because that word changes its meaning.

    Examples
    --------
    >>> closest_key('agg', {'aggregation': 'aggregation'})
    'aggregation'
    >>> closest_key('nodes', {'nodes_per_leaf': 'nodes_per_leaf'}) is None
    True
    """
    completed = {
        name
        for name in spellings.values()
        if len(word) > 2 and name.startswith(word.lower()) and '_' not in name[len(word) :]
    }
    return (
        synonym(word, spellings)
        or _corrected(word, spellings)
        or (completed.pop() if len(completed) == 1 else None)
    )


def synonym(word: str, spellings: Mapping[str, str]) -> str | None:
    """Return the key in *spellings* for which *word* is a known synonym, or None."""
    keys = KEY_SYNONYMS.get(word.lower(), ())
    return next((spellings[key] for key in keys if key in spellings), None)


def _corrected(word: str, spellings: Mapping[str, str]) -> str | None:
    """Return the name of which *word* is an inflection or a likely typo, or None."""
    letters = _letters(word)
    if letters in DISTINCT_TERMS:
        return None
    for spelling, name in spellings.items():
        if _stem(letters) == _stem(_letters(spelling)):
            return name
    allowed = 0 if len(letters) < 3 else 1 if len(letters) < 7 else 2
    distances = {
        spelling: _edit_distance(letters, _letters(spelling))
        for spelling in spellings
        if abs(len(_letters(spelling)) - len(letters)) <= allowed
        and not _differ_in_meaning(letters, _letters(spelling))
    }
    if distances and min(distances.values()) <= allowed:
        return spellings[min(distances, key=distances.__getitem__)]
    return None


def _stem(letters: str) -> str:
    """Remove an inflection, so that `flipping` matches `flip`, and `scaling` matches `scaled`."""
    return re.sub(r'(?<=..)(.)\1?(ing|ed)$', r'\1', re.sub('ies$', 'y', letters))


def _differ_in_meaning(word: str, name: str) -> bool:
    """Return whether two similar words have different numbers, or are a minimum and a maximum."""
    numbers = re.findall(r'\d+', word)
    has_other_number = bool(numbers) and numbers != re.findall(r'\d+', name)
    return has_other_number or {word[:3], name[:3]} == {'min', 'max'}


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
