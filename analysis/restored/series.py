"""Arrange groups of runs into series along one swept numeric parameter."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

from analysis.arrangement.groups import Group, setting
from analysis.wording.text import Kind
from simulator.diagnostics.errors import QuantityError
from simulator.units import Bytes, BytesPerSecond, FlopsPerSecond, Seconds, parse_quantity

_UNITS: tuple[tuple[Any, Kind], ...] = (
    (Bytes, 'bytes'),
    (Seconds, 'seconds'),
    (BytesPerSecond, 'bytes_per_second'),
    (FlopsPerSecond, 'number'),
)


@dataclass(frozen=True, eq=False)
class Series:
    """A sequence of groups that differ in one numeric parameter.

    The groups are sorted by `values`, which holds that parameter in SI units.
    """

    label: str
    index: int
    groups: tuple[Group, ...]
    values: tuple[float, ...]
    axis: str
    kind: Kind


def arrange(groups: Sequence[Group]) -> tuple[Series, ...]:
    """Arrange *groups* into series along the numeric parameter with the most distinct values.

    The result is empty if no numeric parameter varies.
    """
    keys = dict.fromkeys(key for group in groups for key in group.vary)
    numbers = {key: [_number(group.vary.get(key)) for group in groups] for key in keys}
    axes = [key for key, values in numbers.items() if None not in values and len(set(values)) > 1]
    if not axes:
        return ()
    axis = max(axes, key=lambda key: len(set(numbers[key])))
    lines: dict[str, list[tuple[float, Group]]] = {}
    for group in groups:
        others = [setting(key, value) for key, value in group.vary.items() if key != axis]
        label = ', '.join(filter(None, [group.first.variant, *others]))
        value, kind = _number(group.vary[axis]) or (0.0, 'number')
        lines.setdefault(label, []).append((value, group))
    name = axis.rpartition('.')[2].replace('_', ' ')
    series = []
    for index, (label, points) in enumerate(lines.items()):
        values, members = zip(*sorted(points, key=lambda point: point[0]), strict=True)
        series.append(Series(label or name, index, members, values, name, kind))
    return tuple(series)


def _number(value: Any) -> tuple[float, Kind] | None:
    """Parse a quantity such as `1 MB`, and return its value in SI units and its dimension.

    Returns None if the setting is neither a number nor a quantity.
    """
    if isinstance(value, int | float) and not isinstance(value, bool):
        return float(value), 'number'
    for unit, kind in _UNITS:
        with suppress(QuantityError):
            return parse_quantity(value, unit), kind
    return None
