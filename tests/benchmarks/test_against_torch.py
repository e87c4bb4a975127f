"""Gradients against torch's, on one thread of the CPU: vmap of grad, and `backend: torch`."""

from functools import partial

import numpy as np
import pytest

from bosphorus.simulator.learning.models import Task
from bosphorus.simulator.learning.models.cnn import cnn
from bosphorus.simulator.learning.models.mlp import mlp
from bosphorus.simulator.learning.models.transformer import transformer
from bosphorus.simulator.learning.torch_backend.networks.network import by_torch
from tests.benchmarks.timing import print_ratio

torch = pytest.importorskip('torch')
nn = torch.nn

WORKERS, BATCH, TURNS = 128, 32, 15
NEXT = Task((32,), 64, tokens=64, steps=32, causal=True)

PEERS = {
    'mlp 64-64-10': (
        partial(mlp, hidden=[64]),
        lambda: nn.Sequential(nn.Flatten(), nn.Linear(64, 64), nn.ReLU(), nn.Linear(64, 10)),
    ),
    'cnn 8 and 16 maps': (
        cnn,
        lambda: nn.Sequential(
            nn.Unflatten(1, (1, 8)),
            nn.Conv2d(1, 8, 3, padding=1),
            nn.ReLU(),
            nn.MaxPool2d(2),
            nn.Conv2d(8, 16, 3, padding=1),
            nn.ReLU(),
            nn.MaxPool2d(2),
            nn.Flatten(),
            nn.Linear(64, 10),
        ),
    ),
}


@pytest.fixture(autouse=True)
def one_thread_of_torch(one_thread):
    threads = torch.get_num_threads()
    torch.set_num_threads(1)
    yield
    torch.set_num_threads(threads)


@pytest.mark.parametrize('name', PEERS)
def test_against_vmap_of_grad(guard, in_turns, name):
    build, theirs = PEERS[name]
    rng, model, module = np.random.default_rng(0), build(Task((8, 8), 10)), theirs()
    parameters = np.stack([model.init(rng) for _ in range(WORKERS)])
    images = rng.random((WORKERS, BATCH, 8, 8), dtype=np.float32)
    labels = rng.integers(0, 10, (WORKERS, BATCH))
    stacked = {
        name: each.detach().expand(WORKERS, *each.shape).contiguous()
        for name, each in module.named_parameters()
    }
    assert sum(tensor[0].numel() for tensor in stacked.values()) == model.dimension
    tensors = torch.from_numpy(images), torch.from_numpy(labels)

    def loss(weights, some, wanted):
        outputs = torch.func.functional_call(module, weights, (some,))
        return nn.functional.cross_entropy(outputs, wanted)

    gradients = torch.func.vmap(torch.func.grad_and_value(loss))
    ours = partial(model.losses_and_gradients, parameters, images, labels)
    guard(ours)
    seconds, peer_seconds = in_turns(ours, lambda: gradients(stacked, *tensors), turns=TURNS)
    print_ratio(f'{name}, speedup over vmap of grad', peer_seconds / seconds, at_least=1)


@pytest.mark.parametrize(
    ('workers', 'options'),
    [(8, {}), (1, {'hidden_size': 128, 'num_heads': 4, 'num_layers': 5, 'ffn_size': 512})],
    ids=['small', 'large'],
)
def test_a_transformer_against_the_torch_backend(guard, in_turns, workers, options):
    rng, model = np.random.default_rng(0), transformer(NEXT, norm='before', **options)
    tokens = rng.integers(0, 64, (workers, 8, 33))
    given = np.stack([model.init(rng)] * workers), tokens[..., :-1], tokens[..., 1:]
    ours = partial(model.losses_and_gradients, *given)
    guard(ours)
    theirs = partial(by_torch(model).losses_and_gradients, *given)
    seconds, peer_seconds = in_turns(ours, theirs, turns=TURNS)
    label = f'{model.dimension:,} parameters, speedup over backend: torch'
    print_ratio(label, peer_seconds / seconds, at_least=1)
