"""Select the engine that computes a module's requests, and say why no faster one does."""

from __future__ import annotations

from typing import NamedTuple

from bosphorus.simulator.learning.gradients.requests import (
    GRADIENT,
    RequestKind,
)
from bosphorus.simulator.learning.torch_backend.basics.device import Device
from bosphorus.simulator.learning.torch_backend.engines.eager import EagerEngine
from bosphorus.simulator.learning.torch_backend.engines.twins.proof import find_twin
from bosphorus.simulator.learning.torch_backend.engines.twins.twin import Twin
from bosphorus.simulator.learning.torch_backend.engines.vmap import VmapEngine
from bosphorus.simulator.learning.torch_backend.preparation.inspection import Behavior
from bosphorus.simulator.learning.torch_backend.preparation.template import Template
from bosphorus.simulator.learning.torch_backend.proofs.fixed_operations import has_fixed_operations
from bosphorus.simulator.learning.torch_backend.workers.workers import Workers


class Proofs(NamedTuple):
    """What is proven of a module. The reasons complete a sentence after "because".

    Attributes
    ----------
    twin : Twin or None
    twin_reason : str
        Why it has a twin, or has none.
    is_proven : bool
        Whether every pass runs the same operations.
    """

    twin: Twin | None
    twin_reason: str
    is_proven: bool


def prove(template: Template, behavior: Behavior, device: Device) -> Proofs:
    """Try the proofs on which the faster engines rest."""
    twin, reason = find_twin(template, behavior, device)
    is_proven = bool(twin) or (device.is_gpu and has_fixed_operations(template, behavior))
    return Proofs(twin, reason, is_proven)


class Selection(NamedTuple):
    """An engine, the reason for or against the twin, and that against `vmap` if it is eager."""

    engine: Twin | VmapEngine | EagerEngine
    reason: str
    eager_reason: str = ''


class Engines:
    """The engines of a module, from the fastest to the one that can compute everything."""

    def __init__(self, workers: Workers, proofs: Proofs):
        self.proofs = proofs
        self._workers = workers
        self._eager = EagerEngine(workers)
        self._vmap = VmapEngine(workers, self._eager)

    def select(self, kind: RequestKind, count: int, *, has_turn: bool = False) -> Selection:
        """Return the engine for *count* requests, which may carry a worker's own module."""
        twin, reason, _ = self.proofs
        if twin:  # without `vmap`, no request's rounding depends on the others
            obstacle = twin.obstacle(kind, has_turn=has_turn)
            return Selection(self._eager, obstacle) if obstacle else Selection(twin, reason)
        if self._workers.has_state:
            return Selection(self._eager, reason, 'it may keep state')
        obstacle = self._vmap.obstacle(kind, count)
        return Selection(self._eager if obstacle else self._vmap, reason, obstacle)

    def for_gradients(self, count: int, batch_size: int) -> Selection:
        """Return the engine for the gradients of *count* workers."""
        return self.select(RequestKind(GRADIENT, 1, batch_size, False, False), count)
