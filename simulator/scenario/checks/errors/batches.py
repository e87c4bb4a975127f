"""Checks of runs whose batches are random, or whose samples are read on demand."""

from __future__ import annotations

from collections.abc import Iterator

import numpy as np

from bosphorus.simulator.assembly.learning import crop_of
from bosphorus.simulator.keys.schema import Scenario
from bosphorus.simulator.learning import Dataset
from bosphorus.simulator.learning.data.on_demand import lazy_inputs
from bosphorus.simulator.registry import AttackProperties
from bosphorus.simulator.robust.attacks import Shard, poison_samples
from bosphorus.simulator.signatures import Choice, Violation

TRIAL_SAMPLES = 256


def check_random_batches(scenario: Scenario, data: Dataset) -> Iterator[Violation]:
    """Yield an error for each setting that requires the training samples to be a fixed array."""
    section, training = scenario.learning, scenario.training
    assert section is not None  # noqa: S101
    lazy = lazy_inputs(data.train.inputs)
    if crop_of(section):
        cause, remedy = '`crop` and `flip` change them in every batch', 'Remove `crop` and `flip`'
    elif lazy is not None and not lazy.can_be_stored:
        cause, remedy = f'{data.name} {lazy.reason}', 'Pass a smaller or deterministic dataset'
    else:
        return
    if section.distillation is not None:
        message = f'The teacher labels fixed training samples, but {cause}. {remedy}.'
        yield Violation(('learning', 'distillation'), message, at_key=True)
    if training.properties.timeless:
        message = f'{training.name} requires fixed training samples, but {cause}. {remedy}.'
        yield Violation(('training', training.name), message, at_key=True)


def poisoning_errors(attack: Choice[AttackProperties], data: Dataset) -> Iterator[str]:
    """Yield an error if a data poisoning attack cannot change samples that are read on demand."""
    if (lazy := lazy_inputs(data.train.inputs)) is None:
        return
    rows = np.unique(np.linspace(0, len(lazy) - 1, TRIAL_SAMPLES).astype(int))
    inputs = lazy[rows]
    shard = Shard(inputs.copy(), data.train.targets[rows], data.task.outputs)
    poisoned = poison_samples(attack, shard, np.random.default_rng(0))
    if problem := lazy.poisoning_problem(inputs, poisoned.inputs):
        yield problem
