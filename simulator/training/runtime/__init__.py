"""The runtime that executes training algorithms.

Algorithms see only `Node`, `Vector` and `Message`. Everything else in this package is internal:
`runtime.Runtime` builds the parts and gives each one the collaborators that it needs.
"""

from bosphorus.simulator.training.basics.work import Steps
from bosphorus.simulator.training.lazy.vectors import Vector, cut, joined
from bosphorus.simulator.training.nodes.messages import Message
from bosphorus.simulator.training.runtime.execution.programs import Programs
from bosphorus.simulator.training.runtime.node import Node

__all__ = ['Message', 'Node', 'Programs', 'Steps', 'Vector', 'cut', 'joined']
