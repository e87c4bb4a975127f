"""A test runs each model once, and threads do not change its results."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import nullcontext
from threading import Barrier

import numpy as np
import pytest

import bosphorus
from bosphorus.simulator.host import threads
from bosphorus.simulator.learning.models import network
from bosphorus.simulator.learning.models.linear import linear
from bosphorus.simulator.learning.models.model import Evaluation
from bosphorus.simulator.training.measurement.progress.evaluations import Evaluations

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings('ignore::bosphorus.BosphorusWarning')]

GOSSIP = {'gossip': {'overlay': 'ring'}}


def stored_files(folder, training=GOSSIP, learning=(), **sections):
    scenario = {
        'stop': {'rounds': 2},
        'evaluate': {'every': '2 rounds'},
        'cluster': {'topology': {'star': {'workers': 5, 'servers': 1}}},
        'learning': {
            'data': 'digits',
            'model': 'linear',
            'optimizer': {'sgd': {'lr': 0.1}},
            **dict(learning),
        },
        'training': training,
    }
    [run] = bosphorus.run(scenario | sections, out=folder, progress=False).folders
    files = [next((run / table).glob('*.parquet')) for table in ('metrics', 'confusion')]
    return [file.read_bytes() for file in files]


@pytest.fixture
def passes(monkeypatch):
    """The number of models in each forward pass. The test set of `digits` is one batch."""
    counts = []
    predict = network.Network._predict

    def counting(self, parameters, *arguments):
        counts.append(len(parameters))
        return predict(self, parameters, *arguments)

    monkeypatch.setattr(network.Network, '_predict', counting)
    return counts


@pytest.mark.parametrize(('training', 'models'), [('all_reduce', 1), (GOSSIP, 5), ('local', 5)])
def test_the_confusion_matrix_needs_no_second_pass(tmp_path, monkeypatch, passes, training, models):
    reused = stored_files(tmp_path / 'reused', training)
    count = sum(passes)
    passes.clear()
    monkeypatch.setattr(Evaluations, 'collect_predictions', lambda _: nullcontext([]))
    assert stored_files(tmp_path / 'repeated', training) == reused
    assert sum(passes) == count + models


def test_equal_models_under_attack_are_tested_once(tmp_path, passes):
    adversary = {'workers': {'count': 1, 'attack': 'sign_flip', 'from': '9 rounds'}}
    stored_files(tmp_path, 'all_reduce', adversary=adversary)
    assert set(passes) == {1}


@pytest.mark.parametrize('model', ['mlp', 'cnn'])
def test_threads_give_the_bits_of_one_thread(tmp_path, monkeypatch, model):
    learning = {'model': model, 'eval_batch_size': 50}
    monkeypatch.setattr(network, 'THREADED_FLOPS', 0)
    monkeypatch.setattr(threads, 'thread_pool', lambda: None)
    expected = stored_files(tmp_path / 'one', learning=learning)
    predict = network.Network._predict
    meeting = Barrier(2)
    arrivals = []

    def overlapping(*arguments):
        if not arrivals:
            arrivals.append(meeting.wait(timeout=120))  # passes only with two batches in progress
        return predict(*arguments)

    with ThreadPoolExecutor(1) as pool:
        monkeypatch.setattr(threads, 'thread_pool', lambda: pool)
        monkeypatch.setattr(threads, 'thread_count', lambda: 2)
        monkeypatch.setattr(network.Network, '_predict', overlapping)
        assert stored_files(tmp_path / 'two', learning=learning) == expected
    assert len(arrivals) == 2


def custom_network(task):
    return linear(task)


def test_a_custom_network_is_evaluated_in_one_thread(tmp_path, monkeypatch):
    monkeypatch.setattr(network, 'THREADED_FLOPS', 0)
    monkeypatch.delattr(network, 'map_in_threads')
    assert stored_files(tmp_path, learning={'model': custom_network})


class OwnAccuracy(network.Network):
    """Takes only the loss from a network, on other targets or inputs than those of its accuracy."""

    def evaluate(self, parameters, inputs, targets, statistics=None):
        scores = super().evaluate(parameters, *self.loss_samples(inputs, targets), statistics)
        classes = self.outputs(parameters[None], inputs[None])[0].argmax(axis=1)
        return Evaluation(scores.loss, np.mean(classes == targets), scores.perplexity)


def smoothed_labels(task):
    plain = linear(task)
    model = OwnAccuracy(plain.chain, plain.loss)
    rows = 0.9 * np.eye(10, dtype=np.float32) + 0.01
    model.loss_samples = lambda inputs, targets: (inputs, rows[targets])
    return model


def negated_inputs(task):
    plain = linear(task)
    model = OwnAccuracy(plain.chain, plain.loss)
    model.loss_samples = lambda inputs, targets: (-inputs, targets)
    return model


@pytest.mark.parametrize('model', [smoothed_labels, negated_inputs])
def test_other_passes_of_a_custom_model_do_not_affect_the_confusion_matrix(tmp_path, model):
    _, expected = stored_files(tmp_path / 'plain', 'all_reduce')
    _, confusion = stored_files(tmp_path / 'custom', 'all_reduce', {'model': model})
    assert confusion == expected
