"""Warnings of hierarchical FedAvg about the clients of its edge servers."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

import numpy as np

from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.learning.arrays import Integers
from bosphorus.simulator.training.runtime import Node

LONG_ABSENCE = 10  # consecutive rounds of the cloud
MAX_SHIFTED_WEIGHT = 0.05  # total variation distance from the weights of the remaining clients


class AbsentClients:
    """Tracks for how many of the cloud's rounds each client has been offline.

    Parameters
    ----------
    node : Node
        The cloud.
    weights : array of int
        What each client adds to the weight of its edge server, in the order of `node.workers`.
    parts : mapping of int to array of int
        The clients of each edge server.
    """

    def __init__(self, node: Node, weights: Integers, parts: Mapping[int, Integers]):
        self._node = node
        self._weights = weights
        self._parts = parts
        self._clients = np.array(node.workers)
        self._rounds_offline = np.zeros(len(weights), np.int64)
        self._has_warned = False

    def check_round(self, edges: Sequence[int]) -> None:
        """Count a round that aggregates *edges*, and warn once if their weights are distorted."""
        is_offline = np.isin(self._clients, list(self._node.offline))
        self._rounds_offline = (self._rounds_offline + 1) * is_offline
        is_present = self._rounds_offline < LONG_ABSENCE
        if self._has_warned or is_present.all():
            return
        used, remaining = (
            np.array([weights[self._parts[edge]].sum() for edge in edges])
            for weights in (self._weights, self._weights * is_present)
        )
        if not remaining.any():
            return
        shifted = np.abs(used / used.sum() - remaining / remaining.sum()).sum() / 2
        if shifted > MAX_SHIFTED_WEIGHT:
            self._has_warned = True
            warn(
                f'{(~is_present).sum():,} of {len(is_present):,} clients were offline for at least '
                f'{LONG_ABSENCE} rounds, but still count in the weights of their edge servers. '
                f"This shifts {shifted:.0%} of the objective's weight to the other clients of "
                'these servers. Let the clients return, or use `fedavg`.',
                kind='biased_objective',
            )
