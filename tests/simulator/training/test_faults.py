"""Every fault against every training algorithm: late, or ended with a diagnosis, never silent."""

from pathlib import Path

import numpy as np
import pytest

import bosphorus
from bosphorus.simulator.diagnostics.errors import StalledError
from bosphorus.simulator.registry import FAULTS, KINDS
from bosphorus.simulator.seeds import Seeds
from tests.algorithms import BASELINES, FEDERATED, limit_inner_steps
from tests.simulator.training.conftest import messages, run, short_run

SPECIAL_OPTIONS = {
    'streaming_diloco': {'steps': 4, 'fragments': 2},
    'noloco': {'steps': 2, 'group': 2},
    'moshpit': {'steps': 2, 'side': 2},
    'pipeline': {'stages': 2, 'micro_batches': 4},
    'model_parallel': {'placement': 'hash', 'detail': 'operation'},
    'placement': {'graph': {'layered': {'flops': '10 kflop', 'output': '1 kB'}}, 'method': 'hash'},
    'collective': {'algorithm': 'ring', 'bytes': '10 kB'},
    'execution_trace': {'path': str(Path(__file__).with_name('trace.json'))},
}
UNTIMED = {'decoupled_diloco', 'gauntlet'}  # they do not wait: a late update is left out
# These select among the clients that are online, or need GPUs; see federated/ and plans/.
TESTED_ELSEWHERE = {*FEDERATED, *BASELINES, 'single_worker'}
OPTIONS = {
    kind: SPECIAL_OPTIONS.get(kind, limit_inner_steps(kind, 2))
    for kind in KINDS
    if not KINDS.entry(kind).properties.timeless and kind not in UNTIMED | TESTED_ELSEWHERE
}
LOSE_WORK = {'churn', 'day_night', 'node_failures'}  # each has tests of its own
PASSING = {
    'link_down': {'links': '0-5', 'at': 0.01, 'until': 0.02},
    'slow_link': {'links': '0-5', 'factor': 10, 'at': 0.0, 'until': 0.5},
    'loss': {'links': '*-5', 'probability': 0.3, 'at': 0.0},
    'device_down': {'devices': 0, 'at': 0.001, 'until': 0.05},
    'slow_device': {'devices': [0, 1], 'factor': 4, 'at': 0.0},
    'partition': {'nodes': 0, 'at': 0.005, 'until': 0.1},
    'other_job': {'nodes': '0..4', 'bytes': '1 MB'},
}
FOR_GOOD = {
    'link_down': {'links': '0-5', 'at': 0.01},
    'device_down': {'devices': 0, 'at': 0.001},
    'partition': {'nodes': '0..1', 'at': 0.005},
}


def rounds(kind, count, **more):
    """Return the `stop` section and the options that run *kind* for *count* rounds."""
    if not KINDS.entry(kind).properties.learns:
        return {}, OPTIONS[kind] | {'repeat': count}
    return {'rounds': count, **more}, OPTIONS[kind]


def break_(experiment, faults):
    for name, fault in faults.items():
        FAULTS.read({name: _quantities(fault)})(experiment.cluster, Seeds(1))


def _quantities(fault):
    times = ('at', 'until', 'up', 'down')
    return {key: f'{value} s' if key in times else value for key, value in fault.items()}


def test_every_fault_is_under_test():
    assert set(PASSING) == set(FAULTS) - LOSE_WORK - {'bandwidth_trace'}  # it needs a file


def test_a_scenario_may_hold_every_fault():
    cluster = {
        'topology': {'star': {'workers': 4, 'servers': 1}},
        'faults': [{name: _quantities(fault)} for name, fault in PASSING.items()],
    }
    assert messages(short_run({'parameter_server': {}}, cluster, width=4, hidden=[])) == []


@pytest.fixture(scope='module')
def healthy_runs():
    """Share each algorithm's experiment and result without a fault."""
    return {}


@pytest.mark.slow
@pytest.mark.parametrize('kind', OPTIONS)
@pytest.mark.parametrize('fault', PASSING)
def test_a_temporary_fault_only_delays_a_run(make_experiment, train, healthy_runs, fault, kind):
    stop, options = rounds(kind, 6)
    if kind not in healthy_runs:
        healthy = make_experiment(workers=4, stop=stop)
        healthy_runs[kind] = healthy, train(healthy, kind, **options)
    healthy, one = healthy_runs[kind]
    broken = make_experiment(workers=4, stop=stop)
    break_(broken, {fault: PASSING[fault]})
    other = train(broken, kind, **options)
    works = KINDS.entry(kind).properties.learns or fault != 'slow_device'
    assert broken.clock.now > healthy.clock.now or not works
    assert one.summary['rounds'] == other.summary['rounds']
    if KINDS.entry(kind).properties.learns:
        np.testing.assert_array_equal(one.model, other.model)


@pytest.mark.slow
@pytest.mark.parametrize('kind', OPTIONS)
@pytest.mark.parametrize('fault', FOR_GOOD)
def test_a_permanent_fault_ends_with_a_diagnosis(make_experiment, train, fault, kind):
    stop, options = rounds(kind, 50, time=1e9)
    experiment = make_experiment(workers=4, stop=stop)
    break_(experiment, {fault: FOR_GOOD[fault]})
    with pytest.raises(StalledError, match=r'stalled at .* s: .* wait(s|ing) .* since .* s'):
        train(experiment, kind, **options)


# A run that waited for the end of this fault would wait forever if such faults overlapped.
SLOW_DAY = {'links': '*-*', 'factor': 2, 'at': 0, 'until': 86_400}


@pytest.mark.slow
@pytest.mark.parametrize('kind', OPTIONS)
@pytest.mark.parametrize('at', [1e-9, 0.001])
def test_a_permanent_pause_stalls_during_another_fault(make_experiment, train, at, kind):
    stop, options = rounds(kind, 50)
    experiment = make_experiment(workers=4, stop=stop)
    break_(experiment, {'device_down': {'devices': 0, 'at': at}, 'slow_link': SLOW_DAY})
    with pytest.raises(StalledError):
        train(experiment, kind, **options)
    assert experiment.clock.now < SLOW_DAY['until']


@pytest.mark.slow
@pytest.mark.parametrize('workers', [1, 2])
@pytest.mark.parametrize(
    'fault',
    [
        {'device_down': {'devices': 0}},
        {'device_down': {'devices': 1}},
        {'link_down': {'links': '1-*'}},
    ],
    ids=['leader', 'member', 'link'],
)
def test_a_plan_that_never_continues_stalls_during_another_fault(tmp_path, fault, workers):
    fault = {name: options | {'at': '1 ms'} for name, options in fault.items()}
    scenario = {
        'cluster': {
            'topology': {'gpu_nodes': {'workers': 2 * workers, 'gpus_per_node': 2}},
            'device': 'a100_80gb',
            'faults': [fault, {'slow_link': _quantities(SLOW_DAY)}],
        },
        'learning': {'simulate_as': 'gpt2'},
        'parallelism': {'data': 2, 'global_batch_size': 4 * workers},
        'training': 'all_reduce',
        'stop': {'steps': 3},
    }
    with pytest.raises(bosphorus.BosphorusError, match=r'stalled at \d{1,3}(\.\d+)? s'):
        bosphorus.run(scenario, out=tmp_path, progress=False)


@pytest.mark.slow
@pytest.mark.parametrize(
    'earlier',
    [
        [],
        [  # its transfer becomes ready while its route is down
            {'device_down': {'devices': 2, 'at': '1 ms', 'until': '1 s'}},
            {'link_down': {'links': '0-12', 'at': '0.6 s', 'until': '2 s'}},
        ],
    ],
)
def test_a_failed_link_within_a_worker_does_not_hold_its_messages_to_others(tmp_path, earlier):
    def seconds(*faults):
        faults = (*earlier, *faults)
        scenario = {
            'cluster': {
                'topology': {'gpu_nodes': {'workers': 8, 'gpus_per_node': 2, 'nic': 'per_gpu'}},
                'link': {'bandwidth': '1 Gb/s'},
                'messaging': 'rendezvous',
                'device': 'a100_80gb',
                'faults': [*faults],
            },
            'learning': {'simulate_as': 'gpt2'},
            'parallelism': {'data': 2, 'global_batch_size': 8},
            'training': 'all_reduce',
            'stop': {'steps': 1},
        }
        run = bosphorus.run(scenario, out=tmp_path / str(len(faults)), progress=False).runs[0]
        return run.summary['simulated_seconds']

    # The step has been computed by then, and only the all-reduce between the workers is left.
    assert seconds({'link_down': {'links': '1-8', 'at': '0.5 s'}}) == pytest.approx(seconds())


@pytest.mark.slow
def test_a_stopped_worker_whose_crash_is_still_to_come_is_no_stall(tmp_path):
    """A partition lasts until a permanent crash, after which the other worker continues."""
    scenario = {
        'cluster': {
            'topology': {'gpu_nodes': {'workers': 4, 'gpus_per_node': 2}},
            'device': 'a100_80gb',
            'faults': [
                {'partition': {'nodes': [1], 'at': '1 ms', 'until': '3 h'}},
                {'crash': {'devices': 1, 'at': '2 h'}},
            ],
        },
        'learning': {'simulate_as': 'gpt2'},
        'parallelism': {'pipeline': 2, 'data': 1, 'global_batch_size': 8},
        'training': {'all_reduce': {'timeout': '10 s'}},
        'stop': {'rounds': 5},
    }
    [finished] = bosphorus.run(scenario, out=tmp_path, progress=False).runs
    assert finished.summary['rounds'] == 5


PAUSE = {'device_down': {'devices': 0, 'at': '12 ms'}}
RESTART = {'crash': {'devices': 2, 'at': '12 ms', 'until': '500 ms'}}


def with_faults(training, *faults, **cluster):
    return {
        'cluster': {
            'topology': {'star': {'workers': 4}},
            'device': {'step_time': '5 ms'},
            'faults': [*faults],
            **cluster,
        },
        'learning': {'data': 'digits', 'model': 'linear', 'optimizer': {'sgd': {'lr': 0.1}}},
        'training': training,
        'stop': {'rounds': 5, 'time': '10 h'},
    }


@pytest.mark.slow
@pytest.mark.parametrize('training', ['all_reduce', 'gossip', {'all_reduce': {'wait_for': 3}}])
@pytest.mark.parametrize(
    'fault',
    [
        *({'device_down': {'devices': device, 'at': '10 ms'}} for device in (0, 1, 3)),
        {'link_down': {'links': '2-*', 'at': '10 ms'}},
    ],
)
def test_a_state_transfer_over_a_permanent_outage_is_not_repeated_forever(
    tmp_path, fault, training
):
    with pytest.raises(bosphorus.BosphorusError, match=r'stalled at \d{1,4}(\.\d+)? s'):
        bosphorus.run(with_faults(training, fault, RESTART), out=tmp_path, progress=False)


@pytest.mark.slow
def test_an_earlier_crash_does_not_hide_the_stall_of_a_permanent_pause(tmp_path):
    scenario = with_faults(
        'all_reduce',
        {'crash': {'devices': 0, 'at': '1 ms', 'until': '2 ms'}},
        {'device_down': {'devices': 0, 'at': '1.5 s'}},
        {'slow_link': _quantities(SLOW_DAY)},
        device={'step_time': '1 s'},
    )
    with pytest.raises(bosphorus.BosphorusError, match=r'stalled at \d{1,4}(\.\d+)? s'):
        bosphorus.run(scenario, out=tmp_path, progress=False)


@pytest.mark.slow
@pytest.mark.parametrize('others', [[], [{'slow_link': _quantities(SLOW_DAY)}]])
@pytest.mark.parametrize('outage', [PAUSE, {'link_down': {'links': '0-4', 'at': '12 ms'}}])
@pytest.mark.parametrize('kind', ['churn', 'node_failures'])
def test_the_others_continue_after_a_silent_worker_has_crashed(tmp_path, kind, outage, others):
    (trace := tmp_path / 'trace.csv').write_text('device,from,to\n0,7200,10000\n')
    crash = {kind: {'trace': str(trace)}}
    scenario = with_faults({'all_reduce': {'timeout': '1 s'}}, outage, crash, *others)
    [finished] = bosphorus.run(scenario, out=tmp_path, progress=False).runs
    assert finished.summary['rounds'] == 5
    assert finished.summary['simulated_seconds'] == pytest.approx(7200 + 1, abs=0.1)


@pytest.mark.slow
@pytest.mark.parametrize(('paused', 'crashed'), [(0, 1), (1, 0)])
def test_the_crash_of_any_gpu_of_a_paused_node_frees_the_others(tmp_path, paused, crashed):
    scenario = with_faults(
        {'all_reduce': {'timeout': '1 s'}},
        {'device_down': {'devices': paused, 'at': '1 ms'}},
        {'crash': {'devices': crashed, 'at': '2 h'}},
        topology={'gpu_nodes': {'workers': 4, 'gpus_per_node': 2}},
        worker_per_node=True,
    )
    [finished] = bosphorus.run(scenario, out=tmp_path, progress=False).runs
    assert finished.summary['simulated_seconds'] == pytest.approx(7200 + 1, abs=0.1)


@pytest.mark.slow
@pytest.mark.parametrize(
    ('times', 'stop'),
    [({'at': '2 h'}, {'time': '60 s'}), ({'up': '2 h', 'down': '1 h'}, {'rounds': 5})],
    ids=['after_the_limit', 'recurring'],
)
def test_a_crash_that_frees_nobody_does_not_hide_a_stall(tmp_path, times, stop):
    scenario = with_faults('all_reduce', PAUSE, {'crash': {'devices': 0, **times}})
    with pytest.raises(bosphorus.BosphorusError, match='stalled at'):
        bosphorus.run(scenario | {'stop': stop}, out=tmp_path, progress=False)


@pytest.mark.slow
@pytest.mark.parametrize('seed', range(5))
@pytest.mark.parametrize(
    'crashes',
    [
        {'crash': {'devices': '1..3', 'up': '200 h', 'down': '100 h'}},
        {'node_failures': {'mtbf': '200 h', 'repair': '100 h'}},
    ],
)
def test_random_crashes_do_not_put_off_the_stall_of_a_permanent_outage(tmp_path, crashes, seed):
    scenario = with_faults('all_reduce', {'link_down': {'links': '0-4', 'at': '12 ms'}}, crashes)
    scenario |= {'seed': seed, 'stop': {'time': '2400 h'}}
    with pytest.raises(bosphorus.BosphorusError, match='is down and does not return'):
        bosphorus.run(scenario, out=tmp_path, progress=False)


@pytest.mark.slow
def test_a_state_transfer_in_datagrams_is_retried_after_the_first_timeout(tmp_path):
    scenario = with_faults(
        'all_reduce',
        {'link_down': {'links': '2-4', 'at': '499 ms', 'until': '501 ms'}},
        RESTART,
        retransmit={'attempts': 1, 'timeout': '100 ms'},
    )
    [finished] = bosphorus.run(scenario, out=tmp_path, progress=False).runs
    assert finished.summary['simulated_seconds'] == pytest.approx(0.5 + 0.1 + 3 * 5e-3, abs=5e-3)


def with_both_spines_down(spines, until, *faults, **cluster):
    return with_faults(
        'all_reduce',
        {'link_down': {'links': f'2-{spines[0]}', 'at': '10 ms'}},
        {'link_down': {'links': f'2-{spines[1]}', 'at': '10 ms', 'until': until}},
        *faults,
        topology={'leaf_spine': {'workers': 2, 'hosts_per_leaf': 1, 'spines': 2}},
        **cluster,
    )


SECOND_RESTARTS = {'crash': {'devices': 1, 'at': '12 ms', 'until': '500 ms'}}


@pytest.mark.slow
@pytest.mark.parametrize('spines', [(4, 5), (5, 4)])
@pytest.mark.parametrize('faults', [[], [SECOND_RESTARTS]], ids=['message', 'state'])
@pytest.mark.parametrize('cluster', [{}, {'messaging': 'lockstep'}])
def test_a_transfer_waits_for_a_detour_that_returns(tmp_path, cluster, faults, spines):
    scenario = with_both_spines_down(spines, '2 h', *faults, **cluster)
    [finished] = bosphorus.run(scenario, out=tmp_path, progress=False).runs
    assert finished.summary['rounds'] == 5
    assert 7200 < finished.summary['simulated_seconds'] < 7200 + 121  # TCP's longest timeout


@pytest.mark.slow
@pytest.mark.parametrize('spines', [(4, 5), (5, 4)])
def test_a_detour_whose_repair_waits_for_a_round_is_a_stall(tmp_path, spines):
    scenario = with_both_spines_down(spines, '4 rounds', SECOND_RESTARTS)
    with pytest.raises(bosphorus.BosphorusError, match='so the fault never ends'):
        bosphorus.run(scenario, out=tmp_path, progress=False)


@pytest.mark.slow
@pytest.mark.parametrize('until', [{}, {'until': '4 h'}], ids=['permanent', 'temporary'])
@pytest.mark.parametrize('cluster', [{}, {'retransmit': {'attempts': 1}}])
def test_rounds_count_while_a_restarted_peer_cannot_get_its_state(tmp_path, cluster, until):
    """The other peers take 100 s for a step, and at most 1 s for their timeout."""
    scenario = with_faults(
        {'gossip': {'timeout': '1 s'}},
        {'link_down': {'links': '2-4', 'at': '10 ms', **until}},
        RESTART,
        device={'step_time': '100 s'},
        **cluster,
    )
    [finished] = bosphorus.run(
        scenario | {'stop': {'time': '3 h'}}, out=tmp_path, progress=False
    ).runs
    assert 10_800 // 101 <= finished.summary['rounds'] <= 10_800 // 100


@pytest.mark.slow
@pytest.mark.parametrize('until', ['1 s', '2 h'], ids=['meanwhile', 'after_the_last_attempt'])
def test_a_restarted_node_recovers_from_a_second_source(tmp_path, until):
    scenario = with_faults(
        {'gossip': {'timeout': '1 s'}},
        {'link_down': {'links': '0-2', 'at': '10 ms'}},
        {'crash': {'devices': 1, 'at': '11 ms', 'until': until}},
        RESTART,
        topology={'complete': {'workers': 3}},
        device={'step_time': '100 s'},
    ) | {'stop': {'time': '3 h'}, 'record': {'messages': True}}
    [finished] = bosphorus.run(scenario, out=tmp_path, progress=False).runs
    sent = finished.table('messages')
    assert ((sent['source'] == 2) & (sent['sent_ns'] > 1e9)).any()  # it trains again


def test_a_collective_names_the_ranks_that_wait(make_experiment, train):
    experiment = make_experiment(workers=4, servers=0, stop={})
    break_(experiment, {'link_down': {'links': '0-4', 'at': 0.001}})
    waits = r'rank 0 \(device 0\) has been waiting in ring call 0 .*3 more.*; link 0-4 is down\.$'
    with pytest.raises(StalledError, match=waits):
        train(experiment, 'collective', algorithm='ring', bytes='1 MB')


def test_an_unrelated_recurring_fault_does_not_keep_a_stalled_run_alive(make_experiment, train):
    experiment = make_experiment(workers=4, stop={'rounds': 1000})
    break_(
        experiment,
        {
            'device_down': {'devices': 0, 'at': 0.001},
            'slow_link': {'links': '3-5', 'factor': 2, 'up': 1.0, 'down': 1.0},
        },
    )
    with pytest.raises(StalledError, match=r'device 0 has been down since 0\.001 s'):
        train(experiment, 'parameter_server')


def test_random_faults_strike_at_the_same_times_under_every_algorithm(make_experiment, train):
    downs = []
    for kind in ('parameter_server', 'all_reduce'):
        experiment, log = make_experiment(workers=4, stop={'time': 0.5}), []
        break_(experiment, {'device_down': {'devices': '*', 'up': 0.1, 'down': 0.01}})
        record = experiment.recorder.span
        experiment.recorder.span = lambda *row, log=log, record=record: (
            log.append(row),
            record(*row),
        )
        train(experiment, kind)
        downs.append([row for row in log if row[1] == 'down'])
    assert downs[0] == downs[1] != []


@pytest.mark.parametrize(
    ('fault', 'message'),
    [
        ({'links': '0-5'}, 'either `at`'),
        ({'links': '0-5', 'at': '1 s', 'up': '1 s', 'down': '1 s'}, 'either `at`'),
        ({'links': '0-5', 'up': '1 s'}, 'together'),
        (
            {'links': '0-5', 'at': '2 s', 'until': '1 s'},
            'must be later than `at`',
        ),
    ],
)
def test_contradictory_fault_settings_are_rejected(fault, message):
    with pytest.raises(ValueError, match=message):
        FAULTS.read({'link_down': fault})


STAR = {'topology': {'star': {'workers': 8}}}


@pytest.mark.parametrize('training', [{'gossip': {}}, {'noloco': {'steps': 2, 'group': 4}}])
def test_a_worker_that_trains_alone_after_timeouts_is_reported(training, tmp_path):
    [(kind, options)] = training.items()
    told = {
        timeout: run(
            short_run({kind: {**options, 'timeout': timeout}}, STAR, width=4, hidden=[4]),
            tmp_path / timeout,
        ).get('warnings')
        for timeout in ('1 us', '1 s')
    }
    assert told['1 s'] is None
    [doubt] = told['1 us']
    assert doubt.startswith('24 of 24 receive operations ended without a message. ')


def test_peers_that_ban_each_other_after_timeouts_are_reported(tmp_path):
    hasty = short_run({'btard': {'timeout': '1 us'}}, STAR, width=4, hidden=[4])
    with pytest.raises(StalledError, match=r'without a message\. The timeout'):
        run(hasty, tmp_path / 'run')
