"""Build the Byzantine nodes that the `adversary` section describes."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress
from math import floor

import networkx as nx

from bosphorus.simulator.assembly.datasets import dataset_of
from bosphorus.simulator.cluster.selectors import resolve_nodes
from bosphorus.simulator.diagnostics.errors import ScenarioError
from bosphorus.simulator.keys.schema import WORKER_ROLES, Adversaries, Byzantine, Scenario
from bosphorus.simulator.registry import TrainingProperties
from bosphorus.simulator.robust.attacks.class_labels import class_options, with_positions
from bosphorus.simulator.seeds import Seeds
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.training.basics.adversary import (
    Adversary,
    Attackers,
    AttackPeriod,
    AttackTime,
    Role,
)
from bosphorus.simulator.training.basics.run_info import nodes_with
from bosphorus.topologies.cuts import hosts_at_the_cut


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
            select_devices(role, section, graph, roles[role], seeds),
            tuple(_with_class_positions(attack, scenario) for attack in section.attacks),
            _attack_period(section, scenario),
            section.knowledge,
            frozenset(section.vectors or ()),
            section.devices,
            section.lr,
            section.local_epochs,
            section.applied_to,
        )
        for role, section in configured_roles(scenario.adversary)
        if section.attacks
    ]
    return Adversary([group for group in attackers if group.devices], seeds)


def _attack_period(section: Byzantine, scenario: Scenario) -> AttackPeriod:
    """Return the period of an attack in rounds or seconds."""
    stop = scenario.stop

    def convert(time: AttackTime | None) -> AttackTime | None:
        if time is None or time.unit != 'percent':
            return time
        if stop.rounds is not None:
            return AttackTime(floor(stop.rounds * time.count / 100 + 1e-9))
        # Without either limit, a check warns.
        return None if stop.time is None else AttackTime(stop.time * time.count / 100, 'seconds')

    return AttackPeriod(convert(section.from_), convert(section.until))


def _with_class_positions(attack: Choice, scenario: Scenario) -> Choice:
    has_labels = any(isinstance(value, str) for value in class_options(attack).values())
    if scenario.learning is None or not has_labels:
        return attack
    data = dataset_of(scenario.learning, scenario.seed)
    return with_positions(attack, data.classes, data.task.outputs)


def byzantine_workers(
    scenario: Scenario, graph: nx.Graph[int], *, also_honest: bool = False
) -> tuple[int, ...]:
    """Return the indices of the Byzantine workers, and if *also_honest* of those with no attack.

    Invalid roles are skipped, because `check_adversary` reports them.
    """
    roles = roles_of(scenario.training)
    devices: set[int] = set()
    for role, section in configured_roles(scenario.adversary):
        if role in roles and (section.attacks or also_honest):
            with suppress(ScenarioError):
                devices.update(
                    select_devices(role, section, graph, roles[role], Seeds(scenario.seed))
                )
    workers = nodes_with(graph, 'worker')
    return tuple(number for number, device in enumerate(workers) if device in devices)


def workers_without_data(scenario: Scenario, graph: nx.Graph[int]) -> list[int]:
    """Return the indices of the Byzantine workers that receive no training data.

    The result is empty if the adversary is invalid, which `check_adversary` reports.
    """
    roles, workers = roles_of(scenario.training), nodes_with(graph, 'worker')
    devices: set[int] = set()
    for role, section in configured_roles(scenario.adversary):
        if section.holds_data is False and role in roles and role in WORKER_ROLES:
            with suppress(ScenarioError):
                devices.update(
                    select_devices(role, section, graph, roles[role], Seeds(scenario.seed))
                )
    numbers = [number for number, device in enumerate(workers) if device in devices]
    return numbers if len(numbers) < len(workers) else []


def configured_roles(section: Adversaries | None) -> Iterator[tuple[str, Byzantine]]:
    """Yield the name and settings of each role that the `adversary` section sets."""
    if section is not None:
        for role in type(section).model_fields:
            if (settings := getattr(section, role)) is not None:
                yield role, settings


def select_devices(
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
        chosen = resolve_nodes(section.nodes, graph.number_of_nodes(), 'node')
        if invalid := sorted(set(chosen) - set(hosts)):
            raise ScenarioError(
                f'Node {invalid[0]} is not one of the {role}. Valid node numbers are '
                f'{_format_hosts(hosts)}.'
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


def _format_hosts(hosts: Sequence[int]) -> str:
    if list(hosts) == list(range(hosts[0], hosts[-1] + 1)) and len(hosts) > 2:
        return f'{hosts[0]}..{hosts[-1]}'
    shown = ', '.join(map(str, hosts[:8]))
    return f'{shown} and {len(hosts) - 8} more' if len(hosts) > 8 else shown
