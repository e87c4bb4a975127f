"""Faults that start and end after a number of rounds."""

import pytest

import bosphorus
from bosphorus.analysis.metrics.events import scheduled_events

pytestmark = pytest.mark.slow

ONE_SECOND_ROUNDS = {
    'collective': {'algorithm': 'ring', 'bytes': '8 B', 'work': '1 Mflop', 'repeat': 6}
}
LEARNING = {'data': 'iris', 'model': 'linear', 'optimizer': 'sgd', 'batch_size': 4}


@pytest.fixture
def run(tmp_path):
    def run_with(faults, training=ONE_SECOND_ROUNDS, rounds=None, **sections):
        scenario = {
            'stop': {'rounds': rounds},
            'cluster': {
                'topology': {'star': {'workers': 3, 'servers': 1}},
                'link': {'latency': '0 s'},
                'device': {'speed': '1 Mflop/s'},
            },
            'training': training,
            **sections,
        }
        overrides = {'cluster.faults': faults}
        return bosphorus.run(scenario, overrides=overrides, out=tmp_path, progress=False).runs[0]

    return run_with


@pytest.mark.parametrize(
    ('at', 'until', 'slow_rounds'),
    [
        ('2 rounds', '5 rounds', 3),
        ('2 rounds', None, 4),
        ('0 s', '1 round', 1),
        ('1 round', '7 s', 2),
        ('6 rounds', None, 0),
    ],
)
def test_a_slowdown_lasts_for_the_given_rounds(run, at, until, slow_rounds):
    summary = run({'slow_device': {'devices': 0, 'factor': 3, 'at': at, 'until': until}}).summary
    assert summary['simulated_seconds'] == pytest.approx(6 + 2 * slow_rounds)


@pytest.mark.parametrize(
    'training',
    [
        {'parameter_server': {'sync': 'asp'}},
        {'all_reduce': {'timeout': '10 ms'}},
        {'gossip': {'timeout': '10 ms'}},
        {'fedavg': {'deadline': '1 s'}},
    ],
    ids=lambda training: next(iter(training)),
)
def test_a_crash_starts_and_ends_when_shorter_runs_stop(run, training):
    fault = {'crash': {'devices': 1, 'at': '2 rounds', 'until': '4 rounds'}}
    *shorter, full = (run(fault, training, rounds, learning=LEARNING) for rounds in (2, 4, 6))
    [outage] = full.table('spans').query('activity == "down"').itertuples()
    ends = [short.summary['simulated_seconds'] * 1e9 for short in shorter]
    assert [outage.start_ns, outage.end_ns] == pytest.approx(ends, abs=1)
    assert [*map(str, scheduled_events(full))] == ['the crash after round 2']


def test_a_plan_that_skips_equal_steps_crashes_once_at_the_round(run):
    plan = {
        'training': 'single_worker',
        'cluster': {'topology': {'gpu_nodes': {'workers': 2}}, 'device': 'A100'},
        'learning': {'simulate_as': 'gpt2'},
        'parallelism': {'global_batch_size': 2},
        'rounds': 5000,
    }
    crashed = run({'crash': {'devices': 0, 'at': '1237 rounds', 'until': '1 h'}}, **plan)
    [outage] = crashed.table('spans').query('activity == "down"').itertuples()
    assert outage.start_ns / 1e9 == pytest.approx(
        1237 * crashed.summary['predicted']['step_seconds']
    )


@pytest.mark.parametrize(
    ('name', 'options'),
    [('crash', {'devices': 1}), ('device_down', {'devices': 1}), ('link_down', {'links': '1-4'})],
)
def test_a_run_that_stalls_before_until_explains_it(run, name, options):
    fault = {name: {**options, 'at': '2 rounds', 'until': '4 rounds'}}
    with pytest.raises(bosphorus.BosphorusError, match='`until: 4 rounds`, but round 3 did not'):
        run(fault, 'all_reduce', 6, learning=LEARNING)
    fault[name]['until'] = '1 s'
    assert run(fault, 'all_reduce', 6, learning=LEARNING).summary['rounds'] == 6


def test_an_end_before_the_start_is_rejected_or_reported(run):
    options = {'devices': 0, 'at': '3 rounds'}
    with pytest.raises(bosphorus.BosphorusError, match=r'later than `at` \(3 rounds\)'):
        run({'device_down': {**options, 'until': '3 rounds'}})
    with pytest.warns(UserWarning, match='A fault never began'):
        summary = run({'device_down': {**options, 'until': '1 s'}}).summary
    assert summary['simulated_seconds'] == pytest.approx(6)


@pytest.mark.parametrize('sharing', ['fifo', 'fair'])
def test_a_fault_covers_the_messages_that_a_server_sends_as_a_round_ends(run, sharing):
    cluster = {'topology': {'star': {'workers': 3, 'servers': 1}}, 'sharing': sharing}
    windows = [{'at': '2 rounds', 'until': '4 rounds'}, {'at': '4 rounds', 'until': '5 rounds'}]
    faults = [{'slow_link': {'links': '3>4', 'factor': 3, **window}} for window in windows]
    messages = run(faults, 'fedavg', 7, learning=LEARNING, cluster=cluster).table('messages')
    tasks = messages.query('kind == "task"').groupby('step')
    durations = tasks.delivered_ns.max() - tasks.sent_ns.min()
    assert durations.index[durations > durations[1] + 2].tolist() == [3, 4, 5]
