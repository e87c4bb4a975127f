"""No TCP connection delivers more than one window per round trip, whatever interrupts it.

`BOSPHORUS_TEST_CLUSTERS` sets the number of random senders.
"""

import os
from pathlib import Path
from random import Random

import numpy as np
import pytest

import bosphorus
from bosphorus.plugin import algorithm

pytestmark = [
    pytest.mark.slow,
    pytest.mark.filterwarnings('ignore::bosphorus.BosphorusWarning'),
    pytest.mark.usefixtures('empty_results_folder', 'no_figures'),
]

SEEDS = sorted(
    {*range(int(os.environ.get('BOSPHORUS_TEST_CLUSTERS', '24'))), 44}
)  # 44 slows a link during a cancellation
SHARING = ['fair', 'fifo', 'none']
RTT = 0.1
INITIAL_WINDOW = 10 * 1448


def messages_of(send, *, seconds, window='3 MB', bandwidth='1 Gb/s', **cluster):
    """Run *send* on worker 0, and return the rows of its messages, with their times in seconds."""

    @algorithm
    def program(node):
        for _ in node.rounds():
            if node.number == 0:
                yield send(node)
            yield node.sleep(max(seconds - node.now, 0))

    scenario = {
        'stop': {'rounds': 1},
        'cluster': {
            'topology': {'star': {'workers': 3}},
            'link': {'bandwidth': bandwidth, 'latency': f'{RTT / 4} s'},
            'transport': {'tcp': {'window': window}},
            **cluster,
        },
        'learning': {'simulate_as': {'parameters': 1000, 'flops': '1 Mflop'}},
        'training': program,
    }
    messages = bosphorus.run(scenario, progress=False).table('messages')
    return messages.assign(sent=messages.sent_ns / 1e9, delivered=messages.delivered_ns / 1e9)


def draw_faults(rng):
    Path('rates.csv').write_text('time,bandwidth (Mb/s)\n0,500\n0.07,2\n0.19,40\n0.3,0\n')
    faults = [
        {'link_down': {'links': '1-*', 'up': '700 ms', 'down': '5 ms'}},
        {'device_down': {'devices': 1, 'at': '1 s', 'until': '1.01 s'}},
        {'slow_link': {'links': '0-*', 'factor': 500, 'up': '30 ms', 'down': '30 ms'}},
        {'bandwidth_trace': {'path': 'rates.csv', 'devices': 0}},
    ]
    return [fault for fault in faults if rng.random() < 0.3]


@pytest.mark.parametrize('seed', SEEDS)
def test_a_connection_delivers_at_most_one_window_per_round_trip(seed):
    rng = Random(seed)
    window, sharing = rng.choice([3e4, 2e5]), SHARING[seed % 3]
    size, pause = window * rng.choice([0.1, 0.4, 1.5, 20]), rng.choice([0.01, 0.04, 0.23])

    def send(node):
        rng = Random(f'sender {seed}')
        while node.now < 3:
            queue = [
                node.send(rng.choice([1, 1, 2]), 'part', size=round(size * rng.uniform(0.5, 1.5)))
                for _ in range(5)
            ]
            yield node.sleep(pause * rng.uniform(0.5, 1.5))
            for sent in rng.sample(queue, rng.choice([4, 5, 5])):
                sent.cancel()

    messages = messages_of(
        send, seconds=60, window=f'{window} B', sharing=sharing, faults=draw_faults(rng)
    )
    for _, rows in messages.groupby('target'):
        # Rows are in the order of their ends, so a cut one ended before the next delivery.
        later = rows.delivered.where(rows.delivered >= 0).bfill().fillna(np.inf)
        starts, ends = rows.sent.to_numpy(), later.to_numpy()
        # By the start and the end of a period: the bytes of the messages that lie within it.
        inside = (starts >= starts[:, None]) * rows.carried_bytes.to_numpy()
        carried = inside @ (ends[:, None] <= ends)
        round_trips = (ends - starts[:, None]).clip(min=0) / RTT
        assert (carried <= window * (round_trips + 2)).all()  # each end can hold a part of a flight
    assert messages.carried_bytes.sum() > 3 * INITIAL_WINDOW


@pytest.mark.parametrize('sharing', SHARING)
def test_a_sender_that_keeps_canceling_gets_the_rate_of_its_window(sharing):
    def send(node):
        while node.now < 4:
            queue = [node.send(1, 'part', size=2e4) for _ in range(5)]
            yield node.sleep(0.01)
            for sent in queue:
                sent.cancel()

    messages = messages_of(send, seconds=5, window='64 kB', sharing=sharing)
    assert 0.5 < messages.carried_bytes.sum() / (64e3 * 4 / RTT) <= 1


@pytest.mark.parametrize('sharing', SHARING)
def test_a_message_that_is_canceled_in_slow_start_is_a_shorter_message(sharing):
    def send_after(size):
        def send(node):
            sent = node.send(1, 'first', size=size)
            yield node.sleep(2.7 * RTT)
            sent.cancel()
            yield node.send(1, 'second', size=1e6)

        return messages_of(send, seconds=5, sharing=sharing).set_index('kind')

    three_flights = 7 * INITIAL_WINDOW
    canceled, shorter = send_after(1e8), send_after(three_flights)
    # `fifo` counts only the bytes that have arrived: two flights, and 0.2 round trips of the third.
    carried = (3 + 4 * 0.4) * INITIAL_WINDOW if sharing == 'fifo' else three_flights
    assert canceled.carried_bytes['first'] == pytest.approx(carried)
    assert canceled.delivered['second'] == pytest.approx(shorter.delivered['second'])


@pytest.mark.parametrize('sharing', SHARING)
def test_a_message_that_is_cut_in_slow_start_has_carried_only_its_flights(sharing):
    def send(node):
        node.send(1, 'first', size=1e8)
        yield node.sleep(0)

    faults = [{'link_down': {'links': '1-*', 'at': f'{2.2 * RTT} s', 'until': '1 s'}}]
    messages = messages_of(send, seconds=20, sharing=sharing, faults=faults)
    assert messages.carried_bytes.iloc[0] == pytest.approx(3 * INITIAL_WINDOW)
    assert messages.carried_bytes.sum() == pytest.approx(1e8)
