"""Layer normalization."""

from __future__ import annotations

import numpy as np

from bosphorus.simulator.learning.arrays import Floats
from bosphorus.simulator.learning.models.construction import record_arguments
from bosphorus.simulator.learning.models.initialization import constant, zeros
from bosphorus.simulator.learning.models.layer import Context, Layer, Shape, Views, Vjp, Weight
from bosphorus.simulator.learning.models.normalization import EPSILON


@record_arguments('forward')
def layer_norm(inputs: Shape) -> Layer:
    """Normalize each time step to mean 0 and variance 1, then apply a learned scale and shift.

    References
    ----------
    .. [1] Ba, Kiros & Hinton, "Layer Normalization", arXiv:1607.06450, 2016.

    Examples
    --------
    >>> layer = layer_norm((2, 3))
    >>> steps = np.array([[[[1.0, 2.0, 3.0], [0.0, 0.0, 3.0]]]])
    >>> outputs = layer.forward([np.ones((1, 3)), np.zeros((1, 3))], steps, Context(True))[0]
    >>> outputs[0, 0].round(2).tolist()
    [[-1.22, 0.0, 1.22], [-0.71, -0.71, 1.41]]
    """
    steps, units = inputs

    def forward(weights: Views, samples: Floats, context: Context) -> tuple[Floats, Vjp]:
        from bosphorus.simulator.learning.models.kernels import vector_operations

        rows = np.ascontiguousarray(samples.reshape(len(samples), -1, units))
        scale, shift = map(np.ascontiguousarray, weights)
        outputs, standard, shrink = vector_operations.layer_norm(rows, scale, shift, EPSILON)

        def vjp(upstream: Floats, gradients: Views, wanted: bool) -> Floats | None:
            above = np.ascontiguousarray(upstream.reshape(rows.shape))
            below, sums = vector_operations.layer_norm_back(above, standard, shrink, scale)
            gradients[0][...], gradients[1][...] = sums[:, 0], sums[:, 1]
            result: Floats = below.reshape(samples.shape)
            return result

        return outputs.reshape(samples.shape), vjp

    return Layer(
        'layer_norm',
        inputs,
        forward,
        (Weight('scale', (units,), constant(1.0)), Weight('shift', (units,), zeros)),
        flops=8.0 * steps * units,
    )
