"""Find the controls of a group: runs on the same seeds that lack one possible cause."""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from typing import Final

from bosphorus.analysis.controls.what_if import WhatIf
from bosphorus.analysis.groups import Group, without_default_f
from bosphorus.analysis.metrics.cache import once
from bosphorus.analysis.metrics.robustness import byzantine
from bosphorus.analysis.reading.load import Run, at
from bosphorus.simulator.results.settings import without

NO_ATTACK: Final = 'no_attack'

_WITHOUT_EFFECT: Final = ('name', 'question', 'resume', 'record', 'evaluate.also')


def has_iid_data(run: Run) -> bool:
    """Return whether all workers of a run sample from the same distribution."""
    partition = at(run.scenario, 'learning.partition')
    name = next(iter(partition)) if isinstance(partition, Mapping) else partition
    return name in ('iid', 'shared', None)


_CONDITIONS: Final[dict[str, tuple[str, Callable[[Run], bool]]]] = {
    NO_ATTACK: ('adversary', lambda run: not byzantine(run)),
    'iid_data': ('learning.partition', has_iid_data),
}
"""The what-if changes that a study can contain itself: their key, and the test for a control."""


class Controls:
    """The controls that a study has among its own *runs*, or in its *what_if* analysis."""

    def __init__(self, runs: Sequence[Run], what_if: WhatIf):
        self._what_if = what_if
        self._by_settings = {
            (change, _settings_except(run, key)): run
            for change, (key, is_control) in _CONDITIONS.items()
            if not all(map(is_control, runs))
            for run in filter(is_control, runs)
        }

    def find(self, group: Group, change: str) -> Group | None:
        """Return *group* after a change, or None if that does not apply or was not run.

        A what-if run takes precedence, because it keeps the rule's `f`. A run that was tuned to
        other values is no control, because they could explain the change as well.
        """
        effect = self._what_if.effects(group).get(change)
        if effect and effect.after and effect.before.runs == group.runs:
            return effect.after
        if change not in _CONDITIONS:
            return None
        key, is_control = _CONDITIONS[change]
        if all(map(is_control, group.runs)):
            return None
        runs = [self._by_settings.get((change, _settings_except(run, key))) for run in group.runs]
        return replace(group, runs=tuple(filter(None, runs))) if all(runs) else None


@once
def _settings_except(run: Run, key: str) -> str:
    """Serialize a run's seed and settings, without *key* and the values that follow from it."""
    settings = without_default_f(run, run.scenario)
    for path in (key, *_WITHOUT_EFFECT):
        settings = without(settings, path)
    return json.dumps([run.seed, settings], sort_keys=True, default=str)
