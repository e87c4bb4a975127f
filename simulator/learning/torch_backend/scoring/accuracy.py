"""Find out which class a module's outputs predict, if its loss determines that."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from typing import Any, NamedTuple

import numpy as np

from bosphorus.simulator.learning.models.predictions import Pairs
from bosphorus.simulator.learning.task import NONE
from bosphorus.simulator.learning.torch_backend.basics.device import Tensor
from bosphorus.simulator.learning.torch_backend.preparation.inputs import (
    InputFormat,
    convert_targets,
    to_tensor,
)
from bosphorus.simulator.learning.torch_backend.preparation.objective import Objective, logits_of
from bosphorus.simulator.learning.torch_backend.state.user_state import restoring

_SAMPLES = 8


class Decision(NamedTuple):
    """The rule that turns outputs into predicted classes.

    Attributes
    ----------
    axis : int, optional
        The axis of the classes, on which the largest output wins. None for one output per target.
    threshold : float
        The single output from which class 1 is predicted.
    ignored : tuple of int
        The labels that do not count as targets.
    """

    axis: int | None
    threshold: float = 0.0
    ignored: tuple[int, ...] = (NONE,)

    def count_correct(
        self, logits: Tensor, targets: Tensor, pairs: Pairs | None = None
    ) -> tuple[int, int]:
        """Return the numbers of correct predictions and of targets. Non-finite ones are wrong.

        The targets and their predictions are appended to *pairs*.
        """
        if self.axis is None:
            logits = logits.reshape(targets.shape)
            predicted, is_finite = (logits >= self.threshold).long(), logits.isfinite()
        else:
            predicted, is_finite = logits.argmax(self.axis), logits.isfinite().all(self.axis)
        is_target = self.is_target(targets)
        if pairs is not None and predicted.shape == targets.shape:
            classes = predicted.masked_fill(~is_finite, -1)
            pairs.append(np.array([targets[is_target].tolist(), classes[is_target].tolist()], int))
        return int(((predicted == targets) & is_finite & is_target).sum()), int(is_target.sum())

    def is_target(self, targets: Tensor) -> Tensor:
        """Return a mask of the labels that count."""
        mask = targets != self.ignored[0]
        for label in self.ignored[1:]:
            mask &= targets != label
        return mask


def find_decision(
    module: Any, inputs: InputFormat, objective: Objective, outputs: Any
) -> Decision | None:
    """Return the decision rule of a module with these trial *outputs*, or None if it is uncertain.

    A custom loss confirms a rule if its gradient moves undecided outputs toward the targets.
    """
    import torch

    task, logits = inputs.task, logits_of(outputs)
    if not task.labels or inputs.step is not None or not isinstance(logits, torch.Tensor):
        return None
    if not objective.is_custom:
        axis = 1 if task.target_shape else -1
        return Decision(None if objective.predictions(outputs).shape[axis] == 1 else axis)
    with suppress(Exception), restoring([module]):  # the loss may fail on made-up outputs
        return next(_Probe(module.eval(), inputs, objective).confirmed_rules(), None)
    return None


def forward_decision(
    module: Any, inputs: InputFormat, objective: Objective, outputs: Any
) -> Decision | None:
    """Like `find_decision`, for a `forward` whose loss is unknown."""
    decision = find_decision(module, inputs, objective, outputs)
    if decision and decision.axis is None and _Probe(module, inputs, objective).is_probability():
        return decision._replace(threshold=0.5)
    return decision


def assumed_decision(inputs: InputFormat, outputs: Any) -> Decision | None:
    """Return the rule that reads trial *outputs* as logits, or None if their shape does not fit."""
    import torch

    task, logits = inputs.task, logits_of(outputs)
    if not task.labels or inputs.step is not None or not isinstance(logits, torch.Tensor):
        return None
    targets = inputs.trial().targets
    if logits.numel() == targets.size:
        return Decision(None)
    return Decision(-1) if logits.shape[:-1] == targets.shape else None


class _Probe:
    """Differentiates a loss with respect to made-up outputs."""

    def __init__(self, module: Any, inputs: InputFormat, objective: Objective):
        self._module, self._inputs, self._objective = module, inputs, objective
        self._samples = inputs.real_trial(_SAMPLES)
        self._targets = to_tensor(convert_targets(self._samples.targets))

    def confirmed_rules(self) -> Iterator[Decision]:
        shape, targets = self._logits().shape, self._targets
        ignored = (NONE, *self._ignored_labels())
        if shape.numel() == targets.numel():
            rule = Decision(None, 0.5 if self.is_probability() else 0.0, ignored)
            if self._confirms_threshold(rule):
                yield rule
            return
        for axis in (len(shape) - 1, 1):
            if (*shape[:axis], *shape[axis + 1 :]) == targets.shape:
                rule = Decision(axis, 0.0, ignored)
                slopes = self._slopes(1 / shape[axis], targets).movedim(axis, -1)
                is_moved = (slopes.amin(-1) < slopes.amax(-1)) & rule.is_target(targets)
                if is_moved.any() and (slopes.argmin(-1) == targets)[is_moved].all():
                    yield rule

    def _confirms_threshold(self, rule: Decision) -> bool:
        """Return whether the loss pulls the two classes apart, from the threshold on."""
        is_target = rule.is_target(self._targets)
        if (self._targets[is_target] > 1).any():
            return False
        for label in (0, 1):
            direction = 2 * label - 1
            targets = self._targets.masked_fill(is_target, label)
            targets.view(-1)[0] = 1 - label  # some losses are constant with only one class
            slopes = self._slopes(rule.threshold + direction / 4, targets).reshape(targets.shape)
            pulls = -direction * slopes[targets == label]
            if not ((pulls >= 0).all() and (pulls > 0).any()):
                return False
        return True

    def _ignored_labels(self) -> Iterator[int]:
        """Yield the labels that the loss skips, such as a padding token or 255 in a mask."""
        if self._targets.ndim == 1:
            return
        for label in sorted({0, 1, self._inputs.task.outputs - 1}):
            with suppress(Exception):  # such as a label that the loss does not know
                targets = self._targets.clone()
                targets[:, ::2] = label
                slopes = self._slopes(0.25, targets)
                uniform = self._slopes(0.25, targets.fill_(label))
                if slopes.nan_to_num().any() and not uniform.nan_to_num().any():
                    yield label

    def is_probability(self) -> bool:
        """Return whether the outputs stay between 0 and 1 under very different weights."""
        import torch

        for _ in range(3):
            with restoring([self._module]), torch.no_grad():
                leaves = [leaf for leaf in self._module.parameters() if leaf.requires_grad]
                for leaf in leaves:
                    leaf.add_(torch.randn_like(leaf), alpha=leaf.numel() ** -0.25)
                for _ in range(2):
                    if ((self._logits() - 0.5).abs() > 0.5).any():
                        return False
                    for leaf in leaves:
                        leaf.neg_()
        return True

    def _logits(self) -> Tensor:
        return logits_of(self._inputs.run(self._module, self._samples))

    def _slopes(self, value: float, targets: Tensor) -> Tensor:
        """Return the gradient of the loss with respect to outputs that all equal *value*."""
        import torch

        with torch.enable_grad():
            outputs = self._inputs.run(self._module, self._samples)
            logits = logits_of(outputs)
            logits.data = torch.full_like(logits, value)  # also inside an output object
            return torch.autograd.grad(self._objective(outputs, targets), logits)[0]
