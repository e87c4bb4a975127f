"""Step several PyTorch optimizers as one, such as Muon for matrices and AdamW for the rest."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from bosphorus.simulator.diagnostics.errors import DataError


class JointOptimizer:
    """Optimizers of different parameters, which apply the gradient of one loss.

    Raises
    ------
    DataError
        If a parameter belongs to more than one of the *parts*.
    """

    def __init__(self, parts: Sequence[Any]):
        self.parts = [*parts]
        if sum(len(parameter_ids(part)) for part in parts) > len(parameter_ids(self)):
            raise DataError(
                'Expected one PyTorch optimizer per parameter, found several. Give each parameter '
                'to only one of the optimizers.'
            )

    @property
    def param_groups(self) -> list[dict[str, Any]]:
        """The parameter groups of all parts."""
        return [group for part in self.parts for group in part.param_groups]

    def step(self) -> None:
        """Step each part."""
        for part in self.parts:
            part.step()

    def zero_grad(self, *arguments: Any, **options: Any) -> None:
        """Clear the gradients of each part."""
        for part in self.parts:
            part.zero_grad(*arguments, **options)


class _JointOptimizerWithModes(JointOptimizer):
    def train(self) -> None:
        for part in filter(has_eval, self.parts):
            part.train()

    def eval(self) -> None:
        for part in filter(has_eval, self.parts):
            part.eval()


def join_optimizers(parts: Sequence[Any]) -> Any:
    """Return one optimizer that steps all *parts*."""
    if len(parts) == 1:
        return parts[0]
    return (_JointOptimizerWithModes if any(map(has_eval, parts)) else JointOptimizer)(parts)


def has_eval(optimizer: Any) -> bool:
    """Return whether an optimizer has other weights for evaluation, as schedule-free ones do."""
    return all(callable(getattr(optimizer, name, None)) for name in ('train', 'eval'))


def parameter_ids(optimizer: Any) -> set[int]:
    """Return the identities of an optimizer's parameters."""
    return {id(parameter) for group in optimizer.param_groups for parameter in group['params']}
