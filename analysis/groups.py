"""Group runs that differ only in their seed, and label the groups.

Runs belong to the same group if one release stored them, and their resolved scenarios are equal
except for the seed. A group's label consists of its variant, and of the varied values and the
release if they are needed to distinguish it from other groups.
"""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Callable, Collection, Hashable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from itertools import combinations
from pathlib import Path
from typing import Any, Final

from bosphorus.analysis.reading.commands import find_commands
from bosphorus.analysis.reading.load import Run, Skipped
from bosphorus.analysis.reading.releases import differ_only_in_defaults
from bosphorus.analysis.reading.short_keys import shortest_key
from bosphorus.analysis.text import count
from bosphorus.simulator.results.assumed import MESSAGING
from bosphorus.simulator.results.provenance import current_path
from bosphorus.simulator.results.settings import without

NAMES: Final = {
    'collective.bytes': 'vector size',
    'intermittent.factor': 'slowdown factor',
    'slow_nodes.factor': 'slowdown factor',
    'slow_nodes.count': 'number of slow nodes',
    **{f'{role}.count': 'number of Byzantine nodes' for role in ('workers', 'peers', 'ranks')},
    **{f'{role}.fraction': 'Byzantine fraction' for role in ('workers', 'peers', 'ranks')},
    'workers.assumed_count': 'assumed f',
    'servers.count': 'number of Byzantine servers',
    'link.message_loss': 'message loss',
    'link.packet_loss': 'packet loss',
    'resilience.byzantine': 'number of Byzantine workers',
    'multi_site.wan_bandwidth': 'WAN bandwidth',
    'multi_site.wan_latency': 'WAN latency',
    'quorum.workers': 'quorum',
    'quorum.servers': 'quorum',
}
"""Display names for key suffixes whose last part is ambiguous on its own."""

_IGNORED_KEYS = ('seed', 'name', 'question', 'resume')  # not part of the simulated configuration


@dataclass(frozen=True, eq=False)
class Group:
    """The runs of one variant that differ only in their seed.

    Attributes
    ----------
    label : str
        The group's name in figures and tables, unique within a report.
    runs : tuple of Run
        The runs, sorted by seed.
    index : int
        The group's position in the report, which determines its color and line style.
    """

    label: str
    runs: tuple[Run, ...]
    index: int

    @property
    def first(self) -> Run:
        """The run with the lowest seed, used in figures that show a single run."""
        return self.runs[0]

    @property
    def scenario(self) -> dict[str, Any]:
        """The resolved scenario of the first run."""
        return self.first.scenario

    @property
    def vary(self) -> dict[str, Any]:
        """The group's swept parameter values (from `vary`), excluding the seed."""
        return self.first.vary

    def by_seed(self, figure: Callable[[Run], float]) -> dict[int, float]:
        """Compute a metric for each run, and return the results keyed by seed."""
        return {run.seed: figure(run) for run in self.runs}


def group(runs: Iterable[Run]) -> tuple[Group, ...]:
    """Group the runs that differ only in their seed, in order of first appearance."""
    cells: dict[tuple[str, str], list[Run]] = {}
    for run, key in _group_keys(runs).items():
        # A release may correct results or change defaults, so its seeds are averaged separately.
        cells.setdefault((key, run.release), []).append(run)
    if not cells:
        return ()
    members = [tuple(sorted(cell, key=lambda run: (run.seed, run.id))) for cell in cells.values()]
    labels = unique_labels([cell[0] for cell in members])
    return tuple(
        Group(label, cell, index)
        for index, (label, cell) in enumerate(zip(labels, members, strict=True))
    )


def split_superseded(runs: Iterable[Run]) -> tuple[tuple[Run, ...], tuple[Skipped, ...]]:
    """Split runs into the latest ones and the older duplicates that they supersede.

    Rerunning a scenario and seed with newer code creates a second folder. The run that was
    requested last is used even if it did not finish, because the older ones ran other code or data.
    Of several copies of that run, a finished one is preferred. Runs that one command requested
    never supersede each other. A later release's run also supersedes one that differs only in the
    defaults of its release.
    """
    listed = list(runs)
    keys = _group_keys(listed)
    latest: dict[tuple[str, int], Run] = {}
    for run in sorted(listed, key=request_order, reverse=True):
        key = (keys[run], run.seed)
        newest = latest.setdefault(key, run)
        if run.id == newest.id and run.finished and not newest.finished:
            latest[key] = run
    successors = {run: latest[keys[run], run.seed] for run in listed}
    repeats = _repeats_with_other_defaults(latest.values())
    successors = {run: repeats.get(newer, newer) for run, newer in successors.items()}
    kept = [run for run in listed if successors[run] is run]
    older = [
        Skipped(run.folder, f'Superseded by run {newer.id}, which has the same scenario and seed.')
        for run in listed
        if (newer := successors[run]) is not run
    ]
    return tuple(kept), tuple(older)


def _repeats_with_other_defaults(runs: Iterable[Run]) -> dict[Run, Run]:
    """Return the latest repeat of each run that a later release has run with its own defaults."""
    repeats: dict[Run, Run] = {}
    for same in _split_by(runs, lambda run: (run.name, run.variant, run.seed)):
        if not spans_releases(same):
            continue
        same.sort(key=request_order, reverse=True)
        for later, earlier in combinations(same, 2):
            if (
                earlier in repeats
                or later.release == earlier.release
                or _vary_apart(later, earlier)
            ):
                continue
            if differ_only_in_defaults(later, earlier, [_settings(later), _settings(earlier)]):
                repeats[earlier] = repeats.get(later, later)
    return repeats


def _vary_apart(first: Run, second: Run) -> bool:
    """Return whether two runs have different values of a key that both vary."""
    return any(second.vary.get(key, value) != value for key, value in first.vary.items())


def flatten(settings: Mapping[str, Any], prefix: str = '') -> dict[str, Any]:
    """Flatten nested *settings* into one mapping with dotted keys.

    Examples
    --------
    >>> flatten({'cluster': {'link': {'latency': 5e-05}}, 'seed': 7})
    {'cluster.link.latency': 5e-05, 'seed': 7}
    """
    flat: dict[str, Any] = {}
    for key, value in settings.items():
        if isinstance(value, Mapping) and value:
            flat |= flatten(value, f'{prefix}{key}.')
        else:
            flat[f'{prefix}{key}'] = value
    return flat


def differences(scenarios: Sequence[Mapping[str, Any]]) -> dict[str, list[Any]]:
    """Return the settings that differ between *scenarios*, each with one value per scenario.

    The value is None if a scenario lacks the setting. If the scenarios use different components
    (single-key mappings such as `{ring: {}}`), that is reported as one difference rather than one
    per option.

    Examples
    --------
    >>> a, b = {'rule': {'krum': {'f': 2}}, 'n': 9}, {'rule': {'mean': {}}, 'n': 9}
    >>> differences([a, b])
    {'rule': [{'krum': {'f': 2}}, {'mean': {}}]}
    """
    keys = dict.fromkeys(
        key for scenario in scenarios for key in scenario if key not in _IGNORED_KEYS
    )
    return {
        path: values
        for key in keys
        for path, values in _differing(key, [scenario.get(key) for scenario in scenarios]).items()
    }


def find_changed_keys(runs: Sequence[Run]) -> list[str]:
    """Return the scenario keys whose values differ between runs but are not swept.

    Only runs of the same variant and release are compared. Such differences come from command-line
    overrides or edits to the scenario between commands.
    """
    requests = find_commands(runs)
    keys = []
    for variant in _split_by(runs, lambda run: (run.name, run.variant, run.release)):
        cells = _split_by(variant, lambda run: str(sorted(run.vary.items())))
        changed = [key for cell in cells for key in relevant_differences(cell)]
        if len(commands := _split_by(variant, requests.__getitem__)) > 1:
            # A setting that differs within one command follows from a swept key.
            varied = {run.standard_key(key) for run in variant for key in run.vary}
            known = {key for command in commands for key in _differences_beside(command, varied)}
            known |= varied
            changed += [
                key for key in _differences_beside(variant, varied) if not is_within(key, known)
            ]
        for key in dict.fromkeys(changed):
            swept = {name for run in runs for name in run.vary if run.standard_key(name) == key}
            spellings = swept or {run.written_key(key) for run in variant}
            keys.append(spellings.pop() if len(spellings) == 1 else shortest_key(key, spellings))
    return list(dict.fromkeys(keys))


def _differences_beside(runs: Sequence[Run], varied: Collection[str]) -> list[str]:
    """Return the keys that differ between *runs* in more than the *varied* keys inside them.

    A list is one difference, although a sweep may set only one option of one item.
    """
    keys = []
    for key, values in relevant_differences(runs).items():
        first, *others = (without_inner_keys(value, key, varied) for value in values)
        if any(other != first for other in others):
            keys.append(key)
    return keys


def without_inner_keys(value: Any, path: str, keys: Iterable[str]) -> Any:
    """Return the *value* at the dotted *path* without those of the *keys* that lie inside it.

    Examples
    --------
    >>> without_inner_keys([{'top_k': {'k': 5}}, 'fp16'], 'compression', ['compression.0.top_k.k'])
    [{'top_k': {}}, 'fp16']
    """
    for key in keys:
        if key.startswith(f'{path}.'):
            value = _without_path(value, key.removeprefix(f'{path}.').split('.'))
    return value


def _without_path(value: Any, path: Sequence[str]) -> Any:
    """Remove the setting at *path*, which selects the items of a list by position or by name."""
    if not path:
        return '*'  # for an item of a list, so that the later ones keep their positions
    key, *rest = path
    if isinstance(value, list):
        paths = (rest if key == str(position) else path for position in range(len(value)))
        return [*map(_without_path, value, paths)]
    if not isinstance(value, Mapping) or key not in value:
        return value
    return {**value, key: _without_path(value[key], rest)} if rest else without(value, key)


def _split_by(runs: Iterable[Run], key: Callable[[Run], Hashable]) -> list[list[Run]]:
    parts: dict[Hashable, list[Run]] = {}
    for run in runs:
        parts.setdefault(key(run), []).append(run)
    return [*parts.values()]


def is_within(key: str, sections: Iterable[str]) -> bool:
    """Return whether a dotted key is one of *sections*, or lies inside one."""
    return any(f'{key}.'.startswith(f'{section}.') for section in sections)


def plain(value: Any) -> str:
    """Format a scenario value as a single line of YAML-like text.

    Examples
    --------
    >>> plain({'krum': {'f': 2}}), plain({'mean': {}}), plain([64, 32]), plain(None)
    ('krum: {f: 2}', 'mean', '[64, 32]', 'none')
    """
    if value is None or value == []:
        return 'none'
    if isinstance(value, Mapping):
        return ', '.join(_item(key, inner) for key, inner in value.items()) or '{}'
    if isinstance(value, list | tuple):
        return '[' + ', '.join(plain(item) for item in value) + ']'
    return str(value).lower() if isinstance(value, bool) else str(value)


def _item(key: Any, value: Any) -> str:
    if value in ({}, None):
        return str(key)
    return f'{key}: {{{plain(value)}}}' if isinstance(value, Mapping) else f'{key}: {plain(value)}'


def _differing(path: str, values: list[Any]) -> dict[str, list[Any]]:
    """Recursively compare *values*, and return their differences keyed by dotted path."""
    if all(value == values[0] for value in values):
        return {}
    # Plain copies, because a run's scenario also answers to old key names.
    mappings = [dict(value) for value in values if isinstance(value, Mapping)]
    names = {tuple(mapping) for mapping in mappings if len(mapping) == 1}
    another_choice = len(names) > 1 and all(len(mapping) == 1 for mapping in mappings)
    if len(mappings) < len(values) or another_choice:
        return {path: values}
    keys = dict.fromkeys(key for mapping in mappings for key in mapping)
    return {
        inner: inner_values
        for key in keys
        for inner, inner_values in _differing(
            f'{path}.{key}', [m.get(key) for m in mappings]
        ).items()
    }


def _scenario(run: Run) -> dict[str, Any]:
    """Return a run's resolved scenario with the default aggregation rule filled in.

    For a custom algorithm, that default depends on the calls that the algorithm makes, so it is
    read from the run's manifest. Paths are updated if the project was moved, so that runs from
    before and after the move belong to the same variant.
    """
    scenario = _relocated(run)
    aggregation = run.manifest.get('default_aggregation')
    training = scenario.get('training')
    if not aggregation or not isinstance(training, Mapping):
        return scenario
    filled = {name: {**options, 'aggregation': aggregation} for name, options in training.items()}
    return {**scenario, 'training': filled}


def _relocated(run: Run) -> dict[str, Any]:
    if 'relocated' not in run.memory:
        run.memory['relocated'] = _with_current_paths(run.scenario, run.folder)
    return dict(run.memory['relocated'])


def _with_current_paths(value: Any, folder: Path) -> Any:
    if isinstance(value, Mapping):
        return {key: _with_current_paths(item, folder) for key, item in value.items()}
    if isinstance(value, list):
        return [_with_current_paths(item, folder) for item in value]
    may_be_path = isinstance(value, str) and ('/' in value or '\\' in value)
    return current_path(value, folder) if may_be_path else value


def relevant_differences(runs: Sequence[Run]) -> dict[str, list[Any]]:
    """Return the settings that differ between *runs*.

    Inferred and tuned values follow from other settings, so they count only if those are equal.
    """
    scenarios = [_scenario(run) for run in runs]
    if not (differing := differences(scenarios)):
        return {}
    derived = set.intersection(*map(_derived_keys, runs))
    return {key: values for key, values in differing.items() if key not in derived} or differing


def _derived_keys(run: Run) -> set[str]:
    tuned = (run.manifest.get('tuned') or {}).get('values', ())
    inferred = (run.manifest.get('default_f') or {}).get('keys', ())
    return {*map(run.standard_key, tuned), *inferred, *run.assumed.keys() & {MESSAGING}}


def without_default_f(run: Run, settings: Any, path: str = '') -> Any:
    """Remove each `f` that the run inferred from *settings*, which are at the dotted key *path*.

    The default `f` follows from the adversary, and from the seed that places the Byzantine nodes.
    """
    inferred = (run.manifest.get('default_f') or {}).get('keys', ())
    if not any(key.startswith(path) for key in inferred):
        return settings
    if isinstance(settings, list):
        return [without_default_f(run, item, f'{path}[{n}]') for n, item in enumerate(settings)]
    if not isinstance(settings, Mapping):
        return settings
    prefix = path and f'{path}.'
    return {
        key: without_default_f(run, value, f'{prefix}{key}')
        for key, value in settings.items()
        if f'{prefix}{key}' not in inferred
    }


def _group_keys(runs: Iterable[Run]) -> dict[Run, str]:
    """Return a key per run, which is equal for runs that repeat the same experiment.

    `_key` ignores some settings. If it confuses two values of a sweep, those values are added.
    """
    keys = {run: _key(run) for run in runs}
    ambiguous = {
        keys[same[0]]
        for same in _split_by(keys, lambda run: (keys[run], run.seed))
        if any(_are_values_of_a_sweep(*pair) for pair in combinations(same, 2))
    }
    return {
        run: key + json.dumps(run.vary, sort_keys=True) if key in ambiguous else key
        for run, key in keys.items()
    }


def _are_values_of_a_sweep(first: Run, second: Run) -> bool:
    """Return whether one command can have requested both runs, as different values of a key."""
    return (
        first.manifest.get('versions') == second.manifest.get('versions')
        and (first.name, first.question) == (second.name, second.question)
        and _vary_apart(first, second)
        and _relocated(first) != _relocated(second)
    )


def _settings(run: Run) -> dict[str, Any]:
    scenario = without_default_f(run, _scenario(run))
    return {key: value for key, value in scenario.items() if key not in _IGNORED_KEYS}


def _key(run: Run) -> str:
    if 'key' not in run.memory:
        # Include the variant name, because a user may compare identically configured variants.
        run.memory['key'] = json.dumps([run.variant, _settings(run)], sort_keys=True, default=str)
    return str(run.memory['key'])


def request_order(run: Run) -> tuple[int, str, str]:
    """Return a sort key that puts the most recently requested run last."""
    return *run.recency, run.id


def unique_labels(firsts: Sequence[Run], ignored: Sequence[str] = ()) -> list[str]:
    """Return a unique label for each group, given the first run of each.

    The varied keys in *ignored* are left out, because the groups are pooled over them.
    """
    varied = _without_constant_keys(
        [{key: value for key, value in run.vary.items() if key not in ignored} for run in firsts]
    )
    names = _without_constant_keys(
        [
            {'scenario': run.name, 'variant': '' if 'variant' in ignored else run.variant}
            for run in firsts
        ]
    )
    labels = [
        _label(run, distinct_names, values)
        for run, distinct_names, values in zip(firsts, names, varied, strict=True)
    ]
    if spans_releases(firsts):
        labels = [
            f'{label}, {release_label(run)}' for label, run in zip(labels, firsts, strict=True)
        ]
    label_parts = [[label] for label in labels]
    shown = {run.standard_key(key) for run in firsts for key in (*run.vary, *ignored)}
    for label in {label for label in labels if labels.count(label) > 1}:
        duplicates = [i for i, other in enumerate(labels) if other == label]
        for key, values in relevant_differences([firsts[i] for i in duplicates]).items():
            shown |= {key}
            for i, value in zip(duplicates, values, strict=True):
                label_parts[i].append(setting(key, value))
    for key in find_changed_keys(firsts):
        if shown.isdisjoint(run.standard_key(key) for run in firsts):
            for run, parts in zip(firsts, label_parts, strict=True):
                parts.append(setting(key, run.chosen(key)))
    return _number_duplicates([', '.join(parts) for parts in label_parts])


def spans_releases(runs: Iterable[Run]) -> bool:
    """Return whether different releases stored the *runs*."""
    return len({run.release for run in runs}) > 1


def release_label(run: Run) -> str:
    """Return the label of the release that stored a run."""
    return f'Bosphorus {run.release}'


def variant_labels(runs: Sequence[Run]) -> list[str]:
    """Return each run's variant, with its release if others stored the same variant.

    A frame or an export uses these names, so that a mean per variant never mixes releases.
    """
    releases = Counter(variant for variant, _ in {(run.variant, run.release) for run in runs})
    return [
        f'{run.variant or run.name}, {release_label(run)}'
        if releases[run.variant] > 1
        else run.variant
        for run in runs
    ]


def _without_constant_keys(mappings: list[dict[str, Any]]) -> list[dict[str, Any]]:
    """Remove the keys that have the same value in all *mappings*."""
    constant = {key for key in mappings[0] if all(m.get(key) == mappings[0][key] for m in mappings)}
    return [{key: value for key, value in m.items() if key not in constant} for m in mappings]


def _label(run: Run, names: Mapping[str, Any], varied: Mapping[str, Any]) -> str:
    parts = [str(value) for value in names.values() if value]
    parts += [setting(key, value) for key, value in varied.items()]
    return ', '.join(parts) or run.variant or run.name


def setting(key: str, value: Any) -> str:
    """Format a scenario key and its value as a short label.

    The key is omitted if the value is a name.

    Examples
    --------
    >>> setting('training', 'all_reduce'), setting('adversary.workers.count', 1)
    ('all_reduce', '1 Byzantine node')
    >>> setting('cluster.link.bandwidth', '1 Gb/s'), setting('training.collective.bytes', '1 MB')
    ('bandwidth 1 Gb/s', 'vector size 1 MB')
    """
    if value is None and key.endswith('.assumed_count'):
        return 'true f'
    text = plain(value)
    if text[:1].isalpha() and not isinstance(value, bool) and value is not None:
        return text
    name = NAMES.get('.'.join(key.split('.')[-2:]), key.rpartition('.')[2].replace('_', ' '))
    things = name.removeprefix('number of ')
    return f'{name} {text}' if things == name else count(text, things)


def _number_duplicates(labels: list[str]) -> list[str]:
    """Make *labels* unique by appending a number to duplicates."""
    seen: dict[str, int] = {}
    unique: list[str] = []
    for label in labels:
        seen[label] = seen.get(label, 0) + 1
        unique.append(label if seen[label] == 1 else f'{label} ({seen[label]})')
    return unique
