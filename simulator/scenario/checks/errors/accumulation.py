"""Check that a run can accumulate gradients."""

from __future__ import annotations

from collections.abc import Iterator

from bosphorus.simulator.keys.schema import Scenario
from bosphorus.simulator.keys.sections.batches import FULL, MAX_BATCH_SIZE, written_sizes
from bosphorus.simulator.signatures import Violation


def check_accumulation(scenario: Scenario) -> Iterator[Violation]:
    """Yield an error if `learning.gradient_accumulation_steps` conflicts with another key."""
    learning, training = scenario.learning, scenario.training
    if learning is None or learning.gradient_accumulation_steps is None:
        return
    sizes = written_sizes(learning.batch_size)
    if scenario.parallelism is not None:
        message = (
            'A plan already accumulates gradients over its micro-batches. Remove this key, and set '
            '`parallelism.global_batch_size` and `parallelism.micro_batch_size`.'
        )
    elif learning.passes_per_step == 1:
        return
    elif training.properties.splits_model or training.properties.timeless:
        message = (
            f'This key applies to data-parallel training, not to {training.name}. Remove it. To '
            'accumulate gradients in a split model, use `micro_batches` of `pipeline`, or '
            '`parallelism`.'
        )
    elif FULL in sizes:
        message = (
            f'With `batch_size: {FULL}`, every pass would use the same samples. Set '
            '`learning.batch_size` to the number of samples in one pass.'
        )
    elif (samples := learning.passes_per_step * max(sizes)) > MAX_BATCH_SIZE:
        message = (
            f'Expected at most {MAX_BATCH_SIZE:,} samples per step, found {samples:,}. Reduce this '
            'value or `learning.batch_size`.'
        )
    else:
        return
    yield Violation(('learning', 'gradient_accumulation_steps'), message, at_key=True)
