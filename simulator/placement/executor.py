"""Evaluate device placements by simulating them on an idle cluster.

Search-based and learned placement methods use this as their objective.
"""

from __future__ import annotations

from dataclasses import replace

import numpy as np

from bosphorus.simulator.cluster.engine.fabric import Fabric
from bosphorus.simulator.cluster.engine.submission import LaunchedGraph
from bosphorus.simulator.cluster.engine.task_times import Rows
from bosphorus.simulator.cluster.networking.network import Network, Routing, Sharing
from bosphorus.simulator.placement.problem import Placement, Problem
from bosphorus.simulator.placement.schedulers import Scheduler, longest_remaining, priorities
from bosphorus.simulator.placement.tasks import Laid, lay_out
from bosphorus.simulator.placement.timeline import Execution


class Executor:
    """A simulator that evaluates device placements on an otherwise idle cluster.

    There are no stragglers, faults, packet loss or jitter. Links are shared as on the original
    cluster. Executions are independent, so a placement always takes the same time.

    Parameters
    ----------
    problem : Problem
    network : Network
    sharing : 'fair', 'fifo' or 'none'
    routing : 'shortest' or 'ecmp'
    scheduler : callable
        One of `SCHEDULERS`.

    Attributes
    ----------
    count : int
        Number of executions so far, which is the budget that a search has used.

    Examples
    --------
    One device computes for two seconds and sends 100 bytes to the other, which computes for one
    second:

    >>> import networkx as nx
    >>> from bosphorus.simulator.cluster.cluster import Devices
    >>> from bosphorus.simulator.placement.graph import OperationGraph
    >>> from bosphorus.simulator.placement.platform import Platform
    >>> pair = Network.of(nx.path_graph(2), hosts=2, bandwidth=100.0, latency=1.0)
    >>> ones = np.ones(2)
    >>> graph = OperationGraph(['a', 'b'], [2.0, 1.0], 0.0, [100.0, 0.0], [0], [1])
    >>> problem = Problem(graph, Platform.of(pair, Devices(ones, ones, np.inf * ones)))
    >>> executor = Executor(problem, pair)
    >>> executor.seconds(np.array([0, 1])), executor.run(np.array([0, 0])).makespan
    (5.0, 3.0)
    """

    def __init__(
        self,
        problem: Problem,
        network: Network,
        *,
        sharing: Sharing = 'fair',
        routing: Routing = 'shortest',
        scheduler: Scheduler = longest_remaining,
    ):
        self.problem = problem
        self.scheduler = scheduler
        self.count = 0
        quiet = replace(network, loss=np.zeros_like(network.loss))
        self._fast = Fabric(quiet, sharing=sharing, routing=routing)
        self._traced = Fabric(quiet, sharing=sharing, routing=routing)
        self._rows = Rows(self._traced)

    def seconds(self, placement: Placement) -> float:
        """Return the makespan of *placement*."""
        self._execute(self._fast, placement)
        return self._fast.now

    def run(self, placement: Placement) -> Execution:
        """Execute *placement* and return the times of all operations and transfers."""
        laid, launched = self._execute(self._traced, placement)
        return Execution.of(self.problem, placement, laid, *self._rows.times(launched))

    def _execute(self, fabric: Fabric, placement: Placement) -> tuple[Laid, LaunchedGraph]:
        self.count += 1
        urgency = self.scheduler(self.problem, placement)
        laid = lay_out(self.problem, placement, priorities(urgency))
        fabric.rewind()
        launched = fabric.launch_graph(laid.tasks)
        fabric.open(0.0, launched.entry)
        while fabric.advance(np.inf):
            pass
        return laid, launched
