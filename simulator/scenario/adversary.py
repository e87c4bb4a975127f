"""Build and validate the Byzantine nodes that the `adversary` section describes."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress
from math import floor

import networkx as nx

from simulator.catalogue import Choice, Violation
from simulator.cluster.outages import named
from simulator.errors import ScenarioError
from simulator.learning import Dataset
from simulator.registry import AttackProperties, TrainingProperties
from simulator.scenario.attack_time import format_attack_time
from simulator.scenario.completion import WORKER_ROLES
from simulator.scenario.schema import Adversaries, Byzantine, Scenario
from simulator.seeds import Seeds
from simulator.training.adversary import Adversary, Attackers, AttackPeriod, AttackTime, Role
from simulator.training.facts import nodes_with
from topologies.cuts import hosts_at_the_cut

__all__ = ['adversary_of', 'check_adversary', 'roles_of', 'workers_without_data']

Place = tuple[str | int, ...]


def roles_of(training: Choice[TrainingProperties]) -> dict[str, Role]:
    """Return the roles that Byzantine nodes can take in a training algorithm, if any."""
    return dict(training.properties.roles(**training.options))


def adversary_of(scenario: Scenario, graph: nx.Graph[int], seeds: Seeds) -> Adversary:
    """Build the adversary of a run from the `adversary` section.

    If there are no Byzantine nodes, the adversary controls no devices.

    Raises
    ------
    ScenarioError
        If the requested nodes do not exist.
    """
    roles = roles_of(scenario.training)
    attackers = [
        Attackers(
            role,
            _devices(role, section, graph, roles[role], seeds),
            section.attacks,
            AttackPeriod(section.from_, section.until),
            section.knowledge,
            frozenset(section.vectors or ()),
            section.devices,
        )
        for role, section in _configured_roles(scenario.adversary)
    ]
    return Adversary([group for group in attackers if group.devices], seeds)


def workers_without_data(scenario: Scenario, graph: nx.Graph[int]) -> list[int]:
    """Return the indices of the Byzantine workers that receive no training data.

    The result is empty if the adversary is invalid, which `check_adversary` reports.
    """
    roles, workers = roles_of(scenario.training), nodes_with(graph, 'worker')
    devices: set[int] = set()
    for role, section in _configured_roles(scenario.adversary):
        if section.holds_data is False and role in roles and role in WORKER_ROLES:
            with suppress(ScenarioError):
                devices.update(_devices(role, section, graph, roles[role], Seeds(scenario.seed)))
    numbers = [number for number, device in enumerate(workers) if device in devices]
    return numbers if len(numbers) < len(workers) else []


def check_adversary(
    scenario: Scenario, graph: nx.Graph[int], seeds: Seeds, data: Dataset | None
) -> Iterator[Violation]:
    """Yield errors for adversary settings that conflict with the algorithm, cluster or data."""
    roles, name = roles_of(scenario.training), scenario.training.name
    for role, section in _configured_roles(scenario.adversary):
        place: Place = ('adversary', role)
        if role not in roles:
            message = f'{name} has no {role}. Valid roles: {", ".join(roles)}.'
            if not roles:
                message = f'{name} does not support an adversary.'
            yield Violation(place, message, at_key=True)
            continue
        yield from _check_nodes(place, section, graph, roles[role], seeds)
        yield from _check_period(place, section)
        yield from _check_added(role, section, scenario.cluster.topology)
        if section.devices is not None and _are_peers(roles[role]):
            message = (
                f'The {role} of {name} communicate with each other, so they cannot share '
                'devices. Remove `devices`.'
            )
            yield Violation((*place, 'devices'), message, at_key=True)
        names = roles[role].names
        if names is not None and (unknown := set(section.vectors or ()) - names):
            message = f'The {role} of {name} do not send a vector named {min(unknown)!r}.'
            yield Violation((*place, 'vectors'), message)
        for k, attack in enumerate(section.attacks):
            inner = ('attack', k) if len(section.attacks) > 1 else ('attack',)
            for message in _attack_errors(attack, role, roles[role], name, data):
                yield Violation((*place, *inner, attack.name), message, at_key=True)


def _are_peers(role: Role) -> bool:
    """Return whether nodes with the given role send vectors to each other.

    The result is False if the algorithm does not declare how they communicate.
    """
    return role.is_known and (role.is_member or role.has_receiver)


def _configured_roles(section: Adversaries | None) -> Iterator[tuple[str, Byzantine]]:
    if section is not None:
        for role in type(section).model_fields:
            if (settings := getattr(section, role)) is not None:
                yield role, settings


def _devices(
    role: str, section: Byzantine, graph: nx.Graph[int], traits: Role, seeds: Seeds
) -> tuple[int, ...]:
    """Select the devices that act as Byzantine nodes in the given role.

    A larger `count` selects a superset of the devices that a smaller `count` selects.
    """
    hosts = nodes_with(graph, traits.hosts)
    if not hosts:
        raise ScenarioError(
            f'The topology has no {traits.hosts}s. Add one, or remove this role from `adversary`.'
        )
    if section.nodes is not None:
        chosen = named(section.nodes, graph.number_of_nodes(), 'node')
        if invalid := sorted(set(chosen) - set(hosts)):
            raise ScenarioError(
                f'Node {invalid[0]} is not one of the {role}. Valid node numbers are '
                f'{_listed(hosts)}.'
            )
        return tuple(chosen)
    count = section.count or 0
    if section.fraction is not None:
        count = floor(section.fraction * len(hosts) + 1e-9)  # 0.29 * 100 is just below 29
        if section.fraction and not count:
            raise ScenarioError(
                f'`fraction: {section.fraction:g}` selects none of the {len(hosts)} {role}. '
                'Increase `fraction`, or use `count`.'
            )
    if count > len(hosts):
        raise ScenarioError(
            f'`count` must be at most the number of {role} ({len(hosts)}), found {count}.'
        )
    if section.where == 'cut':
        return tuple(sorted(hosts_at_the_cut(graph, hosts)[:count]))
    order = seeds.stream('byzantine', role=f'{traits.hosts}s').permutation(len(hosts))
    return tuple(sorted(hosts[k] for k in order[:count]))


def _listed(hosts: Sequence[int]) -> str:
    if list(hosts) == list(range(hosts[0], hosts[-1] + 1)) and len(hosts) > 2:
        return f'{hosts[0]}..{hosts[-1]}'
    shown = ', '.join(map(str, hosts[:8]))
    return f'{shown} and {len(hosts) - 8} more' if len(hosts) > 8 else shown


def _check_nodes(
    place: Place, section: Byzantine, graph: nx.Graph[int], traits: Role, seeds: Seeds
) -> Iterator[Violation]:
    keys = [key for key in ('count', 'fraction', 'nodes') if getattr(section, key) is not None]
    if len(keys) != 1:
        listed = ' and '.join(f'`{key}`' for key in keys) or 'none'
        message = f'Expected exactly one of `count`, `fraction` and `nodes`, found {listed}.'
        yield Violation(place, message, at_key=True)
        return
    if section.where == 'cut' and section.nodes is not None:
        yield Violation(
            (*place, 'where'),
            '`where` applies only with `count` or `fraction`. Remove it when `nodes` is set.',
        )
    role, key = str(place[-1]), keys[0]
    try:
        attackers = _devices(role, section, graph, traits, seeds)
    except ScenarioError as error:
        yield Violation((*place, key), error.messages)
        return
    hosts = nodes_with(graph, traits.hosts)
    if len(attackers) == len(hosts) and _are_peers(traits):
        message = (
            f'All {len(hosts)} {role} are Byzantine. At least one must be honest, because '
            'accuracy is measured on honest models.'
        )
        yield Violation((*place, key), message)
    elif len(attackers) == len(hosts) and section.holds_data is False:
        message = (
            f'All {len(hosts)} {role} are Byzantine, so none would hold the training data. '
            'Keep at least one honest, or set `holds_data: true`.'
        )
        yield Violation((*place, key), message)


def _check_added(role: str, section: Byzantine, topology: Choice) -> Iterator[Violation]:
    """Check the `added` and `holds_data` settings of the `adversary` section."""
    if role not in WORKER_ROLES:
        for key in ('added', 'holds_data'):
            if getattr(section, key) is not None:
                message = f'`{key}` applies only to workers, not to {role}. Remove it.'
                yield Violation(('adversary', role, key), message, at_key=True)
    elif section.added and section.count is None:
        message = (
            '`added` requires `count`, the number of workers to add. Use `count` instead of '
            '`fraction` or `nodes`.'
        )
        yield Violation(('adversary', role, 'added'), message, at_key=True)
    elif section.added:
        message = (
            f'`added` requires a topology with a `workers` option, which {topology.name} does '
            'not have. Remove `added`, include the Byzantine workers in the topology, and '
            'set `holds_data: false`.'
        )
        yield Violation(('adversary', role, 'added'), message, at_key=True)


def _check_period(place: Place, section: Byzantine) -> Iterator[Violation]:
    start, end = section.from_, section.until
    if end is not None and end.count <= 0:
        yield Violation(
            (*place, 'until'), '`until` must be greater than 0. Otherwise, the attack never starts.'
        )
    elif start is not None and end is not None and _is_empty_period(start, end):
        earliest = f'`from` ({format_attack_time(start)})'
        yield Violation(
            (*place, 'until'), f'`until` ({format_attack_time(end)}) must be later than {earliest}.'
        )


def _is_empty_period(start: AttackTime, end: AttackTime) -> bool:
    return start.unit == end.unit and start.count >= end.count


def _attack_errors(
    attack: Choice[AttackProperties], role: str, traits: Role, algorithm: str, data: Dataset | None
) -> Iterator[str]:
    """Yield an error for each requirement of *attack* that the role or dataset does not meet."""
    yield from traits.problems(attack, role, algorithm)
    properties = attack.properties
    if properties.changes('data') and data is not None:
        task = data.task
        classes = task.outputs if task.labels else None
        yield from properties.fits(task.inputs, classes, **attack.options)
