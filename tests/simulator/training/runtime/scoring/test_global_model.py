"""The mean of the peers' models is computed only where it is read."""

from unittest import mock

import numpy as np

from bosphorus.simulator.training.measurement.scores import evaluation
from tests.simulator.resume.conftest import attempt, digits, parameters_in, uninterrupted


def gossip(rounds):
    training = {'gossip': {'overlay': 'ring'}}
    return digits(training, rounds, servers=0, evaluate={'every': '100 rounds'})


def test_rounds_without_an_evaluation_compute_no_mean(tmp_path):
    counts = []
    for rounds in 2, 6:
        with mock.patch.object(
            evaluation, 'mean_in_float64', wraps=evaluation.mean_in_float64
        ) as mean:
            uninterrupted(gossip(rounds), tmp_path / str(rounds))
        counts.append(mean.call_count)
    assert counts[0] == counts[1] > 0


def test_an_interrupted_run_saves_the_mean_of_its_last_round(tmp_path):
    interrupted = attempt(gossip(6), tmp_path / 'cut', ctrl_c=3)
    [file] = interrupted.folder.rglob('*.npz')
    expected = parameters_in(uninterrupted(gossip(3), tmp_path).folder)
    with np.load(file) as saved:
        np.testing.assert_array_equal(saved['parameters'], expected)
