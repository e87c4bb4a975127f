"""Find the settings, including defaults, that differ between the variants of a study."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from pathlib import PureWindowsPath
from typing import Any, Final

from bosphorus.analysis.arrangement.naming import name_values, round_numbers
from bosphorus.analysis.groups import Group, differences, plain
from bosphorus.analysis.reading.load import at
from bosphorus.simulator.results.graph_names import with_graph_labels
from bosphorus.simulator.results.stored_paths import map_strings

ADVERSARY: Final = 'adversary'
NOT_APPLICABLE: Final = '–'
_COMPRESSION: Final = ('compression', 'compression_down')
_EXCHANGE: Final = re.compile(r'training(\.\w+)?\.exchange')


def effective_differences(groups: Sequence[Group]) -> dict[str, list[str]]:
    """Return the settings that differ between *groups* after defaults are filled in.

    Components are shown with all their options. If the training algorithms differ, each of their
    options has its own entry.
    """
    settings: dict[str, list[str]] = {}
    for path, values in differences([group.scenario for group in groups]).items():
        if path != 'training':
            settings[path] = _without_shared_folders(values)
            continue
        settings[path] = [_algorithm(group)[0] for group in groups]
        for option, option_values in _training_options(groups).items():
            settings[f'training.{option}'] = _without_shared_folders(option_values)
    return _without_unused_exchange(settings, groups)


def _without_shared_folders(values: list[Any]) -> list[str]:
    """Format *values*, with only as much of each absolute path as tells it from the others.

    Examples
    --------
    >>> _without_shared_folders(['/home/me/a/x.csv', '/home/me/b/x.csv', '/data/y.csv', 0.5])
    ['a/x.csv', 'b/x.csv', 'y.csv', '0.5']
    """
    names: dict[str, str] = {}
    map_strings(values, lambda text: names.setdefault(text, text))
    # A Windows path accepts both separators, and the run may come from either system.
    paths = {text: path.parts for text in names if (path := PureWindowsPath(text)).root}
    for text, parts in paths.items():
        others = [other for other in paths.values() if other != parts]
        count = 1
        while others := [other for other in others if other[-count:] == parts[-count:]]:
            count += 1
        names[text] = '/'.join(parts[-count:]) if count < len(parts) else text
    return [*map(plain, map_strings(values, names.__getitem__))]


def choices(groups: Sequence[Group]) -> dict[str, list[str]]:
    """Return the settings that differ between *groups*, with a short label for each value.

    A component is named with the options that distinguish it from others of the same name, and an
    adversary by its attacks.
    """
    if len(groups) < 2:
        return {}
    paths = [
        place
        for path in differences([group.scenario for group in groups])
        for place in [*_adversary_keys(path, groups)] or [_component(path, groups[0].scenario)]
    ]
    settings = {
        path: round_numbers(
            name_values('', [with_graph_labels(group.first.chosen(path)) for group in groups])
        )
        for path in dict.fromkeys(paths)
    }
    return _without_unused_exchange(settings, groups)


def _without_unused_exchange(
    settings: Mapping[str, list[str]], groups: Sequence[Group]
) -> dict[str, list[str]]:
    """Show no `exchange` for an uncompressed mean, which stores `gather` but gathers nothing."""
    options = [_algorithm(group)[1] for group in groups]
    is_unused = [
        not own.get('compression') and own.get('aggregation', 'mean') in ('mean', {'mean': {}})
        for own in options
    ]
    shown = dict(settings)
    for path in filter(_EXCHANGE.fullmatch, settings):
        pairs = zip(is_unused, settings[path], strict=True)
        shown[path] = [NOT_APPLICABLE if unused else value for unused, value in pairs]
        if all(is_unused):
            del shown[path]
    return shown


def differing_defaults(groups: Sequence[Group]) -> dict[str, list[str]]:
    """Return the compression settings if they differ between the compared training algorithms.

    Some algorithms compress by default, which can explain most of a difference in time although the
    scenario never mentions it.
    """
    if len({_algorithm(group)[0] for group in groups}) < 2:
        return {}
    settings = {
        option: name_values('', [_algorithm(group)[1].get(option) or [] for group in groups])
        for option in _COMPRESSION
    }
    return {option: names for option, names in settings.items() if len(set(names)) > 1}


def _algorithm(group: Group) -> tuple[str, Mapping[str, Any]]:
    """Return the name and the resolved options of a group's training algorithm."""
    training = group.scenario.get('training')
    if not isinstance(training, Mapping) or not training:
        return plain(training), {}
    name, options = next(iter(training.items()))
    return str(name), options if isinstance(options, Mapping) else {}


def _training_options(groups: Sequence[Group]) -> dict[str, list[Any]]:
    """Return the training algorithm options whose values differ between *groups*.

    Options of different algorithms are matched by name.
    """
    options = [_algorithm(group)[1] for group in groups]
    columns = {
        name: [group_options.get(name, NOT_APPLICABLE) for group_options in options]
        for name in dict.fromkeys(name for group_options in options for name in group_options)
    }
    return {name: values for name, values in columns.items() if len(set(map(plain, values))) > 1}


def _component(path: str, scenario: Mapping[str, Any]) -> str:
    """Return the dotted key of the outermost component that contains the option at *path*.

    The training algorithm itself does not count as a component.

    Examples
    --------
    >>> rule = {'bucketing': {'rule': {'krum': {'f': 1}}}}
    >>> _component('training.gossip.rule.bucketing.rule', {'training': {'gossip': {'rule': rule}}})
    'training.gossip.rule'
    """
    keys = path.split('.')
    for depth in range(3 if keys[0] == 'training' else 2, len(keys)):
        place = '.'.join(keys[:depth])
        options = at(scenario, f'{place}.{keys[depth]}')
        if isinstance(options, Mapping) and len(at(scenario, place)) == 1:
            return place
    return path


def _adversary_keys(path: str, groups: Sequence[Group]) -> Iterator[str]:
    """Expand the key of an `adversary` section into the nested keys to list in a table.

    These are each role's `attack`, and its `count` and `fraction` if they differ.
    """
    first, *below = path.split('.')
    if first != ADVERSARY or len(below) > 1:
        return
    roles = below or dict.fromkeys(role for g in groups for role in at(g.scenario, path) or ())
    for role in roles:
        place = f'{ADVERSARY}.{role}'
        yield f'{place}.attack'
        for key in (f'{place}.count', f'{place}.fraction'):
            if len({at(g.scenario, key) for g in groups if at(g.scenario, place)}) > 1:
                yield key
