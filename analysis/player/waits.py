"""What each node in the player waits for, and which workers are slow. Times are in nanoseconds."""

from __future__ import annotations

from itertools import takewhile
from typing import Any, Final

import numpy as np
import pandas as pd
import pyarrow.compute as pc

from bosphorus.analysis.metrics.activity import has_simulated_messages, hosts_with_role
from bosphorus.analysis.metrics.cache import once
from bosphorus.analysis.metrics.critical import is_traceable, trace_back
from bosphorus.analysis.metrics.tasks import ROUNDING, Tasks
from bosphorus.analysis.reading.load import Run

_SLOW: Final = 1.5  # ratio to the median worker's compute time; jitter alone stays below it
_WORK: Final = ('compute', 'aggregate')  # a reduction is too short to be read


def waits(run: Run, since: int, until: int) -> list[dict[str, Any]]:
    """Return the waits that overlap a period, each with its whole length and its explanation.

    A wait that messages end has their `kind`, `senders`, `arrivals` and last `sender`. `holders`
    has the start, end, device and activity of the other devices' work on its critical path.
    """
    spans = _join_waits(run.table('spans', where=pc.field('activity') == 'wait'))
    spans = spans[(spans['start'] <= until) & (spans['end'] > since)]
    rows: list[dict[str, Any]] = spans.to_dict('records')  # type: ignore[assignment]
    if not rows or not has_simulated_messages(run):
        return rows
    first, last = int(spans['start'].min()), int(spans['end'].max())
    arrivals = _arrivals(run, first, last)
    tasks = Tasks(run, first, last) if is_traceable(run) else None
    for wait in rows:
        if wait['device'] in arrivals:
            wait.update(_awaited(wait, arrivals[wait['device']]))
        if tasks is not None and 'sender' in wait:
            wait['holders'] = _holders(run, tasks, wait, since, until)
    return rows


def slowdowns(spans: pd.DataFrame, roles: list[str]) -> list[float]:
    """Return each slow worker's compute time relative to the median worker's, and 0 for others."""
    workers = [node for node, role in enumerate(roles) if role == 'worker']
    steps = spans[(spans['activity'] == 'compute') & spans['device'].isin(workers)]
    durations = steps['end_ns'] - steps['start_ns']
    if not durations.sum():
        return [0.0] * len(roles)
    # Only equal operations are comparable, so take the one that needs the most time.
    operation = durations.groupby(steps['operation'], observed=True).sum().idxmax()
    medians = durations[steps['operation'] == operation].groupby(steps['device']).median()
    ratios = medians / (medians.quantile(0.5, interpolation='lower') or np.inf)
    return ratios[ratios >= _SLOW].round(1).reindex(range(len(roles)), fill_value=0.0).tolist()


def _join_waits(spans: pd.DataFrame) -> pd.DataFrame:
    """Join the spans of one wait. A node that receives messages one by one records one for each."""
    spans = spans.astype({'operation': str}).sort_values(['device', 'start_ns'], kind='stable')
    keys = spans[['device', 'operation', 'step']]
    continues = (keys == keys.shift()).all(axis=1) & (spans['start_ns'] == spans['end_ns'].shift())
    return spans.groupby((~continues).cumsum()).agg(
        device=('device', 'first'),
        operation=('operation', 'first'),
        start=('start_ns', 'first'),
        end=('end_ns', 'last'),
    )


def _arrivals(run: Run, first: int, last: int) -> dict[int, dict[str, np.ndarray]]:
    """Return the columns of the messages that each device received, in the order of arrival."""
    delivered = pc.field('delivered_ns')
    columns = ['target', 'source', 'kind', 'collective', 'sent_ns', 'delivered_ns']
    messages = run.table('messages', columns, where=(delivered > first) & (delivered <= last))
    messages = messages.sort_values(['delivered_ns', 'sent_ns'], kind='stable')
    return {
        int(str(device)): {name: received[name].to_numpy() for name in columns}
        for device, received in messages.groupby('target')
    }


def _awaited(wait: dict[str, Any], arrivals: dict[str, np.ndarray]) -> dict[str, Any]:
    """Return the messages that a wait is for, or {} if no message ends it."""
    low, high = arrivals['delivered_ns'].searchsorted([wait['start'], wait['end']], 'right')
    last = high - 1
    # In a collective, a rank may still reduce or send after its last message has arrived.
    if low == high or (
        arrivals['delivered_ns'][last] < wait['end'] and arrivals['collective'][last] < 0
    ):
        return {}
    kind = arrivals['kind'][last]
    awaited = low + np.flatnonzero(arrivals['kind'][low:high] == kind)
    senders, times = (arrivals[name][awaited].tolist() for name in ('source', 'delivered_ns'))
    return {'kind': str(kind), 'sender': senders[-1], 'senders': senders, 'arrivals': times}


def _holders(
    run: Run, tasks: Tasks, wait: dict[str, Any], since: int, until: int
) -> list[list[Any]]:
    start, device = max(since, wait['start']), wait['device']
    path = trace_back(tasks, start, wait['end'], device)
    # Work before an unexplained gap, such as a timer, did not delay what followed.
    unbroken = takewhile(lambda s: s.activity != 'wait' or s.end - s.start <= ROUNDING, path)
    return [
        [segment.start, segment.end, task.target, segment.activity]
        for segment in unbroken
        if (task := segment.task) is not None and task.target != device and segment.start <= until
        if segment.activity == 'down' or (task.operation, task.step, task.target) in _delays(run)
    ]


@once
def _delays(run: Run) -> set[tuple[str, int, int]]:
    """Return the operation, step and device of the work that can hold up other nodes.

    A worker that is as fast as any other in its step is on the path only by a tie.
    """
    spans = run.table('spans', where=pc.field('activity').isin(_WORK))
    outages = run.table('spans', ['device', 'start_ns'], where=pc.field('activity') == 'down')
    # Work that a crash has cut short says nothing about the speed of its device.
    ends = pd.MultiIndex.from_frame(spans[['device', 'end_ns']])
    spans = spans[~ends.isin(pd.MultiIndex.from_frame(outages))]
    keys = [spans[name] for name in ('operation', 'step', 'device')]
    durations = (spans['end_ns'] - spans['start_ns']).groupby(keys, observed=True).mean()
    fastest = durations.groupby(['operation', 'step'], observed=True).transform('min')
    is_worker = durations.index.isin(hosts_with_role(run, 'worker'), level='device')
    return set(durations.index[~is_worker | (durations > fastest + ROUNDING)])
