"""Select the engine that computes a module's requests, and say why no faster one does."""

from __future__ import annotations

from collections import Counter
from typing import NamedTuple

from bosphorus.simulator.learning.gradients.engine import Engine
from bosphorus.simulator.learning.gradients.requests import GRADIENT, RequestKind
from bosphorus.simulator.learning.torch_backend.basics.device import Device
from bosphorus.simulator.learning.torch_backend.engines.eager import EagerEngine
from bosphorus.simulator.learning.torch_backend.engines.twins.proof import find_twin
from bosphorus.simulator.learning.torch_backend.engines.twins.twin import Twin
from bosphorus.simulator.learning.torch_backend.engines.vmap import VmapEngine
from bosphorus.simulator.learning.torch_backend.preparation.inspection import Behavior
from bosphorus.simulator.learning.torch_backend.preparation.template import Template
from bosphorus.simulator.learning.torch_backend.proofs.fixed_operations import find_obstacle
from bosphorus.simulator.learning.torch_backend.workers.workers import Workers


class Proofs(NamedTuple):
    """What is proven of a module. The reasons complete a sentence after "because".

    Attributes
    ----------
    twin : Twin or None
    twin_reason : str
        Why it has a twin, or has none.
    obstacle : str
        Why its passes may differ or keep state, or '' if they provably do neither.
    """

    twin: Twin | None
    twin_reason: str
    obstacle: str


def prove(template: Template, behavior: Behavior, device: Device) -> Proofs:
    """Try the proofs on which the faster engines rest."""
    twin, reason = find_twin(template, behavior, device)
    return Proofs(twin, reason, '' if twin else find_obstacle(template, behavior))


class Selection(NamedTuple):
    """An engine, the reason for or against the twin, and that against `vmap` if it is eager."""

    engine: Twin | VmapEngine | EagerEngine
    reason: str
    eager_reason: str = ''

    def describe(self) -> dict[str, str]:
        """Return the entries for the `model` of a manifest."""
        reason = self.reason if isinstance(self.engine, Twin) else f'no twin, because {self.reason}'
        if self.eager_reason:
            reason += f'; no vmap, because {self.eager_reason}'
        return {'engine': self.engine.name, 'engine_reason': reason}


class Engines:
    """The engines of a module, from the fastest to the one that can compute everything."""

    def __init__(self, workers: Workers, proofs: Proofs):
        self.proofs = proofs
        self._workers = workers
        self._eager = EagerEngine(workers)
        self._vmap = VmapEngine(workers, self._eager)
        self._requests = Counter[Selection]()

    def select(self, kind: RequestKind, count: int, *, has_turn: bool = False) -> Selection:
        """Return the engine for *count* requests, which may carry a worker's own module."""
        twin, reason, obstacle = self.proofs
        if twin:  # without `vmap`, no request's rounding depends on the others
            obstacle = twin.obstacle(kind, has_turn=has_turn)
            return Selection(self._eager, obstacle) if obstacle else Selection(twin, reason)
        if self._workers.has_state:
            cause = obstacle or 'a step or an optimizer of yours can change it'
            return Selection(self._eager, reason, f'it is watched for state, since {cause}')
        obstacle = self._vmap.obstacle(kind, count)
        return Selection(self._eager if obstacle else self._vmap, reason, obstacle)

    def for_requests(self, kind: RequestKind, count: int, *, has_turn: bool) -> Engine:
        """Like `select`, and count the requests for `most_used`."""
        selection = self.select(kind, count, has_turn=has_turn)
        self._requests[selection] += count
        return selection.engine

    def for_gradients(self, count: int, batch_size: int) -> Selection:
        """Return the engine for the gradients of *count* workers."""
        return self.select(RequestKind(GRADIENT, 1, batch_size, False, False), count)

    def most_used(self) -> Selection:
        """Return the engine of most requests so far, or else that for all workers' gradients."""
        if self._requests:
            return self._requests.most_common(1)[0][0]
        data = self._workers.inputs.data
        return self.for_gradients(data.plan.workers, data.batch_size)
