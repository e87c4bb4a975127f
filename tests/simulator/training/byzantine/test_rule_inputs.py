"""The inputs that a custom rule can ask for, in real runs."""

import numpy as np
import pytest

from bosphorus.plugin import Outcome, RuleProperties
from bosphorus.simulator.assembly.setup import build_setup
from bosphorus.simulator.diagnostics.errors import PluginError
from tests.simulator.training.byzantine.conftest import scenario
from tests.simulator.training.conftest import messages

ROOT = {'server_samples': 100}


def server(rule, **options):
    return {'parameter_server': {'aggregation': rule, **options}}


@pytest.mark.parametrize(
    ('algorithm', 'servers'), [('parameter_server', 1), ('fedavg', 1), ('all_reduce', 0)]
)
def test_a_rule_gets_the_inputs_that_it_names(simulate, install, algorithm, servers):
    calls = []

    def custom(vectors, senders, round, state, layers, model):  # noqa: A002
        state['calls'] = state.get('calls', 0) + 1
        calls.append((senders, round, state['calls'], layers, model, vectors.mean(axis=0)))
        return vectors.mean(axis=0)

    install(custom)
    result = simulate({algorithm: {'aggregation': 'custom'}}, workers=4, servers=servers)
    senders, rounds, counts, layers, models, means = zip(*calls, strict=True)
    assert set(senders) == {(0, 1, 2, 3)}
    assert rounds == counts == (1, 2, 3)
    assert [tensor.shape for tensor in layers[0]] == [(64, 32), (32,), (32, 10), (10,)]
    assert [tensor.place.stop for tensor in layers[0]] == [2048, 2080, 2400, 2410]
    step = 1.0 if algorithm == 'fedavg' else -0.3
    for model, mean, following in zip(models, means, [*models[1:], result.model], strict=True):
        np.testing.assert_allclose(model + step * mean, following, atol=1e-6)


def test_each_shard_has_its_own_layers_and_state(simulate, install):
    seen = set()

    def custom(vectors, state, layers):
        state['calls'] = state.get('calls', 0) + 1
        seen.add((state['calls'], *(tensor.shape for tensor in layers)))
        assert layers[-1].place.stop == vectors.shape[1]
        return vectors.mean(axis=0)

    install(custom)
    simulate(server('custom'), servers=2, rounds=1)
    assert seen == {(1, (1205,)), (1, (843,), (32,), (32, 10), (10,))}


def test_each_peer_has_its_own_state(simulate, install):
    seen = []

    def custom(vectors, senders, round, state):  # noqa: A002
        seen.append((state.setdefault('peer', senders[0]), senders[0], round))
        return vectors.mean(axis=0)

    install(custom)
    simulate({'gossip': {'aggregation': 'custom', 'overlay': 'ring'}}, workers=4, servers=0)
    assert sorted(seen) == [(peer, peer, round_) for peer in range(4) for round_ in (1, 2, 3)]


@pytest.mark.parametrize('steps', [1, 3])
def test_the_server_update_is_a_workers_update_on_the_root_data(simulate, install, steps):
    calls = []

    def custom(vectors, model, server_update):
        calls.append((model, server_update))
        return vectors.mean(axis=0)

    install(custom)
    case = {'server_samples': 20, 'batch_size': 20}
    simulate(server('custom', local_steps=steps), **case)
    setup = build_setup(scenario(server('custom'), **case)).learning
    root = setup.data.held_out.server
    inputs, targets = (array[root][None] for array in setup.data.train)
    assert len(calls) == 3
    for model, update in calls:
        trained = model
        for _ in range(steps):
            gradient = setup.model.losses_and_gradients(trained[None], inputs, targets)[1][0]
            trained = trained - np.float32(0.3) * gradient
        np.testing.assert_allclose(update, gradient if steps == 1 else trained - model, atol=1e-5)


def test_the_server_update_takes_simulated_time(simulate):
    def seconds(every):
        rule = {'aflguard': {'server_update_every': every}}
        return simulate(server(rule), rounds=4, **ROOT).simulated_seconds

    forward = build_setup(scenario('parameter_server')).learning.model.forward_flops
    assert seconds(1) - seconds(2) == pytest.approx(2 * 3 * 32 * forward / 10e6)


def test_an_adaptive_attack_does_not_change_the_rules_state(simulate, install):
    counts = []

    @RuleProperties(uses=('state', 'round'))
    def custom(vectors, context):
        context.state['calls'] = context.state.get('calls', 0) + 1
        counts.append(context.state['calls'] - context.round)
        return np.median(vectors, axis=0)

    install(custom)
    simulate(server('custom'), 'agr_tailored')
    assert len(counts) > 3 * 10
    assert set(counts) == {0}


@pytest.mark.parametrize('as_mask', [True, False])
def test_a_custom_rule_reports_its_selection(simulate, install, as_mask):
    def custom(vectors):
        keep = np.linalg.norm(vectors, axis=1) < 100
        return Outcome(vectors[keep].mean(axis=0), keep if as_mask else np.flatnonzero(keep))

    install(custom)
    result = simulate(server('custom'), 'gaussian')
    assert (result.detection_precision, result.detection_recall) == (1, 1)


def test_a_selection_outside_the_rows_is_an_error(simulate, install):
    install(lambda vectors: Outcome(vectors[0], [10]))
    with pytest.raises(PluginError, match='row indices from 0 to 9'):
        simulate(server('custom'))


def test_an_unknown_input_is_an_error():
    with pytest.raises(ValueError, match='must be a tuple of names from senders, round,'):
        RuleProperties(uses=('sender',))


@pytest.mark.parametrize(
    ('training', 'servers', 'expected'),
    [
        ({'all_reduce': {'aggregation': 'fltrust'}}, 0, 'requires a server with a root dataset'),
        (server('fltrust'), 2, 'Set `shards: 1`'),
        ({'gossip': {'aggregation': 'fltrust', 'overlay': 'ring'}}, 0, 'gossip does not have'),
        ({'gossip': {'aggregation': 'lasa', 'overlay': 'ring'}}, 0, 'is defined on updates'),
        ({'gossip': {'aggregation': {'cs_plus': {'f': 1}}, 'overlay': 'ring'}}, 0, 'more than 2f'),
    ],
)
def test_rules_that_do_not_fit_are_rejected_before_the_run(training, servers, expected):
    assert expected in str(messages(scenario(training, servers=servers)))


def test_balance_needs_a_number_of_rounds():
    case = scenario({'gossip': {'aggregation': 'balance', 'overlay': 'ring'}}, servers=0)
    case = case.model_copy(update={'stop': type(case.stop)(epochs=1)})
    assert 'Set `stop.rounds`' in str(messages(case))


def test_missing_root_data_names_the_key():
    assert 'Set `learning.server_samples`' in str(messages(scenario(server('fltrust'))))


def test_workers_in_a_ring_can_use_an_attack_that_needs_the_model():
    assert not messages(scenario('all_reduce', 'mpaf', servers=0))


@pytest.mark.slow
@pytest.mark.parametrize('rule', ['fltrust', {'nnm': {'f': 1, 'rule': 'fltrust'}}], ids=str)
def test_batch_norm_statistics_do_not_need_the_inputs(simulate, rule):
    model = {'mlp': {'hidden': [8], 'batch_norm': True}}
    assert simulate(server(rule), model=model, rounds=10, **ROOT).test_accuracy > 0.3


@pytest.mark.parametrize('rule', ['balance', {'multi_krum': {'f': 2, 'keep': 8}}], ids=str)
def test_gossip_rules_that_select_report_their_detection(simulate, rule):
    training = {'gossip': {'aggregation': rule, 'overlay': 'complete'}}
    result = simulate(training, 'gaussian', attackers=2, servers=0)
    assert (result.detection_precision, result.detection_recall) == (1, 1)


def test_a_rule_with_inputs_works_in_an_attacked_all_reduce(simulate, install):
    rounds = []

    def custom(vectors, round):  # noqa: A002
        rounds.append(round)
        return np.median(vectors, axis=0)

    install(custom)
    simulate({'all_reduce': {'aggregation': 'custom'}}, 'sign_flip', servers=0)
    assert rounds == [1, 2, 3]


def test_the_cost_of_smeas_search_does_not_grow_with_the_simulated_model(simulate):
    def extra_seconds(**learning):
        one, three = (simulate(server({'smea': {'f': f}}), **learning) for f in (1, 3))
        return three.simulated_seconds - one.simulated_seconds

    assert extra_seconds(simulate_as={'size': {'parameters': 241_000}}) == pytest.approx(
        extra_seconds()
    )
