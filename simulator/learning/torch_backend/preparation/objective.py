"""The loss and the predictions that follow from a module's outputs."""

from __future__ import annotations

import re
import warnings
from collections.abc import Callable, Mapping
from contextlib import suppress
from copy import deepcopy
from typing import Any

from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.identity.loss_digest import loss_digest
from bosphorus.simulator.learning.data.dataset import Samples
from bosphorus.simulator.learning.task import NONE
from bosphorus.simulator.learning.torch_backend.basics.device import Tensor
from bosphorus.simulator.learning.torch_backend.preparation.inputs import (
    InputFormat,
    convert_targets,
    to_tensor,
)

STEP_ADVICE = (
    'If the module computes its own loss from the targets, pass `Trainable(module, step=...)` with '
    'a step that returns that loss. For `(logits, loss)`, the step is '
    '`lambda module, batch: module(*batch)[1]`.'
)


class Objective:
    """The loss of a module.

    Parameters
    ----------
    inputs : InputFormat
        If it has a step, the outputs are already the loss.
    custom : callable, optional
        The user's loss. By default, it is the mean cross-entropy or half the squared error.
    outputs : object
        What the module has returned in a trial pass.

    Attributes
    ----------
    name : str
    digest : str or None
        The `loss_digest` of a custom loss.
    is_custom : bool
        Whether the user has given a loss or a step.
    is_sum : bool
        Whether the user's loss sums over the batch instead of averaging.

    Raises
    ------
    DataError
        If the outputs do not fit the task, or the loss does not fit the outputs.
    """

    def __init__(self, inputs: InputFormat, custom: Callable[..., Tensor] | None, outputs: Any):
        import torch

        self._torch, self._inputs, self._task, self._custom = torch, inputs, inputs.task, custom
        own = inputs.step.function if inputs.step else custom
        self.is_custom = own is not None
        self.name: str = 'cross_entropy' if self._task.labels else 'squared_error'
        if own is not None:
            self.name = getattr(own, '__name__', type(own).__name__)
        self.digest = None if custom is None else loss_digest(custom)
        self.is_sum = False
        self._takes_raw_outputs = False
        self._copies: dict[Any, Any] | None = None  # of the loss, by device
        if inputs.step is not None:
            self.check_value(outputs, 'step')
        elif custom is None:
            self._check_outputs(outputs)
        else:
            targets = to_tensor(convert_targets(inputs.trial().targets))
            self._takes_raw_outputs = logits_of(outputs) is outputs or self._accepts(
                custom, outputs, targets
            )
            self._check_loss(outputs, targets)
            self.is_sum = self._doubles_with_batch(outputs, targets)

    def __call__(self, outputs: Any, targets: Tensor) -> Tensor:
        """Return the mean loss of a batch."""
        if self._inputs.step is not None:
            return self._torch.zeros(()) if outputs is None else outputs
        if self._custom is not None:
            return self._loss_for(targets)(*self.arguments(outputs, targets))
        functional, logits = self._torch.nn.functional, self.predictions(outputs)
        if not self._task.labels:
            errors = (logits - targets).square()
            return (errors.flatten(1) if self._task.target_shape else errors).sum(dim=-1).mean() / 2
        if self._task.target_shape:
            logits = logits.movedim(1, -1)
        if logits.shape[-1] == 1:
            return functional.binary_cross_entropy_with_logits(logits[..., 0], targets.float())
        return cross_entropy(logits, targets)

    def follow_devices(self) -> None:
        """Copy a loss that has no state to each device, because it may hold class weights."""
        if isinstance(self._custom, self._torch.nn.Module):
            self._copies = {}

    def _loss_for(self, targets: Tensor) -> Any:
        loss: Any = self._custom
        if self._copies is None:
            return loss
        if targets.device not in self._copies:
            self._copies[targets.device] = deepcopy(loss).to(targets.device)
        return self._copies[targets.device]

    def of(
        self, module: Any, samples: Samples, upload: Callable[..., Tensor] = to_tensor
    ) -> Tensor:
        """Return the loss of *module* in a trial pass, by default on the CPU."""
        outputs = self._inputs.run(module, samples, upload)
        return self(outputs, upload(convert_targets(samples.targets)))

    def arguments(self, outputs: Any, targets: Tensor) -> tuple[Any, Tensor]:
        """Return the outputs and targets in the form that the user's functions were written for."""
        task, forms = self._task, self._inputs.forms
        if task.ignore_index != NONE:
            targets = targets.masked_fill(targets == NONE, task.ignore_index)
        elif task.has_scalar_targets:
            targets = targets[..., 0]
        elif forms and forms.targets.shape and targets.ndim == 1:  # labels are stored as numbers
            targets = targets[:, None]
        # Other labels stay int64, which PyTorch's losses require and which holds the same values.
        if forms and (task.target_shape or forms.targets.dtype == 'bool'):
            targets = targets.to(getattr(self._torch, forms.targets.dtype))
        return self._widened(outputs if self._takes_raw_outputs else logits_of(outputs)), targets

    def predictions(self, outputs: Any) -> Tensor:
        """Return the logits or regression outputs, with at least one axis besides the batch."""
        logits = self._widened(logits_of(outputs))
        return logits[:, None] if logits.ndim == 1 else logits

    def _widened(self, outputs: Any) -> Any:
        """Convert the 16-bit outputs of a module's own autocast, whose loss would be as coarse."""
        is_narrow = getattr(outputs, 'dtype', None) in (self._torch.bfloat16, self._torch.float16)
        return outputs.float() if is_narrow else outputs

    def _check_loss(self, outputs: Any, targets: Tensor) -> None:
        with warnings.catch_warnings(record=True) as caught:
            warnings.filterwarnings('always', 'Using a target size', UserWarning)
            try:
                loss = self(outputs, targets)
            except Exception as error:  # the user's code can raise anything
                given = self.arguments(outputs, targets)[1]
                if (given.shape, given.dtype) != (
                    targets.shape,
                    targets.dtype,
                ) and self._task.labels:
                    error.add_note(
                        f'The loss gets the labels as from a `DataLoader`: {given.dtype} of shape '
                        f'{tuple(given.shape)}. For class indices, use `labels.flatten().long()`.'
                    )
                raise
        for warning in caught:
            if _pairs_different_samples(str(warning.message)):
                raise DataError(f'torch: The loss does not fit the outputs. {warning.message}')
        self.check_value(loss, 'loss')

    def check_value(self, loss: Any, source: str) -> None:
        """Raise a `DataError` unless *source*, a loss or a step, has returned one number."""
        if not isinstance(loss, self._torch.Tensor) or loss.numel() != 1:
            found = f'shape {tuple(loss.shape)}' if hasattr(loss, 'shape') else type(loss).__name__
            raise DataError(
                f'torch: Expected the {source} to return a tensor with one value, found {found}. '
                'Return the mean loss over the batch.'
            )

    def _doubles_with_batch(self, outputs: Any, targets: Tensor) -> bool:
        with suppress(Exception):  # the loss may need the output object, or state of the module
            logits = logits_of(outputs)
            once = self(logits, targets)
            twice = self(self._torch.cat([logits, logits]), self._torch.cat([targets, targets]))
            return bool(once != 0 and twice.isclose(2 * once, rtol=1e-4, atol=0))
        return False

    def _accepts(self, custom: Callable[..., Tensor], outputs: Any, targets: Tensor) -> bool:
        """Return whether the user's loss takes the module's output object and not its logits."""
        try:
            custom(outputs, self.arguments(outputs, targets)[1])
        except (TypeError, AttributeError, LookupError) as error:
            # A loss may accept both. Its own mistake must not select its branch for logits.
            if not _expected_tensor(error, outputs):
                raise
            return False
        return True

    def _check_outputs(self, outputs: Any) -> None:
        if not isinstance(logits_of(outputs), self._torch.Tensor):
            raise DataError(
                'torch: Expected the module to return a tensor or an object with `logits`, found '
                f'{type(outputs).__name__}. {STEP_ADVICE} Otherwise, pass `(module, loss)` with a '
                'loss for these outputs.'
            )
        task, found = self._task, tuple(self.predictions(outputs).shape)
        size, shape = self._inputs.size, task.target_shape
        if shape and not task.labels:
            expected, fits = (size, *shape), found == (size, *shape)
        else:
            rows = (size, *(shape or ((task.steps,) if task.steps else ())))
            axis = 1 if shape else len(rows)
            expected = (*rows[:axis], task.outputs, *rows[axis:])
            units = found[min(axis, len(found) - 1)]
            is_binary = task.labels and units == 1 and task.outputs == 2
            enough = units >= task.outputs if task.labels else units == task.outputs
            fits = found == (*rows[:axis], units, *rows[axis:]) and (enough or is_binary)
        if not fits:
            raise DataError(
                f'torch: Expected outputs of shape {expected} for {size} samples, found {found}. '
                'Change the last layer of the module, or pass `(module, loss)`. If the module '
                'computes its own loss from the targets, pass `Trainable(module, step=...)`.'
            )


def cross_entropy(logits: Tensor, targets: Tensor) -> Tensor:
    """Return the mean cross-entropy of logits whose last axis holds the classes."""
    import torch

    if logits.ndim > 2:
        logits, targets = logits.flatten(0, -2), targets.flatten()
    return torch.nn.functional.cross_entropy(logits, targets, ignore_index=NONE)


def logits_of(outputs: Any) -> Any:
    """Return the `logits` of a module's outputs if they have any, and otherwise the outputs."""
    if isinstance(outputs, Mapping) and 'logits' in outputs:
        return outputs['logits']
    return getattr(outputs, 'logits', outputs)


def _expected_tensor(error: Exception, outputs: Any) -> bool:
    """Return whether *error* can come from using an output object as if it were its logits."""
    if isinstance(error, AttributeError):
        return error.obj is outputs and hasattr(logits_of(outputs), error.name or '')
    return not (isinstance(error, KeyError) and isinstance(error.args[0], str))


def _pairs_different_samples(warning: str) -> bool:
    """Return whether PyTorch warns of a broadcast such as that of shapes (B, 1) and (B,).

    Several heads against one target, as in (B, K) and (B, 1) or (K, B) and (B,), are intended.
    """
    sizes = [size.split(', ') for size in re.findall(r'torch\.Size\(\[(.*?)\]\)', warning)]
    if not warning.startswith('Using a target size') or len(sizes) != 2:
        return False
    short, long = sorted(sizes, key=len)
    return len(short) < len(long) and long[-len(short) :] != short
