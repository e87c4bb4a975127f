"""Apply the attacks on data to the training samples of the Byzantine workers."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from simulator.diagnostics.errors import PluginError
from simulator.diagnostics.messages import no_effect
from simulator.diagnostics.notices import warn
from simulator.learning import Learning
from simulator.learning.data import Samples
from simulator.learning.models.losses import Targets, are_labels
from simulator.registry.robust import declares_test_set
from simulator.robust.attacks import poison_samples
from simulator.robust.attacks.defaults import Defaults, collect_defaults
from simulator.robust.attacks.stamps import collect_stamps, locate_triggers
from simulator.seeds import Seeds
from simulator.signatures import Choice
from simulator.training.attack_training import as_shard


def poison_workers(
    learning: Learning,
    attacks_by_worker: Mapping[int, Sequence[Choice]],
    seeds: Seeds,
    defaults: Mapping[Choice, Defaults],
) -> None:
    """Replace the samples of each Byzantine worker by the result of its attacks on data."""
    data = learning.data
    replacements = {}
    triggers = []
    for index, (worker, attacks) in enumerate(attacks_by_worker.items()):
        if not attacks:
            continue
        rng = seeds.stream('poison', worker=worker)
        rows = learning.shards[worker]
        samples = Samples(data.train.inputs[rows], data.train.targets[rows])
        with collect_stamps() as stamps:
            for attack in attacks:
                shard = as_shard(data, samples, index, len(attacks_by_worker))
                with collect_defaults(defaults[attack]):
                    shard = poison_samples(attack, shard, rng)
                _check_labels(attack, shard.targets, data.task.outputs)
                samples = Samples(shard.inputs, shard.targets)
        replacements[worker] = samples
        if learning.has_crops:
            after_crop = [stamp for stamp in stamps if not stamp.before_crop]
            triggers.append(locate_triggers(after_crop, samples.inputs))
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
    if replacements:
        learning.poison(replacements, triggers)


def _warn_of_moved_changes(attacks: Sequence[Choice]) -> None:
    """Warn if a targeted attack has changed inputs in a way that crops and flips move."""
    targeted = [attack.name for attack in attacks if declares_test_set(attack.properties)]
    if targeted:
        warn(
            f'adversary: The images of `{targeted[-1]}` are cropped or flipped after a plug-in has '
            'changed them, but its test images are not. That can disarm a trigger in a fixed '
            'place. Compare with a run without `crop` and `flip` in `learning.augmentation`.',
            kind='assumption_violated',
        )


def _check_labels(attack: Choice, targets: Targets, classes: int) -> None:
    """Reject labels past the last class, because the loss functions do not check bounds."""
    if are_labels(targets) and (largest := targets.max(initial=0)) >= classes:
        raise PluginError(
            f'{attack.name} (attack): Expected labels from 0 to {classes - 1}, found {largest}. '
            'Return labels below `samples.classes`.'
        )
