"""Availability and bandwidth traces, joined to a device table, as a user's scenario has them."""

import json
import pickle
from pathlib import Path

import numpy as np
import pytest
from click.testing import CliRunner

import bosphorus
from bosphorus.plugin import algorithm
from bosphorus.simulator.cli import main
from bosphorus.simulator.cluster.failures import availability

pytestmark = pytest.mark.filterwarnings('ignore::bosphorus.BosphorusWarning')

INPUTS = np.random.default_rng(0).standard_normal((240, 4)).astype('float32')
LABELS = np.arange(240) % 4
LEARNING = {
    'data': (INPUTS, LABELS, INPUTS[:40] + 1, LABELS[:40]),
    'model': 'linear',
    'optimizer': 'sgd',
}
STAR = {'star': {'clients': 4, 'servers': 1}}
MEGABYTE = {'simulate_as': {'size': {'parameters': 250_000, 'flops': '1 flop'}}}


@pytest.fixture(autouse=True)
def _in_own_folder(tmp_path, monkeypatch, no_figures):
    monkeypatch.chdir(tmp_path)


def run(faults, topology=STAR, training='fedavg', rounds=3, learning=None, **sections):
    link = {'bandwidth': '1000 Gb/s', 'latency': '0 s'}
    scenario = {
        'stop': {'rounds': rounds},
        'cluster': {'topology': topology, 'link': link, 'transport': 'ideal', 'faults': faults},
        'learning': LEARNING | (learning or {}),
        'training': training,
    }
    return bosphorus.run(scenario | sections, progress=False)


def churn(rows, listed='sessions'):
    Path('trace.csv').write_text('device,from,to\n' + rows)
    return [{'churn': {'trace': 'trace.csv', 'listed': listed}}]


def device_table(ids):
    Path('devices.csv').write_text('device,speed\n' + ''.join(f'{id_},1 GFLOPS\n' for id_ in ids))
    return {'device_table': {'path': 'devices.csv'}}


def senders(results):
    return sorted(set(results.table('messages').query("kind == 'update'").source))


@pytest.mark.parametrize('rows', ['', '2,5,5\n', '2,0,0\n1,30,30\n'])
def test_a_device_without_a_session_of_some_length_is_never_online(rows):
    assert senders(run(churn('0,0,99\n1,0,99\n3,0,99\n' + rows))) == [0, 1, 3]


@pytest.mark.parametrize(
    ('ids', 'absent', 'row'),
    [
        ([1, 2, 3, 4], 1, 0),
        ([1.0, 2.0, 3.0, 4.0], 1, 0),
        ([40, 7, '09', 0], 9, 2),
        ('abcd', 'b', 1),
        ('abcd', 3, 3),
    ],
)
def test_a_trace_is_joined_to_the_device_table_by_id(ids, absent, row):
    results = run(churn(f'{absent},0,\n', 'absences'), device_table(ids))
    assert senders(results) == sorted({0, 1, 2, 3} - {row})


@pytest.mark.parametrize(
    ('ids', 'rows', 'error'),
    [
        ([1, 2, 3], '0,0,9\n1,0,9\n2,0,9\n', 'numbers its devices from 0'),
        ([1, 2, 2], '1,0,9\n', 'lists the device 2 2 times'),
        ([1, 2, 3], '7,0,9\n', "found only '7'"),
        (None, '0,0,9\nx,0,9\n', r"trace\.csv:3: `device` must be .* integer, found 'x'"),
    ],
)
def test_ids_that_cannot_be_joined_are_rejected(ids, rows, error):
    with pytest.raises(bosphorus.ScenarioError, match=error):
        run(churn(rows), device_table(ids) if ids else STAR)


def test_a_pickle_is_not_a_table():
    faults = churn('')
    Path('trace.csv').write_bytes(pickle.dumps({1: {'active': [0]}}))
    with pytest.raises(bosphorus.BosphorusError, match='pickle, which is not a table'):
        run(faults)


def test_a_trace_is_parsed_once_until_it_changes(monkeypatch):
    parsed = []
    read_table = availability.read_table
    monkeypatch.setattr(
        availability, 'read_table', lambda *args, **kw: parsed.append(1) or read_table(*args, **kw)
    )
    for seed in (1, 2):
        assert senders(run(churn('0,0,71\n'), seed=seed)) == [0]
    assert len(parsed) == 1
    assert senders(run(churn('1,0,71\n'))) == [1]


@pytest.mark.parametrize(
    'faults',
    [
        lambda: churn('0,100,200\n1,100,200\n2,0,200\n3,0,200\n'),
        lambda: [{'churn': {'devices': '0..1', 'at': '0 s'}}],
        lambda: [{'churn': {'devices': '0..1', 'at': '0 rounds', 'until': '5 rounds'}}],
        lambda: [{'node_failures': {'trace': churn('0,0,9\n1,0,9\n')[0]['churn']['trace']}}],
    ],
)
def test_every_role_sees_who_is_online_at_the_start(faults):
    seen = {}

    def client(node):
        seen[node.id] = node.online, node.offline
        while node.running:
            task = yield node.receive('task')
            node.reply(task, 'update', change=(yield node.train(task.model)) - task.model)

    @algorithm(worker=client)
    def first_online(node):
        seen[node.id] = node.online, node.offline
        for _ in node.rounds():
            node.assign(node.online[0], 'task', model=node.model)
            node.apply((yield node.receive('update')).change)

    assert senders(run(faults(), training=first_online)) == [2]
    assert seen[2] == seen[4] == ((2, 3), (0, 1))


def arrival(times, rates, period, start, size):
    """Return the time at which the integral of a repeating step function reaches *size*."""
    edges = np.concatenate([np.add(times, cycle * period) for cycle in range(200)])
    carried = np.append(0, np.cumsum(np.diff(edges) * np.tile(rates, 200)[:-1]))
    return np.interp(np.interp(start, edges, carried) + size, carried, edges)


def assert_follows(messages, *trace):
    assert len(messages)
    expected = [arrival(*trace, sent / 1e9, 1e6) for sent in messages.sent_ns]
    np.testing.assert_allclose(messages.delivered_ns / 1e9, expected, atol=1e-6)


@pytest.mark.parametrize('start', [0, 1000])
def test_transfers_take_the_integral_of_a_bandwidth_trace(start):
    rng = np.random.default_rng(1)
    times = np.append(0, np.cumsum(rng.uniform(0.1, 1, 9)))
    rates = rng.uniform(0.5, 5, 10) * (np.arange(10) != 4)
    rows = np.column_stack([start + times, rates])
    np.savetxt('bus', rows, '%.12f', '\t', header='time\tbandwidth', comments='')
    faults = [{'bandwidth_trace': {'path': 'bus', 'unit': 'Mb/s'}}]
    messages = run(faults, learning=MEGABYTE).table('messages')
    assert_follows(messages, times, rates * 125_000, 2 * times[-1] - times[-2])


def test_each_device_of_a_table_follows_its_own_bandwidths():
    Path('rates.csv').write_text('device,time (min),rate (kB/s)\n2,0,10\n1,0,50\n2,0.5,70\n')
    faults = [{'bandwidth_trace': {'path': 'rates.csv', 'period': '40 s', 'direction': 'upload'}}]
    messages = run(faults, device_table([1, 2, 3]), learning=MEGABYTE).table('messages')
    assert_follows(messages.query('source == 0'), [0], [50e3], 40)
    assert_follows(messages.query('source == 1'), [0, 30], [10e3, 70e3], 40)
    assert messages.query('source > 1').eval('delivered_ns - sent_ns').max() < 1e6


@pytest.mark.parametrize(
    ('start', 'first', 'second'),
    [
        ('first_row', ([0, 4], [50e3, 90e3], 8), ([0, 10], [10e3, 70e3], 20)),
        ('0 s', ([0, 3, 7], [90e3, 50e3, 90e3], 30), ([0, 10, 20], [70e3, 10e3, 70e3], 30)),
        ('5 s', ([0, 2], [50e3, 90e3], 25), ([0, 5, 15], [70e3, 10e3, 70e3], 25)),
    ],
)
def test_start_sets_the_clock_of_devices_whose_first_times_differ(start, first, second):
    Path('rates.csv').write_text('device,time,rate (kB/s)\n0,3,50\n0,7,90\n1,10,10\n1,20,70\n')
    faults = [{'bandwidth_trace': {'path': 'rates.csv', 'start': start}}]
    messages = run(faults, learning=MEGABYTE).table('messages')
    assert_follows(messages.query('source == 0 or target == 0'), *first)
    assert_follows(messages.query('source == 1 or target == 1'), *second)


@pytest.mark.parametrize('constant', ['', '1,100,70\n'])
def test_the_end_of_a_shared_trace_does_not_depend_on_its_start(constant):
    rows = '0,0,10\n0,10,90\n0,20,30\n'  # the last rate holds until 30 s
    Path('rates.csv').write_text(f'device,time,rate (kB/s)\n{rows}{constant}')
    faults = [{'bandwidth_trace': {'path': 'rates.csv', 'start': '19 s'}}]
    messages = run(faults, learning=MEGABYTE).table('messages')
    assert_follows(messages.query('source == 0 or target == 0'), [0, 1], [90e3, 30e3], 11)


@pytest.mark.parametrize(
    ('text', 'options', 'error'),
    [
        ('device,time,rate\n0,3,1 Mb/s\n1,5,1 Mb/s\n', {}, '`start: 3 s`.*`start: first_row`'),
        ('time,bandwidth\n0,1 Mb/s\n9,2 Mb/s\n', {'start': '10 s'}, 'Decrease `start`'),
        ('time,bandwidth\n0,5\n', {}, ':2: The bandwidth 5 has no unit'),
        ('time,bandwidth\n0,-5 Mb/s\n', {}, ':2: bandwidth: Expected a rate greater than 0'),
        ('time,bandwidth\n0,0 Mb/s\n', {}, 'always 0'),
        ('time,bandwidth\n0,1 Mb/s\n0,2 Mb/s\n', {}, ':3: The time 0 s has two bandwidths'),
        ('time,bandwidth\n0,1 Mb/s\n9,2 Mb/s\n', {'period': '9 s'}, 'Increase `period`'),
        ('time,bandwidth (kb/s)\n0,1\n', {'unit': 'Mb/s'}, 'another unit'),
        ('device,time,bandwidth\n0,0,1 Mb/s\n', {'devices': 1}, 'Remove that column'),
        ('0\t1\n1\t4\n', {'unit': 'Mb/s'}, 'no header.*Pensieve'),
    ],
)
def test_a_bad_bandwidth_trace_is_rejected(text, options, error):
    Path('rates.csv').write_text(text)
    with pytest.raises(bosphorus.BosphorusError, match=error):
        run([{'bandwidth_trace': {'path': 'rates.csv', **options}}])


def traced(text, topology, algorithm='broadcast', **cluster):
    """Return the scenario of a collective of 4 MB whose devices follow the trace *text*."""
    Path('rates.csv').write_text(text)
    faults = [{'bandwidth_trace': {'path': 'rates.csv'}}]
    cluster |= {'link': {'latency': '0 s'}, 'transport': 'ideal', 'faults': faults}
    training = {'collective': {'algorithm': algorithm, 'bytes': '4 MB'}}
    return {'cluster': {'topology': topology, **cluster}, 'training': training}


def seconds(scenario):
    return bosphorus.run(scenario, progress=False).runs[0].summary['simulated_seconds']


@pytest.mark.parametrize('scale', [0.5, 1, 2])
def test_scale_applies_to_traced_rates(scale):
    rates = 'time,bandwidth (Mb/s)\n0,1\n1,3\n'
    scenario = traced(rates, {'star': {'workers': 2}}, scale={'bandwidth': scale})
    assert seconds(scenario) == pytest.approx(16 / scale)


@pytest.mark.parametrize('slow', range(4))
def test_a_link_between_two_traced_hosts_has_the_lower_rate(slow):
    rows = ''.join(f'{device},0,{1 if device == slow else 100}\n' for device in range(4))
    scenario = traced('device,time,bandwidth (MB/s)\n' + rows, {'ring': {'workers': 4}}, 'ring')
    assert seconds(scenario) == pytest.approx(2 * 3 / 4 * 4, rel=0.02)


def test_check_shows_the_mean_of_a_trace():
    scenario = traced('time,bandwidth (Mb/s)\n0,1\n1,3\n', {'star': {'workers': 2}})
    Path('study.yaml').write_text(json.dumps(scenario))
    assert '2 Mb/s (mean of a trace)' in CliRunner().invoke(main, ['check', 'study.yaml']).stdout


def test_a_trace_of_the_gpus_of_a_node_is_rejected():
    nodes = {'gpu_nodes': {'workers': 4, 'gpus_per_node': 2}}
    with pytest.raises(bosphorus.ScenarioError, match='inside a GPU node'):
        seconds(traced('time,bandwidth\n0,10 Gb/s\n', nodes, device='A100'))


@pytest.mark.slow
@pytest.mark.parametrize('rows', ['0,2\n', '0,1\n0.5,3\n', '0,0.1\n20,20\n21,20\n'])
def test_the_time_on_a_traced_link_counts_as_bandwidth(rows):
    Path('rates.csv').write_text('time,bandwidth (Mb/s)\n' + rows)
    faults = [{'bandwidth_trace': {'path': 'rates.csv'}}]
    cluster = {'topology': STAR, 'link': {'latency': '20 ms'}, 'faults': faults}
    causes = run(faults, learning=MEGABYTE, rounds=4, cluster=cluster).time_by_cause().iloc[0]
    assert causes['bandwidth'] > 4
    assert causes['latency'] < 0.1 * causes['bandwidth']
