"""How the members of a group make one vector of theirs: added up on the way, or gathered."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Sequence
from dataclasses import replace
from functools import cached_property, partial
from operator import getitem, itemgetter
from typing import TYPE_CHECKING, Any, NamedTuple, TypeAlias
from weakref import WeakKeyDictionary

import numpy as np

from simulator.catalogue import Choice
from simulator.collectives import Ranks, Schedule, apply, chunk_sizes, own_chunk_sizes
from simulator.collectives.scattered import all_gather
from simulator.collectives.shifts import direct
from simulator.collectives.timed import Call, Group
from simulator.compression import Factors as FactorsForm
from simulator.compression import Floats as FloatsForm
from simulator.compression import Packet, Sparse, all_send_their_own, composed, merged
from simulator.learning import frozen
from simulator.learning.arrays import Floats
from simulator.training.experiment import ELEMENT
from simulator.training.runtime.channel import Packed, Place
from simulator.training.runtime.graph import Contribution
from simulator.training.runtime.vectors import Vector, stacked
from simulator.training.runtime.work import Steps, Work

if TYPE_CHECKING:
    from simulator.training.runtime.node import Node
    from simulator.training.runtime.runtime import Runtime

__all__ = ['Counts', 'Exchange', 'entered', 'exchange_of', 'fits_exchange', 'gathering']

Counts: TypeAlias = list[int] | None  # of the vectors that members bring, by rank; None: one each


class Entry(NamedTuple):
    """What a member brings: the sum of so many vectors; None where it takes part passively."""

    node: Node
    vector: Any = None
    times: int = 0
    contributions: Sequence[Contribution] = ()
    known: Vector | None = None  # from which a model has been told apart
    truth: Vector | None = None  # what an honest member would bring
    told: Sequence[Vector] = ()  # by rank, where a Byzantine member tells each something else
    bytes: float = 0.0
    flops: float = 0.0  # before it is sent


class Exchange:
    """An all-reduce among the same members, again and again: here numbers, added up on the way.

    Byzantine members forward other sums. Vectors are of *length* d. Of models, what is compressed
    is the change since the last call, which all members *know*: it adds up as other changes do.
    """

    def __init__(self, runtime: Runtime, members: tuple[int, ...], length: int):
        self.runtime, self.members, self.length = runtime, members, length
        self.ranks = runtime.collectives.ranks(members, length)
        self.schedule: Schedule = runtime.settings.algorithm(self.ranks)
        # of each phase, how many numbers are sent, and the bytes of one
        self.phases = [(length, runtime.experiment.wire_bytes(1))]
        self.waits = False  # whether sizes are known only when all have come
        self.by_row = False  # whether they are those of transfers, not of chunks
        self.known: Vector | None = None
        self.one_each = [1] * len(members)

    @cached_property
    def groups(self) -> list[Group]:
        """The members, once a phase."""
        group = self.runtime.collectives.group
        return [group(self.members, self.schedule, 'all_reduce') for _ in self.phases]

    def enter(self, node: Node, vector: Vector | None, counts: Counts, name: str) -> Steps:
        """Let a member make its next call; return the work of leaving it, as `entered` does."""
        rank, counts = bisect_left(self.members, node.id), counts or self.one_each
        entry, leaving = Entry(node), None
        if vector is not None:
            contributions, known = vector.contributions or node.contributions, None
            if vector.kind == 'model' and self.runtime.channel.compressor is not None:
                if self.known is None:
                    self.known = yield from self._agreed(node, vector, all(counts))
                known = self.known
                vector = vector - known * counts[rank]
            entry = Entry(node, vector, counts[rank], contributions, known)
            entry = self._sent(entry, name)
            node.handed_out |= node.role == self.runtime.programs.keeper  # others may send it on
        for phase, group in enumerate(self.groups):
            if leaving is not None:
                yield leaving
            yield node.busy(entry.flops / len(self.groups), 'compress', 'compute')
            sizes: Any = partial(self._sizes, phase, counts)
            sizes = sizes if self.waits else sizes(None)
            leaving = entered(group, rank, sizes, entry, by_row=self.by_row)
        return leaving

    def _agreed(self, node: Node, model: Vector, all_bring: bool) -> Steps:
        """Return one model that a new group knows: the first one, or later the first member's."""
        if node.round == 1 or not all_bring:
            return node.initial[model.start : model.start + len(model)]
        whole = yield node.compute(np.copy, model, bytes=float(ELEMENT * len(model)))
        return (yield from self.runtime.collectives.broadcast(node, whole, self.members))

    def outcome(self, call: Call) -> tuple[list[Vector], list[Contribution]]:
        """Return what comes of a call, one vector for all or one each, and who has computed it."""
        if call.result is None:
            vectors = self._made(call)
            entries = call.contributions.values()
            known = next((each.known for each in entries if each.known is not None), None)
            if known is not None:
                vectors = [known + each for each in vectors]
                self.known = vectors[0]
            call.result = vectors, [each for entry in entries for each in entry.contributions]
        return call.result  # type: ignore[no-any-return]

    # what differs

    def _sent(self, entry: Entry, name: str) -> Entry:
        """Return what a member brings, as it sends it."""
        return entry

    def _sizes(self, phase: int, counts: Sequence[int], call: Call | None) -> Any:
        """Return the bytes of chunks or transfers; without a *call*, before all have come."""
        numbers, element = self.phases[phase]
        return element * chunk_sizes(numbers, self.schedule.chunks, whole=True)

    def _made(self, call: Call) -> list[Vector]:
        """Return what comes of a call, one vector for all, or one for each: replay the schedule."""
        vectors = [each.vector for each in call.by_rank]  # who brings nothing adds zeros
        count = sum(each.times for each in call.by_rank)
        byzantine = self.runtime.byzantine
        if byzantine is None or not byzantine.forwarding(self.members):
            return [self._derived(partial(self._mean, count), *vectors)]
        like = next(each for each in vectors if each is not None)
        means = byzantine.forwarded(self.members, self.schedule, like.start)
        sums = self._derived(means, count, like, *vectors)
        return [self._derived(getitem, sums, rank, common=False) for rank in range(len(vectors))]

    def _mean(self, count: int, *vectors: Floats | None) -> Floats:
        return np.asarray(apply(self.schedule, stacked(vectors))[0] / np.float32(count))

    def _derived(self, function: Any, *operands: Any, common: bool = True) -> Vector:
        """Return what a function makes of vectors and other values, like the first of these."""
        graph, like = self.runtime.graph, next(e for e in operands if isinstance(e, Vector))
        found = graph.derive(function, *operands, length=self.length, like=like, pure=False)
        found.common = common  # whether all members hold it
        return found


class Gathered(Exchange):
    """All members get the packets of all; then they add them up, or aggregate them by a rule."""

    def __init__(self, runtime: Runtime, members: tuple[int, ...], length: int):
        super().__init__(runtime, members, length)
        self.schedule, self.by_row = gathering(self.schedule, self.ranks)
        self.waits = runtime.channel.sizes_vary  # with values, or from member to member

    def _sent(self, entry: Entry, name: str) -> Entry:
        channel, byzantine, node = self.runtime.channel, self.runtime.byzantine, entry.node
        vector = entry.vector if entry.times == 1 else entry.vector / entry.times
        send = partial(channel.outgoing, node, 'all_reduce', name, vector)
        said, size, _ = send()
        told: Sequence[Vector] = ()
        if self.by_row and byzantine is not None and byzantine.equivocates(node):
            told = [send(self.runtime.nodes[each])[0] for each in self.members]
        flops = channel.flops(node, {'': vector})
        return entry._replace(vector=said, truth=vector, told=told, bytes=size, flops=flops)

    def _sizes(self, phase: int, counts: Sequence[int], call: Call | None) -> Any:
        packets: Any = self.runtime.channel.usual(self.length) * (np.array(counts) > 0)
        if call is not None:
            packets = np.array([each.bytes for each in call.by_rank])
        if self.by_row:
            return packets[self.schedule.source]
        return own_chunk_sizes(packets, self.schedule.chunks)

    def _made(self, call: Call) -> list[Vector]:
        entries = [each for each in call.by_rank if each.vector is not None]
        byzantine = self.runtime.byzantine
        if byzantine is not None:
            byzantine.aggregated = len(entries)
        differ = any(each.told for each in entries)
        ranks = range(len(self.members)) if differ else [None]
        found = [self._aggregate(entries, rank) for rank in ranks]
        if byzantine is not None:
            byzantine.show(self.members, found, [each.truth for each in entries])
        return found

    def _aggregate(self, entries: Sequence[Entry], rank: Any) -> Vector:
        """Return what a member makes of what it has got; without a rank, what all make of it."""
        vectors = [each.told[rank] if each.told else each.vector for each in entries]
        function = partial(weighted_mean, [each.times for each in entries])
        if not self.runtime.aggregation.is_mean:
            node = None if rank is None else self.runtime.nodes[self.members[rank]]
            rule = self.runtime.aggregation.rule(node)
            senders = [each.node.id for each in entries]
            function = partial(rule, (self, vectors[0].start), senders, None)
        return self._derived(function, *vectors, common=rank is None)


class Scattered(Gathered):
    """Each member gets its part of all packets, and sends the mean of it to all, compressed again.

    Parts are decoded and added up as float32: two errors of compression at most, where a ring
    would add one at each hop. Everybody sends 2 (m-1)/m packets, not m - 1.

    References
    ----------
    .. [1] Tang et al., "1-bit Adam: Communication Efficient Large-Scale Training with Adam's
       Convergence Speed", ICML 2021.
    """

    def __init__(self, runtime: Runtime, members: tuple[int, ...], length: int):
        super().__init__(runtime, members, length)
        self.schedule, self.by_row = direct(Ranks(len(members))), False
        place = f'sum of {members} from {length}'
        self.rng = runtime.experiment.cluster.seeds.stream('compression', place=place)

    def _sizes(self, phase: int, counts: Sequence[int], call: Call | None) -> Any:
        return chunk_sizes(self.runtime.channel.usual(self.length), self.schedule.chunks)

    def _made(self, call: Call) -> list[Vector]:
        return [self._derived(self._again, *super()._made(call))]

    def _again(self, mean: Floats) -> Floats:
        compressor = self.runtime.channel.compressor
        parts = np.array_split(mean, min(len(self.members), len(mean)))
        sent = [compressor.apply(each, compressor.init(len(each)), self.rng)[0] for each in parts]
        return frozen(np.concatenate([each.vector for each in sent]))


class Merged(Exchange):
    """Packets are added up along the schedule, and grow as they are merged."""

    def __init__(self, runtime: Runtime, members: tuple[int, ...], length: int):
        super().__init__(runtime, members, length)
        form, self.scale = runtime.channel.form, runtime.experiment.scale.parameters
        if isinstance(form, FloatsForm):
            self.phases = [(length, form.itemsize * self.scale)]
        else:  # values decide about sizes
            self.waits = self.by_row = True
        self.merged: WeakKeyDictionary[Call, Vector] = WeakKeyDictionary()

    def _sent(self, entry: Entry, name: str) -> Entry:
        channel, node, vector = self.runtime.channel, entry.node, entry.vector
        self.runtime.graph.bind(channel.outgoing(node, 'all_reduce', name, vector)[:1])
        packed = node.outgoing['packed', Place('all_reduce', name, vector.start, len(vector))]
        return entry._replace(vector=packed, flops=channel.flops(node, {'': vector}))

    def _sizes(self, phase: int, counts: Sequence[int], call: Call | None) -> Any:
        if call is None:
            return super()._sizes(phase, counts, call)
        return self.scale * self._merged(call).value.sizes

    def _merged(self, call: Call) -> Any:
        if call not in self.merged:
            packed = [each.vector for each in call.by_rank]
            self.merged[call] = self._derived(partial(_merge, self.schedule), *packed)
        return self.merged[call]

    def _made(self, call: Call) -> list[Vector]:
        count = np.float32(sum(each.times for each in call.by_rank))
        return [self._derived(lambda sums: sums.vectors[0] / count, self._merged(call))]


class Factored(Exchange):
    """Low-rank factors of the sum of all vectors, in two calls: the left ones, then the right ones.

    As products of matrices are linear, the factors that all members hold in the end are those of
    the mean vector; what they leave out of its own vector, each member keeps, with error feedback.

    References
    ----------
    .. [1] Vogels, Karimireddy & Jaggi, "PowerSGD", NeurIPS 2019 (algorithms 1 and 2).
    """

    def __init__(self, runtime: Runtime, members: tuple[int, ...], length: int):
        super().__init__(runtime, members, length)
        form: Any = runtime.experiment.scale.factors(runtime.channel.form)
        self.phases = [(numbers, form.numbers.itemsize) for numbers in form.phases]
        self.memory: Vector | None = None  # what factors have left out
        self.rng = runtime.experiment.cluster.seeds.stream('compression', place='sum')

    def _sent(self, entry: Entry, name: str) -> Entry:
        channel, node = self.runtime.channel, entry.node
        channel.count(node, self.length, channel.usual(self.length))
        said = channel.said(node, ('all_reduce', name), entry.vector)
        return entry._replace(vector=said, flops=channel.compressor.flops(self.length))

    def _made(self, call: Call) -> list[Vector]:
        factors = partial(self._factors, [each.times for each in call.by_rank])
        vectors = [each.vector for each in call.by_rank]
        self.memory = self._derived(factors, *vectors, self.memory)
        return [self._derived(itemgetter(0), self.memory)]

    def _factors(self, counts: Sequence[int], *values: Any) -> tuple[Floats, Any, Floats]:
        *vectors, before = values
        compressor = self.runtime.channel.compressor
        times = np.array(counts, np.float32)[:, None]
        nothing = np.zeros((len(counts), self.length), np.float32)
        state, kept = before[1:] if before else (compressor.init(self.length), nothing)
        wanted = np.where(times > 0, stacked(vectors) + kept, nothing)
        mean = wanted.sum(axis=0, dtype=np.float64) / sum(counts)
        packet, state = compressor.apply(mean.astype(np.float32), state, self.rng)
        if self.runtime.channel.feedback:
            kept = np.where(times > 0, wanted - times * packet.vector, kept)
        return frozen(packet.vector), state, kept


def fits_exchange(
    *, exchange: str, compression: Sequence[Choice], aggregation: Choice, **_: Any
) -> None:
    """Refuse ways to add up that do not go with what is added."""
    if exchange == 'gather':
        return
    compressor = composed(compression, shapes=[(1, 1)])
    names = ', '.join(each.name for each in compression)
    form = compressor.form
    numbers = form.numbers if isinstance(form, Sparse | FactorsForm) else form
    if not compression:
        unfit = 'is a way to add up compressed vectors; give compression'
    elif aggregation.name != 'mean':
        unfit = f'adds up on the way, {aggregation.name} takes whole vectors; take gather'
    elif exchange == 'merge' and not isinstance(numbers, FloatsForm):
        unfit = f'adds up numbers on the way, {names} sends codes; take gather'
    elif exchange == 'scatter' and isinstance(form, FactorsForm):
        unfit = 'sends parts, low_rank takes whole models; take merge'
    elif exchange == 'scatter' and compressor.size(4096) is None:
        unfit = f'has to know how long sums are, {names} lets values decide; take gather'
    else:
        return
    raise ValueError(f'exchange: {exchange} {unfit}')


def exchange_of(runtime: Runtime, members: tuple[int, ...], length: int) -> Exchange:
    """Return how some members make one vector of theirs, as the scenario says."""
    channel, exchange = runtime.channel, runtime.settings.exchange
    adds_up = runtime.aggregation.is_mean
    kind = Exchange
    if adds_up and exchange == 'merge':
        kind = Factored if isinstance(channel.form, FactorsForm) else Merged
    elif not adds_up or channel.compressor is not None:
        kind = Scattered if adds_up and exchange == 'scatter' else Gathered
    return kind(runtime, members, length)


def entered(group: Group, rank: int, sizes: Any, brought: Any, *, by_row: bool = False) -> Work:
    """Let a member of a group enter its next call; return the work of leaving, which returns it."""
    call, left = group.enter(rank, sizes, brought, by_row=by_row)
    leaving = Work(group.name, call)
    left.callbacks.append(leaving.end)
    return leaving


def gathering(schedule: Schedule, ranks: Ranks) -> tuple[Schedule, bool]:
    """Return a schedule by which all get the vectors of all, and whether from their owners.

    That of an all-reduce in which all send their own vector to everybody does; else it is a ring.
    """
    if all_send_their_own(schedule):
        return replace(schedule, reduce=np.zeros(len(schedule), np.bool_)), True
    return all_gather(ranks), False


def weighted_mean(counts: Sequence[int], *vectors: Floats) -> Floats:
    """Return the mean of vectors that are themselves means of so many."""
    total = np.zeros_like(vectors[0])
    for count, vector in zip(counts, vectors, strict=True):
        total += vector if count == 1 else count * vector
    return total / np.float32(sum(counts))


def _merge(schedule: Schedule, *packed: Packed | None) -> Any:
    like: Packet = next(each.packet for each in packed if each)
    nothing = like._replace(
        vector=np.zeros_like(like.vector),
        indices=None if like.indices is None else like.indices[:0],
    )
    return merged(schedule, [each.packet if each else nothing for each in packed])
