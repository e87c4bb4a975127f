"""Diagnose the effect that other jobs, and switches that sum, had on a run."""

from __future__ import annotations

from bosphorus.simulator.cluster.cluster import Cluster
from bosphorus.simulator.cluster.networking.network import Network
from bosphorus.simulator.collectives.other_job import ring_flows
from bosphorus.simulator.diagnostics.messages import no_effect
from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.keys.schema import Scenario
from bosphorus.simulator.scenario.checks.warnings.hardware import selected_collectives


def warn_of_separate_jobs(scenario: Scenario, cluster: Cluster) -> None:
    """Warn of each other job whose links did not carry the bytes of both jobs."""
    for index, fault in enumerate(scenario.cluster.faults):
        if not fault.properties.sends_traffic:
            continue
        from bosphorus.simulator.cluster.networking.routes import RouteTable  # it imports Numba

        sources, targets, _ = ring_flows(cluster.network, fault.options['nodes'], 1.0)
        routes = RouteTable(cluster.network, cluster.link_settings.routing)
        links = routes.links_between(sources, targets)
        series = cluster.meter.series(cluster.clock.now)
        key = f'cluster.faults.{index}.{fault.name}'
        if not series.bytes[:, links].any():
            message = (
                f'`{key}` had no effect because it shares no link with the run. Set its `nodes` '
                'to the numbers of workers, such as 0..1, or of two switches between them.'
            )
            warn(no_effect(message, key))
        elif fault.options.get('at') and not series.other_bytes[:, links].any():
            message = f'`{key}` had no effect because it sent nothing during the run. Reduce `at`.'
            warn(no_effect(message, key))


def selects_auto(scenario: Scenario) -> bool:
    """Return whether the scenario has an all-reduce that switches could sum."""
    collectives = selected_collectives(scenario.training.options)
    return scenario.parallelism is not None or any(c.simulated_as_flows for c in collectives)


def summing_summary(scenario: Scenario, network: Network) -> dict[str, float]:
    """Return the summary's entry on switches that sum. Warn if they were idle or overloaded."""
    switches = network.summing_switches
    if switches is None:
        return {}
    key = 'cluster.in_network_reduction'
    if not switches.peak_load and selects_auto(scenario):  # otherwise `check` has warned
        message = (
            f'`{key}` had no effect. Switches sum only the dense all-reduces of `algorithm: auto` '
            'between machines, and only if a ring is slower.'
        )
        warn(no_effect(message, key))
    if round(switches.peak_load, 6) > 1:
        warn(
            f'The flows that stand for sums in switches put {switches.peak_load:.3g} vectors on a '
            'link that would carry one, because their routes form no tree. All-reduces can be too '
            'slow by that factor. Use a topology such as `tree`, `leaf_spine` or `fat_tree`.',
            kind='approximate_costs',
        )
    return {'summed_in_switches': switches.summed_bytes} if switches.summed_bytes else {}
