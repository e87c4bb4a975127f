"""The measured models and settings, described without PyTorch."""

from __future__ import annotations

from itertools import pairwise
from math import prod
from pathlib import Path
from typing import NamedTuple

import pandas as pd

MEASURED = Path(__file__).with_name('gloo.csv')

BATCH, CLASSES, LR, MOMENTUM = 8, 8, 0.01, 0.9
SIDE = 8  # of the convolutions' images
BLOCKS, WIDTH, HEADS, VOCABULARY, TOKENS = 3, 128, 4, 128, 8  # of the transformer

WITH_SERVER = ('ps_sync', 'ps_async', 'ps_ssp', 'ps_backup', 'fedavg')
WITHOUT_BARRIER = ('ps_async', 'ps_ssp', 'ps_backup')


class Layer(NamedTuple):
    """A linear layer or a 3x3 convolution with a bias, given by the shape of its weight."""

    shape: tuple[int, ...]

    @property
    def is_convolution(self):
        return len(self.shape) == 4

    @property
    def flops(self):
        """FLOPs of the forward pass per sample."""
        return 2 * prod(self.shape) * (SIDE**2 if self.is_convolution else 1)


def layers_of(model):
    """Return the layers of `mlp-WIDTHxDEPTH`, `cnn` (most parameters last) or `wide` (first)."""
    if model == 'cnn':
        return [*_convolutions(1, 16, 32, 32, 32), *_linear(32 * SIDE**2, 240, CLASSES)]
    if model == 'wide':
        middle = _convolutions(4, 32, 32, 32, 4)
        return [*_linear(1920, 4 * SIDE**2), *middle, *_linear(4 * SIDE**2, CLASSES)]
    width, depth = map(int, model.removeprefix('mlp-').split('x'))
    return _linear(*[width] * (depth + 1), CLASSES)


def _linear(*widths):
    return [Layer((outputs, inputs)) for inputs, outputs in pairwise(widths)]


def _convolutions(*channels):
    return [Layer((outputs, inputs, 3, 3)) for inputs, outputs in pairwise(channels)]


def read_rows(file=MEASURED):
    """Return one row per setting. `seconds` is NaN if the setting has not been measured."""
    return pd.read_csv(file, comment='#').fillna({'hook': '', 'bucket_bytes': '', 'repeats': ''})
