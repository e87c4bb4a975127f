"""Under every fault, each gossip protocol continues or reports which peers are blocked."""

import csv
from functools import partial

import numpy as np
import pytest

from bosphorus.simulator.diagnostics.errors import StalledError
from bosphorus.simulator.registry import FAULTS, PROTOCOLS
from bosphorus.simulator.training import Every
from bosphorus.simulator.training.algorithms.gossip.pairwise import MAX_BACKLOG

LINK = '0-1'
FOR_A_WHILE = {
    'link_down': {'links': LINK, 'at': '5 ms', 'until': '30 ms'},
    'slow_link': {'links': LINK, 'factor': 10.0, 'at': '0 s', 'until': '50 ms'},
    'loss': {'links': '*-1', 'probability': 0.3, 'at': '0 s'},
    'device_down': {'devices': 1, 'at': '5 ms', 'until': '30 ms'},
    'slow_device': {'devices': [0, 1], 'factor': 4.0, 'at': '0 s'},
    'partition': {'nodes': '0..1', 'at': '5 ms', 'until': '30 ms'},
    'churn': {'devices': 1, 'at': '5 ms', 'until': '30 ms'},
    'other_job': {'nodes': '0..1', 'bytes': '10 kB', 'until': '30 ms'},
    'day_night': {'devices': 1, 'period': '50 ms', 'online': '30 ms'},
    'node_failures': {'mtbf': '200 ms', 'repair': '10 ms'},
}
FOR_GOOD = {
    name: {key: value for key, value in FOR_A_WHILE[name].items() if key != 'until'}
    for name in ('link_down', 'device_down', 'partition', 'churn')
}
WITHOUT_TIMEOUT = ['d2', 'relay_sgd']
SYNCHRONOUS = ['dpsgd', 'push_sum', 'epidemic', 'choco', 'gradient_tracking']


@pytest.fixture
def tools(tools):
    """Evaluate rarely, because these tests read only the final metrics."""
    tools.make = partial(tools.make, every=Every(10, 'rounds'))
    return tools


def with_timeout(protocol, timeout='10 ms'):
    return {protocol: {'timeout': timeout}} if protocol in SYNCHRONOUS else protocol


def options_of(protocol):
    if protocol == 'relay_sgd':
        return {'overlay': 'line'}
    return {'compression': ['int8']} if protocol == 'choco' else {}


def test_every_fault_is_under_test():
    assert set(FOR_A_WHILE) == set(FAULTS) - {'bandwidth_trace'}  # it needs a file


@pytest.mark.slow
@pytest.mark.parametrize('fault', FOR_A_WHILE)
@pytest.mark.parametrize('protocol', PROTOCOLS)
def test_gossip_survives_temporary_faults(tools, protocol, fault):
    rounds = 40 * (MAX_BACKLOG if protocol == 'pairwise' else 1)  # for as many exchanges
    experiment = tools.make('ring', workers=4, rounds=rounds, rate=0.1)
    tools.faulted(experiment, {fault: FOR_A_WHILE[fault]})
    run = tools.gossip(experiment, with_timeout(protocol), **options_of(protocol))
    assert run.summary['rounds'] == rounds
    assert np.isfinite(run.models).all()
    assert run.summary['consensus'] < 0.1


@pytest.mark.slow
@pytest.mark.parametrize('fault', FOR_GOOD)
@pytest.mark.parametrize('protocol', [name for name in PROTOCOLS if name not in WITHOUT_TIMEOUT])
def test_gossip_survives_permanent_faults(tools, protocol, fault):
    experiment = tools.make('ring', workers=5, rounds=40, rate=0.1)
    tools.faulted(experiment, {fault: FOR_GOOD[fault]})
    run = tools.gossip(experiment, with_timeout(protocol), **options_of(protocol))
    assert run.summary['rounds'] == 40
    assert np.isfinite(run.models).all()


@pytest.mark.slow
@pytest.mark.parametrize('fault', ['device_down', 'partition', 'churn'])
@pytest.mark.parametrize('protocol', SYNCHRONOUS + WITHOUT_TIMEOUT)
def test_a_permanent_fault_without_a_timeout_ends_with_a_diagnosis(tools, protocol, fault):
    experiment = tools.make('ring', workers=5, stop={'rounds': 1000, 'time': 1e9})
    tools.faulted(experiment, {fault: FOR_GOOD[fault]})
    with pytest.raises(StalledError, match=r'stalled at .* waiting for (model|share) since .* s'):
        tools.gossip(experiment, protocol, **options_of(protocol))


@pytest.mark.slow
@pytest.mark.parametrize('protocol', [*PROTOCOLS, {'push_sum': {'staleness': 2}}], ids=str)
def test_gossip_survives_random_churn(tools, protocol):
    experiment = tools.make('torus', workers=9, stop={'rounds': 30}, rate=0.1)
    tools.faulted(experiment, {'churn': {'devices': '*', 'up': '60 ms', 'down': '10 ms'}})
    run = tools.gossip(experiment, protocol, **options_of(protocol))
    assert run.summary['rounds'] == 30
    assert np.isfinite(run.models).all()


@pytest.mark.slow
@pytest.mark.parametrize('protocol', ['dpsgd', 'pairwise', 'push'])
def test_a_peer_that_joins_late_takes_over_a_model(tools, tmp_path, protocol):
    trace = tmp_path / 'sessions.csv'
    with trace.open('w', newline='') as file:
        sessions = [(0, 0, ''), (1, 0, ''), (2, 0.05, ''), (3, 0, '')]
        csv.writer(file).writerows([('device', 'from', 'to'), *sessions])
    experiment = tools.make('ring', workers=4, rounds=60, rate=0.2)
    tools.faulted(experiment, {'churn': {'trace': str(trace), 'listed': 'sessions'}})
    run = tools.gossip(experiment, with_timeout(protocol))
    apart = np.linalg.norm(run.models - run.average, axis=1)
    assert apart[2] < 3 * np.median(apart) + 0.05
