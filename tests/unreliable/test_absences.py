"""What lost messages, outages and pauses cost, and what a run says about them."""

import numpy as np
import pytest

import bosphorus
from bosphorus.plugin import algorithm
from tests.claims.harness import train

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings('ignore::bosphorus.BosphorusWarning')]

LINK = {'bandwidth': '100 Mb/s', 'latency': '5 ms'}
DATAGRAMS = {'retransmit': {'attempts': 1}}
LEARNING = {'data': 'digits', 'model': 'linear', 'optimizer': 'sgd'}
BSP = {'sync': {'bsp': {'timeout': '100 ms'}}}


def lossy(loss):
    return {'link': LINK | {'message_loss': loss}} | DATAGRAMS


def learn(training, cluster, rounds=30, **options):
    cluster = {'link': LINK} | cluster
    return train(training, rounds=rounds, workers=6, cluster=cluster, learning=LEARNING, **options)


@pytest.fixture
def traced(tmp_path):
    def run(training, stop, **cluster):
        cluster = {'topology': {'star': {'workers': 6}}, 'link': LINK} | cluster
        scenario = {'stop': stop, 'cluster': cluster, 'learning': LEARNING, 'training': training}
        return bosphorus.run(scenario, out=tmp_path, progress=False).runs[0]

    return run


@pytest.mark.parametrize(
    ('training', 'loss'),
    [
        ({'gossip': {'overlay': 'directed_ring', 'timeout': '1 s'}}, 0),  # one peer hears no other
        ({'gossip': {'overlay': 'ring', 'timeout': '1 s'}}, 1e-6),
        ({'parameter_server': {'sync': {'bsp': {'timeout': '1 s'}}}}, 1e-6),
    ],
    ids=str,
)
def test_a_crash_costs_one_timeout_if_messages_are_rarely_lost(training, loss):
    crash = {'faults': [{'crash': {'devices': 3, 'at': '55 ms'}}]}
    crashed, healthy = (learn(training, lossy(loss) | fault, servers=1) for fault in (crash, {}))
    assert crashed.seconds - healthy.seconds == pytest.approx(1, abs=0.1)


def test_a_peer_that_is_cut_off_after_catching_up_does_not_race(traced):
    """Peer 0 starts late, so its first calls find their messages without waiting."""
    ends = {}

    def program(node):
        yield node.sleep(0 if node.id else 0.3)
        for number in node.rounds():
            if node.id:
                node.send(0, 'value')
                yield node.sleep(0.02)
            else:
                yield node.collect('value', senders=[1], timeout=0.05)
                ends[number] = node.now

    traced(algorithm(program), {'rounds': 30}, faults=[{'partition': {'nodes': 0, 'at': '295 ms'}}])
    assert ends[30] - ends[20] == pytest.approx(10 * 0.01)


@pytest.mark.parametrize('fault', [{'partition': {'nodes': 1}}, {'crash': {'devices': 1}}], ids=str)
def test_a_failed_request_takes_a_round_trip(traced, fault):
    durations = []

    def program(node):
        for _ in node.rounds():
            yield node.sleep(1)
            if node.id == 0:
                start = node.now
                assert (yield node.ask(1, 'question', data=bytes(125_000))) is None
                durations.append(node.now - start)

    faults = [{name: options | {'at': '0 s'}} for name, options in fault.items()]
    traced(algorithm(program), {'rounds': 2}, faults=faults)
    assert durations == pytest.approx([2 * (0.01 + 0.01)] * 2)


@pytest.mark.parametrize(
    'fault',
    [{'partition': {'nodes': 1, 'at': '0 s'}}, {'crash': {'devices': 1, 'at': '0 s'}}],
    ids=str,
)
def test_an_absent_worker_does_not_prolong_a_servers_rounds(fault):
    """The updates are compressed, so a round is much shorter than a whole model's transfer."""
    training = {'gauntlet': {'inner_steps': 2, 'compression': ['two_bit', 'error_feedback']}}
    cluster = {
        'link': LINK | {'bandwidth': '100 kb/s'},
        'overrides': {'links': {'6-7': {'bandwidth': '100 Mb/s'}}},  # the server's
    }
    options = {'rounds': 10, 'workers': 6, 'servers': 1, 'learning': LEARNING | {'model': 'mlp'}}
    absent = train(training, cluster=cluster | {'faults': [fault]}, **options)
    healthy = train(training, cluster=cluster, **options)
    assert absent.seconds <= healthy.seconds


def test_a_servers_failed_request_takes_a_packet_even_without_latency(traced):
    durations = []

    def worker(node):
        yield node.sleep(1)

    def server(node):
        yield node.sleep(0.001)  # a crash would end an open request at once
        for _ in node.rounds():
            start = node.now
            yield node.ask(0, 'model', model=node.model)
            durations.append(node.now - start)

    traced(
        algorithm(worker=worker)(server),
        {'rounds': 3},
        topology={'star': {'workers': 2, 'servers': 1}},
        link=LINK | {'latency': '0 s'},
        faults=[{'crash': {'devices': 0, 'at': '0 s'}}],
    )
    assert durations == pytest.approx([1500 * 8 / 100e6] * 3)


@pytest.mark.parametrize(('sender', 'reply_seconds'), [(0, 0.01), (2, 0)], ids=['worker', 'server'])
def test_a_lost_task_takes_a_round_trip(traced, sender, reply_seconds):
    """A task takes 10 ms on the link, and the route has a latency of 10 ms."""
    durations = []

    def program(node):
        for _ in node.rounds():
            yield node.sleep(1)
            if node.id == sender:
                start = node.now
                node.assign(1, 'task', data=bytes(125_000))
                yield node.receive('lost')
                durations.append(node.now - start)

    traced(
        algorithm(worker=program)(program),
        {'rounds': 3},
        topology={'star': {'workers': 2, 'servers': 1}},
        faults=[{'partition': {'nodes': 1, 'at': '0 s'}}],
        **DATAGRAMS,
    )
    assert durations[:2] == pytest.approx([0.01 + reply_seconds + 2 * 0.01] * 2)


def test_a_cut_off_pairwise_peer_keeps_the_pace_of_the_others(traced):
    fault = {'partition': {'nodes': 1, 'at': '100 ms', 'until': '250 ms'}}
    training = {'gossip': {'protocol': 'pairwise', 'overlay': 'ring'}}
    spans = traced(training, {'rounds': 60}, faults=[fault]).table('spans')
    steps = spans.query('activity == "compute"').groupby('device').size()
    assert steps[1] < 1.5 * steps.median()


def test_paused_peers_send_nothing_and_keep_their_phases(traced):
    """All peers are paused, so only the end of the fault is pending."""
    fault = {'device_down': {'devices': '*', 'at': '2 s', 'until': '6 s'}}
    run = traced(
        {'gossip': {'protocol': {'push': {'period': '1 s'}}}}, {'rounds': 5}, faults=[fault]
    )
    for _, messages in run.table('messages').groupby('source'):
        seconds = np.unique(messages.first_sent_ns) / 1e9
        assert seconds[:4] - seconds[0] == pytest.approx([0, 1, 6, 7])


@pytest.mark.parametrize(('crashes', 'expected'), [(False, [3]), (True, [])])
def test_a_loss_handler_waits_for_the_end_of_a_pause(traced, crashes, expected):
    calls = []

    def program(node):
        if node.id == 0 and not node.life:
            node.send(1, data=bytes(125_000), lost=lambda _: calls.append(node.now))
        for _ in node.rounds():
            yield node.sleep(4)

    faults = [{'device_down': {'devices': 0, 'at': '5 ms', 'until': '3 s'}}]
    if crashes:
        faults.append({'crash': {'devices': 0, 'at': '1 s', 'until': '2 s'}})
    traced(algorithm(program), {'time': '5 s'}, faults=faults, **DATAGRAMS)
    assert calls == pytest.approx(expected)


def test_a_lost_fragment_does_not_block_the_quorum_of_decoupled_diloco():
    training = {'decoupled_diloco': {'fragments': 1, 'inner_steps': 4, 'quorum': 6}}
    cluster = lossy(0.03) | {'device': {'step_time': '50 ms'}}
    outcome = learn(training, cluster, servers=1, stop={'rounds': 12, 'time': '10 s'})
    assert outcome.summary['rounds'] == 12


@pytest.mark.parametrize(('options', 'crossings'), [({}, 4), ({'buckets': 2}, 8)], ids=str)
@pytest.mark.parametrize('loss', [0.01, 0.1])
def test_a_lost_message_costs_a_worker_one_round(loss, options, crossings):
    """A gradient is used if it and its model survive each crossing of a link."""
    outcome = learn({'parameter_server': BSP | options}, lossy(loss), rounds=100, servers=1)
    used = outcome.summary['samples'] / (100 * 6 * 32)
    assert used == pytest.approx((1 - loss) ** crossings, abs=0.06)  # three standard deviations
    assert 'lost_messages' not in outcome.warnings


@pytest.mark.parametrize('sync', ['asp', {'backup': {'wait_for': 3}}], ids=str)
def test_a_server_without_a_timeout_warns_of_idle_workers(sync):
    outage = {'faults': [{'partition': {'nodes': 2, 'at': '55 ms', 'until': '100 ms'}}]}
    outcome = learn({'parameter_server': {'sync': sync}}, outage | DATAGRAMS, servers=1)
    assert '1 of 7 nodes' in outcome.warnings['lost_messages']
    assert 'device 2' in outcome.warnings['lost_messages']


def test_a_server_that_repeats_a_round_until_the_time_limit_says_why():
    outcome = learn({'parameter_server': BSP}, lossy(0.9), servers=1, stop={'time': '1 s'})
    assert outcome.summary['rounds'] == 0
    assert 'the network lost' in outcome.warnings['cannot_finish']


def test_btard_warns_if_a_retransmission_gets_an_honest_peer_banned():
    cluster = {'link': LINK | {'message_loss': 0.01}}
    hasty, patient = (learn({'btard': {'timeout': wait}}, cluster, 8) for wait in ('40 ms', '5 s'))
    assert hasty.summary['samples'] < patient.summary['samples']
    assert 'honest peers' in hasty.warnings['short_timeout']
    assert 'no effect' not in str(hasty.warnings)
    assert 'short_timeout' not in patient.warnings


def test_a_timeout_is_not_advised_to_a_collective_that_waits_for_a_link():
    fault = {'link_down': {'links': '3-6', 'at': '5.5 s', 'until': '500 s'}}
    cluster = {'device': {'step_time': '1 s'}, 'faults': [fault]}
    outcome = learn({'all_reduce': {'timeout': '500 ms'}}, cluster, stop={'time': '20 s'})
    assert outcome.summary['rounds'] == 4
    assert 'covers only crashes' in outcome.warnings['cannot_finish']


def test_lost_updates_are_not_blamed_on_offline_clients():
    training = {'fedavg': {'local_steps': 1}}
    assert 'network lost' in learn(training, lossy(0.2), servers=1).warnings['small_rounds']
    crash = {'faults': [{'crash': {'devices': '0..3', 'at': '0 s'}}]}
    assert 'offline' in learn(training, lossy(0.02) | crash, servers=1).warnings['small_rounds']


@pytest.mark.parametrize('protocol', ['dpsgd', 'epidemic'])
def test_lost_models_are_not_blamed_on_the_timeout(protocol):
    training = {'gossip': {'protocol': protocol, 'overlay': 'ring', 'timeout': '40 ms'}}
    assert 'short_timeout' not in learn(training, lossy(0.6)).warnings


@pytest.mark.parametrize(
    ('training', 'fault', 'absent'),
    [
        ('all_reduce', {'crash': {'devices': 3, 'at': '0 s'}}, 'device 3'),
        ('all_reduce', {'crash': {'devices': 3, 'at': '15 s'}}, 'device 3'),
        ('gossip', {'device_down': {'devices': 3, 'at': '5.5 s'}}, 'device 3'),
        ('gossip', {'link_down': {'links': '3-6', 'at': '5.5 s'}}, 'link 3-6'),
    ],
    ids=str,
)
def test_a_run_that_waits_until_its_time_limit_says_for_whom(training, fault, absent):
    faults = [{name: options | {'until': '500 s'}} for name, options in fault.items()]
    cluster = {'device': {'step_time': '1 s'}, 'faults': faults}
    warning = learn(training, cluster, stop={'time': '20 s'}).warnings['cannot_finish']
    assert absent in warning
    assert '`timeout`' in warning
    advised = learn({training: {'timeout': '500 ms'}}, cluster, stop={'time': '20 s'})
    assert advised.summary['rounds'] >= 15
    assert 'cannot_finish' not in advised.warnings


def test_a_slow_round_is_not_blamed_on_a_client_that_is_down():
    cluster = {'device': {'step_time': '30 s'}, 'faults': [{'crash': {'devices': 3, 'at': '0 s'}}]}
    outcome = learn('fedavg', cluster, servers=1, stop={'time': '20 s'})
    assert 'cannot_finish' not in outcome.warnings
