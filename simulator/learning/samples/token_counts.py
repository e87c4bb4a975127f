"""Count the tokens that next-token training processes."""

from __future__ import annotations

import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.learning.data import Dataset, Samples
from bosphorus.simulator.learning.data.on_demand import lazy_inputs
from bosphorus.simulator.learning.task import NONE, Task

_ESTIMATE_SAMPLES = 64  # of a dataset that is read on demand


def predicts_next_token(task: Task) -> bool:
    """Return whether *task* is causal language modeling, with a target for each input token."""
    return bool(task.tokens and task.causal and task.inputs == (task.steps,))


def count_tokens(samples: Samples) -> NDArray[np.intp]:
    """Return the number of input tokens of each sample, up to its last target.

    A prompt therefore counts although it has no targets, and padding does not.

    Examples
    --------
    >>> inputs, targets = np.array([[5, 6, 7, -1]]), np.array([[-1, 7, -1, -1]])
    >>> count_tokens(Samples(inputs, targets)).tolist()
    [2]
    """
    targets = samples.targets
    is_soft = targets.ndim > 2  # a teacher's probabilities, which are NaN where there is no target
    has_target = ~np.isnan(targets[..., 0]) if is_soft else targets != NONE
    is_used = np.logical_or.accumulate(has_target[:, ::-1], axis=1)[:, ::-1]
    return np.asarray((is_used & (samples.inputs != NONE)).sum(axis=1))


def mean_tokens(data: Dataset) -> float:
    """Return the mean of `count_tokens` over the training set, estimated if that is not stored."""
    inputs, targets = data.train
    if lazy_inputs(inputs) is not None:
        rows = np.linspace(0, len(inputs) - 1, _ESTIMATE_SAMPLES).astype(int)
        inputs, targets = inputs[rows], targets[rows]
    return max(1.0, float(count_tokens(Samples(inputs, targets)).mean()))
