"""Keep unevaluated work from piling up in a long run.

A vector keeps its operands until it is evaluated. State that is updated in every round but never
read, such as the error feedback of a worker that is always late, would keep a model per round.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import filterfalse
from types import CodeType
from typing import Any

from bosphorus.simulator.host.memory import collect_garbage
from bosphorus.simulator.training.lazy.graph import Graph
from bosphorus.simulator.training.lazy.vectors import DONE, Contribution, Vector
from bosphorus.simulator.training.measurement.monitors import Monitor
from bosphorus.simulator.training.measurement.progress.scoreboard import Scoreboard
from bosphorus.simulator.training.nodes.held_vectors import held_vectors
from bosphorus.simulator.training.nodes.state import NodeState, Roster

SWEEP_BYTES = 2**24  # between two sweeps, at one model per round
MIN_PERIOD = 4  # rounds; in most algorithms, younger work is about to be read or dropped
MAX_PERIOD = 256  # rounds; with tiny models, the graph itself takes the memory
GARBAGE_BYTES = 2**27  # of models that dropped training may hold, because a collection is slow


def settle_after_round(vector: Vector) -> Vector:
    """Return *vector*, which outlives its round and must not keep the round's updates.

    It is evaluated when the round ends, unless it needs training that the round has not used.
    """
    vector.graph.lasting.append(vector)
    return vector


def is_ahead(node: NodeState, board: Scoreboard) -> bool:
    """Return whether a peer is far ahead of the scored round.

    Its work is evaluated when its round is scored, and takes less memory until then.
    """
    return node.round > board.rounds + MIN_PERIOD and not board.cluster.is_asynchronous


def _needs_training(vector: Vector) -> bool:
    unvisited = [vector]
    seen = {vector}
    while unvisited:
        for operand in unvisited.pop().operands:
            if type(operand) is Contribution:
                return True
            if type(operand) is Vector and operand not in seen:
                seen.add(operand)
                unvisited.append(operand)
    return False


class Backlog(Monitor):
    """Periodically evaluates the old links of chains that are still growing.

    What it evaluates depends only on the nodes' state, so a replay takes the same steps.

    Parameters
    ----------
    generators_of : callable
        Returns a node's suspended programs.
    """

    def __init__(
        self,
        board: Scoreboard,
        roster: Roster,
        graph: Graph,
        generators_of: Callable[[NodeState], Iterable[Any]],
    ):
        self._board = board
        self._roster = roster
        self._graph = graph
        self._generators_of = generators_of
        self._model_bytes = 4 * max(1, graph.dimension)
        self._period = min(max(SWEEP_BYTES // self._model_bytes, MIN_PERIOD), MAX_PERIOD)
        self._first_new = 0  # the number of the first vector since the last sweep
        self._swept_in: dict[NodeState, int] = {}  # each node's round at its last sweep
        self._survivors = 0  # the most `Graph.continued_training` that a collection has left

    def before_scoring(self, _: Sequence[Vector], /) -> None:
        """Evaluate the state that outlives the round, and sweep the nodes once per period."""
        if lasting := self._graph.lasting:
            self._graph.settle_unless_discarded(filterfalse(_needs_training, lasting))
            lasting.clear()
        if self._board.rounds % self._period:
            return
        if self._first_new:
            searched: set[CodeType] = set()
            for node in self._active_nodes():
                if overdue := self._overdue_operands(self._held_by(node, searched)):
                    self._graph.settle_unless_discarded(overdue)
        self._first_new = self._graph.next_number()
        self._collect_dropped_training()

    def _active_nodes(self) -> Iterator[NodeState]:
        """Yield the nodes that have advanced, except those that are ahead."""
        for node in self._roster.nodes.values():
            if node.round != self._swept_in.get(node, 1) and not is_ahead(node, self._board):
                self._swept_in[node] = node.round
                yield node

    def _held_by(self, node: NodeState, searched: set[CodeType]) -> list[Vector]:
        """Return a node's vectors, and the global ones of programs that are not yet *searched*."""
        programs = [*self._generators_of(node)]
        new_code = {program.gi_code for program in programs} - searched
        searched |= new_code
        vectors = held_vectors(node, programs, with_globals=bool(new_code))
        return [vector for vector in vectors if vector.graph is self._graph]

    def _overdue_operands(self, held: list[Vector]) -> list[Vector]:
        """Return the unevaluated vectors from before the last sweep on which newer ones depend."""
        held += [vector.statistics.estimate for vector in held if vector.statistics]
        unvisited = [vector for vector in held if vector.number >= self._first_new]
        seen = set(unvisited)
        overdue: list[Vector] = []
        while unvisited:
            for operand in unvisited.pop().operands:
                if type(operand) is Vector and operand.status != DONE and operand not in seen:
                    seen.add(operand)
                    (overdue if operand.number < self._first_new else unvisited).append(operand)
        return overdue

    def _collect_dropped_training(self) -> None:
        """Run the garbage collector, which counts objects and not bytes, if it may free much."""
        continued = self._graph.continued_training
        if (len(continued) - self._survivors) * self._model_bytes > GARBAGE_BYTES:
            collect_garbage()
            self._survivors = max(self._survivors, len(continued))
