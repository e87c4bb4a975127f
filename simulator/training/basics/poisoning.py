"""Apply the attacks on data to the training samples of the Byzantine workers."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from functools import cache, partial
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.diagnostics.errors import PluginError
from bosphorus.simulator.diagnostics.messages import no_effect
from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.learning import Learning
from bosphorus.simulator.learning.data import Dataset, Samples
from bosphorus.simulator.learning.models.losses import Targets, are_labels
from bosphorus.simulator.learning.partitions import Shards
from bosphorus.simulator.registry.robust import declares_test_set
from bosphorus.simulator.robust.attacks import poison_samples
from bosphorus.simulator.robust.attacks.composition import compose, poison_with_part
from bosphorus.simulator.robust.attacks.defaults import Defaults, collect_defaults
from bosphorus.simulator.robust.attacks.stamps import collect_stamps, locate_triggers
from bosphorus.simulator.seeds import Seeds
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.training.basics.attack_training import as_shard


class PoisonedShard(NamedTuple):
    """One worker's poisoned samples. Under crops, *trigger* masks the entries that do not move."""

    worker: int
    samples: Samples
    trigger: NDArray[np.bool_] | None


def poison_workers(
    learning: Learning,
    attacks_by_worker: Mapping[int, tuple[Choice, ...]],
    seeds: Seeds,
    defaults: Mapping[Choice, Defaults],
) -> None:
    """Replace the samples of each Byzantine worker by the result of its attacks on data."""
    arguments = learning.data, learning.shards, attacks_by_worker, seeds, defaults
    if shards := [*poison_shards(*arguments, has_crops=learning.has_crops)]:
        triggers = [shard.trigger for shard in shards if shard.trigger is not None]
        learning.poison({shard.worker: shard.samples for shard in shards}, triggers)


def poison_shards(
    data: Dataset,
    shards: Shards,
    attacks_by_worker: Mapping[int, tuple[Choice, ...]],
    seeds: Seeds,
    defaults: Mapping[Choice, Defaults],
    *,
    has_crops: bool,
) -> Iterator[PoisonedShard]:
    """Yield the samples of each worker with an attack on data, and warn if crops move a trigger."""
    test = as_shard(data, data.test)
    composition_of = cache(partial(compose, test=test))
    for index, (worker, listed) in enumerate(attacks_by_worker.items()):
        if not any(attack.properties.changes('data') for attack in listed):
            continue
        _, attacks, split = composition_of(listed)
        rng = seeds.stream('poison', worker=worker)
        rows = shards[worker]
        samples = Samples(data.train.inputs[rows], data.train.targets[rows])
        with collect_stamps() as stamps:
            for position, attack in enumerate(attacks):
                shard = as_shard(data, samples, index, len(attacks_by_worker))
                with collect_defaults(defaults[attack]):
                    if position == split:
                        shard = poison_with_part(attack, shard, rng, test)
                    else:
                        shard = poison_samples(attack, shard, rng)
                _check_labels(attack, shard.targets, data.task.outputs)
                samples = Samples(shard.inputs, shard.targets)
        trigger = None
        if has_crops:
            after_crop = [stamp for stamp in stamps if not stamp.before_crop]
            trigger = locate_triggers(after_crop, samples.inputs)
            clean = data.train.inputs[rows]
            is_trigger = locate_triggers(stamps, samples.inputs)
            if clean.shape != is_trigger.shape or ((clean != samples.inputs) & ~is_trigger).any():
                _warn_of_moved_changes(attacks)
        elif any(stamp.before_crop for stamp in stamps):
            message = (
                '`before_crop` has no effect, because `learning.augmentation` has neither `crop` '
                'nor `flip`. Remove the option.'
            )
            warn(no_effect(message, 'adversary'))
        yield PoisonedShard(worker, samples, trigger)


def _warn_of_moved_changes(attacks: Sequence[Choice]) -> None:
    """Warn if a targeted attack has changed inputs in a way that crops and flips move."""
    targeted = [attack.name for attack in attacks if declares_test_set(attack.properties)]
    if targeted:
        warn(
            f'adversary: The images of `{targeted[-1]}` are cropped or flipped after a plug-in has '
            'changed them, but its test images are not. That can disarm a trigger in a fixed '
            'place. Use `backdoor` with a `pattern`, or compare with a run without `crop` and '
            '`flip` in `learning.augmentation`.',
            kind='assumption_violated',
        )


def _check_labels(attack: Choice, targets: Targets, classes: int) -> None:
    """Reject labels past the last class, because the loss functions do not check bounds."""
    if are_labels(targets) and (largest := targets.max(initial=0)) >= classes:
        raise PluginError(
            f'{attack.name} (attack): Expected labels from 0 to {classes - 1}, found {largest}. '
            'Return labels below `samples.classes`.'
        )
