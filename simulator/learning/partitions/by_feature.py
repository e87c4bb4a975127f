"""Feature skew: workers have the same label distribution but different input distributions."""

from __future__ import annotations

from typing import Annotated

import numpy as np
from annotated_types import Ge, Le
from numpy.typing import NDArray

from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.learning.arrays import freeze_array
from bosphorus.simulator.learning.data import Dataset, Samples
from bosphorus.simulator.learning.data.on_demand import lazy_inputs
from bosphorus.simulator.learning.data.warping import warp_images
from bosphorus.simulator.learning.partitions.basic import iid
from bosphorus.simulator.learning.partitions.common import Indices, Labels, Shards
from bosphorus.simulator.learning.task import check_channels_last
from bosphorus.simulator.registry.learning import PartitionProperties

_BLOCK_VALUES = 2**18


class SkewedShards(Shards):
    """Shards with a per-worker noise level and rotation angle for feature skew."""

    def __init__(self, shards: Shards, noise: NDArray[np.float64], radians: NDArray[np.float64]):
        super().__init__(shards)
        self.noise = noise
        self.radians = radians

    def apply(self, data: Dataset, rng: np.random.Generator) -> Dataset:
        """Apply each worker's noise and rotation to its training samples.

        Each test and validation sample gets the noise and rotation of a random worker.

        Raises
        ------
        DataError
            If the inputs are tokens, or must be rotated and are not images.
        """
        self._check(data)
        owners = np.empty(len(data.train.inputs), np.intp)
        owners[np.concatenate(self)] = np.repeat(np.arange(len(self)), list(map(len, self)))

        fill = data.pixel_scale.fill
        test_owners = rng.integers(len(self), size=len(data.test.inputs))
        data = data._replace(
            test=self._altered(data.test, test_owners, rng, fill),
            train=self._altered(data.train, owners, rng, fill),
        )
        if data.validation is None:
            return data
        validation_owners = rng.integers(len(self), size=len(data.validation.inputs))
        return data._replace(
            validation=self._altered(data.validation, validation_owners, rng, fill),
            held_out=data.held_out._replace(validation_owners=validation_owners),
        )

    def _check(self, data: Dataset) -> None:
        if data.task.tokens:
            raise DataError(
                'feature_skew: Expected numeric features, found tokens. Use the `iid` partition.'
            )
        if (lazy := lazy_inputs(data.train.inputs)) is not None:
            raise DataError(
                f'feature_skew: This partition changes stored inputs, but {data.name} '
                f'{lazy.reason}. Pass a list with one dataset per client, each with its own '
                'transforms.'
            )
        if data.task.dtype:
            raise DataError(
                f'feature_skew: Expected floating-point inputs, found {data.task.dtype}. Convert '
                'them in the dataset.'
            )
        if self.radians.any():
            if len(data.task.inputs) not in (2, 3):
                raise DataError(
                    'feature_skew: `rotation` requires images, found samples of shape '
                    f'{data.task.inputs}. Use `noise` instead.'
                )
            check_channels_last('feature_skew', data.task.inputs)

    def _altered(
        self, samples: Samples, owners: Indices, rng: np.random.Generator, fill: tuple[float, ...]
    ) -> Samples:
        inputs = samples.inputs.copy()
        rows = max(1, _BLOCK_VALUES // inputs[0].size)
        for start in range(0, len(inputs), rows):
            block = inputs[start : start + rows]
            workers = owners[start : start + rows]
            if self.radians.any():
                scales, shifts = np.ones(len(block)), np.zeros((len(block), 2))
                block[...] = warp_images(block, self.radians[workers], scales, shifts, fill)
            if self.noise.any():
                std = self.noise[workers].reshape(-1, *[1] * (block.ndim - 1))
                block += std * rng.standard_normal(block.shape, np.float32)
        return Samples(freeze_array(inputs), samples.targets)


def _check_skew(*, noise: float, rotation: float) -> None:
    if not noise and not rotation:
        raise ValueError(
            '`noise` or `rotation` must be greater than 0. For example, set `noise: 0.1`.'
        )


@PartitionProperties(valid=_check_skew, example={'noise': 0.1})
def feature_skew(
    rng: np.random.Generator,
    labels: Labels,
    workers: int,
    *,
    noise: Annotated[float, Ge(0), Le(1e6)] = 0.0,
    rotation: Annotated[float, Ge(0), Le(360)] = 0.0,
) -> Shards:
    """Feature skew: split the samples IID, then apply worker-specific noise or rotation.

    Worker i of n gets the fraction i / (n - 1) of the noise and of the rotation. Samples are
    altered once, before training. The test set becomes a mixture of all workers' distributions.

    Parameters
    ----------
    noise : float
        Standard deviation of the Gaussian noise that is added to the last worker's inputs.
    rotation : float
        Rotation of the last worker's images, in degrees.

    References
    ----------
    .. [1] Li et al., "Federated Learning on Non-IID Data Silos: An Experimental Study",
       ICDE 2022 (noise).
    """
    fractions = np.linspace(0, 1, workers)
    return SkewedShards(
        iid(rng, labels, workers), noise * fractions, np.deg2rad(rotation) * fractions
    )
