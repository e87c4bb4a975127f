"""GuanYu on a simulated network, attacks and all traces on, against a loop of its mathematics."""

from itertools import count

import numpy as np
import pytest

from bosphorus.simulator.cluster.cluster import Cluster, Devices, LinkSettings
from bosphorus.simulator.cluster.networking.network import Network
from bosphorus.simulator.learning import Learning
from bosphorus.simulator.learning.data.shipped import digits
from bosphorus.simulator.learning.models.mlp import mlp
from bosphorus.simulator.learning.optimizers.descent import sgd
from bosphorus.simulator.learning.partitions import iid
from bosphorus.simulator.recording import Recorder
from bosphorus.simulator.registry import ATTACKS, KINDS, TOPOLOGIES
from bosphorus.simulator.seeds import Seeds
from bosphorus.simulator.training import Every, Experiment, Scoreboard, Stop
from bosphorus.simulator.training.basics.adversary import Adversary, Attackers
from tests.benchmarks.timing import print_ratio
from tests.computed import next_gradient

WORKERS, SERVERS, F_WORKERS, F_SERVERS, ROUNDS, RATE = 18, 6, 5, 1, 40, 0.2

pytestmark = pytest.mark.usefixtures('one_thread')


def model(task):
    return mlp(task, hidden=[64])


def simulated(folder):
    """Return the accuracy of GuanYu beside the most Byzantine nodes, everything included."""
    seeds = Seeds(0)
    graph = TOPOLOGIES['star'](workers=WORKERS, servers=SERVERS)
    hosts = WORKERS + SERVERS
    ones, jitter = np.ones(hosts), np.random.default_rng(1).exponential(1e-3, 65536)
    network = Network.of(graph, hosts=hosts, bandwidth=1.25e8, latency=5e-5)
    recorder = Recorder(folder)
    devices = Devices(1e10 * ones, np.inf * ones, np.inf * ones)
    cluster = Cluster(
        graph, network, devices, recorder, link_settings=LinkSettings(jitter=jitter), seeds=seeds
    )
    learning = Learning.draw(digits, iid, model, workers=WORKERS, seeds=seeds)
    scoreboard = Scoreboard(cluster, Stop(rounds=ROUNDS), Every(20, 'rounds'), learning=learning)
    flip = (ATTACKS.read('sign_flip'),)
    byzantine = [
        Attackers('workers', tuple(range(F_WORKERS)), flip),
        Attackers('servers', tuple(range(WORKERS, WORKERS + F_SERVERS)), flip),
    ]
    experiment = Experiment(
        scoreboard,
        optimizer=sgd(lr=RATE),
        adversary=Adversary(byzantine, seeds),
    )
    KINDS.read({'guanyu': {'aggregation': {'multi_krum': {'f': F_WORKERS}}}})(experiment)
    experiment.finish()
    recorder.close()
    return scoreboard.summary()['test_accuracy']


def by_hand():
    """Return the accuracy of the same mathematics, as one would write it in an hour."""
    rng = np.random.default_rng(0)
    learning = Learning.draw(digits, iid, model, workers=WORKERS, seeds=Seeds(0))
    models = [learning.initial] * SERVERS
    for _ in range(ROUNDS):
        told = [-each if k < F_SERVERS else each for k, each in enumerate(models)]
        gradients = []
        for worker in range(WORKERS):
            quorum = rng.permutation(SERVERS)[: SERVERS - F_SERVERS]
            middle = np.median([told[k] for k in quorum], axis=0).astype(np.float32)
            gradients.append(next_gradient(learning, worker, middle))
        sent = [-each if k < F_WORKERS else each for k, each in enumerate(gradients)]
        moved = []
        for own in models:
            quorum = rng.permutation(WORKERS)[: WORKERS - F_WORKERS]
            moved.append(own - RATE * multi_krum(np.stack([sent[k] for k in quorum]), F_WORKERS))
        told = [-each if k < F_SERVERS else each for k, each in enumerate(moved)]
        models = []
        for server in range(SERVERS):
            others = [k for k in rng.permutation(SERVERS) if k != server]
            quorum = [moved[server], *(told[k] for k in others[: SERVERS - F_SERVERS - 1])]
            models.append(np.median(quorum, axis=0).astype(np.float32))
    return float(learning.evaluate(models[-1]).accuracy)


def multi_krum(vectors, f):
    """Return the mean of the n - f - 2 best scored, by all pairs of differences."""
    n = len(vectors)
    distances = np.square(vectors[:, None] - vectors[None]).sum(axis=2)
    scores = np.sort(distances, axis=1)[:, 1 : n - f - 1].sum(axis=1)
    return vectors[np.argsort(scores)[: n - f - 2]].mean(axis=0)


def test_guanyu_against_a_plain_loop(guard, in_turns, tmp_path):
    folders = count()
    ours = lambda: simulated(tmp_path / str(next(folders)))
    assert guard(ours) == pytest.approx(by_hand(), abs=0.1)
    seconds, loop_seconds = in_turns(ours, by_hand, turns=4)
    print_ratio('GuanYu, speedup over the loop', loop_seconds / seconds, at_least=1)
