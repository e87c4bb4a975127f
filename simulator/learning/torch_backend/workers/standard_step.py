"""Count a module's standard step, to which the cost of every other function is related."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, NamedTuple

import numpy as np

from bosphorus.simulator.host.seeding import seeded
from bosphorus.simulator.learning.data.dataset import Samples
from bosphorus.simulator.learning.models.gradient_cost import PASSES_PER_GRADIENT
from bosphorus.simulator.learning.torch_backend.basics.device import Tensor
from bosphorus.simulator.learning.torch_backend.preparation.flops.counter import FlopCounter
from bosphorus.simulator.learning.torch_backend.preparation.inputs import to_tensor
from bosphorus.simulator.learning.torch_backend.preparation.inspection import Behavior
from bosphorus.simulator.learning.torch_backend.preparation.template import Template
from bosphorus.simulator.learning.torch_backend.rounds import in_round


class StandardStep(NamedTuple):
    """The counted FLOPs of a step with the scenario's loss.

    Attributes
    ----------
    per_sample : float
    per_batch : float
        The part that is independent of the batch size, such as that of spectral normalization.
    smallest_batch : int
        A smaller batch is repeated to this size.
    """

    per_sample: float
    per_batch: float
    smallest_batch: int

    def flops(self, batch_size: int) -> float:
        """Return the FLOPs of one step."""
        return self.per_batch + self.per_sample * max(batch_size, self.smallest_batch)


def rounds_up(behavior: Behavior) -> bool:
    """Return whether a step is charged for whole backward passes, as without frozen parameters."""
    return behavior.gradient_passes == PASSES_PER_GRADIENT


def count_standard_step(template: Template, behavior: Behavior) -> StandardStep:
    """Count the step on two trial batches of different sizes, if the module accepts them."""
    inputs, smallest_batch = template.inputs, 1 + behavior.needs_two_samples
    with seeded(0):
        batches = [inputs.trial(extra) for extra in range(1 + behavior.takes_any_batch)]
    small, *larger = [count_initial_step(template, behavior, batch) for batch in batches]
    per_sample = larger[0] - small if larger else small / inputs.size
    return StandardStep(per_sample, small - per_sample * inputs.size, smallest_batch)


def count_initial_step(template: Template, behavior: Behavior, samples: Samples) -> int:
    """Return the FLOPs of the initial module's step on *samples* in round 1."""
    with template.scratch() as module, in_round(1):
        return count_step(template, behavior, module, samples)


def count_step(
    template: Template,
    behavior: Behavior,
    module: Any,
    samples: Samples,
    upload: Callable[..., Tensor] = to_tensor,
) -> int:
    """Return the FLOPs of a forward and a backward pass of *module* with the scenario's loss."""
    import torch

    if behavior.needs_two_samples and len(samples.inputs) == 1:  # as in training
        samples = Samples(*(np.repeat(part, 2, axis=0) for part in samples))
    objective = template.objective()
    with torch.enable_grad(), FlopCounter(rounds_up=rounds_up(behavior)) as counter:
        loss = objective.of(module, samples, upload)
        if loss is not None and loss.requires_grad:
            loss.backward()
        module.zero_grad()
    return int(counter.flops)
