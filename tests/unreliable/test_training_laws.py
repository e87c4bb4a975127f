"""Laws of training under lost messages, pauses, partitions and flapping links.

ends   The run ends within a number of events, or fails with an error that names the cause.
       With a timeout, gossip and servers must not fail.
pace   No worker computes much more often than any does without faults, or reaches
       round 10 in half the time.
pause  A paused worker starts no message.
learn  In equal rounds, 1 % loss costs little accuracy, or the run warns.
stall  If lost messages leave a worker idle for the last half of the run, a warning says why.
blame  No warning speaks of offline or crashed nodes, because none is.
"""

import os
import re
from dataclasses import dataclass
from functools import cache
from itertools import product
from pathlib import Path
from tempfile import TemporaryDirectory
from unittest.mock import patch
from zlib import crc32

import pandas as pd
import pytest

from bosphorus.simulator.cluster.engine.clock import Clock
from bosphorus.simulator.diagnostics.errors import StalledError
from bosphorus.simulator.diagnostics.notices import stored_warnings
from bosphorus.simulator.recording import Identity, RunFolder
from bosphorus.simulator.recording.options import NOTHING
from bosphorus.simulator.registry import CLOCKS, PROTOCOLS
from bosphorus.simulator.runner import execute
from tests import algorithms
from tests.claims.harness import load
from tests.simulator.training.conftest import table

pytestmark = pytest.mark.slow

SEED = int(os.environ.get('BOSPHORUS_TEST_SEED', '0'))
WORKERS = 6
MAX_EVENTS = 50_000
TIMEOUT = '40 ms'
STOPS = {'rounds': 12, 'time': '300 ms'}
LONG_STOPS = {'rounds': 60, 'time': '1.5 s'}
# A period of gossip learning lasts up to six rounds, and a streak of losses is counted in periods.
LONG_PERIODIC_STOPS = LONG_STOPS | {'time': '9 s'}
PERIODIC = {'push', 'pull', 'push_pull'}
BLAME = re.compile('offline|(?<!gives up only on )crashed')
CAUSE = re.compile(r'\blost\b|given up|attempts|is down|been down', re.IGNORECASE)

OUTAGE = {'at': '30 ms', 'until': '150 ms'}
DATAGRAMS = {'retransmit': {'attempts': 1}}
TCP = {'transport': 'tcp'}
FLAPPING = {'faults': [{'link_down': {'links': '*-*', 'up': '200 ms', 'down': '60 ms'}}]}
PAUSE = {'faults': [{'device_down': {'devices': 1, **OUTAGE}}]}


def link(loss):
    return {'link': {'bandwidth': '100 Mb/s', 'latency': '5 ms', 'message_loss': loss}}


def partition(*nodes):
    """Return a partition. Direct links keep each side connected, with the star's latency."""
    return {
        'topology': 'complete',
        'link': {'bandwidth': '100 Mb/s', 'latency': '10 ms'},
        'faults': [{'partition': {'nodes': [*nodes], **OUTAGE}}],
    }


NETWORKS = {
    'loss_1': link(0.01) | DATAGRAMS,
    'loss_1_tcp': link(0.01) | TCP,
    'loss_20': link(0.2) | DATAGRAMS,
    'loss_50': link(0.5) | DATAGRAMS,
    'pause': PAUSE,
    'partition': partition(1),
    'partition_of_three': partition(1, 2, 4) | DATAGRAMS,
    'partition_of_two_tcp': partition(1, 2) | TCP,
    'flapping': FLAPPING,
}

# What some components need in order to run on six workers.
SYNC_OPTIONS = {'ssp': {'staleness': 2}, 'backup': {'wait_for': 4}}
OPTIONS = {
    'fedbuff': {'buffer_size': 3},
    'guanyu': {'aggregation': 'mean', 'byzantine': {'workers': 0}},
    'streaming_diloco': {'fragments': 1},
    'decoupled_diloco': {'fragments': 1, 'inner_steps': 3},
}
SERVERS = {'guanyu': 3, 'hierarchical_fedavg': 3}
OVERLAYS = {'relay_sgd': 'tree', 'epidemic': 'complete'}
# Algorithms that have a timeout run with it. One per way of waiting also runs without it.
ALSO_UNLIMITED = {'dpsgd', 'pairwise', 'push_sum', 'fedavg', 'all_reduce'}
TOP_K = {'compression': [{'top_k': {'fraction': 0.5}}]}


@dataclass(frozen=True)
class Subject:
    training: dict
    servers: int = 0
    must_finish: bool = False


def gossip_subjects():
    for name in PROTOCOLS:
        without = PROTOCOLS.entry(name).properties.without
        options = {'protocol': name, 'overlay': OVERLAYS.get(name, 'ring')}
        has_timeout = 'timeout' not in without
        if name in ALSO_UNLIMITED or not has_timeout:
            yield name, Subject({'gossip': options})
        if has_timeout:
            options = options | {'timeout': TIMEOUT}
            yield f'{name}_timeout', Subject({'gossip': options}, must_finish=True)
        if 'compression' not in without:
            yield f'{name}_top_k', Subject({'gossip': options | TOP_K}, must_finish=has_timeout)


def server_subjects():
    for name in CLOCKS:
        yield name, Subject({'parameter_server': {'sync': {name: SYNC_OPTIONS.get(name, {})}}}, 1)
    canceling = {'parameter_server': {'sync': {'backup': {'wait_for': 4, 'late': 'cancel'}}}}
    yield 'backup_cancel', Subject(canceling, 1)
    yield 'backup_cancel_shards', Subject(canceling, 2)
    bsp = {'sync': {'bsp': {'timeout': TIMEOUT}}}
    for name, options, servers in (
        ('timeout', {}, 1),
        ('top_k', TOP_K, 1),
        ('buckets', {'buckets': 2}, 1),
        ('shards', {}, 2),
    ):
        yield f'bsp_{name}', Subject({'parameter_server': bsp | options}, servers, must_finish=True)


def other_subjects():
    for name in algorithms.DATA_PARALLEL:
        if name in ('gossip', 'parameter_server'):
            continue
        options = algorithms.limit_inner_steps(name, 2) | OPTIONS.get(name, {})
        if name in algorithms.FEDERATED:
            options['local_steps'] = 1
        servers = SERVERS.get(name, algorithms.count_servers(name))
        limits = algorithms.read_defaults(name).options.keys() & {'timeout', 'deadline'}
        if name in ALSO_UNLIMITED or not limits:
            yield name, Subject({name: options}, servers)
        for limit in sorted(limits):
            yield f'{name}_{limit}', Subject({name: options | {limit: TIMEOUT}}, servers)


SUBJECTS = dict([*gossip_subjects(), *server_subjects(), *other_subjects()])
CELLS = [
    (name, network)
    for name, network in product(SUBJECTS, NETWORKS)
    if not name.endswith('top_k') or network in ('loss_20', 'pause', 'flapping')
]


@dataclass(frozen=True)
class Run:
    summary: dict
    computations: pd.DataFrame
    messages: pd.DataFrame | None

    @property
    def warnings(self):
        return ' '.join(stored_warnings(self.summary))

    @property
    def pace(self):
        """The computations per second of the fastest worker."""
        return self.computations.groupby('device').size().max() / self.summary['simulated_seconds']

    @property
    def tenth_round_ns(self):
        """The time at which the first worker reached round 10, or NaN."""
        return self.computations.query('step >= 10').start_ns.min()

    @property
    def has_unexplained_idlers(self):
        """Whether a worker was idle in the last half of the run, and no warning says why."""
        is_late = self.computations.end_ns > 1e9 * self.summary['simulated_seconds'] / 2
        active = self.computations[is_late].device.nunique()
        return active < WORKERS and not CAUSE.search(self.warnings)


def limit_events():
    steps = Clock.steps
    events = 0

    def counted_steps(clock, count, until):
        nonlocal events
        events += count
        if events > MAX_EVENTS:
            pytest.fail(f'ends: still running at {clock.now} s, after {MAX_EVENTS:,} events')
        steps(clock, count, until)

    return patch.object(Clock, 'steps', counted_steps)


def simulate(subject, network, **stop):
    topology = {network.get('topology', 'star'): {'workers': WORKERS, 'servers': subject.servers}}
    spec = load(
        {
            'seed': SEED,
            'stop': stop,
            'evaluate': {'every': '1000 rounds'},
            'record': NOTHING.model_dump() | {'spans': True, 'messages': network is PAUSE},
            'cluster': link(0) | network | {'topology': topology, 'device': {'step_time': '1 ms'}},
            'learning': {
                'data': {'blobs': {'samples': 600, 'dimensions': 8, 'classes': 3}},
                'partition': {'dirichlet': {'alpha': 1}},
                'model': 'linear',
                'batch_size': 8,
                'optimizer': {'sgd': {'lr': 0.1}},
            },
            'training': subject.training,
        }
    )
    identity = Identity('0' * 12, 'laws', 'base', {}, SEED, '')
    with TemporaryDirectory() as name:
        folder = Path(name)
        with limit_events(), RunFolder(folder).writing(identity) as writer:
            summary = writer.finish(execute(spec, folder))
        spans = table(folder, 'spans')
        messages = table(folder, 'messages') if network is PAUSE else None
    return Run(summary, spans[(spans.activity == 'compute') & (spans.device < WORKERS)], messages)


def simulate_unless_stalled(subject, network, **stop):
    """Return the run, or None if it may stall and its error names the cause."""
    try:
        return simulate(subject, network, **stop)
    except StalledError as error:
        may_fail = 'retransmit' in network and not subject.must_finish
        if may_fail and CAUSE.search(str(error).partition('Details:')[0]):
            return None
        raise


@cache
def healthy_run(name):
    return simulate(SUBJECTS[name], {}, rounds=STOPS['rounds'])


def learns(run, healthy):
    cost = healthy.summary['test_accuracy'] - run.summary['test_accuracy']
    return cost <= 0.05 or CAUSE.search(run.warnings)


@pytest.mark.parametrize('cell', CELLS, ids='-'.join)
def test_the_laws_hold(cell):
    name, network_name = cell
    subject, network = SUBJECTS[name], NETWORKS[network_name]
    stop = [*STOPS][(crc32(str(cell).encode()) + SEED) % 2]  # two seeds cover both
    run = simulate_unless_stalled(subject, network, **{stop: STOPS[stop]})
    if run is None:
        return
    healthy = healthy_run(name)

    assert not run.pace > 2 * healthy.pace, 'pace'
    assert not run.tenth_round_ns < healthy.tenth_round_ns / 2, 'pace'
    if network is PAUSE:
        assert run.messages.query('source == 1 and 31e6 < first_sent_ns < 149e6').empty, 'pause'
    if network_name in ('loss_1', 'loss_1_tcp') and stop == 'rounds' and not learns(run, healthy):
        # The curve is still steep after a short run, so one missing update can cost that much.
        longer = (simulate(subject, faults, rounds=LONG_STOPS[stop]) for faults in (network, {}))
        assert learns(*longer), 'learn'
    # With retransmissions, a single round can take half of a timed run.
    is_lossy = 'retransmit' in network or (network_name, stop) == ('loss_1_tcp', 'rounds')
    if is_lossy and run.has_unexplained_idlers:
        # A short run can end during an outage or a streak of losses. A stranded worker stays idle.
        protocol = subject.training.get('gossip', {}).get('protocol')
        stops = LONG_PERIODIC_STOPS if protocol in PERIODIC else LONG_STOPS
        longer = simulate_unless_stalled(subject, network, **{stop: stops[stop]})
        assert longer is None or not longer.has_unexplained_idlers, 'stall'
    assert not BLAME.search(run.warnings), 'blame'
