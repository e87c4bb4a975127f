"""Measure Oort with mean losses against Oort with the root mean square of per-sample losses."""

from unittest import mock

import numpy as np

from bosphorus.simulator.learning import Samples
from bosphorus.simulator.training.algorithms.federated.history import ClientHistory
from bosphorus.simulator.training.runtime.node import experiment_of
from tests.claims.harness import train
from tests.claims.test_federated_cohorts import PHONES

TRAINING = {'fedavg': {'clients_per_round': 20, 'over_selection': 1.3, 'sampling': 'oort'}}
SEEDS = range(3)


def time_to_target(seed):
    stop = {'rounds': 300, 'accuracy': 0.9}
    return train(TRAINING, every=1, stop=stop, seed=seed, **PHONES).seconds


def time_to_target_with_rms(seed):
    """Multiply each reported mean loss by the ratio of the root mean square to the mean."""
    ratios = np.ones(100)
    record_selection = ClientHistory.record_selection
    mean_losses = ClientHistory.losses

    def measure_ratios(history, numbers):
        record_selection(history, numbers)
        learning = experiment_of(history._node).learning
        inputs, targets = learning.data.train
        model = history._node.model.value
        for number in numbers:
            rows = learning.shards[number][:, None]
            losses = [
                learning.evaluate_on(Samples(inputs[i], targets[i]), model).loss for i in rows
            ]
            ratios[number] = np.sqrt(np.mean(np.square(losses))) / np.mean(losses)

    with (
        mock.patch.object(ClientHistory, 'record_selection', measure_ratios),
        mock.patch.object(ClientHistory, 'losses', lambda history: mean_losses(history) * ratios),
    ):
        return time_to_target(seed)


if __name__ == '__main__':
    for measure in (time_to_target, time_to_target_with_rms):
        print(measure.__name__, [round(measure(seed), 1) for seed in SEEDS])  # noqa: T201
