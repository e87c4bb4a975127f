"""Locate the patches of a convolution in a batch of padded images."""

from __future__ import annotations

from bosphorus.simulator.learning.models.kernels.jit import Offsets, inner
from bosphorus.simulator.learning.models.kernels.products import SPARE_ROWS
from bosphorus.simulator.learning.models.kernels.simd import Pointer


@inner
def locate_patches(patches: Offsets, image_size: int, first: int, count: int, out: Pointer) -> None:
    """Write the start offsets of *count* consecutive patches, which may span several images.

    *patches* holds the offsets within one image, and *first* counts patches from the first image.
    The last offset is repeated `SPARE_ROWS` times, so that *out* is a table for `multiply`.
    """
    start, patch = first // len(patches) * image_size, first % len(patches)
    for index in range(count):
        out[index] = start + patches[patch]
        patch += 1
        if patch == len(patches):
            start, patch = start + image_size, 0
    for index in range(count, count + SPARE_ROWS):
        out[index] = out[count - 1]
