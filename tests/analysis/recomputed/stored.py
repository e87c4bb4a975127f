"""A stored run, read without the analysis package, and softmax regression in plain NumPy."""

from functools import cached_property

import numpy as np
import pandas as pd
import pytest
from scipy.special import log_softmax, softmax
from sklearn.metrics import f1_score, precision_recall_fscore_support

import bosphorus
from bosphorus.analysis.values.run_values import value_of
from bosphorus.simulator.assembly.experiment import build_learning
from bosphorus.simulator.assembly.setup import build_setup
from bosphorus.simulator.registry.plugins import use_plugins
from bosphorus.simulator.scenario import load
from tests.declared_keys import undeclared_keys

WORKERS, CLASSES, PARAMETERS, LR = 6, 10, 650, 0.5
BASE = {
    'name': 'recomputed',
    'seed': 1,
    'stop': {'rounds': 1},
    'cluster': {
        'topology': {'star': {'workers': WORKERS, 'servers': 1}},
        'link': {'bandwidth': '100 Mb/s'},
        'device': {'speed': '100 Mflop/s'},
    },
    'learning': {
        'data': 'digits',
        'model': 'linear',
        'batch_size': 'full',
        'optimizer': {'sgd': {'lr': LR}},
    },
}


def logits(parameters, inputs, outputs=CLASSES):
    weights, bias = np.split(np.asarray(parameters, float), [-outputs])
    return inputs.reshape(len(inputs), -1) @ weights.reshape(-1, outputs) + bias


def loss(parameters, samples):
    inputs, labels = samples
    return -log_softmax(logits(parameters, inputs), 1)[np.arange(len(labels)), labels].mean()


def accuracy(parameters, samples):
    inputs, labels = samples
    return (logits(parameters, inputs).argmax(axis=1) == labels).mean()


def class_scores(labels, predicted, weights=None):
    _, recalls, _, _ = precision_recall_fscore_support(
        labels, predicted, labels=np.unique(labels), sample_weight=weights, zero_division=0
    )
    return {
        'balanced_accuracy': recalls.mean(),
        'macro_f1': f1_score(labels, predicted, average='macro', sample_weight=weights),
        'worst_class_accuracy': recalls.min(),
    }


def gradient(parameters, samples):
    inputs, labels = samples
    errors = (softmax(logits(parameters, inputs), 1) - np.eye(CLASSES)[labels]) / len(labels)
    return np.r_[(inputs.reshape(len(inputs), -1).T @ errors).ravel(), errors.sum(axis=0)]


def angle(first, second):
    return np.arccos(first @ second / np.linalg.norm(first) / np.linalg.norm(second))


def write_sites(folder):
    """Write three sites of different size and noise. Return their scenario, given the target."""
    rng = np.random.default_rng(0)
    for site, (count, noise) in enumerate([(600, 0.3), (120, 2), (100, 2)]):
        x, z = rng.normal(size=(2, count))
        cost = x + z + noise * rng.normal(size=count)
        rows = pd.DataFrame({'x': x, 'z': z, 'cost': cost, 'ill': (cost > 0).astype(int)})
        rows.to_csv(folder / f'site{site}.csv', index=False)

    def scenario(target):
        files = {'path': str(folder / 'site*.csv'), 'target': target, 'drop': ['ill', 'cost']}
        partition = {'column': {'name': 'file', 'in_order': True}}
        return BASE | {
            'stop': {'rounds': 5},
            'cluster': {'topology': {'star': {'workers': 3, 'servers': 1}}},
            'learning': BASE['learning'] | {'data': {'csv': files}, 'partition': partition},
        }

    return scenario


class Stored:
    """Runs a scenario, and compares its metrics with recomputed values."""

    def __init__(self, out, scenario, overrides, checked):
        results = bosphorus.run(scenario, overrides=overrides, out=out, progress=False)
        [self.run], [self.folder] = results.runs, results.folders
        self.summary = self.run.summary
        undeclared = undeclared_keys(self.run)
        assert not undeclared or self.run.manifest.get('plugins'), undeclared
        self._checked = checked
        training = scenario.get('training')
        self._components = [training] if callable(training) else []

    def check(self, rel=1e-4, **expected):
        reported = {name: value_of(name, self.run) for name in expected}
        assert reported == pytest.approx(expected, rel=rel, abs=1e-9), (reported, expected)
        self._checked.update(expected)

    def check_reported(self, **expected):
        self.check(**{name: value for name, value in expected.items() if name in self.summary})

    def table(self, name):
        return pd.read_parquet(self.folder / name)

    def rows(self, metric, *, of_nodes=False):
        rows = self._metrics
        return rows[(rows['metric'] == metric) & ((rows['device'] >= 0) == of_nodes)]

    @cached_property
    def _metrics(self):
        return self.table('metrics')

    @cached_property
    def model(self):
        return np.load(self.folder / 'model.npz')['parameters']

    @cached_property
    def learning(self):
        """The run's data and initial parameters."""
        with use_plugins([], self._components):
            [spec] = load(self.folder / 'scenario.yaml')
            return build_learning(build_setup(spec.scenario))

    @cached_property
    def shards(self):
        inputs, labels = self.learning.data.train
        return [(inputs[rows], labels[rows]) for rows in self.learning.shards]

    @cached_property
    def first_gradients(self):
        return np.array([gradient(self.learning.initial, shard) for shard in self.shards])

    @cached_property
    def round_ends(self):
        return self.rows('train_loss').groupby('step')['time_ns'].min() / 1e9
