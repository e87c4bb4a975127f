"""Client sampling, deadlines, and how the algorithms cope with churn, attacks and compression."""

import numpy as np
import pytest
from pydantic import ValidationError

from bosphorus.simulator.contracts.runs import SMALL
from bosphorus.simulator.diagnostics.errors import PluginError, ScenarioError, StalledError
from bosphorus.simulator.diagnostics.notices import collect_warnings
from bosphorus.simulator.diagnostics.tracebacks import own_traceback
from bosphorus.simulator.registry import KINDS, SAMPLERS
from bosphorus.simulator.scenario import load_text
from bosphorus.simulator.scenario.spec import to_yaml
from bosphorus.simulator.training.algorithms.federated.sampling import (
    Clients,
    by_size,
    poisson,
    uniform,
)
from tests.algorithms import FEDERATED
from tests.simulator.training.conftest import messages, table
from tests.simulator.training.federated.conftest import scenario

EQUAL = {'partition': 'iid'}  # 30 samples per client: an epoch takes 27 ms
SLOW = {'stragglers': {'slow_nodes': {'nodes': [0, 1], 'factor': 10}}}
ALGORITHMS = {
    **{name: {'clients_per_round': 6} for name in FEDERATED},
    'fedasync': {'concurrency': 6},
    'fedbuff': {'concurrency': 6, 'buffer_size': 5},
    'hierarchical_fedavg': {'clients_per_round': 4},
}


@pytest.mark.slow
@pytest.mark.parametrize(
    ('sampler', 'count', 'expected'),
    [
        (uniform, 2, [0.5, 0.5, 0, 0.5, 0.5]),
        (by_size, 1, [0.1, 0.2, 0, 0.3, 0.4]),
        (by_size, 2, [0.2, 0.4, 0, 0.6, 0.8]),
        (by_size, 3, [1 / 3, 2 / 3, 0, 1, 1]),
        (poisson, 2, [0.4, 0.4, 0, 0.4, 0.4]),
    ],
)
def test_inclusion_probabilities_match_the_sampler(sampler, count, expected):
    clients = Clients(np.array([0, 1, 3, 4]), np.array([1, 2, 9, 3, 4]), None, None, 1)
    rng = np.random.default_rng(0)
    selected = np.concatenate([sampler(clients, count, rng) for _ in range(2000)])
    np.testing.assert_allclose(np.bincount(selected) / 2000, expected, atol=0.035)


@pytest.mark.slow
@pytest.mark.parametrize(('written', 'count'), [(3, 3), ('25%', 2), (0.5, 4), ('1%', 1), (1, 1)])
def test_clients_per_round_is_a_count_or_a_percentage(simulate, written, count):
    result = simulate({'fedavg': {'clients_per_round': written}}, rounds=2)
    assert [len(set(cohort)) for cohort in result.cohorts] == [count, count]
    training = result.scenario.training
    assert KINDS.read(training.plain()) == training


@pytest.fixture
def sampler():
    yield lambda function: SAMPLERS.add({'custom': function}, 'test')
    SAMPLERS.remove('test')


def test_a_custom_sampler_sees_the_history(simulate, sampler):
    seen = []

    def least_used(clients, count, rng):
        seen.append(clients.response_times.copy())
        order = np.argsort(clients.times_selected[clients.available], kind='stable')
        return clients.available[order[:count]]

    sampler(least_used)
    options = {'clients_per_round': 3, 'sampling': 'custom'}
    result = simulate({'fedavg': options}, rounds=3, learning=EQUAL, cluster=SLOW)
    assert [*map(sorted, result.cohorts)] == [[0, 1, 2], [3, 4, 5], [0, 6, 7]]
    np.testing.assert_allclose(seen[1][:4], [0.274, 0.274, 0.031, np.nan], atol=0.002)


@pytest.mark.slow
@pytest.mark.parametrize(
    ('selection', 'problem'),
    [
        ([1, 1], 'client 1 was selected twice'),
        ([99], 'client 99 is not available'),
        (3, 'the sampler returned '),
    ],
)
def test_a_wrong_selection_is_explained(simulate, sampler, selection, problem):
    sampler(lambda clients, count, rng: selection)
    with pytest.raises(PluginError, match=problem):
        simulate({'fedavg': {'sampling': 'custom'}})


def test_a_deadline_drops_late_clients(simulate):
    result = simulate({'fedavg': {'deadline': '100 ms'}}, learning=EQUAL, cluster=SLOW, rounds=1)
    assert sorted(result.cohorts[0]) == [2, 3, 4, 5, 6, 7]
    assert result.summary['simulated_seconds'] == pytest.approx(0.1, abs=0.003)
    assert (result.summary['late_updates'], result.summary['samples']) == (2, 6 * 30)


def test_a_late_client_is_not_selected_while_it_works(simulate):
    result = simulate({'fedavg': {'deadline': '100 ms'}}, learning=EQUAL, cluster=SLOW, rounds=9)
    starts = table(result.folder, 'messages').query('kind == "task" and target == 0')['sent_ns']
    assert len(starts) == 2
    assert np.diff(starts) >= 0.27e9


def test_over_selection_uses_the_first_updates(simulate):
    options = {'clients_per_round': 6, 'over_selection': 1.3}
    result = simulate({'fedavg': options}, learning=EQUAL, cluster=SLOW, rounds=1)
    assert sorted(result.cohorts[0]) == [2, 3, 4, 5, 6, 7]
    assert result.summary['simulated_seconds'] < 0.04


def test_a_round_without_enough_updates_keeps_the_model_and_warns(simulate):
    options = {'deadline': '100 ms', 'aggregation': {'krum': {'f': 2}}}
    result = simulate({'fedavg': options}, learning=EQUAL, cluster=SLOW, rounds=2)
    assert result.summary['failed_rounds'] == 2
    assert result.summary['samples'] == 0
    np.testing.assert_array_equal(result.models[0], result.models[1])
    assert 'too few updates' in result.warnings


def test_partial_work_lets_slow_clients_meet_the_deadline(simulate):
    options = {'local_epochs': 5, 'deadline': '600 ms', 'partial_work': True}
    result = simulate({'fedprox': options}, learning=EQUAL, cluster=SLOW, rounds=2)
    assert result.summary['late_updates'] == 0
    assert result.summary['samples'] == 2 * 30 * (6 * 5 + 2 * 2)


def test_partial_work_without_slow_clients_is_plain_fedprox(simulate):
    learning = {'optimizer': {'sgd': {'lr': 0.05, 'momentum': 0.5}}, 'lr_schedule': SCHEDULE}
    options = {'local_epochs': 2.5, 'deadline': '9 s', 'mu': 0.5}
    whole = simulate({'fedprox': options}, learning=learning)
    parts = simulate({'fedprox': options | {'partial_work': True}}, learning=learning)
    np.testing.assert_allclose(parts.models, whole.models, atol=1e-6)


SCHEDULE = {'cosine': {'rounds': 4}}


def test_local_epochs_are_sampled_for_each_task(simulate):
    options = {'local_epochs': {'choice': {'values': [1, 3]}}}
    spans = table(simulate({'fedavg': options}, learning=EQUAL).folder, 'spans')
    spans = spans[spans['activity'] == 'compute']
    epochs = ((spans['end_ns'] - spans['start_ns']) / 27e6).round(3)
    assert set(epochs) == {1, 3}
    assert epochs.groupby(spans['device']).nunique().max() == 2


def test_local_steps_replace_epochs(simulate):
    assert simulate({'fedavg': {'local_steps': 1}}).summary['samples'] == 4 * 8 * 8


def crash(devices, at, until):
    return {'churn': {'devices': devices, 'at': at, 'until': until}}


@pytest.mark.parametrize('name', ['fedavg', 'fedbuff'])
def test_only_online_clients_are_selected_and_the_server_waits_for_one(simulate, name):
    faults = [crash([0, 1, 2], '10 ms', '100 s'), crash([3, 4, 5, 6, 7], '10 ms', '1 s')]
    result = simulate(name, cluster={'faults': faults})
    assert result.summary['lost_updates'] >= 7
    assert set(result.cohorts[-1]) <= {3, 4, 5, 6, 7}
    assert 1 < result.summary['simulated_seconds'] < 2


@pytest.mark.slow
@pytest.mark.parametrize('name', ALGORITHMS)
def test_algorithms_learn_with_compression_a_robust_rule_an_attack_and_churn(simulate, name):
    options = {
        'aggregation': 'median',
        'compression': [{'top_k': {'k': 9}}, 'error_feedback'],
        'local_epochs': 2,
    }
    if name == 'fedasync':  # a round has one update, which cannot be outvoted
        options['aggregation'] = {'clipping': {'radius': 0.3, 'rule': 'mean'}}
    result = simulate(
        {name: ALGORITHMS[name] | options},
        servers=3 if name == 'hierarchical_fedavg' else 1,
        rounds=80 if name == 'fedasync' else 8,
        learning=EQUAL,
        cluster={'faults': [crash([3], '20 ms', '200 ms'), crash([6], '80 ms', '150 ms')]},
        adversary={'workers': {'nodes': [0], 'attack': [{'sign_flip': {'factor': 50}}, 'flood']}},
    )
    losses = result.metrics.query('metric == "test_loss"')['value']
    assert losses.iloc[-1] < 0.6 * losses.iloc[0]
    assert result.summary['lost_updates'] > 0
    assert result.summary['compression_ratio'] > 1


def test_the_cloud_continues_while_an_edge_server_is_down(simulate):
    faults = [crash([9], '30 ms', '150 ms')]
    result = simulate('hierarchical_fedavg', servers=3, learning=EQUAL, cluster={'faults': faults})
    assert set(result.cohorts[1]) == {4, 5, 6, 7}
    assert set(result.cohorts[-1]) == set(range(8))


@pytest.mark.parametrize(('batch_size', 'warns'), [(8, True), ('full', False)])
def test_weighted_warns_if_all_workers_process_equally_many_samples(simulate, batch_size, warns):
    training = {'parameter_server': {'weighted': True, 'local_steps': 2}}
    result = simulate(training, learning={'batch_size': batch_size}, rounds=1)
    assert ('`weighted` had no effect' in result.warnings) == warns


def test_scaffold_sends_twice_as_much_as_fedavg(simulate):
    tasks = 4 * 8
    assert simulate('fedavg').summary['bytes'] == tasks * 2 * 18 * 4
    assert simulate('scaffold').summary['bytes'] == tasks * (4 * 18 * 4 + 8)


@pytest.mark.parametrize(
    ('training', 'problem'),
    [
        ({'fedavg': {'clients_per_round': 0}}, 'Expected a number of clients'),
        ({'fedavg': {'clients_per_round': '120%'}}, 'percentage up to 100%'),
        ({'fedavg': {'local_epochs': 2, 'local_steps': 5}}, 'mutually exclusive'),
        ({'fedavg': {'weighting': 'samples', 'aggregation': 'median'}}, 'does not support weights'),
        ({'fedprox': {'partial_work': True}}, 'requires a deadline'),
        ({'fedasync': {'hinge_slope': 2}}, 'only to `staleness_function: hinge`'),
        ({'fedbuff': {'sampling': 'poisson'}}, 'requires synchronous rounds'),
        ({'fedavg': {'local_layers': ['head'], 'aggregation': 'lasa'}}, 'requires the whole model'),
        ({'scaffold': {'aggregation': 'fltrust'}}, 'a reference update from the server'),
    ],
)
def test_contradictory_options_are_rejected(training, problem):
    with pytest.raises(ValidationError, match=problem):
        scenario(training)


@pytest.mark.parametrize(
    ('training', 'sections', 'problem'),
    [
        ({'fedavg': {'clients_per_round': 9}}, {}, 'clients per server (8), found 9'),
        ({'fedavg': {'over_selection': 1.3}}, {}, '`over_selection` has no effect'),
        (
            {'fedavg': {'clients_per_round': 3, 'aggregation': {'krum': {'f': 1}}}},
            {},
            'found n=3 and f=1. Reduce `f` or increase `clients_per_round`.',
        ),
        ({'fedavg': {'aggregation': {'krum': {'f': 3}}}}, {}, 'Reduce `f` or add workers.'),
        (
            {'fedbuff': {'buffer_size': 8, 'aggregation': {'krum': {'f': 3}}}},
            {},
            'found n=8 and f=3. Reduce `f` or increase `buffer_size`.',
        ),
        (
            {'hierarchical_fedavg': {'cloud_aggregation': {'krum': {'f': 1}}}},
            {'servers': 3},
            'f=1. Here n is the number of edge servers. Reduce `f` or add servers.',
        ),
        ({'fedavg': {'local_layers': ['haed']}}, {}, 'head'),
        ({'fedavg': {'local_layers': ['head']}}, {}, 'nothing would be shared'),
        ({'fedavg': {'local_layers': ['normalization']}}, {}, 'no normalization layers'),
        ({'fedbuff': {'concurrency': 9}}, {}, 'number of clients (8), found 9'),
        ('fedavg', {'servers': 2}, 'the topology has 2'),
        ('hierarchical_fedavg', {}, 'at least 2 servers'),
        ('scaffold', {'learning': {'optimizer': 'adam'}}, 'requires `sgd`'),
        ('fednova', {'learning': {'optimizer': 'adam'}}, 'requires `sgd`'),
    ],
)
def test_invalid_federated_settings_are_rejected_before_the_run(training, sections, problem):
    [message] = messages(scenario(training, **sections))
    assert problem in message


@pytest.mark.parametrize(
    ('training', 'advice'),
    [
        ({'fedavg': {'weighted': True}}, 'weighting: samples'),
        (
            {'scaffold': {'privacy': {'clip': 1, 'noise_multiplier': 1}}},
            'available only in `fedavg`',
        ),
    ],
)
def test_options_of_other_algorithms_get_advice(training, advice):
    with pytest.raises(ScenarioError, match=advice):
        load_text(to_yaml({**SMALL, 'training': training}), 'case')


@pytest.mark.parametrize('name', ['fedavg', 'fedbuff'])
def test_clients_that_start_offline_are_not_selected(simulate, name):
    result = simulate(name, cluster={'faults': [crash([0, 1, 2], '0 s', '100 s')]})
    assert result.summary['lost_updates'] == 0
    assert set(result.cohorts[0]) <= {3, 4, 5, 6, 7}


@pytest.mark.parametrize(
    ('training', 'count', 'remedy'),
    [
        ('fedavg', 2, 'Set `deadline`, or set `over_selection`'),
        (
            {'scaffold': {'clients_per_round': 6, 'over_selection': 1.1}},
            4,
            'Set `deadline`, or increase `over_selection`',
        ),
        ({'fedbuff': {'concurrency': 2}}, 4, 'Set `concurrency` to more than'),
    ],
)
def test_a_stall_from_withheld_updates_names_the_remedy(simulate, training, count, remedy):
    with pytest.raises(StalledError, match=remedy) as error:
        simulate(training, adversary={'workers': {'count': count, 'attack': 'withhold'}})
    assert 'waiting for task' not in str(error.value)
    assert 'device 8 has been waiting for update' in str(error.value)
    assert 'numpy' not in own_traceback(error.value)


def test_a_stall_despite_a_deadline_does_not_ask_for_one(simulate):
    with pytest.raises(StalledError, match='no other client is left') as error:
        simulate(
            {'fedavg': {'deadline': '1 s'}},
            adversary={'workers': {'nodes': [0, 1], 'attack': 'withhold'}},
            cluster={'faults': [{'churn': {'devices': '2..7', 'at': '1 ms'}}]},
        )
    assert 'deadline' not in str(error.value)


@pytest.mark.parametrize(
    ('training', 'noun'),
    [('fedavg', 'client'), ('fedbuff', 'client'), ('parameter_server', 'worker')],
)
def test_a_stall_reports_that_no_client_is_left(simulate, training, noun):
    cluster = {'faults': [{'churn': {'devices': '0..11', 'at': '1 ms'}}]}
    with pytest.raises(StalledError, match=f'All {noun}s are offline.* 11 other devices are down'):
        simulate(training, clients=12, cluster=cluster)


def test_delayed_updates_arrive_just_before_the_deadline(simulate):
    training = {'fedavg': {'deadline': '1 s'}}
    adversary = {'workers': {'count': 1, 'attack': 'delay'}}  # two would compete for a link
    assert not messages(scenario(training, adversary=adversary))
    summary = simulate(training, adversary=adversary, rounds=2).summary
    assert summary['used_updates'] == 16
    assert summary['simulated_seconds'] == pytest.approx(2, abs=0.02)


@pytest.mark.parametrize(('factor', 'is_capped'), [(2, False), (2.1, True), (13, True)])
def test_capped_over_selection_warns(factor, is_capped):
    with collect_warnings() as warnings:
        assert not messages(
            scenario({'fedavg': {'clients_per_round': 4, 'over_selection': factor}})
        )
    assert any('Use a factor of at most 2.' in warning for warning in warnings) == is_capped


@pytest.mark.parametrize('training', ['fednova', 'scaffold'])
@pytest.mark.parametrize('shorthand', ['momentum', 'nesterov'])
def test_drift_correction_accepts_the_shorthands_of_sgd(simulate, training, shorthand):
    assert not messages(scenario(training, learning={'optimizer': shorthand}))
    sgd = {'sgd': {'momentum': 0.9, 'nesterov': shorthand == 'nesterov'}}
    short, spelled_out = (
        simulate(training, rounds=2, learning={'optimizer': optimizer}).summary['test_loss']
        for optimizer in (shorthand, sgd)
    )
    assert short == spelled_out
