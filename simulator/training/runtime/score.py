"""When a round is over, and what the scoreboard is told: once, for all algorithms."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Sequence
from itertools import chain, combinations
from typing import TYPE_CHECKING, Any

import numpy as np

from simulator.errors import StalledError
from simulator.learning import frozen
from simulator.learning.arrays import Floats, chunks
from simulator.learning.models import Evaluation
from simulator.training.runtime.graph import Contribution, samples_of
from simulator.training.runtime.vectors import Vector

if TYPE_CHECKING:
    from simulator.training.runtime.node import Node
    from simulator.training.runtime.runtime import Runtime

__all__ = ['Score', 'average', 'spread_evenly']


class Score:
    """A round is over when all honest nodes that keep a model, and are up, have finished it."""

    def __init__(self, runtime: Runtime):
        self.runtime, self.experiment, self.board = runtime, runtime.experiment, runtime.board
        self.of_servers = runtime.programs.keeper == 'server'
        everyone = [each for each in runtime.nodes.values() if each.keeps_model]
        self.in_parts = len({each.initial.start for each in everyone}) > 1
        honest = [each for each in everyone if not each.byzantine]
        scored = everyone if self.in_parts else honest or everyone
        self.done = dict.fromkeys(scored, 0)  # by scored node, the last round that it has finished
        self._behind = len(scored)  # nodes that the next round still waits for
        # without rounds: of each server, or of all peers together
        self._updates: dict[Any, int] = dict.fromkeys((None, *scored), 0)
        self._a_round = len(runtime.workers if self.of_servers else scored)  # so many updates
        self._used: defaultdict[int, dict[int, Sequence[Contribution]]] = defaultdict(dict)
        self._have_differed = False  # models of nodes, ever
        self.quorums: list[tuple[Any, ...]] = []  # rows of the table
        self.heard = [0, 0]  # how often a node has waited for others: in vain, and not
        self.centre_of = runtime.settings.centre or average
        if len(scored) > 1 and not self.in_parts:
            self.board.evaluator = self.evaluate
            self.board.observers.append(self.measure)

    # what programs tell

    def finished(self, node: Node) -> None:
        """Take note that a node has finished its round."""
        counts = node in self.done and node.round > self.board.rounds
        self._use(node, node.round, counts)
        if not counts:
            return
        self._behind -= self.done[node] <= self.board.rounds
        self.done[node] = max(node.round, self.done[node])
        if not self._behind or self.experiment.cluster.down or self.joining:
            self.settle()

    def begun(self, node: Node) -> None:
        """Wait for no round before the one that a node begins in that is back from a crash."""
        if node in self.done:
            kept = 0 if self.runtime.uses_collectives else self.done[node]  # members repeat rounds
            self.done[node] = max(kept, node.round - 1)
            self.settle()

    def updated(self, node: Node) -> float:
        """Count an update of an algorithm without rounds; return how many rounds it makes.

        Of a server, so many as there are workers are a round; of peers, one of each.
        """
        counts = node in self.done
        self._use(node, 0, counts)
        if not counts:
            return node.done
        who = node if self.of_servers else None
        count = self._updates[who] = self._updates[who] + 1
        done = count / self._a_round
        if self.in_parts:
            count = min(self._updates[each] for each in self.done)
        if count // self._a_round > self.board.rounds:
            self._over(0)
        return done

    def _use(self, node: Node, round_: int, counts: bool) -> None:
        """Take what a node has used since its last round: that of others, or its own.

        What a server heard and did not aggregate, its program has put into the model by itself.
        """
        if not node.used:
            messages = chain(*(e if isinstance(e, list) else [e] for e in node.heard))
            node.used = [node.contributions, *(each.contributions for each in messages)]
            node.handed_out = True
        if counts and node.initial.start == 0:  # all parts are made of the same
            held = self._used[round_]
            for each in node.used:  # many nodes use the same lists
                held[id(each)] = each
        node.used, node.heard = [], []

    @property
    def joining(self) -> set[int]:
        """Who is back, and holds up no round until an all-reduce or its program has let it in."""
        runtime = self.runtime
        if runtime.uses_collectives:
            return {*runtime.membership.waiting, *runtime.membership.awaited}
        may_lack = runtime.programs.returns == 'nothing' and self.experiment.cluster.mortal
        return {each.id for each in self.done if each.model is None} if may_lack else set()

    def settle(self) -> None:
        """Count the rounds that are over."""
        down, joining = self.experiment.cluster.down, self.joining
        while self.board.wants(now := self.board.rounds + 1):
            awaited = [each for each, done in self.done.items() if done < now]
            self._behind = len(awaited)
            here = [each for each in awaited if each.device not in down and each.id not in joining]
            if here or len(awaited) == len(self.done) or (self.in_parts and awaited) or not self.up:
                break  # of a model in parts, nobody else has those that are missing
            self._over(now)

    def back_to(self, round_: int) -> None:
        """Forget what was finished of a round, and of later ones: they are done again."""
        self.done = {node: min(done, round_ - 1) for node, done in self.done.items()}
        for later in [each for each in self._used if each >= round_]:
            del self._used[later]
        self.settle()

    def excluded(self, node: Node) -> None:
        """Let a node count no longer that honest ones have excluded, or that has left."""
        if node in self.done and len(self.done) > 1:
            del self.done[node]
            self.settle()

    # what is measured

    def values(self, more: Iterable[Any] = ()) -> list[Floats]:
        """Return the models of those that are up, one if all hold the same; settle *more*, too."""
        parts = sorted(self.done, key=lambda each: each.initial.start) if self.in_parts else self.up
        if self.done and not parts:
            raise StalledError('nobody holds a model any more')
        held = [self._shown(each) for each in parts] or [self.runtime.initial]
        if all(each is held[0] for each in held):
            held = held[:1]
        self.runtime.graph.settle([*held, *more])
        values = [each.value for each in held]
        if self.in_parts:
            return [frozen(np.concatenate(values))]
        has_copies = self.runtime.uses_collectives and not self._have_differed  # of one model
        same = has_copies and all(np.array_equal(each, values[0]) for each in values[1:])
        return values[:1] if same else values

    def _shown(self, node: Node) -> Vector:
        """Return the model as a node hands it out: where nobody honest keeps it, an attack's."""
        if not node.byzantine or self.runtime.byzantine is None:
            return node.model  # type: ignore[no-any-return]
        next_ = max(node.round, self.done[node] + 1)  # in which it hands it out
        return self.runtime.byzantine.said(node, ('score', 'model'), node.model, None, next_)

    @property
    def up(self) -> list[Node]:
        """Scored nodes that hold a model and are not down; all of them, where there is none."""
        down = self.experiment.cluster.down
        holding = [each for each in self.done if isinstance(each.model, Vector)]
        return [each for each in holding if each.device not in down] or holding

    def figures(self) -> dict[str, float]:
        """Return what the summary says of nodes beside each other."""
        found, values = dict[str, float](), self.values()
        if self.of_servers and self.done:
            first, rounds = next(iter(self.done.items()))
            updates = self._updates[first] or rounds
            found = {'updates': updates, 'updates_per_second': updates / max(self.board.now, 1e-12)}
        if len(values) > 1:
            centre = self.board.parameters = self.centre_of(values)
            found['consensus'] = float(distances(values, centre).mean())
        return found

    def _over(self, round_: int) -> None:
        """Tell the scoreboard of the end of a round, and what of its contributions is new."""
        used = chain.from_iterable(self._used.pop(round_, {}).values())
        new = [each for each in dict.fromkeys(used) if not each.counted]
        values = self.values([each.computed for each in new if each.computed is not None])
        if self.runtime.settings.notes_quorums:
            apart = largest_distance(values)
            figures = self.runtime.figures
            figures['server_distance'] = max(figures.get('server_distance', apart), apart)
            self.board.metric('server_distance', apart, step=self.board.rounds + 1)
        for each in new:
            each.counted = True
        losses, samples = [each.loss for each in new], samples_of(new)
        self.board.round_done(self.centre_of(values), losses, samples)
        if self.runtime.aggregation.quality is not None:
            self.runtime.aggregation.quality.round_done()

    def evaluate(self, centre: Floats) -> Evaluation:
        """Evaluate the run's model (d,); where honest nodes hold different ones, the mean counts.

        Then the accuracy of *centre*, which no node holds, is a figure of its own, as is the lowest
        of a node. A node is evaluated alone among Byzantine ones, too.
        """
        learning, up, values = self.experiment.learning, self.up, self.values()
        whole = learning.evaluate(centre)
        if len(values) == 1 and self.runtime.byzantine is None:
            return whole
        places = spread_evenly(len(up), self.runtime.settings.measured_peers)
        some, models = [up[k] for k in places], [values[k % len(values)] for k in places]
        numbers = None if self.of_servers else [each.number for each in some]
        alone = learning.evaluate(np.stack(models), numbers)
        for node, accuracy in zip(some, alone.accuracy.tolist(), strict=True):
            if accuracy == accuracy:
                self.board.metric('test_accuracy', accuracy, device=node.device)
        if len(values) == 1:
            return whole
        if not np.isnan(whole.accuracy):  # there is none where targets are values
            self.board.figure('lowest_accuracy', float(np.min(alone.accuracy)))
            self.board.figure('average_model_accuracy', float(whole.accuracy))
        perplexity = np.exp(np.mean(np.log(alone.perplexity)))  # that of the mean cross-entropy
        return Evaluation(alone.loss.mean(), alone.accuracy.mean(), perplexity)

    def measure(self) -> None:
        """Record how far nodes are from their average, on average and some of them one by one."""
        up, values = self.up, self.values()
        self._have_differed |= len(values) > 1
        if self.runtime.uses_collectives and not self._have_differed:
            return
        apart = distances(values, average(values))
        self.board.figure('consensus', float(apart.mean()))
        for k in spread_evenly(len(up), self.runtime.settings.measured_peers):
            self.board.metric('consensus', float(apart[k % len(apart)]), device=up[k].device)


def largest_distance(models: Sequence[Floats]) -> float:
    """Return the largest distance (L2) between two of some models (d,), 0 if there are no two.

    Examples
    --------
    >>> largest_distance([np.zeros(2), np.array([3.0, 4.0]), np.zeros(2)])
    5.0
    """
    apart = (np.subtract(a, b, dtype=np.float64) for a, b in combinations(models, 2) if a is not b)
    return float(max(map(np.linalg.norm, apart), default=0.0))


def average(models: Sequence[Floats]) -> Floats:
    """Return the mean of models (d,), summed in float64.

    Examples
    --------
    >>> average([np.array([1, 2], np.float32), np.array([3, 2], np.float32)])
    array([2., 2.], dtype=float32)
    """
    if len(models) == 1:
        return models[0]
    total = np.zeros(models[0].shape)
    for part in chunks(len(models), models[0].nbytes):  # never a copy of them all
        total += np.sum(models[part], axis=0, dtype=np.float64)
    return frozen(np.asarray(total / len(models), models[0].dtype))


def distances(models: Sequence[Floats], centre: Floats) -> Floats:
    """Return the distance (L2) of each of some models (d,) to *centre*.

    Examples
    --------
    >>> distances([np.array([3.0, 4.0]), np.array([0.0, 1.0])], np.zeros(2))
    array([5., 1.])
    """
    found = []
    for part in chunks(len(models), models[0].nbytes):
        apart = np.asarray(models[part]) - centre
        found.append(np.sqrt(np.einsum('nd,nd->n', apart, apart, dtype=np.float64)))
    return np.concatenate(found)


def spread_evenly(count: int, most: int) -> list[int]:
    """Return at most so many of 0..count-1, evenly spread and always the same.

    Examples
    --------
    >>> spread_evenly(100, 4), spread_evenly(3, 10), spread_evenly(3, 0)
    ([0, 25, 50, 75], [0, 1, 2], [])
    """
    most = min(most, count)
    return [number * count // most for number in range(most)]
