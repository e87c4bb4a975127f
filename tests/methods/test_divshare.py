"""DivShare against a loop with its own model of a star with max-min fair links."""

from collections import Counter, defaultdict, deque

import numpy as np
import pytest
from numpy.testing import assert_allclose

from tests.methods import torch_loops as loops
from tests.methods.torch_loops import BATCH, CLASSES, FLOAT, INPUTS, NUMBER, SPEEDS, WORKERS, nn

pytestmark = loops.marks
DEGREE = 2
STEPS = 2
BANDWIDTHS = (1013, 1117, 5003, 5101, 20011)  # bytes per second, too few for the first peers
SLOWDOWN = 20  # so that a round takes several latencies


def normalized(task):
    """A model with running statistics."""
    return nn.Sequential(nn.Linear(INPUTS, 6), nn.BatchNorm1d(6), nn.Linear(6, CLASSES))


def fair_rates(pairs):
    """Return the max-min fair rate of each pair of a sender and a receiver."""
    links = {pair: [('up', pair[0]), ('down', pair[1])] for pair in pairs}
    spare = {link: BANDWIDTHS[link[1]] for route in links.values() for link in route}
    rates = {}
    while links:
        users = Counter(link for route in links.values() for link in route)
        rate, bottleneck = min((spare[link] / count, link) for link, count in users.items())
        for pair in [pair for pair, route in links.items() if bottleneck in route]:
            rates[pair] = rate
            for link in links.pop(pair):
                spare[link] -= rate
    return rates


class Star:
    """Transmits the messages of each pair in order. They arrive two latencies after they left."""

    def __init__(self, latency):
        self.latency = latency
        self.now = 0.0
        self.queues = defaultdict(deque)  # of [unsent bytes, content]
        self.inboxes = defaultdict(deque)
        self.arrivals = []
        self.discarded = 0

    def advance(self, time):
        while rates := fair_rates([pair for pair, queue in self.queues.items() if queue]):
            seconds, first = min((self.queues[pair][0][0] / rates[pair], pair) for pair in rates)
            for pair, rate in rates.items():
                self.queues[pair][0][0] -= rate * min(seconds, time - self.now)
            if self.now + seconds > time:
                break
            self.now += seconds
            arrival = self.now + 2 * self.latency
            self.inboxes[first[1]].append((arrival, first[0], self.queues[first].popleft()[1]))
            self.arrivals.append((*first, arrival))
        self.now = time

    def discard(self, peer):
        for receiver in WORKERS:
            self.discarded += len(self.queues.pop((peer, receiver), ()))

    def arrived(self, peer):
        inbox = self.inboxes[peer]
        while inbox and inbox[0][0] <= self.now:
            yield inbox.popleft()[1:]


def peer_loop(run, star, peer, net, fragments):
    """Yield the FLOPs of each computation of a peer."""
    rng = run.streams[peer]['receivers']
    owners = np.random.default_rng(run.results.runs[0].seed).permutation(len(run.start)) % fragments
    optimizer = loops.torch.optim.SGD(net.parameters(), **loops.SGD)
    others = [other for other in WORKERS if other != peer]
    for _ in range(loops.ROUNDS):
        for _ in range(STEPS):
            loops.descend(optimizer, loops.loss_on(net, run.next_batch(peer)))
        yield 3 * STEPS * BATCH * loops.forward_flops(net)
        has_statistics = bool([*net.buffers()])
        state = [loops.flat(net), *([loops.statistics(net)] if has_statistics else [])]
        star.discard(peer)
        pairs = [(k, other) for k in range(fragments) for other in rng.permutation(others)[:DEGREE]]
        for k, other in rng.permutation(pairs):
            size = FLOAT * (sum(owners == k) + sum(map(len, state[1:]))) + NUMBER
            star.queues[peer, other].append([size, (k, state)])
        newest = {(sender, k): theirs for sender, (k, theirs) in star.arrived(peer)}
        weights = state[0].clone()
        for k in range(fragments):
            states = [state] + [theirs for (_, index), theirs in newest.items() if index == k]
            if len(states) > 1:
                means = [sum(values) / len(states) for values in zip(*states, strict=True)]
                weights[owners == k] = means[0][owners == k]
                if has_statistics:
                    loops.load_statistics(net, means[1])
                yield 2 * len(states) * sum(owners == k)
        nn.utils.vector_to_parameters(weights, net.parameters())


@pytest.mark.parametrize(
    ('latency', 'fragments', 'model'),
    [(0, 4, loops.small_mlp), (0.05, 4, loops.small_mlp), (0.05, 1, normalized)],
)
def test_divshare_matches_its_loop(tmp_path, latency, fragments, model):
    speeds = [speed / SLOWDOWN for speed in SPEEDS]
    overrides = {
        'devices': {peer: {'speed': f'{speeds[peer]} flop/s'} for peer in WORKERS},
        'links': {f'{peer}-5': {'bandwidth': f'{BANDWIDTHS[peer]} B/s'} for peer in WORKERS},
    }
    cluster = {'link': {'latency': f'{latency} s'}, 'sharing_spread': 0, 'overrides': overrides}
    options = {'fragments': fragments, 'degree': DEGREE, 'local_steps': STEPS}
    run = loops.Run(tmp_path, 'divshare', options, model, servers=0, cluster=cluster | loops.IDEAL)

    star = Star(latency)
    nets = [loops.loaded(model(None), run.start) for _ in WORKERS]
    programs = [peer_loop(run, star, peer, nets[peer], fragments) for peer in WORKERS]
    resumes_at = dict.fromkeys(WORKERS, 0.0)
    while resumes_at:
        peer = min(resumes_at, key=resumes_at.get)
        star.advance(resumes_at.pop(peer))
        if flops := next(programs[peer], 0):
            resumes_at[peer] = star.now + flops / speeds[peer]

    delivered = run.results.table('messages').query(f'0 <= delivered_ns <= {star.now * 1e9}')
    arrivals = zip(delivered.source, delivered.target, delivered.delivered_ns / 1e9, strict=True)
    expected = sorted(arrival for arrival in star.arrivals if arrival[2] <= star.now)
    assert min(star.discarded, len(expected)) > 3 * fragments
    assert_allclose(sorted(arrivals), expected, rtol=0, atol=1e-7)
    assert run.summary['simulated_seconds'] == pytest.approx(star.now)
    run.assert_weights(sum(map(loops.flat, nets)) / len(nets))
    if model is normalized:
        run.assert_statistics(sum(map(loops.statistics, nets)) / len(nets))
