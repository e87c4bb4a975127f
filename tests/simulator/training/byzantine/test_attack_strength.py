"""Attacks plan against the aggregation that they enter, and keep their strength on the way."""

from collections import Counter

import numpy as np
import pytest

from bosphorus.simulator.assembly.adversary import roles_of
from bosphorus.simulator.diagnostics.errors import ScenarioError
from bosphorus.simulator.registry import ATTACKS, AttackProperties
from bosphorus.simulator.scenario import load_text
from tests.algorithms import (
    DATA_PARALLEL,
    FEDERATED,
    count_servers,
    limit_inner_steps,
    read_defaults,
)

MARK = 2.0**-7
RULE = {'multi_krum': {'f': 2}}
LOCAL = {'local_steps': 2}
# name: options, workers, servers. Workers 0, 1, 10 and 11 are Byzantine, as far as they exist.
ALGORITHMS = {
    **{
        name: (LOCAL if name in FEDERATED else limit_inner_steps(name, 2), 10, count_servers(name))
        for name in DATA_PARALLEL
        if name != 'fedasync'  # its rule gets one update at a time
        if any(role.tries_rule for role in roles_of(read_defaults(name)).values())
    },
    'all_reduce': ({}, 10, 0),
    'diloco': (LOCAL, 10, 1),
    'streaming_diloco': ({'local_steps': 4, 'fragments': 2}, 10, 0),
    'decoupled_diloco': ({'local_steps': 4, 'fragments': 2, 'quorum': 10}, 10, 1),
    'sparse_loco': (LOCAL | {'compression': []}, 10, 0),
    'noloco': (LOCAL | {'group': 10}, 10, 0),
    'fedavg': (LOCAL | {'clients_per_round': 14}, 20, 1),
    'fedbuff': (LOCAL | {'buffer_size': 10, 'concurrency': 20, 'staleness_exponent': 0}, 20, 1),
    'hierarchical_fedavg': (LOCAL | {'edge_rounds': 2}, 20, 3),
    'guanyu': ({'byzantine': {'workers': 2, 'servers': 0}}, 10, 3),
    'gossip': ({'overlay': 'complete'}, 10, 0),
}


def run(simulate, name, rule, attack, options=None, **more):
    defaults, workers, servers = ALGORITHMS[name]
    nodes = [node for node in (0, 1, 10, 11) if node < workers]
    training = {name: {**defaults, **(options or {}), 'aggregation': rule}}
    return simulate(training, attack, workers=workers, servers=servers, nodes=nodes, **more)


# Gossip adds the peer's own model, Gauntlet rescales the updates, and DeMo compresses.
@pytest.mark.slow
@pytest.mark.parametrize('name', sorted({*ALGORITHMS} - {'gossip', 'gauntlet', 'demo'}))
def test_an_attack_foresees_the_inputs_of_the_rule(simulate, install, name):
    foreseen, received = [], []

    def rows(vectors):  # attacks see a change with the sign of a gradient
        return Counter(np.abs(row).tobytes() for row in vectors)

    @AttackProperties(tries_rule=True)
    def attack(view):
        sent = np.full_like(view.mean, MARK)
        foreseen.append(rows(view.received(sent)))
        return sent

    def rule(vectors):
        if (np.abs(vectors) == MARK).all(axis=1).sum() > 1:
            received.append(rows(vectors))
        return vectors.mean(axis=0)

    install(attack, ATTACKS)
    install(rule)
    run(simulate, name, 'custom', 'custom', rounds=2, options={'compression': []})
    assert received
    assert all(inputs in foreseen for inputs in received)


@pytest.mark.slow
@pytest.mark.parametrize('name', ALGORITHMS)
def test_an_adaptive_attack_does_at_least_as_well_as_its_fixed_version(simulate, name):
    optimizer = {'sgd': {'lr': 0.01 if name == 'demo' else 0.3}}  # DeMo takes sign steps
    # The attack maximizes one round's damage. A validator's scores make later rounds incomparable.
    rounds = 1 if name == 'gauntlet' else 4
    options = {'axes': 1} if name == 'moshpit' else {}  # the rule needs rows of seven
    fixed, adaptive = (
        run(simulate, name, RULE, attack, options, rounds=rounds, optimizer=optimizer)
        for attack in ({'alie': {'z': 1}}, 'alie_optimized')
    )
    assert adaptive.detection_recall <= fixed.detection_recall + 0.05
    if name != 'gossip':  # it has no common aggregate
        assert adaptive.aggregate_distance >= fixed.aggregate_distance


FEEDBACK = {'compression': [{'top_k': {'fraction': 0.2}}, 'error_feedback']}


@pytest.mark.slow
@pytest.mark.parametrize(
    ('name', 'options'),
    [
        ('demo', {}),
        ('parameter_server', FEEDBACK),
        ('fedavg', FEEDBACK),
        ('hierarchical_fedavg', FEEDBACK),
        ('streaming_diloco', FEEDBACK),
        ('sparse_loco', FEEDBACK),
    ],
)
def test_an_attack_foresees_the_residuals_of_error_feedback(simulate, install, name, options):
    """The rule's real inputs are among those on which the attack has tried it."""
    tried, received, is_trial = [], [], []

    @AttackProperties(tries_rule=True)
    def attack(view):
        is_trial.append(True)
        view.outcome(9 * view.mean)  # must leave no trace in any residual
        view.outcome(view.mean + view.deviation)
        is_trial.clear()
        return view.mean + view.deviation

    def rule(vectors):
        if (tried or is_trial) and len(vectors) > 2:  # not the edge servers' models
            (tried if is_trial else received).append(Counter(row.tobytes() for row in vectors))
        return vectors.mean(axis=0)

    install(attack, ATTACKS)
    install(rule)
    result = run(simulate, name, 'custom', 'custom', options, rounds=3)
    foreseen = [inputs in tried for inputs in received]
    assert sum(foreseen) >= 3
    assert foreseen.count(False) == hasattr(result, 'lie_error')  # it takes one unattacked call
    assert 'ineffective_attack' not in getattr(result, 'warning_kinds', ())


@pytest.mark.slow
@pytest.mark.parametrize(
    ('stage', 'warns'), [({'top_k': {'fraction': 0.5}}, True), ('float16', False)], ids=str
)
def test_a_search_that_ignores_compressed_model_differences_is_reported(simulate, stage, warns):
    attack = {'alie_optimized': {'evaluations': 10}}
    result = run(simulate, 'gossip', RULE, attack, {'compression': [stage]}, rounds=1)
    assert ('ineffective_attack' in getattr(result, 'warning_kinds', ())) == warns


def test_an_adaptive_attack_queries_the_weighted_rule(simulate, install):
    expected = []

    @AttackProperties(tries_rule=True)
    def attack(view):
        expected.append(view.outcome(view.mean * 3))
        return view.mean * 3

    install(attack, ATTACKS)
    case = {'partition': {'quantity': {'alpha': 1}}, 'rounds': 1}
    for rule in ('mean', 'geometric_median'):
        training = {'fedavg': {**LOCAL, 'aggregation': rule}}
        with_attack = simulate(training, 'custom', **case).model
        initial = simulate(training, 'zero', attackers=10, **case).model
        np.testing.assert_allclose(initial - with_attack, expected.pop(), atol=1e-5)


@pytest.mark.slow
@pytest.mark.parametrize('seed', [1, 3])
def test_model_replacement_uses_its_sample_weight(simulate, seed):
    """With a tiny honest learning rate, the new model is the attacker's own."""
    case = {'attackers': 1, 'rounds': 1, 'seed': seed, 'partition': {'quantity': {'alpha': 1}}}
    case |= {'optimizer': {'sgd': {'lr': 1e-9}}, 'lr': 0.3}
    weighted, uniform = (
        simulate({'fedavg': {**LOCAL, 'weighting': weighting}}, 'model_replacement', **case).model
        for weighting in ('samples', 'uniform')
    )
    np.testing.assert_allclose(weighted, uniform, atol=1e-5)


@pytest.mark.parametrize(
    'stages', [['float16'], [{'top_k': {'fraction': 0.9}}, 'float16']], ids=str
)
def test_mpaf_saturates_in_half_precision(simulate, install, stages):
    largest = []

    def rule(vectors):
        largest.append(np.abs(vectors).max())
        return np.median(vectors, axis=0)

    install(rule)
    simulate(
        {'fedavg': {**LOCAL, 'aggregation': 'custom', 'compression': stages}}, 'mpaf', rounds=1
    )
    assert largest[-1] == 65504


def test_an_attack_that_overflows_in_compression_is_reported(simulate):
    stages = [{'top_k': {'fraction': 0.1}}, 'float16', 'error_feedback']
    result = simulate({'fedavg': {**LOCAL, 'aggregation': 'median', 'compression': stages}}, 'mpaf')
    assert 'ineffective_attack' in result.warning_kinds


@pytest.mark.parametrize('nodes', [[0, 1], [18, 19]], ids=str)
def test_detection_counts_every_edge_server(simulate, nodes):
    """Two edge servers reject 4 updates each, and 2 of these 8 are Byzantine."""
    training = {'hierarchical_fedavg': {**LOCAL, 'aggregation': RULE}}
    attack = {'sign_flip': {'factor': 10}}
    result = simulate(training, attack, workers=20, servers=3, nodes=nodes, rounds=1)
    assert (result.detection_recall, result.detection_precision) == (1.0, 0.25)


@pytest.mark.slow
@pytest.mark.parametrize('name', ['parameter_server', 'all_reduce', 'diloco', 'fedavg'])
def test_train_loss_leaves_out_the_attackers(simulate, name):
    """In the first round, the honest losses cannot depend on the attack."""
    losses = [
        run(simulate, name, RULE, attack, rounds=1).train_loss for attack in ('label_flip', 'zero')
    ]
    assert losses[0] == losses[1]


@pytest.mark.slow
@pytest.mark.parametrize('name', ALGORITHMS)
def test_no_metric_depends_on_an_attackers_own_loss(simulate, name):
    """Attackers that send zeros have the same effect with and without poisoned labels."""
    small = {'rounds': 2, 'model': {'mlp': {'hidden': [4]}}}
    poisoned, clean = (
        {key: value for key, value in vars(result).items() if isinstance(value, float)}
        for attack in (['label_flip', 'zero'], 'zero')
        for result in [run(simulate, name, 'median', attack, **small)]
    )
    assert 'train_loss' in clean
    different = {key for key in clean if poisoned[key] != pytest.approx(clean[key], nan_ok=True)}
    # `lie_error` compares with the attackers' own updates.
    assert different <= {'wall_seconds', 'messages_per_wall_second', 'lie_error'}


def test_attackers_with_own_settings_train_like_workers_with_these_settings(simulate):
    no_flip = {'label_flip': {'source': 1, 'target': 1}}
    own = simulate({'fedavg': {'local_epochs': 1}}, no_flip, attackers=10, lr=0.05, local_epochs=2)
    honest = simulate({'fedavg': {'local_epochs': 2}}, optimizer={'sgd': {'lr': 0.05}})
    np.testing.assert_allclose(own.model, honest.model, atol=1e-5)
    assert own.simulated_seconds == pytest.approx(honest.simulated_seconds)


@pytest.mark.parametrize('attacker', [0, 3])
def test_one_attacker_keeps_its_learning_rate_among_honest_workers(simulate, attacker):
    """After one step of SGD, the average model is linear in each worker's learning rate."""
    no_flip = {'label_flip': {'source': 1, 'target': 1}}
    low, middle, high = (
        simulate({'fedavg': {'local_steps': 1}}, no_flip, nodes=[attacker], lr=lr, rounds=1).model
        for lr in (0.1, 0.2, 0.4)
    )
    assert np.abs(middle - low).max() > 1e-4
    np.testing.assert_allclose(high - low, 3 * (middle - low), atol=1e-6)


def test_own_settings_apply_only_during_the_attack(simulate):
    training = {'fedavg': LOCAL}
    late = simulate(training, 'backdoor', lr=5.0, local_epochs=2, **{'from': '9 rounds'})
    np.testing.assert_allclose(late.model, simulate(training).model, atol=1e-6)


def test_own_settings_without_local_training_are_reported(simulate):
    assert 'no_effect' in simulate('parameter_server', 'backdoor', lr=0.01).warning_kinds


SCENARIO = """\
stop: {rounds: 1}
cluster: {topology: {star: {workers: 10, servers: 1}}}
learning: {data: digits, model: linear, optimizer: {sgd: {lr: 0.1}}}
training: {parameter_server: {aggregation: {nnm: {rule: trimmed_mean}}}}
adversary: {workers: {count: 4, attack: alie, assumed_count: 2}}
"""


def test_rules_can_be_given_the_wrong_f():
    [spec] = load_text(SCENARIO)
    rule = spec.scenario.training.options['aggregation']
    assert (rule.options['f'], rule.options['rule'].options['f']) == (2, 2)
    assert not any('no effect' in warning for warning in spec.warnings)
    [spec] = load_text(SCENARIO, sets=['training.parameter_server.aggregation=median'])
    assert any('assumed_count` has no effect' in warning for warning in spec.warnings)


@pytest.mark.parametrize(
    ('options', 'message'),
    [('{patch: 9}', 'at most 8'), ('{patch: 2, features: 2}', 'only one of them')],
)
def test_an_impossible_trigger_is_rejected(options, message):
    with pytest.raises(ScenarioError, match=message):
        load_text(SCENARIO, sets=[f'adversary.workers.attack={{backdoor: {options}}}'])
