"""A timeout costs a server, an all-reduce and gossip the same, or the run says that it does not."""

import pytest

import bosphorus

pytestmark = pytest.mark.filterwarnings('ignore::bosphorus.BosphorusWarning')

ROUNDS = 20
STEP = 0.01
STRAGGLER = {'slow_nodes': {'nodes': [1], 'factor': 10}}
CRASH = {'crash': {'devices': 3, 'at': '25 ms'}}


def server(timeout, **options):
    return {'parameter_server': {'sync': {'bsp': {'timeout': timeout}}, **options}}


@pytest.fixture
def run(tmp_path):
    def run(training, table=None, **cluster):
        scenario = {
            'stop': {'rounds': ROUNDS},
            'evaluate': {'every': f'{ROUNDS} rounds'},
            'cluster': {
                'topology': {'star': {'workers': 6, 'servers': 2}},
                'device': {'step_time': f'{STEP} s'},
                **cluster,
            },
            'learning': {'data': 'digits', 'model': 'linear', 'optimizer': 'sgd'},
            'training': training,
        }
        [result] = bosphorus.run(scenario, out=tmp_path, progress=False).runs
        return result.table(table) if table else result.summary

    return run


def warned(summary):
    return ' '.join(summary.get('warnings', []))


@pytest.mark.parametrize(
    'training',
    [
        server('1 s'),
        server('1 s', shards=1, aggregation='median'),
        server('1 s', buckets=2),
        {'all_reduce': {'timeout': '1 s'}},
        {'gossip': {'timeout': '1 s'}},
    ],
)
def test_a_crash_costs_one_timeout(run, training):
    summary = run(training, faults=[CRASH])
    assert summary['simulated_seconds'] == pytest.approx(1 + ROUNDS * STEP, abs=0.03)
    assert 'timeout' not in warned(summary)


def test_a_server_keeps_waiting_for_a_slow_worker(run):
    summary = run(server('30 ms'), stragglers=STRAGGLER, faults=[CRASH])
    assert summary['simulated_seconds'] == pytest.approx(ROUNDS * 0.03, rel=0.001)


@pytest.mark.parametrize('sharing', [{}, {'sharing': 'fifo'}])
def test_a_server_keeps_waiting_for_a_worker_on_a_slow_link(run, sharing):
    slow = {'slow_link': {'links': '1-8', 'factor': 1000, 'at': '0 s'}}
    summary = run(server('30 ms'), link={'bandwidth': '100 Mb/s'}, faults=[slow], **sharing)
    assert summary['simulated_seconds'] == pytest.approx(ROUNDS * 0.03, rel=0.001)


@pytest.mark.parametrize('cluster', [{}, {'transport': 'tcp'}, {'link': {'latency': '0 s'}}])
@pytest.mark.parametrize('fault', [CRASH, {'partition': {'nodes': [3], 'at': '25 ms'}}])
def test_an_unreachable_worker_costs_a_server_one_timeout(run, fault, cluster):
    summary = run(server('1 s'), faults=[fault], **cluster)
    assert summary['simulated_seconds'] == pytest.approx(1 + ROUNDS * STEP, abs=0.03)


def test_a_server_waits_again_for_a_worker_that_returns(run):
    outage = {'crash': {'devices': 3, 'at': '3 rounds', 'until': '8 rounds'}}
    summary = run(server('1 s'), faults=[outage])
    assert summary['samples'] == 32 * (6 * ROUNDS - 5)
    assert summary['simulated_seconds'] == pytest.approx(1 + ROUNDS * STEP, abs=0.03)


def test_shards_stay_in_step_whenever_a_worker_returns(run):
    link = {'latency': '1 ms', 'jitter': {'exponential': {'mean': '2 ms'}}}
    plain = run('parameter_server', link=link)['simulated_seconds']
    for until in range(205, 245, 4):
        outage = {'crash': {'devices': 3, 'at': '5 ms', 'until': f'{until} ms'}}
        seconds = run(server('200 ms'), link=link, faults=[outage])['simulated_seconds']
        assert seconds < 0.2 + 1.15 * plain  # the timeout, and up to three more rounds


@pytest.mark.parametrize('training', [server('30 ms'), {'gossip': {'timeout': '30 ms'}}])
def test_a_silent_worker_is_probed_three_times(run, training):
    messages = run(training, 'messages', faults=[{'partition': {'nodes': [3], 'at': '25 ms'}}])
    probes = messages.query('kind == "probe" and target == 3')
    assert set(probes.groupby('source')['message'].nunique()) == {3}


def test_a_server_sends_no_probe_if_no_worker_is_late(run):
    timed, plain = run(server('11 ms')), run('parameter_server')
    for name in ('messages', 'simulated_seconds', 'test_loss'):
        assert timed[name] == plain[name]


@pytest.mark.parametrize('timeout', [None, '1000 s'])
def test_gossip_continues_as_soon_as_a_peer_has_recovered(run, timeout):
    outage = {'crash': {'devices': 1, 'at': '55 ms', 'until': '1.6 s'}}
    summary = run({'gossip': {'timeout': timeout}}, faults=[outage])
    assert summary['simulated_seconds'] == pytest.approx(1.6 + (ROUNDS - 5) * STEP, abs=0.02)


@pytest.mark.parametrize(
    ('name', 'options'), [('all_reduce', {}), ('ddp', {}), ('diloco', {'inner_steps': 2})]
)
def test_a_collective_warns_if_stragglers_exceed_its_timeout(run, name, options):
    text = warned(run({name: options | {'timeout': '20 ms'}}, stragglers=STRAGGLER))
    assert 'no effect on slow workers' in text
    assert ('`wait_for`' in text) == (name != 'diloco')


@pytest.mark.parametrize('options', [{'timeout': '95 ms'}, {'timeout': '20 ms', 'wait_for': 5}])
def test_an_all_reduce_that_waits_less_than_its_timeout_does_not_warn(run, options):
    assert 'timeout' not in warned(run({'all_reduce': options}, stragglers=STRAGGLER))


def test_a_slow_recovery_is_not_taken_for_a_straggler(run):
    outage = {'crash': {'devices': 3, 'at': '3 rounds', 'until': '8 rounds'}}
    training = {'all_reduce': {'timeout': '10 ms'}}
    assert 'timeout' not in warned(run(training, faults=[outage], link={'bandwidth': '1 Mb/s'}))


@pytest.mark.parametrize(('timeout', 'warns'), [('50 ms', True), ('60 s', False)])
def test_epidemic_learning_warns_if_it_loses_the_models_of_live_peers(run, timeout, warns):
    training = {'gossip': {'protocol': {'epidemic': {'timeout': timeout}}}}
    assert ('live peers' in warned(run(training, device={'speed': '10 kflop/s'}))) == warns
