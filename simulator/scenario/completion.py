"""Validate a scenario and fill in the settings derived from its `adversary` section.

These are the number of workers, if Byzantine ones are added, and the `f` of aggregation rules.
Resolved scenarios hold the results, so completing them again changes nothing.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from copy import deepcopy
from typing import Any, NamedTuple

from simulator.catalogue import Shape, format_path
from simulator.errors import BosphorusError
from simulator.scenario.schema import WORKER_ROLES, Scenario
from simulator.scenario.spelling import scenario_shape

__all__ = ['Completed', 'complete_scenario']

Place = tuple[str | int, ...]


class Completed(NamedTuple):
    """A validated scenario and an explanation of its default Byzantine tolerance `f`.

    Attributes
    ----------
    scenario : Scenario
    default_f : mapping
        Empty, or the `value`, its `meaning` in words, and the dotted `keys` that received it.
    """

    scenario: Scenario
    default_f: Mapping[str, Any]


def complete_scenario(data: Mapping[str, Any]) -> Completed:
    """Validate a scenario dict and fill in its derived settings.

    Raises
    ------
    pydantic.ValidationError
        If the data are not a valid scenario.
    """
    places = list(_missing_f(data.get('training'), scenario_shape().at('training'), ('training',)))
    # f depends on the rest of the scenario, which can only be read if f has some value
    scenario = Scenario.model_validate(_with_f(data, places, 1))
    if changes := _added_workers(scenario):
        data = _with_values(data, changes)
        scenario = Scenario.model_validate(_with_f(data, places, 1))
    if not places:
        return Completed(scenario, {})
    from simulator.scenario.build.default_f import default_f

    # The checks report an invalid plan, which has no workers to count.
    f, meaning = (0, '') if _has_invalid_plan(scenario) else default_f(scenario)
    note = {
        'value': f,
        'meaning': meaning,
        'keys': [format_path((*place, 'f')) for place in places],
    }
    return Completed(Scenario.model_validate(_with_f(data, places, f)), note)


def _has_invalid_plan(scenario: Scenario) -> bool:
    """Return whether the `parallelism` section cannot group the cluster's GPUs into workers."""
    if scenario.parallelism is None:
        return False
    from simulator.scenario.build.setup import build_setup
    from simulator.scenario.checks.parallelism import check_plan, check_requirements

    try:
        graph = build_setup(scenario).hardware.graph
        return any(check_requirements(scenario, graph)) or any(check_plan(scenario, graph))
    except BosphorusError:
        return True


def _missing_f(data: Any, shape: Shape, place: Place) -> Iterator[Place]:
    """Yield the path of each aggregation rule whose Byzantine tolerance `f` is not set."""
    if isinstance(data, list):
        for index, item in enumerate(data):
            yield from _missing_f(item, shape.at(index), (*place, index))
        return
    children = {data: None} if isinstance(data, str) else data
    if not isinstance(children, Mapping):
        return
    for key, child in children.items():
        if len(children) == 1 and _lacks_f(shape, str(key), child):
            yield (*place, key)
        yield from _missing_f(child, shape.at(str(key)), (*place, key))


def _lacks_f(shape: Shape, name: str, options: Any) -> bool:
    registry = shape.catalogue
    if registry is None or registry.resolve(name) is None:
        return False
    if 'f' not in registry.inferred_options(registry.entry(name)):
        return False
    if options is None:
        return True
    return isinstance(options, Mapping) and 'f' not in map(shape.at(name).standard, options)


def _with_f(data: Mapping[str, Any], places: list[Place], f: int) -> Mapping[str, Any]:
    return _with_values(data, {(*place, 'f'): f for place in places}) if places else data


def _added_workers(scenario: Scenario) -> dict[Place, Any]:
    """Return the overrides that add extra Byzantine workers to the topology.

    Workers are added for each role that sets `added: true`.
    """
    topology = scenario.cluster.topology
    workers = topology.options.get('workers')
    changes: dict[Place, Any] = {}
    for role in WORKER_ROLES:
        section = getattr(scenario.adversary, role, None)
        if section and section.added and section.count is not None and isinstance(workers, int):
            workers += section.count
            [(name, options)] = topology.plain().items()  # type: ignore[union-attr]
            changes['cluster', 'topology'] = {name: {**options, 'workers': workers}}
            resolved = section.model_dump(by_alias=True, exclude_none=True, exclude={'added'})
            changes['adversary', role] = {'holds_data': False, **resolved}
    return changes


def _with_values(data: Mapping[str, Any], values: Mapping[Place, Any]) -> Mapping[str, Any]:
    """Return a copy of *data* with *values* set at their paths.

    A bare component name along a path is expanded to ``{name: {}}``.
    """
    result = deepcopy(dict(data))
    for (*parents, last), value in values.items():
        parent: Any = result
        for key in parents:
            if isinstance(parent[key], str):
                parent[key] = {parent[key]: {}}
            elif parent[key] is None:
                parent[key] = {}
            parent = parent[key]
        parent[last] = value
    return result
