"""Several faults on one link or device, against closed forms."""

from itertools import permutations

import numpy as np
import pytest

import bosphorus
from bosphorus.plugin import act
from bosphorus.simulator.cluster.health.round_events import AfterRounds

pytestmark = pytest.mark.slow

SHARING = ['fair', 'fifo', 'none']
TARGETS = {
    'slow_link': {'links': '0-2', 'factor': 3},
    'loss': {'links': '0-2', 'probability': 0.3},
    'link_down': {'links': '0-2'},
    'partition': {'nodes': 0},
    'slow_device': {'devices': 0, 'factor': 3},
    'device_down': {'devices': 0},
    'crash': {'devices': 0},
}


def fault(kind, at, until=None, **options):
    times = {'at': f'{at} s', 'until': until and f'{until} s'}
    return {kind: TARGETS[kind] | times | options}


def random_fault(kind, **options):
    return {kind: TARGETS[kind] | {'up': '1 s', 'down': '1 s'} | options}


@pytest.fixture
def simulate(tmp_path):
    """Two hosts compute for *work* seconds, and then send to each other for *send* seconds."""

    def run(faults, *, work=0, send=0, repeat=1, stop=None, **cluster):
        collective = {'bytes': f'{max(send * 1e8, 1)} B', 'work': f'{work} Tflop', 'repeat': repeat}
        scenario = {
            'cluster': {
                'topology': {'star': {'workers': 2}},
                'link': {'bandwidth': '100 MB/s', 'latency': '0 s'},
                'transport': 'ideal',
                'faults': list(faults),
                **cluster,
            },
            'training': {'collective': {'algorithm': 'all_to_all', **collective}},
            **({'stop': {'time': f'{stop} s'}} if stop else {}),
        }
        return bosphorus.run(scenario, out=tmp_path, progress=False).runs[0]

    return run


def seconds(run):
    return run.summary['simulated_seconds']


def outages(run, device=0):
    spans = run.table('spans').query(f"activity == 'down' and device == {device}")
    return spans[['start_ns', 'end_ns']].to_numpy() / 1e9


@pytest.mark.parametrize(
    ('kind', 'load'),
    [('slow_device', {'work': 1}), *(('slow_link', {'send': 1, 'sharing': s}) for s in SHARING)],
)
@pytest.mark.parametrize(
    ('schedule', 'expected'),
    [
        ([(0.01, 0.1, 2), (0.1, None, 10)], 9.55),
        ([(0, None, 10), (0.1, 0.2, 2)], 10.05),
        ([(0, 0.01, 100)], 1.0099),
    ],
    ids=['adjacent', 'nested', 'brief'],
)
def test_slowdowns_multiply(simulate, kind, load, schedule, expected):
    faults = [fault(kind, at, until, factor=factor) for at, until, factor in schedule]
    assert seconds(simulate(faults, **load)) == pytest.approx(expected)


def test_a_slowdown_does_not_wake_a_paused_device(simulate):
    faults = [fault('device_down', 0.5, 5.5), fault('slow_device', 1, 2)]
    assert seconds(simulate(faults, work=1)) == pytest.approx(6)


@pytest.mark.parametrize(('kind', 'expected'), [('device_down', 4), ('crash', 5)])
def test_a_slowdown_outlasts_an_outage(simulate, kind, expected):
    faults = [fault('slow_device', 0), fault(kind, 1, 2)]
    assert seconds(simulate(faults, work=1)) == pytest.approx(expected)


def test_losses_are_independent(simulate):
    faults = [fault('loss', 0, probability=0.2), fault('loss', 0), fault('loss', 0, 1e-6)]
    is_lost = simulate(faults, repeat=1000).table('messages')['delivered_ns'] < 0
    assert is_lost.mean() == pytest.approx(1 - 0.8 * 0.7, abs=0.035)  # 4 standard deviations


@pytest.mark.parametrize('kind', [kind for kind in TARGETS if kind != 'crash'])
@pytest.mark.parametrize('transport', ['ideal', 'tcp'])
def test_two_adjacent_halves_equal_the_whole(simulate, kind, transport):
    load = {'work': 0.13, 'send': 0.11, 'repeat': 6, 'transport': transport}
    whole = simulate([fault(kind, 0.2, 1.3)], **load)
    halves = simulate([fault(kind, 0.9, 1.3), fault(kind, 0.2, 0.9)], **load)  # 0.2 + 0.7 < 0.9
    for table in ('messages', 'spans'):
        assert halves.table(table).equals(whole.table(table))


@pytest.mark.parametrize('kind', ['link_down', 'partition', 'device_down'])
@pytest.mark.parametrize('windows', [[(0.2,)], [(9,), (0.2, 5), (5, 9)]])
def test_the_parts_of_a_permanent_outage_equal_the_whole(simulate, kind, windows):
    """The 15 timeouts are 0.2, 0.4, 0.8 and 1.6 s, and then 2 s each."""
    with pytest.raises(bosphorus.BosphorusError, match='dropped at 25 s after 16 transmissions'):
        simulate([fault(kind, *window) for window in windows], send=1)


def test_an_outage_before_a_gap_uses_no_attempts(simulate):
    faults = [fault('link_down', 0.5, 500), fault('link_down', 510)]
    assert 500.5 <= seconds(simulate(faults, send=1)) <= 502.5


def test_a_loss_fault_that_improves_its_link_warns(simulate):
    link = {'bandwidth': '100 MB/s', 'message_loss': 0.2}
    with pytest.warns(bosphorus.BosphorusWarning, match='set `probability: 0.28`'):
        simulate([fault('loss', 0, probability=0.1)], link=link)
    assert not simulate([fault('loss', 0, probability=0.28)], link=link).summary.get('warnings')


def test_adjacent_slowdowns_in_rounds_equal_the_whole(simulate):
    halves = [
        {'slow_link': TARGETS['slow_link'] | {'at': f'{at} rounds', 'until': f'{at + 1} rounds'}}
        for at in (2, 1)
    ]
    assert seconds(simulate(halves, send=1, repeat=4)) == pytest.approx(1 + 3 + 3 + 1)


@pytest.mark.parametrize('moment', [float, AfterRounds])
def test_a_custom_fault_ends_before_the_adjacent_one_begins(simulate, moment):
    calls = []

    def adjacent(cluster, seeds):
        for start in (2, 1):
            window = moment(start), moment(start + 1)
            act(cluster, [window], lambda: calls.append('begin'), lambda: calls.append('end'))

    simulate([adjacent], send=1, repeat=4)
    assert calls == ['begin', 'end', 'begin', 'end']


def test_the_order_of_random_faults_does_not_matter(simulate):
    faults = [
        random_fault('device_down'),
        random_fault('device_down', up='3 s'),
        random_fault('slow_device'),
    ]
    assert len({seconds(simulate(order, work=5)) for order in permutations(faults)}) == 1


@pytest.mark.parametrize('other', ['device_down', 'crash'])
def test_random_faults_of_one_device_are_independent(simulate, other):
    run = simulate([random_fault('device_down'), random_fault(other)], work=0.1, repeat=800)
    assert np.diff(outages(run)).sum() / seconds(run) == pytest.approx(0.75, abs=0.1)


def test_the_only_random_fault_of_a_device_keeps_its_times(simulate):
    alone = [random_fault('device_down', devices=1)]
    others = [random_fault('device_down'), fault('device_down', 99, devices=1)]
    first, second = (simulate(faults, work=99, stop=20) for faults in (alone, others + alone))
    assert len(outages(first, 1)) > 2
    assert outages(first, 1).tolist() == outages(second, 1).tolist()


@pytest.mark.parametrize('kind', ['link_down', 'slow_link'])
def test_both_directions_of_a_link_fail_together(simulate, kind):
    delivered = simulate([random_fault(kind)], send=10).table('messages').query('delivered_ns > 0')
    assert delivered['delivered_ns'].min() == delivered['delivered_ns'].max() > 10e9


@pytest.mark.parametrize('start', [2, 3])
def test_a_node_is_down_until_the_last_of_its_listed_failures_ends(simulate, tmp_path, start):
    faults = []
    for number, row in enumerate(('0,1,3', f'0,{start},7')):
        trace = tmp_path / f'{number}.csv'
        trace.write_text(f'device,from,to\n{row}\n')
        faults.append({'node_failures': {'trace': str(trace)}})
    assert seconds(simulate(faults, work=2)) == pytest.approx(7 + 2)


@pytest.mark.parametrize(('kind', 'load'), [('slow_device', 'work'), ('slow_link', 'send')])
def test_a_fault_slows_the_rate_of_a_simgrid_profile(simulate, tmp_path, kind, load):
    (tmp_path / 'speed.txt').write_text('0 1\n1 0.5\n')
    (tmp_path / 'rate.txt').write_text('0 1e8\n1 5e7\n')
    platform = tmp_path / 'platform.xml'
    platform.write_text("""<platform version="4.1"><zone id="z" routing="Full">
        <host id="a" speed="1Tf" speed_file="speed.txt"/><host id="b" speed="1Tf"/>
        <link id="l" bandwidth="100MBps" latency="0s" bandwidth_file="rate.txt"
              sharing_policy="SPLITDUPLEX"/>
        <route src="a" dst="b"><link_ctn id="l" direction="UP"/></route></zone></platform>""")
    slowdown = fault(kind, 0, 2, factor=2, **({'links': '*-*'} if load == 'send' else {}))
    run = simulate([slowdown], topology={'file': {'path': str(platform)}}, link={}, **{load: 1})
    assert seconds(run) == pytest.approx(2.5)  # 1/2 in the first second, and 1/4 in the next


@pytest.mark.parametrize(('kind', 'expected'), [('device_down', 5.91), ('slow_device', 2.83)])
def test_summing_follows_its_device(simulate, kind, expected):
    run = simulate([fault(kind, 0.1, 5)], send=0.01, device={'reduce': '1 MB/s'})
    assert seconds(run) == pytest.approx(expected)
