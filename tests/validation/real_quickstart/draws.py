"""The simulator's own initial models and IID batches, for the control `same_draws`."""

import numpy as np

from bosphorus.simulator.learning.data.shipped import digits
from bosphorus.simulator.learning.models.mlp import mlp
from bosphorus.simulator.learning.partitions.basic import iid
from bosphorus.simulator.learning.samples.batches import Batches
from bosphorus.simulator.seeds import Seeds
from tests.validation.real_quickstart.settings import BATCH_SIZE, WORKERS


def initial_model(seed):
    return np.float32(mlp(digits().task).init(Seeds(seed).stream('initial')))


def batches(seed, worker):
    seeds = Seeds(seed)
    samples = iid(seeds.stream('partition'), digits().train.targets, WORKERS)[worker]
    return Batches(samples, BATCH_SIZE, seeds.stream('batches', worker=worker))
