"""How one vector is made of many, by the scenario's rule or by mixing, and how good it is."""

from __future__ import annotations

import math
from bisect import insort
from collections.abc import Callable, Mapping, Sequence
from functools import cache, cached_property, lru_cache, partial, reduce
from operator import add, itemgetter
from typing import TYPE_CHECKING, Any
from zlib import crc32

import numpy as np

from simulator.catalogue import Choice
from simulator.errors import AlgorithmError, StalledError
from simulator.learning.arrays import Floats
from simulator.registry import RULES
from simulator.robust.aggregation import Context, Outcome, aggregate, flops, outcome, problems
from simulator.robust.arrays import stacked_rows
from simulator.robust.measures import Closeness, byzantine_share
from simulator.training.gossip.neighbours import Neighbourhood, neighbourhood
from simulator.training.runtime.graph import samples_of
from simulator.training.runtime.vectors import Vector, summed
from simulator.training.runtime.work import Work

if TYPE_CHECKING:
    from simulator.training.runtime.inbox import Message, Messages
    from simulator.training.runtime.node import Node
    from simulator.training.runtime.runtime import Runtime

__all__ = ['Aggregation', 'Mixing', 'Quality', 'note_quorum']

MOST_ROUTES = 20_000


class Quality:
    """Measures what becomes of the vectors of a round, part by part, over honest senders only."""

    def __init__(self, runtime: Runtime):
        self._runtime = runtime
        self._parts: dict[int, Closeness] = {}  # the latest of each part
        self._selected: dict[int, float] = {}

    def look(self, start: int, vectors: Floats, senders: Sequence[int], outcome: Outcome) -> None:
        """Measure the aggregate of vectors (n, d), or of a part of them from *start* on."""
        nodes = self._runtime.nodes
        byzantine = {row for row, sender in enumerate(senders) if nodes[sender].byzantine}
        if len(byzantine) < len(vectors):
            honest = np.delete(vectors, [*byzantine], axis=0) if byzantine else vectors
            self._parts[start] = Closeness.of(outcome.vector, honest)
        if outcome.selected is not None and len(outcome.selected):
            self._selected[start] = byzantine_share(outcome.selected, byzantine)

    def round_done(self) -> None:
        """Record what was measured in the round that has just been counted."""
        found = {}
        if self._parts:
            whole = reduce(add, self._parts.values())
            found = {
                'aggregate_distance': whole.distance,
                'aggregate_angle': whole.angle,
                'variance_to_norm': whole.variance_to_norm,
            }
        if self._selected:
            found['byzantine_share'] = float(np.mean(list(self._selected.values())))
        for name, value in found.items():
            if not math.isnan(value):
                self._runtime.experiment.scoreboard.metric(name, value)
            if math.isfinite(value):
                self._runtime.average(name, value)
        self._parts, self._selected = {}, {}


class Rule:
    """The scenario's rule in the hands of a node: it remembers what it has returned."""

    def __init__(self, choice: Choice, rng: np.random.Generator, quality: Quality | None):
        self.choice, self.quality = choice, quality
        self._rng = rng
        self._previous: dict[tuple[Any, int], Floats] = {}
        self._latest: Any = None
        self._trials = np.random.default_rng(0)

    def __call__(
        self, what: tuple[Any, int], senders: Sequence[int], samples: Any, *vectors: Floats
    ) -> Floats:
        """Return the aggregate of vectors that some nodes have sent.

        *what* says of which kind they are, of several that are aggregated in a round, and where
        they begin in the whole vector, if they are parts.
        """
        if self.choice.name == 'mean' and samples is None and self.quality is None:  # stacks none
            return reduce(add, vectors) / len(vectors)
        received = stacked_rows(vectors)
        if len(received) == 1 and self.choice.name == 'mean':  # of who goes on alone
            found = Outcome(received[0])
        else:
            context = Context(self._previous.get(what), self._rng, samples)
            found = outcome(self.choice, received, context)
        self._latest, start = what
        self._previous[what] = found.vector
        if self.quality is not None:
            self.quality.look(start, received, senders, found)
        return np.asarray(found.vector, received.dtype)

    def trial(self, vectors: Floats) -> Floats:
        """Return what it would make of *vectors* (n, d) now; forget it."""
        previous = self._previous.get((self._latest, 0))
        if previous is not None and len(previous) != vectors.shape[1]:  # it has seen parts only
            previous = None
        return aggregate(self.choice, vectors, Context(previous, self._trials))


class Aggregation:
    """The scenario's rule at all nodes; if *weighted*, vectors count by the samples behind them."""

    def __init__(self, runtime: Runtime):
        self.runtime, settings = runtime, runtime.settings
        self.choice, self.weighted = settings.aggregation, settings.weighted
        self.is_mean = self.choice.name == 'mean'
        is_measured = runtime.experiment.adversary or not self.is_mean
        self.quality = Quality(runtime) if is_measured else None
        self._rules: dict[Any, Rule] = {}
        self.flops = cache(flops)
        self.flops_of_one = cache(partial(flops, self.choice, 1))
        self.lacks = cache(lambda choice, count: next(problems(choice, count), ''))

    def rule(self, node: Node | None) -> Rule:
        """Return the rule with what it remembers at a node; None is for all replicas."""
        key = None if node is None or self.runtime.servers == (node.id,) else node.id
        if key not in self._rules:
            where = {'shard': 0} if key is None else {'device': key}
            rng = self.runtime.experiment.cluster.seeds.stream('rule', **where)
            self._rules[key] = Rule(self.choice, rng, None if self._rules else self.quality)
        return self._rules[key]

    def tried(self, vectors: Floats) -> Floats:
        """Return what receivers would make of vectors (n, d): for who tries it out."""
        if any(problems(self.choice, len(vectors))):  # who speaks first has heard of too few
            return np.asarray(vectors.mean(axis=0))
        server = self.runtime.nodes.get(next(iter(self.runtime.servers), -1))
        return self.rule(server).trial(vectors)

    def aggregate(
        self,
        node: Node,
        messages: Sequence[Message],
        name: str | None,
        rule: Any,
        weights: Sequence[float] | None,
        own: Vector | None,
    ) -> Work:
        """Return the work of making one vector of those in messages; see `Node.aggregate`."""
        if not messages and own is None:
            raise StalledError(
                f'at {node.now:.6g} s device {node.device} has nothing to aggregate: nobody was '
                'heard of in time; let more nodes take part, or the program wait for some'
            )
        name = name or (first_vector(messages[0]) if messages else '')
        is_usual, heeded = rule is None and weights is None, self.runtime.heeded
        heeded['aggregation', is_usual] = True
        if is_usual:
            heeded['mixing', False] = True
            if len(messages) == 1 and self.quality is None and own is None:  # without a clock
                vector, flops_of = getattr(messages[0], name), self.flops_of_one
                node.use(vector.contributions or messages[0].contributions)
                return node.busy(flops_of(vector.length), 'mean', 'aggregate', vector)
        brought = [(each.source, each.contributions, getattr(each, name)) for each in messages]
        node.use(*(vector.contributions or used for _, used, vector in brought))
        if own is not None:  # in its place: no result depends on the order of arrival
            insort(brought, (node.id, node.contributions, own), key=itemgetter(0))
        senders, contributions, vectors = zip(*brought, strict=True)
        first, count = vectors[0], len(vectors)
        choice = self.choice if rule is None else RULES.read(rule)
        if node.byzantine and (count == 1 or self.lacks(choice, count)):
            return node.busy(0.0, 'mean', result=first)  # who rushes has no choice
        if weights is not None:
            return node.busy(2.0 * count * len(first), 'mean', result=weighted(vectors, weights))
        self.require(node, choice, count)
        cost = self.flops(choice, count, len(first))
        is_model = first.kind == 'model'
        is_alone = count == 1 and choice.name == 'mean' and self.quality is None
        if is_alone or (is_model and all(each is first for each in vectors)):
            return node.busy(cost, choice.name, result=first)
        if self.runtime.byzantine is not None:
            self.runtime.byzantine.aggregated = count
        made, remembers = purely(choice), rule is None and (self.weighted or not is_model)
        if remembers:
            samples = np.array([*map(samples_of, contributions)]) if self.weighted else None
            kind = messages[0].kind if messages else ''
            made = partial(self.rule(node), ((kind, name), first.start), senders, samples)
        derive = self.runtime.graph.derive
        found = derive(made, *vectors, like=first, pure=not remembers, once=not remembers)
        return node.busy(cost, choice.name, result=node.use(result=found))

    def require(self, node: Node, choice: Choice, count: int) -> None:
        """End the run if a rule can't make anything of so few vectors."""
        if problem := self.lacks(choice, count):
            raise StalledError(
                f'at {node.now:.6g} s device {node.device} has only {count} vectors to aggregate: '
                f'{problem}; wait longer for the others (timeout), or let f be less'
            )


class Mixing:
    """How a worker makes one model of its own and those of its neighbours.

    By *combine*, ``(own, received, weights) -> model``; weights follow from who is whose neighbour.
    """

    def __init__(self, runtime: Runtime):
        self.runtime, self.combine = runtime, runtime.settings.mixing
        costs, options = self.combine.properties.flops, self.combine.options
        self.flops = cache(lambda count, length: float(costs(count, length, **options)))
        # peers are not all in the same round, but not far apart
        self._near = lru_cache(maxsize=4)(self._drawn)

    def near(self, round_: int) -> Neighbourhood:
        """Return the neighbourhood of round number *round_*, from 1."""
        every = self.runtime.settings.redraw_every
        return self._near((round_ - 1) // every if every else 0)

    def _drawn(self, period: int) -> Neighbourhood:
        experiment, overlay = self.runtime.experiment, self.runtime.settings.overlay
        return neighbourhood(experiment.facts, overlay, experiment.cluster.seeds, period)

    @cached_property
    def round_trip(self) -> float:
        """Seconds of a round without contention: the slowest worker's steps and a model's way."""
        experiment = self.runtime.experiment
        steps = self.runtime.settings.steps(1)
        speed = experiment.cluster.devices.speed[experiment.workers]
        compute = float(np.max(steps * np.array(experiment.gradient_flops) / speed))
        size = experiment.wire_bytes(1 + experiment.parameters)
        return compute + experiment.facts.latency + size / experiment.facts.bandwidth

    def everyones(self, node: Node) -> dict[int, Sequence[int]]:
        """Return to whom each worker sends in a node's round."""
        near = self.near(node.round)
        return {each: self.ids(near.targets(k)) for k, each in enumerate(self.runtime.workers)}

    def weights(self, node: Node) -> Mapping[int, float]:
        """Return what a node gives to each neighbour's vector; its own takes the rest."""
        shares = self.near(node.round).weights(node.number, self.runtime.settings.weights)
        return {self.runtime.workers[number]: share for number, share in shares.items()}

    def mixed(self, own: Vector, vectors: Sequence[Vector], weights: Sequence[float]) -> Vector:
        """Return what becomes of one's own vector and others."""
        self.runtime.heeded['aggregation', True] = True
        shares = tuple(map(float, weights))
        mix = lambda own, *received: self.combine(own, received, shares)
        return self.runtime.graph.derive(mix, own, *vectors, like=own, pure=False)

    def expect_routes(self) -> None:
        """Find all routes to neighbours at once, which is faster, unless there are very many."""
        near, experiment = self.near(1), self.runtime.experiment
        if sum(near.degrees) <= MOST_ROUTES:
            pairs = [(peer, to) for peer in range(len(near.degrees)) for to in near.targets(peer)]
            ends = np.array(pairs, np.int64).reshape(-1, 2).T
            experiment.cluster.fabric.table.between(np.array(experiment.workers), *ends)

    def ids(self, numbers: Sequence[int]) -> Sequence[int]:
        """Return what workers are called, given their numbers."""
        workers = self.runtime.workers
        if workers[-1] == len(workers) - 1:  # workers come first: as a rule
            return numbers
        return [workers[each] for each in numbers]


@cache
def purely(choice: Choice) -> Callable[..., Floats]:
    """Return a rule as a function of vectors alone, always the same one; they decide its draws."""

    def made(*vectors: Floats) -> Floats:
        rng = np.random.default_rng(crc32(vectors[0].tobytes()))
        found = aggregate(choice, stacked_rows(list(vectors)), Context(rng=rng))
        return np.asarray(found, vectors[0].dtype)

    return made


def first_vector(message: Message) -> str:
    """Return the name of the first vector in a message."""
    for name, each in vars(message).items():
        if isinstance(each, Vector):
            return name
    raise AlgorithmError(f'the message {message.kind!r} holds no vector; send one by name')


def each_has_one(name: str, weights: Sequence[float], vectors: Sequence[Vector]) -> Sequence[float]:
    """Return weights, if there are as many as vectors."""
    if len(weights) != len(vectors):
        raise AlgorithmError(f'node.{name}: {len(vectors)} vectors, but {len(weights)} weights')
    return weights


def weighted(vectors: Sequence[Vector], weights: Sequence[float]) -> Vector:
    """Return the weighted mean of vectors."""
    total = float(sum(each_has_one('aggregate', weights, vectors)))
    if not total:
        raise AlgorithmError('node.aggregate: weights that sum to 0 have no mean')
    return summed([each * (float(w) / total) for each, w in zip(vectors, weights, strict=True)])


def note_quorum(node: Node, messages: Messages) -> None:
    """Note whose messages a node has collected, and how many of these are Byzantine."""
    runtime = node.runtime
    place = (node.now, messages.round, node.device, messages.kind)
    senders = [runtime.nodes[each.source] for each in messages]
    runtime.score.quorums += [(*place, e.device, int(e.byzantine is not None)) for e in senders]
    if runtime.byzantine is not None and not node.byzantine and messages:
        count = sum(each.byzantine is not None for each in senders)
        runtime.average('byzantine_in_quorums', count / len(messages))
        runtime.board.metric('byzantine_in_quorum', count, device=node.device, step=messages.round)
