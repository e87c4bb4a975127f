"""Determine whether the results, the timing and the traffic of a run depend on its seed."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Final

from bosphorus.simulator.assembly.adversary import roles_of
from bosphorus.simulator.compression import Sparse, compose_stages
from bosphorus.simulator.compression.masks import SharedMask
from bosphorus.simulator.keys.schema import Scenario
from bosphorus.simulator.keys.sections.batches import FULL, written_sizes
from bosphorus.simulator.learning import Learning
from bosphorus.simulator.seeds import WatchedSeeds
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.training import Experiment

# These streams decide when a message is sent, or by which client, but not how many are sent.
_PACE_STREAMS: Final = frozenset(
    {'client sampling', 'jitter', 'local epochs', 'number of epochs', 'slow_nodes', 'stragglers'}
)
_WAIT_LIMITS: Final = ('deadline', 'timeout')


def randomness_notes(
    scenario: Scenario, experiment: Experiment, seeds: WatchedSeeds
) -> dict[str, bool]:
    """Return the manifest entries `drawn`, `times_drawn` and `volume_drawn`."""
    learning = experiment.scoreboard.learning
    learns = learning is not None and not scenario.timing_only
    # Losses are sampled inside the kernel. A custom fault may also use the seed without a stream.
    has_losses = experiment.cluster.fabric.has_been_lossy or _samples_losses(experiment)
    has_custom_fault = any(fault.is_custom for fault in scenario.cluster.faults)
    is_random = seeds.drawn or has_losses or has_custom_fault
    has_random_end = _samples_byzantine_model_holders(scenario)
    is_timing_random = (
        is_random
        or has_random_end
        or (learning is not None and timing_depends_on_values(scenario, learning))
    )
    has_fixed_volume = (
        not (has_losses or has_random_end)
        and seeds.drawn_purposes <= _PACE_STREAMS
        and _has_fixed_rounds(scenario, experiment)
    )
    return {
        'drawn': is_random or learns,
        'times_drawn': is_timing_random,
        'volume_drawn': is_timing_random and not has_fixed_volume,
    }


def _samples_byzantine_model_holders(scenario: Scenario) -> bool:
    """Return whether the seed decides which of the nodes that keep a model are Byzantine.

    The run ends with the last honest one, and does not count the messages that are still in flight.
    """
    role = 'servers' if 'servers' in roles_of(scenario.training) else 'workers'
    section = dict(scenario.adversary or ()).get(role)
    if section is None or not section.attacks:
        return False
    return section.where != 'cut' and bool(section.count or section.fraction)


def _has_fixed_rounds(scenario: Scenario, experiment: Experiment) -> bool:
    """Return whether a set number of rounds each send the same messages, at whatever pace."""
    section, training = scenario.learning, scenario.training
    if section is None or section.validation is not None or training.is_custom:
        return False
    if scenario.stop.model_dump(exclude_none=True).keys() != {'rounds'} or scenario.cluster.faults:
        return False
    attacks = (attack for _, nodes in scenario.adversary or () if nodes for attack in nodes.attacks)
    sampler = training.options.get('sampling')
    has_own_server = 'servers' in roles_of(training) and not (
        training.properties.federated or training.properties.server_policy
    )
    return not (
        has_own_server  # nothing declares which workers it waits for
        or experiment.cluster.is_asynchronous
        or experiment.ties.has_races
        or training.properties.splits_model  # it sends activations, whose size follows the batch
        or any(attack.properties.acts_on == 'time' for attack in attacks)
        or (sampler and (sampler.properties.independent or sampler.properties.polls))
        or training.options.get('compression_down')  # a client that missed rounds downloads more
        or sizes_depend_on_values(**training.options)
        or _can_change_course(training.options)
    )


def _can_change_course(options: Mapping[str, Any]) -> bool:
    """Return whether the options limit a wait, or have custom code, at any depth."""
    choices = [value for value in options.values() if isinstance(value, Choice)]
    return any(options.get(key) is not None for key in _WAIT_LIMITS) or any(
        choice.is_custom or _can_change_course(choice.options) for choice in choices
    )


def _samples_losses(experiment: Experiment) -> bool:
    """Return whether TCP's packet losses depend on the seed."""
    tcp = experiment.cluster.network.tcp
    return tcp is not None and bool(tcp.hosts['samples_losses'].any() and tcp.packet_loss.any())


def timing_depends_on_values(scenario: Scenario, learning: Learning) -> bool:
    """Return whether a run's timing and traffic can depend on the values computed in training.

    If so, they also depend on the seed.
    """
    section, stop, options = scenario.learning, scenario.stop, scenario.training.options
    has_validation = section is not None and section.validation is not None
    stops_early = stop.has_target or has_validation
    # Byzantine nodes are chosen at random, which matters if they attack timing or share a device. A
    # custom algorithm may also exclude them.
    attacked = any(
        scenario.training.is_custom
        or nodes.devices
        or any(attack.properties.acts_on == 'time' for attack in nodes.attacks)
        for _, nodes in scenario.adversary or ()
        if nodes
    )
    # Different batch sizes depend on the seed only through the size of a shard, or the choice of
    # Byzantine nodes.
    has_full_batch = section is None or FULL in written_sizes(section.batch_size)
    has_random_batches = learning.common_batch is None and bool(
        has_full_batch or any(nodes for _, nodes in scenario.adversary or ())
    )
    return has_random_batches or stops_early or attacked or sizes_depend_on_values(**options)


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
    has_own_masks = isinstance(up.form, Sparse) and not isinstance(up.form, SharedMask)
    grow = exchange == 'merge' and has_own_masks
    return grow or up.size(4096) is None or down.size(4096) is None
