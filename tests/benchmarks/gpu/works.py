"""Eight ordinary experiments of the field, on random data."""

from dataclasses import dataclass, replace
from functools import partial

import numpy as np
import torch
from torch import nn

from bosphorus.simulator.learning.torch_backend.networks.resnet import build_resnet

LR = 0.01
MOMENTUM = 0.9
VOCABULARY = 8192
TEST_SAMPLES = 8


class Cnn(nn.Module):
    """Four convolutions with batch normalization, and 1.3 million parameters."""

    def __init__(self):
        super().__init__()
        layers = []
        for inputs, outputs in (3, 64), (64, 64), (64, 128), (128, 128):
            layers += nn.Conv2d(inputs, outputs, 3, padding=1), nn.ReLU(), nn.BatchNorm2d(outputs)
            if inputs == outputs:
                layers.append(nn.MaxPool2d(2))
        self.features = nn.Sequential(*layers)
        self.head = nn.Sequential(nn.Linear(8192, 128), nn.ReLU(), nn.Linear(128, 10))

    def forward(self, images):
        return self.head(self.features(images).flatten(1))


class SmallCnn(nn.Module):
    """Two convolutions, and 1.6 million parameters."""

    def __init__(self):
        super().__init__()
        self.first, self.second = nn.Conv2d(3, 32, 3), nn.Conv2d(32, 64, 3)
        self.hidden, self.last = nn.Linear(64 * 14 * 14, 128), nn.Linear(128, 10)

    def forward(self, images):
        features = nn.functional.max_pool2d(self.second(self.first(images).relu()).relu(), 2)
        return self.last(self.hidden(features.flatten(1)).relu())


class Block(nn.Module):
    def __init__(self, width, heads):
        super().__init__()
        self.heads = heads
        self.project = nn.Sequential(nn.LayerNorm(width), nn.Linear(width, 3 * width))
        self.merge = nn.Linear(width, width)
        self.mlp = nn.Sequential(
            nn.LayerNorm(width), nn.Linear(width, 4 * width), nn.GELU(), nn.Linear(4 * width, width)
        )

    def forward(self, hidden):
        parts = self.project(hidden).unflatten(-1, (3, self.heads, -1)).permute(2, 0, 3, 1, 4)
        attended = nn.functional.scaled_dot_product_attention(*parts, is_causal=True)
        hidden = hidden + self.merge(attended.transpose(1, 2).flatten(2))
        return hidden + self.mlp(hidden)


class Gpt(nn.Module):
    """By default, six blocks of width 384, and 17 million parameters."""

    def __init__(self, width=384, depth=6):
        super().__init__()
        self.tokens = nn.Embedding(VOCABULARY, width)
        self.positions = nn.Parameter(torch.zeros(256, width))
        self.blocks = nn.Sequential(*(Block(width, heads=6) for _ in range(depth)))
        self.head = nn.Sequential(nn.LayerNorm(width), nn.Linear(width, VOCABULARY))

    def forward(self, tokens):
        return self.head(self.blocks(self.tokens(tokens) + self.positions[: tokens.shape[1]]))


_resnet = partial(build_resnet, 3, 10, is_channels_first=True)


def resnet20():
    return _resnet(blocks=[3] * 3, width=16, norm='batch', is_original=True)


def resnet18():
    return _resnet(blocks=[2] * 4, width=64, norm='batch', is_original=False)


def resnet18_with_groups():
    return _resnet(blocks=[2] * 4, width=64, norm='group', is_original=False)


def tiny_resnet():
    return _resnet(blocks=[1] * 3, width=16, norm='batch', is_original=False)


def tiny_gpt():
    return Gpt(width=12, depth=1)


@dataclass(frozen=True)
class Work:
    """*workers* train in a round, out of all *clients*. The *attackers* send ALIE."""

    kind: str
    model: object
    workers: int
    batch_size: int
    rounds: int
    steps: int = 1
    clients: int = 0
    attackers: int = 0
    has_mixing: bool = False
    tokens: int = 0

    def shrunk(self):
        """Return a form that takes seconds on a CPU."""
        return replace(
            self,
            model=tiny_gpt if self.tokens else tiny_resnet,
            workers=3,
            batch_size=8,
            rounds=2,
            steps=min(self.steps, 2),
            clients=self.clients and 4,
            attackers=min(self.attackers, 1),
            tokens=min(self.tokens, 8),
        )

    def data(self):
        """Return the training and the test arrays. A federated client holds one round's samples."""
        rng = np.random.default_rng(0)
        rows = (self.clients or 4 * self.workers) * self.steps * self.batch_size
        if self.tokens:
            tokens = rng.integers(0, VOCABULARY, (rows + TEST_SAMPLES, self.tokens + 1))
            tokens[0] = VOCABULARY - 1
            inputs, targets = tokens[:, :-1], tokens[:, 1:]
        else:
            inputs = rng.standard_normal((rows + TEST_SAMPLES, 3, 32, 32), np.float32)
            targets = np.arange(rows + TEST_SAMPLES) % 10
        return inputs[:rows], targets[:rows], inputs[rows:], targets[rows:]


WORKS = {
    'ddp_resnet20': Work('ddp', resnet20, 8, 32, rounds=30),
    'gossip_resnet20': Work('gossip', resnet20, 32, 32, rounds=12),
    'byzantine_cnn': Work('byzantine', Cnn, 20, 64, rounds=12, attackers=5, has_mixing=True),
    'byzantine_resnet18': Work('byzantine', resnet18, 16, 32, rounds=12, attackers=3),
    'top_k_resnet18': Work('top_k', resnet18, 8, 32, rounds=12),
    'fedavg_cnn': Work('fedavg', SmallCnn, 50, 10, rounds=8, steps=5, clients=1000),
    'fedavg_resnet18': Work(
        'fedavg', resnet18_with_groups, 10, 50, rounds=6, steps=10, clients=100
    ),
    'local_sgd_gpt': Work('fedavg', Gpt, 4, 16, rounds=6, steps=10, clients=4, tokens=256),
}
