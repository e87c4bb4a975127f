"""Attach the diagnoses that must watch a run, and explain a run that stalls."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from bosphorus.simulator.training.diagnoses.compressed_traffic import traffic_warnings
from bosphorus.simulator.training.diagnoses.divergence import DivergenceTrace
from bosphorus.simulator.training.diagnoses.losses import loss_warnings
from bosphorus.simulator.training.diagnoses.message_backlog import MessageBacklog
from bosphorus.simulator.training.diagnoses.participation import Participation
from bosphorus.simulator.training.diagnoses.programs import (
    NO_ROUNDS,
    behavior_warnings,
    ineffective_options,
)
from bosphorus.simulator.training.diagnoses.sampling_risk import summarize_risk
from bosphorus.simulator.training.diagnoses.slow_members import SlowMembers
from bosphorus.simulator.training.diagnoses.split_overlay import SplitOverlay
from bosphorus.simulator.training.diagnoses.stalls import stall_causes, stall_report
from bosphorus.simulator.training.diagnoses.tolerance import summarize_inputs
from bosphorus.simulator.training.runtime.runtime import Runtime


class Diagnoses:
    """The diagnoses of a *runtime* that has not started yet."""

    def __init__(self, runtime: Runtime):
        self._runtime = runtime
        experiment, roster = runtime.experiment, runtime.roster
        cluster, counters = experiment.cluster, runtime.summary.counters
        self.participation = Participation(
            roster, experiment.learning, counters, cluster, runtime.task_log
        )
        self._split_overlay = SplitOverlay(runtime)
        self._slow_members = SlowMembers(runtime.settings, roster)
        if runtime.settings.timeout is not None:
            runtime.groups.on_full = self._slow_members.record
        self._backlog = MessageBacklog(runtime)
        divergence = None
        if experiment.has_custom_programs:
            divergence = DivergenceTrace(experiment, runtime.usage)
            runtime.channel.on_send = divergence.record if divergence.is_tracing else None
        runtime.board.hooks.add(
            [self.participation, self._split_overlay, self._backlog, divergence]
        )
        cluster.diagnoses.append(self._stall_report)
        cluster.causes.append(self._stall_causes)

    @property
    def lacks_rounds(self) -> bool:
        """Whether the programs of a plug-in have reported neither rounds nor updates."""
        return not self._runtime.usage.is_declared and not self._runtime.rounds.reports_progress()

    def warnings(self) -> list[str]:
        """Return the warnings that apply to the run up to this point."""
        runtime = self._runtime
        has_expired = runtime.summary.counters.timed_out_senders > 0
        return [
            *self._behavior_warnings(),
            *runtime.mix_monitor.warnings(),
            *self._split_overlay.warnings(),
            *self._backlog.warnings(),
            *self._slow_members.warnings(has_expired=has_expired),
            *loss_warnings(runtime.losses, runtime.board, runtime.wire.inboxes),
            *ineffective_options(runtime.settings, runtime.usage, runtime.roster),
        ]

    def attack_notes(self) -> Iterator[tuple[str, Any]]:
        """Yield the manifest's entries on the Byzantine inputs of the aggregations."""
        aggregation, counters = self._runtime.aggregation, self._runtime.summary.counters
        if aggregation.is_attacked:
            yield 'byzantine_inputs', summarize_inputs(aggregation.byzantine_inputs)
            if risk := summarize_risk(aggregation.byzantine_inputs, counters.populations.values()):
                yield 'sampling_risk', risk

    def _behavior_warnings(self) -> Iterator[str]:
        runtime = self._runtime
        yield from behavior_warnings(
            runtime.settings,
            runtime.usage,
            runtime.summary.counters,
            runtime.channel.ratios(),
            is_custom=runtime.experiment.has_custom_programs,
        )
        yield from traffic_warnings(runtime.settings, runtime.channel)

    def _stall_report(self) -> Iterator[str]:
        runtime = self._runtime
        warnings = [NO_ROUNDS] if self.lacks_rounds else []
        warnings += self._behavior_warnings()
        for warning in warnings:  # the cluster joins clauses, not sentences
            yield warning[0].lower() + warning[1:].removesuffix('.')
        yield from stall_report(
            runtime.roster,
            runtime.rounds,
            runtime.wire.inboxes,
            runtime.lifecycle,
            federated=runtime.settings.traits.federated,
        )

    def _stall_causes(self) -> Iterator[str]:
        runtime = self._runtime
        silent = runtime.timing_attacks.silent_devices if runtime.timing_attacks else ()
        down = runtime.experiment.cluster.down
        return stall_causes(runtime.settings, runtime.roster, down, silent)
