"""An outage costs its length plus at most the cap on the retransmission timeout."""

import networkx as nx
import numpy as np
import pytest

from bosphorus.simulator.assembly.experiment import build_cluster
from bosphorus.simulator.assembly.setup import build_setup
from bosphorus.simulator.cluster.engine.fabric import Fabric
from bosphorus.simulator.cluster.failures.outages import Outage, act
from bosphorus.simulator.cluster.networking.network import Network
from bosphorus.simulator.cluster.transport import Transport
from bosphorus.simulator.keys.schema import Scenario
from bosphorus.simulator.recording import Recorder
from bosphorus.simulator.recording.options import NOTHING
from bosphorus.simulator.seeds import Seeds
from tests.simulator.training.conftest import run

FIRST_TIMEOUT = 0.2 + 4 * 50e-6  # Linux's minimum, and the round trip of a default star


def line(**options):
    network = Network.of(nx.path_graph(3), hosts=3, bandwidth=100.0, latency=0.5)
    return Fabric(network, resend=1.0, max_resend=4.0, attempts=6, **options)


def outcomes(fabric):
    events = []
    while woken := fabric.advance(np.inf):
        events += [(event.kind, fabric.now) for event in woken]
    return events


def test_the_timeout_doubles_up_to_the_cap():
    rows = []
    fabric = line(on_messages=rows.append)
    fabric.set_loss(0, 1.0)
    fabric.send(0.0, 0, 1, 0.0, watch=True)
    assert outcomes(fabric) == [('lost', 15.5)]
    fabric.flush()
    assert np.concatenate(rows)['sent'].tolist() == [0, 1, 3, 7, 11, 15]


@pytest.mark.parametrize('sharing', ['fair', 'fifo', 'none'])
def test_a_message_waits_for_every_link_of_its_route_and_uses_no_attempts(sharing):
    fabric = line(sharing=sharing)
    fabric.fail(0.0, 0)
    fabric.fail(0.0, 2)
    fabric.send(0.0, 0, 2, 100.0, watch=True)
    assert fabric.advance(500.0) == []
    fabric.restore(0, 500.0)
    assert fabric.next == np.inf
    fabric.restore(2, 1000.0)
    assert outcomes(fabric) == [('done', 1003.0 + 2.0)]  # probes at 7, 11, ..., 1003
    assert fabric.totals['lost'] == 3


def test_a_waiting_message_is_dropped_once_its_route_is_down_for_good():
    fabric = line()
    fabric.fail(0.0, 0)
    fabric.send(0.0, 0, 1, 100.0, watch=True)
    fabric.advance(100.0)
    fabric.never_restore(100.0, [0])
    assert outcomes(fabric) == [('lost', 103.0 + 5 * 4.0)]  # all six attempts are left
    assert fabric.active == 0


def ring_with(fault, **cluster):
    return Scenario.model_validate(
        {
            'name': 'outage',
            'cluster': {'topology': {'star': {'workers': 4}}, 'faults': [fault], **cluster},
            'training': {'collective': {'algorithm': 'ring', 'bytes': '1 MB'}},
        }
    )


@pytest.mark.parametrize('seconds', [900, 30 * 86_400])
@pytest.mark.parametrize(
    ('fault', 'where'), [('device_down', {'devices': 3}), ('link_down', {'links': '3-4'})]
)
def test_an_outage_costs_its_length_plus_a_bounded_delay(tmp_path, fault, where, seconds):
    summary = run(ring_with({fault: {**where, 'at': '0 s', 'until': f'{seconds} s'}}), tmp_path)
    assert summary['status'] == 'finished'
    assert seconds < summary['simulated_seconds'] < seconds + 2.1


def test_a_cap_that_is_never_reached_gives_plain_doubling(tmp_path):
    fault = {'device_down': {'devices': 3, 'at': '0 s', 'until': '900 s'}}
    summary = run(ring_with(fault, retransmit={'max_timeout': '1e9 s'}), tmp_path)
    assert summary['simulated_seconds'] == pytest.approx(0.2 * (2**13 - 1), abs=0.1)


def test_a_permanent_outage_drops_a_message_after_all_attempts(tmp_path):
    scenario = ring_with({'link_down': {'links': '3-4', 'at': '0 s'}})
    with Recorder(tmp_path, NOTHING) as recorder:
        cluster = build_cluster(build_setup(scenario, Seeds(0)), recorder)
        dropped = []
        cluster.clock.on_loss = lambda _: dropped.append(cluster.clock.now)
        Transport(cluster).send(0, 3, 100.0)
        cluster.clock.run(100.0)
    assert dropped == [pytest.approx(0.2 + 0.4 + 0.8 + 1.6 + 11 * 2.0)]
    assert cluster.fabric.totals['lost'] == 16


def outage(fault, seconds):
    target = {'links': '3-4'} if fault == 'link_down' else {'devices': 3}
    return {fault: {**target, 'at': '0 s', 'until': f'{seconds} s'}}


@pytest.mark.parametrize('fault', ['link_down', 'device_down'])
@pytest.mark.parametrize(
    ('seconds', 'cap', 'resumed'),
    [(30, None, FIRST_TIMEOUT * 255), (900, None, FIRST_TIMEOUT * 1023 + 6 * 120), (30, '2 s', 31)],
)
def test_tcp_backs_off_as_linux_does_unless_a_cap_is_set(tmp_path, fault, seconds, cap, resumed):
    scenario = ring_with(outage(fault, seconds), transport='tcp', retransmit={'max_timeout': cap})
    assert run(scenario, tmp_path)['simulated_seconds'] == pytest.approx(resumed, abs=0.1)


def test_the_first_timeout_of_tcp_includes_the_round_trip(tmp_path):
    scenario = ring_with(outage('link_down', 23), transport='tcp', link={'latency': '37.5 ms'})
    with Recorder(tmp_path, NOTHING) as recorder:
        cluster = build_cluster(build_setup(scenario, Seeds(0)), recorder)
        arrivals = []
        message = Transport(cluster).send(0, 3, 100.0)
        message.callbacks += (lambda _: arrivals.append(cluster.clock.now),)
        cluster.clock.run(100.0)
    assert arrivals == pytest.approx([(0.2 + 0.15) * 127 + 0.075], abs=0.01)


def test_a_route_without_tcp_keeps_the_short_cap(tmp_path):
    topology = {'gpu_nodes': {'workers': 4}}
    scenario = ring_with(outage('device_down', 30), topology=topology, transport='tcp')
    assert run(scenario, tmp_path)['simulated_seconds'] == pytest.approx(31, abs=0.1)


@pytest.mark.parametrize(('cap', 'expected'), [(None, [32, 152]), ('60 s', [52, 152])])
def test_a_restarted_device_has_new_connections_that_then_back_off(tmp_path, cap, expected):
    later = {'link_down': {'links': '3-4', 'at': '100 s', 'until': '131 s'}}
    scenario = ring_with(later, transport='tcp', retransmit={'max_timeout': cap})
    with Recorder(tmp_path, NOTHING) as recorder:
        cluster = build_cluster(build_setup(scenario, Seeds(0)), recorder)
        crash = Outage(cluster, 3, crashes=True)
        act(cluster, [(0.5, 31.0)], crash.begin, crash.end)
        clock = cluster.clock
        arrivals = []
        for start in (1, 101):
            clock.run(start)
            message = Transport(cluster).send(0, 3, 100.0)
            message.callbacks += (lambda _: arrivals.append(clock.now),)
        clock.run(200.0)
    assert arrivals == pytest.approx(expected, abs=0.1)


def test_another_job_keeps_the_short_cap_under_tcp(tmp_path):
    with Recorder(tmp_path, NOTHING) as recorder:
        scenario = ring_with(outage('link_down', 30), transport='tcp')
        cluster = build_cluster(build_setup(scenario, Seeds(0)), recorder)
        [route] = cluster.fabric.add_foreign_routes(np.array([0]), np.array([3]))
        cluster.meter.add_foreign_layer()
        arrivals = []
        flow = cluster.clock.foreign_flow(route, 100.0)
        flow.callbacks.append(lambda _: arrivals.append(cluster.clock.now))
        cluster.clock.run(200.0)
    assert arrivals == pytest.approx([31], abs=0.1)


@pytest.mark.parametrize('fault', ['link_down', 'device_down'])
@pytest.mark.parametrize(
    ('transport', 'seconds', 'is_closed'),
    [('tcp', 799, False), ('tcp', 900, True), ('tcp', 3600, True), ('ideal', 3600, False)],
)
def test_a_run_warns_if_linux_would_close_a_connection(
    tmp_path, fault, transport, seconds, is_closed
):
    """Linux retransmits for the last time after 804.6 s, and gives up 120 s later."""
    summary = run(ring_with(outage(fault, seconds), transport=transport), tmp_path)
    assert ('long_outage' in summary.get('warning_kinds', ())) == is_closed


@pytest.mark.parametrize(('crashes', 'silence'), [(False, 1999), (True, 0)])
def test_an_unfinished_outage_counts_unless_it_is_a_crash(tmp_path, crashes, silence):
    scenario = ring_with(outage('link_down', 0.1), transport='tcp')
    with Recorder(tmp_path, NOTHING) as recorder:
        cluster = build_cluster(build_setup(scenario, Seeds(0)), recorder)
        failure = Outage(cluster, 3, crashes=crashes)
        act(cluster, [(0.5, 3000.0)], failure.begin, failure.end)
        cluster.clock.run(1)
        Transport(cluster).send(0, 3, 100.0)
        cluster.clock.run(2000.0)
    assert cluster.fabric.longest_silence(2000.0) == pytest.approx(silence, abs=0.1)
