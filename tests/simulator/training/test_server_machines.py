"""A synchronous server on GPU nodes: sums within machines, buckets, and servers on the machines.

Expected times are closed forms. The gradient has 1 GB, a step takes 3 s, of which the backward pass
takes 2 s, and a network card carries 1 GB/s.
"""

from itertools import count
from types import SimpleNamespace

import numpy as np
import pytest
import yaml
from pytest import approx

from bosphorus.simulator.assembly.predictions import predict_metrics
from bosphorus.simulator.diagnostics.errors import ScenarioError
from bosphorus.simulator.keys.schema import Scenario
from bosphorus.simulator.scenario.load import load_text
from tests.simulator.training.conftest import model, run, table

GB = 1e9
ROUNDS = 3
INSTANT = '1e9 GB/s'
STAR = {'star': {'workers': 8, 'servers': 2}}


def nodes(**options):
    """Return two machines of four GPUs with one card each, and a server."""
    defaults = {'workers': 8, 'servers': 1, 'gpus_per_node': 4, 'nic': 'per_node'}
    links = {'intra_node_bandwidth': INSTANT, 'intra_node_latency': '0 s'}
    return {'gpu_nodes': defaults | links | options}


def settings(topology, options=None, *, card=1.0, rounds=ROUNDS, adversary=None, **cluster):
    return {
        'name': 'a',
        'stop': {'rounds': rounds},
        'cluster': {
            'topology': topology,
            'link': {'bandwidth': f'{card} GB/s', 'latency': '0 s'},
            'device': {'speed': '1e6 Tflop/s'},  # aggregation takes no time
            **cluster,
        },
        'learning': {
            'data': {'blobs': {'samples': 80, 'dimensions': 7, 'classes': 4}},
            'model': 'linear',
            'batch_size': 1,
            'optimizer': {'sgd': {'lr': 0.1}},
            'simulate_as': {'parameters': 250_000_000, 'flops': '1e6 Tflop'},
        },
        'training': {'parameter_server': options or {}},
        **({'adversary': adversary} if adversary else {}),
    }


def scenario(*args, **options):
    return Scenario.model_validate(settings(*args, **options))


@pytest.fixture
def simulate(tmp_path):
    numbers = count()

    def simulate(*args, **options):
        folder = tmp_path / str(next(numbers))
        summary = run(scenario(*args, **options), folder)
        return SimpleNamespace(
            seconds=summary['simulated_seconds'],
            summary=summary,
            model=model(folder),
            folder=folder,
        )

    return simulate


@pytest.fixture
def step(simulate):
    """Return the time of a round that starts with the previous round's update."""
    return lambda *args, **options: (
        simulate(*args, rounds=2, **options).seconds - simulate(*args, rounds=1, **options).seconds
    )


def crash(device, at, seconds=1.0):
    return {'churn': {'devices': [device], 'at': f'{at} s', 'until': f'{at + seconds} s'}}


def slow(device, factor):
    return {'slow_nodes': {'nodes': [device], 'factor': factor}}


# Sums within machines


@pytest.mark.parametrize(
    ('topology', 'one_way'),
    [
        (nodes(), 2),  # the server's card carries one vector per machine
        (nodes(servers=2), 1),
        (nodes(servers=8), 1),  # a machine's card carries one vector
        (nodes(servers=8, nic='per_gpu'), 1 / 4),  # each GPU's card carries a quarter
        (nodes(workers=7, servers=8), 1),
        (nodes(servers=2, intra_node_bandwidth='3 GB/s'), 1 + 3 / 4 / 3),  # a reduce-scatter
    ],
)
def test_each_machine_sends_and_receives_one_vector(simulate, topology, one_way):
    assert simulate(topology).seconds == approx(ROUNDS * (3 + 2 * one_way))


@pytest.mark.parametrize(
    'options',
    [
        {'aggregation': 'median'},
        {'compression': ['bf16'], 'compression_down': ['bf16']},
        {'sync': {'backup': {'wait_for': 7}}},
        {'sync': 'asp'},
    ],
)
def test_other_servers_exchange_one_vector_per_gpu(simulate, options):
    messages = table(simulate(nodes(), options).folder, 'messages')
    assert ((messages.source == 8) | (messages.target == 8)).all()


def test_tensorflow_on_k80s_is_predicted_within_a_tenth(tmp_path):
    """TensorFlow's benchmarks took 0.81 s per step. With one vector per GPU, it takes 1.9 s."""
    made = settings(nodes(workers=32, gpus_per_node=8, servers=4, intra_node_bandwidth='16 GB/s'))
    made['cluster'] |= {'link': {'bandwidth': '10 Gb/s'}, 'device': {'speed': '1.3 Tflop/s'}}
    made['learning'] |= {'data': 'digits', 'batch_size': 32, 'simulate_as': 'resnet50'}
    summary = run(Scenario.model_validate(made), tmp_path / 'run')
    assert summary['simulated_seconds'] / ROUNDS == approx(0.81, rel=0.1)


def test_recorded_and_predicted_traffic_agree_with_the_closed_form(simulate):
    result = simulate(nodes(servers=2), {'buckets': 4})
    links = table(result.folder, 'links')
    cards = links[links.bandwidth_bps == 8 * GB]
    assert cards['bytes'].tolist() == approx([ROUNDS * GB] * 8)  # four cards, in both directions
    predicted = predict_metrics(scenario(nodes(servers=2), {'buckets': 4}))
    assert result.summary['bytes'] == approx(2 * ROUNDS * 8 * GB) == predicted['bytes']


@pytest.mark.parametrize(
    'topology', [nodes(), nodes(gpus_per_node=3, servers=4), nodes(workers=5, servers=2)]
)
def test_the_predicted_number_of_messages_is_exact(simulate, topology):
    predicted = predict_metrics(scenario(topology))
    assert simulate(topology).summary['messages'] == predicted['messages']


@pytest.mark.parametrize('buckets', [1, 4])
def test_a_sum_in_transit_takes_as_long_as_one_worker_per_node(step, buckets):
    expected = step(nodes(servers=2), {'buckets': buckets}, worker_per_node=True)
    assert step(nodes(servers=2), {'buckets': buckets}) == approx(expected, rel=1e-3)


def test_messages_are_also_predicted_under_an_attack(simulate):
    adversary = {'workers': {'nodes': [1], 'attack': 'sign_flip'}}
    predicted = predict_metrics(scenario(nodes(), adversary=adversary))
    assert simulate(nodes(), adversary=adversary).summary['messages'] == predicted['messages']


def test_an_attacker_joins_the_sum_while_it_does_not_delay(simulate):
    attack = {'nodes': [1], 'attack': {'delay': {'by': '5 s'}}, 'from': '4.5 s'}
    result = simulate(nodes(servers=2), adversary={'workers': attack})
    assert result.seconds == approx(ROUNDS * 5 + 5 * 2)  # the second and third gradient are late


@pytest.mark.parametrize('buckets', [1, 4])
@pytest.mark.parametrize(
    ('options', 'conditions'),
    [
        ({}, {}),
        ({'shards': 3, 'worker_momentum': 0.9}, {}),
        ({}, {'stragglers': {'lognormal': {'sigma': 1}}}),
        ({}, {'adversary': {'workers': {'nodes': [1, 6], 'attack': {'alie': {'z': 1.0}}}}}),
        ({}, {'adversary': {'workers': {'nodes': [1], 'attack': {'delay': {'by': '5 s'}}}}}),
        ({'sync': {'bsp': {'timeout': '30 s'}}}, {'stragglers': slow(1, 100)}),
        ({'sync': {'bsp': {'timeout': '30 s'}}}, {'stragglers': slow(1, 6)}),
        (
            {'sync': {'bsp': {'timeout': '30 s'}}},
            {'adversary': {'workers': {'nodes': [1], 'attack': 'withhold'}}},
        ),
    ],
)
def test_sums_and_buckets_do_not_change_the_model(simulate, options, conditions, buckets):
    summed = simulate(nodes(servers=2), options | {'buckets': buckets}, **conditions)
    np.testing.assert_array_equal(summed.model, simulate(STAR, options, **conditions).model)


def test_a_timeout_that_never_expires_costs_nothing(simulate):
    options = {'sync': {'bsp': {'timeout': '100 s'}}}
    result = simulate(nodes(servers=2), options, stragglers=slow(1, 2))
    assert result.seconds == approx(ROUNDS * (1 + 6 + 1))


def test_a_machine_waits_for_a_straggler_for_half_of_the_remaining_time(simulate):
    options = {'sync': {'bsp': {'timeout': '21 s'}}}
    result = simulate(nodes(), options, stragglers=slow(1, 100), rounds=1)
    messages = table(result.folder, 'messages')
    pushes = messages[(messages.target == 8) & (messages.source < 4)]
    assert set(pushes.source) == {0, 2, 3}
    assert pushes.sent_ns.tolist() == approx([(5 + 16 / 2) * 1e9] * 3)


@pytest.mark.parametrize('buckets', [1, 4])
@pytest.mark.parametrize('at', [0, 0.5, 3.1, 4.1])  # before and during a pull, a step and a push
@pytest.mark.parametrize(
    ('fault', 'place'),
    [('churn', {'devices': 1}), ('device_down', {'devices': 1}), ('link_down', {'links': '1-10'})],
)
def test_a_fault_of_one_gpu_loses_only_its_gradients(simulate, run_once, fault, place, at, buckets):
    options = {'sync': {'bsp': {'timeout': '30 s'}}}
    faults = [{fault: place | {'at': f'{at} s'}}]
    result = simulate(nodes(servers=2), options | {'buckets': buckets}, faults=faults)
    assert result.summary['samples'] == 7 * ROUNDS
    expected = run_once(simulate, STAR, options, faults=[crash(1, 0.5, 1e3)])
    np.testing.assert_array_equal(result.model, expected.model)


@pytest.mark.parametrize('buckets', [1, 4])
@pytest.mark.parametrize('at', [0.5, 2.2, 3.6, 4.1, 4.5, 5.1])
def test_a_round_waits_for_a_gpu_that_returns(simulate, at, buckets):
    result = simulate(nodes(servers=2), {'buckets': buckets}, faults=[crash(1, at)])
    assert result.summary['samples'] == 8 * ROUNDS


@pytest.mark.parametrize('buckets', [1, 4])
@pytest.mark.parametrize('at', [0.5, 3.6, 4.5, 7.0])
def test_a_replica_takes_over_from_a_crashed_server(simulate, at, buckets):
    options = {'replicas': 1, 'buckets': buckets}
    result = simulate(nodes(servers=2), options, faults=[crash(9, at, 1e3)])
    assert result.summary['rounds'] == ROUNDS


# Buckets


@pytest.mark.parametrize(
    ('options', 'card', 'expected'),
    [
        ({}, 1, 3 + 2 / 4),  # only the last bucket's push and pull follow the pass
        ({}, 1 / 8, 1.5 + 8 + 8 / 4),  # the first bucket, all pushes, and the last pull
        ({'sync': {'bsp': {'timeout': '99 s'}}}, 1, 3 + 1 / 4 + 1),  # the pull awaits the update
    ],
)
def test_buckets_overlap_the_backward_pass_and_each_other(step, options, card, expected):
    assert step(nodes(servers=2), {'buckets': 4} | options, card=card) == approx(expected)


@pytest.mark.parametrize(
    ('options', 'expected'),
    [
        ({}, 3 + 2 / 4),
        ({'compression': ['bf16'], 'compression_down': ['bf16']}, 3 + 1 / 4),
        ({'aggregation': 'median'}, 3 + 1 / 4 + 1),
        ({'sync': {'backup': {'wait_for': 7}}}, None),
    ],
)
def test_buckets_work_without_gpu_nodes(step, options, expected):
    star = {'star': {'workers': 8, 'servers': 8}}
    seconds = step(star, {'buckets': 4} | options)
    assert seconds == approx(expected or 3 + 1 / 4 + 1, rel=1e-6 if expected else 0.05)


@pytest.mark.parametrize('adversary', [None, {'workers': {'nodes': [1], 'attack': 'sign_flip'}}])
def test_each_bucket_is_compressed_by_itself_as_in_ddp(tmp_path, adversary):
    options = {'compression': [{'top_k': {'fraction': 0.25}}, 'error_feedback']}
    star = {'star': {'workers': 8, 'servers': 1}}

    def train(algorithm, buckets):
        training = {algorithm: options | {'buckets': buckets}}
        made = settings(star, adversary=adversary) | {'training': training}
        run(Scenario.model_validate(made), tmp_path / f'{algorithm}{buckets}')
        return model(tmp_path / f'{algorithm}{buckets}')

    in_buckets = train('parameter_server', 4)
    np.testing.assert_allclose(in_buckets, train('all_reduce', 4), atol=1e-6)
    assert np.abs(in_buckets - train('parameter_server', 1)).max() > 1e-3


def test_compressed_buckets_overlap_the_backward_pass(step):
    star = {'star': {'workers': 8, 'servers': 8}}
    push = 1 / 4  # one byte per value
    seconds = step(star, {'buckets': 4, 'compression': ['int8']})
    assert seconds == approx(3 + push / 4 + 1 / 4, rel=1e-3)


def test_auto_builds_the_buckets_of_ddp(step):
    last_bucket = (GB - 2**20) % (25 * 2**20) / GB
    full_bucket = 25 * 2**20 / GB
    seconds = step(nodes(servers=2), {'buckets': 'auto'})
    assert 3 + 2 * last_bucket <= seconds <= 3 + 2 * full_bucket


@pytest.mark.parametrize('buckets', [{'buckets': 4}, {'buckets': 'auto'}, {'bucket_cap_mb': 5}])
@pytest.mark.parametrize(
    'options',
    [
        {'sync': 'asp'},
        {'local_steps': 2},
        {'compression': ['powersgd']},
        {'compression': [{'threshold': {'value': 0.1}}]},
        {'compression': ['top_k', 'ef21']},
    ],
)
def test_buckets_are_rejected_if_the_gradient_cannot_leave_in_parts(buckets, options):
    text = yaml.safe_dump(settings(nodes(), options | buckets))
    with pytest.raises(ScenarioError, match='before it is complete'):
        load_text(text)


# Servers on the workers' machines


@pytest.mark.parametrize(('machines', 'servers'), [(2, 2), (4, 4), (4, 1), (4, 8)])
def test_colocated_servers_share_the_cards_of_their_machines(simulate, machines, servers):
    topology = nodes(workers=4 * machines, servers=servers, colocate_servers=True)
    one_way = (machines - 1) / min(servers, machines)  # a machine's own sum skips its card
    assert simulate(topology).seconds == approx(ROUNDS * (3 + 2 * one_way))


@pytest.mark.parametrize('worker_per_node', [False, True])
@pytest.mark.parametrize(('nic', 'cards'), [(3, 3), (4, 4), ('per_gpu', 4), (8, 8)])
def test_colocated_servers_use_all_cards_of_their_machines(simulate, nic, cards, worker_per_node):
    topology = nodes(servers=2, colocate_servers=True, nic=nic)
    seconds = simulate(topology, worker_per_node=worker_per_node).seconds
    assert seconds == approx(ROUNDS * (3 + 2 * 0.5 / cards))


def test_pushes_and_pulls_of_colocated_servers_compete_for_the_cards(step):
    topology = nodes(workers=16, servers=4, colocate_servers=True)
    ring = 2 * 3 / 4 * 8  # each card carries as much as in a ring all-reduce
    assert step(topology, {'buckets': 4}, card=1 / 8) == approx(1.5 + ring)


@pytest.mark.parametrize(('colocate', 'down'), [(False, {4, 5, 6, 7}), (True, {4, 5, 6, 7, 9})])
def test_a_colocated_server_fails_with_its_node(simulate, tmp_path, colocate, down):
    (tmp_path / 'failures.csv').write_text('device,from,to\n1,2,3\n')
    fault = {'node_failures': {'trace': str(tmp_path / 'failures.csv')}}
    result = simulate(nodes(servers=2, colocate_servers=colocate), {'replicas': 1}, faults=[fault])
    spans = table(result.folder, 'spans')
    assert set(spans[spans.activity == 'down'].device) == down
    assert result.summary['rounds'] == ROUNDS


def test_colocation_without_servers_is_rejected():
    with pytest.raises(ScenarioError, match='requires servers'):
        load_text(yaml.safe_dump(settings(nodes(servers=0, colocate_servers=True))))
