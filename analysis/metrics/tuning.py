"""Read the learning rates that a search has tried and chosen."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from bosphorus.analysis.groups import Group
from bosphorus.simulator.results.learning_rates import rate_of, varies_rate


def rate_walk(group: Group) -> Mapping[str, Any]:
    """Return the manifest's `tuned` if it comes from `--tune`, and otherwise {}."""
    search = group.first.manifest.get('tuned') or {}
    return search if 'rates' in search else {}


def trial_seed_counts(search: Mapping[str, Any]) -> set[int]:
    """Return the numbers of seeds that the trials of a manifest's `tuned` had."""
    usual = int(search.get('seeds', 1))
    return {trial.get('seeds', usual) for trial in search.get('rates', ())} or {usual}


def chosen_rate(group: Group) -> float | None:
    """Return the learning rate that `--tune` gave a group, if any."""
    return next(iter(rate_walk(group).get('values', {}).values()), None)


def is_rate_kept(group: Group) -> bool:
    """Return whether `--tune` found no best rate, and kept the scenario's."""
    return rate_walk(group).get('outcome') in ('limit', 'no_effect')


def has_rate_in_vary(group: Group) -> bool:
    """Return whether a group's learning rate is a key of `vary`."""
    run = group.first
    return varies_rate([run.scenario], map(run.standard_key, run.vary))


def can_tune(groups: Sequence[Group]) -> bool:
    """Return whether nothing in a study was tuned, and `--tune` would act on it."""
    if any(group.first.manifest.get('tuned') for group in groups):
        return False
    scenarios = [group.first.scenario for group in groups]
    varied = (group.first.standard_key(key) for group in groups for key in group.first.vary)
    return any(map(rate_of, scenarios)) and not varies_rate(scenarios, varied)
