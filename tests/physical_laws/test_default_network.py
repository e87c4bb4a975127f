"""Laws that compare two runs on the default network, which no scenario here states.

`BOSPHORUS_TEST_CLUSTERS` sets the number of clusters, and `BOSPHORUS_TEST_SEED` the first one.
"""

import os
from copy import deepcopy
from dataclasses import replace
from pathlib import Path
from random import Random

import pytest

import bosphorus
from bosphorus.simulator.recording.options import NOTHING
from tests.physical_laws.clusters import PLANS, SPLIT_MODELS, TOPOLOGIES, assign, draw

pytestmark = [
    pytest.mark.slow,
    pytest.mark.filterwarnings('ignore::bosphorus.BosphorusWarning'),
    pytest.mark.usefixtures('empty_results_folder'),
]

FIRST_SEED = int(os.environ.get('BOSPHORUS_TEST_SEED', '0'))
SEEDS = range(FIRST_SEED, FIRST_SEED + int(os.environ.get('BOSPHORUS_TEST_CLUSTERS', '40')))
SYNCHRONOUS = ('all_reduce', 'ddp', 'bsp', 'fedavg', 'gossip', *SPLIT_MODELS, *PLANS)
STATED_OR_UNRELIABLE = {'tcp', 'in_network_reduction', 'message_loss', 'failed_spine', 'other_job'}
OTHER_CLUSTERS = (
    {'link': {'latency': '1 us'}},
    {'link': {'latency': '20 ms'}},
    {'link': {'bandwidth': '25 Gb/s'}},
    {'link': {'bandwidth': '100 Gb/s', 'latency': '5 us'}},
    {'scale': {'latency': 100}},
    {'sharing': 'fifo'},
    {'device': {'reduce': '1 GB/s'}},
    {'transport': 'ideal'},
    {'in_network_reduction': True},
    {'in_network_reduction': True, 'transport': 'ideal'},
)


def log_uniform(rng, low, high):
    return low * (high / low) ** rng.random()


def simulate(scenario):
    scenario = scenario | {'record': NOTHING.model_dump()}
    return bosphorus.run(scenario, progress=False).runs


def seconds(scenario):
    [run] = simulate(scenario)
    return run.summary['simulated_seconds']


def on_default_network(drawn, rng):
    """Return the scenario of a draw with realistic rates, a large model and no `transport`."""
    # A quarter of the latencies lie just below a round value, where a threshold would be.
    latency = rng.choice([0.495, 0.99, 4.95]) if rng.random() < 0.25 else log_uniform(rng, 1e-3, 50)
    time_scale = log_uniform(rng, 2e-4, 0.1)  # from 20 Gb/s to 40 Mb/s
    options = tuple(name for name in drawn.options if name not in STATED_OR_UNRELIABLE)
    drawn = replace(drawn, latency=latency / time_scale, time_scale=time_scale, options=options)
    scenario = drawn.scenario()
    del scenario['cluster']['transport'], scenario['cluster']['retransmit']
    if drawn.training not in (*SPLIT_MODELS, *PLANS) and 'gloo_buckets' not in options:
        size = {'parameters': round(log_uniform(rng, 1e3, 1e7)), 'flops': '1 kflop'}
        scenario['learning']['simulate_as'] = size
    return scenario


def draw_transfer(rng):
    """Return a scenario with one message, and the bytes per second of its links."""
    rate, latency = log_uniform(rng, 1e5, 1e9), log_uniform(rng, 1e-5, 0.05)
    size = round(log_uniform(rng, 1e4, 1e8))
    link = {'bandwidth': f'{rate} B/s', 'latency': f'{latency} s'}
    cluster = {
        'topology': {rng.choice(['line', *TOPOLOGIES[:-3]]): {'workers': 2}},
        'link': link | {'packet_loss': rng.choice([0, 0, 1e-3])},
        'sharing': rng.choice(['fair', 'fifo', 'none']),
        'faults': [],
    }
    broadcast = {'algorithm': {'broadcast': {'segments': 1}}, 'bytes': f'{size} B'}
    scenario = {'cluster': cluster, 'training': {'collective': broadcast}}
    return scenario, rate


def draw_period(rng, duration):
    at = rng.uniform(0, duration)
    return {'at': f'{at} s', 'until': f'{at + rng.uniform(0.01, 1) * duration} s'}


def trace(name, duration, rates):
    rows = (f'{k * duration / len(rates)},{rate}\n' for k, rate in enumerate(rates))
    Path(name).write_text('time,bandwidth (B/s)\n' + ''.join(rows), 'utf-8')
    return {'bandwidth_trace': {'path': name, 'devices': 0}}


@pytest.mark.parametrize('seed', SEEDS)
def test_slowing_a_link_never_speeds_up_a_lone_transfer(seed):
    rng = Random(seed)
    scenario, bandwidth = draw_transfer(rng)
    duration = seconds(scenario)
    faults = scenario['cluster']['faults']
    if rng.random() < 0.5:
        faults.append({'slow_link': {'links': '1-*', 'factor': 4, **draw_period(rng, duration)}})
    if rng.random() < 0.3:
        faults.append({'link_down': {'links': '1-*', **draw_period(rng, duration)}})
    rates = [bandwidth / rng.choice([1, 3]) for _ in range(7)]
    lower_rates = [rate / rng.choice([1, 1.001, 2, 10]) for rate in rates]
    if is_traced := rng.random() < 0.4:
        faults.append(trace('rates.csv', duration, rates))
    slow_link = {'links': '0-*', 'factor': rng.choice([1.001, 2, 10])}
    flapping = dict.fromkeys(['up', 'down'], f'{duration / 10} s')
    changes = [
        {'scale': {'bandwidth': 1 / slow_link['factor']}},
        {'faults': [*faults, {'slow_link': slow_link | draw_period(rng, duration)}]},
        {'faults': [*faults, {'slow_link': slow_link | flapping}]},
    ]
    if is_traced:
        changes.append({'faults': [*faults[:-1], trace('lower.csv', duration, lower_rates)]})
    before = seconds(scenario)
    for change in changes:
        after = seconds(scenario | {'cluster': scenario['cluster'] | change})
        assert after >= before * (1 - 1e-9), (scenario, change)


@pytest.mark.parametrize('seed', SEEDS)
def test_two_percent_more_latency_change_a_synchronous_run_by_at_most_ten_percent(seed):
    rng = Random(seed)
    draws = (draw(rng.randrange(2**32)) for _ in range(100))
    drawn = next(drawn for drawn in draws if drawn.training in SYNCHRONOUS)
    scenario = on_default_network(replace(drawn, faults=()), rng)

    def is_smooth():
        longer = deepcopy(scenario)
        assign(longer, 'cluster.scale.latency', 1.02)
        return 1 / 1.1 <= seconds(longer) / seconds(scenario) <= 1.1

    if not is_smooth():
        # TCP itself has one step: it halves the window per whole timeout of silence (RFC 2861).
        assign(scenario, 'cluster.transport', {'tcp': {'restart_after_idle': False}})
        assert is_smooth(), scenario


@pytest.mark.parametrize('seed', SEEDS)
def test_a_run_gives_the_same_result_alone_and_in_any_accepted_study(seed):
    rng = Random(seed)
    drawn = draw(seed)
    # A fault that repeats would have millions of events in a variant with much longer links.
    slowdowns = (fault for fault in drawn.faults if fault.kind in ('slow_link', 'slow_device'))
    faults = tuple(replace(fault, is_random=False) for fault in slowdowns)
    scenario = on_default_network(replace(drawn, faults=faults, options=()), rng)
    [alone] = simulate(scenario | {'name': 'alone'})
    accepted = 0
    for other in rng.sample(OTHER_CLUSTERS, len(OTHER_CLUSTERS)):
        variants = {'other': {'cluster': other}, 'same': {}}
        try:
            runs = simulate(scenario | {'name': f'study-{accepted}', 'variants': variants})
        except bosphorus.ScenarioError:
            continue
        [beside] = (run for run in runs if run.variant == 'same')
        for key in ('simulated_seconds', 'bytes', 'test_loss'):
            assert beside.summary[key] == alone.summary[key], (scenario, other)
        if (accepted := accepted + 1) == 2:
            break
    assert accepted == 2
