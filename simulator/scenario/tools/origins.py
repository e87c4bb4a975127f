"""Find where the settings of a run were written: the file, a variant, `vary` or `--set`."""

from __future__ import annotations

from collections.abc import Iterator

from bosphorus.simulator.keys.document import Mark, Node
from bosphorus.simulator.keys.spelling import scenario_shape, standardize_names
from bosphorus.simulator.scenario.spec import RunSpec

Key = tuple[str, ...]

COMMAND_LINE = '--set'


def origins(spec: RunSpec) -> dict[Key, str]:
    """Return 'scenario', 'variant', 'vary' or '--set' for each key that the user has set.

    Keys are in standard spelling. A key with several values, such as a distribution, has the origin
    that takes precedence among them. Defaults and derived values are left out.
    """
    if spec.tree is None:
        return {}
    in_effect = set(_values(spec.tree))
    by_key: dict[Key, str] = {}
    for label, layer in spec.layers:
        for key, mark in _values(standardize_names(layer, scenario_shape())):
            if (key, mark) in in_effect:
                origin = COMMAND_LINE if _is_from_command_line(mark) else label
                by_key |= {key[:length]: origin for length in range(1, len(key) + 1)}
    return by_key


def comparison_origin(spec: RunSpec) -> str:
    """Describe where the metric in `spec.compare` was set."""
    _, file = spec.layers[0]
    trail = file.trail(('compare', 'by'))
    if len(trail) < 3 or trail[-1].value is None:
        return 'the objective of the search'
    return 'set with --set' if _is_from_command_line(trail[-1].mark) else 'set in the scenario'


def _is_from_command_line(mark: Mark) -> bool:
    return not mark.line and mark.file.startswith('--')


def _values(node: Node, key: Key = ()) -> Iterator[tuple[Key, Mark]]:
    """Yield the key and source position of each value in a tree that is not null."""
    if isinstance(node.value, dict) and node.value:
        for name, child in node.value.items():
            yield from _values(child, (*key, name))
    elif node.value is not None:
        yield key, node.mark
