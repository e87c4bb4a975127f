"""Measure how much a run depends on link rates that were not measured."""

from __future__ import annotations

from collections.abc import MutableMapping
from dataclasses import replace
from typing import Any

import numpy as np

from bosphorus.simulator.assembly.step_range import DECISIVE_FRACTION, assumed_tcp_note
from bosphorus.simulator.cluster.networking.network import Network
from bosphorus.simulator.collectives.pipelined import link_efficiencies
from bosphorus.simulator.keys.schema import Scenario
from bosphorus.simulator.training import Experiment
from bosphorus.simulator.training.basics.gpus.deployment import Deployment

NOMINAL = 0.99  # efficiency from which NVLink counts as running at its nominal rate


def nominal_rate_seconds(experiment: Experiment) -> float:
    """Return the most time that a run gained on links without the efficiency that `auto` pays."""
    network, profile = experiment.cluster.network, experiment.cluster.devices.profile
    if profile is None or experiment.deployment is not None:
        return 0.0
    efficiency = link_efficiencies(network, profile)
    if (network.measured_intra_node_efficiency or 1.0) < NOMINAL:
        efficiency[np.r_[network.machine_links, network.machine_links + 1]] = 1.0
    seconds = experiment.cluster.fabric.links['bytes'] / network.bandwidth
    return float((seconds * (1 / efficiency - 1)).max(initial=0.0))


def note_assumed_tcp_rate(
    summary: MutableMapping[str, Any], scenario: Scenario, experiment: Experiment
) -> None:
    """Add a sentence to the margins of a run without a `step_range`, if TCP's limit decides it."""
    note = assumed_tcp_note(scenario)
    if not note or 'tcp_node_limit' not in summary or 'step_range' in summary:
        return
    if experiment.deployment is not None:
        fraction = _limited_fraction_of_step(experiment.deployment, summary)
    else:
        network = experiment.cluster.network
        seconds = experiment.cluster.fabric.links['bytes'] / network.bandwidth
        fraction = seconds[_tcp_limits(network)].max(initial=0.0) / (experiment.clock.now or 1.0)
    if fraction > DECISIVE_FRACTION:
        details = summary.get('parallelism') or summary.get('collective') or summary
        details['margins'] = [*details.get('margins', ()), note]


def _limited_fraction_of_step(deployment: Deployment, summary: MutableMapping[str, Any]) -> float:
    """Return the fraction of a plan's step that it would save without the limit of TCP."""
    details, network = summary['parallelism'], deployment.network
    parts = details.get('step_by_cause') or details.get('step')
    if not parts:
        return 0.0
    unlimited = np.where(_tcp_limits(network), network.bandwidth.max(), network.bandwidth)
    faster = deployment.simulate(0, network=replace(network, bandwidth=unlimited))
    saved = deployment.nominal_step(0).seconds - faster.seconds
    if deployment.workers > 1 and 'goodput' not in summary:  # otherwise it includes failures
        saved += parts['outside']
    return float(saved / sum(parts.values()))


def _tcp_limits(network: Network) -> np.ndarray:
    edges = [edge for edge, data in network.attributes.items() if data.get('tcp_limit')]
    return np.isin(np.arange(len(network.source)) // 2, edges)
