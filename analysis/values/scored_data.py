"""Determine whether the scores of different variants were measured on the same samples."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Sequence
from itertools import combinations
from math import isnan
from typing import Any

from bosphorus.analysis.groups import Group
from bosphorus.analysis.metrics import curve
from bosphorus.analysis.reading.load import Run
from bosphorus.analysis.values.endings import TARGETS, ending
from bosphorus.analysis.values.run_values import Scope, scope_of, value_of
from bosphorus.simulator.results.measures import CLIENT_COLUMNS, CLIENT_COSTS, measure_of
from bosphorus.simulator.results.metric_names import user_metrics

SCOPE_NAMES = {
    'test_set': 'the test set',
    'client_splits': "the clients' test splits",
    'training_set': 'the training set',
    'validation_set': 'the validation set',
    'client_validation': "the clients' validation samples",
    'label_mix': "the test set weighted by each client's labels",
    'gradient': 'gradients',
    'change': 'model updates',
    'model': 'models',
}
"""The names of the data and the units in a `Scope`."""

_TRAINING_DATA = {
    'training_set': 'training data',
    'training_batches': 'training data',
    'validation_set': 'validation data',
    'client_validation': 'validation data',
}
"""The values of `Measure.data` that are taken from the training split, and their names."""

_SPLITS = {
    'client_splits': "clients' test splits",
    'label_mix': "clients' label distributions",
    'validation_set': 'validation sets',
    'client_validation': "clients' validation samples",
}
"""The values of `Measure.data` that depend on how a run divides its dataset, and their names."""


def common_column(by: str, groups: Sequence[Group]) -> str:
    """Return the stored column that measures the metric *by* on the same data in all *groups*.

    It is one of the `CLIENT_COLUMNS` if only some variants are tested on the clients' splits, and
    all have measured it. The same holds if personal models are scored by their clients' labels.
    Otherwise it is *by*.
    """
    column = CLIENT_COLUMNS.get(by)
    if column and _has_personal_label_mix(column, groups):
        return column
    if column is None or not _has_mixed_data(by, groups) or target_remedy(by, groups):
        return by
    runs = _scored_runs(by, groups)
    is_measured = all(column in run.summary and _is_on_client_splits(column, run) for run in runs)
    return column if is_measured else by


def common_accuracy(groups: Sequence[Group]) -> str:
    """Return the summary key of the `common_column` for the final accuracy."""
    name = common_column('final_accuracy', groups)
    return measure_of(name).column or name


def common_curve(name: str, groups: Sequence[Group]) -> str:
    """Return the curve that has the test score *name* on the same data in all *groups*."""
    return client_curve(name, groups) if _has_mixed_data(name, groups) else name


def client_curve(name: str, groups: Sequence[Group]) -> str:
    """Return the curve of the test score *name* on the clients' splits, or *name* if runs lack it.

    Runs that were stored before version 0.5.0 lack it.
    """
    runs = _scored_runs(name, groups)
    column = f'client_{name}'
    is_recorded = all(
        column in curve(run) and column not in user_metrics(run.summary) for run in runs
    )
    return column if is_recorded else name


def mixed_scopes(name: str, groups: Sequence[Group]) -> list[str]:
    """Name the data or the unit behind each group's value of a metric, if they differ.

    The name is '' for a group without a value, and for all groups if they agree.
    """
    runs = [group.first for group in groups]
    scopes = [Scope() if isnan(value_of(name, run)) else scope_of(name, run) for run in runs]
    for values in ([scope.data for scope in scopes], [scope.unit for scope in scopes]):
        if len(set(values) - {''}) > 1:
            return [SCOPE_NAMES.get(value, value) for value in values]
    return [''] * len(groups)


def mixed_scopes_note(name: str, groups: Sequence[Group]) -> str:
    """Return a sentence for the caption of a figure or table with `mixed_scopes`, or ''."""
    names = sorted(set(mixed_scopes(name, groups)) - {''})
    return f'Values for {" and for ".join(names)} are not comparable.' if names else ''


def scored_data_note(groups: Sequence[Group], cases: Iterable[Sequence[Group]]) -> str:
    """Return a sentence on the data behind the test scores in a table of *groups*, or ''.

    Each of the *cases* lists groups that are compared directly, and so need the same samples.
    """
    column = common_column('final_loss', groups)
    shown = {group.first for group in groups if not isnan(value_of(column, group.first))}
    for case in cases:
        scored = [group for group in case if group.first in shown]
        scopes = {scope_of(column, group.first).data for group in scored}
        # With several scopes, each cell is marked.
        if len(scopes) == 1 and (reason := different_data(scopes.pop(), scored)):
            return f'Test scores are not comparable, because {reason.replace("`", "")}.'
    if _has_personal_label_mix('client_accuracy', groups):
        return f'The final accuracy is on {SCOPE_NAMES["label_mix"]}.'
    if column == 'final_loss':
        return ''
    return "Test scores are on the clients' test splits, unless marked."


def target_remedy(by: str, groups: Sequence[Group]) -> str:
    """Return advice if runs stopped at the target before they met it on the clients' splits."""
    column = CLIENT_COSTS.get(by, '')
    runs = (run for group in groups for run in group.runs if column in run.summary)
    if all(run.summary[column] is not None or ending(run) not in TARGETS for run in runs):
        return ''
    return 'set the target in `evaluate` instead of `stop`, so that runs can reach it on both'


def _has_personal_label_mix(column: str, groups: Sequence[Group]) -> bool:
    """Return whether *column* is weighted by the clients' labels, in part for personal models.

    The global test set has classes that a personal model is not meant to predict.
    """
    runs = [group.first for group in groups if group.first.finished]
    scopes = [scope_of(column, run) for run in runs if column in run.summary]
    is_weighted = len(scopes) == len(runs) and all(scope.data == 'label_mix' for scope in scopes)
    return is_weighted and any(scope.model == 'personal' for scope in scopes)


def _has_mixed_data(by: str, groups: Sequence[Group]) -> bool:
    return len({_is_on_client_splits(by, run) for run in _scored_runs(by, groups)}) > 1


def _scored_runs(by: str, groups: Sequence[Group]) -> list[Run]:
    """Return the first run of each finished group, unless it lacks an optional score."""
    runs = [group.first for group in groups if group.first.finished]
    return [run for run in runs if by in run.summary] if measure_of(by).source else runs


def _is_on_client_splits(by: str, run: Run) -> bool:
    return scope_of(by, run).data == 'client_splits'


def is_tested_on_training_set(group: Group) -> bool:
    """Return whether the test scores of a group are training scores, for lack of a test split."""
    return scope_of('test_loss', group.first).data == 'training_set'


def with_actual_data(text: str, groups: Collection[Group]) -> str:
    """Call the test scores in a title training scores, if no finished group has a test split."""
    finished = [group for group in groups if group.first.finished]
    if not finished or not all(map(is_tested_on_training_set, finished)):
        return text
    return re.sub(r'\b([Tt])est (?=accuracy|loss|perplexity)', r'\1raining ', text)


def different_test_scores(groups: Sequence[Group]) -> bool:
    """Return whether the stored `test_accuracy` describes different samples in two variants."""
    scopes = {scope_of('test_accuracy', group.first).data for group in groups} - {''}
    return len(scopes) > 1 or bool(different_data(next(iter(scopes), 'test_set'), groups))


def different_data(data: str, groups: Sequence[Group]) -> str:
    """Return how the samples behind a metric differ between variants, or ''.

    *data* is the metric's `Scope.data`. Groups with the same index are one variant, which may
    sweep the data.
    """
    if not data:
        return ''
    has_sources = any(_sources(run) for group in groups for run in group.runs)
    if not has_sources and data not in _SPLITS:
        return ''
    for first, second in combinations(groups, 2):
        if first.index == second.index:
            continue
        if not all(_have_same_data(data, *runs) for runs in _paired_runs(first, second)):
            names = sorted({name for group in (first, second) for name in _sources(group.first)})
            listed = f' ({", ".join(names)})' if len(names) > 1 else ''
            return f'the {_TRAINING_DATA.get(data, "test data")} differ{listed}'
        if data in _SPLITS:
            ours, theirs = (_split_settings(data, group.first) for group in (first, second))
            if changed := [name for name in ours if ours[name] != theirs.get(name, ours[name])]:
                return f'the {_SPLITS[data]} differ ({", ".join(changed)})'
    return ''


def _split_settings(data: str, run: Run) -> dict[str, Any]:
    """Return the settings that select one of the `_SPLITS`, by their names in a report."""
    learning = run.scenario.get('learning') or {}
    validation = {'`validation.fraction`': (learning.get('validation') or {}).get('fraction')}
    if data == 'validation_set':
        return validation
    partition = {'`partition`': learning.get('partition')}
    if clients := _shard_count(run):
        partition['number of clients'] = clients
    if data == 'label_mix':
        return partition
    if data == 'client_validation':
        return partition | validation
    held_out = {f'`{key}`': learning.get(key) for key in ('client_test_fraction', 'server_samples')}
    return partition | held_out | validation


def _shard_count(run: Run) -> int | None:
    """Return the number of clients that the data is partitioned among, if the run stored it."""
    clients: int | None = run.summary.get('clients')
    attackers = (run.scenario.get('adversary') or {}).get('workers') or {}
    if clients and attackers.get('holds_data') is False:  # they borrow samples after the partition
        if attackers.get('attack') == 'none':  # the run does not list them
            return None
        clients -= len((run.summary.get('byzantine') or {}).get('workers', ()))
    return clients


def _paired_runs(first: Group, second: Group) -> list[tuple[Run, Run]]:
    """Return the runs that must have the same data. Synthetic data also depends on the seed."""
    by_seed = {run.seed: run for run in first.runs}
    if pairs := [(by_seed[run.seed], run) for run in second.runs if run.seed in by_seed]:
        return pairs
    settings = [(group.scenario.get('learning') or {}).get('data') for group in (first, second)]
    return [] if settings[0] == settings[1] else [(first.first, second.first)]


def _sources(run: Run) -> dict[str, str]:
    return run.manifest.get('data') or {}


def _have_same_data(data: str, first: Run, second: Run) -> bool:
    """Return whether two runs were scored on the same samples, possibly preprocessed differently.

    Permuted pixels or dropped columns leave the samples the same: they have the same source and
    the same targets.
    """
    ours, theirs = _sources(first), _sources(second)
    if not ours or not theirs:
        return True
    is_same_source = {*ours.values()} == {*theirs.values()}
    tests = [run.manifest.get('test_data') or {} for run in (first, second)]
    if not all(tests):  # versions up to 0.3.0 stored only one statistic of the test targets
        fractions = {run.manifest.get('commonest') for run in (first, second)} - {None}
        return is_same_source and len(fractions) < 2
    if tests[0]['targets'] != tests[1]['targets']:
        return False
    is_same_test = tests[0]['inputs'] == tests[1]['inputs']
    return is_same_source or (is_same_test and data not in _TRAINING_DATA)
