"""The float32 gradients of a twin against PyTorch's loop, on random chains of layers.

The gradient jumps where the input of a ReLU is 0, or where two inputs of a max pooling are equal.
Near such a kink, rounding decides the side, so two right results can differ by a sample's whole
contribution. Everywhere else they must agree. `BOSPHORUS_TEST_CHAINS=1000` tries more chains.
"""

import os
import random

import numpy as np
import pytest

from bosphorus.simulator.learning.task import Task
from bosphorus.simulator.learning.torch_backend.model import build_plugin_model
from bosphorus.simulator.learning.torch_backend.preparation.inputs import TrainingData, training_on

torch = pytest.importorskip('torch', reason='for `make test-torch`')
pytestmark = [pytest.mark.torch, pytest.mark.usefixtures('on_cpu')]
nn = torch.nn

CHAINS = int(os.environ.get('BOSPHORUS_TEST_CHAINS', '64'))
CLASSES = 5
TOLERANCE = 1e-5  # relative to the gradient's largest entry
KINK_DISTANCE = 1e-6  # a few roundings of an activation near 1
NORMALIZATION_GAIN = 100
"""Batch normalization divides rounding errors by a standard deviation, which can be near 0.01."""


def random_chain(rng):
    """Return a module and the shape of its samples."""
    inputs = rng.choice([(20,), (150,), (12, 12), (11, 14, 3), (3, 12, 13)])
    image = {(12, 12): (1, 12, 12), (11, 14, 3): (3, 11, 14)}.get(inputs, inputs)
    module = nn.Sequential()

    def output_shape():
        return module.eval()(torch.zeros(1, *image)).shape[1:]

    def add_some(*layers):
        activation = rng.choice([nn.ReLU, nn.ReLU, nn.LeakyReLU, nn.Tanh, nn.Sigmoid])()
        candidates = [activation, nn.Dropout(0.25), *layers]
        module.extend(rng.sample(candidates, rng.randint(1, len(candidates))))

    while len(image) == 3 and output_shape()[1] >= 6 and len(module) < 8:
        maps = rng.choice([1, 5, 16, 20])
        window = rng.choice([(3, 1, 0), (3, 1, 1), (5, 1, 2), (1, 1, 0), (2, 2, 0), (3, 1, 'same')])
        module.append(nn.Conv2d(output_shape()[0], maps, *window))
        pooling = rng.choice([nn.MaxPool2d, nn.AvgPool2d])(rng.choice([2, 2, 3]))
        add_some(nn.BatchNorm2d(maps), nn.Dropout2d(0.2), pooling)
    module.append(nn.Flatten())
    if rng.random() < 0.3:
        add_some()
    for units in rng.choices([7, 40, 70], k=rng.randint(0, 2)):
        module.append(nn.Linear(*output_shape(), units))
        add_some(nn.BatchNorm1d(units))
    return module.append(nn.Linear(*output_shape(), CLASSES)).train(), inputs


def distance_to_kink(layer, inputs):
    """Return the smallest distance above 0. At exactly 0, as after dropout, nothing is rounded."""
    if isinstance(layer, nn.MaxPool2d):
        size = layer.kernel_size
        windows = inputs.unfold(2, size, size).unfold(3, size, size).flatten(-2)
        inputs = windows.topk(2).values.diff()
    elif not isinstance(layer, nn.ReLU | nn.LeakyReLU):
        return np.inf
    return inputs.abs().masked_fill(inputs == 0, np.inf).min().item()


@pytest.mark.parametrize('seed', range(CHAINS))
def test_gradients_differ_only_by_rounding_away_from_kinks(seed):
    module, inputs = random_chain(random.Random(seed))
    model = build_plugin_model(lambda: module, Task(inputs, CLASSES))
    assert model.engines.proofs.twin, model.engines.proofs.twin_reason
    with training_on(TrainingData(backend='torch')):
        reference = build_plugin_model(lambda: module, Task(inputs, CLASSES))
    assert reference.engines.proofs.twin is None

    rng, distances = np.random.default_rng(seed), []
    parameters = model.init(rng)[None]
    gain = NORMALIZATION_GAIN if model.statistics.size else 1
    errors = []
    # The standard deviation of very few values can be smaller still.
    for size in (8, 19, 32) if model.statistics.size else (1, 3, 19, 32):
        samples = rng.standard_normal((1, size, *inputs), np.float32)
        batch = samples, rng.integers(CLASSES, size=(1, size)), rng.random((1, size, 1), np.float32)
        result = model.losses_and_gradients(parameters, *batch)
        distances.clear()
        with nn.modules.module.register_module_forward_pre_hook(
            lambda layer, arguments: distances.append(distance_to_kink(layer, *arguments))
        ):
            expected = reference.losses_and_gradients(parameters, *batch)
        np.testing.assert_allclose(result.losses, expected.losses, rtol=1e-5)
        np.testing.assert_allclose(result.statistics, expected.statistics, rtol=1e-4, atol=1e-5)
        errors.append(
            abs(result.gradients - expected.gradients).max() / abs(expected.gradients).max()
        )
        assert errors[-1] < gain * TOLERANCE or min(distances) < gain * KINK_DISTANCE
    assert np.median(errors) < gain * TOLERANCE  # a kink excuses only a rare batch
