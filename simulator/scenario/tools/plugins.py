"""Find the plug-ins of a run, and reset their state."""

from __future__ import annotations

from dataclasses import replace

from bosphorus.simulator.assembly.inputs import entries_used
from bosphorus.simulator.identity.generators import unwatched_generators
from bosphorus.simulator.registry.plugins import refresh_plugins
from bosphorus.simulator.scenario.spec import RunSpec


def plugin_components(spec: RunSpec) -> set[tuple[str, str]]:
    """Return a (source, name) pair for each plug-in component that a run uses."""
    return {(entry.source, entry.name) for entry in entries_used(spec.resolved) if entry.source}


def with_fresh_plugins(spec: RunSpec) -> RunSpec:
    """Return the run with plug-ins whose state no earlier run or attempt has changed."""
    with unwatched_generators():  # a file may seed a global generator as it is loaded
        if not refresh_plugins(plugin_components(spec)):
            return spec
        # Caches are keyed by the scenario's choices, which still refer to the earlier functions.
        return replace(spec, scenario=spec.of(spec.resolved).scenario)
