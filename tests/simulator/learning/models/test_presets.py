import sys

import numpy as np
import pytest

from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.diagnostics.notices import collect_warnings
from bosphorus.simulator.learning.models import Task
from bosphorus.simulator.learning.models.dense_blocks import mlp_blocks
from bosphorus.simulator.learning.models.kernels.layer_fusion import fuse_layers
from bosphorus.simulator.registry import MODELS

MNIST = Task((28, 28), 10)
PUBLISHED_SIZES = {
    'lenet': 44_426,
    'fedavg_mlp': 199_210,
    'fedavg_cnn': 1_663_370,
    'mnist_cnn': 1_199_882,
}


@pytest.mark.parametrize('name', PUBLISHED_SIZES)
def test_size_and_initialization_match_pytorch(name):
    model = MODELS[name](MNIST)
    assert model.dimension == PUBLISHED_SIZES[name]
    parameters = model.init(np.random.default_rng(0))
    for layer in (layer for layer in model.layers if layer.arrays):
        weights, bias = layer.arrays['weights'], layer.arrays['bias']
        bound = np.prod(weights.shape[:-1]) ** -0.5
        assert 0.95 * bound < np.abs(parameters[weights.place]).max() <= 1.0001 * bound
        assert 0 < np.abs(parameters[bias.place]).max() <= 1.0001 * bound


@pytest.mark.parametrize('name', ['lenet', 'fedavg_cnn'])
def test_convolutions_use_the_compiled_kernel(name):
    chain = MODELS[name](MNIST).chain
    pairs = zip(chain, fuse_layers(chain), strict=True)
    replaced = [layer.name for layer, fast in pairs if fast.forward is not layer.forward]
    assert replaced == ['convolution', 'relu', 'max_pool'] * 2


def test_the_mlp_uses_the_compiled_kernel():
    blocks = mlp_blocks(MODELS['fedavg_mlp'](MNIST).chain)
    assert [(block.inputs, block.units) for block in blocks] == [(784, 200), (200, 200), (200, 10)]


def test_lenet_pads_small_images_without_a_warning():
    with collect_warnings() as warnings:
        assert MODELS['lenet'](Task((8, 8), 10)).layers[1].outputs == (8, 8, 6)
    assert warnings == []


@pytest.mark.parametrize('name', ['lenet', 'fedavg_cnn', 'mnist_cnn'])
def test_tabular_data_is_rejected_by_name(name):
    with pytest.raises(DataError, match=f'{name}: Expected images'):
        MODELS[name](Task((13,), 3))


def test_mnist_cnn_rejects_images_that_its_layers_would_exhaust():
    with pytest.raises(DataError, match='mnist_cnn: Expected images of at least 6x6'):
        MODELS['mnist_cnn'](Task((5, 5), 3))


@pytest.mark.torch
def test_mnist_cnn_has_the_gradient_of_the_published_network():
    import torch
    from torch.nn import functional

    rng = np.random.default_rng(0)
    model = MODELS['mnist_cnn'](Task((10, 10), 10))
    start = model.init(rng)
    images = rng.standard_normal((1, 4, 10, 10), np.float32)
    labels = rng.integers(10, size=(1, 4))
    noise = rng.random((1, 4, 64 + 128), np.float32)

    flat = torch.tensor(start, requires_grad=True)
    first, second, hidden, last = (
        [flat[place].view(shape) for place, shape in layer.arrays.values()]
        for layer in model.layers
        if layer.arrays
    )
    draws = torch.tensor(noise[0])
    maps = torch.tensor(images[0, :, None])
    maps = functional.conv2d(maps, first[0].permute(3, 2, 0, 1), first[1]).relu()
    maps = functional.conv2d(maps, second[0].permute(3, 2, 0, 1), second[1])
    maps = functional.max_pool2d(maps, 2) * (draws[:, :64, None, None] >= 0.25) / 0.75
    units = (maps.permute(0, 2, 3, 1).flatten(1) @ hidden[0] + hidden[1]).relu()
    logits = (units * (draws[:, 64:] >= 0.5) / 0.5) @ last[0] + last[1]
    functional.cross_entropy(logits, torch.tensor(labels[0])).backward()

    gradients = model.losses_and_gradients(start[None], images, labels, noise).gradients
    np.testing.assert_allclose(gradients[0], flat.grad, atol=1e-6)


def test_a_resnet_without_pytorch_names_the_command_that_installs_it(monkeypatch):
    monkeypatch.setitem(sys.modules, 'torch', None)
    monkeypatch.delitem(
        sys.modules, 'bosphorus.simulator.learning.torch_backend.networks.resnet', raising=False
    )
    with pytest.raises(DataError, match='`pip install torch`'):
        MODELS['resnet20'](MNIST)
