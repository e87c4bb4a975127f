"""Batches that are made when they are used: random crops and flips, and samples read on demand.

The random numbers of a batch are extra columns of its request's noise, which come from the worker's
stream. A batch is therefore the same whenever, and with whichever others, it is computed.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from copy import copy
from functools import partial
from math import prod
from typing import Any, NamedTuple

import numpy as np
from numpy.lib.stride_tricks import sliding_window_view
from numpy.typing import NDArray

from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.learning.arrays import Floats
from bosphorus.simulator.learning.data import Dataset, Samples
from bosphorus.simulator.learning.data.on_demand import as_targets, lazy_inputs
from bosphorus.simulator.learning.gradients.engine import compute_batch
from bosphorus.simulator.learning.gradients.requests import (
    GradientRequest,
    Result,
    ResultTuple,
    decay_statistics,
)
from bosphorus.simulator.learning.models import Model
from bosphorus.simulator.learning.samples.batches import Indices
from bosphorus.simulator.learning.task import looks_channels_first

BATCH_BYTES = 128 * 2**20
"""Maximum size of the inputs that are made at a time, unless a single batch is larger."""

_MAX_CHANNELS = 4
_SEED_COLUMNS = 2  # a float32 has 24 random bits
_CROP_COLUMNS = 3


class CropAndFlip(NamedTuple):
    """A random crop of the padded image, and a horizontal flip with probability 1/2.

    Attributes
    ----------
    padding : int
        Pixels added to each side before an image of the original size is cropped.
    flip : bool
    fill : tuple of float
        The value of the added pixels, for all channels or per channel.

    References
    ----------
    .. [1] He, Zhang, Ren & Sun, "Deep Residual Learning for Image Recognition", CVPR 2016.
    """

    padding: int = 0
    flip: bool = False
    fill: tuple[float, ...] = (0.0,)

    def apply(self, images: NDArray[Any], uniform: Floats, channels: int | None) -> NDArray[Any]:
        """Transform *images*, given three *uniform* numbers each and the axis of their channels.

        Examples
        --------
        >>> image = np.array([[[1, 2], [3, 4]]])
        >>> CropAndFlip(1, flip=True).apply(image, np.array([[0.9, 0.5, 0.1]]), None).tolist()
        [[[4, 3], [0, 0]]]
        """
        planes = images[:, None] if channels is None else np.moveaxis(images, channels, 1)
        count, depth, height, width = planes.shape
        margin = self.padding
        padded = np.empty((count, depth, height + 2 * margin, width + 2 * margin), planes.dtype)
        padded[:] = np.reshape(self.fill, (-1, 1, 1))
        padded[..., margin : margin + height, margin : margin + width] = planes
        top, left = (uniform[:, :2].astype(float) * (2 * self.padding + 1)).astype(int).T
        windows = sliding_window_view(padded, planes.shape[2:], axis=(2, 3))
        cropped: NDArray[Any] = windows[np.arange(len(images)), :, top, left]
        if self.flip:
            is_flipped = uniform[:, 2] < 0.5
            cropped[is_flipped] = cropped[is_flipped, ..., ::-1]
        restored = cropped[:, 0] if channels is None else np.moveaxis(cropped, 1, channels)
        return np.ascontiguousarray(restored)


def channel_axis(data: Dataset, how: CropAndFlip) -> int | None:
    """Return the axis of the channels in a batch of images, or None if they have none.

    Raises
    ------
    DataError
        If the samples are not images, or a crop could miss the whole image.
    """
    shape = data.task.inputs
    is_first = looks_channels_first(shape)
    is_last = len(shape) == 3 and shape[2] <= _MAX_CHANNELS
    if data.task.steps or data.task.target_shape or not (len(shape) == 2 or is_first or is_last):
        raise DataError(
            f'augmentation: Expected images with at most {_MAX_CHANNELS} channels and one target '
            f'each, but the samples of {data.name} have shape {shape}. Remove `crop` and `flip`.'
        )
    side = min(shape[1:] if is_first else shape[:2])
    if how.padding >= side:
        raise DataError(
            f'augmentation: `crop` is the padding in pixels, and must be less than the image size '
            f'({side}), found {how.padding}. The usual value for 32x32 images is 4.'
        )
    return None if len(shape) == 2 else 1 if is_first else 3


def _seeds_of(uniform: Floats) -> list[int]:
    """Return a seed for each sample, made from its random numbers."""
    high, low = (uniform[:, :_SEED_COLUMNS] * 2**24).astype(np.int64).T
    return [*(high << 24 | low).tolist()]


class Triggers(NamedTuple):
    """The backdoor triggers that are stamped after the crops and flips.

    Attributes
    ----------
    start : int
        The index of the first poisoned sample. The others follow it.
    originals : array of int
        For each poisoned sample, the index of its clean original.
    masks : array of bool
        For each poisoned sample, the entries of its input that hold a trigger.
    """

    start: int
    originals: Indices
    masks: NDArray[np.bool_]


class FreshBatches:
    """Makes the batches of gradient requests, and computes the requests on them.

    Attributes
    ----------
    noise : int
        Random numbers needed per sample, in addition to those of the model.
    triggers : Triggers, optional
    """

    def __init__(self, data: Dataset, crop: CropAndFlip | None):
        lazy = lazy_inputs(data.train.inputs)
        self._crop = crop._replace(fill=data.pixel_scale.fill) if crop else None
        self._channels = channel_axis(data, crop) if crop else None
        self._originals = len(data.train.inputs)
        self._sample_bytes = prod(data.task.inputs) * data.train.inputs.dtype.itemsize
        self._seed_columns = _SEED_COLUMNS if lazy is not None and lazy.is_random else 0
        self.noise = self._seed_columns + (_CROP_COLUMNS if crop else 0)
        self.triggers: Triggers | None = None

    def load(self, samples: Samples, rows: Indices, uniform: Floats | None) -> Samples:
        """Return the samples at *rows*, transformed with `noise` numbers per sample."""
        lazy = lazy_inputs(samples.inputs)
        if lazy is not None and lazy_inputs(samples.targets) is not None:  # tokens have no crops
            inputs, targets = lazy.sample(rows, () if uniform is None else _seeds_of(uniform))
            return Samples(inputs, as_targets(targets, targets.shape[1:]))
        targets = samples.targets[rows]
        if uniform is None:
            return Samples(samples.inputs[rows], targets)
        if lazy is not None and lazy.is_random:
            inputs, own_targets = lazy.sample(rows, _seeds_of(uniform))
            is_original = rows < self._originals  # the others have poisoned targets
            targets[is_original] = as_targets(own_targets, targets.shape[1:])[is_original]
        else:
            inputs = samples.inputs[rows]
        if self._crop:
            draws = uniform[:, self._seed_columns :]
            crop = partial(self._crop.apply, uniform=draws, channels=self._channels)
            inputs = self._crop_under_triggers(crop, inputs, samples, rows)
        return Samples(inputs, targets)

    def _crop_under_triggers(
        self,
        crop: Callable[[NDArray[Any]], NDArray[Any]],
        inputs: NDArray[Any],
        samples: Samples,
        rows: Indices,
    ) -> NDArray[Any]:
        """Take the triggers off *inputs*, transform the images, and stamp the triggers again."""
        if self.triggers is None:
            return crop(inputs)
        start, originals, masks = self.triggers
        is_poisoned = rows >= start
        copies = rows[is_poisoned] - start
        stamped = inputs[is_poisoned]
        is_trigger = masks[copies]
        inputs[is_poisoned] = np.where(is_trigger, samples.inputs[originals[copies]], stamped)
        cropped = crop(inputs)
        cropped[is_poisoned] = np.where(is_trigger, stamped, cropped[is_poisoned])
        return cropped

    def compute(
        self, model: Model, samples: Samples, requests: Sequence[GradientRequest]
    ) -> Iterator[ResultTuple]:
        """Compute requests of one `kind`, like `compute_batch`."""
        steps, size = requests[0].batches.shape
        fitting_steps = max(1, BATCH_BYTES // (size * self._sample_bytes))
        if steps > fitting_steps:
            for request in requests:
                yield self._compute_in_parts(model, samples, request, fitting_steps)
            return
        count = fitting_steps // steps
        for start in range(0, len(requests), count):
            yield from self._compute_together(model, samples, requests[start : start + count])

    def _compute_together(
        self, model: Model, samples: Samples, requests: Sequence[GradientRequest]
    ) -> list[ResultTuple]:
        rows = np.stack([request.batches for request in requests])
        noises = [request.noise for request in requests if request.noise is not None]
        uniform = None
        if self.noise and noises:
            uniform = np.stack(noises)[..., model.noise :].reshape(rows.size, self.noise)
        batches = self.load(samples, rows.ravel(), uniform)
        renumbered = [copy(request) for request in requests]
        positions = np.arange(rows.size).reshape(rows.shape)
        for request, own in zip(renumbered, positions, strict=True):
            request.batches = own
            if request.noise is not None:
                request.noise = request.noise[..., : model.noise] if model.noise else None
        return list(compute_batch(model, batches, renumbered))

    def _compute_in_parts(
        self, model: Model, samples: Samples, request: GradientRequest, steps: int
    ) -> ResultTuple:
        """Compute a request whose batches do not fit in memory together, *steps* at a time."""
        part = copy(request)
        loss, remains, statistics = 0.0, 1.0, np.zeros_like(model.statistics)
        for start in range(0, len(request.batches), steps):
            span = slice(start, start + steps)
            part.batches = request.batches[span]
            part.noise = None if request.noise is None else request.noise[span]
            part.factors = None if request.factors is None else request.factors[span]
            result = Result(*self._compute_together(model, samples, [part])[0])
            part.parameters, part.state = result.value, result.state
            if part.statistics is not None:
                decayed = decay_statistics(part.statistics, result.remains)
                part.statistics = decayed + result.statistics
            loss += result.loss * len(part.batches) / len(request.batches)
            statistics = decay_statistics(statistics, result.remains) + result.statistics
            remains *= result.remains
        return part.parameters, loss, part.state, statistics, remains
