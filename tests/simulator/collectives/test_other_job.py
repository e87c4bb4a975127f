"""Another job on the network, against closed forms and two jobs that are simulated in full."""

import json
from tempfile import mkdtemp

import pytest

import bosphorus
from bosphorus.analysis.causes.limits import limited_by
from bosphorus.analysis.causes.split import split_rounds
from bosphorus.analysis.groups import group
from bosphorus.plugin import algorithm
from bosphorus.simulator.scenario import load_text
from tests.simulator.collectives.test_in_network_reduction import LEARNING

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings('error::bosphorus.BosphorusWarning')]

DUMBBELL = {'dumbbell': {'workers': 2, 'bottleneck': 1}}  # the switches are 2 and 3
STAR = {'star': {'workers': 4}}


def job(nodes='2..3', size='100 MB', **options):
    return {'other_job': {'nodes': nodes, 'bytes': size, **options}}


def benchmark(*faults, topology=DUMBBELL, algorithm='ring', **cluster):
    """Return one all-reduce, which takes 1 s alone on the dumbbell."""
    link = {'bandwidth': '100 MB/s', 'latency': '0 s'}
    cluster = {'transport': 'ideal', **cluster}
    return {
        'cluster': {'topology': topology, 'link': link, 'faults': list(faults), **cluster},
        'training': {'collective': {'algorithm': algorithm, 'bytes': '100 MB'}},
    }


def training(*faults, method='all_reduce', **cluster):
    """Return ten rounds, each of which computes for 1 s and sends for 1 s."""
    scenario = benchmark(*faults, device={'speed': '3 Tflop/s'}, **cluster)
    return scenario | {'training': method, 'learning': LEARNING, 'stop': {'rounds': 10}}


@pytest.fixture
def run(tmp_path):
    return lambda scenario: bosphorus.run(scenario, out=mkdtemp(dir=tmp_path), progress=False).runs[
        0
    ]


@pytest.fixture
def seconds(run):
    return lambda scenario: run(scenario).summary['simulated_seconds']


CLOSED_FORMS = {
    'steady': (benchmark(job()), 2),
    'three jobs': (benchmark(job(), job(), job()), 4),
    'same hosts': (benchmark(job('0..3'), topology=STAR), 3),
    # Each link carries 2 (n - 1) / n of both vectors.
    'one ring of four': (benchmark(job('0..3', '40 MB', until='1 ms'), topology=STAR), 1.5 * 1.4),
    'until': (benchmark(job(size='10 MB', until='0.5 s')), 1.3),
    'small iterations': (benchmark(job(size='100 kB')), 2),
    'switches sum': (
        benchmark(job('0..1', '1 GB'), topology=STAR, algorithm='auto', in_network_reduction=True),
        2,
    ),
    'in phase': (training(job(pause='1 s', at='1 s')), 30),
    'half a second apart': (training(job(pause='1 s', at='1.5 s')), 25),
    'interleaved': (training(job(pause='1 s')), 20),
    'three rounds': (training(job(size='30 MB', at='2 rounds', until='5 rounds')), 23),
}


@pytest.mark.parametrize('name', CLOSED_FORMS)
def test_the_time_has_its_closed_form(seconds, name):
    scenario, expected = CLOSED_FORMS[name]
    assert seconds(scenario) == pytest.approx(expected)


@pytest.mark.parametrize(
    'cluster',
    [
        {'topology': {'gpu_nodes': {'workers': 32, 'nic': 1}}},
        {'topology': {'gpu_nodes': {'workers': 32, 'nic': 8}}},
        {'topology': {'star': {'workers': 32}}, 'transport': 'tcp'},
    ],
)
def test_an_equal_job_on_the_same_hosts_doubles_the_time(seconds, cluster):
    alone, shared = (
        seconds(benchmark(*jobs, algorithm='auto', **cluster))
        for jobs in ([], [job('0..31', '1 GB')])
    )
    assert shared / alone == pytest.approx(2, rel=0.01)


def test_the_job_does_not_take_the_tcp_window_of_the_run(run):
    cluster = {'transport': 'tcp', 'link': {'bandwidth': '100 Gb/s', 'latency': '20 ms'}}
    alone, shared = (run(benchmark(*jobs, **cluster)).summary for jobs in ([], [job('0..1')]))
    assert shared['simulated_seconds'] == pytest.approx(alone['simulated_seconds'])
    assert shared['tcp_limits'] == pytest.approx(alone['tcp_limits'])


def test_the_bytes_of_the_job_are_recorded_apart(run):
    alone, shared = run(training()), run(training(job(pause='1 s', at='1 s')))
    for key in ('bytes', 'messages', 'busiest_link', 'node_bytes_per_round', 'test_loss'):
        assert shared.summary[key] == alone.summary[key], key
    assert shared.summary['p99_message_latency'] == pytest.approx(1)  # the job's take 2 s
    assert shared.summary['link_utilization'] == pytest.approx(2 / 3)
    for table in ('messages', 'routes'):
        assert shared.rows(table) == alone.rows(table)
    for table in ('links', 'traffic'):
        sums = shared.table(table)[['bytes', 'other_bytes']].sum()
        assert list(sums) == pytest.approx([6e9, 2e9])


@pytest.mark.parametrize(
    'jobs', [[job()] * 3, [job(pause='1 s', at='1 s')], [job(pause='1 s')], [job(at='8 rounds')]]
)
def test_the_time_attributed_to_the_job_is_what_a_run_without_it_saves(run, jobs):
    [variant] = group([run(training(*jobs))])
    split = split_rounds(variant)
    assert split.seconds * (1 - split.fractions['other_job']) == pytest.approx(2, rel=0.02)
    assert ('other job' in limited_by(variant, 'time_per_round')) == (len(jobs) == 3)


@algorithm
def two_jobs(node, *, pause: float):
    """Even workers are the job under study, and odd workers the other."""
    for step in range(1, 99):
        yield node.sleep(pause if node.id % 2 else 1)
        yield node.all_reduce(node.model, node.workers[node.id % 2 :: 2])
        if (node.id, step) == (0, 10):
            node.count('microseconds', round(node.now * 1e6))
        node.finish()


@pytest.mark.parametrize('pause', [0.3, 1.7])
def test_the_job_acts_like_a_ring_that_is_simulated_in_full(run, seconds, pause):
    both, one = ({'dumbbell': {'workers': workers, 'bottleneck': 0.5}} for workers in (8, 4))
    with pytest.warns(bosphorus.BosphorusWarning):  # it trains nothing
        full = run(training(topology=both, method={two_jobs: {'pause': pause}})).summary
    other = job('4..5', '150 MB', pause=f'{pause} s', at=f'{pause} s')
    assert seconds(training(other, topology=one)) == pytest.approx(
        full['microseconds'] / 1e6, rel=0.01
    )


def test_an_asynchronous_worker_gets_half_of_its_link(seconds):
    method = {'parameter_server': {'sync': 'asp'}}
    cluster = {'topology': {'star': {'workers': 1, 'servers': 1}}, 'sharing_spread': 0}
    expected = 10 * (2 + 1 + 2 + 25e6 / 3e12)  # download, step, upload and the server's update
    assert seconds(training(job('0..1'), method=method, **cluster)) == pytest.approx(expected)


def test_the_job_continues_after_a_crash_of_its_host(run):
    crash = {'crash': {'devices': 1, 'at': '1.5 s', 'until': '3 s'}}
    rounds = run(training(job('0..3'), crash, topology=STAR)).table('rounds')
    assert rounds['end_ns'].diff().iloc[-1] == pytest.approx(4e9)


PAUSED = {'device_down': {'devices': 0, 'at': '0.5 s'}}
GPU_NODES = {'gpu_nodes': {'workers': 16, 'nic': 1}}


@pytest.mark.parametrize(
    ('scenario', 'message'),
    [
        (training(job(), job(size='37 MB'), PAUSED), 'stalled'),
        (training(job(size='1 MB'), job(size='1 MB'), PAUSED), 'stalled'),
        (training(job(until='1000 days'), PAUSED), 'stalled'),
        (benchmark(job(), transport='tcp'), 'Node 3 is a switch'),
        (benchmark(job(), sharing='fifo'), 'sharing: fair'),
        (benchmark(job(2)), 'two nodes'),
        (benchmark(job('2..9')), 'bounds'),
        (training(job(), topology=GPU_NODES, worker_per_node=True), 'slow_link'),
    ],
)
def test_a_run_that_cannot_work_ends_with_the_reason(run, scenario, message):
    with pytest.raises(bosphorus.BosphorusError, match=message):
        run(scenario)


def test_a_job_that_starts_after_the_run_warns(seconds):
    with pytest.warns(bosphorus.BosphorusWarning, match='sent nothing'):
        assert seconds(benchmark(job(at='50 s'))) == pytest.approx(1)


def test_a_job_on_other_links_changes_nothing_and_warns(seconds):
    scenario = benchmark(job('4..5'), topology={'star': {'workers': 4, 'servers': 2}})
    with pytest.warns(bosphorus.BosphorusWarning, match='shares no link'):
        assert seconds(scenario) == pytest.approx(1.5)


@pytest.mark.parametrize(
    ('other', 'warns'),
    [
        (job(size='1 kB'), True),
        (job(size='1 MB'), False),
        (job(size='1 kB', pause='1 s'), False),
        (job(size='1 kB', until='0.1 s'), False),
    ],
)
def test_tiny_iterations_warn_before_the_run(other, warns):
    [spec] = load_text(json.dumps(training(other)))
    assert ('slows the simulation' in ' '.join(spec.warnings)) == warns
