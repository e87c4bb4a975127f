"""Check that an optimizer can accumulate the counts of an n-gram model."""

from __future__ import annotations

import numpy as np

from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.learning.optimizers.optimizer import Optimizer


def check_counting(optimizer: Optimizer) -> None:
    """Check that the optimizer's step is proportional to the gradient, as counting requires.

    Raises
    ------
    DataError
        If the optimizer normalizes its steps.

    Examples
    --------
    >>> from bosphorus.simulator.learning.optimizers.adaptive import adam
    >>> check_counting(adam())
    Traceback (most recent call last):
    bosphorus.simulator.diagnostics.errors.DataError: This optimizer normalizes its steps, so it \
cannot accumulate n-gram counts. Use `sgd` with `lr` set to the number of workers.
    """
    parameters, counts = np.zeros(2, np.float32), np.array([1, 10], np.float32)
    moved, _ = optimizer.update(-counts, optimizer.init(parameters), parameters)
    if not np.allclose(moved, moved[0] * counts, rtol=0.01):
        raise DataError(
            'This optimizer normalizes its steps, so it cannot accumulate n-gram counts. Use '
            '`sgd` with `lr` set to the number of workers.'
        )
