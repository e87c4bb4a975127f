"""Compute the outputs of the models behind the test scores, and a regression's final `rmse`."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from typing import Any, TypeAlias

import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.learning import Learning, Samples
from bosphorus.simulator.learning.arrays import Floats
from bosphorus.simulator.learning.scores.output_scores import (
    OutputsAndTargets,
    compute_outputs,
    in_target_units,
    root_mean_square_error,
)
from bosphorus.simulator.learning.torch_backend.detection import is_torch_model
from bosphorus.simulator.training.measurement.progress.evaluations import ScoredModel, map_tested
from bosphorus.simulator.training.measurement.progress.scoreboard import Scoreboard

Transform: TypeAlias = Callable[[NDArray[Any]], Any]


def tested_outputs(
    learning: Learning, models: Sequence[ScoredModel], transform: Transform | None = None
) -> list[OutputsAndTargets]:
    """Return the outputs of each model on its test samples after *transform*, and the targets."""
    model, data = learning.model, learning.data
    if transform is not None and data.raw is not None:
        raise DataError(
            'view.test_outputs: `transform` requires inputs that are arrays, but the samples of '
            'this dataset are other objects. Change them in a metric of the `Trainable` instead.'
        )

    def compute(parameters: Floats, samples: Samples, statistics: Floats) -> OutputsAndTargets:
        if transform is not None:
            inputs = _transformed(samples.inputs, transform, data.task.tokens)
            samples = Samples(inputs, samples.targets)
        if is_torch_model(model):
            outputs = model.scorer.outputs_of_predict(parameters, samples, statistics)
            if outputs is not None:
                return in_target_units(outputs.astype(np.float64), samples.targets, data)
        return compute_outputs(model, parameters, samples, statistics, data)

    return map_tested(compute, learning, models)


def _transformed(inputs: Any, transform: Transform, tokens: int) -> NDArray[Any]:
    """Apply *transform* to a copy, and check the result, because compiled models do not."""
    copy = np.array(inputs[:])
    result = transform(copy)
    changed = np.asarray(result)
    if changed.shape != copy.shape:
        found = 'None' if result is None else f'shape {changed.shape}'
        raise DataError(
            f'view.test_outputs: Expected `transform` to return shape {copy.shape}, found {found}. '
            'Return all inputs, and select among the outputs.'
        )
    if tokens and (changed.dtype.kind not in 'iu' or changed.min() < -1 or changed.max() >= tokens):
        raise DataError(
            f'view.test_outputs: Expected `transform` to return token ids below {tokens}, found '
            f'{changed.dtype} from {changed.min()} to {changed.max()}. Return integers, with -1 '
            'for padding.'
        )
    if copy.dtype.kind in 'iu' and not np.array_equal(changed.astype(copy.dtype), changed):
        raise DataError(
            f'view.test_outputs: Expected `transform` to return values of type {copy.dtype}, like '
            'the inputs, found others. Round and clip the result.'
        )
    return np.ascontiguousarray(changed, copy.dtype)


def record_rmse(board: Scoreboard, learning: Learning) -> None:
    """Add the error in the targets' own units to the final scores, if the loss is not in them."""
    if not learning.data.target_scales:
        return
    kept = board.evaluations.kept()
    models = kept.tested or board.evaluations.scored_models()
    if not models or 'rmse' in kept.values or 'rmse' in board.metrics:  # listed, or a user's
        return
    with suppress(DataError):  # a custom step or loss need not have outputs that match the targets
        # A step's `predict` is left out, because nothing says that its outputs are the targets'.
        compute = partial(compute_outputs, learning.model, data=learning.data)
        kept.values['rmse'] = root_mean_square_error(map_tested(compute, learning, models))
        kept.scopes['rmse'] = kept.scopes['test_loss']
