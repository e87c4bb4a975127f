"""The requirements of algorithms that run their own functions on the model."""

from __future__ import annotations

from collections.abc import Collection
from typing import Any

from bosphorus.simulator.diagnostics.errors import AlgorithmError
from bosphorus.simulator.learning.torch_backend.detection import is_torch_model
from bosphorus.simulator.training.basics.footprint.scale import Scale


class UnsuitableLearningError(AlgorithmError):
    """Raised if an algorithm cannot work with the scenario's model or optimizer."""


def function_problem(calls: Collection[str], model: Any, scale: Scale, passes_per_step: int) -> str:
    """Return why programs cannot make the *calls* ``'step'`` and ``'call'``, or '' if they can."""
    if 'step' not in calls and 'call' not in calls:
        return ''
    if scale.large is not None:
        return (
            'The algorithm runs its own function on the model, whose cost on a simulated larger '
            'model is unknown. Remove `learning.simulate_as`, and train a PyTorch module.'
        )
    if not is_torch_model(model):
        return (
            'The algorithm runs its own function on the model, which requires a PyTorch module, '
            'but `learning.model` is a NumPy model. Pass a `torch.nn.Module`, or name one from a '
            'plug-in file.'
        )
    if not model.workers.is_copyable:
        return (
            f'The algorithm runs its own function on copies of the module, but `{model.root}` '
            'cannot be copied. Let `copy.deepcopy` work on it, and let its code reach it only '
            'through `self`.'
        )
    if 'step' in calls and passes_per_step > 1:
        return (
            "The algorithm's `step` gets one batch per optimizer step. Remove "
            '`learning.gradient_accumulation_steps`, and increase `learning.batch_size`.'
        )
    return ''
