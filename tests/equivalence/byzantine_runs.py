"""One algorithm in five architectures: plain SGD with one step per round, on a complete graph."""

import json
import os
import tempfile
import warnings
from functools import cache
from pathlib import Path
from typing import NamedTuple

import numpy as np

import bosphorus

SEED = int(os.environ.get('BOSPHORUS_TEST_SEED', '0'))
WORKERS = 11
ROUNDS = 5
LEARNING_RATE = 0.5
TOLERANCE = 1e-4  # relative distance of the final weights

ARCHITECTURES = {
    'parameter_server': {},
    'fedavg': {'local_steps': 1, 'weighting': 'uniform'},
    'all_reduce': {},
    'diloco': {'inner_steps': 1, 'outer_optimizer': {'sgd': {'lr': 1}}},
    'gossip': {'protocol': {'dpsgd': {'overlap': False}}},
}
SERVER, *OTHERS = ARCHITECTURES
SEND_GRADIENTS = (SERVER, 'all_reduce')


class Length(float):
    """An option in the unit of a gradient. A change is the learning rate times as long."""


class Trained(NamedTuple):
    """The final weights of a run, and its manifest, warnings and summary."""

    weights: np.ndarray
    manifest: dict
    warnings: str
    summary: dict


def label(choice):
    """Return a component's name and its options, as the name of a case."""
    if isinstance(choice, str):
        return choice
    [(name, options)] = choice.items()
    return ' '.join([name, *(f'{key}={value}' for key, value in options.items())])


def every_choice(registry, options):
    """Return each component of a registry with its listed *options*, or else its defaults."""
    return [{name: given} for name in registry for given in options.get(name, [{}])]


def scenario(architecture, rule, attackers, *, learning=(), cluster=(), **options):
    """Return the scenario of one architecture. *attackers* are keys of `adversary.workers`."""
    unit = 1.0 if architecture in SEND_GRADIENTS else LEARNING_RATE
    training = ARCHITECTURES.get(architecture, {}) | options
    if rule is not None:
        training['aggregation'] = _in_unit(rule, unit)
    return {
        'stop': {'rounds': ROUNDS},
        'evaluate': {'every': f'{ROUNDS} rounds'},
        'cluster': {'topology': {'star': {'workers': WORKERS, 'servers': 1}}, **dict(cluster)},
        'learning': {
            'model': 'linear',
            'batch_size': 8,
            'optimizer': {'sgd': {'lr': LEARNING_RATE}},
            'partition': {'dirichlet': {'alpha': 1.0}},
            **dict(learning),
        },
        'training': {architecture: training},
        'adversary': {'workers': {'count': 3, **_in_unit(attackers, unit)}},
        'record': {'messages': False, 'spans': False, 'links': False},
    }


def train(*arguments, **options):
    """Run `scenario` with these arguments, once per process."""
    return _run_once(json.dumps(scenario(*arguments, **options)))


@cache
def _run_once(text):
    return run(json.loads(text))


def run(settings):
    """Run a result of `scenario` on dense features, so that no gradient is lost in rounding."""
    rng = np.random.default_rng(SEED)
    labels = np.arange(800) % 4
    inputs = 0.5 * rng.standard_normal((4, 8))[labels] + rng.standard_normal((800, 8))
    with tempfile.TemporaryDirectory() as out, warnings.catch_warnings():
        warnings.simplefilter('ignore', bosphorus.BosphorusWarning)  # the summary has them
        path = Path(out, 'data.npz')
        np.savez(path, inputs=inputs.astype('f4'), targets=labels)
        settings['learning']['data'] = {'npz': {'path': str(path)}}
        [folder] = bosphorus.run(settings, seed=SEED, out=out, progress=False).folders
        with np.load(folder / 'model.npz') as arrays:
            weights = arrays['parameters'].astype(float)
        manifest = json.loads((folder / 'manifest.json').read_text())
        summary = json.loads((folder / 'summary.json').read_text())
    return Trained(weights, manifest, ' '.join(summary.get('warnings', ())), summary)


def distance(found, expected):
    """Return the relative L2 distance between the final weights of two runs."""
    return np.linalg.norm(found.weights - expected.weights) / np.linalg.norm(expected.weights)


def _in_unit(value, unit):
    if isinstance(value, dict):
        return {key: _in_unit(item, unit) for key, item in value.items()}
    return float(value) * unit if isinstance(value, Length) else value
