"""A round of the bucketing paper's experiment, against its 20 honest gradients in plain PyTorch.

Five more workers run ALIE against the median, and the run saves its default snapshots. Each case
has its own process, whose peak memory includes the peer's.
"""

from concurrent.futures import ProcessPoolExecutor
from multiprocessing import get_context
from pathlib import Path
from statistics import mean, median
from time import perf_counter, process_time
from typing import NamedTuple

import pytest
from threadpoolctl import threadpool_limits

from bosphorus import run
from bosphorus.simulator.host import threads
from bosphorus.simulator.learning.gradients import threads as gradient_threads
from bosphorus.simulator.resume.interval import DEFAULT_SECONDS
from bosphorus.simulator.resume.snapshots import Snapshots
from tests.benchmarks.synthetic import images
from tests.benchmarks.timing import check_ratio, cpu_seconds, print_ratio

HONEST = 20
BATCH_SIZE = 32
MNIST_SAMPLES = 60_000
WARM_UP = 4  # rounds until the run holds all the vectors that it keeps


class Measurement(NamedTuple):
    """CPU seconds of a round and of the peer, wall seconds of a snapshot, and bytes of memory."""

    round: float
    peer: float
    snapshot: float
    memory: float


def network(task):
    from torch import nn

    return nn.Sequential(
        *(nn.Conv2d(1, 32, 3), nn.ReLU(), nn.Conv2d(32, 64, 3), nn.MaxPool2d(2)),
        *(nn.Dropout2d(0.25), nn.Flatten(), nn.Linear(9216, 128), nn.ReLU()),
        *(nn.Dropout(0.5), nn.Linear(128, 10)),
    )


def plain_gradients():
    """Return a function that computes the honest gradients of one round."""
    import torch

    torch.set_num_threads(1)
    module = network(None)
    inputs = torch.randn(HONEST, BATCH_SIZE, 1, 28, 28)
    labels = torch.randint(10, (HONEST, BATCH_SIZE))

    @torch.random.fork_rng()  # the run watches the global generator
    def compute():
        for batch, targets in zip(inputs, labels, strict=True):
            module.zero_grad()
            torch.nn.functional.cross_entropy(module(batch), targets).backward()

    return compute


def measure(model, data, folder, rounds=20):
    """Run the experiment, with the peer after each round and a snapshot after every fourth."""
    scenario = {
        'stop': {'rounds': rounds + 1},
        'evaluate': {'every': '100000 rounds'},
        'cluster': {'topology': {'star': {'workers': HONEST, 'servers': 1}}},
        'learning': {
            'data': data,
            'model': network if model == 'module' else model,
            'batch_size': BATCH_SIZE,
            'optimizer': {'sgd': {'lr': 0.01}},
        },
        'training': {'parameter_server': {'aggregation': 'median'}},
        'adversary': {'workers': {'count': 5, 'added': True, 'attack': 'alie'}},
    }
    peer = plain_gradients()
    round_done = Snapshots.round_done
    starts, ends, peers, saves = [], [], [], []

    def between_rounds(snapshots, fraction):
        ends.append(process_time())
        if len(ends) % WARM_UP == 0:
            snapshots._due = 0
            began = perf_counter()
            round_done(snapshots, fraction)
            saves.append(perf_counter() - began)
            assert snapshots._head.bookmark.steps
        if WARM_UP <= len(ends) < rounds:
            peers.append(cpu_seconds(peer))
            starts.append(process_time())

    with threadpool_limits(1), pytest.MonkeyPatch.context() as patch:
        patch.setattr(gradient_threads, '_threads', lambda: None)
        patch.setattr(threads, 'thread_pool', lambda: None)
        patch.setattr(Snapshots, 'round_done', between_rounds)
        run(scenario, out=folder, progress=False)
    seconds = [end - start for start, end in zip(starts, ends[WARM_UP:], strict=False)]
    # `ru_maxrss` would include the memory of the parent process.
    kilobytes = Path('/proc/self/status').read_text().partition('VmHWM:')[2].split()[0]
    return Measurement(median(seconds), median(peers), mean(saves[1:]), 1024 * int(kilobytes))


@pytest.mark.skipif(not Path('/proc/self/status').exists(), reason='It reads peak memory on Linux')
@pytest.mark.parametrize(('model', 'target'), [('mnist_cnn', 0.85), ('module', 1.25)])
def test_a_round_costs_its_honest_gradients(model, target, torch, tmp_path):
    data = images(tmp_path, samples=MNIST_SAMPLES).scenario
    with ProcessPoolExecutor(1, get_context('spawn')) as pool:
        measured = pool.submit(measure, model, data, tmp_path / 'runs').result()
    snapshots = measured.snapshot / DEFAULT_SECONDS
    ratio = measured.round * (1 + snapshots) / measured.peer
    print(
        f'\n{model}: round {measured.round:.2f} s, plain gradients {measured.peer:.2f} s, '
        f'memory {measured.memory / 1e9:.2f} GB'
    )
    print_ratio('time added by snapshots, as a fraction', snapshots, at_most=0.05)
    check_ratio('a round, relative to the plain gradients', ratio, at_most=target)
    assert measured.memory <= 1.5e9
