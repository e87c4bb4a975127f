"""A module accumulates gradients as in a plain PyTorch loop."""

from functools import partial

import numpy as np
import pytest

import bosphorus
from bosphorus.simulator.learning.samples.batches import Batches
from bosphorus.simulator.seeds import Seeds

torch = pytest.importorskip('torch', reason='for `make test-torch`')

from tests.simulator.learning.torch_backend.test_plain_loop import (  # noqa: E402 - it needs torch
    assert_trained_like,
)

pytestmark = [pytest.mark.torch, pytest.mark.slow]
nn = torch.nn


@pytest.mark.parametrize('local_steps', [1, 2])
def test_batch_norm_applies_to_each_pass_and_clipping_to_their_mean(tmp_path, local_steps):
    torch.manual_seed(0)
    data = torch.utils.data.TensorDataset(torch.randn(30, 4), torch.arange(30) % 3)
    module = nn.Sequential(nn.Linear(4, 8), nn.BatchNorm1d(8), nn.Tanh(), nn.Linear(8, 3))
    make_optimizer = partial(torch.optim.SGD, lr=0.3, momentum=0.9)
    scenario = {
        'seed': 0,
        'stop': {'rounds': 4 // local_steps},
        'cluster': {'topology': {'star': {'workers': 1}}},
        'learning': {
            'model': module,
            'data': ([data], data),
            'optimizer': make_optimizer,
            'batch_size': 4,
            'gradient_accumulation_steps': 3,
            'regularization': {'max_grad_norm': 0.6},
        },
        'training': {'all_reduce': {'local_steps': local_steps}},
    }
    results = bosphorus.run(scenario, out=tmp_path, progress=False)

    optimizer = make_optimizer(module.parameters())
    batches = Batches(np.arange(30), 4, Seeds(0).stream('batches', worker=0))
    for _ in range(4):
        optimizer.zero_grad()
        for rows in batches.take(3):
            inputs, targets = data[rows]
            (nn.functional.cross_entropy(module(inputs), targets) / 3).backward()
        nn.utils.clip_grad_norm_(module.parameters(), 0.6)
        optimizer.step()
    assert_trained_like(results, module)
