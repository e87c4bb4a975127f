"""Substitutes for the computations that a rushing attacker skips."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from math import isclose

from bosphorus.simulator.training.lazy.vectors import UNBOUND, Vector, mean
from bosphorus.simulator.training.nodes.state import NodeState
from bosphorus.simulator.training.runtime.attacks.observed import Key, Observed, Slot
from bosphorus.simulator.training.runtime.attacks.references import SHARE_TOLERANCE


class StandIns:
    """Builds the results of rushing attackers from the vectors that honest workers have sent."""

    def __init__(self, nodes: Mapping[int, NodeState], observed: Observed):
        self._nodes = nodes
        self._observed = observed
        self._free_running: set[int] = set()  # attackers whose steps per message are unlimited

    def result(
        self, node: NodeState, method: str, model: Vector, part_of_round: float = 1.0
    ) -> Vector:
        """Return the mean result of the honest workers, or a zero update if none is visible.

        *part_of_round* is the fraction of the round's local steps that the computation covers.
        """
        is_unread = model is node.personal_model and model.status == UNBOUND
        if is_unread and method == 'train' and part_of_round == 1:
            return model  # or Ditto's personal models would form a chain of placeholders
        round_ = node.round
        sees_all = node.byzantine is not None and node.byzantine.knowledge == 'all'
        if sees_all and part_of_round < 1 and not node.counts_rounds:
            self._free_running.add(node.id)
            part_of_round = 0.0  # see `sent`

        def make() -> Vector:
            groups = self._honest_vectors(round_) if sees_all else []
            if method == 'train' and (trained := _with_changes(model, groups, part_of_round)):
                return trained
            similar = [
                vector
                for vectors in groups
                for vector in vectors
                if vector.kind == result.kind and len(vector) == len(result)
                if isclose(vector.weight, result.weight, abs_tol=SHARE_TOLERANCE)  # not a share
            ]
            if similar:
                return model.graph.derive(mean, *similar, like=result)
            if method != 'train':
                return model * 0.0
            return _with_changes(model, groups, -part_of_round) or model

        result = model.graph.later(make, model)
        result.weight = model.weight if method == 'train' else 0.0
        result.steps = model.steps if method == 'train' else 0.0
        result.is_gradient = method == 'gradient'
        result.contributions = None
        return result

    def sent(self, node: NodeState, names: Key, vector: Vector) -> Vector:
        """Return the mean honest change in place of that of a free-running attacker.

        Its steps take no time, so substitutes for all of them would sum to far more than that.
        """
        if node.id not in self._free_running or vector.kind != 'change' or not node.rushes:
            return vector
        slot = Slot((*names, vector.start, vector.length), node.round, None)
        _, honest = self._observed.split(self._observed.in_round(slot))
        changes = [change for change in honest.values() if change.steps > 0]
        return vector.graph.derive(mean, *changes, like=vector) if changes else vector

    def _honest_vectors(self, round_: int) -> list[list[Vector]]:
        """Return the honest workers' recent vectors, grouped by their name and slice."""
        observed = self._observed
        by_key = (observed.in_round(Slot(key, round_, None)) for key in observed.keys)
        return [
            [
                vector
                for source, vector in observed.split(vectors)[1].items()
                if self._nodes[source.sender].host == 'worker' and observed.is_recent(source)
            ]
            for vectors in by_key
        ]


def _with_changes(model: Vector, groups: Sequence[list[Vector]], factor: float) -> Vector | None:
    """Return *model* plus *factor* times the mean change of each slice, or None if there is none.

    Only the changes that *factor* turns into descent count. A positive one thus leaves out control
    variates, and a negative one selects pseudo-gradients.
    """
    means: dict[int, Vector] = {}  # by offset
    for vectors in groups:
        changes = [
            vector
            for vector in vectors
            if vector.kind == 'change' and vector.layout is None and vector.steps * factor > 0
        ]
        if changes and changes[0].start not in means:
            means[changes[0].start] = model.graph.derive(mean, *changes, like=changes[0])
    trained = model
    for start, change in means.items():
        part = slice(start, start + len(change))
        trained = trained.put(part, model[part] + change.with_statistics(None) * factor)
    return trained if means else None
