"""Record whether a run waited for absent senders, so that a study can compare its algorithms."""

from __future__ import annotations

from collections.abc import Collection
from enum import auto
from typing import Any

from bosphorus.simulator.cluster.cluster import Cluster
from bosphorus.simulator.results.unequal_terms import Absence
from bosphorus.simulator.training.basics.options import Settings
from bosphorus.simulator.training.measurement.tallies import Tally
from bosphorus.simulator.training.nodes.state import NodeState, Roster


class AbsenceLog:
    """Records the senders without which `Node.collect` has returned."""

    def __init__(self, cluster: Cluster, settings: Settings, roster: Roster, *, is_custom: bool):
        self._cluster = cluster
        self._is_custom = is_custom
        self._settings = settings
        self._roster = roster
        self._skipped: set[Absence] = set()
        self._collecting_hosts: set[str] = set()
        self._has_crash = False
        self._cluster.on_crash.append(self._record_crash)

    def record(self, node: NodeState, missing: Collection[int], since: float) -> None:
        """Record that *node* has waited for given senders from *since* on, and lacks *missing*."""
        self._collecting_hosts.add(node.host)
        cluster = self._cluster
        for id_ in missing:
            sender = self._roster.nodes.get(id_)
            if not sender or id_ in node.excluded or id_ in self._roster.departed:
                continue
            if cluster.has_crashed(sender.device) or cluster.born[sender.device] > since:
                self._skipped.add(Absence.OUTAGE)
                if sender.returns == 'nothing':  # `collect` does not even wait for the timeout
                    self._skipped.add(Absence.CRASH)
                continue
            if node.host == 'server':
                self._skipped.add(Absence.DELAY)
            if not sender.byzantine:  # which may have sent nothing
                self._skipped.add(Absence.LOSS)

    def summarize(self, *, has_collectives: bool, needs_all_workers: bool) -> dict[str, Any]:
        """Return the absences that a user's program `skipped`, and those that the run `awaited`.

        *needs_all_workers* is whether a parameter server stalls without any one worker.
        """
        barrier = self._settings.traits.barrier
        awaited = set()
        if needs_all_workers or has_collectives or self._collecting_hosts:
            awaited.add(Absence.LOSS)
        if needs_all_workers or has_collectives or 'worker' in self._collecting_hosts:
            awaited.add(Absence.CRASH)
            if self._settings.timeout is None:
                awaited.add(Absence.OUTAGE)
        if barrier and barrier.waits_for_all and barrier.has_timeout:
            awaited.update((Absence.CRASH, Absence.DELAY))
        occurred = {Absence.DELAY}
        if self._has_crash:
            occurred.update((Absence.CRASH, Absence.OUTAGE))
        if self._cluster.fabric.totals['lost']:
            occurred.add(Absence.LOSS)
        # A built-in algorithm skips a sender only if the scenario asks for that.
        skipped = self._skipped if self._is_custom else set()
        absences = {'skipped': skipped & occurred, 'awaited': (awaited - self._skipped) & occurred}
        return {name: sorted(map(str, kinds)) for name, kinds in absences.items() if kinds}

    def _record_crash(self, _device: int) -> None:
        self._has_crash = True


class Models(Tally):
    """The tallies of gossip rounds, each paired with the id of a sender."""

    MIXED = auto()
    LATE = auto()
