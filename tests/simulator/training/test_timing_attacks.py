"""Timing attacks on a parameter server: waiting, staleness and the weight of each worker."""

import numpy as np
import pyarrow.parquet as pq
import pytest

from bosphorus.simulator.diagnostics.errors import StalledError
from bosphorus.simulator.registry import ATTACKS, FAULTS, KINDS
from bosphorus.simulator.results.traces import part_paths
from bosphorus.simulator.seeds import Seeds
from bosphorus.simulator.training.basics.adversary import Adversary, Attackers
from tests.simulator.training.conftest import write_traces

BYZANTINE = 3


@pytest.fixture
def attacked(make_experiment, train):
    def run(*attacks, knowledge='all', workers=5, stop=None, sigma=None, servers=1, **options):
        experiment = make_experiment(
            workers=workers, servers=servers, stop=stop or {'rounds': 6}, sigma=sigma
        )
        choices = tuple(ATTACKS.read(attack) for attack in attacks)
        party = (
            [Attackers('workers', (BYZANTINE,), choices, knowledge=knowledge)] if attacks else []
        )
        experiment.adversary = Adversary(party, Seeds(7))
        trained = train(experiment, 'parameter_server', **options)
        trained.seconds = experiment.clock.now
        folder = write_traces(experiment)
        trained.messages = pq.read_table(part_paths(folder, 'messages')[0]).to_pandas()
        trained.busy = experiment.cluster.fabric.devices['busy'].copy()
        return trained

    return run


def gradients(run, kind='gradient'):
    return run.messages.query(f'kind == "{kind}"')


def first_of_each_round(run):
    rows = gradients(run)
    return rows.loc[rows.groupby('step').delivered_ns.idxmin()].source


def test_a_rushing_worker_arrives_first_and_computes_nothing(attacked):
    honest, run = attacked(sigma=0.5), attacked('rush', sigma=0.5)
    assert (first_of_each_round(run) == BYZANTINE).all()
    assert not (first_of_each_round(honest) == BYZANTINE).all()
    assert run.busy[BYZANTINE] == 0


def test_a_rush_fills_the_quorum_of_the_fastest(attacked):
    clock = {'backup': {'wait_for': 3}}
    attack = {'scaled': {'factor': -1.0}}
    slow = attacked(attack, sigma=0.5, sync=clock, stop={'rounds': 20})
    rushing = attacked(attack, 'rush', sigma=0.5, sync=clock, stop={'rounds': 20})
    assert rushing.summary['test_loss'] > slow.summary['test_loss']


@pytest.mark.parametrize('clock', ['bsp', {'ssp': {'staleness': 1}}])
def test_silence_stalls_a_server_that_waits_for_all(attacked, clock):
    said = r'Byzantine devices \(\d\) withhold messages.*waiting for gradient'
    with pytest.raises(StalledError, match=said):
        attacked('withhold', sync=clock, stop={'rounds': 50})


@pytest.mark.parametrize(
    'clock', [{'bsp': {'timeout': '30 ms'}}, 'asp', {'backup': {'wait_for': 4}}]
)
def test_silence_does_not_stall_a_server_that_waits_for_fewer(attacked, clock):
    run = attacked('withhold', sync=clock)
    assert run.summary['rounds'] == 6
    assert not (gradients(run).source == BYZANTINE).any()


@pytest.mark.slow
@pytest.mark.parametrize(
    ('clock', 'waits'), [('bsp', True), ({'ssp': {'staleness': 1}}, True), ('asp', False)]
)
def test_a_delay_is_waited_for_under_bsp_and_ssp(attacked, clock, waits):
    attack = {'delay': {'by': '100 ms'}}
    honest, run = (
        attacked(*attacks, sync=clock, stop={'rounds': 8}) for attacks in ((), (attack,))
    )
    took = run.seconds / honest.seconds
    assert took > 3 if waits else took < 2
    if clock == 'asp':
        late = run.messages.query(f'kind == "gradient" and source == {BYZANTINE}')
        assert len(late) < len(gradients(honest).query(f'source == {BYZANTINE}'))
    rows = gradients(run)
    if clock == 'bsp':
        assert (rows.loc[rows.groupby('step').delivered_ns.idxmax()].source == BYZANTINE).all()


def test_a_delay_makes_a_byzantine_gradient_stale_under_asp(attacked):
    attack = {'delay': {'by': '50 ms'}}
    honest, run = (
        attacked(*attacks, sync='asp', stop={'rounds': 12}) for attacks in ((), (attack,))
    )
    assert run.summary['mean_staleness'] != honest.summary['mean_staleness']


def test_a_default_delay_arrives_just_before_the_deadline(attacked):
    clock = {'bsp': {'timeout': '60 ms'}}
    honest, run = attacked(sync=clock), attacked('delay', sync=clock)
    assert run.summary['updates'] == 6
    rounds = run.seconds / 6
    assert 0.058 < rounds < 0.0605 + honest.seconds / 6
    assert (gradients(run).query('step <= 6').groupby('step').size() == 5).all()  # all in time
    beyond = attacked({'delay': {'by': '80 ms'}}, sync=clock)
    assert beyond.summary['updates'] == 6


@pytest.mark.slow
@pytest.mark.parametrize('clock', ['bsp', 'asp', {'ssp': {'staleness': 1}}])
@pytest.mark.parametrize('shards', [1, 2])
def test_one_message_of_a_flood_counts(attacked, clock, shards):
    """On links that are fast enough for all copies, the model is as if there were none."""
    small = {'flood': {'copies': 3, 'bytes': '1 B'}}
    honest, run = (attacked(*attacks, sync=clock, shards=shards) for attacks in ((), (small,)))
    assert run.summary['updates'] == pytest.approx(honest.summary['updates'], abs=2)
    copies = gradients(run, 'flood')
    assert set(copies.source) == {BYZANTINE}
    assert len(copies) >= 3 * (len(gradients(run).query(f'source == {BYZANTINE}')) - shards)
    if clock == 'bsp':
        np.testing.assert_array_equal(run.model, honest.model)


@pytest.mark.slow
def test_a_flooding_byzantine_node_fills_one_buffer_slot(attacked):
    options = {'sync': 'asp', 'buffer': 5, 'aggregation': 'median', 'stop': {'rounds': 30}}
    attack = {'sign_flip': {'factor': 5.0}}
    honest = attacked(**options)
    once, often = (
        attacked(attack, *more, **options) for more in ((), ({'flood': {'copies': 30}},))
    )
    assert often.summary['test_accuracy'] > honest.summary['test_accuracy'] - 0.1
    assert often.summary['bytes'] > 1.5 * once.summary['bytes']
    assert abs(often.summary['test_accuracy'] - once.summary['test_accuracy']) < 0.1


def test_a_flood_loads_the_link_and_makes_all_wait_under_bsp(attacked):
    honest, run = attacked(), attacked({'flood': {'copies': 200}})
    assert run.seconds > 1.5 * honest.seconds
    np.testing.assert_array_equal(run.model, honest.model)


def test_timing_attacks_combine_with_value_attacks(attacked):
    attack = {'scaled': {'factor': -1.0}}
    only, both = attacked(attack), attacked(attack, {'delay': {'by': '20 ms'}})
    np.testing.assert_allclose(only.model, both.model, atol=1e-6)
    assert both.seconds > only.seconds + 6 * 0.015


def test_rushing_with_local_knowledge_sends_zeros(attacked):
    own, zero = attacked('rush', knowledge='own'), attacked('zero')
    np.testing.assert_allclose(own.model, zero.model, atol=1e-6)


@pytest.mark.parametrize(
    ('training', 'has'),
    [
        ({'parameter_server': {'sync': 'bsp'}}, False),
        ({'parameter_server': {'sync': {'bsp': {'timeout': '1 s'}}}}, True),
        ({'parameter_server': {'sync': 'asp'}}, False),
        ({'parameter_server': {'sync': {'ssp': {'staleness': 1}}}}, False),
        ({'gauntlet': {'timeout': '1 s'}}, True),
        ({'diloco': {'timeout': '1 s'}}, False),  # for members that have crashed
    ],
)
def test_roles_declare_whether_workers_have_a_deadline(training, has):
    choice = KINDS.read(training)
    roles = choice.properties.roles(**choice.options)
    assert roles['workers'].has_deadline == has


def test_a_server_that_waits_for_fewer_survives_a_crash_and_a_byzantine_node(
    make_experiment, train
):
    experiment = make_experiment(workers=6, stop={'rounds': 20})
    attack = (ATTACKS.read({'sign_flip': {'factor': 5.0}}),)
    experiment.adversary = Adversary([Attackers('workers', (BYZANTINE,), attack)], Seeds(7))
    FAULTS.read({'churn': {'devices': 0, 'at': '30 ms'}})(experiment.cluster, Seeds(1))
    clock = {'backup': {'wait_for': 5}}
    trained = train(experiment, 'parameter_server', sync=clock, aggregation='median')
    assert trained.summary['rounds'] == 20
    start = experiment.learning.evaluate(experiment.learning.initial).loss
    assert trained.summary['test_loss'] < start
