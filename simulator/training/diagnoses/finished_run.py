"""The view of a finished run that the `diagnose` hook of a component receives."""

from __future__ import annotations

from collections.abc import Hashable, Mapping
from types import MappingProxyType

from bosphorus.simulator.learning.samples.heterogeneity import is_heterogeneous
from bosphorus.simulator.training.basics.run_info import RunInfo
from bosphorus.simulator.training.experiment import Experiment
from bosphorus.simulator.training.measurement.tallies import VisibleTallies


class FinishedRun:
    """A read-only view of a finished run, which is passed to a component's `diagnose`."""

    def __init__(self, experiment: Experiment):
        self._experiment = experiment
        self._tallies = MappingProxyType(VisibleTallies(experiment.tallies))
        self._is_non_iid: bool | None = None

    @property
    def tallies(self) -> Mapping[Hashable, float]:
        """The totals of `node.tally` over all nodes. A name that was never tallied gives 0."""
        return self._tallies

    @property
    def rounds(self) -> int:
        """The number of completed rounds."""
        return self._experiment.scoreboard.rounds

    @property
    def info(self) -> RunInfo:
        """The static description of the run."""
        return self._experiment.info

    @property
    def shard_sizes(self) -> list[int]:
        """The number of training samples of each worker. It is empty if `timing_only`."""
        return [] if self.timing_only else [*map(len, self._experiment.learning.shards)]

    @property
    def timing_only(self) -> bool:
        """Whether the run simulated only time and traffic, and trained no model."""
        board = self._experiment.scoreboard
        return board.timing_only or board.learning is None

    @property
    def is_non_iid(self) -> bool:
        """Whether the workers' data differs more than chance explains. False if `timing_only`."""
        if self.timing_only:
            return False
        if self._is_non_iid is None:
            learning = self._experiment.learning
            self._is_non_iid = is_heterogeneous(learning.data, learning.shards)
        return self._is_non_iid
