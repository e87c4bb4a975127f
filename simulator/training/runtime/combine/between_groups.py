"""The hierarchical all-reduce under compression, which compresses only between its groups."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from functools import cached_property, partial
from typing import Any
from weakref import WeakKeyDictionary

import numpy as np

from bosphorus.simulator.collectives.hierarchy import Levels, with_outer_schedules
from bosphorus.simulator.collectives.timed import Call, Group
from bosphorus.simulator.device_arrays import takes_device_arrays
from bosphorus.simulator.diagnostics.messages import no_effect
from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.learning.arrays import Floats
from bosphorus.simulator.registry import ALL_REDUCES
from bosphorus.simulator.training.basics.exchange_rules import compresses_between_groups
from bosphorus.simulator.training.basics.journal.marks import pure
from bosphorus.simulator.training.lazy.vectors import Vector
from bosphorus.simulator.training.nodes.state import NodeState
from bosphorus.simulator.training.runtime.combine.exchanges import (
    Entry,
    Exchange,
    ExchangeContext,
    exchange_of,
)


@dataclass(eq=False)
class LeaderCall:
    """The part of a call that runs among the leaders, as an `Exchange` reads it."""

    by_rank: list[Entry]
    result: Any = None

    @property
    def contributions(self) -> dict[int, Entry]:
        """The input of each leader."""
        return dict(enumerate(self.by_rank))

    @property
    def provisional_inputs(self) -> list[Entry]:
        """The input of each leader, of which none is missing."""
        return self.by_rank


class BetweenGroups(Exchange):
    """An all-reduce that sums raw vectors within groups, and exchanges the sums compressed.

    The leaders run the exchange that they would run if each group were one worker, and keep the
    compressor's state. Every member contributes its own vector, to which its own attack applies.

    References
    ----------
    .. [1] Gan et al., "BAGUA: Scaling up Distributed Learning with System Relaxations", VLDB 2022.
    """

    def __init__(
        self,
        context: ExchangeContext,
        members: tuple[int, ...],
        length: int,
        name: str,
        levels: Levels,
    ):
        super().__init__(context, members, length)
        self._levels = levels
        self._name = name
        self._group_of = {
            members[rank]: number for number, ranks in enumerate(levels.groups) for rank in ranks
        }
        leaders = tuple(members[ranks[0]] for ranks in levels.groups)
        settings = replace(context.settings, algorithm=ALL_REDUCES.choice(levels.outer))
        self.outer = exchange_of(replace(context, settings=settings), leaders, length)
        self.phases = self.outer.phases
        self.schedule, self._before, self._after = with_outer_schedules(
            self.schedule, levels, [self.outer.schedule] * len(self.phases)
        )
        self.by_row = True
        self.merges_inputs = True
        self.sizes_need_inputs = self.outer.sizes_need_inputs
        self._leader_calls: WeakKeyDictionary[Call, Any] = WeakKeyDictionary()

    @cached_property
    def groups(self) -> list[Group]:
        """A single communication group, whose schedule contains all phases."""
        return [self.context.groups.create(self.members, self.schedule, 'all_reduce')]

    @property
    def substitute(self) -> str:
        """The algorithm that runs if the leaders cannot follow `outer`, or ''."""
        outer = self.outer.substitute
        return outer and f'{{{self.context.settings.algorithm.name}: {{outer: {outer}}}}}'

    def decode_seconds(self, node: NodeState, senders: int) -> float:
        """Return the time that *node* takes to decode, which only leaders do."""
        packets = min(senders, len(self._levels.groups))
        return self._share(node) * self.outer.decode_seconds(node, packets)

    def bucket_sizes(self, phases: Sequence[tuple[float, float]], fraction: float) -> list[Any]:
        """Return the bytes of each transfer for one bucket, which is a *fraction* of the vector."""
        return [self._row_sizes(self.outer.bucket_sizes(phases, fraction), fraction)]

    def _encoded(self, entry: Entry, name: str) -> Entry:
        channel = self.context.channel
        sent = channel.attacked(entry.node, ('all_reduce', name), entry.vector)
        seconds = channel.encode_seconds(entry.node, {'': entry.vector})
        return entry._replace(vector=sent, encode_seconds=self._share(entry.node) * seconds)

    def _sizes(self, phase: int, counts: Sequence[int], call: Call | None) -> Any:
        totals = [sum(counts[rank] for rank in ranks) for ranks in self._levels.groups]
        leader_call = None if call is None else self._leader_call(call)
        phases = range(len(self.phases))
        outer_sizes = [self.outer._sizes(k, totals, leader_call) for k in phases]  # noqa: SLF001
        return self._row_sizes(outer_sizes, 1.0)

    def _results(self, call: Call) -> list[Vector]:
        results, _ = self.outer.outcome(self._leader_call(call))
        if len(results) == 1:
            return results
        return [results[self._group_of[member]] for member in self.members]

    def _share(self, node: NodeState) -> float:
        """Return the fraction of its group's sum that *node* encodes and decodes as a leader."""
        ranks, channels = self._levels.groups[self._group_of[node.id]], self._levels.channels
        leaders = [self.members[ranks[channel % len(ranks)]] for channel in range(channels)]
        return leaders.count(node.id) / channels

    def _row_sizes(self, outer_sizes: Sequence[Floats], fraction: float) -> Floats:
        """Return the bytes of each transfer, given the sizes of each phase among the leaders."""
        schedule, channels = self.outer.schedule, self._levels.channels
        between = []
        for sizes in outer_sizes:
            rows = sizes
            if not self.outer.by_row:
                ends = np.append(0.0, np.cumsum(sizes))
                rows = ends[schedule.first_chunk + schedule.count] - ends[schedule.first_chunk]
            between.append(np.repeat(rows, channels) / channels)
        raw = fraction * self.context.experiment.wire_bytes(self.wire_length)
        return np.concatenate([raw * self._before, *between, raw * self._after])

    def _leader_call(self, call: Call) -> Any:
        """Return the compressed sum of each group, once all members have entered *call*."""
        if call not in self._leader_calls:
            entries = call.by_rank
            sums = [self._sum([entries[rank] for rank in ranks]) for ranks in self._levels.groups]
            encode = partial(self.outer._encoded, name=self._name)  # noqa: SLF001
            with self.context.channel.without_attacks():
                encoded = [entry if entry.vector is None else encode(entry) for entry in sums]
            self._leader_calls[call] = LeaderCall(encoded)
        return self._leader_calls[call]

    def _sum(self, entries: Sequence[Entry]) -> Entry:
        """Return the entry with which a group's leader joins the other leaders."""
        leader = entries[0].node
        vectors = [entry.vector for entry in entries if entry.vector is not None]
        if not vectors:
            return Entry(leader)
        total = self.context.graph.derive(_total, *vectors, like=vectors[0])
        return Entry(leader, total, sum(entry.times for entry in entries))


class WithinGroup(Exchange):
    """An all-reduce that compresses nothing, as within one group of a hierarchical one."""

    def _decoded_vectors(self, senders: int) -> int:
        return 0


def create_exchange(
    context: ExchangeContext, members: tuple[int, ...], length: int, name: str
) -> Exchange:
    """Create the all-reduce that the scenario's options select for the call *name* of *members*."""
    if not length:  # there is nothing to compress or to give to a rule
        return WithinGroup(context, members, length)
    settings = context.settings
    if compresses_between_groups(context.experiment.info, settings):
        algorithm = settings.algorithm
        levels = algorithm.properties.levels(context.groups.ranks(members), **algorithm.options)
        if len(levels.groups) > 1:
            return BetweenGroups(context, members, length, name, levels)
        if len(members) == len(context.experiment.workers):
            warn(
                no_effect(
                    f'`compression` has no effect because {algorithm.name} compresses only between '
                    'groups, and all workers are in one. Add a node, or choose another '
                    '`algorithm`.',
                    'training.compression',
                )
            )
        return WithinGroup(context, members, length)
    return exchange_of(context, members, length)


@takes_device_arrays
@pure
def _total(*vectors: Floats) -> Floats:
    return sum(vectors[1:], vectors[0])
