"""Every feature works with every algorithm: those in `trials` use none of them explicitly."""

from functools import partial

import numpy as np
import pytest

from bosphorus.simulator.learning.models.linear import linear
from bosphorus.simulator.learning.models.mlp import mlp
from bosphorus.simulator.registry import ATTACKS, FAULTS, KINDS
from bosphorus.simulator.seeds import Seeds
from bosphorus.simulator.training.basics.adversary import Adversary, Attackers
from bosphorus.simulator.training.declaration.algorithm import Algorithm
from tests.simulator.training.runtime import trials

pytestmark = pytest.mark.slow  # what ships is tried in tests/contracts/test_training.py

ALGORITHMS = {name: each for name, each in vars(trials).items() if isinstance(each, Algorithm)}
SERVED = {'scaffold', 'fedbuff', 'federated_averaging'}


@pytest.fixture(scope='module', autouse=True)
def _registered():
    KINDS.add(ALGORITHMS, 'test')
    yield
    KINDS.remove('test')


@pytest.fixture
def run(make_experiment, train):
    def run(name, *, fault=None, attack=None, sigma=None, model=linear, **options):
        servers = int(name in SERVED)
        experiment = make_experiment(
            workers=9, servers=servers, stop={'rounds': 12}, sigma=sigma, model=model
        )
        if fault:
            FAULTS.read(fault)(experiment.cluster, Seeds(1))
        if attack:
            byzantine = Attackers('workers', (1,), (ATTACKS.read(attack),))
            experiment.adversary = Adversary([byzantine], Seeds(7))
        trained = train(experiment, name, **options)
        trained.start = experiment.learning.evaluate(experiment.learning.initial).loss
        return trained

    return run


@pytest.mark.parametrize('name', ALGORITHMS)
def test_trial_algorithms_learn_reproducibly(run, name):
    one, other = run(name), run(name)
    assert one.summary['rounds'] == 12
    assert one.summary['test_loss'] < one.start
    assert one.summary == other.summary
    np.testing.assert_array_equal(one.model, other.model)


@pytest.mark.parametrize('name', ALGORITHMS)
def test_stragglers_slow_down_trial_algorithms(run, name):
    late = run(name, sigma=1.0).summary['simulated_seconds']
    assert late > 1.05 * run(name).summary['simulated_seconds']


@pytest.mark.parametrize('name', ALGORITHMS)
def test_compression_shortens_the_messages_of_trial_algorithms(run, name):
    large = partial(mlp, hidden=[30])
    options = {'compression': [{'top_k': {'fraction': 0.2}}, 'error_feedback']}
    packed, plain = run(name, model=large, **options), run(name, model=large)
    assert packed.summary['compression_ratio'] > 3
    assert packed.summary['bytes'] != plain.summary['bytes']
    assert packed.summary['test_loss'] < packed.start


@pytest.mark.parametrize('name', ALGORITHMS)
def test_a_crash_delays_a_run_without_ending_it(run, name):
    end = run(name).summary['simulated_seconds']
    fault = {'churn': {'devices': 2, 'at': f'{0.3 * end} s', 'until': f'{0.6 * end} s'}}
    patience = {'timeout': f'{0.2 * end} s'} if name in SERVED - {'fedbuff'} else {}
    crashed = run(name, fault=fault, **patience)
    assert crashed.summary['rounds'] == 12
    assert crashed.summary['test_loss'] < crashed.start


@pytest.mark.parametrize('name', ALGORITHMS)
def test_an_adversary_changes_the_result(run, name):
    attacked, honest = run(name, attack={'sign_flip': {'factor': 3.0}}), run(name)
    assert not np.array_equal(attacked.model, honest.model)
