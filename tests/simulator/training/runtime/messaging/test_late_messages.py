"""Waits without probes: timeouts that spread, hopeless requests, and restarted clients."""

import pytest

import bosphorus
from bosphorus.plugin import algorithm
from tests.recorded_warnings import recorded_warnings

pytestmark = pytest.mark.slow

LINK = {'bandwidth': '100 Mb/s', 'latency': '1 ms'}
SPREAD = 'only waiting for its own timeout'
OUTAGE = {'crash': {'devices': 2, 'at': '3 rounds', 'until': '5 rounds'}}


@pytest.fixture
def simulate(tmp_path):
    def run(training, *, workers=4, servers=0, rounds=8, stop=None, **cluster):
        topology = {'star': {'workers': workers, 'servers': servers}}
        scenario = {
            'stop': stop or {'rounds': rounds},
            'cluster': {'topology': topology, 'link': LINK, **cluster},
            'learning': {'data': 'iris', 'model': 'linear', 'optimizer': 'sgd', 'batch_size': 4},
            'training': training,
        }
        with recorded_warnings() as caught:
            [result] = bosphorus.run(scenario, out=tmp_path, progress=False).runs
        return result, ' '.join(str(warning.message) for warning in caught)

    return run


WAITS = {
    'count': lambda node, child, timeout: node.collect('sum', 1, timeout=timeout),
    'receive': lambda node, child, timeout: node.receive('sum', source=child, timeout=timeout),
    'senders': lambda node, child, timeout: node.collect('sum', senders=[child], timeout=timeout),
}


@pytest.mark.parametrize(
    ('root', 'middle', 'root_timeout', 'is_missed'),
    [
        ('count', 'count', 1, True),
        ('receive', 'receive', 1, True),
        ('senders', 'count', 1, True),
        ('count', 'senders', 1, True),
        ('senders', 'senders', 1, False),
        ('count', 'count', 2, False),
    ],
)
def test_a_run_warns_if_a_timeout_spreads(simulate, root, middle, root_timeout, is_missed):
    """Node 0 waits for node 1, which waits for a dead node."""
    arrived = []

    def program(node):
        for _ in node.rounds():
            if node.id == 0:
                arrived.append(bool((yield WAITS[root](node, 1, root_timeout))))
            else:
                yield WAITS[middle](node, 2, 1)
                node.send(0, 'sum')
            yield node.sleep(5)

    crash = {'crash': {'devices': 2, 'at': '0 s'}}
    _, said = simulate(algorithm(program), workers=3, rounds=1, faults=[crash])
    assert arrived == [not is_missed]
    assert (SPREAD in said) == ('`node.collect(' in said) == is_missed


def test_a_built_in_protocol_gets_advice_on_its_options_and_not_on_programs(simulate):
    def run(timeout):
        training = {'gossip': {'protocol': 'pairwise', 'timeout': timeout}}
        return simulate(training, workers=6, rounds=20, device={'step_time': '2 ms'})[1]

    said = run('3 ms')
    assert f'{SPREAD} to end. Increase `timeout`.' in said
    assert 'node.' not in said
    assert SPREAD not in run('30 ms')


def test_a_run_warns_if_a_timeout_spreads_through_requests(simulate):
    def program(node):
        for _ in node.rounds():
            if node.id == 0:
                yield node.ask(1, 'sum', timeout=1)
            elif node.id == 1:
                request = yield node.receive('sum')
                yield node.ask(2, 'sum', timeout=1)
                node.reply(request)
            yield node.sleep(5)

    assert SPREAD in simulate(algorithm(program), workers=3, rounds=1)[1]


def test_polling_and_slow_senders_are_not_taken_for_a_spreading_timeout(simulate):
    def program(node):
        for _ in node.rounds():
            yield node.receive('value', source=1 - node.id, timeout=0.01)
            yield node.sleep(1)
            node.send(1 - node.id, 'value')
            yield node.sleep(1)
            node.arrived('value')

    assert SPREAD not in simulate(algorithm(program), workers=2)[1]


def test_a_timeout_below_the_round_trip_fails_decoupled_diloco_instead_of_hanging(simulate):
    def run(timeout, stop=None):
        training = {'decoupled_diloco': {'timeout': timeout, 'inner_steps': 2, 'fragments': 1}}
        cluster = {'link': {'latency': '40 ms'}, 'device': {'speed': '2 kflop/s'}}
        return simulate(training, workers=1, servers=1, rounds=2, stop=stop, **cluster)

    with pytest.raises(bosphorus.BosphorusError, match=r'0\.064 s\. The last one took 0\.16'):
        run('64 ms')
    assert 'every reply came after the timeout' in run('64 ms', {'time': '10 s'})[1]
    result, said = run('200 ms')
    assert result.summary['rounds'] == 2
    assert 'timeout' not in said


def client(node):
    while node.running:
        message = yield node.receive('model')
        yield node.sleep(1 + node.id)
        node.reply(message, 'update')


def test_a_server_waits_for_a_restarted_client_that_it_has_sent_a_model(simulate):
    rounds = []

    def server(node):
        for number in node.rounds():
            node.send(node.workers, model=node.model)
            updates = yield node.collect('update', senders=node.workers)
            if 2 in [update.source for update in updates]:
                rounds.append(number)

    simulate(algorithm(server, worker=client), workers=3, servers=1, faults=[OUTAGE])
    assert rounds == [1, 2, 3, 6, 7, 8]


def test_a_server_does_not_wait_for_a_restarted_client_that_missed_the_model(simulate):
    counts = []

    def masking_client(node):
        while node.running:
            yield node.receive('model')
            node.reply((yield node.receive('mask')), 'update')

    def server(node):
        for _ in node.rounds():
            node.send(node.workers, model=node.model)
            yield node.sleep(1)
            node.send(node.workers, 'mask')
            counts.append(len((yield node.collect('update', senders=node.workers))))

    outage = {'crash': {'devices': 2, 'at': '0.2 s', 'until': '0.4 s'}}
    simulate(algorithm(server, worker=masking_client), servers=1, rounds=1, faults=[outage])
    assert counts == [3]
