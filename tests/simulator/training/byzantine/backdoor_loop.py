"""FedAvg under DBA, Neurotoxin and model replacement in plain PyTorch, and the same as a run."""

from collections import defaultdict
from copy import deepcopy
from unittest.mock import patch

import numpy as np

import bosphorus
from bosphorus.simulator.learning.gradients.fresh_batches import FreshBatches
from bosphorus.simulator.seeds import Seeds

CLIENTS, ATTACKERS, TARGET, PADDING, LR, MASKED, SCALE, SEED = 6, 2, 2, 2, 0.05, 0.05, 1.5, 3
PIXELS = [[1, 0], [1, 1], [1, 2], [1, 3], [3, 0], [3, 1], [3, 2], [3, 3]]


def build_network(shape, classes):
    import torch
    from torch import nn

    with torch.random.fork_rng():
        torch.manual_seed(0)
        layers = [nn.Conv2d(shape[-1], 4, 3, 2, 1), nn.BatchNorm2d(4), nn.Tanh(), nn.Flatten()]
        return nn.Sequential(*layers, nn.Linear(shape[0] * shape[1], classes))


def simulate(folder, data, network, trigger, rounds, batch_size):
    """Return the run, and each client's samples and crop parameters per step.

    The images have their channels last. Only the random numbers are taken from the run.
    """
    images, labels, test_images, test_labels = data
    size = len(labels) // CLIENTS
    arrays = {'test_inputs': test_images, 'test_targets': test_labels}
    clients = np.arange(len(labels)) // size
    np.savez(folder / 'images.npz', inputs=images, targets=labels, client=clients, **arrays)
    attacks = [
        {'backdoor': {'target': TARGET, **trigger}},
        'dba',
        {'neurotoxin': {'masked': MASKED}},
        {'model_replacement': {'scale': SCALE}},
    ]
    scenario = {
        'seed': SEED,
        'stop': {'rounds': rounds},
        'cluster': {'topology': {'star': {'clients': CLIENTS, 'servers': 1}}},
        'learning': {
            'data': {'npz': {'path': folder / 'images.npz', 'layout': 'channels_last'}},
            'partition': {'column': {'name': 'client', 'in_order': True}},
            'augmentation': {'crop': PADDING, 'flip': True},
            'model': network,
            'batch_size': batch_size,
            'optimizer': {'sgd': {'lr': LR}},
        },
        'training': {'fedavg': {'local_epochs': 1}},
        'adversary': {'workers': {'nodes': [*range(ATTACKERS)], 'attack': attacks}},
    }
    steps, load = defaultdict(list), FreshBatches.load

    def record(self, samples, rows, uniform):
        if uniform is not None:  # poisoned copies of the first clients' samples follow the others
            for start in range(0, len(rows), batch_size):
                batch = rows[start : start + batch_size] % len(labels)
                steps[batch[0] // size].append((batch, uniform[start : start + batch_size].copy()))
        return load(self, samples, rows, uniform)

    with patch.object(FreshBatches, 'load', record):
        results = bosphorus.run(scenario, out=folder / 'runs', progress=False)
    return results, steps


def crop(image, uniform):
    top, left = (int(float(number) * (2 * PADDING + 1)) for number in uniform[:2])
    padded = np.pad(image, [(PADDING, PADDING), (PADDING, PADDING), (0, 0)])
    cropped = padded[top : top + image.shape[0], left : left + image.shape[1]]
    return cropped[:, ::-1] if uniform[2] < 0.5 else cropped


def train(data, network, color, rounds, steps):
    """Return the parameters, the attack success rate and the robust accuracy."""
    import torch
    from torch.nn.utils import parameters_to_vector, vector_to_parameters

    images, labels, test_images, test_labels = data
    size, network = len(labels) // CLIENTS, deepcopy(network)

    def as_tensor(batch):
        return torch.tensor(batch).permute(0, 3, 1, 2).contiguous()

    for round_ in range(rounds):
        start = parameters_to_vector(network.parameters()).detach()
        copies = [deepcopy(network).train() for _ in range(CLIENTS)]
        for client, copy in enumerate(copies):
            optimizer = torch.optim.SGD(copy.parameters(), LR)
            order = Seeds(SEED).stream('poison', worker=client).permutation(size)
            is_poisoned = (order < size // 2) & (client < ATTACKERS)
            count = len(steps[client]) // rounds
            for rows, draws in steps[client][round_ * count : (round_ + 1) * count]:
                inputs, targets = np.stack([*map(crop, images[rows], draws)]), labels[rows]
                chosen = is_poisoned[rows % size]
                for row, column in PIXELS[4 * client : 4 * client + 4]:
                    inputs[chosen, row, column] = color
                targets = torch.tensor(np.where(chosen, TARGET, targets))
                optimizer.zero_grad()
                torch.nn.functional.cross_entropy(copy(as_tensor(inputs)), targets).backward()
                optimizer.step()
        vectors = [parameters_to_vector(copy.parameters()).detach() for copy in copies]
        changes = torch.stack(vectors) - start
        largest = changes[ATTACKERS:].mean(0).abs().topk(round(MASKED * len(start))).indices
        changes[:ATTACKERS, largest] = 0
        changes[:ATTACKERS] *= SCALE
        vector_to_parameters(start + changes.mean(0), network.parameters())
        for name in 'running_mean', 'running_var':
            mean = torch.stack([getattr(copy[1], name) for copy in copies]).mean(0)
            setattr(network[1], name, mean)
    is_other = test_labels != TARGET
    triggered = test_images[is_other]
    for row, column in PIXELS:
        triggered[:, row, column] = color
    classes = network.eval()(as_tensor(triggered)).argmax(1).numpy()
    parameters = parameters_to_vector(network.parameters()).detach().numpy()
    return parameters, np.mean(classes == TARGET), np.mean(classes == test_labels[is_other])
