"""Reject settings that are ambiguous or cannot be right on the run's dataset."""

from __future__ import annotations

from collections.abc import Iterator

from bosphorus.simulator.keys.schema import Learning, Scenario
from bosphorus.simulator.learning import Dataset
from bosphorus.simulator.learning.data.joined_tables import FILE
from bosphorus.simulator.learning.samples.held_out import NEEDS_CLIENT_TESTS
from bosphorus.simulator.signatures import Violation


def check_site_files(section: Learning, data: Dataset, workers: int) -> Iterator[Violation]:
    """Require a `partition` for several files, which may be sites or mere parts of one table."""
    paths = section.data.options.get('path')
    files = len(paths) if isinstance(paths, list | tuple) else 1
    if 'partition' in section.model_fields_set or min(files, workers) < 2:
        return
    if FILE not in data.columns:
        return
    steps = []
    if data.columns[FILE].dtype.kind == 'U':  # the added column would hold integers
        steps.append(f'rename their column `{FILE}`')
    if files < workers:
        steps.append(f'use {files} workers')
    order = ', in_order: true' if files <= workers else ''
    steps.append(f'add `partition: {{column: {{name: {FILE}{order}}}}}` to `learning`')
    yield Violation(
        ('learning', 'data'),
        f'The data has {files:,} files, so it requires a partition. To keep each file on one '
        f'worker, {" and ".join(steps)}. To shuffle their rows among the workers, add '
        '`partition: iid`.',
        at_key=True,
    )


def check_client_tests(scenario: Scenario, partitioned: Dataset) -> Iterator[Violation]:
    """Require test splits for personal models, unless the clients differ only in their labels."""
    if not partitioned.held_out.lacks_client_tests or scenario.timing_only:
        return
    training = scenario.training
    if training.properties.personal or training.properties.local_layers(**training.options):
        yield Violation(('learning', 'partition'), NEEDS_CLIENT_TESTS, at_key=True)


def check_loss_targets(scenario: Scenario, section: Learning, data: Dataset) -> Iterator[Violation]:
    """Reject a target for the loss of standardized targets that is met without training."""
    # Always predicting the mean has a squared error of 1 per target, which built-in models halve.
    baseline = (1.0 if section.model.is_custom else 0.5) * len(data.target_scales)
    for place, value, alternative in (
        (('stop', 'loss'), scenario.stop.loss, 'stop.metric'),
        (('evaluate', 'target_loss'), scenario.evaluate.target_loss, 'evaluate.target'),
    ):
        if value is not None and 0 < baseline <= value:
            yield Violation(
                place,
                f'Expected a loss below {baseline:g}, which always predicting the mean of the '
                f"standardized targets reaches, found {value:g}. For an error in the target's own "
                f'units, replace it with `{alternative}: {{rmse: {value:g}}}`, and add `rmse` to '
                '`evaluate.also`.',
            )
