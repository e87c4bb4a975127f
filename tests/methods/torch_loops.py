"""A small classification problem, and runs on it that a plain PyTorch loop is compared with.

A loop takes only random choices from Bosphorus: initial weights, batches, noise and cohorts. It
computes in float64, and counts its own bytes and FLOPs.
"""

import json
import warnings
from collections import defaultdict
from copy import deepcopy
from itertools import pairwise

import numpy as np
import pytest
from numpy.testing import assert_allclose, assert_equal

import bosphorus
from bosphorus.plugin import algorithm
from tests.methods.folder import plugin_of

torch = pytest.importorskip('torch')
nn = torch.nn
cross_entropy = nn.functional.cross_entropy

SIZES = (16, 20, 24, 28, 32)  # samples per worker
WORKERS = range(len(SIZES))
SERVER = len(SIZES)
INPUTS = 6
CLASSES = 4
BATCH = 4
ROUNDS = 5
STEPS = 3
COHORT = {'clients_per_round': 3, 'local_steps': STEPS}
SGD = {'lr': 0.1, 'momentum': 0.5, 'weight_decay': 0.01}

SPEEDS = (1.0e6, 0.73e6, 0.41e6, 1.37e6, 0.19e6, 2.0e6)  # FLOP/s, the server's last
BANDWIDTH = 1e6  # bytes per second on a worker's link; the server's link is unlimited
LATENCY = 1e-4  # seconds per link
FLOAT = 4  # bytes
NUMBER = 8  # bytes

ATTACKER = 1
IPM_EPSILON = 0.5
TOLERANCE = 2e-5  # relative; Bosphorus computes in float32

IDEAL = {'transport': 'ideal'}
marks = [pytest.mark.torch, pytest.mark.slow]
with_attacks = pytest.mark.parametrize('attack', ['none', 'ipm', 'label_flip'])


def _make_data():
    """Return non-IID data, in which each worker lacks one class, and an IID test set."""
    rng = np.random.default_rng(0)
    centers = rng.standard_normal((CLASSES, INPUTS))
    site = np.repeat(WORKERS, SIZES)
    labels = (site + np.arange(len(site)) % (CLASSES - 1)) % CLASSES
    test_labels = np.arange(40) % CLASSES

    def sample(labels):
        return (centers[labels] + rng.standard_normal((len(labels), INPUTS))).astype('f4')

    return {
        'site': site,
        'inputs': sample(labels),
        'targets': labels,
        'test_inputs': sample(test_labels),
        'test_targets': test_labels,
        'test_site': np.arange(40) // CLASSES % len(WORKERS),
    }


DATA = _make_data()
TEST_SET = torch.tensor(DATA['test_inputs']).double(), torch.tensor(DATA['test_targets'])


def mlp(*sizes):
    """Return linear layers of these sizes, with ReLUs between them."""
    layers = [layer for pair in pairwise(sizes) for layer in (nn.Linear(*pair), nn.ReLU())]
    return nn.Sequential(*layers[:-1])


def small_mlp(task):
    """An MLP for the methods that have no model of their own."""
    return mlp(INPUTS, 6, CLASSES)  # its 70 weights make equal chunks in a ring of 5


def loaded(net, weights):
    """Return a float64 copy of *net* with the given flat weights."""
    net = deepcopy(net).double()
    nn.utils.vector_to_parameters(weights.clone(), net.parameters())
    return net


def flat(net):
    return nn.utils.parameters_to_vector(net.parameters()).detach()


def statistics(net):
    """Return the running means and variances."""
    return torch.cat([buffer for buffer in net.buffers() if buffer.is_floating_point()])


def load_statistics(net, values):
    """Set the running means and variances, and return *net*."""
    buffers = [buffer for buffer in net.buffers() if buffer.is_floating_point()]
    nn.utils.vector_to_parameters(values.clone(), buffers)
    return net


def forward_flops(net):
    """Return the FLOPs of the matrix products for one sample. A gradient takes three times that."""
    return sum(2 * layer.weight.numel() for layer in net.modules() if isinstance(layer, nn.Linear))


def transfer_seconds(size):
    return size / BANDWIDTH + 2 * LATENCY


def loss_on(net, batch):
    inputs, labels = batch
    return cross_entropy(net(inputs), labels)


def descend(optimizer, loss):
    optimizer.zero_grad()
    loss.backward()
    optimizer.step()


def mean(vectors, weights=None):
    """Average a dictionary of vectors by sender. *weights* is indexed by sender too."""
    weights = weights or dict.fromkeys(vectors, 1)
    total = sum(weights[sender] for sender in vectors)
    return sum(weights[sender] / total * vector for sender, vector in vectors.items())


_choices = {}  # of the current probe, by node


def _record_choices(node):
    _choices[node.id] = {
        'starts': [node.initialize(number).value for number in range(3)],
        'samples': node.local_samples() if node.num_samples else [],
        'batches': [node.next_batch().indices for _ in range(100 if node.num_samples else 0)],
        'streams': {name: deepcopy(node.rng(name)) for name in ('lots', 'noise', 'receivers')},
    }
    yield node.sleep(1)


@algorithm(worker=_record_choices)
def probe(node):
    """Record the random choices that any algorithm gets with this scenario and seed."""
    yield from _record_choices(node)
    node.finish()


class Run:
    """One run of a method, and the bytes and seconds that its loop has counted so far."""

    def __init__(
        self,
        folder,
        name,
        options,
        model,
        attack='none',
        *,
        servers=1,
        vectors=None,
        cluster=(),
        **learning,
    ):
        np.savez(folder / 'data.npz', **DATA)
        self.attack = attack
        self.bytes = 0
        self.seconds = 0.0
        self._busy = defaultdict(float)  # seconds per worker since the last all-reduce
        learning = {
            'data': {'npz': {'path': str(folder / 'data.npz')}},
            'partition': {'column': {'name': 'site', 'in_order': True}},
            'model': model,
            'batch_size': BATCH,
            'optimizer': {'sgd': SGD},
            **learning,
        }
        self.scenario = {'name': 'loop', 'stop': {'rounds': 1}, 'learning': learning}
        self.scenario |= {'cluster': _cluster(servers=1), 'training': probe}
        self._run(folder / 'probe', name)
        self.starts = [torch.tensor(start).double() for start in _choices[0]['starts']]
        self.start = self.starts[0]
        self.samples = {node: choices['samples'] for node, choices in _choices.items()}
        self.sizes = {node: len(samples) for node, samples in self.samples.items()}
        self.streams = {node: choices['streams'] for node, choices in _choices.items()}
        self._batches = {node: iter(choices['batches']) for node, choices in _choices.items()}

        self.scenario |= {
            'stop': {'rounds': ROUNDS},
            'cluster': _cluster(servers) | dict(cluster),
            'training': {name: options},
        }
        if attack == 'ipm' and not servers:  # in a sum, the attack would act on the ring's chunks
            self.scenario['training'] = {name: options | {'aggregation': 'median'}}
        if attack != 'none':
            attack_options = {'epsilon': IPM_EPSILON} if attack == 'ipm' else {}
            attackers = {'nodes': [ATTACKER], 'attack': {attack: attack_options}}
            if vectors and attack == 'ipm':
                attackers['vectors'] = vectors
            self.scenario['adversary'] = {'workers': attackers}
        self.results = self._run(folder / 'run', name)
        [summary] = (folder / 'run').rglob('summary.json')
        self.folder = summary.parent
        self.summary = json.loads(summary.read_text())

    def _run(self, folder, name):
        with warnings.catch_warnings():
            warnings.simplefilter('ignore', bosphorus.BosphorusWarning)  # the summary has them
            return bosphorus.run(
                self.scenario, out=folder, plugins=[plugin_of(name)], progress=False
            )

    @property
    def honest(self):
        return [worker for worker in WORKERS if self.attack == 'none' or worker != ATTACKER]

    def cohorts(self):
        """Return the clients of each round."""
        tasks = self.results.table('messages').query(f'source == {SERVER}')
        return [sorted(set(tasks[tasks.step == 1 + t].target)) for t in range(ROUNDS)]

    def data(self, node, indices=None):
        """Return some or all of a node's samples, with flipped labels if it poisons them."""
        indices = self.samples[node] if indices is None else indices
        labels = torch.tensor(DATA['targets'][indices])
        if self.attack == 'label_flip' and node == ATTACKER:
            labels = CLASSES - 1 - labels
        return torch.tensor(DATA['inputs'][indices]).double(), labels

    def next_batch(self, node):
        return self.data(node, next(self._batches[node]))

    def train(self, client, net, loss=loss_on):
        """Take a task's local steps on *net* with a new optimizer, and return the new weights."""
        optimizer = torch.optim.SGD(net.parameters(), **SGD)
        for _ in range(STEPS):
            descend(optimizer, loss(net, self.next_batch(client)))
        return flat(net)

    def attacked(self, vectors):
        """Return a dictionary of vectors by sender, as the attacker leaves it."""
        if self.attack != 'ipm' or ATTACKER not in vectors:
            return vectors
        honest = {sender: vector for sender, vector in vectors.items() if sender != ATTACKER}
        return vectors | {ATTACKER: -IPM_EPSILON * mean(honest)}

    def average_by_key(self, updates):
        """Attack and average each key of the clients' dictionaries, and count the time."""
        by_key = defaultdict(dict)
        for client, update in updates.items():
            for key, vector in update.items():
                by_key[key][client] = vector
        return {key: self.average(vectors) for key, vectors in by_key.items()}

    def average(self, vectors, weights=None):
        """Attack and average the clients' vectors, and count the server's time."""
        flops_per_entry = 2 if weights else 1
        self.seconds += flops_per_entry * sum(map(len, vectors.values())) / SPEEDS[SERVER]
        return mean(self.attacked(vectors), weights)

    def count_tasks(self, costs):
        """Count parallel tasks, given each client's bytes down, FLOPs and bytes up."""
        self.bytes += sum(down + up for down, _, up in costs.values())
        self.seconds += max(
            transfer_seconds(down) + flops / SPEEDS[client] + transfer_seconds(up)
            for client, (down, flops, up) in costs.items()
        )

    def count_flops(self, worker, flops):
        self._busy[worker] += flops / SPEEDS[worker]

    def all_reduce(self, vectors):
        """Wait for the slowest worker, and reduce one vector per worker on a ring.

        A mean takes 2 (n - 1) steps with one chunk each. Under IPM the rule is the median, for
        which the workers gather whole vectors in n - 1 steps, and each sorts them.
        """
        rows = torch.stack([*self.attacked(dict(enumerate(vectors))).values()])
        n, d = rows.shape
        is_median = self.attack == 'ipm'
        steps, size = (n - 1, FLOAT * d) if is_median else (2 * (n - 1), FLOAT * d / n)
        self.bytes += steps * n * size
        self.seconds += max(self._busy.values(), default=0) + steps * transfer_seconds(size)
        self._busy.clear()
        if not is_median:
            return rows.mean(0)
        for worker in WORKERS:
            self.count_flops(worker, n * d * np.log2(n))
        return rows.median(0).values

    def assert_weights(self, expected):
        with np.load(self.folder / 'model.npz') as arrays:
            found = torch.tensor(arrays['parameters']).double()
        error = (found - expected).norm() / expected.norm()
        assert error < TOLERANCE, f'The model is at a relative distance of {error:.1e}.'
        assert (self.start - expected).norm() > 1000 * TOLERANCE * expected.norm()

    def assert_statistics(self, expected):
        with np.load(self.folder / 'model.npz') as arrays:
            assert_allclose(arrays['statistics'], expected, rtol=TOLERANCE, atol=TOLERANCE)

    def assert_test_loss(self, net):
        assert_allclose(self.summary['test_loss'], loss_on(net, TEST_SET).item(), rtol=TOLERANCE)

    def assert_personal_loss(self, nets):
        """Assert the mean loss of the honest clients' models, each on its own test samples."""
        losses = [
            loss_on(net, [part[DATA['test_site'] == client] for part in TEST_SET]).item()
            for client, net in zip(self.honest, nets, strict=True)
        ]
        assert_allclose(self.summary['test_loss'], np.mean(losses), rtol=TOLERANCE)

    def assert_costs(self, time_tolerance=1e-6):
        assert_equal(self.summary['bytes'], self.bytes)
        seconds = self.seconds + max(self._busy.values(), default=0)
        assert_allclose(self.summary['simulated_seconds'], seconds, rtol=time_tolerance)


def _cluster(servers):
    hosts = len(SIZES) + servers
    return {
        'topology': {'star': {'workers': len(SIZES), 'servers': servers}},
        'link': {'bandwidth': f'{BANDWIDTH} B/s', 'latency': f'{LATENCY} s'},
        'transport': 'ideal',
        'overrides': {
            'devices': {host: {'speed': f'{SPEEDS[host]} flop/s'} for host in range(hosts)},
            'links': {f'{SERVER}-{hosts}': {'bandwidth': '1000 TB/s'}} if servers else {},
        },
    }
