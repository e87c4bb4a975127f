"""TCP connections in the fabric, against closed forms and a plain weighted progressive filling."""

from dataclasses import replace

import networkx as nx
import numpy as np
import pytest

from bosphorus.simulator.cluster.engine.fabric import Fabric
from bosphorus.simulator.cluster.engine.tcp_summary import tcp_limits
from bosphorus.simulator.cluster.networking.network import Network
from bosphorus.simulator.cluster.networking.tcp import TcpModel, TcpSettings

SHARING = ['fair', 'fifo', 'none']
SEGMENT = 1448
PAYLOAD = 1448 / 1500
FAST = 1e13  # bytes per second


def fabric_of(graph, bandwidth, latency, *, sharing='fair', loss=0.0, seed=0, **tcp):
    network = Network.of(graph, hosts=len(graph), bandwidth=bandwidth, latency=latency)
    model = TcpModel.of(network, TcpSettings(**tcp), loss)
    return Fabric(replace(network, tcp=model), sharing=sharing, seed=seed, max_resend=2.0)


def pair(bandwidth=FAST, **options):
    """Two hosts with a round trip of 100 ms."""
    return fabric_of(nx.path_graph(2), bandwidth, 0.05, **options)


def finish(fabric):
    times = {}
    while woken := fabric.advance(np.inf):
        times |= {event.id: fabric.now for event in woken if event.kind == 'done'}
    return times


def seconds(fabric, *sizes, pause=0.0):
    start = fabric.now + pause
    for size in sizes:
        fabric.send(start, 0, 1, size, watch=True)
    return max(finish(fabric).values()) - start


def main_limit(fabric):
    limits = tcp_limits(fabric)
    return max(limits, key=limits.get)


@pytest.mark.parametrize('sharing', SHARING)
@pytest.mark.parametrize('streams', [1, 8])
def test_a_stream_carries_one_window_per_round_trip(sharing, streams):
    fabric = pair(sharing=sharing, window=1e6, streams=streams)
    assert seconds(fabric, 1e11) == pytest.approx(1e11 / (streams * 1e6) * 0.1, rel=1e-3)
    assert main_limit(fabric) == 'window'


@pytest.mark.parametrize('sharing', SHARING)
def test_headers_take_their_share_of_the_link(sharing):
    fabric = pair(1e5, sharing=sharing)
    assert seconds(fabric, 1e7) == pytest.approx(0.05 + 100 / PAYLOAD)
    assert main_limit(fabric) == 'link'


@pytest.mark.parametrize('sharing', SHARING)
def test_slow_start_doubles_the_window_from_ten_segments(sharing):
    assert seconds(pair(sharing=sharing), 10 * SEGMENT) == pytest.approx(0.05)
    fabric = pair(sharing=sharing)
    size = (10 + 20 + 40 + 80) * SEGMENT + 1
    assert seconds(fabric, size) == pytest.approx(0.05 + 4 * 0.1, rel=1e-4)
    assert main_limit(fabric) == 'slow_start'


@pytest.mark.parametrize(
    ('options', 'restarts'),
    [({}, True), ({'restart_after_idle': False}, False), ({'congestion': 'bbr'}, False)],
)
def test_only_cubic_restarts_after_idle_time(options, restarts):
    fabric = pair(**options)
    cold = seconds(fabric, 1e6)
    again = seconds(fabric, 1e6, pause=10.0)
    assert again == pytest.approx(cold) if restarts else again < cold / 3


@pytest.mark.parametrize('sharing', SHARING)
@pytest.mark.parametrize(
    ('congestion', 'size'),
    [('bbr', 7200), ('bbr', 7600), ('cubic', 7200), ('cubic', 7600), ('cubic', 2e6)],
)
def test_a_message_within_the_open_window_leaves_at_the_link_rate(sharing, congestion, size):
    fabric = pair(1e9, sharing=sharing, congestion=congestion)
    times = [seconds(fabric, size, pause=0.1) for _ in range(4)]
    assert times[-1] == pytest.approx(0.05 + size / 1e9 / PAYLOAD)


@pytest.mark.parametrize('sharing', SHARING)
@pytest.mark.parametrize('congestion', ['cubic', 'bbr'])
def test_data_beyond_the_window_waits_for_an_acknowledgment(sharing, congestion):
    fabric = pair(sharing=sharing, congestion=congestion, window=1e6)
    seconds(fabric, 1e7)
    assert seconds(fabric, 1.1e6, pause=0.1) == pytest.approx(0.1 + 0.05, rel=1e-3)


@pytest.mark.parametrize('sharing', SHARING)
def test_a_message_holds_the_window_until_it_is_acknowledged(sharing):
    fabric = pair(sharing=sharing, window=1e6)
    seconds(fabric, 1e7)
    seconds(fabric, 100.0, pause=0.1)  # its acknowledgment must not free the next message's window
    assert seconds(fabric, 0.999e6, pause=0.01) == pytest.approx(0.05, rel=1e-3)
    assert seconds(fabric, 1e6) == pytest.approx(0.05 + 0.05, rel=1e-3)


def test_packet_loss_follows_the_formula_of_mathis_under_cubic_but_not_under_bbr():
    fabric = pair(1.25e7, loss=0.01)
    mathis = SEGMENT / 0.1 * np.sqrt(1.5 / 0.01)
    assert seconds(fabric, 1e9) == pytest.approx(1e9 / mathis, rel=0.01)
    assert main_limit(fabric) == 'loss'
    assert seconds(pair(1.25e7, loss=0.01, congestion='bbr'), 1e9) < 1.1 * 1e9 / 1.25e7


def test_sampled_losses_depend_on_the_seed_and_mean_losses_do_not():
    def times(**options):
        return [seconds(pair(loss=1e-3, seed=seed, **options), 1e7) for seed in (1, 1, 2, 3)]

    assert len(set(times())) == 1
    assert len(set(times(sample_losses=True))) == 3


@pytest.mark.parametrize('sharing', SHARING)
def test_concurrent_messages_share_their_connection(sharing):
    whole = seconds(pair(sharing=sharing), 1e8)
    assert seconds(pair(sharing=sharing), *[1e6] * 100) == pytest.approx(whole, rel=0.01)


@pytest.mark.parametrize('sharing', SHARING)
def test_a_stream_of_small_messages_cannot_exceed_the_window(sharing):
    fabric = pair(sharing=sharing, window=1e6)
    for k in range(1000):  # ten windows per round trip
        while fabric.advance(k * 0.01):
            pass
        fabric.send(k * 0.01, 0, 1, 1e6, watch=True)
    assert max(finish(fabric).values()) == pytest.approx(100.0, rel=0.01)


@pytest.mark.parametrize('sharing', SHARING)
def test_software_overhead_is_added_per_message_and_per_byte(sharing):
    fabric = pair(sharing=sharing, overhead=0.3, overhead_per_byte=1e-4)
    assert seconds(fabric, 1000.0) == pytest.approx(0.05 + 0.3 + 0.1)


def test_a_faster_link_lifts_the_cap_of_a_running_flow():
    fabric = pair(1e5)
    fabric.send(0.0, 0, 1, 1e7, watch=True)
    fabric.advance(50.05)
    fabric.set_bandwidth(50.05, 0, 1e6)
    assert finish(fabric)[0] == pytest.approx(50.05 + (1e7 / PAYLOAD - 50e5) / 1e6)


@pytest.mark.parametrize('sharing', SHARING)
def test_short_outages_cost_what_they_cost_linux(sharing):
    """Linux delivers 50 MB at 20 Mb/s in 24 s if the link is down for 200 ms in every 5 s."""
    fabric = fabric_of(nx.path_graph(3), 2.5e6, 0.01, sharing=sharing)
    fabric.send(0.0, 0, 2, 5e7, watch=True)
    for end in (5.0, 10.0, 15.0, 20.0):
        assert not fabric.advance(end - 0.2)
        fabric.fail(end - 0.2, 2)
        fabric.advance(end)
        fabric.restore(2, end)
    assert finish(fabric)[0] == pytest.approx(24.0, rel=0.08)
    assert fabric.totals['bytes'] == pytest.approx(5e7)


def weighted_max_min(paths, weights, caps, capacity):
    """Raise all rates in proportion to their weights until each meets its cap or a full link."""
    rates, rising = np.zeros(len(paths)), set(range(len(paths)))
    uses = np.array([[link in path for path in paths] for link in range(len(capacity))], float)
    while rising:
        speed = weights * np.isin(np.arange(len(paths)), list(rising))
        with np.errstate(divide='ignore', invalid='ignore'):
            steps = np.r_[(capacity - uses @ rates) / (uses @ speed), (caps - rates) / speed]
        rates += speed * steps[np.isfinite(steps)].min()
        is_full = uses @ rates >= capacity * (1 - 1e-9)
        rising = {
            k for k in rising if rates[k] < caps[k] * (1 - 1e-9) and not is_full[paths[k]].any()
        }
    return rates


@pytest.mark.parametrize('seed', range(8))
@pytest.mark.parametrize('congestion', ['cubic', 'bbr'])
def test_rates_are_weighted_max_min_fair_up_to_the_window(seed, congestion):
    rng = np.random.default_rng(seed)
    graph = nx.random_labeled_tree(9, seed=seed)
    bandwidth, latency = 10 ** rng.uniform(6, 7.5, 8), rng.uniform(0.002, 0.05, 8)
    fabric = fabric_of(graph, bandwidth, latency, window=2e5, congestion=congestion)
    pairs = sorted({tuple(rng.choice(9, 2, replace=False).tolist()) for _ in range(25)})
    for source, target in [*pairs, *pairs[:5]]:
        fabric.send(0.0, source, target, 1e14)
    fabric.advance(1.0)
    routes = [fabric.route(*ends) for ends in pairs]
    rtt = 2 * fabric.table.routes['latency'][routes]
    expected = weighted_max_min(
        [fabric.table.links_of(route) for route in routes],
        1 / rtt if congestion == 'cubic' else np.ones(len(rtt)),
        2e5 / rtt,
        fabric.network.bandwidth * PAYLOAD,
    )
    flows = fabric.flows()
    assert np.bincount(flows['route'], flows['rate'])[routes] == pytest.approx(expected, rel=1e-3)
