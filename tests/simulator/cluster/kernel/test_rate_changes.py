"""Messages and reductions in progress when a rate changes, against closed forms."""

from dataclasses import replace
from itertools import product

import networkx as nx
import numpy as np
import pytest

from bosphorus.simulator.cluster.engine.fabric import Fabric
from bosphorus.simulator.cluster.networking.network import Network
from bosphorus.simulator.cluster.networking.tcp import TcpModel, TcpSettings

SHARING = ['fair', 'fifo', 'none']
SIZE = 1000.0
ROUTES = list(product([10.0, 20.0, 50.0], repeat=3))


def line(rates, latency=0.0):
    nodes = len(rates) + 1
    return Network.of(nx.path_graph(nodes), hosts=nodes, bandwidth=list(rates), latency=latency)


def arrival(network, sharing, changes, size=SIZE):
    """Send a message along a line, and apply the *changes*, which are (time, hop, bandwidth)."""
    fabric = Fabric(network, sharing=sharing)
    fabric.send(0.0, 0, network.hosts - 1, size, watch=True)
    for time, hop, bandwidth in changes:
        assert not fabric.advance(time)
        fabric.set_bandwidth(time, 2 * hop, bandwidth)
    assert fabric.advance(np.inf)
    return fabric.now


def buffered_arrival(rates, changes):
    """Integrate a fluid that waits in front of each link, without latency."""
    rates, passed, now = np.array(rates), np.zeros(len(rates)), 0.0
    for time, hop, bandwidth in changes:
        passed = np.minimum.accumulate(np.minimum(passed + rates * (time - now), SIZE))
        rates[hop] = bandwidth
        now = time
    return now + ((SIZE - passed) / rates).max()


def test_a_lone_fifo_message_moves_like_a_fluid_with_buffers(rng):
    for rates in ROUTES * 10:
        times = np.sort(rng.uniform(0, 19, rng.integers(12)))
        changes = [(time, int(rng.integers(3)), rng.choice([1.0, 10, 20, 50])) for time in times]
        expected = buffered_arrival(rates, changes)
        assert arrival(line(rates), 'fifo', changes) == pytest.approx(expected), (rates, changes)


@pytest.mark.parametrize('hop', [1, 2])
@pytest.mark.parametrize('time', [50.0, 85.0, 99.0])
@pytest.mark.parametrize('bandwidth', [20.0, 5.0])
def test_a_fast_link_has_no_backlog_when_it_slows_near_the_end(hop, time, bandwidth):
    changes = [(time, hop, bandwidth)]
    expected = time + (SIZE - 10 * time) / min(10, bandwidth)
    assert arrival(line([10.0, 50.0, 50.0]), 'fifo', changes) == pytest.approx(expected)


@pytest.mark.parametrize('hop', [1, 2])
@pytest.mark.parametrize('time', [85.0, 99.0])
def test_a_fast_link_has_no_backlog_when_it_fails_near_the_end(hop, time):
    rows = []
    network = line([10.0, 50.0, 50.0])
    fabric = Fabric(network, sharing='fifo', resend=200.0, on_messages=rows.extend)
    fabric.send(0.0, 0, 3, SIZE)
    fabric.advance(time)
    fabric.fail(time, 2 * hop)
    fabric.restore(2 * hop)
    fabric.advance(np.inf)
    fabric.flush()
    assert [row['carried'] for row in rows] == pytest.approx([10 * time, SIZE - 10 * time])


def test_a_slow_receiver_cannot_make_up_for_a_slowdown_before_it():
    changes = [(5.0, 1, 1.0), (55.0, 1, 50.0)]
    assert arrival(line([10.0, 50.0, 10.0]), 'fifo', changes) == pytest.approx(100 + 0.9 * 50)


def dumbbell_seconds(sharing, access, core, changes):
    """Send eight messages over one core link, which is edge 16."""
    graph = nx.empty_graph(18)
    graph.add_edges_from([*((host, 16 + host // 8) for host in range(16)), (16, 17)])
    network = Network.of(graph, hosts=16, bandwidth=[access] * 16 + [core], latency=0.0)
    fabric = Fabric(network, sharing=sharing)
    for host in range(8):
        fabric.send(0.0, host, host + 8, SIZE)
    for time, edge, bandwidth in changes:
        fabric.advance(time)
        for link in (2 * edge, 2 * edge + 1):
            fabric.set_bandwidth(time, link, bandwidth)
    fabric.advance(np.inf)
    return fabric.now


@pytest.mark.parametrize('sharing', ['fair', 'fifo'])
def test_a_slowdown_reaches_messages_that_only_together_overload_a_link(sharing):
    seconds = dumbbell_seconds(sharing, 10.0, 1000.0, [(10.0, 16, 20.0)])
    assert seconds == pytest.approx(10 + 8 * 900 / 20)


@pytest.mark.parametrize('sharing', ['fair', 'fifo'])
def test_a_link_limits_senders_that_become_faster(sharing):
    seconds = dumbbell_seconds(sharing, 1.0, 20.0, [(500.0, edge, 10.0) for edge in range(16)])
    assert seconds == pytest.approx(500 + 8 * 500 / 20)


def test_changes_that_leave_a_link_fast_enough_cost_nothing():
    changes = [(10.0 + step, 16, (100.0, 1000.0)[step % 2]) for step in range(80)]
    expected = dumbbell_seconds('fifo', 10.0, 1000.0, [])
    assert dumbbell_seconds('fifo', 10.0, 1000.0, changes) == pytest.approx(expected)


def test_frequent_changes_waste_no_time_of_an_overloaded_link():
    changes = [(10.0 + step, 16, (20.0, 40.0)[step % 2]) for step in range(100)]
    seconds = dumbbell_seconds('fifo', 10.0, 1000.0, changes)
    assert seconds == pytest.approx(110 + (8 * 900 - 100 * 30) / 40)


@pytest.mark.parametrize('sharing', SHARING)
@pytest.mark.parametrize('hop', range(3))
@pytest.mark.parametrize('latency', [0.0, 1.0])
def test_a_slowdown_costs_the_capacity_that_it_takes(sharing, hop, latency):
    changes = [(10.0, hop, 1.0), (210.0, hop, 10.0)]
    seconds = arrival(line([10.0] * 3, latency), sharing, changes)
    assert seconds == pytest.approx(100 + 0.9 * 200 + 3 * latency)


@pytest.mark.parametrize('sharing', SHARING)
@pytest.mark.parametrize('hop', range(3))
def test_a_tcp_message_speeds_up_when_a_slowdown_ends(sharing, hop):
    network = line([1e8] * 3, 1e-6)
    network.bandwidth[2 * hop] = 1e6
    network = replace(network, tcp=TcpModel.of(network, TcpSettings(), 0.0))
    seconds = arrival(network, sharing, [(10.0, hop, 1e8)], size=1e8)
    assert seconds == pytest.approx(10 + 1500 / 1448 - 0.1, rel=1e-3)


@pytest.mark.parametrize('sharing', SHARING)
def test_an_outage_credits_what_the_slowest_link_has_carried(sharing):
    for rates, hop in product(ROUTES, range(3)):
        rows = []
        fabric = Fabric(line(rates, 1.0), sharing=sharing, resend=20.0, on_messages=rows.extend)
        fabric.send(0.0, 0, 3, SIZE)
        fabric.advance(10.0)
        fabric.fail(10.0, 2 * hop)
        fabric.restore(2 * hop)
        fabric.advance(np.inf)
        fabric.flush()
        carried = 7 * min(rates)
        assert [row['carried'] for row in rows] == pytest.approx([carried, SIZE - carried])
        assert [(row['first_sent'], row['sent']) for row in rows] == [(0, 0), (0, 20)]


@pytest.mark.parametrize('sharing', SHARING)
def test_a_link_is_busy_once_for_all_its_messages(sharing):
    fabric = Fabric(line([10.0]), sharing=sharing)
    for _ in range(3):
        fabric.send(0.0, 0, 1, SIZE)
    fabric.advance(40.0)
    assert fabric.busy_seconds(40.0).tolist() == [40.0, 0.0]


@pytest.mark.parametrize(('rate', 'delay'), [(0.0, 4.0), (0.25, 3.0)])
def test_reductions_slow_down_and_pause_with_their_device(rate, delay):
    fabric = Fabric(line([SIZE]), sharing='fifo', reduce=SIZE / 10)
    for _ in range(3):  # they arrive after 1, 2 and 3 s
        fabric.send(0.0, 0, 1, SIZE, watch=True, reduce=True)
    for time, speed in ((2.5, rate), (6.5, 1.0)):
        fabric.advance(time)
        fabric.set_device_rate(time, 1, speed)
    for task, end in enumerate((11, 21, 31)):
        assert fabric.advance(np.inf) == [('done', task)]
        assert fabric.now == pytest.approx(end + delay)


def test_a_canceled_reduction_frees_its_device():
    fabric = Fabric(line([SIZE]), sharing='none', reduce=SIZE / 10)
    for _ in range(2):
        fabric.send(0.0, 0, 1, SIZE, reduce=True)
    fabric.advance(2.0)
    fabric.cancel(2.0, 0)
    fabric.advance(np.inf)
    assert fabric.now == pytest.approx(12.0)
