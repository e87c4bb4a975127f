"""Properties of a stored scenario on which the old value of an option depends."""

from __future__ import annotations

from collections.abc import Collection, Mapping

from bosphorus.simulator.results.settings import Settings, lookup, selected_name

_WITHOUT_HOST_CYCLES = frozenset({
    'star', 'gpu_nodes', 'multi_site', 'wide_area', 'latency_matrix', 'phones', 'device_table',
    'tree', 'line', 'dumbbell', 'fat_tree', 'leaf_spine', 'dragonfly',
})  # fmt: skip
_WITH_EQUAL_LINKS = frozenset({
    'ring', 'mesh', 'torus', 'hypercube', 'complete', 'random_regular', 'erdos_renyi',
    'small_world', 'expander',
})  # fmt: skip


def is_timeless(scenario: Settings) -> bool:
    """Return whether the workload simulates no time: no other has a model without a `stop`."""
    return bool(lookup(scenario, 'learning')) and not lookup(scenario, 'stop')


def may_bypass_links(scenario: Settings) -> bool:
    """Return whether a path through a third host may be faster than a link between two hosts."""
    topology = selected_name(scenario, 'cluster.topology')
    if topology in scenario.get('plugin_names', ()):
        return True
    if topology not in _WITH_EQUAL_LINKS:
        return topology not in _WITHOUT_HOST_CYCLES
    overrides = (lookup(scenario, 'cluster.overrides.links') or {}).values()
    is_sampled = isinstance(lookup(scenario, 'cluster.link.latency'), Mapping | list)
    return is_sampled or any(lookup(link, 'latency') is not None for link in overrides)


def may_retransmit(scenario: Settings, plugins: Collection[str]) -> bool:
    """Return whether a message may be lost, also in an outage of a file's or plug-in's link."""
    overrides = (lookup(scenario, 'cluster.overrides.links') or {}).values()
    links = lookup(scenario, 'cluster.link'), *overrides
    is_lossy = any(lookup(link, key) for link in links for key in ('message_loss', 'packet_loss'))
    has_profiles = selected_name(scenario, 'cluster.topology') in ('file', *plugins)
    return is_lossy or has_profiles or bool(lookup(scenario, 'cluster.faults'))


def has_no_crops(scenario: Settings) -> bool:
    """Return whether the training batches are neither cropped nor flipped."""
    return not any(lookup(scenario, f'learning.augmentation.{key}') for key in ('crop', 'flip'))
