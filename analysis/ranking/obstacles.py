"""Find the reason why groups of runs cannot be compared on a metric."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from math import isnan
from typing import Final, NamedTuple

from bosphorus.analysis.groups import Group
from bosphorus.analysis.metrics.scaling import gpus_per_worker
from bosphorus.analysis.ranking.metric import Metric
from bosphorus.analysis.reading.load import at
from bosphorus.analysis.values.endings import different_endings
from bosphorus.analysis.values.metered import depends_on_length
from bosphorus.analysis.values.run_values import Scope, even, run_target, scope_of, value_of
from bosphorus.analysis.values.scored_data import SCOPE_NAMES, different_data, target_remedy
from bosphorus.simulator.results.measures import measure_of
from bosphorus.simulator.results.schema.entries import Measure

_ROUND_TOLERANCE: Final = 0.1  # the first and last asynchronous rounds are irregular
_MAX_PERSONAL_GAP: Final = 0.05  # of accuracy; on IID data, the clients' labels differ by chance


class Obstacle(NamedTuple):
    """The reason why groups cannot be compared, and its remedy if there is one."""

    reason: str = ''
    remedy: str = ''

    def __bool__(self) -> bool:
        return bool(self.reason)

    def __str__(self) -> str:
        return '; '.join(filter(None, self))


def find_obstacle(metric: Metric, groups: Sequence[Group], *, check_data: bool = True) -> Obstacle:
    """Return why *groups* cannot be compared on the *metric*. It is false if they can."""
    by, measure = metric.by, metric.measure
    if metric.lacks_direction:
        return Obstacle(f'`{by}` declares no direction', 'set `compare.best`')
    if measure.best == 'neither':
        return Obstacle('neither a higher nor a lower value is better')
    scopes = [scope for group in groups if (scope := metric.scope(group.first))]
    return (
        Obstacle(_different_tasks(metric.scored, groups))
        or Obstacle(_different_targets(groups) if measure.to_target else '')
        or _different_scopes(by, groups, [] if metric.on_client_splits else scopes)
        or Obstacle(_different_data(metric, groups) if check_data else '')
        or _personal_on_other_labels(metric, groups)
        or Obstacle(different_endings(by, groups))
        or _different_rounds(measure, groups)
        or _different_workers(measure, groups)
        or _different_lengths(by if measure.meter else '', groups)
    )


def _different_tasks(scored: str, groups: Sequence[Group]) -> str:
    """Return how the loss functions or tasks behind the metric *scored* differ, or ''."""
    if not (score := measure_of(scored).score):
        return ''
    manifests = [group.first.manifest for group in groups]
    models = [manifest.get('model') or {} for manifest in manifests]
    losses = {str(model.get('loss_name') or '') for model in models} - {''}
    if score == 'loss' and len(losses) > 1:
        return f'the loss functions differ ({", ".join(sorted(losses)).replace("_", " ")})'
    digests = {model.get('loss_digest') for model in models} - {None}
    if score == 'loss' and len(digests) > 1:
        return 'the loss functions differ in their code or options'
    if len(tasks := {_text_task(group) for group in groups} - {''}) > 1:
        return f'the prediction tasks differ ({", ".join(sorted(tasks))})'
    vocabularies = {manifest.get('vocabulary') for manifest in manifests} - {None}
    return 'the vocabularies differ' if len(vocabularies) > 1 else ''


def _text_task(group: Group) -> str:
    """Return a text dataset's prediction task (`next`, `masked` or `topic`), or '' if not text."""
    data = (group.scenario.get('learning') or {}).get('data')
    options = data.get('text') if isinstance(data, Mapping) else None
    return str((options or {}).get('ask') or '')


def _different_targets(groups: Sequence[Group]) -> str:
    """Return a reason if different variants have different targets. One variant may sweep them."""
    targets = {run_target(group.first) for group in groups} - {None}
    variants = {group.index for group in groups}
    return 'the targets differ' if len(targets) > 1 and len(variants) > 1 else ''


def _different_scopes(by: str, groups: Sequence[Group], scopes: Sequence[Scope]) -> Obstacle:
    """Return how the data, units or models of the metric *by* differ between groups."""
    if len(set(scopes)) < 2:
        return Obstacle()
    for noun, values in (
        ('evaluation data', {scope.data for scope in scopes}),
        ('units', {scope.unit for scope in scopes}),
        ('penalties', {scope.penalty for scope in scopes}),
    ):
        if len(names := sorted(SCOPE_NAMES.get(value, value) for value in values - {''})) > 1:
            return Obstacle(f'the {noun} differ ({", ".join(names)})', target_remedy(by, groups))
    # Global, personal and per-node models are comparable: each is what its algorithm delivers.
    if len({scope.model == 'local' for scope in scopes if scope.model}) > 1:
        reason = 'only some variants measure it during local steps'
        return Obstacle(reason, 'compare by `train_set_loss`')
    return Obstacle()


def _different_data(metric: Metric, groups: Sequence[Group]) -> str:
    scored = [group for group in groups if not isnan(metric.measured(group.first))]
    if not scored:
        return ''
    run = scored[0].first
    data = (metric.scope(run) or scope_of(metric.by, run)).data or metric.measure.data
    return different_data(metric.client_data if metric.on_client_splits else data, scored)


def _personal_on_other_labels(metric: Metric, groups: Sequence[Group]) -> Obstacle:
    """Return an obstacle if the metric penalizes personal models for other clients' classes."""
    if metric.on_client_splits or metric.is_custom or not measure_of(metric.scored).score:
        return Obstacle()
    for run in (group.first for group in groups):
        if scope_of(metric.scored, run).data != 'test_set':
            continue
        scope = scope_of('client_accuracy', run)
        gap = value_of('client_accuracy', run) - value_of('final_accuracy', run)
        if (scope.model, scope.data) == ('personal', 'label_mix') and gap > _MAX_PERSONAL_GAP:
            remedy = 'set `learning.client_test_fraction: 0.2`'
            if any('client_accuracy' not in group.first.summary for group in groups):
                remedy = 'compare them with federated algorithms, which score each client'
            return Obstacle("it tests personal models on other clients' classes", remedy)
    return Obstacle()


def _different_rounds(measure: Measure, groups: Sequence[Group]) -> Obstacle:
    """Return why the rounds of the groups cannot be counted against each other.

    A synchronous round is one exchange, whatever work it holds. An asynchronous one is only a
    number of updates.
    """
    is_asynchronous = any(group.first.summary.get('mean_staleness') for group in groups)
    if not measure.in_samples or not is_asynchronous or even(groups, _ROUND_TOLERANCE):
        return Obstacle()
    return Obstacle('the rounds differ in size', f'compare by `{measure.in_samples}`')


def _different_workers(measure: Measure, groups: Sequence[Group]) -> Obstacle:
    """Return an obstacle if the metric leaves out another part of the traffic in each group."""
    if not measure.is_volume or measure.column == 'bytes':
        return Obstacle()
    sizes = {gpus_per_worker(group.first) for group in groups}
    is_alone = any(at(group.first.summary, 'parallelism.workers') == 1 for group in groups)
    if len(sizes) == 1 and not is_alone:
        return Obstacle()
    reason = 'it leaves out the traffic between the GPUs of a worker'
    return Obstacle(reason, 'compare by `bytes_sent`')


def _different_lengths(by: str, groups: Sequence[Group]) -> Obstacle:
    if not depends_on_length(by, groups):
        return Obstacle()
    reason = 'it depends on the number of rounds, which differs'
    return Obstacle(reason, 'stop all runs only by the same `stop.rounds`')
