"""Migrate the resolved scenario of a stored run through every later run format."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from simulator.compatibility.added_options import fill_old_behavior
from simulator.compatibility.format1_runs import from_format1
from simulator.results.traces import FORMAT

__all__ = ['current_scenario']


def current_scenario(
    scenario: dict[str, Any], manifest: Mapping[str, Any], *, to_run: bool = False
) -> dict[str, Any]:
    """Return the resolved scenario of a stored run, migrated to the current format.

    Parameters
    ----------
    scenario, manifest : mapping
        The contents of `scenario.yaml` and `manifest.json`. Neither is modified.
    to_run : bool
        Whether the scenario is about to be run, rather than compared with others.
    """
    if manifest.get('format') not in range(1, FORMAT):
        return scenario
    if manifest['format'] == 1:
        scenario = from_format1(scenario, manifest, to_run=to_run)
    plugins = {name for names in (manifest.get('plugins') or {}).values() for name in names}
    return fill_old_behavior(scenario, manifest['format'], plugins)
