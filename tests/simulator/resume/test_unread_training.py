"""Skipping the training that an attack ignores changes nothing but the work done."""

import gc

import numpy as np
import pytest

from bosphorus.simulator.contracts.attacks import check_ignores_own
from bosphorus.simulator.contracts.check import ContractError
from bosphorus.simulator.registry import ATTACKS
from bosphorus.simulator.training.lazy.vectors import Vector
from bosphorus.simulator.training.runtime.attacks import unread
from bosphorus.simulator.training.runtime.execution.rounds import Rounds
from tests.algorithms import (
    DATA_PARALLEL,
    count_servers,
    limit_inner_steps,
    read_defaults,
    read_properties,
)
from tests.simulator.resume.conftest import (
    assert_resumes,
    assert_same_results,
    digits,
    uninterrupted,
)
from tests.simulator.resume.test_plugins import MODULES, install

pytestmark = pytest.mark.slow

ROUNDS = 5
HONEST = 5
MEDIAN = {'aggregation': 'median'}
MOMENTUM = {'optimizer': {'sgd': {'lr': 0.1, 'momentum': 0.9}}}


def attacked(name='parameter_server', options=MEDIAN, attack='alie', party=None, **sections):
    role = {'gossip': 'peers', 'all_reduce': 'ranks'}.get(name, 'workers')
    sections = {'rounds': ROUNDS, 'servers': count_servers(name), 'workers': HONEST + 2} | sections
    adversary = {role: {'count': 2, 'attack': attack, **(party or {})}}
    return digits({name: options}, adversary=adversary, **sections)


def gossip(attack='alie', overlap=False, party=None, **options):
    options |= {**MEDIAN, 'overlay': 'complete', 'protocol': {'dpsgd': {'overlap': overlap}}}
    return attacked('gossip', options, attack, party, learning=MOMENTUM)


def count_trainings(scenario, tmp_path, **options):
    """Return the trainings with and without skipping, and assert that the results are equal."""
    skipping = uninterrupted(scenario, tmp_path / 'skipping', **options)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(unread, 'ignores_own', lambda _: False)
        complete = uninterrupted(scenario, tmp_path / 'complete', **options)
    assert_same_results(skipping.folder, complete.folder)
    return skipping.trainings, complete.trainings


SKIPPED = {
    'gossip, on updates': gossip('fang'),
    'server': attacked(),
    'momentum': attacked(options={**MEDIAN, 'worker_momentum': 0.9}, attack='mimic'),
    'shards': attacked(servers=2, attack='alie_optimized'),
    'chain': attacked(attack=['gaussian', 'sign_flip']),
    'fedavg': attacked('fedavg', {**MEDIAN, 'local_steps': 2}),
    'gossip': gossip(),
    'overlap': gossip('dissensus', overlap=True),
    'compressed gossip': gossip('ipm', compression=['qsgd']),
}
READ = {
    'own vector': attacked(attack='sign_flip'),
    'own model': gossip('mpaf'),
    'attack ends': attacked(party={'until': '3 rounds'}),
    'own knowledge': attacked(party={'knowledge': 'own'}),
    'batch norm': attacked(learning={'model': {'mlp': {'hidden': [8], 'batch_norm': True}}}),
    'partial sums': attacked('all_reduce', {}, {'alie': {'z': 1.5}}),
    'losses': attacked(
        'fedavg', {'sampling': 'oort', 'clients_per_round': 6}, {'alie': {'z': 1.5}}
    ),
}


@pytest.mark.parametrize('case', SKIPPED)
def test_only_honest_workers_train(case, tmp_path):
    assert count_trainings(SKIPPED[case], tmp_path) == (HONEST * ROUNDS, (HONEST + 2) * ROUNDS)


@pytest.mark.parametrize('case', READ)
def test_training_that_is_read_is_computed_once(case, tmp_path):
    skipping, complete = count_trainings(READ[case], tmp_path)
    assert skipping == complete


def test_attackers_train_until_their_attack_starts(tmp_path):
    skipping, _ = count_trainings(gossip(overlap=True, party={'from': '2 rounds'}), tmp_path)
    assert skipping == HONEST * ROUNDS + 2 * 2


@pytest.mark.parametrize('name', DATA_PARALLEL)
def test_no_algorithm_needs_discarded_training(name, tmp_path, monkeypatch):
    monkeypatch.setattr(unread.UnreadTraining, '_restart', lambda _: pytest.fail('restarted'))
    options = {**read_properties(name).example, **limit_inner_steps(name, 4)}
    if 'fragments' in read_defaults(name).options:
        options['fragments'] = 2
    servers = {'hierarchical_fedavg': 3, 'guanyu': 3}.get(name, count_servers(name))
    slow = {'device': {'speed': '10 Mflop/s'}}  # else learners that never wait take many steps
    scenario = attacked(name, options, 'ipm', rounds=3, workers=9, servers=servers, cluster=slow)
    count_trainings(scenario, tmp_path)


COUNTING = """
CALLS = []

def counting(own, received, weights):
    CALLS.append(None)
    return own + (received[0] - own) / len(CALLS)

BOSPHORUS = {'gossip_aggregation': {'counting': counting}}
"""


def test_attackers_train_if_a_gossip_rule_may_keep_hidden_state(tmp_path):
    scenario = gossip()
    scenario['training']['gossip']['aggregation'] = 'counting'
    with install(tmp_path, COUNTING) as plugins:
        assert uninterrupted(scenario, tmp_path, plugins=plugins).trainings == (HONEST + 2) * ROUNDS


LOOKING_BACK = """
from bosphorus.plugin import algorithm

@algorithm(uses=('gradient', 'all_reduce', 'apply'))
def looking_back(node):
    gradients = []
    for round_ in node.rounds():
        gradients.append((yield node.gradient(node.model)))
        node.apply((yield node.all_reduce(gradients[-1])))
        if round_ == 4:
            yield node.sleep(float(abs(gradients[1].value).sum()))

BOSPHORUS = {'training': {'looking_back': looking_back}}
"""


def test_a_run_restarts_if_it_needs_discarded_training(tmp_path):
    with install(tmp_path, LOOKING_BACK) as plugins:
        skipping, complete = count_trainings(attacked('looking_back'), tmp_path, plugins=plugins)
    assert skipping > complete


@pytest.mark.parametrize('case', ['momentum', 'chain', 'overlap', 'compressed gossip'])
def test_skipped_training_keeps_no_vectors_alive(case, tmp_path, monkeypatch):
    counts = []
    score = Rounds._score

    def counted(rounds, round_):
        score(rounds, round_)
        if round_ in (6, 18):
            gc.collect()
            counts.append(sum(type(item) is Vector for item in gc.get_objects()))

    monkeypatch.setattr(Rounds, '_score', counted)
    uninterrupted({**SKIPPED[case], 'stop': {'rounds': 20}}, tmp_path)
    assert counts[1] - counts[0] < 12


@pytest.mark.parametrize('case', ['momentum', 'overlap'])
def test_a_run_with_skipped_training_resumes(case, tmp_path):
    assert_resumes(SKIPPED[case], tmp_path)


@pytest.mark.torch
@pytest.mark.parametrize('model', ['annealed', 'plain'])
def test_modules_are_skipped(model, tmp_path):
    plain = """
def plain(task):
    return nn.Sequential(nn.Flatten(), nn.Linear(64, 32), nn.ReLU(), nn.Linear(32, task.outputs))

BOSPHORUS['models']['plain'] = plain
"""
    with install(tmp_path, MODULES + plain) as plugins:
        scenario = attacked(learning={'model': model})
        assert count_trainings(scenario, tmp_path, plugins=plugins)[0] == HONEST * ROUNDS


@pytest.mark.parametrize(
    'name', [name for name in ATTACKS if ATTACKS[name].properties.acts_on == 'values']
)
def test_exactly_the_attacks_that_ignore_their_vectors_declare_it(name):
    choice = ATTACKS.read(name)
    if choice.properties.ignores_own:
        check_ignores_own(choice, np.random.default_rng(0))
    else:
        with pytest.raises(ContractError, match='Remove `ignores_own=True`'):
            check_ignores_own(choice, np.random.default_rng(0))


@pytest.mark.parametrize('overlap', [False, True])
@pytest.mark.parametrize('attack', ['mimic', 'agr_tailored', 'model_replacement'])
def test_gossip_resumes_with_its_reference_models(tmp_path, attack, overlap):
    assert_resumes(gossip(attack, overlap), tmp_path)
