"""Turn a `RunSetup` into the objects that change while a run is simulated."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import nullcontext

import numpy as np

from bosphorus.simulator.assembly.cluster import build_straggler
from bosphorus.simulator.assembly.deployment import simulated_tokens, stop_of
from bosphorus.simulator.assembly.directions import declared_directions
from bosphorus.simulator.assembly.initial_model import start_from
from bosphorus.simulator.assembly.learning import assemble_learning, regularization_of
from bosphorus.simulator.assembly.lineage import build_ledger
from bosphorus.simulator.assembly.metrics import build_metrics
from bosphorus.simulator.assembly.schedules import build_schedule, scheduled_optimizer
from bosphorus.simulator.assembly.setup import RunSetup
from bosphorus.simulator.assembly.skipping import obstacle_to_skipping
from bosphorus.simulator.cluster.cluster import Cluster
from bosphorus.simulator.cluster.failures.injection import inject_faults
from bosphorus.simulator.cluster.failures.time_series import apply_profiles
from bosphorus.simulator.diagnostics.errors import DataError, PluginError
from bosphorus.simulator.keys.schema import Learning as LearningSection
from bosphorus.simulator.learning import Learning, Optimizer
from bosphorus.simulator.learning.torch_backend.detection import is_torch_model, optimizer_for
from bosphorus.simulator.recording import Progress, Recorder
from bosphorus.simulator.registry import KINDS, PROTOCOLS
from bosphorus.simulator.registry.validators import not_finite
from bosphorus.simulator.results.measures import target_of
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.signatures.calls import defined_at
from bosphorus.simulator.signatures.hooks import selected_components
from bosphorus.simulator.training import Experiment, Scoreboard


def build_experiment(
    setup: RunSetup, recorder: Recorder, progress: Callable[[Progress], None] | None = None
) -> Experiment:
    """Build the `Experiment`, which holds everything that the training algorithm needs to run."""
    scenario, info = setup.scenario, setup.info
    cluster = build_cluster(setup, recorder)
    learning = build_learning(setup)
    validation = scenario.learning and scenario.learning.validation
    directions = declared_directions(scenario, learning.model if learning else None)
    directions |= scenario.stated_directions
    scopes = {name: {'best': best} for name, best in directions.items()}
    scoreboard = Scoreboard(
        cluster,
        stop_of(scenario),
        scenario.evaluate.every,
        learning=learning,
        progress=progress,
        target=target_of(scenario.model_dump(), scopes),
        patience=validation.patience if validation else None,
        keep=validation.keep if validation else 'last',
        select_by=validation.by if validation else 'loss',
        timing_only=scenario.timing_only,
        checks_target=scenario.evaluate.check_target,
        simulated_tokens=simulated_tokens(scenario),
        stated_directions=scenario.stated_directions,
    )
    experiment = Experiment(
        scoreboard,
        optimizer=_optimizer(scenario.learning, learning),
        optimizer_choice=scenario.learning.optimizer if scenario.learning else None,
        scale=info.scale,
        schedule=build_schedule(scenario.learning) if scenario.learning else None,
        adversary=setup.adversary,
        deployment=setup.cluster.deployment,
        node_grouping=setup.cluster.node_grouping,
        run_info=info,
        privacy=build_ledger(scenario.learning, scenario.seed, learning),
        metrics=build_metrics(setup, scoreboard),
        has_custom_programs=any(
            choice.is_custom and choice.catalogue in (KINDS, PROTOCOLS)
            for choice in selected_components(scenario.training)
        ),
    )
    experiment.warmup.is_needed = scenario.has_steady_state
    experiment.may_skip_rounds = not obstacle_to_skipping(scenario, info)
    return experiment


def build_cluster(setup: RunSetup, recorder: Recorder) -> Cluster:
    """Build the simulated cluster in its initial state, with its faults scheduled."""
    scenario, seeds = setup.scenario, setup.seeds
    section = scenario.cluster
    graph, network, devices, *_ = setup.cluster
    cluster = Cluster(
        graph,
        network,
        devices,
        recorder,
        link_settings=setup.link_settings,
        straggler=build_straggler(section, graph, seeds),
        seeds=seeds,
    )
    if section.sharing == 'fair' and network.has_unequal_routes:
        cluster.fabric.watch_overbooking()
    if scenario.checkpoint is not None:
        cluster.checkpointing = scenario.checkpoint.settings()
        cluster.spare_nodes = scenario.checkpoint.spare_nodes
    apply_profiles(cluster)
    inject_faults(cluster, section.faults)
    return cluster


def build_learning(setup: RunSetup) -> Learning | None:
    """Build the initial model and the workers' batches, or return None if no model is trained.

    Raises
    ------
    DataError
        If the data cannot be partitioned, or the initial checkpoint is for a different model.
    """
    section, seed = setup.scenario.learning, setup.scenario.seed
    if section is None or setup.learning is None:
        return None
    learning = assemble_learning(section, seed, *setup.learning)
    if section.start is not None:
        start_from(section, seed, learning)
    if section.model.is_custom:
        check_initial_loss(section.model, learning)
    return learning


def check_initial_loss(choice: Choice, learning: Learning) -> None:
    """Raise `PluginError` if a plug-in model's initial loss or gradient is not finite."""
    model, start, train = learning.model, learning.initial[None], learning.data.train
    rows = np.arange(min(4, len(train.inputs)))
    if is_torch_model(model):  # a step may work only for the batch sizes of the run
        rows = np.resize(learning.shards[0][: learning.pass_size(0)], learning.pass_size(0))
    noise = np.full((1, len(rows), model.noise), 0.5, np.float32) if model.noise else None
    batch, where = (
        (train.inputs[rows][None], train.targets[rows][None]),
        defined_at(choice.function),
    )
    try:
        with (
            np.errstate(all='ignore'),
            model.workers.trial() if is_torch_model(model) else nullcontext(),
        ):
            result = model.losses_and_gradients(start, *batch, noise)
    except DataError as error:
        raise PluginError(f'{where}{choice.name} (model): {error}') from error
    for what, numbers in (('loss', result.losses), ('gradient', result.gradients)):
        if problem := not_finite(numbers, start):
            raise PluginError(
                f'{where}{choice.name} (model): The initial {what} has non-finite '
                f'values ({problem}).'
            )


def _optimizer(section: LearningSection | None, learning: Learning | None) -> Optimizer | None:
    if section is None or learning is None:
        return None
    optimizer = optimizer_for(learning.model, scheduled_optimizer(section))
    return regularization_of(section).optimizer(optimizer, learning.model)
