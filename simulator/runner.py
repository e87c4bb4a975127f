"""Build and execute a single run from a resolved scenario."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from hashlib import sha256
from pathlib import Path
from shutil import rmtree
from typing import TYPE_CHECKING, Any

import numpy as np

from simulator.catalogue import Choice
from simulator.catalogue.calls import collected_doubts, defined_at
from simulator.cluster.cluster import Cluster
from simulator.cluster.profiles import apply_profiles
from simulator.compression import Sparse, compose_stages
from simulator.compression.floats import counted_overflows
from simulator.errors import DataError, PluginError
from simulator.learning import Learning, Optimizer, Samples, Schedule
from simulator.learning.allocator import reusing_large_blocks
from simulator.learning.data.text import unknown
from simulator.learning.models import account
from simulator.learning.models.ngram import Ngram
from simulator.learning.probe import Probe
from simulator.learning.profiles import Profile
from simulator.measures import target_of
from simulator.memory import rare_collections
from simulator.notices import collect_warnings
from simulator.recording import Progress, Recorder
from simulator.recording.folder import note, save_model
from simulator.recording.identity import file_digest
from simulator.registry.validators import not_finite
from simulator.scenario.build.adversary import adversary_of, workers_without_data
from simulator.scenario.build.cluster import (
    build_devices,
    build_graph,
    build_network,
    link_settings_of,
)
from simulator.scenario.build.formulas import formulas
from simulator.scenario.build.initial_model import start_from
from simulator.scenario.build.learning import learning_of, regularization_of, scale_of
from simulator.scenario.build.model_files import find_model_file
from simulator.scenario.build.predictions import memory_requirements, predict_metrics
from simulator.scenario.build.setup import ClusterSetup, group_gpus, shards_of
from simulator.scenario.checks.ineffective import warn_of_ineffective_settings
from simulator.scenario.schema import Learning as LearningSection
from simulator.scenario.schema import Scenario
from simulator.seeds import Seeds, WatchedSeeds
from simulator.traces import TABLES
from simulator.training import Experiment, RunInfo, Scoreboard
from simulator.training.adversary import attack_test_samples
from simulator.training.approximate import approximate_names
from simulator.training.plans.deployment import Deployment
from simulator.training.run_info import nodes_with
from simulator.training.usage import Findings, ReplayNeededError

if TYPE_CHECKING:
    from simulator.scenario import RunSpec

__all__ = ['execute']

JITTER_SAMPLE = 65536  # samples that represent the jitter distribution in the fabric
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
        world = build_world(scenario, seeds)
        cluster = build_cluster(scenario, seeds, recorder, world)
        borrowers = workers_without_data(scenario, cluster.graph)
        learning = build_learning(scenario, len(cluster.workers), borrowers)
        experiment = build_experiment(
            scenario, cluster, recorder, learning, progress, world.deployment
        )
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
        warn_of_ineffective_settings(scenario, experiment.info)
        stack_bytes = 0 if learning is None else learning.initial.nbytes * len(learning.shards)
        with (
            collected_doubts(lambda: f'in round {experiment.scoreboard.rounds + 1}') as doubts,
            reusing_large_blocks(stack_bytes),
        ):
            algorithm_metrics = scenario.training(experiment)
        # Message losses are sampled inside the kernel, and some faults cause them.
        is_random = seeds.drawn or bool(cluster.network.loss.any() or scenario.cluster.faults)
        is_timing_random = is_random or (
            learning is not None and timing_depends_on_values(scenario, learning)
        )
        note(folder, drawn=is_random or learns, times_drawn=is_timing_random)
        experiment.finish()
        summary = experiment.scoreboard.summary()
    if experiment.scoreboard.parameters is not None and not scenario.timing_only:
        save_model(folder, **experiment.scoreboard.model())
    rounds = experiment.scoreboard.rounds
    summary |= _byzantine_summary(experiment) | (algorithm_metrics or {})
    if world.deployment is not None:
        summary = _with_parallelism_metrics(scenario, experiment, summary)
    # These belong in the manifest. The run may have revised the guarantees recorded at its start.
    if notes := {
        key: summary.pop(key) for key in ('promises', 'default_aggregation') if key in summary
    }:
        note(folder, **notes)
    if overflows:
        summary['overflows'] = dict(overflows)
    notices = [*warnings, *doubts.values(), *summary.pop('doubts', ())]
    trains = learns and not scenario.training.properties.timeless
    if trains and rounds and not experiment.scoreboard.samples:
        notices.append(
            "No worker's update was used. A timeout may be shorter than the time needed to "
            'transfer an update.'
        )
    if learning is not None:
        notices += [*_ngram_warnings(experiment.scoreboard), *unknown(learning.data)]
    if notices:
        summary['doubts'] = notices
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


def _ngram_warnings(scoreboard: Scoreboard) -> Iterator[str]:
    """Yield a warning if training has scaled down the counts of an n-gram model.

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
        yield (
            'The trained n-gram counts are less than half of the true counts, so smoothing '
            'has a stronger effect than intended. To get the true counts, use `sgd` with the '
            'learning rate set to the number of workers.'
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
        scenario.training.is_plugin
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


def build_world(scenario: Scenario, seeds: Seeds) -> ClusterSetup:
    """Build the topology, links and devices of a scenario's cluster."""
    section = scenario.cluster
    graph = build_graph(section, seeds)
    network, devices = build_network(section, graph, seeds), build_devices(section, graph, seeds)
    return group_gpus(
        scenario, ClusterSetup(graph, network, devices, len(nodes_with(graph, 'worker')))
    )


def build_cluster(
    scenario: Scenario, seeds: Seeds, recorder: Recorder, world: ClusterSetup | None = None
) -> Cluster:
    """Build the simulated cluster of a scenario in its initial state."""
    section = scenario.cluster
    graph, network, devices, *_ = world or build_world(scenario, seeds)
    distribution = section.link.jitter
    jitter = None if distribution is None else distribution(seeds.stream('jitter'), JITTER_SAMPLE)
    cluster = Cluster(
        graph,
        network,
        devices,
        recorder,
        link_settings=link_settings_of(section, jitter),
        straggler=section.stragglers(seeds, network.hosts),
        seeds=seeds,
    )
    if scenario.checkpoint is not None:
        cluster.checkpointing = scenario.checkpoint.settings()
        cluster.spare_nodes = scenario.checkpoint.spare_nodes
    apply_profiles(cluster)
    for fault in section.faults:
        fault(cluster, seeds)
    return cluster


def build_learning(
    scenario: Scenario, workers: int, borrowers: Sequence[int] = ()
) -> Learning | None:
    """Build the model and partition the dataset, or return None if the run trains no model.

    Raises
    ------
    DataError
        If the data cannot be partitioned, or the initial checkpoint is for a different model.
    """
    section = scenario.learning
    if section is None:
        return None
    learning = learning_of(section, scenario.seed, shards_of(scenario, workers), borrowers)
    if section.start is not None:
        start_from(section, scenario.seed, learning)
    if section.model.is_plugin:
        check_initial_loss(section.model, learning)
    return learning


def check_initial_loss(choice: Choice, learning: Learning) -> None:
    """Raise `PluginError` if a plug-in model's initial loss or gradient is not finite."""
    model, start, train = learning.model, learning.initial[None], learning.data.train
    noise = np.full((1, 4, model.noise), 0.5, np.float32) if model.noise else None
    batch, where = (train.inputs[None, :4], train.targets[None, :4]), defined_at(choice.function)
    try:
        with np.errstate(all='ignore'):
            result = model.losses_and_gradients(start, *batch, noise)
    except DataError as error:
        raise PluginError(f'{where}{choice.name} (model): {error}') from error
    for what, numbers in (('loss', result.losses), ('gradient', result.gradients)):
        if problem := not_finite(numbers, start):
            raise PluginError(
                f'{where}{choice.name} (model): The initial {what} has non-finite '
                f'values ({problem}).'
            )


def build_experiment(
    scenario: Scenario,
    cluster: Cluster,
    recorder: Recorder,
    learning: Learning | None,
    progress: Callable[[Progress], None] | None = None,
    deployment: Deployment | None = None,
) -> Experiment:
    """Build the `Experiment`, which holds everything that the training algorithm needs to run."""
    validation = scenario.learning and scenario.learning.validation
    scoreboard = Scoreboard(
        cluster,
        scenario.stop,
        scenario.evaluate.every,
        learning=learning,
        progress=progress,
        target=target_of(scenario.model_dump()),
        patience=validation.patience if validation else None,
        keep=validation.keep if validation else 'last',
        timing_only=scenario.timing_only,
    )
    experiment = Experiment(
        scoreboard,
        optimizer=_optimizer(scenario.learning, learning),
        optimizer_choice=scenario.learning.optimizer if scenario.learning else None,
        scale=scale_of(scenario.learning, learning.model if learning else None),
        schedule=_schedule(scenario.learning),
        adversary=adversary_of(scenario, cluster.graph, Seeds(scenario.seed)),
        deployment=deployment,
    )
    if learning is not None:
        track_attack_success(experiment, learning)
    if learning is not None and scenario.evaluate.also:
        rng = Seeds(scenario.seed).stream('probe')
        track_extra_metrics(scoreboard, Probe(learning, scenario.evaluate.also, rng))
    return experiment


def track_attack_success(experiment: Experiment, learning: Learning) -> None:
    """Register callbacks that record each targeted attack's success rate at every evaluation."""
    attacks = [
        attack for nodes in experiment.adversary.by_role.values() for attack in nodes.on('data')
    ]
    board = experiment.scoreboard
    for samples in attack_test_samples(learning, attacks):

        def record(samples: Samples = samples) -> None:
            if board.parameters is not None:
                evaluation = learning.evaluate_on(samples, board.parameters)
                board.figure('attack_success_rate', float(evaluation.accuracy))

        board.observers.append(record)


def track_extra_metrics(scoreboard: Scoreboard, probe: Probe) -> None:
    """Register a callback that records the `evaluate.also` metrics at every evaluation."""

    def record() -> None:
        if scoreboard.parameters is not None:
            for name, value in probe(scoreboard.parameters):
                scoreboard.metric(name, value)

    scoreboard.observers.append(record)


def note_adversary(folder: Path, scenario: Scenario, experiment: Experiment) -> None:
    """Record the Byzantine nodes and the aggregation rule's guarantees in the manifest."""
    byzantine = experiment.adversary.plain()
    if byzantine:
        note(folder, byzantine=byzantine)
    if promises := scenario.training.properties.promises:
        attackers = tuple(experiment.adversary.among(experiment.workers))
        info = RunInfo(
            len(experiment.workers),
            len(experiment.servers),
            byzantine=len(attackers),
            byzantine_at=attackers,
            graph=experiment.cluster.graph,
            seed=experiment.cluster.seeds.seed,
        )
        note(folder, promises=promises(info, **scenario.training.options))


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


def _optimizer(section: LearningSection | None, learning: Learning | None) -> Optimizer | None:
    if section is None or learning is None:
        return None
    return regularization_of(section).optimizer(section.optimizer(), learning.model)


def _schedule(section: LearningSection | None) -> Schedule | None:
    # A constant learning rate needs no multipliers, and local steps are faster without them.
    if section is None or section.lr_schedule.name == 'constant':
        return None
    schedule: Schedule = section.lr_schedule()
    return schedule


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
