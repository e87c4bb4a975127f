"""What a synchronization policy of a parameter server decides."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import NamedTuple


class Standing(NamedTuple):
    """The progress of a worker relative to the slowest worker.

    *finished* and *slowest* are the numbers of rounds completed by this worker and by the slowest
    worker. *lag* is the number of server updates since this worker last fetched the model.
    """

    finished: int
    slowest: int
    lag: int


@dataclass(frozen=True, slots=True)
class ClockRule:
    """A synchronization policy that decides when workers wait and which gradients are used.

    Attributes
    ----------
    collects : int
        Number of gradients per update.
    may_proceed : callable, optional
        ``Standing -> bool``: whether a worker that has sent its gradient may start another round.
        By default it always may.
    counts : callable, optional
        ``staleness -> bool``: whether a gradient with this staleness is used. By default all are.
    factor : callable
        ``staleness -> float``: the factor on the learning rate for such a gradient.
    synchronous : bool
        Whether each update is a round. Otherwise, a round is one update per worker.
    timeout : float, optional
        Seconds after which a round proceeds with the gradients received so far.
    lockstep : bool
        Whether no worker starts a round before all have finished the previous one. Without a
        `buffer`, the server then takes one optimizer step per round, as in `bsp`.
    cache_staleness : int, optional
        Rounds by which a worker may run ahead of the slowest worker's progress at its last fetch.
    cache : bool
        Whether workers reuse a fetched model for that long.
    cancels : bool
        Whether each update stops the workers that are still computing.
    """

    collects: int
    may_proceed: Callable[[Standing], bool] | None = None
    counts: Callable[[int], bool] | None = None
    factor: Callable[[int], float] = lambda _: 1.0
    synchronous: bool = True
    timeout: float | None = None
    lockstep: bool = False
    cache_staleness: int | None = None
    cache: bool = False
    cancels: bool = False

    def __post_init__(self) -> None:
        if self.cancels and not self.synchronous:
            raise ValueError('ClockRule: `cancels` requires `synchronous=True`.')
