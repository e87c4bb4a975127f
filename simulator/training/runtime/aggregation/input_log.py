"""Record the inputs of each aggregation, so that attacks can plan against them."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.training.lazy.graph import Graph
from bosphorus.simulator.training.lazy.vectors import Vector
from bosphorus.simulator.training.nodes.messages import Message
from bosphorus.simulator.training.nodes.state import NodeState


class Source(NamedTuple):
    """The sender of a vector, and the round in which it was sent.

    *repeat* numbers the inputs of one aggregation that have the same sender and round.
    """

    sender: int
    round: int
    repeat: int = 0


def sources_of(messages: Iterable[Message]) -> list[Source]:
    """Return a distinct source for each message."""
    sources = [Source(message.source, message.round) for message in messages]
    if len({*sources}) < len(sources):
        repeats = Counter[Source]()
        for index, source in enumerate(sources):
            sources[index] = source._replace(repeat=repeats[source])
            repeats[source] += 1
    return sources


class Intake(NamedTuple):
    """The inputs of one aggregation, without their values."""

    node: NodeState | None  # None if all members of a collective share the result
    kind: str  # of the messages
    sources: Sequence[Source]
    weights: Sequence[float] | None = None  # one per source; None for equal weights
    rule: Choice | None = None  # None for the scenario's rule

    def weights_of(self, sources: Sequence[Source]) -> list[float] | None:
        """Return the weight of each source, as a fraction of the total weight of all inputs.

        The result is None if the weights are equal, or if a source is not among the inputs.
        """
        if self.weights is None:
            return None
        total = float(sum(self.weights))
        pairs = zip(self.sources, self.weights, strict=True)
        by_source = {source: weight / total for source, weight in pairs}
        # A message can carry another round than its vector was recorded with.
        by_sender = {source.sender: fraction for source, fraction in by_source.items()}
        if any(source.sender not in by_sender for source in sources):
            return None
        return [by_source.get(source, by_sender[source.sender]) for source in sources]


class Intakes:
    """The aggregations of a run with Byzantine nodes.

    Attributes
    ----------
    current : Intake, optional
        The aggregation whose attack vectors are being created.
    messages : sequence of Message
        Its inputs, unless it is a collective.
    latest : dict
        The most recent aggregation, by node id and message kind.
    """

    def __init__(self, graph: Graph):
        self._graph = graph
        self.current: Intake | None = None
        self.messages: Sequence[Message] = ()
        self.latest: dict[tuple[int, str], Intake] = {}
        self._upcoming = defaultdict[tuple[int, str], list[Intake]](list)

    def begin(
        self, intake: Intake, vectors: Sequence[Vector], messages: Sequence[Message] = ()
    ) -> None:
        """Record an aggregation, and create the attack vectors among its inputs."""
        if intake.node is not None:
            key = intake.node.id, intake.kind
            self.latest[key] = intake
            self._upcoming.pop(key, []).append(intake)
        self.current = intake
        self.messages = messages
        try:
            self._graph.bind(vectors)
        finally:
            self.current = None
            self.messages = ()

    def upcoming(self, receiver: int, kind: str) -> list[Intake]:
        """Return an empty list, to which the receiver's next aggregation of *kind* is appended."""
        return self._upcoming[receiver, kind]
