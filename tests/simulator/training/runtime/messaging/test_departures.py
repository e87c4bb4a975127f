"""Waiting for a send and canceling it, against the times of a star of 10 Mb/s and 1 ms links."""

import pytest

from bosphorus.plugin import algorithm
from bosphorus.simulator.registry.interactive import Component
from bosphorus.simulator.registry.plugins import use_plugins
from tests.simulator.resume.conftest import assert_resumes, digits
from tests.simulator.training.conftest import table

pytestmark = pytest.mark.slow
RATE = 1.25e6  # bytes per second
SIZE = RATE - 8  # with its index, such a message takes 1 s
LATENCY = 2e-3  # of a route
SHARING = ['fair', 'fifo', 'none']


@pytest.fixture
def exchange(simulate):
    """Run *send* on worker 0. Return the run, with the time at which each message arrived."""

    def run(send, options=None, **cluster):
        arrivals = {}

        def listen(node):
            while True:
                message = yield node.receive('data')
                arrivals[message.index] = node.now

        @algorithm
        def program(node):
            node.start(listen(node))
            for _ in node.rounds():
                if node.number == 0:
                    yield send(node)
                yield node.sleep(20)

        cluster = {
            'topology': {'star': {'workers': 3}},
            'link': {'bandwidth': '10 Mb/s', 'latency': '1 ms'},
            'transport': 'ideal',
            'sharing_spread': 0,
        } | cluster
        result = simulate(program, options, cluster=cluster, stop={'rounds': 1})
        result.arrivals = arrivals
        return result

    return run


@pytest.mark.parametrize('sharing', SHARING)
def test_waiting_ends_one_latency_before_the_arrival(exchange, sharing):
    departures = {}

    def send(node):
        for index in range(3):
            yield node.send(1, 'data', index=index, size=SIZE)
            departures[index] = node.now

    run = exchange(send, sharing=sharing)
    assert departures == pytest.approx({0: 1, 1: 2, 2: 3})
    assert run.arrivals == pytest.approx({index: index + 1 + LATENCY for index in range(3)})


def test_a_send_to_several_nodes_ends_with_its_last_message(exchange):
    log = []

    def send(node):
        sent = node.send(node.others, 'data', index=0, size=SIZE)
        yield node.first(sent, node.sleep(1.5))
        log.append((node.now, sent.done))
        yield sent
        log.append((round(node.now, 6), sent.done))

    exchange(send)
    assert log[-2:] == [(1.5, False), (2.0, True)]


@pytest.mark.parametrize('sharing', ['fair', 'fifo'])
def test_a_canceled_message_counts_as_far_as_it_got_and_frees_its_link(exchange, sharing):
    lost = []

    def send(node):
        first, queued, _ = (
            node.send(1, 'data', index=index, size=SIZE, lost=lost.append) for index in range(3)
        )
        yield node.sleep(0.25)
        queued.cancel()
        first.cancel()
        yield first

    run = exchange(send, sharing=sharing)
    assert run.arrivals == pytest.approx(
        {2: 1.25 + LATENCY}, abs=LATENCY * (sharing == 'fifo') + 1e-9
    )
    assert run.summary['bytes'] == pytest.approx(
        1.25 * RATE, rel=2e-3 if sharing == 'fifo' else 1e-6
    )
    assert [message.index for message in lost] == [1, 0]


@pytest.mark.parametrize('sharing', SHARING)
def test_a_message_that_has_left_cannot_be_canceled(exchange, sharing):
    def send(node):
        sent = node.send(1, 'data', index=0, size=SIZE)
        yield node.sleep(1 + LATENCY / 2)
        sent.cancel()

    assert exchange(send, sharing=sharing).arrivals == pytest.approx({0: 1 + LATENCY})


@pytest.mark.parametrize('sharing', SHARING)
def test_over_tcp_waiting_does_not_change_the_arrival(exchange, sharing):
    departures = []

    def plain(node):
        node.send(1, 'data', index=0, size=SIZE)
        yield node.sleep(0)

    def waiting(node):
        yield node.send(1, 'data', index=0, size=SIZE)
        departures.append(node.now)

    link = {'bandwidth': '10 Mb/s', 'latency': '50 ms'}
    expected, found = (
        exchange(send, transport='tcp', link=link, sharing=sharing).arrivals[0]
        for send in (plain, waiting)
    )
    assert expected > 1.3  # slow start
    assert found == pytest.approx(expected, rel=1e-3)
    assert departures == pytest.approx([found - 0.1], rel=1e-3)


@pytest.mark.parametrize('sharing', SHARING)
def test_over_tcp_a_canceled_message_does_not_hold_the_connection(exchange, sharing):
    def send(node):
        sent = node.send(1, 'data', index=0, size=10 * RATE)
        node.send(1, 'data', index=1, size=SIZE)
        yield node.sleep(0.5)
        sent.cancel()

    [(index, arrival)] = exchange(send, transport='tcp', sharing=sharing).arrivals.items()
    assert index == 1
    assert 1 < arrival < 1.6  # headers add about 5 %


@pytest.mark.parametrize('sharing', SHARING)
def test_the_window_limits_the_messages_behind_a_canceled_one(exchange, sharing):
    def send(node):
        first, *_ = [node.send(1, 'data', index=index, size=30e6) for index in range(3)]
        yield node.sleep(2)  # slow start has ended
        first.cancel()

    link = {'bandwidth': '10 Gb/s', 'latency': '50 ms'}
    run = exchange(send, transport='tcp', link=link, sharing=sharing)
    # A message takes 2 s at 3 MB per round trip of 0.2 s, up to the latency.
    assert run.arrivals == pytest.approx({1: 4, 2: 6}, abs=0.15)
    assert not any('failed' in text for text in run.warnings)


@pytest.mark.parametrize(('transport', 'loss'), [('ideal', 'message_loss'), ('tcp', 'packet_loss')])
def test_under_loss_every_awaited_message_arrives(exchange, transport, loss):
    def send(node):
        for index in range(30):
            yield node.send(1, 'data', index=index, size=10_000)

    link = {'bandwidth': '10 Mb/s', 'latency': '1 ms', loss: 0.05}
    assert sorted(exchange(send, link=link, transport=transport).arrivals) == [*range(30)]


def test_a_crash_of_the_receiver_ends_the_wait(exchange):
    times = []

    def send(node):
        for index in range(3):
            yield node.send(1, 'data', index=index, size=SIZE)
            times.append(node.now)

    run = exchange(send, faults=[{'crash': {'devices': [1], 'at': '0.5 s'}}])
    assert not run.arrivals
    # A send that failed at once would let a program spin without limit.
    assert times == pytest.approx([0.5, 1.5 + LATENCY, 2.5 + 2 * LATENCY])


@pytest.mark.parametrize('delay', [0, 1e-4])
def test_the_next_compressed_model_makes_up_for_a_canceled_one(exchange, delay):
    def send_models(cancels):
        def send(node):
            model = yield node.train(node.model, 1)
            yield node.send(1, 'data', index=0, model=model)
            if cancels:
                sent = node.send(1, 'data', index=1, model=model + 0.1)
                yield node.sleep(delay)
                sent.cancel()
            yield node.sleep(1)
            yield node.send(1, 'data', index=2, model=model + 0.2)

        run = exchange(send, {'compression': ['int8']})
        assert sorted(run.arrivals) == [0, 2]
        return table(run.folder, 'messages').query('delivered_ns >= 0').bytes.iloc[-1]

    # A packet is a difference from the previous one, which the receiver then needs too.
    assert send_models(cancels=True) == pytest.approx(2 * send_models(cancels=False), abs=16)


def gossip(queue):
    """Return a program whose models take longer to send than to train."""

    @algorithm(asynchronous=True)
    def program(node):
        sent = None
        for _ in node.rounds():
            node.model = yield node.train(node.model, 1)
            if sent is not None and queue == 'cancel':
                sent.cancel()
            elif sent is not None and queue == 'wait':
                yield sent
            sent = node.send(node.others, model=node.model)
            if messages := node.arrived('model')[-1:]:
                node.model = yield node.mix(messages, weights=[0.5])

    return program


@pytest.mark.parametrize(
    ('queue', 'bandwidth', 'warns'),
    [
        ('grow', '0.3 Mb/s', True),
        ('grow', '10 Mb/s', False),
        ('cancel', '0.3 Mb/s', False),
        ('wait', '0.3 Mb/s', False),
    ],
)
def test_any_program_is_warned_of_a_growing_backlog(simulate, queue, bandwidth, warns):
    cluster = {
        'topology': {'star': {'workers': 3}},
        'link': {'bandwidth': bandwidth, 'latency': '1 ms'},
        'transport': 'ideal',
        'device': {'speed': '1 Mflop/s'},
    }
    run = simulate(gossip(queue), cluster=cluster, stop={'rounds': 20})
    assert any('sent faster than their links' in text for text in run.warnings) == warns


@pytest.mark.parametrize('queue', ['cancel', 'wait'])
def test_a_run_with_a_send_queue_resumes(tmp_path, queue):
    cluster = {
        'link': {'bandwidth': '1 Mb/s'},
        'device': {'speed': '1 Mflop/s'},
        'transport': 'tcp',
    }
    cluster['overrides'] = {'devices': {0: {'speed': '3 Mflop/s'}}}
    scenario = digits({'queue': {'compression': ['int8']}}, servers=0, cluster=cluster)
    with use_plugins([], [Component('training', 'queue', gossip(queue))]) as plugins:
        assert_resumes(scenario, tmp_path, plugins=plugins)
