"""An *engine* is one way to compute requests. A PyTorch module selects among its own."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import chain, groupby
from typing import Protocol

from bosphorus.simulator.learning.data import Samples
from bosphorus.simulator.learning.gradients.layers import LayerEngine
from bosphorus.simulator.learning.gradients.regularization import unwrapped
from bosphorus.simulator.learning.gradients.requests import (
    GradientRequest,
    RequestKind,
    ResultTuple,
)
from bosphorus.simulator.learning.models import Model
from bosphorus.simulator.learning.models.model import is_module_model

_LAYERS = LayerEngine()


class Engine(Protocol):
    """A way to compute requests of one `kind`."""

    def start(
        self,
        model: Model,
        samples: Samples,
        requests: Sequence[GradientRequest],
        *,
        among_others: bool,
    ) -> Iterator[ResultTuple]:
        """Start the requests, or defer them until they are read. *model* may be `Regularized`.

        *among_others* means that the caller starts more requests before it reads these, so that
        even a single one can run in parallel. Results are plain tuples, which are six times faster
        to create than a `Result`.
        """
        ...

    def group_size(self, model: Model, kind: RequestKind, count: int, *, has_chunks: bool) -> int:
        """Return the size of consecutive groups that give the same bits as all *count* requests.

        *has_chunks* is whether the caller divides the requests into chunks of its own.
        """
        ...


def engine_of(model: Model, kind: RequestKind, count: int, *, has_turn: bool = False) -> Engine:
    """Return the engine for *count* requests, which may carry a worker's own module."""
    inner = unwrapped(model)
    if not is_module_model(inner):
        return _LAYERS
    engine: Engine = inner.engines.for_requests(kind, count, has_turn=has_turn)
    return engine


def compute_batch(
    model: Model,
    samples: Samples,
    requests: Sequence[GradientRequest],
    *,
    among_others: bool = False,
) -> Iterator[ResultTuple]:
    """Compute several workers' requests of one `kind`, as `Engine.start` describes."""
    kind, started = requests[0].kind, []
    # Some may have been made before a program's first step of its own, and so have no turn.
    engines = {
        has_turn: engine_of(model, kind, len(requests), has_turn=has_turn)
        for has_turn in {request.turn is not None for request in requests}
    }
    if len({*engines.values()}) == 1:
        return engines.popitem()[1].start(model, samples, requests, among_others=among_others)
    for has_turn, group in groupby(requests, lambda request: request.turn is not None):
        started.append(engines[has_turn].start(model, samples, [*group], among_others=False))
    return chain.from_iterable(started)
