"""A failed link is avoided after 150 ms if switches offer another route of equal cost."""

import numpy as np
import pytest
from matplotlib.figure import Figure

import bosphorus
from bosphorus.analysis.metrics.tasks import Tasks
from bosphorus.analysis.player.animation import _Stage
from bosphorus.analysis.player.scene import scene

pytestmark = pytest.mark.slow

SPINES = {'leaf_spine': {'workers': 4, 'hosts_per_leaf': 2, 'spines': 2}}  # 6 and 7 are the spines


@pytest.fixture
def run(tmp_path):
    def run(*faults, topology=SPINES, collective=None, **cluster):
        """Broadcast 1 MB from host 0 to each other host, over links of 1 MB/s without latency."""
        flat = {'broadcast': {'shape': 'flat', 'segments': 1}}
        scenario = {
            'cluster': {
                'topology': topology,
                'link': {'bandwidth': '1 MB/s', 'latency': '0 s'},
                'routing': 'shortest',
                'transport': 'ideal',
                'faults': [{'link_down': fault} for fault in faults],
                **cluster,
            },
            'training': {'collective': {'algorithm': flat, 'bytes': '1 MB', **(collective or {})}},
        }
        return bosphorus.run(scenario, out=tmp_path, progress=False).runs[0]

    return run


def seconds(run):
    return run.summary['simulated_seconds']


def carried(run, source, target):
    return run.table('links').query(f'source == {source} and target == {target}')['bytes'].item()


@pytest.mark.parametrize('sharing', ['fair', 'fifo', 'none'])
@pytest.mark.parametrize('until', [{'until': '60 s'}, {}])
def test_messages_take_the_spare_spine_at_their_first_retry(run, sharing, until):
    failed = run({'links': '4-6', 'at': '0 s', **until}, sharing=sharing)
    assert seconds(failed) == pytest.approx(1.2 if sharing == 'none' else 3)
    assert (carried(failed, 4, 6), carried(failed, 4, 7)) == (0, 2e6)
    assert not failed.summary.get('warnings')


def test_an_all_reduce_survives_the_loss_of_its_busiest_spine_link(tmp_path):
    scenario = {
        'cluster': {'topology': {'leaf_spine': {'workers': 8, 'hosts_per_leaf': 4, 'spines': 2}}},
        'training': {'collective': {'algorithm': 'direct', 'bytes': '50 MB'}},
    }
    healthy = bosphorus.run(scenario, out=tmp_path, progress=False).runs[0]
    links = healthy.table('links').query('source >= 8 and target >= 8')
    source, target = links.loc[links['bytes'].idxmax(), ['source', 'target']].astype(int)
    fault = {'links': f'{source}-{target}', 'at': '10 ms', 'until': '60 s'}
    scenario['cluster']['faults'] = [{'link_down': fault}]
    failed = bosphorus.run(scenario, out=tmp_path, progress=False).runs[0]
    assert 0.2 < seconds(failed) < 0.2 + 2 * seconds(healthy)


@pytest.mark.parametrize('transport', ['ideal', 'tcp'])
def test_routes_move_back_after_the_repair(run, transport):
    fault = {'links': '4-6', 'at': '0 s', 'until': '1 s'}
    failed = run(fault, collective={'repeat': 3}, transport=transport)
    assert (carried(failed, 4, 6), carried(failed, 4, 7)) == (4e6, 2e6)
    moves = failed.table('reroutes').query('target == 2').merge(failed.table('links'), on='link')
    spines = moves.query('hop == 1')[['time_ns', 'target_y']].to_numpy().tolist()
    assert spines == [[150_000_000, 7], [1_150_000_000, 6]]


def test_the_analysis_charges_a_message_to_the_link_that_it_took(run):
    overrides = {'links': {'4-7': {'bandwidth': '0.1 MB/s'}}}
    failed = run({'links': '4-6', 'at': '0 s'}, overrides=overrides)
    spare = failed.table('links').query('source == 4 and target == 7')['link'].item()
    assert Tasks(failed, 0, 10**12).last_on(2, 10**12).link == spare


def test_the_replay_has_each_route_from_the_time_of_its_change(run):
    failed = run({'links': '4-6', 'at': '0 s', 'until': '1 s'}, collective={'repeat': 3})
    shown = scene(failed, 10**10, '')
    assert shown['routes']['0>2'] == [0, 4, 6, 5, 2]
    changes = [(150_000_000, [0, 4, 7, 5, 2]), (1_150_000_000, [0, 4, 6, 5, 2])]
    assert shown['reroutes']['0>2'] == changes

    stage = _Stage(Figure().subplots(), shown, shown['messages']['names']['kind'], 1e6)
    sent = [row for row, target in enumerate(shown['messages']['target']) if target == 2]
    halfway = [stage._message_position(row, 0.5) for row in sent[-3:]]
    nearest = [np.hypot(*(stage.places - place).T).argmin() for place in halfway]
    assert nearest == [7, 6, 6]


def test_a_failure_shorter_than_the_delay_moves_nothing(run):
    failed = run({'links': '4-6', 'at': '0 s', 'until': '0.1 s'})
    assert carried(failed, 4, 7) == len(failed.table('reroutes')) == 0


def test_waiting_messages_take_the_spine_that_returns_first(run):
    faults = {'links': '4-6', 'at': '0 s'}, {'links': '5-7', 'at': '0 s', 'until': '10 s'}
    assert 12.15 <= seconds(run(*faults)) <= 14.15  # the sender probes every 2 s


def test_a_route_that_is_first_used_during_the_failure_avoids_it(tmp_path):
    scenario = {
        'stop': {'rounds': 6},
        'cluster': {
            'topology': {'leaf_spine': {'workers': 8, 'hosts_per_leaf': 4, 'spines': 2}},
            'device': {'step_time': '1 s'},
            'faults': [{'link_down': {'links': '10-*', 'at': '0 s'}}],
        },
        'learning': {'data': 'iris', 'model': 'linear', 'optimizer': 'sgd', 'batch_size': 4},
        'training': {'gossip': {'protocol': 'pairwise', 'overlay': 'complete'}},
    }
    failed = bosphorus.run(scenario, out=tmp_path, progress=False).runs[0]
    assert (failed.table('messages')['attempt'] == 0).all()
    assert carried(failed, 8, 11) > 0


def test_a_spare_route_with_equal_hops_may_have_another_latency(run):
    failed = run({'links': '4-6', 'at': '0 s'}, overrides={'links': {'4-7': {'latency': '1 s'}}})
    assert carried(failed, 4, 7) == 2e6
    assert seconds(failed) == pytest.approx(0.2 + 1 + 2)  # the retry, the latency and 2 MB


@pytest.mark.parametrize(
    'topology',
    [
        {'leaf_spine': {'workers': 16, 'hosts_per_leaf': 4, 'spines': 4}},
        {'fat_tree': {'workers': 16}},
        {'dragonfly': {'workers': 16}},
    ],
)
def test_cables_of_different_lengths_change_no_route(run, topology):
    def routes(latency):
        cluster = {'topology': topology, 'routing': 'ecmp', 'link': {'latency': latency}}
        return run(collective={'algorithm': 'direct'}, **cluster).table('routes')

    assert routes({'uniform': {'low': '4.99 us', 'high': '5.01 us'}}).equals(routes('5 us'))


def test_directly_wired_hosts_wait_for_the_repair(run):
    fault = {'links': '1-2', 'at': '0 s', 'until': '60 s'}
    assert seconds(run(fault, topology={'ring': {'workers': 4}})) > 60
