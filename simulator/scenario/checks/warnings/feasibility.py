"""Warn about runs whose faults or attacks keep them from finishing."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress

from bosphorus.simulator.assembly.adversary import configured_roles, roles_of
from bosphorus.simulator.cluster.selectors import resolve_nodes
from bosphorus.simulator.diagnostics.errors import ScenarioError
from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.keys.schema import WORKER_ROLES, Scenario
from bosphorus.simulator.training import RunInfo
from bosphorus.simulator.training.basics.run_info import nodes_with


def warn_of_stalls(scenario: Scenario, info: RunInfo) -> None:
    """Warn about each cause for which a valid scenario is expected to fail or never train.

    These are not errors, because a run may end before a crash or an attack takes effect.
    """
    for find in (_server_crashes, _withheld_updates):
        for message in find(scenario, info):
            warn(message, kind='cannot_finish')


def _server_crashes(scenario: Scenario, info: RunInfo) -> Iterator[str]:
    training = scenario.training
    if info.graph is None or info.network is None or not scenario.cluster.faults:
        return
    servers = nodes_with(info.graph, 'server')
    if training.properties.federated and not training.is_custom:
        if 'servers' not in roles_of(training):  # no other node depends on them
            return
        servers = servers[:1]  # edge servers recover
        remedy = f'{training.name} has no replicas, so limit `devices` to the clients.'
    elif training.properties.federated and len(servers) == 1 and 'replicas' not in training.options:
        remedy = 'Unless the algorithm restores it, limit `devices` to the clients.'
    elif not training.is_custom and training.options.get('replicas') == 0:
        servers = servers[: training.options.get('shards') or None]
        remedy = 'Set `replicas` and add servers, or limit `devices` to the workers.'
    else:
        return
    for index, fault in enumerate(scenario.cluster.faults):
        names = fault.options.get('devices')
        if not fault.properties.crashes_devices or names is None:
            continue
        with suppress(ScenarioError):  # reported by the check of names
            if crashing := {*servers} & {*resolve_nodes(names, info.network.hosts, 'device')}:
                yield (
                    f'`cluster.faults.{index}.{fault.name}` crashes the server on device '
                    f'{min(crashing)}, and the run then fails because the model is lost. {remedy}'
                )


def _withheld_updates(scenario: Scenario, info: RunInfo) -> Iterator[str]:
    training = scenario.training
    withholds = any(
        attack.properties.withholds
        for role, section in configured_roles(scenario.adversary)
        if role in WORKER_ROLES
        for attack in section.attacks
    )
    tolerated = training.properties.tolerates_withheld(info, **training.options)
    if withholds and tolerated is not None and info.byzantine > tolerated:
        remedy = training.properties.if_withheld(**training.options)
        noun = 'clients' if training.properties.federated else 'workers'
        yield (
            f'The run can stall, because Byzantine {noun} withhold their updates. These settings '
            f'tolerate {tolerated:,} of them, and the scenario has {info.byzantine:,}. {remedy}'
        ).rstrip()
