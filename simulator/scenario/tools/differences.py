"""Find the settings that differ between the variants of a scenario."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from bosphorus.simulator.keys.schema import ScenarioFile
from bosphorus.simulator.signatures import Shape, format_path

Place = tuple[str | int, ...]

SHAPE = Shape(ScenarioFile)


def differences(resolved: Mapping[str, Mapping[str, Any]]) -> dict[str, dict[str, Any]]:
    """Return the keys in which variants differ, and their values.

    If one option of a component differs, the component is reported with all its non-default
    options. This reveals options that a variant inherited through merging.

    Parameters
    ----------
    resolved : mapping of str to mapping
        One resolved run per variant.

    Returns
    -------
    dict of str to dict
        For each variant, the value of each dotted key, or None if it is not set.
    """
    by_variant: dict[str, dict[str, Any]] = {name: {} for name in resolved}
    for place, shape, values in _differing_paths(list(resolved.values()), SHAPE, ()):
        for name, value in zip(resolved, values, strict=True):
            by_variant[name][format_path(place)] = _without_defaults(value, shape, values)
    return by_variant


def drop_default_options(resolved: Mapping[str, Any]) -> dict[str, Any]:
    """Return a copy of a scenario without the component options that have default values."""
    return dict(_without_defaults(resolved, SHAPE))


def _differing_paths(
    values: Sequence[Any], shape: Shape, place: Place
) -> Iterator[tuple[Place, Shape, Sequence[Any]]]:
    """Yield the path of each setting that differs between the given scenarios."""
    if all(value == values[0] for value in values):
        return
    if shape.catalogue is not None:
        names = {_name(value) for value in values}
        if len(names) > 1 or any(not isinstance(value, Mapping) for value in values):
            yield place, shape, values
            return
        [name] = names
        options = [value[name] for value in values]
        inner = list(_differing_children(options, shape.at(name), (*place, name)))
        # A differing option is reported with its component; a nested component on its own.
        has_differing_option = any(
            len(where) == len(place) + 2 and not kind.names for where, kind, _ in inner
        )
        yield from [(place, shape, values)] if has_differing_option else inner
    elif shape.names and all(isinstance(value, Mapping) for value in values):
        yield from _differing_children(values, shape, place)
    else:
        yield place, shape, values


def _differing_children(
    values: Sequence[Any], shape: Shape, place: Place
) -> Iterator[tuple[Place, Shape, Sequence[Any]]]:
    for key in dict.fromkeys(key for value in values for key in value):
        inner = [value.get(key) for value in values]
        yield from _differing_paths(inner, shape.at(key), (*place, key))


def _name(value: Any) -> str:
    return str(next(iter(value), '') if isinstance(value, Mapping) else value)


def _without_defaults(value: Any, shape: Shape, others: Sequence[Any] = ()) -> Any:
    """Remove the component options that have their default value.

    An option is kept if the same component in *others* has a different value for it.
    """
    if not isinstance(value, Mapping):
        return value
    if shape.catalogue is None:
        return {key: _without_defaults(item, shape.at(key)) for key, item in value.items()}
    [(name, options)] = value.items()
    entry = shape.catalogue.entry(name)
    parameters = entry.parameters.values()
    defaults = entry.write({p.name: p.default for p in parameters if p.default is not p.empty})
    if defaults.get('exchange') == 'auto':  # what it resolves to without compression
        defaults['exchange'] = 'gather'
    same_component = [
        other[name] for other in others if isinstance(other, Mapping) and name in other
    ]
    kept = {
        key: _without_defaults(item, shape.at(name).at(key))
        for key, item in options.items()
        if defaults.get(key) != item or any(other.get(key) != item for other in same_component)
    }
    return {name: kept} if kept else name
