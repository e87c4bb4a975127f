"""D-PSGD under random loss, against a NumPy loop that drops each model independently.

Run this module to print both accuracies for the settings of `gossip/lost_messages`.
"""

from collections import Counter

import numpy as np
import pytest

from bosphorus.simulator.assembly.learning import load_and_partition
from tests.claims.harness import load, run

PEERS = 8
LR = 0.3
BATCH_SIZE = 32
SEEDS = range(1, 6)
REPETITIONS = 4  # of the loop per seed, to average over its own losses and batches


def scenario(loss, seed, *, resends=False):
    protocol = {'overlap': False} | ({} if resends else {'timeout': '20 ms'})
    return {
        'seed': seed,
        'stop': {'time': '2 s'},
        'evaluate': {'every': '1000 rounds'},
        'cluster': {
            'topology': {'star': {'workers': PEERS}},
            'link': {'bandwidth': '10 Mb/s', 'latency': '5 ms', 'message_loss': loss},
            'transport': 'ideal',
            **({} if resends else {'retransmit': {'attempts': 1}}),
        },
        'learning': {
            'data': 'digits',
            'partition': {'dirichlet': {'alpha': 0.3}},
            'model': 'linear',
            'optimizer': {'sgd': {'lr': LR}},
        },
        'training': {'gossip': {'overlay': 'ring', 'protocol': {'dpsgd': protocol}}},
    }


def with_bias(inputs):
    return np.c_[inputs.reshape(len(inputs), -1), np.ones(len(inputs))]


def plain_loop(data, shards, loss, rounds, rng):
    """Return the peers' mean test accuracy. A model crosses two links, and each may lose it."""
    inputs, targets = with_bias(data.train.inputs), np.eye(10)[data.train.targets]
    start = rng.uniform(-1, 1, (65, 10)) * np.sqrt(6 / (64 + 10))
    start[-1] = 0
    models = np.tile(start, (PEERS, 1, 1))
    batches = np.stack([rng.choice(shard, (rounds, BATCH_SIZE)) for shard in shards], axis=1)
    for batch in batches:
        scores = np.exp(inputs[batch] @ models)
        errors = scores / scores.sum(axis=2, keepdims=True) - targets[batch]
        sent = models - LR * inputs[batch].transpose(0, 2, 1) @ errors / BATCH_SIZE
        models = sent.copy()
        for side in (-1, 1):
            has_arrived = rng.random((PEERS, 1, 1)) < (1 - loss) ** 2
            models += has_arrived * (np.roll(sent, side, axis=0) - sent) / 3
    return np.mean((with_bias(data.test.inputs) @ models).argmax(axis=2) == data.test.targets)


def compare(loss, *, resends=False):
    """Return the mean rounds and accuracy, and the loop's accuracy after as many rounds."""
    means = Counter()
    for seed in SEEDS:
        settings = scenario(loss, seed, resends=resends)
        outcome = run(settings)
        rounds = outcome.summary['rounds']
        data, shards = load_and_partition(load(settings).scenario.learning, seed, PEERS)
        rng = np.random.default_rng(seed)
        final_loss = 0 if resends else loss
        loops = [plain_loop(data, shards, final_loss, rounds, rng) for _ in range(REPETITIONS)]
        means['rounds'] += rounds / len(SEEDS)
        means['accuracy'] += outcome.accuracy / len(SEEDS)
        means['loop'] += float(np.mean(loops)) / len(SEEDS)
    return means


@pytest.mark.slow
@pytest.mark.parametrize('loss', [0.1, 0.3])
def test_gossip_with_a_timeout_is_as_accurate_as_the_loop(loss):
    means = compare(loss)
    assert means['accuracy'] == pytest.approx(means['loop'], abs=0.03)
    assert 99 <= means['rounds'] <= 200  # a round takes between the latency and the timeout


if __name__ == '__main__':
    for loss in (0, 0.02, 0.1, 0.3):
        for resends in (True, False):
            print(loss, resends, dict(compare(loss, resends=resends)))  # noqa: T201
