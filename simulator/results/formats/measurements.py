"""The measurements that runs of earlier formats lack, and that no migration can derive."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from bosphorus.simulator.results.formats.releases import FIRST_VERSIONS

ADDED: Final = {
    'rounds': 6,
    'hosts': 6,
    'traffic': 6,
    'traffic_detail': 6,
    'messages.first_sent_ns': 6,
    'messages.carried_bytes': 6,
    'messages.departed_ns': 6,
    'links.capacity_bytes': 6,
    'links.other_bytes': 6,
    'max_staleness': 6,
    'median_time_per_round': 6,
    'p99_time_per_round': 6,
    'longest_stall': 6,
    'p99_message_latency': 6,
    'node_bytes_per_round': 6,
    'link_utilization': 6,
    'updates': 7,
    'confusion': 7,
    'nodes.name': 7,
    'time_factors': 9,
    'launches': 11,
    'honest_kept': 11,
    'robust_accuracy': 11,
    'reroutes': 12,
    'tasks': 12,
    'bubble_share': 12,
    'client_seconds': 12,
    'client_seconds_to_target': 12,
    'client_seconds_to_client_target': 12,
    'wasted_time_share': 12,
    'links.lowest_bps': 13,
    'contacts': 14,
}
"""The first format that has a table, a ``table.column``, or a metric or other key of the summary.

Earlier runs have no rows in such a table. A name that is both a table and a key means the table.
"""


def why_absent(name: str, manifest: Mapping[str, Any]) -> str:
    """Return why the format of a run lacks the measurement *name*, or '' if it has it.

    Examples
    --------
    >>> why_absent('launches', {'format': 10})
    'runs from before version 0.14.0 lack it, so run the scenario again'
    """
    # A migration lists under `incomplete` what the format recorded in part only in this run.
    first = ADDED.get(name) or manifest.get('incomplete', {}).get(name)
    if first is None or manifest.get('format', first) >= first:
        return ''
    return f'runs from before version {FIRST_VERSIONS[first]} lack it, so run the scenario again'
