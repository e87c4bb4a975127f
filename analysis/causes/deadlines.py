"""Decide whether a timeout during an outage would have expired without the outage."""

from __future__ import annotations

from collections.abc import Set as AbstractSet

import pyarrow.compute as pc

from analysis.metrics.activity import hosts
from analysis.metrics.cache import once
from analysis.reading.load import Run


def awaits_live_worker(run: Run, device: int, time: int, down: AbstractSet[int]) -> bool:
    """Return whether *device* still lacks, at *time*, the update of a worker that is not *down*."""
    servers = _devices(run, 'server')
    if device in down or servers & down:  # without their server, all workers are late
        return False
    if device not in servers:
        # A late model delays the whole graph, because each peer waits for its neighbors.
        return any(down.isdisjoint(pair) for pair in _late_models(run, time))
    # The steps of a collective are not rounds.
    where = (pc.field('source') == device) & (pc.field('collective') < 0)
    requests = run.arrays('messages', ['target', 'step', 'sent_ns'], where)
    is_sent = requests['sent_ns'] < time
    is_current = is_sent & (requests['step'] == requests['step'][is_sent].max(initial=0))
    begin = int(min(requests['sent_ns'][is_current], default=0))
    answered = _senders_of_round(run, device, begin, time)
    if 'clients' not in run.summary:
        return bool(_workers_of(run, device) - answered - down)
    # A federated server awaits only its sample.
    missing = set(requests['target'][is_current].tolist()) - servers - answered
    if missing:
        return not missing <= down
    # It waits for clients to return, or for a download that outlasts the run and so has no trace.
    return bool(is_sent.all())


def _late_models(run: Run, time: int) -> set[tuple[int, int]]:
    """Return the sender and receiver of each model that is overdue at *time*.

    A peer probes the neighbors whose models are overdue. One that has not reached that round does
    not count, because it may itself be waiting for the absent peer.
    """
    kind, delivered = pc.field('kind'), pc.field('delivered_ns')
    columns = ['source', 'target', 'step']
    probes = run.table('messages', columns, (kind == 'probe') & (pc.field('sent_ns') < time))
    if probes.empty:
        return set()
    where = (pc.field('activity') == 'compute') & (pc.field('start_ns') < time)
    rounds = run.table('spans', ['device', 'step'], where).groupby('device')['step'].max().to_dict()
    overdue = {
        (neighbor, peer, step)
        for peer, neighbor, step in probes.itertuples(index=False)
        if rounds.get(peer) == step <= rounds.get(neighbor, 0)
    }
    if not overdue:
        return set()
    is_model = (kind != 'probe') & (kind != 'status')
    is_current = pc.field('step').isin([step for _, _, step in overdue])
    where = is_model & is_current & (delivered >= 0) & (delivered <= time)
    arrived = run.table('messages', columns, where).itertuples(index=False)
    return {(sender, receiver) for sender, receiver, _ in overdue.difference(arrived)}


def _senders_of_round(run: Run, server: int, begin: int, end: int) -> set[int]:
    """Return the devices whose updates reached *server* between two times, and were not stale."""
    delivered = pc.field('delivered_ns')
    where = (pc.field('target') == server) & (delivered >= begin) & (delivered <= end)
    updates = run.arrays('messages', ['source', 'step'], where)
    return set(updates['source'][updates['step'] == updates['step'].max(initial=0)].tolist())


def _workers_of(run: Run, server: int) -> set[int]:
    """Return the workers, except those that send only to other devices, such as a node's leader."""
    pairs = _communicating_pairs(run)
    direct = {source for source, target in pairs if target == server}
    indirect = {source for source, _ in pairs} - direct
    return _devices(run, 'worker') - indirect


@once
def _communicating_pairs(run: Run) -> set[tuple[int, int]]:
    return {
        pair
        for batch in run.batches('messages', ['source', 'target'])
        for pair in batch.drop_duplicates().itertuples(index=False, name=None)
    }


def _devices(run: Run, role: str) -> set[int]:
    roles = hosts(run)['role']
    return set(roles.index[roles == role].tolist())
