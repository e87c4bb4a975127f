"""Inject a scenario's faults in an order that does not depend on how they are listed."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Any

from bosphorus.simulator.cluster.cluster import Cluster
from bosphorus.simulator.cluster.health.round_events import AfterRounds

if TYPE_CHECKING:
    from bosphorus.simulator.signatures import Choice


def inject_faults(cluster: Cluster, faults: Iterable[Choice[Any]]) -> None:
    """Inject *faults*, sorted by name and options.

    This order assigns the random streams of faults on one target, and breaks ties between crashes.
    """
    for fault in sorted(faults, key=lambda fault: (fault.name, _sort_key(fault.options))):
        fault(cluster, cluster.seeds)


def _sort_key(value: object) -> tuple[int, Any]:
    """Return a key that makes values of any type comparable. Unknown objects are all equal."""
    if isinstance(value, int | float):
        return 0, value
    if isinstance(value, str | AfterRounds):
        return 1, str(value)
    if isinstance(value, Mapping):
        return 2, sorted(map(_sort_key, value.items()))
    if isinstance(value, list | tuple):
        return 3, list(map(_sort_key, value))
    return 4, 0
