"""Eager and rendezvous collectives, against their recurrences."""

import networkx as nx
import numpy as np
import pytest

from bosphorus.simulator.cluster.cluster import Cluster, Devices, LinkSettings
from bosphorus.simulator.cluster.failures.outages import Outage
from bosphorus.simulator.cluster.networking.network import Network
from bosphorus.simulator.collectives import Ranks, pieces
from bosphorus.simulator.collectives.double_tree import double_binary_tree
from bosphorus.simulator.collectives.rings import ring
from bosphorus.simulator.collectives.shifts import direct
from bosphorus.simulator.collectives.single_tree import broadcast
from bosphorus.simulator.collectives.timed import Group
from bosphorus.simulator.recording import Recorder
from bosphorus.simulator.recording.options import NOTHING

RANKS, RATE = 6, 100.0
MODES = ('lockstep', 'eager', 'rendezvous')


def start(recorder, schedule, sizes, entries, **settings):
    graph = nx.star_graph([RANKS, *range(RANKS)])
    network = Network.of(graph, hosts=RANKS, bandwidth=RATE, latency=0.0)
    network.latency[:] = np.random.default_rng(1).random(2 * RANKS)  # differs by direction
    devices = Devices(*np.full((3, RANKS), np.inf))
    cluster = Cluster(graph, network, devices, recorder, link_settings=LinkSettings(**settings))
    group = Group(cluster, [*range(RANKS)], schedule, name='test')
    exits = np.full(RANKS, np.nan)

    def rank(number):
        yield cluster.clock.timeout(entries[number])
        yield group.enter(number, sizes)[1]
        exits[number] = cluster.clock.now

    done = cluster.clock.all_of([cluster.clock.process(rank(r)) for r in range(RANKS)])
    return cluster, group, done, exits


def recurrence(table, schedule, sizes, entries, mode):
    def latency(a, b):
        route = table.of(a, b)
        return table.routes['latency'][route]

    ready = entries.copy()
    for step in np.unique(schedule.step):
        entered = ready.copy()
        for k in np.flatnonzero(schedule.step == step):
            a, b, first = schedule.source[k], schedule.target[k], schedule.first_chunk[k]
            wait = {'eager': 0, 'lockstep': entered[b], 'rendezvous': entered[b] + latency(b, a)}
            left = max(entered[a], wait[mode]) + sizes[first:][: schedule.count[k]].sum() / RATE
            ready[a] = max(ready[a], left + latency(a, b) * (mode == 'lockstep'))
            ready[b] = max(ready[b], left + latency(a, b))
    return ready


@pytest.mark.parametrize('mode', MODES)
@pytest.mark.parametrize('piece', [1, pieces.PIECE])
@pytest.mark.parametrize(
    ('build', 'sharing'),
    [(ring, 'fair'), *((build, 'none') for build in (ring, direct, broadcast, double_binary_tree))],
)
def test_ranks_leave_as_the_recurrence_says(tmp_path, monkeypatch, build, sharing, piece, mode):
    monkeypatch.setattr(pieces, 'PIECE', piece)
    schedule, rng = build(Ranks(RANKS)), np.random.default_rng(0)
    sizes, entries = 50.0 * rng.integers(3, size=schedule.chunks), 5 * rng.random(RANKS)
    with Recorder(tmp_path, NOTHING) as recorder:
        cluster, _, done, exits = start(
            recorder, schedule, sizes, entries, sharing=sharing, messaging=mode
        )
        cluster.clock.run(done)
    assert exits == pytest.approx(recurrence(cluster.fabric.table, schedule, sizes, entries, mode))


@pytest.mark.parametrize('mode', MODES)
@pytest.mark.parametrize('sharing', ['fair', 'none'])
@pytest.mark.parametrize('at', np.arange(0.1, 6, 0.45))
@pytest.mark.parametrize('fault', ['outage', 'abandon'])
@pytest.mark.slow
def test_a_fault_in_any_phase_leaves_nothing_behind(tmp_path, fault, at, sharing, mode):
    schedule, sizes = ring(Ranks(RANKS)), np.full(RANKS, 50.0)
    with Recorder(tmp_path, NOTHING) as recorder:
        cluster, group, done, _ = start(
            recorder, schedule, sizes, np.zeros(RANKS), sharing=sharing, messaging=mode
        )
        clock, fabric = cluster.clock, cluster.fabric
        clock.run(clock.timeout(at))
        if fault == 'abandon':
            group.abandon()
        else:
            fabric.fail(clock.now, 0)
            clock.run(clock.timeout(1.0))
            fabric.restore(0, clock.now)
            clock.run(done)
            resent = fabric.totals['bytes'] - 50.0 * len(schedule)
            in_flight = 0.0 if mode == 'lockstep' else 50.0 * fabric.totals['lost']
            assert -1e-9 <= resent <= in_flight + 1e-9
    assert not fabric.active
    assert fabric.links['bytes'].sum() == pytest.approx(2 * fabric.totals['bytes'])


@pytest.mark.parametrize('mode', ['lockstep', 'rendezvous'])
@pytest.mark.parametrize('sharing', ['fair', 'none'])
def test_a_paused_sender_starts_when_its_pause_ends(tmp_path, sharing, mode):
    schedule, sizes = broadcast(Ranks(RANKS), shape='chain', segments=1), np.array([RATE])
    entries = np.array([0.0, *[2.0] * (RANKS - 1)])  # the receivers enter during the pause
    with Recorder(tmp_path, NOTHING) as recorder:
        cluster, _, done, exits = start(
            recorder, schedule, sizes, entries, sharing=sharing, messaging=mode
        )
        outage = Outage(cluster, 0)
        cluster.transitions.call_at(1.0, outage.begin)
        cluster.transitions.call_at(7.3, outage.end, heals=True)
        cluster.clock.run(done)
    entries[0] = 7.3
    assert exits == pytest.approx(recurrence(cluster.fabric.table, schedule, sizes, entries, mode))
    assert not cluster.fabric.totals['lost']


@pytest.mark.parametrize('sharing', ['fair', 'none'])
@pytest.mark.parametrize('arrived', [0.1, 0.99])
def test_an_outage_loses_the_bytes_that_have_left_but_not_arrived(tmp_path, arrived, sharing):
    schedule = broadcast(Ranks(RANKS), shape='chain', segments=1)
    with Recorder(tmp_path, NOTHING) as recorder:
        cluster, _, done, _ = start(
            recorder,
            schedule,
            np.array([10 * RATE]),
            np.zeros(RANKS),
            sharing=sharing,
            messaging='eager',
        )
        clock, fabric = cluster.clock, cluster.fabric
        route = fabric.route(0, 1)
        clock.run(clock.timeout(fabric.table.routes['latency'][route] + 10 * arrived))
        lost = RATE * (min(clock.now, 10) - 10 * arrived)
        link = int(fabric.table.links_of(route)[0])
        fabric.fail(clock.now, link)
        fabric.restore(link, clock.now)
        clock.run(done)
    assert fabric.totals['bytes'] == pytest.approx(10 * RATE * len(schedule) + lost)
