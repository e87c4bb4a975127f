"""The record of what happened in a run, which the checks after the run read."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from bosphorus.simulator.learning.arrays import Integers
    from bosphorus.simulator.signatures import Choice


class Population(NamedTuple):
    """The clients from which a server samples, with their numbers of training samples."""

    server: int
    clients: Sequence[int]
    sizes: Integers
    sampler: Choice


@dataclass
class Counters:
    """Counts and flags for the general checks. A component counts with `Node.tally` instead."""

    collects: int = 0  # calls of `node.collect` that expected messages
    empty_collects: int = 0  # those that received none from another node
    expired_timeout: float | None = None  # in seconds, of the last call that gave up on a sender
    timed_out_senders: int = 0  # summed over the calls
    lost_messages: int = 0  # between live nodes, and not retransmitted
    late_excuses: int = 0  # senders that were only waiting, but whose answer came after the timeout
    spread_timeouts: int = 0  # messages missed because the sender waited out an unprobed timeout
    futile_timeout: float | None = None  # in seconds, of a request that was often repeated in vain
    recreates_optimizers: bool = False
    replaces_optimizer: bool = False  # whether `server_optimizer` has applied gradients
    # Whether calls of `node.train` discarded the state of the scenario's optimizer after one step.
    resets_after_one_step: set[bool] = field(default_factory=set)
    weights_differed: bool = False  # whether `weighted` ever gave unequal weights
    selections: int = 0  # aggregations by a rule that selects, in a run with attackers
    needless_rejections: int = 0  # those that rejected vectors although all were honest
    sender_lists: set[int] = field(default_factory=set)  # the hashes of those in `selections`
    # The models that honest peers passed to a gossip rule that selects, by honest sender.
    offered_models: Counter[int] = field(default_factory=Counter)
    accepted_models: Counter[int] = field(default_factory=Counter)
    samples_other_workers: bool = False  # whether `node.samples` named another node
    selects_per_round: bool = False  # whether a `Server` runs synchronous rounds
    populations: dict[int, Population] = field(default_factory=dict)  # by server, if it samples
