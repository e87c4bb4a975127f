"""Apply SGD's weight decay before a compressor's momentum, as Deep Gradient Compression does.

SGD adds the decay to the gradient and then applies momentum. A compressor that has taken over the
momentum scales the gradient by up to 1 / (1 - momentum), so a later decay is that much weaker.
"""

from __future__ import annotations

from functools import partial

from bosphorus.simulator.device_arrays import takes_device_arrays
from bosphorus.simulator.learning.arrays import Floats
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.training.basics.journal.marks import pure
from bosphorus.simulator.training.basics.options import Settings
from bosphorus.simulator.training.lazy.graph import Graph
from bosphorus.simulator.training.lazy.vectors import Vector


class EarlyWeightDecay:
    """Moves the weight decay from the optimizer that applies gradients to the workers.

    Attributes
    ----------
    applies : bool
        Whether the workers must add the decay.
    is_moved : bool
        Whether the workers' gradients contain the decay.
    """

    def __init__(self, settings: Settings, optimizer: Choice | None, graph: Graph):
        optimizer = settings.server_optimizer or optimizer
        has_momentum = any(stage.properties.applies_momentum for stage in settings.compression)
        self._coefficient = 0.0
        if has_momentum and optimizer is not None and optimizer.properties.is_sgd:
            self._coefficient = optimizer.options.get('weight_decay', 0.0)
        self._add = partial(_add_decay, self._coefficient)
        self._subtract = partial(_add_decay, -self._coefficient)
        self._graph = graph
        self.applies = bool(self._coefficient)
        self.is_moved = False

    def add(self, gradient: Vector, model: Vector) -> Vector:
        """Return a worker's gradient at *model*, with the decay."""
        self.is_moved = True
        return self._graph.derive(self._add, gradient, model, like=gradient)

    def cancel(self, gradient: Vector, model: Vector) -> Vector:
        """Return an aggregate minus the decay that the optimizer would add a second time."""
        return self._graph.derive(self._subtract, gradient, model, like=gradient)


@takes_device_arrays
@pure
def _add_decay(coefficient: float, gradient: Floats, model: Floats) -> Floats:
    return gradient + coefficient * model
