"""All-reduce that selects the ring or tree algorithm for each call."""

from __future__ import annotations

from dataclasses import dataclass, fields
from typing import Any, Literal

import numpy as np

from bosphorus.simulator.collectives.double_tree import (
    double_binary_tree,
    predict_double_binary_tree,
)
from bosphorus.simulator.collectives.prediction import Prediction
from bosphorus.simulator.collectives.ranks import Ranks
from bosphorus.simulator.collectives.schedule import Schedule
from bosphorus.simulator.diagnostics.messages import no_effect
from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.registry import CollectiveProperties

Only = Literal['ring', 'tree'] | None


@dataclass(frozen=True, eq=False)
class AutoSchedule(Schedule):
    """The schedule type that identifies an `auto` all-reduce.

    Its transfers define only the order of summation. The time of a call is modeled by pipelined
    network flows instead.
    """

    only: Only = None


def predict_auto(
    ranks: Ranks, n: float, alpha: float, beta: float, gamma: float = 0.0, **_: Any
) -> Prediction:
    """Predict the traffic of an `auto` all-reduce.

    No time is predicted, because it depends on the device profile (see `PipelinedAllReduce`).
    """
    tree = predict_double_binary_tree(ranks, n, alpha, beta, gamma, segments=1, channels=1)
    return tree._replace(seconds=None)


def _warn_of_one_machine(info: Any, /, *, only: Only = None) -> None:
    network = info.network
    if only and network is not None and not np.ptp(network.machine_ids[info.hosts]):
        message = f'`only: {only}` has no effect, because one machine has no tree.'
        warn(no_effect(message, 'training.algorithm'))


@CollectiveProperties(predict=predict_auto, simulated_as_flows=True, warnings=_warn_of_one_machine)
def auto(ranks: Ranks, *, only: Only = None) -> Schedule:
    """NCCL-style all-reduce: choose a ring or a double binary tree by message size and topology.

    The algorithm is chosen for each call. A call starts when all ranks have entered. It is
    simulated as concurrent flows over all network links of each node. The fixed cost per call and
    the link efficiencies come from the preset or profile in `cluster.device`. If there is none, the
    links are ideal.

    Parameters
    ----------
    ranks : Ranks
        The participants.
    only : {'ring', 'tree'}, optional
        Use this algorithm between machines in every call, as `NCCL_ALGO` does.

    Returns
    -------
    Schedule
        The order in which values are summed, which is that of the tree.

    Examples
    --------
    >>> len(auto(Ranks(8)))
    28
    """
    tree = double_binary_tree(ranks, segments=1, channels=1)
    columns = {field.name: getattr(tree, field.name) for field in fields(tree)}
    return AutoSchedule(**columns, only=only)
