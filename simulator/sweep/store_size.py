"""Estimate the final size of a run's `resume.db`: one snapshot, and what every round adds."""

from __future__ import annotations

from math import inf
from typing import NamedTuple

from bosphorus.simulator.keys.schema import Scenario
from bosphorus.simulator.keys.sections.resume import Resume
from bosphorus.simulator.recording.store import LARGE_BYTES
from bosphorus.simulator.resume.limit import DEFAULT_GROWTH
from bosphorus.simulator.resume.snapshots import MAX_EXCESS
from bosphorus.simulator.robust.aggregation import unwrap_rules
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.sweep.workload import Workload
from bosphorus.simulator.training.basics.journal.marks import Skippable

# A large store receives the next snapshot before it drops the last one, so it holds one or two.
SNAPSHOTS_PER_LARGE_STORE = 1.5
# The compressed entries of the journal, measured with DDP, FedAvg, gossip and Krum.
BYTES_PER_ROUND = 80
BYTES_PER_TRAINING = 10


class StoreSize(NamedTuple):
    """The contents of a store without a limit, in bytes.

    Attributes
    ----------
    resume : Resume, bool or None
        The scenario's setting.
    state : float
        One snapshot.
    entries : float
        The journal of all rounds.
    inputs : float
        The vectors of all rounds that a replay reads.
    """

    resume: Resume | bool | None = False
    state: float = 0.0
    entries: float = 0.0
    inputs: float = 0.0

    @property
    def bytes(self) -> float:
        """The size of the file under the scenario's limit."""
        if self.resume is False:
            return 0.0
        growth = self.entries + self.inputs
        if isinstance(self.resume, Resume) and self.resume.limit is not None:
            return min(self.state + growth, self.resume.limit)
        if self.resume is None and self.inputs > MAX_EXCESS * DEFAULT_GROWTH:
            growth = 0.0  # the run soon stops recording
        snapshots = SNAPSHOTS_PER_LARGE_STORE if self.state > LARGE_BYTES else 1
        return snapshots * self.state + min(growth, DEFAULT_GROWTH)


def predict_store(
    scenario: Scenario, workload: Workload, state_bytes: float, model_bytes: float
) -> StoreSize:
    """Add the growth that a scenario declares to a snapshot of *state_bytes*."""
    if workload.rounds == inf or not state_bytes:
        return StoreSize(scenario.resume, state_bytes)
    trainings = workload.rounds * workload.active_workers
    rule = scenario.training.options.get('aggregation')
    stores_inputs = isinstance(rule, Choice) and Skippable().calls(unwrap_rules(rule)).undeclared
    return StoreSize(
        scenario.resume,
        state_bytes,
        entries=BYTES_PER_ROUND * workload.rounds + BYTES_PER_TRAINING * trainings,
        inputs=trainings * model_bytes if stores_inputs else 0.0,
    )
