"""Federated averaging's inner loop against a loop over clients of the same mathematics."""

import numpy as np
import pytest

from bosphorus.simulator.learning import Learning
from bosphorus.simulator.learning.data.shipped import digits
from bosphorus.simulator.learning.models.mlp import mlp
from bosphorus.simulator.learning.optimizers.descent import sgd
from bosphorus.simulator.learning.partitions import iid
from bosphorus.simulator.seeds import Seeds
from tests.benchmarks.timing import print_ratio
from tests.computed import next_request

CLIENTS, STEPS, BATCH, RATE, TURNS = 100, 10, 32, 0.1, 10

pytestmark = pytest.mark.usefixtures('one_thread')


def lone_client(slopes, parameters, images, labels, rng):
    """Return the parameters after a client's local steps, as one would write it by hand."""
    w1, b1, w2, b2 = (part.copy() for part in np.split(parameters, [2048, 2080, 2400]))
    w1, w2 = w1.reshape(64, 32), w2.reshape(32, 10)
    rows = np.arange(BATCH)
    for _ in range(STEPS):
        batch = rng.integers(len(labels), size=BATCH)
        dw1, db1, dw2, db2 = slopes((w1, b1, w2, b2), images[batch], labels[batch], rows)
        w1 -= RATE * dw1
        b1 -= RATE * db1
        w2 -= RATE * dw2
        b2 -= RATE * db2
    return np.concatenate([w1.ravel(), b1, w2.ravel(), b2])


def test_speed_of_ten_local_steps_of_100_clients(guard, slopes_by_hand, in_turns):
    learning = Learning.draw(
        digits, iid, lambda task: mlp(task, hidden=[32]), workers=CLIENTS, seeds=Seeds(0)
    )
    descent = sgd(lr=RATE)
    images = learning.data.train.inputs.reshape(-1, 64)
    held = [(images[s], learning.data.train.targets[s]) for s in learning.shards]
    rng = np.random.default_rng(0)

    def ours():
        walks = [
            next_request(learning, client, learning.initial, STEPS, descent)
            for client in range(CLIENTS)
        ]
        return np.mean([walk.value for walk in learning.pool.compute(walks)], axis=0)

    def loop():
        clients = [lone_client(slopes_by_hand, learning.initial, *mine, rng) for mine in held]
        return np.mean(clients, axis=0)

    assert np.abs(guard(ours) - loop()).mean() < 1e-2  # other batches, so only about the same
    seconds, loop_seconds = in_turns(ours, loop, turns=TURNS)
    print_ratio('local steps, speedup over the loop', loop_seconds / seconds, at_least=2)
