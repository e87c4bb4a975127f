"""Layer fusion: replace groups of NumPy layers with faster compiled kernels."""

from __future__ import annotations

from collections.abc import Sequence
from functools import cache
from typing import TYPE_CHECKING

import numpy as np

from bosphorus.simulator.learning.arrays import Floats
from bosphorus.simulator.learning.models.construction import arguments_of
from bosphorus.simulator.learning.models.convolution import axis
from bosphorus.simulator.learning.models.layer import Context, Layer, Views, Vjp, sequence

if TYPE_CHECKING:
    from bosphorus.simulator.learning.models.kernels.convolution import DirectConvolution
    from bosphorus.simulator.learning.models.kernels.feature_maps import FeatureMapPass


MONOTONE = frozenset({'relu', 'leaky_relu', 'elu', 'tanh', 'sigmoid'})
"""Activations that commute with max pooling, so they can run on the smaller, pooled array."""

MAX_WEIGHTS_POOLED = 600_000
"""Largest pooled convolution for the direct kernel. Above it, im2col and BLAS are faster."""

MAX_WEIGHTS_UNPOOLED = 300_000
"""Weight limit for the direct kernel without max pooling, where the gradient is not sparse."""

MEAN_POOL_SIZES = range(2, 5)
"""Window sizes of the mean pooling that a convolution with ReLU can absorb."""

MLP_BATCH_SIZES = range(1, 257)
"""Batch sizes for the MLP kernel. Above them, BLAS recoups packing the weights."""

MLP_MAX_OUTPUTS = 2**17
"""Largest product of batch size and layer width for the MLP kernel, which keeps it in the cache."""


def fuse_layers(chain: Sequence[Layer]) -> list[Layer]:
    """Replace the layers of a CNN with compiled kernels when they are faster than NumPy.

    Names, weights and costs are unchanged. The first layer of a fused group computes the whole
    group, and the others become the identity. Fusion depends only on the layers, not on the batch
    or the workers.
    """
    layers, last_fused = list(chain), -1
    for index, layer in enumerate(chain):
        if index <= last_fused:
            continue
        is_convolution = bool(arguments_of(layer.forward, 'convolution'))
        group = (_convolution_group if is_convolution else _feature_map_group)(chain, index)
        if not group:
            continue
        fuse = _fused_convolution if is_convolution else _fused_feature_maps
        layers[index] = fuse([chain[member] for member in group])
        last_fused = group[-1]
        for member in group[1:]:
            layers[member] = chain[member]._replace(forward=_identity)
    return layers


def _identity(weights: Views, samples: Floats, context: Context) -> tuple[Floats, Vjp]:
    return samples, lambda upstream, gradients, wanted: upstream


def _is_relu(layer: Layer) -> bool:
    return arguments_of(layer.forward, 'activation').get('name') == 'relu'


def _convolution_group(chain: Sequence[Layer], start: int) -> list[int]:
    """Return the indices of a convolution, its ReLU and pooling, or none if BLAS is faster."""
    size = np.prod(chain[start].weights[0].shape)
    pooling = _max_pooling(chain, start)
    if pooling is not None and size <= MAX_WEIGHTS_POOLED:
        return [start, start + 1, pooling] if _is_relu(chain[start + 1]) else [start, pooling]
    if size > MAX_WEIGHTS_UNPOOLED:
        return []
    if start + 2 < len(chain) and _is_relu(chain[start + 1]):
        pool = arguments_of(chain[start + 2].forward, 'pool')
        if pool.get('kind') == 'mean' and pool['size'] in MEAN_POOL_SIZES:
            return [start, start + 1, start + 2]
    return [start]


def _feature_map_group(chain: Sequence[Layer], start: int) -> list[int]:
    """Return the indices of the batch normalization, ReLU and pooling of images from *start* on.

    Any of the three may be missing. A ReLU on its own is left to NumPy.
    """
    if len(chain[start].outputs) != 3:
        return []
    normalizes = bool(arguments_of(chain[start].forward, 'batch_norm'))
    end = start + normalizes
    if end < len(chain) and _is_relu(chain[end]):
        end += 1
    if end < len(chain) and arguments_of(chain[end].forward, 'pool'):
        return list(range(start, end + 1))
    if not normalizes:
        return []
    pooling = _max_pooling(chain, end - 1)
    return [*range(start, end), *([] if pooling is None else [pooling])]


def _max_pooling(chain: Sequence[Layer], start: int) -> int | None:
    """Return the index of the max-pooling layer that can be fused with layer *start*, or None.

    Only monotone activations may lie between the two.
    """
    for index in range(start + 1, len(chain)):
        if arguments_of(chain[index].forward, 'pool').get('kind') == 'max':
            return index
        if arguments_of(chain[index].forward, 'activation').get('name') not in MONOTONE:
            break
    return None


def _fused_convolution(layers: Sequence[Layer]) -> Layer:
    """Return a layer that runs a convolution, optional ReLU and pooling in one kernel."""
    reference = sequence(layers)

    @cache
    def compiled() -> DirectConvolution:
        from bosphorus.simulator.learning.models.kernels.convolution import DirectConvolution

        options = arguments_of(layers[0].forward, 'convolution')
        inputs = options['inputs']
        window = [options[key] for key in ('kernel', 'stride', 'padding')]
        pool = arguments_of(layers[-1].forward, 'pool')
        down, across = (axis(length, *window) for length in inputs[:2])
        return DirectConvolution(
            inputs,
            down,
            across,
            pool.get('size', 1),
            rectifies=any(map(_is_relu, layers)),
            averages=pool.get('kind') == 'mean',
        )

    def forward(weights: Views, samples: Floats, context: Context) -> tuple[Floats, Vjp]:
        if weights[0].dtype != np.float32:
            return reference.forward(weights, samples, context)
        return compiled()(weights, samples, training=context.training)

    return layers[0]._replace(forward=forward)


def _fused_feature_maps(layers: Sequence[Layer]) -> Layer:
    """Return a layer that runs batch normalization, ReLU and pooling in one compiled kernel."""
    reference = sequence(layers)

    @cache
    def compiled() -> FeatureMapPass:
        from bosphorus.simulator.learning.models.kernels.feature_maps import FeatureMapPass

        pool = arguments_of(layers[-1].forward, 'pool')
        return FeatureMapPass(
            pool.get('inputs', layers[0].outputs),
            normalizes=bool(arguments_of(layers[0].forward, 'batch_norm')),
            rectifies=any(map(_is_relu, layers)),
            pool_size=pool.get('size', 1),
            pooling=pool.get('kind', 'max'),
        )

    def forward(weights: Views, samples: Floats, context: Context) -> tuple[Floats, Vjp]:
        if any(array.dtype != np.float32 for array in (samples, *weights)):
            return reference.forward(weights, samples, context)
        return compiled()(weights, samples, context)

    return layers[0]._replace(forward=forward)
