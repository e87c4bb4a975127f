"""Greedy decoding: repeatedly append the model's most likely next token."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.learning.arrays import Floats
from bosphorus.simulator.learning.models import Model
from bosphorus.simulator.learning.task import NONE, Task

Tokens = NDArray[np.integer[Any]]


def continue_prompt(
    model: Model,
    parameters: Floats,
    task: Task,
    given: Tokens,
    count: int,
    unsaid: Sequence[int] = (),
) -> Tokens:
    """Extend a prompt by *count* tokens with greedy decoding.

    The prompt *given* has shape (n,). Tokens in *unsaid* are never generated. The model sees its
    own output, up to the context length it was trained with.

    Raises
    ------
    DataError
        If the model does not predict next tokens, or the prompt is empty.

    Examples
    --------
    >>> from bosphorus.simulator.learning.models.ngram import ngram
    >>> task = Task((3,), 4, tokens=4, steps=3, causal=True)
    >>> model = ngram(task, n=2)
    >>> counts = model.counts(np.array([[[0, 1, 2]]]), np.array([[[1, 2, 0]]]))[0]
    >>> continue_prompt(model, counts, task, np.array([0]), 4).tolist()
    [0, 1, 2, 0, 1]
    """
    if not (task.tokens and task.causal) or task.source:
        raise DataError(
            'This model does not predict next tokens. Use a model that was trained on text.'
        )
    if not len(given):
        raise DataError('The prompt is empty. Pass at least one token.')
    tokens = list(given)
    for _ in range(count):
        context = tokens[-task.inputs[0] :]
        # the model is causal, so it ignores the padding
        window = np.array(context + [NONE] * (task.inputs[0] - len(context)))
        outputs = model.outputs(parameters[None], window[None, None])[0, 0]
        scores = outputs[len(context) - 1].copy()
        scores[list(unsaid)] = -np.inf
        tokens.append(int(scores.argmax()))
    return np.array(tokens)
