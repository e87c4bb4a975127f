"""Check that `learning.global_batch_size` can be divided among the workers."""

from __future__ import annotations

from collections.abc import Iterator

from bosphorus.simulator.assembly.setup import RunSetup
from bosphorus.simulator.diagnostics.notices import plural
from bosphorus.simulator.signatures import Violation


def check_global_batch(setup: RunSetup) -> Iterator[Violation]:
    """Yield an error unless every worker gets the same number of samples of the global batch."""
    learning, place = setup.scenario.learning, ('learning', 'global_batch_size')
    if learning is None or (size := learning.global_batch_size) is None:
        return
    if setup.scenario.parallelism is not None:
        message = 'A plan takes its batch from `parallelism.global_batch_size`. Remove this key.'
        yield Violation(place, message, at_key=True)
        return
    batches = setup.replica_count * learning.passes_per_step
    if batches and size % batches:
        factors = plural(setup.replica_count, 'data-parallel worker')
        if learning.passes_per_step > 1:
            factors += f' x {learning.passes_per_step} accumulation steps'
        below = size - size % batches
        nearest = ' or '.join(str(multiple) for multiple in (below, below + batches) if multiple)
        message = (
            f'Expected a multiple of {batches} ({factors}), found {size}. Use {nearest}, or change '
            'the number of workers.'
        )
        yield Violation(place, message)
