"""Byzantine servers and workers in GuanYu: attacks on values, and on time and protocol."""

import numpy as np
import pyarrow.parquet as pq
import pytest

from bosphorus.simulator.diagnostics.errors import StalledError
from bosphorus.simulator.registry import ATTACKS, FAULTS, KINDS
from bosphorus.simulator.results.traces import part_paths
from bosphorus.simulator.seeds import Seeds
from bosphorus.simulator.training.basics.adversary import (
    Adversary,
    Attackers,
    AttackPeriod,
    AttackTime,
)
from tests.simulator.training.conftest import write_traces

WORKERS, SERVERS = range(6), range(6, 12)
BYZANTINE, FALSE_SERVER = 2, 8


def attackers(role, *attacks, devices=None, period=AttackPeriod(), knowledge='all'):
    devices = devices or ((BYZANTINE,) if role == 'workers' else (FALSE_SERVER,))
    choices = tuple(ATTACKS.read(attack) for attack in attacks)
    return Attackers(role, tuple(devices), choices, period, knowledge)


def messages(run):
    folder = write_traces(run.experiment)
    parts = [pq.read_table(path).to_pandas() for path in part_paths(folder, 'messages')]
    return parts[0]


def honest_quorums(run, kind, step):
    found = run.quorums[kind, step]
    return {
        node: sources for node, sources in found.items() if node not in (BYZANTINE, FALSE_SERVER)
    }


def share_in_quorums(run, kind, source):
    steps = range(1, run.summary['rounds'] + 1)
    found = [source in sources for s in steps for sources in honest_quorums(run, kind, s).values()]
    return np.mean(found)


BOTH = {'stop': {'rounds': 40}, 'rate': 0.6}
SLOW = pytest.mark.slow
ATTACKED_BY = [
    'sign_flip',
    pytest.param({'scaled': {'factor': -3.0}}, marks=SLOW),
    pytest.param('nan', marks=SLOW),
    pytest.param({'gaussian': {'std': 50}}, marks=SLOW),
    pytest.param('random', marks=SLOW),
]


@pytest.mark.slow
@pytest.mark.parametrize('attack', ATTACKED_BY, ids=str)
def test_at_the_largest_f_of_both_roles_training_reaches_the_honest_run(agree, run_once, attack):
    honest = run_once(agree, **BOTH)
    attacked = agree(
        **BOTH, attackers=[attackers('workers', attack), attackers('servers', attack, 'equivocate')]
    )
    assert attacked.summary['test_accuracy'] >= honest.summary['test_accuracy'] - 0.03
    assert attacked.summary['byzantine_in_quorums'] > 0


@pytest.mark.slow
@pytest.mark.parametrize('attack', ['sign_flip', {'gaussian': {'std': 50}}], ids=str)
def test_a_byzantine_parameter_server_prevents_plain_training(
    make_experiment, train, agree, attack
):
    honest = agree(**BOTH)
    experiment = make_experiment(workers=6, servers=1, **BOTH)
    experiment.adversary = Adversary([attackers('servers', attack, devices=(6,))], Seeds(7))
    trained = train(experiment, 'parameter_server', aggregation='median')
    assert trained.summary['test_accuracy'] < honest.summary['test_accuracy'] - 0.2


@pytest.mark.slow
@pytest.mark.parametrize('seed', range(1))
@pytest.mark.parametrize('attack', [{'constant': {'value': 9.0}}, 'sign_flip', 'nan'], ids=str)
def test_honest_servers_stay_close_under_any_server_attack(agree, attack, seed):
    run = agree(
        seed=seed, stop={'rounds': 12}, attackers=[attackers('servers', attack, 'equivocate')]
    )
    honest = agree(seed=seed, stop={'rounds': 12})
    assert run.summary['server_distance'] < 5 * honest.summary['server_distance'] + 0.05


@pytest.mark.slow
@pytest.mark.parametrize('attack', [{'constant': {'value': 9.0}}, 'random'], ids=str)
def test_gather_steps_contract_honest_servers_despite_a_byzantine_node(agree, attack):
    run = agree(
        stop={'rounds': 20},
        options={'gather_every': 5},
        attackers=[attackers('servers', attack, 'equivocate')],
    )
    told = {row[1]: row[5] for row in run.metrics if row[4] == 'server_distance'}
    after = [told[step] for step in (5, 10, 15, 20)]
    before = [told[step - 1] for step in (5, 10, 15, 20)]
    assert np.mean(after) < np.mean(before)


def test_an_equivocating_server_sends_odd_workers_the_opposite(agree):
    told = {}
    attack = {'constant': {'value': 5.0}}

    def listen(experiment):
        send = experiment.transport.send

        def noting(source, target, size, payload, *more):
            if source == FALSE_SERVER and payload.round == 2 and payload.kind == 'model':
                told[target] = payload.model
            return send(source, target, size, payload, *more)

        experiment.transport.send = noting

    agree(faults=listen, attackers=[attackers('servers', attack, 'equivocate')])
    values = {target: model.value for target, model in told.items()}
    even, odd = ([values[w] for w in WORKERS if w % 2 == k] for k in (0, 1))
    assert all((vector == 5.0).all() for vector in even)
    assert all((vector < 0).all() for vector in odd)  # 2 mean - 5


def test_a_rushing_worker_is_in_every_quorum(agree):
    attacked, rushing = (
        agree(attackers=[attackers('workers', 'sign_flip', *more)], sigma=0.5)
        for more in ((), ('rush',))
    )
    assert share_in_quorums(rushing, 'gradient', BYZANTINE) == 1.0
    assert share_in_quorums(attacked, 'gradient', BYZANTINE) < 1.0
    rows = messages(rushing).query('kind == "gradient" and step > 1')
    first = rows.groupby(['step', 'target']).delivered_ns.idxmin()
    assert (rows.loc[first].source == BYZANTINE).mean() >= 0.8  # it arrives before all honest ones
    spans = rushing.experiment.cluster.fabric.devices['busy']
    # it computes nothing
    assert spans[BYZANTINE] < min(spans[w] for w in WORKERS if w != BYZANTINE) / 10


def test_a_server_that_rushes_is_in_every_quorum(agree):
    run = agree(attackers=[attackers('servers', 'sign_flip', 'rush')], sigma=0.5)
    assert share_in_quorums(run, 'exchange', FALSE_SERVER) == 1.0
    assert run.summary['rounds'] == 6


def test_a_withholding_node_sends_nothing_and_is_in_no_quorum(agree):
    run = agree(attackers=[attackers('workers', 'withhold'), attackers('servers', 'withhold')])
    assert share_in_quorums(run, 'gradient', BYZANTINE) == 0
    assert share_in_quorums(run, 'exchange', FALSE_SERVER) == 0
    assert not messages(run).source.isin([BYZANTINE, FALSE_SERVER]).any()
    assert run.summary['rounds'] == 6


def test_a_fraction_of_messages_may_be_withheld(agree):
    honest, run = agree(), agree(attackers=[attackers('workers', {'withhold': {'fraction': 0.5}})])
    sent = [
        (messages(result).query('kind == "gradient"').source == BYZANTINE).sum()
        for result in (honest, run)
    ]
    assert 0.2 * sent[0] < sent[1] < 0.8 * sent[0]


def test_a_delaying_node_arrives_last(agree):
    run = agree(attackers=[attackers('workers', {'delay': {'by': '20 ms'}})])
    honest = agree()
    rows = messages(run).query('kind == "gradient" and step < 6')
    last = rows.groupby(['step', 'target']).delivered_ns.idxmax()
    assert (rows.loc[last].source == BYZANTINE).mean() > 0.9
    assert share_in_quorums(run, 'gradient', BYZANTINE) < share_in_quorums(
        honest, 'gradient', BYZANTINE
    )
    took = run.summary['simulated_seconds'] / honest.summary['simulated_seconds']
    assert took < 1.5  # no quorum waits for the Byzantine node


@pytest.mark.slow
@pytest.mark.parametrize('seed', [7, 8])
def test_by_default_a_delay_waits_until_the_quorum_needs_the_byzantine_node(agree, seed):
    """It sends when all that is missing is as many messages as there are Byzantine nodes."""
    run = agree(attackers=[attackers('workers', 'delay')], seed=seed, sigma=0.5)
    honest = agree(seed=seed, sigma=0.5)
    assert run.summary['rounds'] == 6
    rows = messages(run).query('kind == "gradient" and step < 6')
    for (_, _), group in rows.groupby(['step', 'target']):
        arrived = group.sort_values('delivered_ns')
        mine = arrived.query(f'source == {BYZANTINE}')
        before = arrived[arrived.delivered_ns <= mine.sent_ns.iloc[0]]
        assert len(before) >= 4  # of a quorum of five, all but the Byzantine one's
    assert run.summary['simulated_seconds'] >= 0.9 * honest.summary['simulated_seconds']


def test_a_flood_loads_links_and_counts_once(agree):
    honest, run = agree(), agree(attackers=[attackers('workers', {'flood': {'copies': 20}})])
    rows = messages(run)
    copies = rows.query('kind == "flood"')
    assert set(copies.source) == {BYZANTINE}
    assert len(copies) > 19 * (rows.query('kind == "gradient"').source == BYZANTINE).sum() / 2
    assert run.summary['bytes'] > 2 * honest.summary['bytes']
    links, network = run.experiment.cluster.fabric.links, run.experiment.cluster.network
    load = {source: links['bytes'][network.source == source].sum() for source in WORKERS}
    assert load[BYZANTINE] > 5 * max(load[worker] for worker in WORKERS if worker != BYZANTINE)
    for step in range(1, 7):
        for sources in run.quorums['gradient', step].values():
            assert len(sources) == len(set(sources)) == 5


def test_flood_messages_may_have_a_different_size(agree):
    size = {'copies': 2, 'bytes': '500 B'}
    run = agree(attackers=[attackers('workers', {'flood': size})])
    assert set(messages(run).query('kind == "flood"').bytes) == {500.0}


def test_attacks_act_in_their_period(agree):
    period = AttackPeriod(AttackTime(2), AttackTime(4))
    run = agree(attackers=[attackers('workers', 'withhold', period=period)])
    rows = messages(run).query(f'kind == "gradient" and source == {BYZANTINE}')
    assert {1, 2}.issubset(set(rows.step))
    assert {3, 4}.isdisjoint(set(rows.step))


def test_local_knowledge_changes_the_attack(agree):
    attack = {'scaled': {'factor': -3.0}}
    runs = [agree(attackers=[attackers('workers', attack, knowledge=k)]) for k in ('all', 'own')]
    assert not np.allclose(runs[0].model, runs[1].model)


@pytest.mark.slow
@pytest.mark.parametrize(
    'name', [n for n in ATTACKS if not ATTACKS.entry(n).properties.needs_receiver]
)
def test_every_attack_runs_against_guanyu(agree, name):
    attack = {'delay': {'by': '10 ms'}} if name == 'delay' else name
    parties = [attackers('workers', attack)]
    if ATTACKS.entry(name).properties.acts_on != 'data':
        parties.append(attackers('servers', attack))
    options = {'aggregation': {'trimmed_mean': {'f': 1}}}
    run = agree(attackers=parties, stop={'rounds': 3}, options=options)
    assert run.summary['rounds'] == 3
    assert np.isfinite(run.model).all()


def test_crashed_and_byzantine_nodes_are_survived_together_up_to_f(agree):
    """Of 9 workers and 9 servers f = 2: one of each role attacks, one of each crashes for good."""

    def strike(experiment):
        for device in (0, 9):
            fault = {'churn': {'devices': device, 'at': '50 ms'}}
            FAULTS.read(fault)(experiment.cluster, Seeds(1))

    parties = [
        attackers('workers', 'sign_flip', devices=(3,)),
        attackers('servers', 'sign_flip', 'equivocate', devices=(12,)),
    ]
    world = {
        'workers': 9,
        'servers': 9,
        'stop': {'rounds': 40},
        'rate': 0.3,
        'options': {'aggregation': {'multi_krum': {'f': 2}}},
    }
    run, honest = agree(**world, faults=strike, attackers=parties), agree(**world)
    assert run.summary['rounds'] == 40
    assert run.summary['test_accuracy'] >= honest.summary['test_accuracy'] - 0.1
    gone = {0, 9}
    late = [s for step in range(30, 41) for s in run.quorums['gradient', step].values()]
    assert all(gone.isdisjoint(sources) for sources in late)


def test_silent_byzantine_nodes_and_crashes_beyond_f_stall(agree):
    def strike(experiment):
        FAULTS.read({'churn': {'devices': 0, 'at': '5 ms'}})(experiment.cluster, Seeds(1))

    with pytest.raises(StalledError, match='waiting for gradient'):
        agree(faults=strike, attackers=[attackers('workers', 'withhold')])


def test_guanyu_declares_its_roles():
    roles = KINDS.read('guanyu').properties.roles()
    assert roles['workers'].hosts == 'worker'
    assert roles['servers'].acts_on == ('values', 'time')
