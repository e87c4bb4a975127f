"""Rotate, resize and shift images."""

from __future__ import annotations

import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.learning.arrays import Floats


def warp_images(
    images: Floats,
    angles: NDArray[np.float64],
    scales: NDArray[np.float64],
    shifts: NDArray[np.float64],
    fill: tuple[float, ...] = (0.0,),
) -> Floats:
    """Rotate and resize images about their centers, then shift them.

    Parameters
    ----------
    images : array, shape (N, height, width, ...)
    angles : array, shape (N,)
        Radians, from the first axis to the second.
    scales : array, shape (N,)
        Zoom factors; values above 1 enlarge the content.
    shifts : array, shape (N, 2)
        Pixels along the two axes.
    fill : tuple of float
        The value of pixels from outside the image, for all channels or per channel.

    Examples
    --------
    >>> image = np.array([[[1.0, 2.0], [3.0, 4.0]]])
    >>> warp_images(image, np.zeros(1), np.ones(1), np.array([[1.0, 0.0]])).tolist()
    [[[0.0, 0.0], [1.0, 2.0]]]
    """
    height, width = images.shape[1:3]
    middle = np.array([height - 1, width - 1]) / 2
    positions = np.stack(np.meshgrid(np.arange(height), np.arange(width), indexing='ij'), axis=-1)
    # the source position of each output pixel
    offsets = positions - middle - shifts[:, None, None]
    cosine, sine = (function(angles)[:, None, None] for function in (np.cos, np.sin))
    rows = (cosine * offsets[..., 0] + sine * offsets[..., 1]) / scales[:, None, None] + middle[0]
    columns = (cosine * offsets[..., 1] - sine * offsets[..., 0]) / scales[:, None, None]
    columns += middle[1]
    outside = np.array(fill, images.dtype)
    return _interpolate(images - outside, rows, columns) + outside


def _interpolate(images: Floats, rows: NDArray[np.float64], columns: NDArray[np.float64]) -> Floats:
    """Sample the images at fractional positions by bilinear interpolation."""
    height, width = images.shape[1:3]
    image_index = np.arange(len(images))[:, None, None]
    top, left = np.floor(rows).astype(int), np.floor(columns).astype(int)
    total = np.zeros(images.shape, np.float64)
    for row in (top, top + 1):
        for column in (left, left + 1):
            weight = (1 - abs(rows - row)) * (1 - abs(columns - column))
            weight *= (row >= 0) & (row < height) & (column >= 0) & (column < width)
            pixels = images[image_index, row.clip(0, height - 1), column.clip(0, width - 1)]
            total += weight.reshape(*weight.shape, *[1] * (pixels.ndim - 3)) * pixels
    return total.astype(images.dtype)
