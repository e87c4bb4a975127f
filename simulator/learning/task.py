"""The input and output format that a dataset requires of a model."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import NamedTuple

from bosphorus.simulator.diagnostics.errors import DataError

NONE = -1
"""Marks padding among tokens, and a missing target among class labels."""


_ALWAYS = ('inputs', 'outputs', 'labels')
_MANY_FEATURES = 20_000  # from here on, 10,000 dense samples take about a gigabyte


class ModelSizeError(DataError):
    """A model has too many parameters to train."""


class Task(NamedTuple):
    """The input shape and output format that a dataset requires of a model.

    Attributes
    ----------
    inputs : tuple of int
        Shape of one sample. A sequence is (steps, features), or (steps,) tokens.
    outputs : int
        The number of classes, or of regression outputs.
    labels : bool
        Whether the targets are class labels instead of regression values.
    tokens : int
        The vocabulary size if inputs are token ids, and 0 if they are features. Shorter sequences
        are padded with `NONE`.
    steps : int
        The number of targets per sample, one for each of its last time steps (`NONE` where there is
        nothing to predict). 0 means a single target per sample.
    causal : bool
        Whether a step's prediction must not see later inputs, because they contain its target.
    source : int
        The number of leading steps that form the source of a sequence-to-sequence task.
    dtype : str
        The NumPy type of inputs that are neither float32 nor tokens, such as `uint8`.
    is_native : bool
        Whether the samples are in the layout that the user chose, so that a PyTorch module gets
        them unchanged. Otherwise, it gets images of a known layout with their channels first.
    ignore_index : int
        The dataset's own label for a step without a target, which a module's custom loss gets in
        place of `NONE`.
    has_scalar_targets : bool
        Whether the dataset's regression targets are numbers. They are stored with shape (1,), but
        a module's custom loss gets them without that axis.
    classes : tuple of str
        The class names of a tokenized dataset, which a pretrained classifier matches to its own.
    target_shape : tuple of int
        The shape of a target that is not a label, a vector or one of these per step, such as a
        segmentation mask. Only a PyTorch module can learn it.
    """

    inputs: tuple[int, ...]
    outputs: int
    labels: bool = True
    tokens: int = 0
    steps: int = 0
    causal: bool = False
    source: int = 0
    dtype: str = ''
    is_native: bool = False
    ignore_index: int = NONE
    has_scalar_targets: bool = False
    classes: tuple[str, ...] = ()
    target_shape: tuple[int, ...] = ()

    def __repr__(self) -> str:
        pairs = zip(self._fields, self, strict=True)
        shown = [
            f'{name}={value!r}'
            for name, value in pairs
            if name in _ALWAYS or value != self._field_defaults[name]
        ]
        return f'Task({", ".join(shown)})'


def check_non_sequential(name: str, task: Task) -> None:
    """Check that a task has neither token inputs nor per-step targets.

    Raises
    ------
    DataError
        If the task needs a sequence model. The message lists suitable models.

    Examples
    --------
    >>> check_non_sequential('mlp', Task((16,), 64, tokens=64, steps=16))
    Traceback (most recent call last):
    bosphorus.simulator.diagnostics.errors.DataError: mlp: This model does not support sequences \
of tokens. Use `rnn`, `lstm`, `gru` or `transformer`.
    """
    if task.tokens or task.steps:
        what = 'sequences of tokens' if task.tokens else 'one target per time step'
        raise DataError(
            f'{name}: This model does not support {what}. Use `rnn`, `lstm`, `gru` or '
            '`transformer`.'
        )


def check_input_type(name: str, task: Task) -> None:
    """Raise a `DataError` unless the inputs are floating-point values or one sequence of tokens."""
    if task.dtype or (task.tokens and len(task.inputs) > 1):
        raise DataError(
            f'{name}: Expected floating-point inputs or a sequence of token ids, found '
            f'{task.dtype or "integers"} of shape {task.inputs}. Convert the inputs in the '
            'dataset, or use a PyTorch module.'
        )


def looks_channels_first(shape: tuple[int, ...]) -> bool:
    """Return whether a sample shape looks like PyTorch's (channels, height, width) layout.

    Examples
    --------
    >>> looks_channels_first((3, 32, 32)), looks_channels_first((32, 32, 3))
    (True, False)
    """
    return len(shape) == 3 and shape[0] <= 4 and min(shape[1:]) >= 8


def is_channels_first(shape: tuple[int, ...]) -> bool:
    """Return whether *shape* is that of a square gray or color image with its channels first."""
    return looks_channels_first(shape) and shape[0] in (1, 3) and shape[1] == shape[2]


def check_channels_last(user: str, shape: tuple[int, ...]) -> None:
    """Raise a `DataError` if *shape* looks like a square image in channels-first layout."""
    if is_channels_first(shape):
        raise DataError(
            f'{user}: Expected images of shape (height, width, channels), found the '
            f'channels-first shape {shape}. Set `layout: channels_first` on the `npz` '
            'dataset, or move the channels to the last axis.'
        )


def many_features_advice(shape: tuple[int, ...]) -> str:
    """Return advice if samples of this *shape* are wide enough to exhaust memory, or else ''."""
    if len(shape) != 1 or shape[0] < _MANY_FEATURES:
        return ''
    return (
        f'The dataset has {shape[0]:,} features, and samples, batches and weights are stored '
        'densely. Drop rare features, or hash them into fewer.'
    )


@contextmanager
def naming_many_features(shape: tuple[int, ...]) -> Iterator[None]:
    """Add `many_features_advice` to the errors about size that a `with` block raises."""
    advice = many_features_advice(shape)
    try:
        yield
    except MemoryError as error:
        if advice:
            error.add_note(advice)
        raise
    except ModelSizeError as error:
        raise ModelSizeError(f'{error} {advice}'.rstrip()) from None
