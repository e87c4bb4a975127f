"""Arrange the runs of an experiment as a grid of variants and conditions.

The factors of a study are its variant and its varied keys. Some factors are compared (algorithms);
the others are conditions (sizes, bandwidths, graphs, attacks). If the only condition is a number,
it forms an axis along which one variant can overtake another.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from typing import Any

import numpy as np

from bosphorus.analysis.arrangement.factors import (
    NAMED,
    Factors,
    Topic,
    crossed_settings,
    find_assigned_rates,
    find_attack_factors,
    find_factors,
    find_topics,
    is_numeric,
    is_short_key,
    join_overlays,
    own_size,
    parse_setting,
    select_compared,
    variants_cross_data,
)
from bosphorus.analysis.arrangement.grid import Grid, Level, build_grid
from bosphorus.analysis.arrangement.naming import (
    component_name,
    display_names,
    is_wrapper,
    name_values,
    noun_of,
    round_numbers,
    short_key,
    with_noun,
)
from bosphorus.analysis.groups import Group, is_within, plain
from bosphorus.analysis.reading.load import at
from bosphorus.analysis.text import Kind, alike, join_items

Cells = Mapping[tuple[int, int], Group]


@dataclass(frozen=True)
class Condition:
    """An experimental condition under which all variants run, such as a bandwidth or an attack.

    `value` is the condition's position on the numeric axis of the sweep, or NaN if there is no such
    axis. `parts` describes the value of each varied key, such as
    `('2 Byzantine nodes', 'gamma 0.5')`. `phrase` replaces `label` inside a sentence, if it is set,
    and `phrases` replace the parts.
    """

    label: str
    value: float = float('nan')
    parts: tuple[str, ...] = ()
    phrase: str = ''
    phrases: tuple[str, ...] = ()


@dataclass(frozen=True, eq=False)
class Design:
    """An experimental design: one group of runs per variant and condition.

    Attributes
    ----------
    variants : tuple of str
        Variant names. A variant has the same color and line style in every figure.
    conditions : tuple of Condition
        In ascending order if there is an axis.
    cells : mapping of (int, int) to Group
        Groups by variant and condition; a group's `index` is its variant. A variant that lacks the
        varied key, such as an attack-free baseline, appears under every condition.
    axis : str
        The name of the swept parameter, or '' if the conditions are not numeric.
    kind : str
        The kind of unit of the swept parameter, which determines how its values are formatted.
    baseline, reference : int, optional
        The index of the baseline variant, and of the baseline condition.
    worst : bool
        Whether the conditions are attacks and variants are evaluated by their worst case.
    axis_is_key : bool
        Whether `axis` is a scenario key, such as `evaluate.every`, rather than a noun.
    discrete : bool
        Whether the swept parameter is a count, which has no values between the integers.
    csv_variants : tuple of str
        The variant names in CSV files, which scripts rely on. By default, they are `variants`.
    grid : Grid, optional
        The conditions, if they cross two varied keys. With a single condition, the variants.
    keys : tuple of str
        The varied keys, whether they define variants or conditions.
    transposed : bool
        Whether the scenario's variants are conditions.
    has_contest : bool
        Whether a result can be a winner. Easier data does not win, nor does a cell in a grid of
        conditions.
    is_split : bool
        Whether the scenario's variants were replaced by the settings that they cross.
    condition_keys : tuple of str
        The factors that define the conditions, in the order of their `parts`.
    """

    variants: tuple[str, ...]
    conditions: tuple[Condition, ...]
    cells: Cells
    axis: str = ''
    kind: Kind = 'number'
    baseline: int | None = None
    reference: int | None = None
    worst: bool = False
    axis_is_key: bool = False
    discrete: bool = False
    csv_variants: tuple[str, ...] = ()
    grid: Grid | None = None
    keys: tuple[str, ...] = ()
    transposed: bool = False
    has_contest: bool = True
    is_split: bool = False
    condition_keys: tuple[str, ...] = ()

    def under(self, condition: int) -> list[Group]:
        """Return each variant's group of runs for one experimental condition."""
        return [g for (_, c), g in sorted(self.cells.items()) if c == condition]

    def along(self, variant: int) -> list[tuple[float, Group]]:
        """Return one variant's runs across the sweep, as (swept value, group) pairs."""
        places = [c.value for c in self.conditions]
        return [(places[c], g) for (v, c), g in sorted(self.cells.items()) if v == variant]

    def pooled(self, variant: int) -> Group:
        """Merge a variant's runs from all conditions into one group.

        In a worst-case evaluation, conditions that some variant has not run are excluded.
        """
        pairs = [
            (c, run) for (v, c), g in sorted(self.cells.items()) if v == variant for run in g.runs
        ]
        if self.worst:
            pairs = [(c, run) for c, run in pairs if (c, run.seed) in self._common_runs] or pairs
        runs = dict.fromkeys(run for _, run in pairs)
        return Group(self.variants[variant], tuple(runs), variant)

    @cached_property
    def _common_runs(self) -> set[tuple[int, int | None]]:
        """The (condition, seed) pairs for which every variant has a run."""
        by_variant: dict[int, set[tuple[int, int | None]]] = {}
        for (variant, c), g in self.cells.items():
            by_variant.setdefault(variant, set()).update((c, run.seed) for run in g.runs)
        return set.intersection(*by_variant.values())

    @property
    def ends(self) -> list[int]:
        """The indices of the first and last conditions, excluding the baseline condition.

        The report compares these conditions with the baseline. The list is empty if there is no
        baseline condition.
        """
        both = (0, len(self.conditions) - 1)
        return [] if self.reference is None else [end for end in both if end != self.reference]

    @property
    def has_two_keys(self) -> bool:
        """Whether the study sweeps two keys."""
        return self.grid is not None or len(self.keys) == 2

    def label(self, condition: int) -> str:
        """Return the name of a condition."""
        return self.conditions[condition].label

    def written(self, value: float) -> str:
        """Format a value of the swept parameter in the units that the scenario uses."""
        return alike(value, self.kind, [c.label for c in self.conditions])

    @property
    def groups(self) -> list[Group]:
        """All groups, ordered by variant."""
        return list(dict.fromkeys(g for _, g in sorted(self.cells.items())))


def arrange(
    groups: Sequence[Group],
    *,
    worst: bool = False,
    baseline: Any = None,
    ignored: Sequence[str] = (),
    along: str = '',
    split: bool = False,
    for_csv: bool = False,
) -> Design:
    """Arrange groups of runs into variants and conditions.

    Parameters
    ----------
    groups : sequence of Group
    worst : bool
        Whether variants are evaluated by their worst condition, which is then the attack.
    baseline : str or number, optional
        The name of the baseline variant, or the baseline value of a varied key, as written in the
        scenario.
    ignored : sequence of str
        Varied keys that are neither variants nor conditions, because *groups* are pooled over them.
    along : str, optional
        The factor that is to be the only condition.
    split : bool
        Whether variants that cross choices with conditions are replaced by those settings. They
        stay if the baseline is one of them, or a varied value.
    for_csv : bool
        Whether to select the rows of the CSV files, which scripts rely on.
    """
    factors = {key: values for key, values in find_factors(groups).items() if key not in ignored}
    if not for_csv and along not in factors:
        factors = join_overlays(factors, groups)
    assigned = find_assigned_rates(factors, groups) - {along}
    factors = {
        key: values
        for key, values in factors.items()
        if key not in assigned or _baseline_index(values, baseline) >= 0
    }
    # A baseline has already selected what is compared, and a variant's setting may share its value.
    has_baseline = any(_baseline_index(values, baseline) >= 0 for values in factors.values())
    crossed = crossed_settings(factors, groups) if split and not has_baseline else {}
    if crossed:
        factors = crossed | {key: values for key, values in factors.items() if key != 'variant'}
    baseline_key = next(
        (key for key, values in factors.items() if _baseline_index(values, baseline) >= 0), None
    )
    reference_groups = (
        groups
        if baseline_key is None
        else [groups[_baseline_index(factors[baseline_key], baseline)]]
    )
    attack_keys = find_attack_factors(factors, groups) if worst else []
    candidates = _conditions(groups, factors, baseline_key, attack_keys, for_csv=for_csv)
    conditions = [
        key
        for key in candidates
        # an option that only some variants have is part of those variants
        if not key.startswith(('training.', 'learning.'))
        or all(_key_applies(g, key, groups) for g in reference_groups)
        or _is_shared(key, groups)
        or is_within(key.rpartition('.')[0], candidates)
        or ('variant' in candidates and baseline_key is None)
    ]
    if along:
        conditions = [along]
    topics = [topic for key, topic in find_topics(factors, groups).items() if key not in conditions]
    has_contest = min(topics) < Topic.PARTITION if topics else len(conditions) < 2
    if 'variant' in factors and 'variant' not in conditions and variants_cross_data(groups):
        has_contest = False
    expanded, factors = _repeat_across_conditions(groups, factors, conditions)
    rows = _combine_factors(factors, [key for key in factors if key not in conditions], expanded)
    columns = _combine_factors(factors, [key for key in factors if key in conditions], expanded)
    positions = list(zip(rows.numbers, columns.numbers, strict=True))
    if len(set(positions)) < len(positions):  # the factors do not identify the groups uniquely
        separate = {(k, 0): replace(g, index=k) for k, g in enumerate(groups)}
        return Design(tuple(g.label for g in groups), (Condition(''),), separate)
    indexed = {
        (row, g): replace(g, index=row) for (row, _), g in zip(positions, expanded, strict=True)
    }
    cells = {place: indexed[place[0], g] for place, g in zip(positions, expanded, strict=True)}
    attacks = any(key in conditions for key in attack_keys)
    keys = tuple(key for key in factors if key not in NAMED)
    levels = _levels({k: factors[k] for k in factors if k in conditions}, columns)
    grid = None if attacks else build_grid(levels)
    if not conditions and len(keys) == len(factors):
        grid = build_grid(_levels(factors, rows))
    design = Design(
        tuple(rows.names),
        _describe_conditions(levels, columns),
        cells,
        worst=attacks,
        csv_variants=tuple(rows.csv_names),
        grid=grid,
        keys=keys,
        transposed='variant' in conditions,
        has_contest=has_contest,
        is_split=bool(crossed),
        condition_keys=tuple(key for key in factors if key in conditions),
    )
    if baseline_key is not None:
        baseline_index = _baseline_index(factors[baseline_key], baseline)
        if baseline_key in conditions:
            design = replace(design, reference=columns.numbers[baseline_index])
        else:
            design = replace(design, baseline=rows.numbers[baseline_index])
    return (
        _with_numeric_axis(design, next(iter(conditions)), factors, columns)
        if len(conditions) == 1
        else design
    )


def _conditions(
    groups: Sequence[Group],
    factors: Factors,
    baseline_key: str | None,
    attacks: list[str],
    *,
    for_csv: bool,
) -> list[str]:
    """Return the factors that define experimental conditions rather than variants."""
    if baseline_key is None and attacks:
        return attacks
    if baseline_key is None:
        others = {key: values for key, values in factors.items() if key != 'release'}
        compared = ['scenario', *select_compared(others, groups, for_csv=for_csv)]
    elif is_numeric(baseline_key, factors[baseline_key]):
        return [baseline_key]
    else:
        compared = [baseline_key]
    return [key for key in factors if key not in (*compared, 'release')]


def _repeat_across_conditions(
    groups: Sequence[Group], factors: Mapping[str, list[Any]], conditions: Sequence[str]
) -> tuple[list[Group], dict[str, list[Any]]]:
    """Reuse a group in all conditions that differ only in settings that do not apply to it.

    For example, an attack-free baseline then appears under every attack. Returns the expanded
    groups and their factors.
    """
    settings = [
        {k: factors[k][n] for k in conditions if _key_applies(g, k, groups)}
        for n, g in enumerate(groups)
    ]
    complete = [choice for choice in settings if len(choice) == len(conditions)]
    distinct = {json.dumps(choice, default=str): choice for choice in complete}.values()
    repeated = list[tuple[int, dict[str, Any]]]()
    for number, group_settings in enumerate(settings):
        lacking = len(group_settings) < len(conditions)
        matches = (
            [choice for choice in distinct if group_settings.items() <= choice.items()]
            if lacking
            else []
        )
        repeated += [(number, choice) for choice in matches or [group_settings]]
    return [groups[number] for number, _ in repeated], {
        key: [choice.get(key, values[number]) for number, choice in repeated]
        for key, values in factors.items()
    }


@dataclass(frozen=True)
class _Combined:
    """The distinct combinations of settings along one axis of the experiment grid.

    `names`, `parts` and `csv_names` describe each combination. `numbers` holds the index of each
    group's combination.
    """

    names: list[str]
    numbers: list[int]
    parts: list[tuple[str, ...]]
    csv_names: list[str]


def _combine_factors(
    factors: Mapping[str, list[Any]], keys: Sequence[str], groups: Sequence[Group]
) -> _Combined:
    if not keys:
        return _Combined([''], [0] * len(groups), [()], [''])
    # two settings can have the same short name, so identify them by their full value
    full = [
        json.dumps(identity, default=str)
        for identity in zip(*(factors[k] for k in keys), strict=True)
    ]
    order = list(dict.fromkeys(full))
    if len(keys) == 1 and is_numeric(keys[0], factors[keys[0]]):
        order.sort(key=lambda identity: parse_setting(keys[0], json.loads(identity)[0]) or ())
    firsts = [full.index(identity) for identity in order]

    def parts_by(naming: Callable[[str, Sequence[Any]], list[str]]) -> list[tuple[str, ...]]:
        names = {key: naming(key, factors[key]) for key in keys}
        return [
            tuple(
                names[key][first]
                if len(keys) == 1 or _key_applies(groups[first], key, groups)
                else ''
                for key in keys
            )
            for first in firsts
        ]

    parts = parts_by(display_names)
    numbers = [order.index(identity) for identity in full]
    return _Combined(_labels(parts), numbers, parts, _labels(parts_by(name_values)))


def _is_shared(key: str, groups: Sequence[Group]) -> bool:
    """Return whether a short key is swept for several variants. A baseline may lack its option."""
    variants = {group.first.variant for group in groups if key in group.vary}
    return len(variants) > 1 and is_short_key(key, groups)


def _key_applies(group: Group, key: str, groups: Sequence[Group]) -> bool:
    """Return whether a dotted scenario key is meaningful for a group's configuration.

    For example, an option of another training algorithm does not apply. The size of another
    topology does, because a run must not appear under a size that it did not have.
    """
    if own_size(group.first, key) is not None:
        return True
    if key in group.vary:
        return True
    standard = group.first.standard_key(key)
    if standard == key and is_short_key(key, groups):  # no component of this group has the option
        return False
    above = standard.rpartition('.')[0]
    return not above or at(group.scenario, above) is not None


def _levels(factors: Mapping[str, list[Any]], combined: _Combined) -> list[list[Level]]:
    """Return the value of each factor in each distinct combination of them."""
    return [
        [
            _level(key, values[combined.numbers.index(index)], label)
            for (key, values), label in zip(factors.items(), parts, strict=True)
        ]
        for index, parts in enumerate(combined.parts)
    ]


def _level(key: str, value: Any, label: str) -> Level:
    number = parse_setting(key, value)
    return Level(label, with_noun(key, value, label), number[0] if number else float('nan'))


def _describe_conditions(
    levels: Sequence[Sequence[Level]], columns: _Combined
) -> tuple[Condition, ...]:
    """Build a `Condition` for each distinct combination of the varied settings."""
    conditions = []
    for index, (label, parts) in enumerate(zip(columns.names, columns.parts, strict=True)):
        phrases = tuple(level.phrase for level in levels[index])
        phrase = join_items([*filter(None, phrases)]) if columns.parts.count(parts) == 1 else ''
        conditions.append(Condition(label, parts=parts, phrase=phrase, phrases=phrases))
    return tuple(conditions)


def _labels(combinations: Sequence[tuple[str, ...]]) -> list[str]:
    """Join the parts of each combination, and number the labels that are not unique."""
    names = [', '.join(filter(None, parts)) for parts in combinations]
    return [
        name if names.count(name) == 1 else f'{name} ({names[: place + 1].count(name)})'
        for place, name in enumerate(names)
    ]


def _with_numeric_axis(
    design: Design, key: str, factors: Mapping[str, list[Any]], columns: _Combined
) -> Design:
    """Place the conditions on the axis of *key*, if all of its values are numeric."""
    numbers = [
        parsed for value in factors[key] if (parsed := parse_setting(key, value)) is not None
    ]
    if not is_numeric(key, factors[key]):
        return design
    magnitudes = np.array([number for number, _ in numbers])
    values = [float(magnitudes[columns.numbers.index(c)]) for c in range(len(design.conditions))]
    order = range(len(values))
    texts = [plain(factors[key][columns.numbers.index(c)]) for c in order]
    kind = numbers[0][1]
    noun = noun_of(key, kind)
    if all(text.endswith('%') for text in texts):
        noun = noun.replace('number of ', 'fraction of ')
    return replace(
        design,
        conditions=tuple(
            Condition(label, values[c], columns.parts[c])
            for c, label in enumerate(round_numbers(texts))
        ),
        axis=noun or short_key(key),
        axis_is_key=not noun,
        discrete=_is_count(key, factors[key], design.groups),
        kind=kind,
    )


def _is_count(key: str, values: Sequence[Any], groups: Sequence[Group]) -> bool:
    """Return whether a swept key takes only integers.

    The resolved scenario stores a real-valued option as a float even if it was written as `1`.
    """
    is_real = any(isinstance(at(g.scenario, g.first.standard_key(key)), float) for g in groups)
    return not is_real and all(isinstance(value, int) for value in values)


def _baseline_index(values: Sequence[Any], baseline: Any) -> int:
    """Return the index of *baseline* in *values*, or -1 if it is absent."""
    matches = [_is_baseline(value, baseline) for value in values]
    return matches.index(True) if baseline is not None and True in matches else -1


def _is_baseline(value: Any, baseline: Any) -> bool:
    if isinstance(baseline, str):
        return baseline in (value, component_name(value)) or (
            is_wrapper(value) and baseline in value
        )
    if isinstance(baseline, bool):
        return baseline is value
    return bool(baseline == value)
