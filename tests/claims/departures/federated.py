"""Measure the departures of server optimizers, personalization and hierarchical FedAvg.

Each line gives the mean and the range of the accuracy over three seeds, the time and the traffic.
"""

from math import sqrt
from unittest.mock import patch

import numpy as np

from bosphorus.plugin import Optimizer
from bosphorus.simulator.registry import CATALOGUES, OPTIMIZERS
from bosphorus.simulator.signatures import Plugin, install_plugins
from bosphorus.simulator.training.algorithms.federated.fedavg_options import FedAvgOptions
from bosphorus.simulator.training.algorithms.federated.layers import SharedLayers
from tests.claims.departures.servers import MLP_ARRAYS, compare, measure

NON_IID = {'partition': {'dirichlet': {'alpha': 0.5}}}
SETTING = {'workers': 20, 'servers': 1, 'rounds': 30, 'learning': NON_IID}
BETAS = [0.9, 0.99]
RECIPES = {
    'adam': {'lr': 0.01, 'betas': BETAS, 'eps': 0.001, 'bias_correction': False},
    'yogi': {'lr': 0.01},
}


def corrected(*, name: str):
    """A recipe whose learning rate has the bias correction of google-research/federated."""
    plain = OPTIMIZERS[name](**RECIPES[name])

    def init(parameters):
        return (np.zeros(1), *plain.init(parameters))

    def update(gradient, state, parameters, factor=1.0):
        t = state[0].item() + 1
        correction = sqrt(1 - BETAS[1] ** t) / (1 - BETAS[0] ** t)
        moved, moments = plain.update(gradient, state[1:], parameters, factor * correction)
        return moved, (state[0] + 1, *moments)

    return Optimizer(init, update)


def server_optimizers():
    optimizers = {
        'FedAdam': {'adam': RECIPES['adam']},
        'FedAdam, bias_correction': {'adam': RECIPES['adam'] | {'bias_correction': True}},
        'FedAdam, authors': {'corrected': {'name': 'adam'}},
        'FedYogi': {'yogi': RECIPES['yogi']},
        'FedYogi, authors': {'corrected': {'name': 'yogi'}},
    }
    with install_plugins([Plugin(__file__, {'optimizers': {'corrected': corrected}})], CATALOGUES):
        for label, optimizer in optimizers.items():
            for rounds in (5, 30):
                training = {'fedavg': {'server_optimizer': optimizer}}
                measure(f'{label}, {rounds}', training, **SETTING | {'rounds': rounds})


def start_with_own_head(options, node, task):
    """Shuffle the initial weights of the last layer, which gives each client its own sample."""
    own = node.personal_model
    if own is None:
        shuffled = np.array(node.initial.value)
        node.rng('head').shuffle(shuffled[-sum(MLP_ARRAYS[-2:]) : -MLP_ARRAYS[-1]])
        own = node.initial + (shuffled - node.initial.value)
    return SharedLayers(node, options.local_layers).merge(own, task)


def personalization():
    setting = SETTING | {'learning': NON_IID | {'client_test_fraction': 0.25}}
    change = patch.object(FedAvgOptions, 'starting_model', start_with_own_head)
    compare('FedPer', {'fedavg': {'local_layers': ['head']}}, change, **setting)
    measure('ditto', 'ditto', **setting)
    measure('ditto, uniform', {'ditto': {'weighting': 'uniform'}}, **setting)


def hierarchy():
    for sampling in ('uniform', 'by_size'):
        options = {'clients_per_round': '50%', 'sampling': sampling, 'weighting': 'samples'}
        setting = SETTING | {'servers': 3, 'rounds': 15}
        measure(f'hierarchical, {sampling}', {'hierarchical_fedavg': options}, **setting)


if __name__ == '__main__':
    server_optimizers()
    personalization()
    hierarchy()
