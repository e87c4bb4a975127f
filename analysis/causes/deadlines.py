"""Decide whether a timeout during an outage would have expired without the outage."""

from __future__ import annotations

from collections.abc import Set as AbstractSet

import numpy as np
import pandas as pd
import pyarrow.compute as pc
from numpy.typing import NDArray

from analysis.metrics.activity import hosts_with_role
from analysis.metrics.cache import once
from analysis.reading.load import Run


def awaits_live_worker(run: Run, device: int, time: int, down: AbstractSet[int]) -> bool:
    """Return whether *device* still lacks, at *time*, the update of a worker that is not *down*."""
    servers = set(hosts_with_role(run, 'server'))
    if device in down or servers & down:  # without their server, all workers are late
        return False
    is_federated = 'clients' in run.summary
    if is_federated and len(servers) == 1:  # an idle client waits for its server
        [device] = servers
    if device not in servers:
        # A late model delays the whole graph, because each peer waits for its neighbors.
        sender, receiver, start, end = _overdue_models(run)
        is_late = (start < time) & (time <= end)
        return any(map(down.isdisjoint, zip(sender[is_late], receiver[is_late], strict=True)))
    # The steps of a collective are not rounds.
    where = (pc.field('source') == device) & (pc.field('collective') < 0)
    requests = run.arrays('messages', ['target', 'step', 'sent_ns'], where)
    is_sent = requests['sent_ns'] < time
    is_current = is_sent & (requests['step'] == requests['step'][is_sent].max(initial=0))
    begin = int(min(requests['sent_ns'][is_current], default=0))
    answered = _arrivals_of_round(run, device, begin, time)
    if not is_federated:
        return bool(_workers_of(run, device) - answered.keys() - down)
    # A federated server awaits only its sample, and may ask a client several times per round.
    asked = zip(requests['target'][is_current], requests['sent_ns'][is_current], strict=True)
    missing = {client for client, sent in asked if answered.get(client, -1) <= sent} - servers
    if missing:
        return not missing <= down
    # It waits for clients to return, or for a download that outlasts the run and so has no trace.
    return bool(is_sent.all())


@once
def _overdue_models(run: Run) -> NDArray[np.float64]:
    """Return the senders, receivers, starts and ends of the periods in which models were overdue.

    A peer probes the neighbors whose models are overdue. One that has not reached that round does
    not count, because it may itself be waiting for the absent peer.
    """
    kind, keys = pc.field('kind'), ['source', 'target', 'step']
    probes = run.table('messages', [*keys, 'sent_ns'], kind == 'probe')
    if probes.empty:
        return np.zeros((4, 0))
    probes = probes.groupby(keys, as_index=False).min()
    receiver, sender, step = (probes[key] for key in keys)
    is_model = (kind != 'probe') & (kind != 'status') & (pc.field('delivered_ns') >= 0)
    arrivals = run.table('messages', [*keys, 'delivered_ns'], is_model).groupby(keys).min()
    spans = run.table('spans', ['device', 'step', 'start_ns'], pc.field('activity') == 'compute')
    rounds = spans.groupby(['device', 'step']).min()
    next_rounds = rounds.groupby('device').shift(-1)
    start = np.maximum(probes['sent_ns'], _times_at(rounds, sender, step))
    arrival = _times_at(arrivals, sender, receiver, step)
    end = np.minimum(arrival, _times_at(next_rounds, receiver, step))
    return np.array([sender, receiver, start, end])


def _times_at(times: pd.DataFrame, *keys: pd.Series) -> NDArray[np.float64]:
    """Look up the only column of *times*. An event that never happened is infinitely late."""
    selected = times.reindex(pd.MultiIndex.from_arrays(keys))
    return np.asarray(selected.fillna(np.inf), float).ravel()


def _arrivals_of_round(run: Run, server: int, begin: int, end: int) -> dict[int, int]:
    """Return each sender's last arrival at *server* between two times, without stale updates."""
    delivered = pc.field('delivered_ns')
    where = (pc.field('target') == server) & (delivered >= begin) & (delivered <= end)
    updates = run.arrays('messages', ['source', 'step', 'delivered_ns'], where)
    is_fresh = updates['step'] == updates['step'].max(initial=0)
    return dict(zip(updates['source'][is_fresh], updates['delivered_ns'][is_fresh], strict=True))


def _workers_of(run: Run, server: int) -> set[int]:
    """Return the workers, except those that send only to other devices, such as a node's leader."""
    pairs = _communicating_pairs(run)
    direct = {source for source, target in pairs if target == server}
    indirect = {source for source, _ in pairs} - direct
    return set(hosts_with_role(run, 'worker')) - indirect


@once
def _communicating_pairs(run: Run) -> set[tuple[int, int]]:
    return {
        pair
        for batch in run.batches('messages', ['source', 'target'])
        for pair in batch.drop_duplicates().itertuples(index=False, name=None)
    }
