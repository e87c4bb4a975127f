"""Evaluate each variant under its worst-case attack."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any, NamedTuple

from bosphorus.analysis.arrangement.design import Design, arrange
from bosphorus.analysis.arrangement.factors import Factors, find_attack_factors, find_factors
from bosphorus.analysis.arrangement.naming import display_names, name_values, with_display_names
from bosphorus.analysis.groups import Group, unique_labels
from bosphorus.analysis.metrics.robustness import byzantine
from bosphorus.analysis.reading.load import Run


class Pooled(NamedTuple):
    """An experimental design in which each group contains the runs of all attacks.

    Attributes
    ----------
    design : Design
        Its conditions do not include the attack. A cell has one run per attack and seed, of which
        `Criterion.values` takes the worst for each seed.
    attacks : mapping of Run to str
        The name of each run's attack; '' if the run has no Byzantine nodes.
    """

    design: Design
    attacks: Mapping[Run, str]

    def by_attack(self, cell: Group) -> dict[str, Group]:
        """Split a group that contains runs of several attacks into one group per attack."""
        runs: dict[str, list[Run]] = {}
        for run in cell.runs:
            runs.setdefault(self.attacks[run], []).append(run)
        return {
            attack: replace(cell, runs=tuple(attack_runs)) for attack, attack_runs in runs.items()
        }


def pool_attacks(
    groups: Sequence[Group], baseline: Any = None, *, for_csv: bool = False
) -> Pooled | None:
    """Merge the groups that differ only in their attack.

    Return None if there are fewer than two attacks, or if *baseline* names none of the pooled
    variants or conditions (for example, because it names an attack).
    """
    firsts = [group.first for group in groups]
    factors = find_factors(groups)
    attack_keys = [key for key in find_attack_factors(factors, groups) if key != 'scenario']
    if not attack_keys:
        return None
    labels = zip(firsts, _attack_names(factors, attack_keys), strict=True)
    names = [name if byzantine(run) else '' for run, name in labels]
    if len(set(names) - {''}) < 2:
        return None
    cells: dict[str, list[Group]] = {}
    for index, group in enumerate(groups):
        others = [values[index] for key, values in factors.items() if key not in attack_keys]
        cells.setdefault(json.dumps(others, default=str), []).append(group)
    cell_labels = unique_labels([members[0].first for members in cells.values()], attack_keys)
    pooled = [
        replace(members[0], label=label, runs=tuple(run for group in members for run in group.runs))
        for label, members in zip(cell_labels, cells.values(), strict=True)
    ]
    named = pooled if for_csv else with_display_names(pooled)
    design = arrange(named, baseline=baseline, ignored=attack_keys, for_csv=for_csv)
    if baseline is not None and design.baseline is None and design.reference is None:
        return None
    attacks = {run: name for group, name in zip(groups, names, strict=True) for run in group.runs}
    return Pooled(_with_common_attacks(design, attacks), attacks)


def _attack_names(factors: Factors, keys: Sequence[str]) -> list[str]:
    columns = []
    for key in keys:
        values = factors[key]
        names = zip(name_values(key, values), values, strict=True)
        columns.append(['' if value is None else name for name, value in names])
    # An empty name stands for no attack, so an attack with only default values needs another.
    defaults = display_names(keys[0], factors[keys[0]])
    rows = zip(defaults, *columns, strict=True)
    return [', '.join(filter(None, parts)) or default for default, *parts in rows]


def _with_common_attacks(design: Design, attacks: Mapping[Run, str]) -> Design:
    """Keep only the (attack, seed) combinations for which every variant has a run.

    This keeps the comparison fair. Variants without an adversary are ignored.
    """
    cells = dict(design.cells)
    for condition in range(len(design.conditions)):
        attacked = [group for group in design.under(condition) if any(map(attacks.get, group.runs))]
        completed = [{(attacks[run], run.seed) for run in group.runs} for group in attacked]
        common = set.intersection(*completed) if completed else set()
        for group in attacked:
            runs = tuple(run for run in group.runs if (attacks[run], run.seed) in common)
            cells[group.index, condition] = replace(group, runs=runs or group.runs)
    return replace(design, cells=cells)
