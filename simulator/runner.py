"""Execute a single run from a resolved scenario, and record it."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import closing
from dataclasses import replace
from pathlib import Path
from shutil import rmtree
from typing import TYPE_CHECKING, Any

from simulator.compression.floats import counted_overflows
from simulator.diagnostics.notices import collect_warnings, summarize_warnings, warn
from simulator.host.memory import rare_collections
from simulator.learning import Learning
from simulator.learning.allocator import reusing_large_blocks
from simulator.learning.models import account
from simulator.learning.profiles import Profile
from simulator.recording import Progress, Recorder
from simulator.recording.curve_points import CurvePoint
from simulator.recording.folder import note, save_model
from simulator.recording.identity import file_digest
from simulator.results.traces import TABLES
from simulator.resume import Resumption
from simulator.scenario.build.experiment import build_experiment
from simulator.scenario.build.formulas import formulas
from simulator.scenario.build.lineage import lineage_notes
from simulator.scenario.build.model_files import find_model_file
from simulator.scenario.build.predictions import memory_requirements, predict_metrics
from simulator.scenario.build.randomness import randomness_notes
from simulator.scenario.build.setup import build_setup
from simulator.scenario.checks.warnings.hardware import warn_of_nominal_rates
from simulator.scenario.checks.warnings.ineffective import warn_of_ineffective_settings
from simulator.scenario.checks.warnings.limitations import (
    warn_of_diluted_detection,
    warn_of_limitations,
)
from simulator.scenario.checks.warnings.transport import transport_summary
from simulator.scenario.schema import Scenario
from simulator.seeds import WatchedSeeds, collect_streams
from simulator.signatures.calls import collect_result_warnings
from simulator.training import Experiment
from simulator.training.diagnosis.convergence import warn_about_schedule, warn_about_training
from simulator.training.journal.diagnostics import Diagnostics
from simulator.training.prediction.approximate import approximate_names
from simulator.training.usage import Findings, ReplayNeededError

if TYPE_CHECKING:
    from simulator.scenario import RunSpec


# Random streams that affect the computed values but not the timing.
_VALUE_ONLY_STREAMS = ('compression', 'initial', 'rule')


@rare_collections()
def execute(
    spec: RunSpec,
    folder: Path,
    *,
    progress: Callable[[Progress], None] | None = None,
    evaluated: Callable[[CurvePoint], None] | None = None,
) -> dict[str, Any]:
    """Execute the run *spec*, write its traces and model to *folder*, and return its summary.

    If this run or a shorter one has left a snapshot, the work up to that point is skipped.

    Parameters
    ----------
    spec : RunSpec
    folder : Path
        The run's folder, which the caller has locked.
    progress : callable, optional
        Called with the run's progress after each round.
    evaluated : callable, optional
        Called after each evaluation. If the simulation restarts, so do the points' indices.

    Returns
    -------
    dict
        Keys of ``simulator.results.traces.SUMMARY``.
    """
    with closing(Resumption(spec, folder, progress)) as resumption:
        evaluated = resumption.interruptible(evaluated)
        findings = resumption.findings
        while True:
            try:
                summary = _attempt(spec.scenario, folder, resumption, evaluated, findings)
            except Exception as error:
                if resumption.abandon(error):
                    findings = Findings()
                elif isinstance(error, ReplayNeededError) and error.findings != findings:
                    findings = error.findings  # see `simulator.training.usage`
                    resumption.discard()
                else:
                    raise
            else:
                resumption.finish()
                return summary
            for table in TABLES:
                rmtree(folder / table, ignore_errors=True)


def _attempt(
    scenario: Scenario,
    folder: Path,
    resumption: Resumption,
    evaluated: Callable[[CurvePoint], None] | None,
    findings: Findings,
) -> dict[str, Any]:
    """Make one attempt at simulating a scenario, and return the run summary.

    *findings* holds what earlier attempts detected about the training algorithm.
    """
    seeds = WatchedSeeds(scenario.seed, besides=_VALUE_ONLY_STREAMS)
    with (
        Recorder(folder, scenario.record, evaluated=evaluated) as recorder,
        counted_overflows() as overflows,
        collect_warnings() as warnings,
        collect_streams() as streams,
    ):
        setup = build_setup(scenario, seeds)
        experiment = build_experiment(setup, recorder, resumption.round_done)
        learning = experiment.scoreboard.learning
        experiment.findings = findings
        if learning is not None and not scenario.timing_only:
            note_initial_checkpoint(folder, scenario, learning)
            data = {learning.data.name: learning.data.sha256}
            model, commonest = account(learning.model), learning.data.commonest
            test_data = learning.data.test_digests
            note(folder, data=data, test_data=test_data, commonest=commonest, model=model)
            if learning.data.task.steps and (vocabulary := learning.data.vocabulary_digest):
                note(folder, vocabulary=vocabulary)
        note_profile(folder, scenario, experiment.scale.large)
        note_adversary(folder, scenario, experiment)
        if scenario.training.is_plugin and (metric := scenario.training.properties.compared_by):
            note(folder, compared_by={scenario.training.key: metric})  # reports know the built-ins
        warn_of_ineffective_settings(scenario, experiment.info)
        warn_of_limitations(setup, experiment.info)
        stack_bytes = 0 if learning is None else learning.initial.nbytes * len(learning.shards)
        with (
            collect_result_warnings(
                lambda: f'in round {experiment.scoreboard.rounds + 1}'
            ) as result_warnings,
            reusing_large_blocks(stack_bytes),
            resumption.attempt(
                experiment, Diagnostics(warnings, result_warnings, overflows), streams
            ),
        ):
            algorithm_metrics = dict(scenario.training(experiment) or {})
        randomness = randomness_notes(scenario, experiment, seeds)
        note(folder, **randomness, **lineage_notes(experiment.privacy))
        experiment.finish()
        summary = experiment.scoreboard.summary()
        returned = algorithm_metrics.pop('doubts', None) or ()
        for message in [returned] if isinstance(returned, str) else returned:
            warn(message)
        trains = not scenario.timing_only and not scenario.training.properties.timeless
        warn_about_training(experiment.scoreboard, trains=trains)
        warn_about_schedule(experiment)
        experiment.scoreboard.overbooking.warn()
        warn_of_nominal_rates(scenario, experiment)
        _report_attack_defaults(folder, experiment)
        if 'detection_recall' in algorithm_metrics:
            warn_of_diluted_detection(scenario)
        summary |= transport_summary(scenario, experiment)
    if experiment.scoreboard.parameters is not None and not scenario.timing_only:
        save_model(folder, **experiment.scoreboard.model())
    rounds = experiment.scoreboard.rounds
    summary |= _byzantine_summary(experiment) | algorithm_metrics
    if experiment.deployment is not None:
        summary = _with_parallelism_metrics(scenario, experiment, summary)
    # These belong in the manifest. The run may have revised the guarantees recorded at its start.
    if notes := {
        key: summary.pop(key) for key in ('promises', 'default_aggregation') if key in summary
    }:
        note(folder, **notes)
    if overflows:
        summary['overflows'] = dict(overflows)
    summary = summarize_warnings(warnings) | summary  # a plug-in's own `warnings` metric wins
    return {**summary, **predict(scenario, experiment, rounds)}


def _with_parallelism_metrics(
    scenario: Scenario, experiment: Experiment, summary: dict[str, Any]
) -> dict[str, Any]:
    """Add the `parallelism` metrics to a run's summary.

    In a timing-only run, also remove the metrics that depend on gradients.
    """
    from simulator.training.plans.summary import OF_GRADIENTS, plan_summary

    if scenario.timing_only:
        summary = {key: value for key, value in summary.items() if key not in OF_GRADIENTS}
    return plan_summary(experiment, memory_requirements(scenario, experiment.info)[0]) | summary


def note_adversary(folder: Path, scenario: Scenario, experiment: Experiment) -> None:
    """Record the Byzantine nodes and the aggregation rule's guarantees in the manifest."""
    notes = {}
    if byzantine := experiment.adversary.plain():
        notes['byzantine'] = byzantine
    if promises := scenario.training.properties.promises:
        notes['promises'] = promises(experiment.info, **scenario.training.options)
    if notes:
        note(folder, **notes)


def _report_attack_defaults(folder: Path, experiment: Experiment) -> None:
    """Record the strengths that attacks have computed, and warn if they were harmless."""
    if defaults := experiment.adversary.computed_defaults():
        note(folder, attack_defaults=defaults)
    experiment.adversary.warn_of_harmless_defaults()


def _byzantine_summary(experiment: Experiment) -> dict[str, Any]:
    """Return the `byzantine` entry of the run summary, or an empty dict if all nodes are honest."""
    nodes = {role: list(party.devices) for role, party in experiment.adversary.by_role.items()}
    return {'byzantine': nodes} if nodes else {}


def note_initial_checkpoint(folder: Path, scenario: Scenario, learning: Learning) -> None:
    """Record in the manifest which checkpoint, and which of its layers, initialized the model."""
    section = scenario.learning
    if section is not None and section.start is not None:
        file = find_model_file(Path(section.start), scenario.seed)
        digest = file_digest(file).hex()
        note(folder, start={'file': file.name, 'sha256': digest, 'layers': learning.taken})


def note_profile(folder: Path, scenario: Scenario, large: Profile | None) -> None:
    """Record the model selected by `learning.simulate_as` in the manifest."""
    section = scenario.learning
    if large is None or not large.layers or section is None or section.simulate_as is None:
        return
    entry = section.simulate_as.entry
    description = {
        'name': entry.name,
        'parameters': large.frozen or large.parameters,
        **({'adapter_parameters': large.parameters} if large.frozen else {}),
        'flops': large.flops,
        'precision': large.precision,
        'sources': list(entry.doc.references),
    }
    note(folder, stands_for=description)


def predict(scenario: Scenario, experiment: Experiment, rounds: int) -> dict[str, Any]:
    """Return the closed-form predictions of a run's time and traffic, with their formulas.

    *rounds* is the number of rounds that the run completed.
    """
    info = replace(experiment.info, rounds=rounds)
    predictions = predict_metrics(scenario, info)
    if not predictions and scenario.training.properties.predict is None:
        return {'predicted': None}
    return {
        'predicted': {name: float(value) for name, value in predictions.items()},
        'approximate': approximate_names(predictions),
        'formulas': formulas(scenario.training, info, predictions),
    }
