"""The caption of the main table, which says only what its headings do not."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from bosphorus.analysis.arrangement.factors import find_unreached_variants
from bosphorus.analysis.groups import plain
from bosphorus.analysis.metrics.clients import deltas
from bosphorus.analysis.metrics.dips import RECOVERED
from bosphorus.analysis.metrics.tuning import rate_walk
from bosphorus.analysis.ranking.metric import applies
from bosphorus.analysis.report.study import Study
from bosphorus.analysis.report.summary.headline import says_untested
from bosphorus.analysis.report.tables.columns import RECOVERY
from bosphorus.analysis.report.tables.results import Table, shown_conditions, shows_epsilon
from bosphorus.analysis.report.tables.versus import Versus
from bosphorus.analysis.text import at_delta, format_range, join_items
from bosphorus.analysis.values.scored_data import mixed_scopes_note, scored_data_note
from bosphorus.simulator.results.measures import MEASURES, METRICS, SEEDS

RECOVERY_NOTE: Final = (
    f"Recovery: from the attack's end to within {RECOVERED} of the accuracy before it."
)
UPPER_BOUND: Final = (
    'The worst case over the attacks tried is an upper bound: another attack may do more harm.'
)


def caption(study: Study, table: Table) -> str:
    """Return a few short sentences on how to read *table*, ending with its own note."""
    sentences = [*_scope(study, table), *_hidden_settings(study), _seeds(study, table)]
    return ' '.join(filter(None, [*sentences, table.note]))


def versus_note(study: Study, gaps: Versus) -> str:
    """Return the sentences that a table of distances needs."""
    has_intervals = sum(len(group.runs) >= SEEDS for group in study.groups) > 1
    if has_intervals and any(map(rate_walk, study.groups)):
        return f'Intervals hold for the chosen learning rates. {gaps.tie_note}'.strip()
    return gaps.tie_note


def _scope(study: Study, table: Table) -> Iterator[str]:
    design, criterion = study.design, study.criterion
    if table.is_sweep:
        yield f'{criterion.names.heading}{design.axis and f" by {design.axis}"}.'
    shown, count = len(shown_conditions(design)), len(design.conditions)
    if shown < count and (table.is_sweep or design.worst):
        yield f'{shown} of {count} conditions are shown; see All metrics for the rest.'
    subjects = {measure.subject.heading for measure in METRICS.values() if measure.subject}
    if design.worst and criterion.by == 'worst_accuracy':
        yield UPPER_BOUND
    if design.worst and subjects.intersection(table.head):
        yield 'Measurements of a rule are under its worst attack.'
    if RECOVERY in table.head:
        yield RECOVERY_NOTE
    if shows_epsilon(study) and deltas(study.groups):
        yield f'Epsilon (ε) is reported{at_delta(deltas(study.groups))}.'
    has_accuracy_target = criterion.to_target and criterion.target_curve == 'test_accuracy'
    is_accuracy = has_accuracy_target or criterion.by in ('final_accuracy', 'worst_accuracy')
    if criterion.names.averaged and is_accuracy:
        yield 'With several models, accuracy is the mean over the honest nodes.'
    # An exported table has no headline to state this.
    yield mixed_scopes_note(criterion.column, design.groups)
    if not criterion.measure.data and _shows_score(study, table):
        yield scored_data_note(design.groups, study.cases)
    has_rounds = not table.is_sweep and applies('time_per_round', study.groups)
    if has_rounds and criterion.to_target and not study.missed:
        is_missed = any(map(criterion.failed_seeds, study.groups))
        yield f'Rounds count until the target{", or all if a seed missed it" * is_missed}.'


def _hidden_settings(study: Study) -> Iterator[str]:
    """State the varied keys that a selection has fixed, and the variants that a key skips."""
    groups = study.groups
    fixed = [
        f'{key} = {plain(value)}'
        for key, value in groups[0].vary.items()
        if all(key in group.vary and group.vary[key] == value for group in groups)
    ]
    if fixed and len(groups) > 1:
        yield f'All results are for {join_items(fixed)}.'
    for key, variants in find_unreached_variants(groups).items():
        yield f'The key {key} does not apply to {join_items(variants)}.'


def _shows_score(study: Study, table: Table) -> bool:
    names = study.criterion.names
    titles = {names.titled(name) for name, measure in MEASURES.items() if measure.score}
    return not titles.isdisjoint([*table.head, *table.below, *(t.title for t in table.folded)])


def _seeds(study: Study, table: Table) -> str:
    criterion = study.criterion
    is_random = any(map(criterion.drawn, study.groups))
    has_random_columns = any(run.manifest.get('drawn', True) for run in study.runs)
    if not is_random and ((table.is_sweep and not table.below) or not has_random_columns):
        return 'The results do not depend on the seed.'
    counts = sorted({len(group.runs) for group in study.groups})
    seeds = format_range(counts[0], counts[-1])
    spread = 'One seed.' if seeds == '1' else f'Mean ± standard deviation over {seeds} seeds.'
    if is_random:
        is_untested = counts[0] < SEEDS and len(study.groups) > 1 and not says_untested(study)
        return spread + f' A significance test needs {SEEDS}.' * is_untested
    return f'{criterion.names.capitalized_subject} does not depend on the seed. {spread}'
