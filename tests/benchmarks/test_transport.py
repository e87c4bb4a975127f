"""One message from a simpy process to another device, against the same written in plain simpy."""

import numpy as np
import simpy

from bosphorus.simulator.cluster.cluster import Cluster, Devices
from bosphorus.simulator.cluster.networking.network import Network
from bosphorus.simulator.cluster.transport import Transport
from bosphorus.simulator.recording import Recorder
from bosphorus.simulator.recording.options import NOTHING
from bosphorus.simulator.registry import TOPOLOGIES
from tests.benchmarks.timing import print_ratio

MESSAGES = 20_000


def plain_simpy():
    """Two links as Resources, three timeouts and a Store: what one would write by hand."""
    env = simpy.Environment()
    up, down, box = simpy.Resource(env), simpy.Resource(env), simpy.Store(env)

    def carry(message):
        with up.request() as turn:
            yield turn
            yield env.timeout(1e-6)
        yield env.timeout(1e-5)
        with down.request() as turn:
            yield turn
            yield env.timeout(1e-6)
        yield box.put(message)

    def sender():
        for k in range(MESSAGES):
            yield env.process(carry(k))

    def receiver():
        for _ in range(MESSAGES):
            yield box.get()

    env.process(sender())
    env.run(env.process(receiver()))


def ours(folder):
    graph = TOPOLOGIES['star'](workers=2)
    ones = np.ones(2)
    network = Network.of(graph, hosts=2, bandwidth=1e9, latency=1e-5)
    recorder = Recorder(folder, NOTHING)
    cluster = Cluster(graph, network, Devices(ones, np.inf * ones, np.inf * ones), recorder)
    transport = Transport(cluster)

    class Box:
        def put(self, envelope):
            envelope.payload.succeed()

    def sender():
        box = Box()
        for _ in range(MESSAGES):
            arrived = simpy.Event(cluster.clock)
            transport.send(0, 1, 1000.0, arrived, kind='ping', box=box)
            yield arrived

    cluster.clock.run(cluster.clock.process(sender()))


def test_speed_of_a_message_between_processes(guard, in_turns, tmp_path):
    guard(lambda: ours(tmp_path))
    seconds, peer_seconds = in_turns(lambda: ours(tmp_path), plain_simpy, turns=3)
    label = f'{MESSAGES / seconds:,.0f} messages/s, speedup over plain SimPy'
    print_ratio(label, peer_seconds / seconds, at_least=1.5)
