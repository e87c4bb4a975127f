"""The evaluation of a CNN against the forward pass of its training, in CPU time per sample."""

import numpy as np
import pytest

from bosphorus.simulator.learning import Task
from bosphorus.simulator.learning.models.cnn import cnn
from bosphorus.simulator.learning.models.kernels.layer_fusion import fuse_layers
from bosphorus.simulator.learning.models.layer import Context, sequence
from bosphorus.simulator.learning.models.presets import fedavg_cnn, lenet
from tests.benchmarks.synthetic import CIFAR, MNIST
from tests.benchmarks.timing import LoopTimer, print_ratio, time_in_turns

BATCH_SIZE = 32
PEERS = 2
"""Models that are evaluated in one call, as the peers of a gossip run are."""

ROWS = {  # model, image shape, test samples
    'lenet': (lenet, MNIST, 2048),
    'fedavg_cnn': (fedavg_cnn, MNIST, 512),
    'cifar_batch_norm': (
        lambda task: cnn(task, channels=[32, 64, 64], hidden=[64], batch_norm=True),
        CIFAR,
        512,
    ),
}


@pytest.mark.parametrize('name', ROWS, ids='evaluate_{}'.format)
def test_evaluation_against_the_forward_pass_of_training(guard, name):
    """The evaluation also computes the loss and the accuracy."""
    build, shape, samples = ROWS[name]
    model, rng = build(Task(shape, 10)), np.random.default_rng(0)
    images, labels = rng.random((samples, *shape), np.float32), rng.integers(10, size=samples)
    parameters = np.stack([model.init(rng) for _ in range(PEERS)])
    body = sequence(fuse_layers(model.chain))
    weights, statistics = (
        [array.draw(rng, array.shape)[None].astype(np.float32) for array in arrays]
        for arrays in (body.weights, body.statistics)
    )

    def evaluate(_):
        assert np.isfinite(model.evaluate(parameters, images, labels).loss).all()

    def forward(_):
        for batch in images.reshape(-1, 1, BATCH_SIZE, *shape):
            body.forward(weights, batch, Context(True, statistics=statistics))

    guard(lambda: evaluate(None))
    ours, training = time_in_turns(
        LoopTimer(evaluate, PEERS * samples), LoopTimer(forward, samples)
    )
    label = f"{name}, {1e6 * ours:.3g} us per sample, speedup over training's forward pass"
    print_ratio(label, training / ours, at_least=0.8 if body.statistics else 1.0)
