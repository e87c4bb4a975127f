"""Device and link utilization over time."""

from __future__ import annotations

from warnings import warn

import numpy as np
import pandas as pd
import pyarrow.compute as pc
from numpy.typing import NDArray

from analysis.metrics.activity import hosts, whole
from analysis.metrics.attempts import with_carried_bytes
from analysis.metrics.cache import once
from analysis.metrics.curves import simulated_seconds
from analysis.metrics.intervals import Intervals
from analysis.metrics.rates import metered_links
from analysis.metrics.routes import promises, routes
from analysis.reading.load import Run
from simulator.diagnostics.notices import BosphorusWarning

_BINS = 60  # time bins of equal length


@once
def device_use(run: Run) -> pd.DataFrame:
    """Return the mean compute utilization over time, ignoring devices that never compute.

    Returns
    -------
    DataFrame
        Columns `seconds` (middle of each of 60 equal bins) and `share`, mean over devices.
    """
    edges = _edges(run)
    total, devices = np.zeros(len(edges)), set[int]()
    columns = ['device', 'start_ns', 'end_ns']
    down = Intervals.of(*run.arrays('spans', columns, pc.field('activity') == 'down').values())
    for spans in run.batches('spans', columns, where=pc.field('activity') == 'compute'):
        start, end = spans['start_ns'].to_numpy(), spans['end_ns'].to_numpy()
        if len(down.owner):  # a span includes the pauses of its device
            _, start, end = Intervals.of(spans['device'], start, end).without(down)
        total += accumulate_amounts(start, end, (end - start).astype(float), edges)
        devices |= {*spans['device'].unique().tolist()}
    return _over_time(edges, np.diff(total) / max(1, len(devices)))


@once
def link_use(run: Run) -> pd.DataFrame:
    """Return the utilization of the hosts' outgoing links over time.

    It is measured if the table `traffic` lists all those links. Otherwise it warns of an estimate:
    the bytes of a message are assumed to flow at a constant rate from its start to its delivery.
    An attempt that was lost or cut has no end in the table, and lasts until the next attempt, or
    else as long as on an idle route.

    Returns
    -------
    DataFrame
        Columns `seconds` and `share`, over all hosts that sent data. An estimate is empty unless
        all messages were recorded.
    """
    links = run.table('links')
    used = links[links['source'].isin(hosts(run).index) & (links['bytes'] > 0)]
    if len(used) and used['link'].isin(metered_links(run)).all():
        where = pc.field('link').isin(used['link'].tolist())
        start, end, sizes = run.arrays('traffic', ['start_ns', 'end_ns', 'bytes'], where).values()
        total = accumulate_amounts(start, end, sizes, _edges(run))
        return _over_time(_edges(run), np.diff(total) / _capacity(run, {*used['source']}))
    if not whole(run):
        return pd.DataFrame(columns=['seconds', 'share'], dtype=float)
    warn(
        'Link utilization over time is an estimate that spreads each message evenly over its '
        'transfer, so its peaks can be wrong. For measured rates, read the table `traffic` of a '
        'run from version 0.9.0 or later.',
        BosphorusWarning,
        stacklevel=3,
    )
    edges = _edges(run)
    total, senders = np.zeros(len(edges)), set[int]()
    retries = run.table(
        'messages', ['message', 'attempt', 'sent_ns'], where=pc.field('attempt') > 0
    )
    retried_at = retries.groupby(['message', retries['attempt'] - 1])['sent_ns'].min()
    columns = ['message', 'attempt', 'source', 'target', 'started_ns', 'delivered_ns']
    for messages in with_carried_bytes(run, columns):
        start, end = messages['started_ns'].to_numpy(), messages['delivered_ns'].to_numpy(copy=True)
        if (is_lost := end < 0).any():
            end[is_lost] = _estimate_ends(run, messages[is_lost], retried_at)
        total += accumulate_amounts(start, end, messages['carried_bytes'].to_numpy(float), edges)
        senders |= {*messages['source'].unique().tolist()}
    return _over_time(edges, np.diff(total) / max(_capacity(run, senders), 1e-300))


def use_over_time(run: Run, of: str) -> pd.DataFrame:
    """Return device or link utilization over time.

    *of* is either 'devices' or 'links'.
    """
    return {'devices': device_use, 'links': link_use}[of](run)


def _estimate_ends(run: Run, lost: pd.DataFrame, retried_at: pd.Series[int]) -> NDArray[np.float64]:
    """Return the times in ns at which the *lost* attempts are assumed to have ended."""
    _, rate = promises(routes(run), *(lost[end].to_numpy(np.int64) for end in ('source', 'target')))
    alone = lost['started_ns'] + (lost['carried_bytes'] / rate).fillna(0)
    retried = retried_at.reindex(pd.MultiIndex.from_frame(lost[['message', 'attempt']]))
    return np.where(retried.isna(), alone, retried)


def _capacity(run: Run, senders: set[int]) -> float:
    """Return the total outgoing bandwidth of the hosts in *senders*, in bytes per nanosecond."""
    links = run.table('links', ['source', 'bandwidth_bps'])
    outgoing = links['source'].isin(senders & {*hosts(run).index.tolist()})
    return float(links['bandwidth_bps'][outgoing].sum()) / 8e9


def _edges(run: Run) -> NDArray[np.float64]:
    return np.linspace(0.0, max(simulated_seconds(run), 1e-9) * 1e9, _BINS + 1)


def _over_time(edges: NDArray[np.float64], done: NDArray[np.float64]) -> pd.DataFrame:
    shares = done / np.diff(edges)
    # forwarded traffic and rounding can push the ratio above 1
    return pd.DataFrame({'seconds': (edges[1:] + edges[:-1]) / 2e9, 'share': shares.clip(0, 1)})


def accumulate_amounts(
    start: NDArray[np.int64],
    end: NDArray[np.int64],
    amount: NDArray[np.float64],
    instants: NDArray[np.float64],
) -> NDArray[np.float64]:
    """Return the running total, at the given times, of quantities spread over time intervals.

    Parameters
    ----------
    start, end : int array, shape (n,)
        The intervals, in ns.
    amount : float array, shape (n,)
        Each interval's amount, which accrues linearly, or at once if the interval is empty.
    instants : float array, shape (k,)
        Ascending times in ns.

    Returns
    -------
    array, shape (k,)

    Examples
    --------
    >>> stretch = np.array([0]), np.array([10]), np.array([5.0])
    >>> accumulate_amounts(*stretch, instants=np.array([0.0, 4.0, 20.0])).tolist()
    [0.0, 2.0, 5.0]
    """
    sudden = end <= start
    rate = np.divide(amount, end - start, out=np.zeros(len(start)), where=~sudden)
    rising = _ramps(start[~sudden], rate[~sudden], instants)
    falling = _ramps(end[~sudden], rate[~sudden], instants)
    return rising - falling + _steps(start[sudden], amount[sudden], instants)


def _ramps(
    begin: NDArray[np.int64], rate: NDArray[np.float64], instants: NDArray[np.float64]
) -> NDArray[np.float64]:
    """Evaluate a sum of ramp functions at the given times.

    Each ramp starts at a time in *begin* and has the corresponding slope in *rate*.
    """
    order = np.argsort(begin, kind='stable')
    begin, rate = begin[order], rate[order]
    rates = np.r_[0.0, np.cumsum(rate)]
    moments = np.r_[0.0, np.cumsum(rate * begin)]
    until = np.searchsorted(begin, instants)
    return np.asarray(rates[until] * instants - moments[until])


def _steps(
    at: NDArray[np.int64], amount: NDArray[np.float64], instants: NDArray[np.float64]
) -> NDArray[np.float64]:
    order = np.argsort(at, kind='stable')
    sums = np.r_[0.0, np.cumsum(amount[order])]
    return np.asarray(sums[np.searchsorted(at[order], instants, side='right')])
