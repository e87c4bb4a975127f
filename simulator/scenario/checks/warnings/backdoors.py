"""Warn about backdoors that are not planted or measured as a scenario seems to ask."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from itertools import pairwise
from pathlib import Path

import numpy as np

from bosphorus.simulator.assembly.adversary import configured_roles
from bosphorus.simulator.assembly.setup import RunSetup
from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.learning import Dataset
from bosphorus.simulator.learning.torch_backend.detection import is_torch_model
from bosphorus.simulator.robust.attacks.composition import RANGE_SAMPLES, compose
from bosphorus.simulator.robust.attacks.images import read_pattern
from bosphorus.simulator.robust.attacks.measured_sets import is_targeted
from bosphorus.simulator.robust.attacks.trigger import MAX_PIXEL
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.training.basics.attack_training import as_shard
from bosphorus.simulator.training.measurement.scores.attack_success import NO_CLASSES

MAX_OVERSHOOT = 10  # of a file's values over the data's; bytes on normalized images reach about 90


def warn_about_backdoors(setup: RunSetup) -> None:
    """Warn about several targets, a `pattern` on another scale, and a missing success rate."""
    if setup.scenario.adversary is None or setup.learning is None:
        return
    data, model = setup.learning.data, setup.learning.model
    test = as_shard(data, data.test)
    targeted = [
        attack
        for _, section in configured_roles(setup.scenario.adversary)
        for attack in compose(section.attacks, test).targeted
    ]
    if len(targeted) > 1:
        _warn_of_several_targets([attack for attack in targeted if is_targeted(attack, test)])
    for attack in targeted:
        _warn_of_pattern_scale(attack, data)
    has_classes = (
        not is_torch_model(model) or model.scorer.has_accuracy or model.scorer.trainable.predict
    )
    if data.task.labels and not has_classes and any(is_targeted(item, test) for item in targeted):
        warn(NO_CLASSES, kind='assumption_violated')


def _warn_of_several_targets(attacks: Sequence[Choice]) -> None:
    # A plug-in that trains on another's poisoned samples may declare the same `measures`.
    poisoning = [attack for attack in attacks if attack.properties.changes('data')]
    if len(poisoning) < 2 and all(_is_measured_alike(*pair) for pair in pairwise(attacks)):
        return
    names = ' and '.join(f'`{attack.name}`' for attack in attacks)
    last = attacks[-1]
    target = '' if last.is_custom else f', for target {last.options["target"] or 0}'
    overlap = ' Each poisons its own `fraction` of the samples.' if poisoning[1:] else ''
    warn(
        f'adversary: {names} each apply their own trigger or target, and `attack_success_rate` '
        f'measures only the last one, that of `{last.name}`{target}.{overlap} For one backdoor, '
        'set its `target`, `fraction` and other options in one attack, and list `dba`, '
        '`model_replacement` or `neurotoxin` without them.',
        kind='ineffective_attack',
    )


def _is_measured_alike(first: Choice, second: Choice) -> bool:
    shared = first.options.keys() & second.options.keys()
    has_same_options = all(first.options[name] == second.options[name] for name in shared)
    return first.properties.measures is second.properties.measures and has_same_options


def _warn_of_pattern_scale(attack: Choice, data: Dataset) -> None:
    """Warn if the image in a `pattern` file seems to hold bytes, or to lack the normalization."""
    path = None if attack.is_custom else attack.options.get('pattern')
    if not isinstance(path, str) or attack.options['value'] is not None:
        return
    with suppress(DataError):  # the attack's `fits` reports it
        highest = np.nanmax(read_pattern(path, data.task.inputs))
        pixels = data.test.inputs[:RANGE_SAMPLES]
        low, high = float(pixels.min()), float(pixels.max())
        if highest > MAX_OVERSHOOT * max(high, 1) or (highest == 1 and high > MAX_PIXEL):
            warn(
                f'adversary: The values in {Path(path).name} reach {highest:.3g}, but the pixels '
                f'of the data range from {low:.3g} to {high:.3g}. A `pattern` is stamped as it is. '
                'Scale and normalize it like the images, or set `value` for a single color.',
                kind='assumption_violated',
            )
