"""Pad the batches of a user's step or loss with values that it accepts, and check its masking.

Only Bosphorus's own datasets are concerned. The samples of a user's dataset keep their values.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from itertools import product
from math import isclose
from typing import Any

import numpy as np

from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.diagnostics.tracebacks import described_error
from bosphorus.simulator.host.seeding import seeded
from bosphorus.simulator.learning.data.dataset import Samples
from bosphorus.simulator.learning.data.on_demand import IGNORE_INDEX
from bosphorus.simulator.learning.task import NONE
from bosphorus.simulator.learning.torch_backend.preparation.inputs import (
    InputFormat,
    convert_targets,
    to_tensor,
)
from bosphorus.simulator.learning.torch_backend.preparation.objective import Objective
from bosphorus.simulator.learning.torch_backend.state.user_state import restoring

_TOLERANCE = 1e-4  # relative; shorter rows round differently


def padded_trial(inputs: InputFormat) -> Samples | None:
    """Return a trial batch with the shortest sample and the one with the fewest targets.

    The result is None if no sample has padding or lacks a target.
    """
    dataset, task = inputs.data.dataset, inputs.task
    if dataset is None or dataset.forms or dataset.raw or not task.tokens or len(task.inputs) > 1:
        return None
    for samples in (dataset.train, dataset.test):
        has_targets = (samples.targets != NONE).reshape(len(samples.targets), -1)
        lacking = [(samples.inputs == NONE).sum(axis=1), (~has_targets).sum(axis=1) * task.labels]
        if rows := [(own * has_targets.any(axis=1)).argmax() for own in lacking if own.any()]:
            return Samples(*(array[np.resize(rows, inputs.size)] for array in samples))
    return None


def with_step_padding(fresh: Callable[[], tuple[Any, Any]], inputs: InputFormat) -> InputFormat:
    """Replace -1 in the inputs and in the targets, where a step fails on it.

    *fresh* returns a copy of the module and its loss. Inputs get the module's padding token, and
    targets PyTorch's -100.

    Raises
    ------
    DataError
        If the step accepts no padding, but works without it.
    """
    if inputs.step is None or (samples := padded_trial(inputs)) is None:
        return inputs
    module, _ = fresh()
    errors = []
    for label, token in product((NONE, IGNORE_INDEX), (NONE, padding_token(module))):
        candidate = replace(inputs, padding=token, task=inputs.task._replace(ignore_index=label))
        try:
            _step_loss(module, candidate, samples)
        except Exception as error:  # noqa: BLE001 - the user's code can raise anything
            errors.append(error)
        else:
            return candidate
    try:
        _step_loss(module, inputs, Samples(*(np.maximum(array, 0) for array in samples)))
    except Exception:  # noqa: BLE001 - it has another cause, which the next trial reports
        return inputs
    raise DataError(
        f'torch: The step fails on padded samples: {described_error(errors[1])} Positions without '
        'a target have the label -1. Leave them out, as with `ignore_index=-1`.'
    )


def with_loss_padding(module: Any, loss: Any, inputs: InputFormat) -> InputFormat:
    """Label missing targets with -100 for a user's loss that fails on -1, as PyTorch's do."""
    if loss is None or inputs.step or not inputs.task.steps:
        return inputs
    if (samples := padded_trial(inputs)) is None:
        return inputs
    for label in (NONE, IGNORE_INDEX):
        candidate = replace(inputs, task=inputs.task._replace(ignore_index=label))
        with suppress(Exception), restoring([module, loss]), seeded(0):
            objective = Objective(candidate, loss, candidate.run(module, candidate.trial()))
            objective(candidate.run(module, samples), to_tensor(convert_targets(samples.targets)))
            return candidate
    return inputs


def padding_token(module: Any, *, reads_config: bool = True) -> int:
    """Return the padding token that a module's `config` or embeddings declare, or else 0."""
    import torch

    tables = [layer for layer in module.modules() if isinstance(layer, torch.nn.Embedding)]
    declared = [table.padding_idx for table in tables]
    if reads_config:
        declared.insert(0, getattr(getattr(module, 'config', None), 'pad_token_id', None))
    return int(next((token for token in declared if token is not None and token >= 0), 0))


def counts_padding(module: Any, inputs: InputFormat) -> bool:
    """Return whether the padding of a sample may change the loss that a step returns."""
    if inputs.step is None or (samples := padded_trial(inputs)) is None:
        return False
    padded = Samples(*(np.repeat(array[:1], inputs.size, axis=0) for array in samples))
    if (length := int((padded.inputs[0] != NONE).sum())) == padded.inputs.shape[1]:
        return False
    is_per_step = padded.targets.shape == padded.inputs.shape
    targets = padded.targets[:, :length] if is_per_step else padded.targets
    others = [Samples(padded.inputs[:, :length], targets)]
    if is_per_step:  # for a module that needs rows of the full length
        token = (max(0, inputs.padding) + 1) % inputs.task.tokens
        others.append(
            Samples(np.where(padded.inputs == NONE, token, padded.inputs), padded.targets)
        )
    for other in others:
        with suppress(Exception):  # the user's code can raise anything
            losses = [_step_loss(module.eval(), inputs, batch) for batch in (padded, other)]
            return not isclose(*losses, rel_tol=_TOLERANCE)
    return True


def _step_loss(module: Any, inputs: InputFormat, samples: Samples) -> float:
    import torch

    with restoring([module, inputs.step]), seeded(0), torch.no_grad():
        loss = inputs.run(module, samples)
        return float(loss) if torch.is_tensor(loss) and loss.numel() == 1 else 0.0
