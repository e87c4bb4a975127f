"""Convert `parallelism.global_batch_size`, which counted one worker up to run format 13."""

from __future__ import annotations

from collections.abc import Mapping
from math import lcm, prod
from typing import Any

from bosphorus.simulator.results.settings import lookup


def with_batch_of_all_workers(settings: Mapping[str, Any], workers: int) -> dict[str, Any]:
    """Return a copy of a scenario, or of its chosen settings, with the batch of the whole job."""
    if not (size := lookup(settings, 'parallelism.global_batch_size')):
        return dict(settings)
    plan = {**settings['parallelism'], 'global_batch_size': size * workers}
    return {**settings, 'parallelism': plan}


def count_workers(scenario: Mapping[str, Any], summary: Mapping[str, Any]) -> int:
    """Return the number of a plan's workers. A run that has not ended has only its topology."""
    if workers := lookup(summary, 'parallelism.workers'):
        return int(workers)
    plan, topology = scenario.get('parallelism'), lookup(scenario, 'cluster.topology')
    if not (isinstance(plan, Mapping) and isinstance(topology, Mapping)):
        return 1
    options = next(iter(topology.values()), None) or {}
    site = options.get('gpus_per_site') or options.get('workers') or 1
    replica = prod(plan.get(key, 1) for key in ('tensor', 'pipeline', 'context'))
    size = replica * plan['data'] if plan.get('data') else lcm(replica, site)
    return max(1, int(site * options.get('sites', 1) // size))
