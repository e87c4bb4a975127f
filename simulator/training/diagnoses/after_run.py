"""Run the checks of a finished training algorithm."""

from __future__ import annotations

from collections.abc import Iterator

from bosphorus.simulator.diagnostics.messages import Diagnostic
from bosphorus.simulator.registry import TrainingProperties
from bosphorus.simulator.training.diagnoses.bias import (
    algorithm_bias,
    compression_bias,
    feedback_bias,
    rejection_bias,
    repeated_momentum,
    selection_bias,
)
from bosphorus.simulator.training.diagnoses.increments import adaptive_increment_bias
from bosphorus.simulator.training.diagnoses.optimizers import (
    discarded_optimizer_state,
    unscaled_outer_step,
)
from bosphorus.simulator.training.diagnoses.participation import Participation
from bosphorus.simulator.training.diagnoses.programs import (
    bypassed_feedback,
    clipping_per_shard,
    feedback_on_models,
    momentum_on_downloads,
)
from bosphorus.simulator.training.diagnoses.stale_statistics import stale_statistics
from bosphorus.simulator.training.diagnoses.tolerance import (
    absent_attack_warnings,
    rare_excess_warnings,
    tolerance_warnings,
)
from bosphorus.simulator.training.diagnoses.unsummed import slow_first_rounds, unsummed_vectors
from bosphorus.simulator.training.diagnoses.unused_learning import unused_learning_settings
from bosphorus.simulator.training.experiment import Experiment
from bosphorus.simulator.training.measurement.cluster.warmup import mixed_phases
from bosphorus.simulator.training.runtime.runtime import Runtime


def diagnose(
    runtime: Runtime, declared: TrainingProperties, participation: Participation
) -> Iterator[str]:
    """Yield the warnings about missing updates, avoidable traffic and a biased model."""
    yield from unsummed_vectors(runtime)
    yield from slow_first_rounds(runtime)
    yield from runtime.sender.size_fields.warnings()
    yield from runtime.sender.unscaled_sizes.warnings()
    if runtime.neighbors.period_check:
        runtime.neighbors.period_check.finish()
    is_gossip = _is_gossip(runtime)
    yield from _diagnose_compressors(runtime, is_gossip=is_gossip)
    if runtime.board.timing_only:
        if runtime.channel.compresses:
            is_lockstep = 'collectives' in runtime.usage.features
            yield from mixed_phases(
                runtime.experiment.warmup.warmup_rounds(is_lockstep=is_lockstep),
                runtime.channel.compressions.warmup_rounds,
                runtime.board.rounds,
            )
        return
    yield from _diagnose_optimizers(runtime)
    if runtime.experiment.has_custom_programs:  # the remedies are lines of code
        yield from runtime.graph.misuse.warnings()
    yield from _diagnose_attacks(runtime, declared)
    offline = set(runtime.tasks.offline_workers())
    filtered = runtime.aggregation.rejected | runtime.rounds.ledger.left_out
    yield from participation.excluded_workers(
        offline, filtered, runtime.arrivals, is_federated=declared.federated
    )
    settings = runtime.settings
    learning = runtime.experiment.learning
    yield from algorithm_bias(declared.assumes_iid, learning)
    yield from rejection_bias(runtime.summary.counters, learning, is_gossip=is_gossip)
    yield from selection_bias(runtime.summary.counters, learning)
    if not runtime.summary.counters.selects_per_round and 'client_drift' not in declared.corrects:
        yield from participation.unequal_updates(offline, filtered, is_federated=declared.federated)
    calls = runtime.usage.calls['worker']
    if is_gossip and (settings.compression or 'collect' not in calls):
        yield from participation.training_lost_in_crashes()
    if 'client_drift' in declared.corrects:
        yield from participation.stale_clients(offline)
    if runtime.channel.compressed_updates:
        yield from _diagnose_compression(runtime, declared)
    yield from stale_statistics(runtime, is_gossip=is_gossip)


def _is_gossip(runtime: Runtime) -> bool:
    """Return whether the workers used neither servers nor collectives."""
    calls = runtime.usage.calls
    # A study that compares gossip with a parameter server gives both a topology with a server.
    bypasses_servers = 'send' in calls.get('worker', ()) and not calls.get('server')
    is_serverless = bypasses_servers or not runtime.roster.servers
    return is_serverless and 'collectives' not in runtime.usage.features


def _diagnose_compressors(runtime: Runtime, *, is_gossip: bool) -> Iterator[str]:
    """Yield warnings about compressors that got vectors for which they were not designed."""
    increments_only = runtime.channel.increment_hosts - runtime.channel.update_hosts
    data_only = runtime.channel.data_hosts - runtime.channel.update_hosts - increments_only
    yield from bypassed_feedback(runtime.settings, increments_only, 'increments itself')
    yield from bypassed_feedback(runtime.settings, data_only, 'data from `node.call`')
    if is_gossip and not (runtime.channel.compressed_updates or increments_only or data_only):
        yield from feedback_on_models(runtime.settings, runtime.usage)
    if 'server' not in runtime.channel.update_hosts | increments_only | data_only:
        yield from momentum_on_downloads(runtime.settings, runtime.usage)
    yield from clipping_per_shard(runtime.settings, len(runtime.experiment.servers))


def _diagnose_optimizers(runtime: Runtime) -> Iterator[str]:
    """Yield the warnings about optimizers that were unused, or used in an unexpected way."""
    experiment = runtime.experiment
    counters = runtime.summary.counters
    outer = runtime.settings.server_optimizer
    yield from unused_learning_settings(experiment, runtime.usage)
    yield from unscaled_outer_step(experiment.optimizer_choice, outer, counters)
    yield from discarded_optimizer_state(experiment.optimizer_choice, counters)


def _diagnose_attacks(runtime: Runtime, declared: TrainingProperties) -> Iterator[str]:
    """Yield the warnings about attacks that missed the rule, or exceeded its tolerance."""
    inputs = runtime.aggregation.byzantine_inputs
    is_filtered = bool(declared.filters_updates) or _has_filtered(runtime)
    yield from absent_attack_warnings(
        inputs, is_filtered=is_filtered or runtime.arrivals.has_attack
    )
    if is_filtered:
        yield from _blind_searches(runtime.experiment)
    yield from _searches_without_mixing(runtime)
    if not declared.filters_updates:  # otherwise changing the updates is the algorithm's defense
        yield from inputs.plan_check.warnings()
        if runtime.experiment.has_custom_programs:  # the remedy is a line of code
            yield from inputs.plan_check.unseen_input_warnings()
    if (attacks := runtime.value_attacks) and runtime.experiment.has_custom_programs:
        has_sent_vectors = bool(attacks.names_sent or inputs.all_reduce_names)
        yield from attacks.bypass_check.warnings(has_sent_vectors=has_sent_vectors)
    yield from tolerance_warnings(inputs)
    if runtime.board.loss_trend.has_setback:
        yield from rare_excess_warnings(inputs)


def _has_filtered(runtime: Runtime) -> bool:
    """Return whether a program has rejected updates or attackers outside the aggregation rule."""
    nodes = runtime.roster.nodes
    excluded = (peer for node in nodes.values() if not node.byzantine for peer in node.excluded)
    return bool(
        runtime.aggregation.rejected
        or runtime.rounds.ledger.left_out
        or any(nodes[peer].byzantine for peer in excluded)
        or (runtime.experiment.has_custom_programs and runtime.aggregation.search_check.is_bypassed)
    )


def _blind_searches(experiment: Experiment) -> Iterator[str]:
    """Yield a warning for each attack that has searched without the algorithm's own defense."""
    remedy = 'Compare with a fixed attack, such as `alie` at several values of `z`.'
    if experiment.has_custom_programs:
        remedy += (
            ' To let the search see a filter, write it as a rule that returns '
            '`Outcome(vectors[kept].mean(axis=0), kept)`, set it as `aggregation`, pass all '
            'messages to it, and remove any `filters_updates`.'
        )
    for attack, defaults in experiment.adversary.defaults.items():
        if defaults.has_searched:
            yield Diagnostic(
                f'{attack.name} searches only against the aggregation rule, but the algorithm also '
                'filters or combines updates with its own code, so it can look far more robust '
                f'than it is. {remedy}',
                'ineffective_attack',
            )


def _searches_without_mixing(runtime: Runtime) -> Iterator[str]:
    """Yield a warning for each attack whose search has missed the rule of `Node.mix`."""
    check = runtime.aggregation.search_check
    names = sorted({f'`{name}`' for _, name in check.mixed & check.tried_without_mixing})
    for attack, defaults in runtime.experiment.adversary.defaults.items():
        if names and defaults.has_searched:
            yield Diagnostic(
                f'{attack.name} tries the rule of `node.mix` only on models. For '
                f'{", ".join(names)}, it searched against the mean, so the rule can look far more '
                'robust than it is. Compare with a fixed attack, such as `alie` at several values '
                'of `z`.',
                'ineffective_attack',
            )


def _diagnose_compression(runtime: Runtime, declared: TrainingProperties) -> Iterator[str]:
    """Yield the warnings about a run in which workers compressed their updates."""
    settings = runtime.settings
    learning = runtime.experiment.learning
    optimizer = settings.server_optimizer  # the one that applies the decompressed updates
    if optimizer is None and runtime.channel.compressed_gradients:
        optimizer = runtime.experiment.optimizer_choice
    yield from repeated_momentum(settings, optimizer)
    if not runtime.channel.compressed_gradients:
        yield from adaptive_increment_bias(runtime)
    if 'client_drift' not in declared.corrects:  # corrected updates vanish at the optimum
        has_decay = optimizer is not None and bool(optimizer.options.get('weight_decay'))
        decays_late = has_decay and not runtime.weight_decay.is_moved
        if decays_late:
            yield from compression_bias(settings.compression)
        yield from feedback_bias(settings, learning, decays_late=decays_late)
