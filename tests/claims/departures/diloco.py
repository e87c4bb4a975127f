"""Measure the departures of the DiLoCo family, DeMo and Gauntlet from their papers.

Each line gives the mean and standard deviation over seeds on the digits. Where no option
removes a departure, both sides are the NumPy loops below. Arguments select the measurements.
"""

# ruff: noqa: T201

import sys
from functools import partial
from itertools import pairwise, product
from math import prod
from unittest.mock import patch

import numpy as np
from sklearn.datasets import load_digits

from bosphorus.simulator.training.algorithms import gauntlet
from tests.claims.harness import train
from tests.papers.compressors import e3m0, mean_over_senders, tiles_of
from tests.papers.harness import top_k

WORKERS = 4
WIDTHS = [64, *[32] * 7, 10]  # eight layers, so that a fragment can hold several
SHAPES = [shape for a, b in pairwise(WIDTHS) for shape in ((a, b), (b,))]
ARRAYS = np.split(np.arange(sum(map(prod, SHAPES))), np.cumsum([*map(prod, SHAPES)])[:-1])
D = sum(map(len, ARRAYS))
ADAMW = {'optimizer': {'adamw': {'lr': 0.003}}}


class Replicas:
    """One MLP with Adam per worker."""

    def __init__(self, seed):
        self.rng = np.random.default_rng(seed)
        images, labels = load_digits(return_X_y=True)
        order = self.rng.permutation(len(labels))
        self.images = (images[order] / 16).astype('f4')
        self.labels = labels[order]
        arrays = [self.rng.normal(0, (2 / s[0]) ** 0.5 * (len(s) - 1), prod(s)) for s in SHAPES]
        self.shared = np.concatenate(arrays).astype('f4')
        self.models = np.tile(self.shared, (WORKERS, 1))
        self.first = self.second = self.steps = 0

    def forward(self, models, inputs):
        arrays = [
            models[:, a].reshape(len(models), -1, s[-1])
            for a, s in zip(ARRAYS, SHAPES, strict=True)
        ]
        outputs = [inputs]
        for weights, bias in zip(arrays[::2], arrays[1::2], strict=True):
            logits = outputs[-1] @ weights + bias
            outputs.append(np.maximum(logits, 0))
        return arrays[::2], outputs[:-1], logits

    def step(self, workers=slice(None)):
        batch = self.rng.integers(1400, size=(WORKERS, 32))
        weights, inputs, logits = self.forward(self.models, self.images[batch])
        error = np.exp(logits - logits.max(axis=2, keepdims=True))
        error = (
            error / error.sum(axis=2, keepdims=True) - np.eye(10, dtype='f4')[self.labels[batch]]
        )
        parts = []
        for matrix, x in zip(weights[::-1], inputs[::-1], strict=True):
            parts += error.sum(axis=1), (x.mT @ error).reshape(WORKERS, -1)
            error = error @ matrix.mT * (x > 0)
        gradient = np.hstack(parts[::-1]) / 32
        self.steps += 1
        self.first = 0.9 * self.first + 0.1 * gradient
        self.second = 0.999 * self.second + 0.001 * gradient**2
        lr = 0.003 * (1 - 0.999**self.steps) ** 0.5 / (1 - 0.9**self.steps)
        self.models[workers] -= (lr * self.first / (np.sqrt(self.second) + 1e-8))[workers]

    def accuracy(self):
        *_, logits = self.forward(self.shared[None], self.images[1400:])
        return np.mean(logits[0].argmax(axis=1) == self.labels[1400:])


def streaming(seed, fragments):
    """Streaming DiLoCo at its defaults, with the outer gradients rounded once."""
    replicas = Replicas(seed)
    velocity = np.zeros(D)
    for fragment in fragments * 12:
        for _ in range(11):
            replicas.step()
        delta = (replicas.shared - replicas.models)[:, fragment]
        delta = np.hstack([*map(e3m0, np.array_split(delta, len(fragment) // 256, axis=1))]).mean(0)
        replicas.step()
        velocity[fragment] = 0.9 * velocity[fragment] + delta
        replicas.shared[fragment] -= 0.4 * (delta + 0.9 * velocity[fragment])
        replicas.models[:, fragment] = (replicas.models + replicas.shared)[:, fragment] / 2
    return replicas.accuracy()


def decoupled(seed, fragments, *, radial):
    """Decoupled DiLoCo with H = 24, and one learner that skips every fifth step."""
    replicas = Replicas(seed)
    velocity = np.zeros(D)
    weights = np.array([0.8, 1, 1, 1]) / 3.8
    for pieces in fragments * 24:
        for _ in range(24 // len(fragments)):
            replicas.step(slice(replicas.steps % 5 == 0, None))
        for piece in pieces:
            deltas = replicas.shared[piece] - replicas.models[:, piece]
            delta = weights @ deltas
            if radial:
                norms = np.linalg.norm(deltas, axis=1) + 1e-12
                direction = weights / norms @ deltas
                delta = weights @ norms * direction / (np.linalg.norm(direction) + 1e-12)
            velocity[piece] = 0.9 * velocity[piece] + delta
            replicas.shared[piece] -= 0.7 * (delta + 0.9 * velocity[piece])
            replicas.models[:, piece] = replicas.shared[piece]
    return replicas.accuracy()


def balanced(count):
    """Assign each array, the largest first, to the smallest of *count* fragments."""
    fragments = [[] for _ in range(count)]
    for array in sorted(ARRAYS, key=len, reverse=True):
        min(fragments, key=lambda arrays: sum(map(len, arrays))).append(array)
    return fragments


def bin_means(values, bins):
    return (np.bincount(bins, values) / np.maximum(np.bincount(bins), 1))[bins]


def two_magnitudes(values):
    sizes = np.abs(values)
    return np.sign(values) * bin_means(sizes, (sizes > sizes.mean()).astype(int))


def four_bins(values):
    """Quantize as templar does, with bins of 1.5 standard deviations around the mean."""
    scores = (values - values.mean()) / (1.5 * values.std() + 1e-30)
    return bin_means(values, np.clip(np.round(scores + 2), 0, 3).astype(int))


def sparse_loco(seed, quantize, groups):
    """SparseLoCo at its defaults. The sent entries of each group are quantized together."""
    replicas = Replicas(seed)
    error = np.zeros((WORKERS, D))
    for _ in range(20):
        for _ in range(30):
            replicas.step()
        error = 0.95 * error + replicas.shared - replicas.models
        sent = np.zeros_like(error)
        for tile in tiles_of(SHAPES):
            sent[:, tile.ravel()] = top_k(error[:, tile.ravel()], 64)
        for row in sent:
            for group in groups:
                if len(entries := group[row[group] != 0]):
                    row[entries] = quantize(row[entries])
        error -= sent
        replicas.shared -= mean_over_senders(sent)
        replicas.models[:] = replicas.shared
    return replicas.accuracy()


def show(name, measure, seeds=5):
    """Print the accuracy that ``measure(seed)`` returns, or the accuracy and costs of its run."""
    results = [measure(seed=seed) for seed in range(seeds)]
    accuracy = 100 * np.array([getattr(result, 'accuracy', result) for result in results])
    line = f'{name:50} {accuracy.mean():.1f} ± {accuracy.std(ddof=1):.1f} %'
    if hasattr(results[0], 'bytes'):
        line += f', {results[0].bytes:.4g} B, {results[0].seconds:.4g} s'
    print(line, flush=True)


def fragments():
    strided = [
        np.concatenate(ARRAYS[2 * p : 2 * p + 2] + ARRAYS[2 * p + 8 : 2 * p + 10]) for p in range(4)
    ]
    show('streaming_diloco, slices', partial(streaming, fragments=np.array_split(np.arange(D), 4)))
    show('streaming_diloco, strided layers', partial(streaming, fragments=strided))
    slices = [[piece] for piece in np.array_split(np.arange(D), 8)]
    show('decoupled_diloco, slices, mean', partial(decoupled, fragments=slices, radial=False))
    show('decoupled_diloco, arrays, mean', partial(decoupled, fragments=balanced(8), radial=False))
    show('decoupled_diloco, arrays, radial', partial(decoupled, fragments=balanced(8), radial=True))


def rounding():
    for exchange in ('scatter', 'gather'):
        training = {'streaming_diloco': {'exchange': exchange}}
        show(f'streaming_diloco, {exchange}', partial(train, training, rounds=8, learning=ADAMW))
    show(
        'sparse_loco, two magnitudes',
        partial(sparse_loco, quantize=two_magnitudes, groups=[np.arange(D)]),
        seeds=15,
    )
    show(
        'sparse_loco, four bins per array',
        partial(sparse_loco, quantize=four_bins, groups=ARRAYS),
        seeds=15,
    )


def chunks():
    for per_array in (False, True):
        selection = {'top_k': {'k': 64, 'chunk_size': 4096, 'per_array': per_array}}
        stages = [selection, 'two_bit', {'error_feedback': {'decay': 0.95}}]
        training = {'sparse_loco': {'compression': stages}}
        show(f'sparse_loco, {per_array=}', partial(train, training, rounds=12, learning=ADAMW))
        stages = [{'dct': {'per_array': per_array}}, {'error_feedback': {'decay': 0.999}}]
        training = {'demo': {'compression': stages}}
        learning = {'optimizer': {'sgd': {'lr': 0.003}}}
        show(f'demo, {per_array=}', partial(train, training, rounds=150, learning=learning))


def weights():
    """Clipping at a huge radius is the mean with equal weights."""
    slow = {'slow_nodes': {'nodes': [0, 1], 'factor': 1.5}}
    cluster = {'device': {'speed': '1 Mflop/s'}, 'stragglers': slow}
    run = partial(train, rounds=8, workers=4, servers=1, cluster=cluster, learning=ADAMW)
    for rule in ('mean', {'clipping': {'radius': 1e6, 'rule': 'mean'}}):
        training = {'decoupled_diloco': {'aggregation': rule}}
        show(f'decoupled_diloco, weights {rule == "mean"}', partial(run, training), seeds=3)


def grace_window():
    """The paper's window lies between none and ours."""
    cluster = {'device': {'speed': '1 Mflop/s'}, 'stragglers': {'lognormal': {'sigma': 0.5}}}
    run = partial(train, rounds=6, workers=4, servers=1, cluster=cluster, learning=ADAMW)
    for margin in (0.5, 0):
        training = {'decoupled_diloco': {'quorum': 2, 'margin': margin}}
        show(f'decoupled_diloco, {margin=}', partial(run, training), seeds=3)


def defaults():
    for name, steps in [('diloco', 50), ('diloco', 500), *product(['streaming_diloco'], (48, 100))]:
        training = {name: {'inner_steps': steps}}
        run = partial(train, training, rounds=2400 // steps, workers=4, learning=ADAMW)
        show(f'{name}, H = {steps}', run, seeds=3)
    for pull in (0.7, 0.35):
        run = partial(train, {'noloco': {'lr': 0.35, 'pull': pull}}, rounds=12, learning=ADAMW)
        show(f'noloco, lr 0.35, {pull=}', run, seeds=3)


def validator():
    adversary = {'workers': {'count': 3, 'attack': {'sign_flip': {'factor': 10}}}}
    run = partial(train, rounds=12, servers=1, learning=ADAMW, adversary=adversary)
    show('gauntlet', partial(run, {'gauntlet': {'counted': 4}}))
    with patch.object(gauntlet, 'NOISE', 7.0):
        training = {'gauntlet': {'counted': 4, 'memory': 0.95, 'tries': 20}}
        show("gauntlet, the authors' constants", partial(run, training))
    # Covenant-72B: 20 peers with 500 Mb/s down and 110 Mb/s up, which compute for 20 minutes.
    for bandwidth in ('500 Mb/s', '10 Gb/s', '1 Tb/s'):
        cluster = {
            'link': {'bandwidth': '500 Mb/s', 'upload': '110 Mb/s'},
            'device': {'step_time': '40 s'},
            'transport': 'ideal',
            'overrides': {
                'links': {'20-21': {'bandwidth': bandwidth}, '20>21': {'bandwidth': bandwidth}}
            },
        }
        learning = ADAMW | {'simulate_as': {'parameters': '72e9'}}
        outcome = train(
            'gauntlet', rounds=5, workers=20, servers=1, cluster=cluster, learning=learning
        )
        print(
            f'gauntlet, validator at {bandwidth}: {outcome.round_seconds:.0f} s per round',
            outcome.warnings,
        )


if __name__ == '__main__':
    for measurement in (fragments, rounding, chunks, weights, grace_window, defaults, validator):
        if measurement.__name__ in sys.argv or len(sys.argv) == 1:
            measurement()
