"""Collect the start and end times of the tasks of a graph on the fabric."""

from __future__ import annotations

from typing import Any

import numpy as np

from bosphorus.simulator.cluster.engine.fabric import Fabric
from bosphorus.simulator.cluster.engine.submission import LaunchedGraph


class Rows:
    """A trace listener that collects the start and end times of simulated tasks."""

    def __init__(self, fabric: Fabric):
        self._fabric = fabric
        self._rows: dict[str, list[Any]] = {'spans': [], 'messages': []}
        fabric.tap(**{name: rows.append for name, rows in self._rows.items()})

    def times(self, launched: LaunchedGraph) -> tuple[Any, Any]:
        """Return the start and end times of a graph's tasks, and clear the trace buffer."""
        self._fabric.flush()
        first, count = launched.first_task, launched.ends[0] - launched.first_task
        starts, ends = np.full((2, count), np.nan)
        for kind, start, end in (('spans', 'start', 'end'), ('messages', 'sent', 'delivered')):
            for rows in self._rows[kind]:
                mine = rows[(rows['task'] >= first) & (rows['task'] < first + count)]
                mine = mine[mine[end] >= 0]  # lost messages are resent
                starts[mine['task'] - first] = mine[start]
                ends[mine['task'] - first] = mine[end]
            self._rows[kind].clear()
        return starts, ends
