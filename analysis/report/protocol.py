"""Describe the protocol of a Byzantine benchmark, for the caption of its table."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final

from analysis.groups import plain
from analysis.load import Run
from analysis.metrics.robustness import attacks, byzantine, configured_f
from analysis.metrics.scaling import workers
from analysis.text import join_items

__all__ = ['describe_protocol']

MAX_LISTED: Final = 12


def describe_protocol(runs: Sequence[Run]) -> str:
    """Return sentences that state the data, model, workers, length, attacks and tuning of runs."""
    seeds = _listed(sorted({run.seed for run in runs}), 'and')
    sentences = [
        f'Dataset: {_listed(_component(run.chosen("learning.data")) for run in runs)}.',
        f'Model: {_listed(_component(run.chosen("learning.model")) for run in runs)}.',
        _workers(runs),
        f'Rounds: {_listed(sorted({int(run.summary.get("rounds") or 0) for run in runs}))}.',
        f'Seeds: {seeds}.',
        f'Attacks: {_listed((_attack(run) for run in runs if attacks(run)), "and") or "none"}.',
        _tuning(runs),
        f'Checkpoint: {_listed(map(_checkpoint, runs))}.',
    ]
    return ' '.join(sentences)


def _listed(values: Iterable[Any], word: str = 'or') -> str:
    distinct = [*dict.fromkeys(map(str, values))]
    if len(distinct) > MAX_LISTED:
        distinct[MAX_LISTED - 1 :] = [f'{len(distinct) - MAX_LISTED + 1} more']
    return join_items(distinct, word) if distinct else ''


def _component(choice: Any) -> str:
    """Format a component as its name, followed by its options in parentheses."""
    if not isinstance(choice, Mapping) or len(choice) != 1:
        return plain(choice)
    [(name, options)] = choice.items()
    listed = {key: value for key, value in (options or {}).items() if value is not None}
    return f'{name} ({plain(listed)})' if listed else str(name)


def _attack(run: Run) -> str:
    return ' + '.join(map(_component, attacks(run)))


def _workers(runs: Sequence[Run]) -> str:
    sizes = sorted({(workers(run), byzantine(run)) for run in runs})
    sentence = f'Workers: {_listed(f"n = {n} with f = {f} Byzantine" for n, f in sizes)}.'
    given = [(configured_f(run), byzantine(run)) for run in runs]
    wrong = sorted({f for f, present in given if f is not None and f != present})
    if wrong:
        return f'{sentence} Some rules are given another f: {_listed(wrong)}.'
    return sentence


def _tuning(runs: Sequence[Run]) -> str:
    searches = [search for run in runs if (search := run.manifest.get('tuned'))]
    if not searches:
        return 'Nothing was tuned.'
    keys = _listed((key for search in searches for key in search['values']), 'and')
    metrics = _listed(search.get('by', 'loss') for search in searches)
    trials = _listed(sorted({search['trials'] for search in searches}))
    seeds = _listed(sorted({search.get('seeds', 1) for search in searches}))
    noun = 'seed' if seeds == '1' else 'seeds'
    return f'Tuned: {keys}, for {metrics}, from {trials} settings with {seeds} separate {noun}.'


def _checkpoint(run: Run) -> str:
    validation = (run.scenario.get('learning') or {}).get('validation') or {}
    if validation.get('keep') != 'best':
        return 'last round'
    return f'best validation {validation.get("by", "loss")}'
