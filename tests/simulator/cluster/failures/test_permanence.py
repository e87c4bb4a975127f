"""A permanent outage in parts drops messages when the undivided one does, or the run warns.

The 15 timeouts are 0.2, 0.4, 0.8 and 1.6 s, and then 2 s each. A message is therefore dropped 25 s
after it was sent into a permanent outage.
"""

from functools import partial
from itertools import product
from math import inf

import pytest

import bosphorus
from bosphorus.plugin import Outage, act, algorithm
from bosphorus.simulator.cluster.health.checkpointing import Checkpointing

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings('ignore::bosphorus.BosphorusWarning')]

KINDS = ['link_down', 'device_down', 'crash', 'custom']
SENT = 2


def outage(kind, at, until=None, device=1):
    def custom(cluster, seeds):
        pause, times = Outage(cluster, device), [(at, until or inf)]
        windows = iter(times) if kind == 'iterator' else times
        begin = partial(pause.begin) if 'declared' in kind else pause.begin
        declared = {'targets': pause} if kind == 'declared' else {}
        act(cluster, windows, begin, pause.end, **declared)

    if kind in ('custom', 'iterator', 'declared', 'undeclared'):
        return custom
    target = {'links': f'{device}-*'} if kind == 'link_down' else {'devices': device}
    start, end = (f'{time} s' if isinstance(time, int) else time for time in (at, until))
    return {kind: target | {'at': start, 'until': end}}


@algorithm
def send_once(node):
    """Each round takes 10 s. Worker 0 sends one message to worker 1."""
    for number, _ in enumerate(node.rounds()):
        yield node.sleep(SENT)
        if node.id == 0 and number == 0:
            node.send(node.workers[1], model=node.model)
        yield node.sleep(10 - SENT)


@pytest.fixture
def simulate(tmp_path):
    def run(*faults, stop=100, cluster=None, **sections):
        scenario = {
            'cluster': {
                'topology': {'star': {'workers': 3}},
                'transport': 'ideal',
                'faults': list(faults),
                **(cluster or {}),
            },
            'learning': {
                'data': {'blobs': {'samples': 200}},
                'model': 'linear',
                'optimizer': {'sgd': {'lr': 0.1}},
            },
            'training': send_once,
            'stop': {'time': f'{stop} s'} if stop else {'rounds': 1},
        }
        return bosphorus.run(scenario | sections, out=tmp_path, progress=False).runs[0]

    return run


def last_attempt(run):
    messages = run.table('messages').query('source == 0')
    first = messages[messages['message'] == messages['message'].min()]
    return pytest.approx(first['sent_ns'].max() / 1e9, abs=1e-3)


def late_drops(run):
    return [text for text in run.summary.get('warnings', ()) if 'permanent outage' in text]


@pytest.mark.parametrize(('first', 'second'), list(product(KINDS, KINDS)))
def test_parts_of_any_kind_equal_the_whole(simulate, first, second):
    run = simulate(outage(first, 1, 40), outage(second, 40, 50), outage(second, 50))
    assert last_attempt(run) == SENT + 25
    assert not late_drops(run)


def test_the_rows_of_a_churn_trace_equal_the_whole(simulate, tmp_path):
    trace = tmp_path / 'absences.csv'
    trace.write_text('device,from,to\n1,1,40\n1,40,\n')
    assert last_attempt(simulate({'churn': {'trace': str(trace)}})) == SENT + 25


@pytest.mark.parametrize(('restart', 'expected'), [(6, SENT + 25), (2, 43)])
def test_a_restart_delay_can_close_a_gap(simulate, restart, expected):
    """In a gap, the next probe delivers the message. Probes are sent at odd seconds."""

    def crash(cluster, seeds):
        cluster.checkpointing = Checkpointing(save=1, restart=restart)
        down = Outage(cluster, 1, crashes=True)
        act(cluster, [(1, 40)], down.begin, down.end, revives=True)

    assert last_attempt(simulate(crash, outage('link_down', 46))) == expected


@pytest.mark.parametrize('element', ['host', 'link'])
@pytest.mark.parametrize(('profile', 'window'), [('1 0\n40 1', (40,)), ('0 1\n40 0', (1, 40))])
def test_a_simgrid_profile_can_be_a_part(simulate, tmp_path, element, profile, window):
    (tmp_path / 'state.txt').write_text(profile)
    state = {'host': '', 'link': '', element: 'state_file="state.txt"'}
    platform = tmp_path / 'platform.xml'
    platform.write_text(f"""<platform version="4.1"><zone id="z" routing="Full">
        <host id="a" speed="1Tf"/><host id="b" speed="1Tf" {state['host']}/>
        <link id="l" bandwidth="100MBps" latency="0s" sharing_policy="SPLITDUPLEX" {state['link']}/>
        <route src="a" dst="b"><link_ctn id="l" direction="UP"/></route></zone></platform>""")
    cluster = {'topology': {'file': {'path': str(platform)}}}
    fault = outage('link_down', *window, device='*')
    assert last_attempt(simulate(fault, cluster=cluster)) == SENT + 25


@pytest.mark.parametrize('kind', ['crash', 'link_down'])
def test_the_parts_can_hit_another_gpu_of_the_worker(simulate, kind):
    nodes = {'gpu_nodes': {'nodes': 2, 'gpus_per_node': 2, 'nic': 'per_gpu'}}
    cluster = {'topology': nodes, 'transport': 'ideal', 'worker_per_node': True}
    run = simulate(outage(kind, 1, 45, device=3), outage(kind, 40, device=3), cluster=cluster)
    assert last_attempt(run) == SENT + 25


def test_a_fault_with_its_own_functions_declares_its_targets(simulate):
    run = simulate(outage('link_down', 1, 45), outage('declared', 45))
    assert last_attempt(run) == last_attempt(simulate(outage('link_down', 1)))
    assert not late_drops(run)


@pytest.mark.parametrize(
    'rest',
    [
        ('link_down', '1 rounds'),
        ('link_down', '4 rounds'),
        ('crash', '4 rounds'),
        ('iterator', 45),
        ('undeclared', 45),
    ],
)
def test_an_unforeseeable_part_warns(simulate, rest):
    (warning,) = late_drops(simulate(outage('link_down', 1, 45), outage(*rest)))
    assert 'one fault that has `at: 1 s` and no `until`' in warning
    advised = simulate(outage(rest[0], 1))
    assert last_attempt(advised) == SENT + 25
    assert not late_drops(advised)


@pytest.mark.parametrize(
    'parts',
    [
        [('link_down', 1, 30), ('link_down', 29, 35), ('link_down', '4 rounds')],
        [('link_down', 1), ('link_down', 5, 45), ('crash', '4 rounds')],
        [('link_down', 1, 60), ('link_down', '4 rounds', None, 2)],
    ],
    ids=['after a gap', 'permanent already', 'another link'],
)
def test_an_outage_that_is_permanent_from_its_start_does_not_warn(simulate, parts):
    assert not late_drops(simulate(*(outage(*part) for part in parts)))


def test_a_stalled_run_explains_a_late_drop(simulate):
    parts = outage('link_down', 0, 40), outage('iterator', 40)
    with pytest.raises(bosphorus.BosphorusError, match=r'stalled.*one fault that has `at: 0 s`'):
        simulate(*parts, training='all_reduce', stop=None)
