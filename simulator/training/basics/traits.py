"""The values that an algorithm determines for its run, which no shared option sets directly."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

from bosphorus.simulator.learning.arrays import Floats
from bosphorus.simulator.registry import MIXES
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.training.basics.overlays.weights import AnyWeighting

WEIGHTED = MIXES.choice('weighted')


class Barrier(NamedTuple):
    """Whether a synchronous server waits for every worker, and whether it gives up on some."""

    waits_for_all: bool
    has_timeout: bool


@dataclass(frozen=True, kw_only=True)
class Traits:
    """What the runtime needs to know about an algorithm, given its options.

    Parameters
    ----------
    mixing : gossip aggregation
        The aggregation rule that `Node.mix` applies.
    mixing_takes_rule : bool
        Whether `aggregation` is replaced by the mean if the programs call `Node.mix`.
    weights : str, float or matrix
        The weights of the mixing matrix.
    spectral_gap : callable, optional
        See `ProtocolProperties`.
    protocol : gossip protocol, optional
        The protocol that the graphs of a changing overlay must fit.
    local_epochs : float, optional
        Passes over a worker's data that replace `local_steps` as the default of `Node.train`.
    sharded, center, notes_quorums, federated
        See `TrainingProperties`.
    asynchronous : bool
        Whether the algorithm declares that its workers run without a barrier.
    barrier : Barrier, optional
        What a synchronous parameter server waits for.
    broadcasts_buffers : bool
        Whether the mean of gradients carries the lowest rank's buffers of a PyTorch module.
    races : tuple of str
        The kinds of messages of which a node uses only the first to arrive; see `ties`.
    if_withheld : str
        The remedy to suggest if a federated run stalls because clients withhold their updates.
    if_slow : str
        The remedy to suggest if collectives wait for slow workers beyond the `timeout`.
    aggregated : int, optional
        The number of compressed vectors per aggregation. The default is one per worker.
    """

    mixing: Choice = WEIGHTED
    mixing_takes_rule: bool = False
    weights: AnyWeighting = 'metropolis'
    spectral_gap: Callable[[Any], float | None] | None = None
    local_epochs: float | None = None
    sharded: bool = False
    center: Callable[[Sequence[Floats]], Floats] | None = None
    notes_quorums: bool = False
    federated: bool = False
    if_withheld: str = ''
    if_slow: str = ''
    asynchronous: bool = False
    barrier: Barrier | None = None
    broadcasts_buffers: bool = False
    protocol: Choice | None = None
    races: tuple[str, ...] = ()
    aggregated: int | None = None
