"""Device availability that follows a daily cycle."""

from __future__ import annotations

from collections.abc import Iterator
from functools import cache
from itertools import count

from bosphorus.simulator.cluster.cluster import Cluster
from bosphorus.simulator.cluster.failures.outages import (
    Moment,
    Outage,
    Span,
    Window,
    act,
    devices_in,
)
from bosphorus.simulator.cluster.selectors import Names
from bosphorus.simulator.registry.cluster import FaultProperties
from bosphorus.simulator.seeds import Seeds

HOUR = 3600.0
DEFAULT_ONLINE = 1 / 3
DEFAULT_SPREAD = 1 / 4
"""Default online duration and spread, as fractions of the period."""


def _resolve(
    *, period: float, online: float | None, spread: float | None, **_: object
) -> dict[str, float]:
    return {
        'online': DEFAULT_ONLINE * period if online is None else online,
        'spread': DEFAULT_SPREAD * period if spread is None else spread,
    }


def _check(*, period: float, online: float | None, **_: object) -> None:
    if online is not None and online >= period:
        raise ValueError(
            f'`online` must be shorter than `period` ({period:g} s), found {online:g} s.'
        )


@FaultProperties(valid=_check, resolve=_resolve, crashes_devices=True, changes_at_timers=True)
def day_night(
    cluster: Cluster,
    seeds: Seeds,
    *,
    devices: Names | None = None,
    period: Span = 24 * HOUR,
    online: Span | None = None,
    peak: Moment = 0.0,
    spread: Moment | None = None,
) -> None:
    """Diurnal availability: each device is online for one session per day.

    This models phones that train while they charge at night. Each device has its own session, at
    the same time every day. Going offline is a crash, as with ``churn``: work in progress is lost.
    With the defaults, 50% of the devices are online at the peak, and 17% half a day later.

    Parameters
    ----------
    devices : int, str or list, optional
        The affected devices, such as 3, 0..7 or *. By default, all workers.
    period : time
        Length of a day.
    online : time
        Length of a session. The default is a third of the period.
    peak : time
        Simulated time at which the most devices are online.
    spread : time
        Standard deviation of the sessions' midpoints around the peak. At 0, all devices are online
        together; at a whole period, availability is constant. The default is a quarter period.
    """
    _check(period=period, online=online)
    session = _resolve(period=period, online=online, spread=spread)

    @cache
    def sample_midpoints(**places: int) -> list[float]:
        rng = seeds.stream('day and night', **places)
        return list(rng.normal(peak, session['spread'], cluster.network.hosts))

    for device in cluster.workers if devices is None else devices_in(cluster, devices):
        cluster.crashable.add(device)
        outage = Outage(cluster, device, crashes=True)
        midpoints = sample_midpoints(**cluster.claim_fault_stream('day and night', device))
        start = float(midpoints[device]) - session['online'] / 2
        absences = _absences(start % period, session['online'], period)
        act(cluster, absences, outage.begin, outage.end, revives=True, targets=outage)


def _absences(first_start: float, online: float, period: float) -> Iterator[Window]:
    """Yield the time windows in which a device is offline between its daily sessions."""
    for day in count():
        next_start = first_start + day * period
        if next_start > 0:
            yield max(0.0, next_start - period + online), next_start
