"""Gradient accumulation for models that compute their gradients on NumPy arrays."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from numpy.typing import NDArray

from bosphorus.simulator.learning.arrays import Floats
from bosphorus.simulator.learning.gradients.regularization import Regularized
from bosphorus.simulator.learning.models import Gradients, Model


def accumulate(
    model: Model,
    parameters: Floats,
    inputs: NDArray[Any],
    targets: NDArray[Any],
    noise: Floats | None,
    passes: Sequence[slice],
) -> tuple[Floats, Floats, list[Floats]]:
    """Return the workers' mean losses and gradients over *passes*, and each pass's statistics.

    The arguments are those of `Model.losses_and_gradients`, and *passes* divide the batch.
    """
    if isinstance(model, Regularized):  # clipping applies to the mean, not to each pass
        mean = accumulate(model.inner, parameters, inputs, targets, noise, passes)
        model.regularize(parameters, mean[0], mean[1])
        return mean

    def run_pass(part: slice) -> Gradients:
        own_noise = None if noise is None else noise[:, part]
        return model.losses_and_gradients(parameters, inputs[:, part], targets[:, part], own_noise)

    losses, gradients, first_statistics = run_pass(passes[0])
    statistics = [first_statistics]
    if len(passes) == 1:
        return losses, gradients, statistics
    for loss, gradient, measured in map(run_pass, passes[1:]):
        losses = losses + loss
        gradients = gradients + gradient
        statistics.append(measured)
    return losses / len(passes), gradients / len(passes), statistics
