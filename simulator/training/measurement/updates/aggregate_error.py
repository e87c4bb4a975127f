"""Measure how close each round's aggregate is to the honest vectors."""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Collection, Hashable, Mapping, Sequence
from functools import cached_property, reduce
from operator import add

import numpy as np

from bosphorus.simulator.robust.aggregation import Outcome
from bosphorus.simulator.robust.arrays import Indices
from bosphorus.simulator.robust.blocks import Rows
from bosphorus.simulator.robust.measures import Closeness, byzantine_share
from bosphorus.simulator.training.basics.adversary import Adversary
from bosphorus.simulator.training.measurement.progress.scoreboard import Scoreboard
from bosphorus.simulator.training.measurement.summary import Summary
from bosphorus.simulator.training.nodes.state import NodeState


class Senders(list[int]):
    """The ids of an aggregation's senders, with their behavior when they sent its inputs.

    Attributes
    ----------
    attacking : collection of int
        The rows of Byzantine senders. Outside the period of their attack, these count as honest.
    is_in_period : bool
        Whether the summary covers the aggregation. Without an adversary, it covers all.
    """

    attacking: Collection[int] = ()
    is_in_period: bool = True

    def __bound_values__(self) -> tuple[list[int], list[int]]:
        return [*self], sorted(self.attacking)

    @classmethod
    def of(cls, ids: Sequence[int], nodes: Mapping[int, NodeState]) -> Senders:
        """Return *ids* as `Senders`. Among plain ids, every Byzantine node counts as attacking."""
        if isinstance(ids, Senders):
            return ids
        senders = cls(ids)
        senders.attacking = {row for row, id_ in enumerate(ids) if nodes[id_].byzantine}
        return senders

    def record_selection(self, summary: Summary, selected: Indices) -> None:
        """Update the detection metrics, unless the aggregation is outside the attack's period."""
        if self.is_in_period:
            summary.counters.sender_lists.add(hash(tuple(self)))
            record_detection(summary, [row in self.attacking for row in range(len(self))], selected)
        else:
            summary.expected |= {'detection_precision', 'detection_recall', 'honest_kept'}


def describe_senders(
    adversary: Adversary,
    receiver: NodeState,
    senders: Sequence[NodeState],
    attacking: Sequence[bool],
) -> Senders:
    """Describe *senders* in a run with an adversary, given whether each was *attacking*."""
    rows = {row for row, is_attacking in enumerate(attacking) if is_attacking}
    is_in_period = bool(rows)
    if not (rows or any(sender.byzantine for sender in senders)):  # as when none was sampled
        periods = (party.period for party in adversary.by_role.values())
        is_in_period = any(
            period.holds(receiver.round - 1, receiver.clock.now) for period in periods
        )
    described = Senders([sender.id for sender in senders])
    described.attacking = rows
    described.is_in_period = is_in_period
    return described


def record_detection(summary: Summary, is_byzantine: Sequence[bool], selected: Indices) -> None:
    """Update the precision and recall of Byzantine detection after one aggregation.

    *selected* holds the indices of the vectors that the rule accepted.
    """
    rejected = set(range(len(is_byzantine))).difference(selected.tolist())
    detected = sum(is_byzantine[row] for row in rejected)
    summary.counters.selections += 1
    summary.counters.needless_rejections += bool(rejected) and not any(is_byzantine)
    summary.pool('detection_precision', detected, len(rejected))
    summary.pool('detection_recall', detected, sum(is_byzantine))
    record_honest_kept(summary, is_byzantine, selected)


def record_honest_kept(summary: Summary, is_byzantine: Sequence[bool], selected: Indices) -> None:
    """Update the fraction of honest vectors that the rule has accepted."""
    kept = sum(not is_byzantine[row] for row in set(selected.tolist()))
    summary.pool('honest_kept', kept, len(is_byzantine) - sum(is_byzantine))


class Quality:
    """Measures how far each round's aggregate deviates from the honest vectors.

    The metrics of several aggregators, such as edge servers or replicas, are averaged. Every round
    is recorded, but the summary covers only the period of an attack.
    """

    def __init__(self, nodes: Mapping[int, NodeState], board: Scoreboard, summary: Summary):
        self._nodes = nodes
        self._board = board
        self._summary = summary
        # the latest per slice and aggregator; a slice is identified by its offset
        self._closeness = defaultdict[Hashable, dict[Hashable, Closeness]](dict)
        self._byzantine_selected: dict[tuple[Hashable, Hashable], float] = {}
        self._is_in_period = False  # whether any aggregation of this round was

    def note_unit(self, kind: str) -> None:
        """Record the `Vector.kind` of the aggregated vectors, which is the unit of the distance."""
        self._board.evaluations.scopes['aggregate_distance'] = {'unit': kind}

    def measure(
        self,
        start: Hashable,
        vectors: Rows,
        senders: Sequence[int],
        outcome: Outcome,
        aggregator: Hashable = None,
    ) -> Closeness | None:
        """Compare an aggregate with the honest vectors among its inputs, and record the result.

        *start* is the offset of the *vectors* in the model, or names an entry.
        """
        senders = Senders.of(senders, self._nodes)
        rows = [row for row in range(len(vectors)) if row not in senders.attacking]
        closeness = None
        if rows and len(vectors) > 1:  # a single input is its own mean, so no attack would show
            closeness = Closeness.of_rows(outcome.vector, vectors, rows)
        self.record(start, senders, closeness, outcome.selected, aggregator)
        return closeness

    def record(
        self,
        start: Hashable,
        senders: Sequence[int],
        closeness: Closeness | None,
        selected: Indices | None,
        aggregator: Hashable,
    ) -> None:
        """Record the measurements of one aggregation. See `measure` for the arguments."""
        senders = Senders.of(senders, self._nodes)
        self._is_in_period |= senders.is_in_period
        if closeness is not None:
            self._closeness[start][aggregator] = closeness
        elif len(senders) == 1:
            self._summary.expected |= {'aggregate_distance', 'aggregate_angle', 'variance_to_norm'}
        if selected is None:
            return
        if len(selected):
            fraction = byzantine_share(selected, senders.attacking)
            self._byzantine_selected[start, aggregator] = fraction
        if self._is_attacked:
            senders.record_selection(self._summary, selected)
        else:
            record_honest_kept(self._summary, [False] * len(senders), selected)

    @cached_property
    def _is_attacked(self) -> bool:
        return any(node.byzantine for node in self._nodes.values())

    def round_done(self) -> None:
        """Record the aggregation quality metrics of the round that has just ended."""
        metrics = {}
        if self._closeness:
            # The aggregators of different slices form one aggregate of the whole model.
            by_slice = (aggregators.values() for aggregators in self._closeness.values())
            wholes = [reduce(add, slices) for slices in zip(*by_slice, strict=False)]
            metrics = {
                'aggregate_distance': _mean([whole.distance for whole in wholes]),
                'aggregate_angle': _mean([whole.angle for whole in wholes]),
                'variance_to_norm': _mean([whole.variance_to_norm for whole in wholes]),
            }
        if self._byzantine_selected:
            metrics['byzantine_share'] = float(np.mean([*self._byzantine_selected.values()]))
        for name, value in metrics.items():
            if not math.isnan(value):
                self._board.metric(name, value)
            if math.isfinite(value) and self._is_in_period:
                self._summary.average(name, value)
            elif math.isfinite(value):  # the run may end before the attack begins
                self._summary.expected.add(name)
        self._is_in_period = False
        self._closeness.clear()
        self._byzantine_selected.clear()


def _mean(values: Sequence[float]) -> float:
    """Return the mean of the values that are defined, or NaN if none is."""
    defined = [value for value in values if not math.isnan(value)]
    return sum(defined) / len(defined) if defined else math.nan
