"""Check the `adversary` section against the algorithm, the cluster and the data."""

from __future__ import annotations

from collections.abc import Iterator

import networkx as nx

from bosphorus.simulator.assembly.adversary import configured_roles, roles_of, select_devices
from bosphorus.simulator.diagnostics.errors import DataError, ScenarioError
from bosphorus.simulator.keys.schema import WORKER_ROLES, Byzantine, Scenario
from bosphorus.simulator.keys.sections.attack_time import format_attack_time
from bosphorus.simulator.learning import Dataset
from bosphorus.simulator.registry import AttackProperties
from bosphorus.simulator.registry.robust import declares_test_set
from bosphorus.simulator.robust.attacks.class_labels import with_positions
from bosphorus.simulator.robust.attacks.composition import compose
from bosphorus.simulator.robust.attacks.measured_sets import is_targeted
from bosphorus.simulator.scenario.checks.errors.batches import poisoning_errors
from bosphorus.simulator.scenario.checks.errors.poisoning import check_poisoning
from bosphorus.simulator.seeds import Seeds
from bosphorus.simulator.signatures import Choice, Violation
from bosphorus.simulator.training.basics.adversary import AttackTime, Role, gradient_factor
from bosphorus.simulator.training.basics.attack_training import as_shard
from bosphorus.simulator.training.basics.run_info import nodes_with

Place = tuple[str | int, ...]


def check_adversary(
    scenario: Scenario, graph: nx.Graph[int], seeds: Seeds, data: Dataset | None
) -> Iterator[Violation]:
    """Yield errors for adversary settings that conflict with the algorithm, cluster or data."""
    errors = [*_check_roles(scenario, graph, seeds, data)]
    yield from errors
    if data is not None and not errors:
        for role, section in configured_roles(scenario.adversary):
            yield from check_poisoning(scenario, role, section)


def _check_roles(
    scenario: Scenario, graph: nx.Graph[int], seeds: Seeds, data: Dataset | None
) -> Iterator[Violation]:
    roles, name = roles_of(scenario.training), scenario.training.name
    for role, section in configured_roles(scenario.adversary):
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
        if section.lr and scenario.learning and not scenario.learning.optimizer.options.get('lr'):
            message = '`lr` requires an optimizer with a positive option `lr`, which it replaces.'
            yield Violation((*place, 'lr'), message, at_key=True)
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
        if section.vectors and any(map(gradient_factor, section.attacks)):
            message = 'An attack on every local step affects all vectors. Remove `vectors`.'
            yield Violation((*place, 'vectors'), message, at_key=True)
        yield from _check_applied_to(section, role, roles[role], scenario.training)
        traits = roles[role].under(section.applied_to)
        yield from _check_attacks(section, role, traits, name, data)


def _check_attacks(
    section: Byzantine, role: str, traits: Role, algorithm: str, data: Dataset | None
) -> Iterator[Violation]:
    poisoning = compose(section.attacks, as_shard(data, data.test)).poisoning if data else []
    for k, attack in enumerate(section.attacks):
        inner = ('attack', k) if len(section.attacks) > 1 else ('attack',)
        messages = [*_attack_errors(attack, role, traits, algorithm, data)]
        if data is not None and attack in poisoning:
            messages += _dataset_errors(attack, data)
        for message in messages:
            yield Violation(('adversary', role, *inner, attack.name), message, at_key=True)


def _check_applied_to(
    section: Byzantine, role: str, traits: Role, training: Choice
) -> Iterator[Violation]:
    """Yield an error if attacks are to be applied to models, but would get none."""
    if section.applied_to != 'models':
        return
    place = 'adversary', role, 'applied_to'
    remedy = 'Use `applied_to: updates`, or remove the key.'
    if not (traits.sends_models or training.is_custom):  # only the run shows what a plug-in sends
        yield Violation(
            place,
            f'`applied_to: models` requires nodes that send models, as in gossip, but the {role} '
            f'of {training.name} send gradients or model changes. {remedy}',
        )
    elif section.attacks and all(map(gradient_factor, section.attacks)):
        yield Violation(place, f'An attack on every step changes gradients, not models. {remedy}')


def _are_peers(role: Role) -> bool:
    """Return whether nodes with the given role send vectors to each other.

    The result is False if the algorithm does not declare how they communicate.
    """
    return role.is_known and (role.is_member or role.has_receiver)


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
        attackers = select_devices(role, section, graph, traits, seeds)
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
    """Check `added`, and the other settings that apply only to workers."""
    if role not in WORKER_ROLES:
        for key in ('added', 'holds_data', 'lr', 'local_epochs', 'assumed_count'):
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
    """Yield an error for each requirement of *attack* that the role does not meet."""
    yield from traits.problems(attack, role, algorithm)
    if gradient_factor(attack) is not None and (traits.hosts != 'worker' or data is None):
        yield (
            f'{attack.name} is set to act on every local step, but the {role} of {algorithm} do '
            'not train. Attack the workers, or use its default options.'
        )


def _dataset_errors(attack: Choice[AttackProperties], data: Dataset) -> list[str]:
    """Return an error for each requirement of an attack on data that the dataset does not meet."""
    task = data.task
    classes = task.outputs if task.labels else None
    try:
        attack = with_positions(attack, data.classes, classes) if classes else attack
    except DataError as error:
        return [str(error)]
    is_per_position = task.labels and data.test.targets.ndim > 1
    is_builtin_target = not attack.is_custom and declares_test_set(attack.properties)
    if is_per_position and is_builtin_target and is_targeted(attack, None):
        problem = f'A targeted attack requires one label per sample, but {data.name} has one'
        return [f'{problem} per position. Use `label_flip` without `source`, or a plug-in.']
    errors = list(attack.properties.fits(task.inputs, classes, **attack.options))
    return errors or list(poisoning_errors(attack, data))
