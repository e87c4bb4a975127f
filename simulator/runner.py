"""Execute a single run from a resolved scenario, and record it."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace
from hashlib import sha256
from pathlib import Path
from shutil import rmtree
from typing import TYPE_CHECKING, Any

from simulator.catalogue import Choice
from simulator.catalogue.calls import collected_doubts
from simulator.cluster.tcp_summary import measured_slowdown, tcp_limits
from simulator.compression import Sparse, compose_stages
from simulator.compression.floats import counted_overflows
from simulator.learning import Learning
from simulator.learning.allocator import reusing_large_blocks
from simulator.learning.data.text import unknown
from simulator.learning.models import account
from simulator.learning.models.ngram import Ngram
from simulator.learning.profiles import Profile
from simulator.memory import rare_collections
from simulator.notices import collect_warnings, summarize_warnings, warn
from simulator.recording import Progress, Recorder
from simulator.recording.folder import note, save_model
from simulator.recording.identity import file_digest
from simulator.scenario.build.experiment import build_experiment
from simulator.scenario.build.formulas import formulas
from simulator.scenario.build.lineage import lineage_notes
from simulator.scenario.build.model_files import find_model_file
from simulator.scenario.build.predictions import memory_requirements, predict_metrics
from simulator.scenario.build.setup import build_setup
from simulator.scenario.checks.ineffective import warn_of_ineffective_settings
from simulator.scenario.checks.limitations import warn_of_diluted_detection, warn_of_limitations
from simulator.scenario.checks.transport import (
    plan_slowdown,
    warn_of_ideal_transport,
    warn_of_tcp_limitations,
)
from simulator.scenario.schema import Scenario
from simulator.seeds import WatchedSeeds
from simulator.traces import TABLES
from simulator.training import Experiment, Scoreboard
from simulator.training.approximate import approximate_names
from simulator.training.usage import Findings, ReplayNeededError

if TYPE_CHECKING:
    from simulator.scenario import RunSpec

__all__ = ['execute']

# Random streams that affect the computed values but not the timing.
_VALUE_ONLY_STREAMS = ('compression', 'initial', 'rule')


@rare_collections()
def execute(
    spec: RunSpec, folder: Path, *, progress: Callable[[Progress], None] | None = None
) -> dict[str, Any]:
    """Execute the run *spec*, write its traces and model to *folder*, and return its summary.

    Parameters
    ----------
    spec : RunSpec
    folder : Path
        The run's folder, which the caller has locked.
    progress : callable, optional
        Called with the run's progress after each round.

    Returns
    -------
    dict
        Keys of ``simulator.traces.SUMMARY``.
    """
    findings = Findings()
    while True:
        try:
            return _attempt(spec.scenario, folder, progress, findings)
        except ReplayNeededError as error:  # see `simulator.training.usage`
            if error.findings == findings:
                raise
            findings = error.findings
        for table in TABLES:
            rmtree(folder / table, ignore_errors=True)


def _attempt(
    scenario: Scenario,
    folder: Path,
    progress: Callable[[Progress], None] | None,
    findings: Findings,
) -> dict[str, Any]:
    """Make one attempt at simulating a scenario, and return the run summary.

    *findings* holds what earlier attempts detected about the training algorithm.
    """
    seeds = WatchedSeeds(scenario.seed, besides=_VALUE_ONLY_STREAMS)
    with (
        Recorder(folder, scenario.record) as recorder,
        counted_overflows() as overflows,
        collect_warnings() as warnings,
    ):
        setup = build_setup(scenario, seeds)
        experiment = build_experiment(setup, recorder, progress)
        cluster, learning = experiment.cluster, experiment.scoreboard.learning
        experiment.findings = findings
        learns = learning is not None and not scenario.timing_only
        if learning is not None and learns:
            note_initial_checkpoint(folder, scenario, learning)
            data = {learning.data.name: learning.data.sha256}
            model, commonest = account(learning.model), learning.data.commonest
            note(folder, data=data, commonest=commonest, model=model)
            if learning.data.task.steps and (tokens := learning.data.vocabulary):
                note(folder, vocabulary=sha256('\n'.join(tokens).encode()).hexdigest())
        note_profile(folder, scenario, experiment.scale.large)
        note_adversary(folder, scenario, experiment)
        if scenario.training.is_plugin and (metric := scenario.training.properties.compared_by):
            note(folder, compared_by={scenario.training.key: metric})  # reports know the built-ins
        warn_of_ineffective_settings(scenario, experiment.info)
        warn_of_limitations(setup, experiment.info)
        stack_bytes = 0 if learning is None else learning.initial.nbytes * len(learning.shards)
        with (
            collected_doubts(lambda: f'in round {experiment.scoreboard.rounds + 1}'),
            reusing_large_blocks(stack_bytes),
        ):
            algorithm_metrics = dict(scenario.training(experiment) or {})
        # Message losses are sampled inside the kernel, and some faults cause them.
        is_random = seeds.drawn or bool(cluster.network.loss.any() or scenario.cluster.faults)
        is_random = is_random or _samples_losses(experiment)
        is_timing_random = is_random or (
            learning is not None and timing_depends_on_values(scenario, learning)
        )
        note(
            folder,
            drawn=is_random or learns,
            times_drawn=is_timing_random,
            **lineage_notes(experiment.privacy),
        )
        experiment.finish()
        summary = experiment.scoreboard.summary()
        returned = algorithm_metrics.pop('doubts', None) or ()
        for message in [returned] if isinstance(returned, str) else returned:
            warn(message)
        _warn_about_training(scenario, experiment.scoreboard)
        if 'detection_recall' in algorithm_metrics:
            warn_of_diluted_detection(scenario)
        summary |= _transport_summary(scenario, experiment)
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
    summary |= summarize_warnings(warnings)
    return {**summary, **predict(scenario, experiment, rounds)}


def _samples_losses(experiment: Experiment) -> bool:
    """Return whether TCP's packet losses depend on the seed."""
    tcp = experiment.cluster.network.tcp
    return tcp is not None and bool(tcp.hosts['samples_losses'].any() and tcp.packet_loss.any())


def _transport_summary(scenario: Scenario, experiment: Experiment) -> dict[str, Any]:
    """Return the TCP entries of the summary, and warn if `ideal` transport is much too fast."""
    fabric = experiment.cluster.fabric
    if scenario.cluster.transport is None:
        factor = max(measured_slowdown(fabric), plan_slowdown(experiment.info))
        return {'tcp_slowdown': factor} if warn_of_ideal_transport(factor) else {}
    warn_of_tcp_limitations(experiment.info)
    limits, deployment = tcp_limits(fabric), experiment.info.deployment
    if not limits and deployment is not None and deployment.network.tcp is not None:
        limits = deployment.simulate(0).tcp_limits
    return {'tcp_limits': limits} if limits else {}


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


def _warn_about_training(scenario: Scenario, scoreboard: Scoreboard) -> None:
    """Warn if a finished run has not trained its model as intended."""
    if scoreboard.learning is None:
        return
    trains = not scenario.timing_only and not scenario.training.properties.timeless
    if trains and scoreboard.rounds and not scoreboard.samples:
        warn(
            "No worker's update was used. A timeout may be shorter than the time needed to "
            'transfer an update.',
            kind='no_updates',
        )
    _warn_about_ngram_counts(scoreboard)
    for message in unknown(scoreboard.learning.data):
        warn(message, kind='unknown_tokens')


def _warn_about_ngram_counts(scoreboard: Scoreboard) -> None:
    """Warn if training has scaled down the counts of an n-gram model.

    The threshold is a total count of less than half the number of training tokens.
    """
    learning, parameters = scoreboard.learning, scoreboard.parameters
    kept_earlier = scoreboard.best is not None
    if learning is None or parameters is None or kept_earlier or not scoreboard.samples:
        return
    if not isinstance(learning.model, Ngram):
        return
    tokens = (learning.data.train.targets >= 0).sum() / learning.samples_per_epoch
    share = parameters[learning.model.layers[0].place].sum() / (scoreboard.samples * tokens)
    if 2 * share < 1:
        warn(
            'The trained n-gram counts are less than half of the true counts, so smoothing '
            'has a stronger effect than intended. To get the true counts, use `sgd` with the '
            'learning rate set to the number of workers.',
            kind='ngram_counts',
        )


def timing_depends_on_values(scenario: Scenario, learning: Learning) -> bool:
    """Return whether a run's timing and traffic can depend on the values computed in training.

    If so, they also depend on the seed.
    """
    section, stop, options = scenario.learning, scenario.stop, scenario.training.options
    has_validation = section is not None and section.validation is not None
    stops_early = stop.accuracy is not None or stop.loss is not None or has_validation
    # Byzantine nodes are chosen at random, which matters if they attack timing or share a device. A
    # custom algorithm may also exclude them.
    attacked = any(
        scenario.training.is_custom
        or nodes.devices
        or any(attack.properties.acts_on == 'time' for attack in nodes.attacks)
        for _, nodes in scenario.adversary or ()
        if nodes
    )
    return (
        learning.common_batch is None
        or stops_early
        or attacked
        or sizes_depend_on_values(**options)
    )


def sizes_depend_on_values(
    *,
    compression: Sequence[Choice] = (),
    compression_down: Sequence[Choice] = (),
    exchange: str = 'gather',
    **_: Any,
) -> bool:
    """Return whether the size of compressed messages depends on the values being compressed.

    This includes sums of sparse vectors, which grow when they are merged.
    """
    up, down = (
        compose_stages(stages, shapes=[(1, 1)]) for stages in (compression, compression_down)
    )
    grow = exchange == 'merge' and isinstance(up.form, Sparse)
    return grow or up.size(4096) is None or down.size(4096) is None


def note_adversary(folder: Path, scenario: Scenario, experiment: Experiment) -> None:
    """Record the Byzantine nodes and the aggregation rule's guarantees in the manifest."""
    byzantine = experiment.adversary.plain()
    if byzantine:
        note(folder, byzantine=byzantine)
    if promises := scenario.training.properties.promises:
        note(folder, promises=promises(experiment.info, **scenario.training.options))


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
        'parameters': large.parameters,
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
