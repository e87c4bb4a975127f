"""Option values that describe the behavior of 0.14.0, which writes run format 11.

The tables are complete. `format13_options` describes their keys and values.
"""

from collections.abc import Callable
from typing import Any

from bosphorus.simulator.results.formats.conditions import is_timeless
from bosphorus.simulator.results.formats.format11_training import OLD_TRAINING
from bosphorus.simulator.results.settings import Settings, lookup


def _if_timed(value: str) -> Callable[[Settings], str | None]:
    return lambda scenario: None if is_timeless(scenario) else value


def _cards(scenario: Settings) -> str | None:
    """Return `per_gpu` on several machines. On one, the option is still left out."""
    options = lookup(scenario, 'cluster.topology.gpu_nodes') or {}
    gpus = options.get('gpus_per_node', 8)
    has_servers = options.get('servers') and not options.get('colocate_servers')
    return 'per_gpu' if gpus > 1 and (options.get('workers', 0) > gpus or has_servers) else None


OLD_BEHAVIOR: dict[str, Any] = {
    'data:csv|huggingface.keep_ids': True,
    'data:text.vocab_size': 64,
    **OLD_TRAINING,
    'training:pipeline.virtual_stages': 1,
    'placements:multi_objective.floor': 0.001,
    'placements:depth_first.floor': 0.01,
    'placements:depth_first.memory': 1.0,
    'placements:depth_first.importance': 1.0,
    'cluster.transport': _if_timed('ideal'),
    'cluster.messaging': _if_timed('lockstep'),
    'topologies:gpu_nodes.nic': _cards,
}

REMOVED: dict[str, Any] = {
    'cluster.bypass_direct_links': False,
    'learning.regression_split': None,
    'parallelism.low_precision_memory': 'counted',
    'training:.bucket_timing': 'layers',
    'training:all_reduce|ddp.divide_by': 'workers',
    'training:gauntlet.normalize': 'clip',
}
