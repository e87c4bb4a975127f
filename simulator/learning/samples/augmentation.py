"""Image augmentation: shifted, rotated and resized copies of the training images."""

from __future__ import annotations

from typing import Annotated, NamedTuple

import numpy as np
from annotated_types import Ge, Le, Lt

from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.learning.arrays import Floats, freeze_array
from bosphorus.simulator.learning.data import Dataset, Samples
from bosphorus.simulator.learning.data.on_demand import lazy_inputs
from bosphorus.simulator.learning.data.warping import warp_images
from bosphorus.simulator.learning.partitions import Shards
from bosphorus.simulator.learning.task import check_channels_last

Copies = Annotated[int, Ge(0), Le(100)]
Pixels = Annotated[float, Ge(0)]
Degrees = Annotated[float, Ge(0), Le(180)]
Stretch = Annotated[float, Ge(0), Lt(1)]


class Augmentation(NamedTuple):
    """Settings for image augmentation with random shifts, rotations and resizing.

    Attributes
    ----------
    copies : int
        Number of augmented copies per training image, in addition to the original.
    shift : float
        Maximum shift along each axis, in pixels.
    rotate : float
        Maximum rotation in either direction, in degrees.
    resize : float
        Maximum relative change of size.
    """

    copies: int = 1
    shift: float = 0.0
    rotate: float = 0.0
    resize: float = 0.0


def augment_shards(
    data: Dataset, shards: Shards, how: Augmentation, rng: np.random.Generator
) -> tuple[Dataset, Shards]:
    """Extend each worker's shard with augmented copies of its training images.

    Each transformation is sampled independently and uniformly within the limits. Test and
    validation images are unchanged.

    Parameters
    ----------
    data : Dataset
    shards : list of array of int
    how : Augmentation
    rng : Generator

    Raises
    ------
    DataError
        If the samples are not images of shape (height, width) or (height, width, channels).

    References
    ----------
    .. [1] Simard, Steinkraus & Platt, "Best Practices for Convolutional Neural Networks Applied
       to Visual Document Analysis", ICDAR 2003.

    Examples
    --------
    >>> from bosphorus.simulator.learning.data.shipped import digits
    >>> from bosphorus.simulator.learning.partitions import iid
    >>> rng, data = np.random.default_rng(0), digits()
    >>> data, shards = augment_shards(data, [np.arange(1442)], Augmentation(copies=2, shift=1), rng)
    >>> len(data.train.inputs), len(shards[0])
    (4326, 4326)
    """
    check_images(data)
    inputs, targets = data.train
    more = [_randomly_warped(inputs, how, rng, data.pixel_scale.fill) for _ in range(how.copies)]
    times = how.copies + 1
    train = Samples(
        freeze_array(np.concatenate([inputs, *more])),
        freeze_array(np.concatenate([targets] * times)),
    )
    columns = {name: np.tile(values, times) for name, values in data.columns.items()}
    starts = len(inputs) * np.arange(times)
    shards = [(starts[:, None] + shard).ravel() for shard in shards]
    return data._replace(train=train, columns=columns, copies=data.copies * times), shards


def check_images(data: Dataset) -> None:
    """Raise a `DataError` unless the samples are images."""
    if len(data.task.inputs) not in (2, 3):
        raise DataError(
            f'augmentation: Expected images, but the samples of {data.name} have shape '
            f'{data.task.inputs}. Remove `augmentation`.'
        )
    lazy = lazy_inputs(data.train.inputs)
    if lazy is not None or data.task.dtype or data.task.tokens:
        reason = 'has integer inputs' if lazy is None else lazy.reason
        raise DataError(
            f'augmentation: Copies are made of stored floating-point images, but {data.name} '
            f'{reason}. Use only `crop` and `flip`, or transform the images in the dataset.'
        )
    check_channels_last('augmentation', data.task.inputs)


def _randomly_warped(
    images: Floats, how: Augmentation, rng: np.random.Generator, fill: tuple[float, ...]
) -> Floats:
    count, turn = len(images), np.deg2rad(how.rotate)
    angles = rng.uniform(-turn, turn, count)
    scales = 1 + rng.uniform(-how.resize, how.resize, count)
    shifts = rng.uniform(-how.shift, how.shift, (count, 2))
    return warp_images(images, angles, scales, shifts, fill)
