"""Divide `learning.global_batch_size` among the workers."""

from __future__ import annotations

from bosphorus.simulator.assembly.setup import build_setup
from bosphorus.simulator.diagnostics.errors import BosphorusError
from bosphorus.simulator.keys.schema import Scenario


def with_local_batch_size(scenario: Scenario) -> Scenario:
    """Return *scenario* with the `batch_size` that its `global_batch_size` implies.

    The scenario checks reject a global batch that cannot be divided equally.
    """
    learning = scenario.learning
    if learning is None or learning.global_batch_size is None:
        return scenario
    try:
        batches = build_setup(scenario).replica_count * learning.passes_per_step
    except (BosphorusError, ValueError):  # reported by the scenario checks, with its position
        return scenario
    size = max(1, learning.global_batch_size // max(1, batches))
    learning = learning.model_copy(update={'batch_size': size})
    return scenario.model_copy(update={'learning': learning})
