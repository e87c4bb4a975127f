"""Show the scores of the undefended mean with and without the attack."""

from __future__ import annotations

from collections.abc import Sequence
from math import inf
from typing import Final

from bosphorus.analysis.arrangement import grammar
from bosphorus.analysis.controls.attack_controls import ControlPair, Scores
from bosphorus.analysis.report.study import Study
from bosphorus.analysis.report.summary.answers.ranking import are_attacks
from bosphorus.analysis.report.summary.sentence import EMPTY, Phrase, compose, join_list
from bosphorus.analysis.report.tables.results import Cell, Row, Table
from bosphorus.simulator.results.harm import main_score

MAX_LISTED: Final = 3  # values in the sentence; the table has all

_SUCCESS: Final = 'attack_success_rate'


def controls_line(study: Study) -> Phrase:
    """Return the sentence under the main table, or nothing if there are no controls."""
    pairs = study.attack_controls.pairs
    if not pairs:
        return EMPTY
    key = main_score(pairs[0].clean)
    clean = sorted((pair.clean for pair in pairs), key=lambda scores: _value(scores, key))
    line = compose(
        'controls (seed {}): the undefended mean has {} {} without the attack, and under it {}',
        pairs[0].runs[0].seed,
        key.removeprefix('test_'),
        ' to '.join(dict.fromkeys(_format(scores, key) for scores in (clean[0], clean[-1]))),
        _attacked_values(study, pairs, key),
    )
    if targeted := [pair for pair in pairs if _SUCCESS in pair.attacked]:
        rates = _attacked_values(study, targeted, _SUCCESS)
        return compose('{}. The attack success rate against it is {}', line, rates)
    return line


def controls_tables(study: Study) -> list[Table]:
    """Return a table of the controls, if the sentence cannot list them all."""
    pairs = study.attack_controls.pairs
    if len(pairs) <= MAX_LISTED:
        return []
    key = main_score(pairs[0].clean)
    name = key.removeprefix('test_').capitalize()
    columns = {
        f'{name} without the attack': [_format(pair.clean, key) for pair in pairs],
        f'{name} under the attack': [_format(pair.attacked, key) for pair in pairs],
    }
    if any(_SUCCESS in pair.attacked for pair in pairs):
        columns['Attack success rate'] = [_format(pair.attacked, _SUCCESS) for pair in pairs]
    rows = [
        Row(None, _label(study, pair), [*map(Cell, texts)])
        for pair, *texts in zip(pairs, *columns.values(), strict=True)
    ]
    note = f'The undefended mean, with seed {pairs[0].runs[0].seed}.'
    return [Table('Controls', 'Settings', [*columns], rows, note)]


def _attacked_values(study: Study, pairs: Sequence[ControlPair], key: str) -> Phrase:
    """List the scores under attack with their settings, or only the lowest and the highest."""
    if len(study.attack_controls.pairs) == 1:
        return compose('{}', _format(pairs[0].attacked, key))

    def describe(pair: ControlPair) -> str:
        return f'{_format(pair.attacked, key)} ({_label(study, pair)})'

    if len(pairs) <= MAX_LISTED:
        return join_list([*map(describe, pairs)])
    lowest, *_, highest = sorted(pairs, key=lambda pair: _value(pair.attacked, key))
    return compose('from {} to {}', describe(lowest), describe(highest))


def _label(study: Study, pair: ControlPair) -> str:
    """Name the condition of a pair, and its first variant if the condition has other pairs."""
    design = study.design
    cell = next((cell for cell, g in design.cells.items() if pair.runs[0] in g.runs), None)
    if cell is None:
        return pair.runs[0].variant
    variant, place = cell
    runs = {run for group in design.under(place) for run in group.runs}
    sharing = [other for other in study.attack_controls.pairs if runs.intersection(other.runs)]
    parts = [grammar.heading(design, place)] if len(design.conditions) > 1 else []
    if len(sharing) > 1:
        is_attack = are_attacks(design.under(place))
        parts.append('settings of ' * (not is_attack) + design.variants[variant])
    return ', '.join(parts)


def _value(scores: Scores, key: str) -> float:
    """Return a score for sorting, in which divergence is the worst."""
    value = scores.get(key)
    if value is None:
        return inf if key == 'test_loss' else -inf
    return value


def _format(scores: Scores, key: str) -> str:
    if key not in scores:
        return '–'
    value = _value(scores, key)
    if abs(value) == inf:
        return 'diverged'
    text = f'{value:.3g}' if key == 'test_loss' else f'{value:.3f}'
    return f'{text} in the last round' if scores.get('is_last_model') else text
