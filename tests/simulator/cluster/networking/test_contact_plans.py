"""Messages on a contact plan, against closed forms and a plain loop."""

import math
import re
from pathlib import Path
from random import Random

import networkx as nx
import numpy as np
import pytest
from matplotlib.figure import Figure

import bosphorus
from bosphorus.analysis.figures.contacts import contact_timeline
from bosphorus.plugin import algorithm
from bosphorus.simulator.cluster.networking.search import RouteSearch

pytestmark = [
    pytest.mark.slow,
    pytest.mark.filterwarnings('ignore::bosphorus.BosphorusWarning'),
    pytest.mark.usefixtures('empty_results_folder', 'no_figures'),
]

SHARING = ['fair', 'fifo', 'none']
MODEL_BYTES = 2600  # a linear model of the digits
STEP_TIME = 100
PAYLOAD = {'ideal': 1, 'tcp': 1448 / 1500}
STATIONS = {'north': (0.005, 400), 'east': (0.05, 100), 'south': (0.14, 900)}  # s and B/s


def write_plan(rows):
    """Write rows of two nodes, a start, an end, a rate in B/s and a latency in seconds."""
    lines = [','.join(map(str, row)) for row in rows]
    header = 'from,to,start (s),end (s),rate (B/s),latency (s)'
    Path('plan.csv').write_text('\n'.join([header, *lines]))


def exchange(rows, send, *, seconds=1000, **cluster):
    """Run *send* on every node of a plan, and return the results."""

    @algorithm
    def program(node):
        for _ in node.rounds():
            yield send(node)
            yield node.sleep(seconds - node.now)

    write_plan(rows)
    scenario = {
        'stop': {'rounds': 1},
        'cluster': {'topology': {'file': {'path': 'plan.csv'}}, 'transport': 'ideal', **cluster},
        'learning': {'simulate_as': {'parameters': 1000, 'flops': '1 Mflop'}},
        'training': program,
    }
    return bosphorus.run(scenario, progress=False)


def sending(*messages):
    """Return a program that sends messages, each with a time, a source, a target and a size."""

    def send(node):
        yield node.sleep(0)
        for index, (time, source, target, size) in enumerate(messages):
            if node.id == source:
                yield node.sleep(time - node.now)
                node.send(target, f'm{index}', size=size)

    return send


def arrivals(results):
    rows = results.table('messages').query('delivered_ns >= 0')
    rows = rows.sort_values('kind', key=lambda kinds: kinds.astype(str))
    return (rows.delivered_ns / 1e9).tolist()


def constellation(seed, satellites, seconds=4000):
    """Return passes of 2 to 30 s, which may follow each other at once, or be too short for a model.

    No satellite sees two stations, because it would then forward the messages of the others.
    """
    rng, rows = Random(seed), []
    for satellite in range(satellites):
        time = 0
        while (time := time + rng.choice([0, rng.uniform(1, 200)])) < seconds:
            station, end = rng.choice([*STATIONS]), time + rng.uniform(2, 30)
            if rows and rows[-1][1] == station and rows[-1][3] == time:
                continue  # it would prolong the last pass
            values = STATIONS[station][1] * rng.uniform(0.5, 2), rng.uniform(0.002, 0.009)
            rows.append((f'sat{satellite}', station, time, end, *values))
            time = end
    return rows + [(name, 'ground', '', '', 1e9, delay) for name, (delay, _) in STATIONS.items()]


def fedavg(rows, stop, **cluster):
    write_plan(rows)
    file = {'path': 'plan.csv', 'servers': ['ground'], 'switches': [*STATIONS]}
    scenario = {
        'stop': stop,
        'cluster': {
            'topology': {'file': file},
            'device': {'step_time': f'{STEP_TIME} s'},
            **cluster,
        },
        'learning': {'data': 'digits', 'model': 'linear', 'optimizer': {'sgd': {'lr': 0.1}}},
        'training': {'fedavg': {'local_steps': 1, 'clients_per_round': 1.0}},
    }
    return bosphorus.run(scenario, progress=False)


def delivery(passes, time, payload):
    """Return when a model arrives that is sent at *time*, and may need several *passes*."""
    left = MODEL_BYTES
    for _, station, start, end, rate, latency in passes:
        first_byte = max(time, start) + STATIONS[station][0] + latency
        if (arrival := first_byte + left / (rate * payload)) <= end:
            return arrival
        left -= rate * payload * max(end - first_byte, 0)
    return math.inf


@pytest.mark.parametrize('sharing', SHARING)
@pytest.mark.parametrize('transport', PAYLOAD)
def test_the_rounds_of_fedavg_end_as_in_a_plain_loop(transport, sharing):
    rows = constellation(seed=SHARING.index(sharing), satellites=5)
    results = fedavg(rows, {'rounds': 6}, transport=transport, sharing=sharing)
    ends, payload = [0], PAYLOAD[transport]
    by_satellite = [[row for row in rows if row[0] == f'sat{number}'] for number in range(5)]
    for _ in range(6):
        received = [delivery(passes, ends[-1], payload) for passes in by_satellite]
        trained = zip(by_satellite, np.add(received, STEP_TIME), strict=True)
        ends.append(max(delivery(passes, time, payload) for passes, time in trained))
    assert (results.table('rounds').end_ns / 1e9).tolist() == pytest.approx(ends[1:], abs=1e-3)
    [run] = results.runs
    assert run.table('messages').attempt.max() > 0
    assert run.summary['bytes'] == pytest.approx(6 * 2 * 5 * MODEL_BYTES, rel=0.01)
    assert not run.summary.get('lost_messages')
    assert not run.summary.get('warnings')


@pytest.mark.parametrize('seed', range(6))
def test_a_message_starts_on_the_shortest_route_as_soon_as_there_is_one(seed):
    rng = Random(seed)
    pairs = [*nx.circulant_graph(7, [1, 3]).edges]
    rows = [
        (*pair, start, start + rng.randint(1, 9), 1e12, rng.randint(1, 999) / 1e6)
        for pair in pairs
        for start in rng.sample(range(0, 200, 10), 6)
    ]
    rows += [(*pair, 300, 310, 1e12, 1e-3) for pair in pairs]
    messages = [(time + 0.5, *rng.sample(range(7), 2), 1) for time in range(0, 200, 20)]
    expected = []
    for sent, source, target, _ in messages:
        for time in [sent, *range(math.ceil(sent), 301)]:
            up = nx.empty_graph(7)
            up.add_weighted_edges_from((a, b, d) for a, b, s, e, _, d in rows if s <= time < e)
            if up.has_edge(source, target):
                expected.append(time + up.edges[source, target]['weight'])
                break
            if nx.has_path(up, source, target):
                expected.append(time + nx.shortest_path_length(up, source, target, 'weight'))
                break
    results = exchange(rows, sending(*messages), sharing=SHARING[seed % 3])
    assert arrivals(results) == pytest.approx(expected, abs=1e-8)


@pytest.mark.parametrize('sharing', ['fair', 'fifo'])
def test_messages_continue_in_order_in_the_next_contact(sharing):
    rows = [(0, 1, 10, 15, 100, 0), (0, 1, 50, 52, 100, 0), (1, 0, 52, 60, 200, 0)]
    results = exchange(
        rows, sending((0, 0, 1, 300), (1, 0, 1, 600), (2, 0, 1, 100)), sharing=sharing
    )
    assert arrivals(results) == pytest.approx([13, 53, 53.5])


def test_a_queued_message_on_another_route_does_not_pass_one_that_is_cut():
    rows = [(0, 1, 0, 5, 100, 2), (0, 2, 1, 99, 100, 0), (2, 1, 1, 99, 100, 0)]
    topology = {'file': {'path': 'plan.csv', 'switches': [2]}}
    results = exchange(rows, sending((0, 0, 1, 800), (2, 0, 1, 100)), topology=topology)
    assert arrivals(results) == pytest.approx([10, 11])


def test_a_datagram_waits_for_its_contact_too():
    rows = [(0, 1, 10, 11, 100, 0), (0, 1, 20, 30, 100, 0)]
    results = exchange(rows, sending((0, 0, 1, 300)), retransmit={'attempts': 1})
    assert arrivals(results) == pytest.approx([22])


def test_a_program_reads_its_contacts_and_cancels_a_send_at_the_end_of_one():
    rows = [
        (0, 1, 10, 12, 100, 0),
        (0, 1, 12, 15, 200, 0),
        (0, 2, 5, 6, 1, 0),
        (1, 0, 50, 60, 100, 0),
    ]
    seen = {}

    def send(node):
        seen[node.id] = node.contacts
        for start, end, peer in node.contacts if node.id == 1 else ():
            yield node.sleep(start - node.now)
            sent = node.send(peer, 'model', size=900)
            yield node.first(sent, node.sleep(end - node.now))
            sent.cancel()
        yield node.sleep(0)

    results = exchange(rows, send)
    assert seen[0] == ((5, 6, 2), (10, 15, 1), (50, 60, 1))
    assert (seen[2][0].start, seen[2][0].end, seen[2][0].peer) == (5, 6, 0)
    assert arrivals(results) == pytest.approx([59])
    assert results.runs[0].summary['bytes'] == pytest.approx(800 + 900)


@pytest.mark.parametrize(
    ('cluster', 'expected'),
    [
        ({}, [10 + 1 + 1, 50 + 3 + 0.25]),
        ({'scale': {'bandwidth': 2, 'latency': 0.5}}, [10 + 0.5 + 0.5, 50 + 1.5 + 0.125]),
        ({'overrides': {'links': {'0-1': {'bandwidth': '250 B/s'}}}}, [11.4, 53.4]),
        ({'overrides': {'links': {'0-1': {'latency': '2 s'}}}}, [13, 52.25]),
        ({'faults': [{'slow_link': {'links': '0-1', 'factor': 2, 'at': '0 s'}}]}, [13, 53.5]),
        ({'faults': [{'link_down': {'links': '0-1', 'at': '5 s', 'until': '15 s'}}]}, [17, 53.25]),
        (
            {'faults': [{'link_down': {'links': '0-1', 'at': '0 s', 'until': '30 s'}}]},
            [53.25, 53.5],
        ),
    ],
)
def test_the_scenario_applies_to_each_contact(cluster, expected):
    rows = [(0, 1, 10, 20, 100, 1), (0, 1, 50, 60, 400, 3)]
    results = exchange(rows, sending((0, 0, 1, 100), (40, 0, 1, 100)), **cluster)
    assert arrivals(results) == pytest.approx(expected)


def test_a_message_outlasts_a_link_that_has_failed_for_good_if_another_contact_follows():
    rows = [(0, 1, 0, 500, 100, 0), (0, 2, 600, 700, 100, 0), (2, 1, '', '', 100, 0)]
    faults = [{'link_down': {'links': '0-1', 'at': '0 s'}}]
    assert arrivals(exchange(rows, sending((1, 0, 1, 100)), faults=faults)) == pytest.approx([601])


def test_fedavg_continues_without_a_satellite_that_has_crashed():
    faults = [{'crash': {'devices': 0, 'at': '50 s'}}]
    [run] = fedavg(constellation(seed=0, satellites=3), {'rounds': 4}, faults=faults).runs
    assert run.summary['rounds'] == 4


def test_a_time_limit_at_the_end_of_the_plan_keeps_the_result():
    [run] = fedavg(constellation(seed=0, satellites=3, seconds=1000), {'time': '9000 s'}).runs
    assert run.summary['rounds'] > 0
    assert any('Extend the plan' in text for text in run.summary['warnings'])


def test_a_run_that_outlasts_its_plan_names_the_plan():
    with pytest.raises(bosphorus.BosphorusError, match=r'waits for a contact.*Extend the plan'):
        fedavg(constellation(seed=0, satellites=3, seconds=1000), {'rounds': 99})


def test_the_time_of_a_round_is_divided_into_waiting_sending_and_computing():
    passes = (200, 213), (300, 350), (500, 513), (600, 700)  # a model takes 26 s
    rows = [('sat', 'north', *times, 100, 0) for times in passes]
    rows += [(name, 'ground', '', '', 1e12, 0) for name in STATIONS]
    [times] = fedavg(rows, {'rounds': 1}, transport='ideal').time_by_cause().to_dict('records')
    found = [times[cause] for cause in ('contact', 'bandwidth', 'compute', 'outage', 'loss')]
    assert found == pytest.approx([613 - 52 - 100, 52, 100, 0, 0], abs=1e-3)


@pytest.mark.parametrize(('messaging', 'trips'), [('lockstep', 1), ('rendezvous', 2)])
def test_a_collective_and_its_ready_notice_wait_for_the_contact(messaging, trips):
    write_plan([(0, 1, 50, 60, 100, 0.25), (0, 1, 80, 90, 100, 2)])
    cluster = {'topology': {'file': {'path': 'plan.csv'}}, 'transport': 'ideal'}
    broadcast = {'algorithm': {'broadcast': {'segments': 1}}, 'bytes': '100 B'}
    scenario = {
        'cluster': cluster | {'messaging': messaging},
        'training': {'collective': broadcast},
    }
    assert arrivals(bosphorus.run(scenario, progress=False)) == pytest.approx([51 + trips * 0.25])


def test_the_report_shows_the_contacts_and_names_them_as_the_cause():
    results = fedavg(constellation(seed=0, satellites=3), {'rounds': 2})
    [run] = results.runs
    ax = contact_timeline(Figure().subplots(), run)
    names = [label.get_text() for label in ax.get_yticklabels()]
    bars = [path.get_extents().x0 * 60 for path in ax.collections[names.index('sat1')].get_paths()]
    starts = [row[2] for row in constellation(seed=0, satellites=3) if row[0] == 'sat1']
    assert sorted(bars) == pytest.approx(
        [s for s in starts if s < run.summary['simulated_seconds']]
    )
    results.report('report.html')
    page = Path('report.html').read_text('utf-8')
    assert 'id="figure-contacts"' in page
    assert 'waiting for a contact' in page
    assert 'outage' not in re.sub(r'<(script|style).*?</\1>', '', page, flags=re.DOTALL)


def test_the_searches_grow_with_the_messages_and_not_with_the_contacts(monkeypatch):
    searches, between = [], RouteSearch.between
    monkeypatch.setattr(RouteSearch, 'between', lambda *args: searches.append(1) or between(*args))
    [run] = fedavg(constellation(seed=0, satellites=30), {'rounds': 2}).runs
    assert 0 < len(searches) <= 2 * run.summary['messages']
