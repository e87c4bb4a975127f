"""A hundred clients of federated averaging, all included, against a loop over clients by hand."""

import sys
import tracemalloc
from itertools import count

import numpy as np
import pytest

from bosphorus.simulator.cluster.cluster import Cluster, Devices
from bosphorus.simulator.cluster.devices.stragglers import lognormal
from bosphorus.simulator.cluster.networking.network import Network
from bosphorus.simulator.learning import Learning
from bosphorus.simulator.learning.data.shipped import digits
from bosphorus.simulator.learning.models.mlp import mlp
from bosphorus.simulator.learning.optimizers.descent import sgd
from bosphorus.simulator.learning.partitions import iid
from bosphorus.simulator.recording import Recorder
from bosphorus.simulator.registry import KINDS, TOPOLOGIES
from bosphorus.simulator.seeds import Seeds
from bosphorus.simulator.training import Every, Experiment, Scoreboard, Stop
from tests.benchmarks.timing import print_ratio

CLIENTS, STEPS, BATCH, RATE, ROUNDS, HIDDEN = 100, 10, 32, 0.1, 50, 32
COPIES = 6  # maximum number of model copies per worker

pytestmark = pytest.mark.usefixtures('one_thread')


def world(folder, workers, hidden, rounds):
    seeds, hosts = Seeds(1), workers + 1
    graph = TOPOLOGIES['star'](workers=workers, servers=1)
    network = Network.of(graph, hosts=hosts, bandwidth=1.25e9, latency=5e-5)
    ones, recorder = np.ones(hosts), Recorder(folder)
    straggler = lognormal(seeds, hosts, sigma=0.5)
    devices = Devices(1e9 * ones, np.inf * ones, np.inf * ones)
    cluster = Cluster(graph, network, devices, recorder, straggler=straggler, seeds=seeds)
    learning = Learning.draw(
        digits,
        iid,
        lambda task: mlp(task, hidden=[hidden]),
        workers=workers,
        seeds=seeds,
        batch=BATCH,
    )
    every = Every(10, 'rounds')
    board = Scoreboard(cluster, Stop(rounds=rounds), every, learning=learning)
    rate = sgd(lr=RATE)
    return Experiment(board, optimizer=rate)


def train(folder, rounds):
    experiment = world(folder, CLIENTS, HIDDEN, rounds)
    KINDS.read({'parameter_server': {'local_steps': STEPS}})(experiment)
    experiment.finish()
    experiment.recorder.close()


def loop(slopes, rounds):
    """Do the same mathematics, client by client, with nothing around it."""
    seeds = Seeds(1)
    learning = Learning.draw(
        digits, iid, lambda task: mlp(task, hidden=[HIDDEN]), workers=CLIENTS, seeds=seeds
    )
    images, targets = learning.data.train.inputs.reshape(-1, 64), learning.data.train.targets
    held, rng = [(images[s], targets[s]) for s in learning.shards], np.random.default_rng(0)
    model = learning.initial
    for _ in range(rounds):
        model = np.mean([client(slopes, model, *mine, rng) for mine in held], axis=0)


def client(slopes, parameters, images, labels, rng):
    w1, b1, w2, b2 = (part.copy() for part in np.split(parameters, [2048, 2080, 2400]))
    w1, w2 = w1.reshape(64, HIDDEN), w2.reshape(HIDDEN, 10)
    rows = np.arange(BATCH)
    for _ in range(STEPS):
        batch = rng.integers(len(labels), size=BATCH)
        dw1, db1, dw2, db2 = slopes((w1, b1, w2, b2), images[batch], labels[batch], rows)
        w1 -= RATE * dw1
        b1 -= RATE * db1
        w2 -= RATE * dw2
        b2 -= RATE * db2
    return np.concatenate([w1.ravel(), b1, w2.ravel(), b2])


def test_speed_of_fedavg_with_a_hundred_clients(guard, in_turns, tmp_path, slopes_by_hand):
    folders = count()
    ours = lambda rounds=ROUNDS: train(tmp_path / str(next(folders)), rounds)
    guard(ours, rounds=2)
    seconds, loop_seconds = in_turns(ours, lambda: loop(slopes_by_hand, ROUNDS), turns=3)
    label = f'{CLIENTS * STEPS * ROUNDS / seconds:,.0f} client steps/s, speedup over the loop'
    print_ratio(label, loop_seconds / seconds, at_least=2)


@pytest.mark.parametrize(
    ('kind', 'options'),
    [
        ('parameter_server', {}),
        ('parameter_server', {'local_steps': 2}),
        ('parameter_server', {'sync': 'asp'}),
        ('all_reduce', {}),
        ('gossip', {'protocol': 'dpsgd'}),
    ],
)
@pytest.mark.usefixtures('no_timed_flush')
def test_memory_grows_with_workers_times_parameters(tmp_path, kind, options):
    """Target: under 6 copies of the model a worker, traces and all."""
    peaks, sizes = [], []
    for workers in (16, 48):
        experiment = world(tmp_path / str(workers), workers, 1500, 2)
        tracemalloc.start()
        KINDS.read({kind: options})(experiment)
        peaks.append(tracemalloc.get_traced_memory()[1])
        tracemalloc.stop()
        sizes.append(workers * experiment.parameters * 4)
    copies = (peaks[1] - peaks[0]) / (sizes[1] - sizes[0])
    sys.stdout.write(f'\n{kind} {options}: {copies:.2f} copies a worker (target 6)\n')
    assert copies < COPIES
