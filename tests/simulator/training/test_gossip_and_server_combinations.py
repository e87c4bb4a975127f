"""Gossip and servers give the right result under compression, churn and missing models."""

import numpy as np
import pytest

from bosphorus.simulator.keys.schema import Scenario
from bosphorus.simulator.registry import RULES
from bosphorus.simulator.training.algorithms.server.bookkeeping import min_vectors
from bosphorus.simulator.training.basics.overlays.mixing import by_rule, median, trimmed_mean
from tests.simulator.training.conftest import model, run, table

TOP_K = [{'top_k': {'fraction': 0.05}}]
FEEDBACK = [*TOP_K, 'error_feedback']
ATTACKER = {'workers': {'count': 1, 'attack': 'gaussian'}}


@pytest.fixture
def simulate(tmp_path):
    """Return a function that trains a linear model on a star; the summary includes `folder`."""

    def simulate(training, rounds, workers, servers=0, cluster=None, learning=None, **sections):
        scenario = {
            'name': 'combination',
            'stop': {'rounds': rounds},
            'evaluate': {'every': f'{rounds} rounds'},
            'cluster': {
                'topology': {'star': {'workers': workers, 'servers': servers}},
                **(cluster or {}),
            },
            'learning': {
                'data': 'digits',
                'model': 'linear',
                'optimizer': {'sgd': {'lr': 0.1}},
                **(learning or {}),
            },
            'training': training,
            **sections,
        }
        folder = tmp_path / f'run-{len(list(tmp_path.iterdir()))}'
        return {
            'warning_kinds': [],
            **run(Scenario.model_validate(scenario), folder),
            'folder': folder,
        }

    return simulate


@pytest.mark.slow
@pytest.mark.parametrize(
    ('algorithm', 'options', 'option', 'rounds', 'servers'),
    [
        ('gossip', {'protocol': 'pairwise'}, 'compression', 80, 0),
        ('gossip', {'protocol': 'dpsgd'}, 'compression', 80, 0),
        ('gossip', {'protocol': 'epidemic'}, 'compression', 80, 0),
        ('noloco', {'inner_steps': 4}, 'compression', 40, 0),
        ('guanyu', {'aggregation': 'mean', 'byzantine': {'workers': 0}}, 'compression_down', 80, 3),
    ],
)
def test_compressed_models_lose_no_training(simulate, algorithm, options, option, rounds, servers):
    exact = simulate({algorithm: options}, rounds, 6, servers)
    compressed = simulate({algorithm: {**options, option: FEEDBACK}}, rounds, 6, servers)
    assert compressed['test_loss'] == pytest.approx(exact['test_loss'], rel=0.05)
    assert compressed['warning_kinds'] == (['no_effect'] if algorithm == 'gossip' else [])


@pytest.mark.slow
@pytest.mark.parametrize(
    ('protocol', 'compression', 'kinds'),
    [
        ('push', TOP_K, ['lagging_copies']),
        ({'pull': {'merge': 'never'}}, TOP_K, ['lagging_copies']),
        ('push', ['int8'], []),
        ('pairwise', ['powersgd'], ['lagging_copies']),
        ('dpsgd', ['powersgd'], ['lagging_copies']),
    ],
)
def test_uncorrected_lagging_copies_are_reported(simulate, protocol, compression, kinds):
    summary = simulate({'gossip': {'protocol': protocol, 'compression': compression}}, 8, 4)
    assert summary['warning_kinds'] == kinds


@pytest.mark.parametrize(
    ('algorithm', 'options', 'option', 'servers'),
    [
        ('gossip', {'protocol': 'epidemic'}, 'compression', 0),
        ('parameter_server', {'sync': 'asp', 'compression': ['float16']}, 'compression_down', 1),
    ],
)
def test_float16_halves_models_for_receivers_that_missed_some(
    simulate, algorithm, options, option, servers
):
    summary = simulate({algorithm: {**options, option: ['float16']}}, 5, 8, servers)
    assert summary[f'{option}_ratio'] == 2


def test_a_peer_with_too_few_models_keeps_its_own():
    own, attack = np.array([1.0]), [np.array([99.0])]
    assert trimmed_mean(own, attack, [0.5], f=1) == own
    assert median(own, attack, [0.5]) == own
    assert by_rule(own, attack * 3, [0.25] * 3, rule=RULES.read({'krum': {'f': 1}})) == own


@pytest.mark.slow
@pytest.mark.parametrize('rule', [{'trimmed_mean': {'f': 1}}, 'median'])
def test_one_attacker_does_not_pass_a_robust_rule_in_epidemic_gossip(simulate, rule):
    training = {'gossip': {'protocol': 'epidemic', 'aggregation': rule}}
    summary = simulate(training, 100, 16, adversary=ATTACKER)
    assert summary['test_accuracy'] > 0.87  # 0.89 with four fixed neighbors
    # Each of 15 honest peers hears exactly one other with probability 4 (11/15)^14.
    assert summary['skipped_mixes'] == pytest.approx(100 * 15 * 4 * (11 / 15) ** 14, rel=0.3)
    assert not summary['warning_kinds']


def test_a_median_that_is_outvoted_by_chance_is_reported(simulate):
    training = {'gossip': {'protocol': 'epidemic', 'aggregation': 'median'}}
    summary = simulate(training, 30, 16, adversary={'workers': {'count': 3, 'attack': 'gaussian'}})
    assert 'tolerance_exceeded' in summary['warning_kinds']


def test_a_peer_that_can_no_longer_mix_is_reported(simulate):
    options = {
        'protocol': {'dpsgd': {'timeout': '1 s'}},
        'overlay': 'ring',
        'aggregation': 'median',
    }
    faults = [{'churn': {'devices': 0, 'at': '0 s'}}]
    summary = simulate({'gossip': options}, 25, 6, cluster={'faults': faults})
    assert summary['skipped_mixes'] == 2 * 25
    assert summary['warning_kinds'] == ['skipped_mixing']


def test_a_timeout_does_not_reduce_the_median_to_a_mean():
    assert min_vectors(RULES.choice('median'), 8) == 3


@pytest.mark.slow
@pytest.mark.parametrize(
    ('options', 'is_predicted'),
    [
        ({'protocol': 'epidemic'}, False),
        ({'protocol': 'choco', 'overlay': 'ring', 'redraw_every': 1}, False),
        ({'protocol': 'choco', 'overlay': 'ring'}, True),
    ],
)
def test_predicted_bytes_of_compressed_gossip_are_right_or_absent(simulate, options, is_predicted):
    summary = simulate({'gossip': {**options, 'compression': TOP_K}}, 4, 8)
    assert summary['predicted']['messages'] == summary['messages']
    assert summary['predicted'].get('bytes') == (summary['bytes'] if is_predicted else None)


def test_a_busy_server_readmits_returning_workers(simulate):
    cluster = {
        'device': {'speed': '10 MFLOPS'},
        'faults': [{'churn': {'devices': '0..4', 'at': '20 ms', 'until': '40 ms'}}],
    }
    training = {'parameter_server': {'sync': 'asp', 'buffer': 10, 'buffer_staleness': 40}}
    summary = simulate(training, 30, 20, 1, cluster)
    messages = table(summary['folder'], 'messages')
    late = messages[(messages['kind'] == 'gradient') & (messages['sent_ns'] > 40e6)]
    counts = late['source'].value_counts()
    assert len(counts) == 20
    assert counts.min() > 0.8 * counts.max()


@pytest.fixture
def constant_target(tmp_path_factory):
    """Return a `learning` section whose optimum has a loss of 0."""
    path = tmp_path_factory.mktemp('data') / 'constant.csv'
    path.write_text('x,y\n' + '0,1.5\n' * 200)
    data = {'csv': {'path': str(path), 'target': 'y', 'standardize': False}}
    return {'data': data, 'optimizer': {'sgd': {'lr': 0.05}}}


@pytest.mark.slow
@pytest.mark.parametrize(('buffer', 'kinds'), [(3, []), (4, ['too_few_clients'])])
def test_a_buffer_drops_the_gradient_of_a_departed_worker(simulate, constant_target, buffer, kinds):
    cluster = {
        'device': {'speed': '1000 flop/s'},
        'faults': [{'churn': {'devices': 2, 'at': '0.5 s'}}],
    }
    training = {'parameter_server': {'sync': 'asp', 'buffer': buffer}}
    summary = simulate(training, 100, 4, 1, cluster, constant_target)
    assert summary['test_loss'] < 1e-8
    assert summary['warning_kinds'] == kinds


def test_a_buffered_rule_waits_for_enough_workers(simulate, constant_target):
    faults = [{'churn': {'devices': 2, 'at': '0.5 s', 'until': '1000 s'}}]
    training = {'parameter_server': {'sync': 'asp', 'buffer': 3, 'aggregation': 'median'}}
    cluster = {'device': {'speed': '1000 flop/s'}, 'faults': faults}
    summary = simulate(training, 30, 3, 1, cluster, constant_target)
    assert summary['simulated_seconds'] > 1000
    assert summary['messages'] < 2 * 30 * 3 + 30


def test_the_gradient_of_an_unreachable_worker_is_reported(simulate, constant_target):
    faults = [{'link_down': {'links': '2-5', 'at': '0.5 s'}}]
    cluster = {'device': {'speed': '1000 flop/s'}, 'faults': faults}
    training = {'parameter_server': {'sync': 'asp', 'buffer': 3}}
    assert simulate(training, 30, 4, 1, cluster, constant_target)['warning_kinds'] == [
        'stale_gradients'
    ]


@pytest.mark.parametrize(
    'optimizer', [{'sgd': {'lr': 0.05, 'momentum': 0.9}}, {'adam': {'lr': 0.01}}]
)
def test_ssp_without_staleness_is_bsp(simulate, optimizer):
    bsp, ssp = (
        simulate({'parameter_server': {'sync': sync}}, 5, 4, 1, learning={'optimizer': optimizer})
        for sync in ('bsp', {'ssp': {'staleness': 0}})
    )
    np.testing.assert_array_equal(model(ssp['folder']), model(bsp['folder']))


@pytest.mark.parametrize(
    'options',
    [
        {'sync': 'bsp'},
        {'sync': 'asp'},
        {'sync': {'ssp': {'staleness': 1}}},
        {'compression_down': ['float16'], 'encode_time': '0.5 s'},
        {'compression_down': ['float16'], 'encode_time': '0.5 s', 'buckets': 2},
    ],
)
def test_a_restarted_worker_has_one_model_at_a_time(simulate, options):
    churn = {'devices': 0, 'up': '5 s', 'down': '0.2 s'}
    cluster = {
        'link': {'latency': '0.5 s'},
        'faults': [{'churn': churn}],
        'overrides': {'devices': {'2': {'speed': '1500 flop/s'}}},  # the server
    }
    summary = simulate({'parameter_server': options}, 60, 2, 1, cluster)
    spans = table(summary['folder'], 'spans').query('device == 0').sort_values('start_ns')
    lives = (spans.activity == 'down').cumsum()
    steps = spans.assign(life=lives).query('activity == "compute" and operation == "gradient"')
    round_trip_ns = 2e9  # over two links in each direction
    assert lives.max() > 10
    assert steps.groupby('life').start_ns.diff(options.get('buckets', 1)).min() >= round_trip_ns


@pytest.mark.parametrize('protocol', ['pairwise', 'push'])
def test_an_asynchronous_peer_starts_its_attack_in_the_given_round(simulate, protocol):
    attack = {'count': 1, 'attack': {'constant': {'value': 1000}}, 'from': '5 rounds'}
    training = {'gossip': {'protocol': protocol}}
    before = simulate(training, 4, 4, adversary={'workers': attack})
    # A pairwise peer makes one offer per three rounds here, and most offers are rejected.
    rounds = 30 if protocol == 'pairwise' else 10
    after = simulate(training, rounds, 4, adversary={'workers': attack})
    assert abs(model(before['folder'])).max() < 2
    assert abs(model(after['folder'])).max() > 100


def test_an_attacker_with_honest_values_restarts_like_an_honest_peer(simulate):
    """Its first model after the crash is sent whole, as its neighbors' copies are out of date."""
    training = {'gossip': {'protocol': 'choco', 'compression': TOP_K}}
    crash = {'devices': 1, 'at': '5 s', 'until': '6 s'}
    cluster = {'link': {'latency': '0.5 s'}, 'faults': [{'churn': crash}]}
    adversary = {'workers': {'nodes': [1], 'attack': {'delay': {'by': '1 ms'}}}}
    summary = simulate(training, 10, 4, cluster=cluster, adversary=adversary)
    sent = table(summary['folder'], 'messages').query('source == 1 and kind == "model"')
    assert sent.bytes.max() == 4 * len(model(summary['folder']))


def test_returning_peers_copy_all_equal_neighbors_equally_often(simulate):
    """The three other peers wait for the crashed one, so they are all in the same round."""
    crashes = [{'devices': 3, 'at': f'{7 * n + 2} s', 'until': f'{7 * n + 6} s'} for n in range(60)]
    cluster = {'link': {'latency': '0.4 s'}, 'faults': [{'churn': crash} for crash in crashes]}
    training = {'gossip': {'overlay': 'complete', 'compression': ['float16']}}
    summary = simulate(training, 300, 4, cluster=cluster)
    uncompressed = 4 * len(model(summary['folder']))
    copies = table(summary['folder'], 'messages').query(f'target == 3 and bytes >= {uncompressed}')
    assert len(copies) == 60
    assert np.bincount(copies.source, minlength=3) == pytest.approx(20, abs=11)  # 3 sigma
