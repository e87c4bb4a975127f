"""Run a small scenario with a robust rule or an attack."""

from itertools import count
from types import SimpleNamespace

import pytest

from bosphorus.simulator.keys.schema import Scenario
from bosphorus.simulator.registry import ATTACKS, RULES
from tests.simulator.training.conftest import NO_TRACES, model, run

LEARNING = {
    'data': 'digits',
    'model': {'mlp': {'hidden': [32]}},
    'batch_size': 32,
    'optimizer': {'sgd': {'lr': 0.3}},
}


def scenario(training, attack=None, *, attackers=3, workers=10, servers=1, rounds=3, **changes):
    """Return a scenario. *changes* are keys of `learning`, of the adversary, or `every`."""
    adversary = {'count': None if 'nodes' in changes else attackers, 'attack': attack}
    keys = 'nodes', 'from', 'until', 'lr', 'local_epochs'
    adversary |= {key: changes.pop(key) for key in keys if key in changes}
    return Scenario.model_validate(
        {
            'name': 'case',
            'seed': changes.pop('seed', 1),
            'stop': {'rounds': rounds},
            'evaluate': {'every': changes.pop('every', f'{rounds} rounds')},
            'record': NO_TRACES | {'metrics': True},
            'cluster': {
                'topology': {'star': {'workers': workers, 'servers': servers}},
                'device': {'speed': '10 Mflop/s'},
            },
            'learning': LEARNING | changes,
            'training': training,
            **({'adversary': {'workers': adversary}} if attack else {}),
        }
    )


@pytest.fixture
def simulate(tmp_path):
    folders = count()

    def simulate(*arguments, **options):
        folder = tmp_path / f'case-{next(folders)}'
        summary = run(scenario(*arguments, **options), folder)
        return SimpleNamespace(**{**summary, 'model': model(folder), 'folder': folder})

    return simulate


@pytest.fixture
def install():
    """Register a function as the rule or the attack `custom`."""
    yield lambda function, registry=RULES: registry.add({'custom': function}, 'test')
    RULES.remove('test')
    ATTACKS.remove('test')
