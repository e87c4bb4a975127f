"""Caveats on what a score means on the study's dataset: rare classes and standardized targets."""

from __future__ import annotations

from collections.abc import Iterator

from bosphorus.analysis.reading.load import Run
from bosphorus.analysis.report.study import Study
from bosphorus.analysis.report.summary.outcomes import variant_labels
from bosphorus.analysis.report.summary.sentence import EMPTY, Phrase, compose, join_few
from bosphorus.analysis.text import number
from bosphorus.analysis.values.endings import stop_target
from bosphorus.analysis.values.run_values import run_target
from bosphorus.simulator.results.metric_names import builtin_results

_ACCURACIES = ('test_accuracy', 'average_model_accuracy')


def target_beats_majority(study: Study, _: object) -> Iterator[Phrase]:
    """Point out a target accuracy that a model can reach without learning anything."""
    trivial = {group: run for group in study.groups for run in group.runs if _trivial_target(run)}
    if trivial:
        run = next(iter(trivial.values()))
        names = join_few(variant_labels(study, list(trivial)))
        yield compose(
            'Always predicting the majority class scores {:.3f} and meets the target of {:g}{}; '
            'add `balanced_accuracy` to `evaluate.also`, and set the target on it',
            run.manifest['commonest'],
            _trivial_target(run),
            compose(' for {}', names) if len(trivial) < len(study.groups) else EMPTY,
        )


def _trivial_target(run: Run) -> float | None:
    majority = run.manifest.get('commonest')
    for target in filter(None, (run_target(run), stop_target(run))):
        if majority and target.figure in _ACCURACIES and target.is_met(majority):
            return target.value
    return None


def loss_target_fits_scale(study: Study, _: object) -> Iterator[Phrase]:
    """Point out a target loss that an untrained model meets on standardized targets."""
    if any(all(map(_meets_loss_untrained, group.runs)) for group in study.groups):
        yield compose(
            'The loss is that of standardized targets, and met its target before training; for '
            "the targets' own units, add `rmse` to `evaluate.also`, and set the target on it"
        )


def _meets_loss_untrained(run: Run) -> bool:
    target = run_target(run)
    is_scaled = target and target.figure == 'test_loss' and run.manifest.get('target_scales')
    return bool(is_scaled) and run.summary.get('time_to_target') == 0


def note_standardized_targets(study: Study) -> Phrase:
    """State that the losses are not in the units of the regression targets."""
    groups = [group for group in study.groups if group.first.manifest.get('target_scales')]
    if not groups:
        return EMPTY
    names = join_few(variant_labels(study, groups))
    first, *others = {std for group in groups for _, std in group.first.manifest['target_scales']}
    has_rmse = any('rmse' in builtin_results(group.first.summary) for group in groups)
    return compose(
        'The losses{} are those of standardized targets{}{}',
        compose(' of {}', names) if len(groups) < len(study.groups) else EMPTY,
        '' if others else f', which were divided by their standard deviation of {number(first)}',
        "; the root-mean-square error is in the targets' own units" * has_rmse,
    )
