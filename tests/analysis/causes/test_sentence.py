"""The split of a round matches closed forms, and the sentence names the true cause."""

from __future__ import annotations

import re

import pytest

import bosphorus
from bosphorus.analysis.causes.attribution import CAUSES, gradient_steps
from bosphorus.analysis.causes.limits import limited_by
from bosphorus.analysis.causes.selection import main_causes, saving
from bosphorus.analysis.causes.split import split_rounds
from bosphorus.analysis.causes.work import is_due_to_work
from bosphorus.analysis.figures.style import ACTIVITY_COLOURS
from bosphorus.analysis.reading.load import load
from bosphorus.analysis.report.figures.causes import cause_figure
from bosphorus.analysis.report.render import pdf
from bosphorus.analysis.report.render.files import save
from bosphorus.analysis.report.render.page import brief, content
from bosphorus.analysis.report.study import Study
from bosphorus.analysis.report.summary.causes.cause import cause_sentence
from bosphorus.analysis.report.summary.headline import headline
from bosphorus.analysis.totals import totals
from bosphorus.plugin import RoundOptions, Server, algorithm, federated
from tests.analysis.report.sentences import disagreements

RING_AND_SERVER = {'ring': {'training': 'all_reduce'}, 'server': {}}
LEARNING = {'data': 'digits', 'model': 'linear', 'optimizer': {'sgd': {'lr': 0.3}}}
MODEL_BITS = 8 * 2600
STEP = 1e-3  # seconds


def slow_worker(factor):
    return {'stragglers': {'slow_nodes': {'nodes': [0], 'factor': factor}}}


def server(**options):
    return {'training': {'parameter_server': options}}


def sentence(study):
    text = cause_sentence(study).striptags()
    assert len(text.split()) <= 25
    if study.compared and 'TCP' not in text:  # a grid has no column of rounds
        assert not disagreements(
            re.sub(r'worker \d|\d+ % of', '', cause_sentence(study)), brief(study).table
        )
    return text


def cell(study, name, title):
    table = brief(study).table
    [row] = [row for row in table.rows if row.name == name]
    return row.cells[table.head.index(title)].text


def seconds(group, cause):
    split = split_rounds(group)
    return split.seconds * split.fractions[cause]


@pytest.fixture
def simulate(tmp_path):
    """Return a function that runs 8 workers and a server with changes, and returns the study."""

    def run(bandwidth='100 Gb/s', latency='1 us', cluster=None, *, what_if=False, **changes):
        scenario = {
            'stop': {'rounds': 4},
            'compare': {'by': 'time_per_round'},
            'cluster': {
                'topology': {'star': {'workers': 8, 'servers': 1}},
                'link': {'bandwidth': bandwidth, 'latency': latency},
                'device': {'step_time': f'{STEP} s'},
                'transport': 'ideal',
                **(cluster or {}),
            },
            'learning': LEARNING,
            'training': 'parameter_server',
        }
        results = bosphorus.run(scenario | changes, out=tmp_path, progress=False, what_if=what_if)
        return Study.of(load(list(results.folders)))

    return run


def test_each_cause_has_a_color_of_its_own():
    assert len({ACTIVITY_COLOURS[cause.color] for cause in CAUSES.values()}) == len(CAUSES)


def test_the_servers_link_is_named(simulate):
    study = simulate('10 Mb/s', variants=RING_AND_SERVER)
    assert seconds(study.groups[1], 'bandwidth') == pytest.approx(16 * MODEL_BITS / 10e6)
    assert sentence(study).endswith(
        "with ring, largely because of the bandwidth of the server's link."
    )


def test_a_timing_only_run_has_a_cause(simulate):
    learning = {'simulate_as': {'parameters': 10**6, 'flops': '1 Mflop'}}
    study = simulate('1 Gb/s', learning=learning, stop={'rounds': 10})
    transfers = 16 * 32e6 / 1e9
    durations = study.runs[0].table('metrics').query('metric == "round_seconds"')['value']
    assert [*durations] == pytest.approx([STEP + transfers] * 10, rel=1e-3)
    assert seconds(study.groups[0], 'bandwidth') == pytest.approx(transfers, rel=1e-3)
    assert sentence(study).endswith("because of the bandwidth of the server's link.")


@pytest.mark.parametrize('bandwidth', ['10 Gb/s', '20 Gb/s', '100 Gb/s'])
def test_overlapped_computing_counts_only_if_faster_devices_save_it(simulate, bandwidth):
    study = simulate(
        bandwidth,
        cluster={
            'topology': {'gpu_nodes': {'workers': 8, 'gpus_per_node': 4, 'nic': 1}},
            'device': {'preset': 'v100', 'step_time': '150 ms'},
        },
        learning={'simulate_as': 'bert_base', 'batch_size': 8},
        training='ddp',
        vary={'cluster.scale.speed': [1, 1.01]},
    )
    before, after = (split_rounds(group).seconds for group in study.groups)
    assert seconds(study.groups[0], 'compute') == pytest.approx(101 * (before - after), rel=0.02)


def test_the_latency_of_a_ring_is_named(simulate):
    study = simulate(latency='1 ms', variants=RING_AND_SERVER)
    assert [seconds(group, 'latency') for group in study.groups] == pytest.approx([0.028, 0.004])
    assert (
        sentence(study)
        == 'A round takes 29 ms with ring, versus 5 ms with server, largely because of latency.'
    )


@pytest.mark.parametrize(
    ('name', 'training', 'remark'),
    [
        ('gossip', {'gossip': {'protocol': 'pairwise'}}, ' (asynchronous)'),
        ('async', {'gossip': {'protocol': 'pairwise'}}, ''),
        ('impatient', {'parameter_server': {'sync': {'bsp': {'timeout': '4 ms'}}}}, ''),
    ],
)
def test_an_asynchronous_leader_is_called_so(simulate, name, training, remark):
    study = simulate(cluster=slow_worker(10), variants={'all': {}, name: {'training': training}})
    assert f'with {name}{remark}, ' in sentence(study)
    assert 'largely because of' in sentence(study)


@pytest.mark.parametrize(
    ('protocol', 'latency', 'cluster', 'limit'),
    [
        ('pairwise', '0.5 ms', {}, 'computing and latency'),
        ('pairwise', '0.5 ms', slow_worker(10), 'computing and latency'),
        (
            'push',
            '0.1 ms',
            {'topology': {'star': {'workers': 4}}},
            'computing',
        ),
    ],
    ids=['waits for an exchange', 'one worker never waits', 'waits for a timer'],
)
def test_the_gain_of_asynchronous_gossip_from_faster_devices_matches_a_rerun(
    simulate, protocol, latency, cluster, limit
):
    def run(step):
        options = {'period': f'{step + 1e-4} s'} if protocol == 'push' else {}  # plus the latency
        return simulate(
            latency=latency,
            cluster={'device': {'step_time': f'{step} s'}, 'transport': 'ideal', **cluster},
            stop={'rounds': 45},
            training={'gossip': {'protocol': {protocol: options}}},
        ).groups[0]

    group = run(STEP)
    split, faster = split_rounds(group), split_rounds(run(STEP / 100))
    assert split.seconds < 2 * STEP  # the workers compute for most of the time
    assert saving('compute', split) == pytest.approx(1 - faster.seconds / split.seconds, abs=0.15)
    assert limited_by(group, 'time_per_round') == limit


def test_a_slow_worker_is_named(simulate):
    variants = {'all': {}, 'seven': server(sync={'backup': {'wait_for': 7}})}
    study = simulate(cluster=slow_worker(10), variants=variants)
    assert seconds(study.groups[0], 'straggler') == pytest.approx(9 * STEP)
    assert sentence(study).endswith('with seven, largely because of slow worker 0.')


@pytest.mark.parametrize('late', ['drop', 'apply'])
@pytest.mark.parametrize(('factor', 'rounds'), [(3, 12), (8, 12), (2, 1), (5, 2)])
def test_a_late_worker_of_a_partial_all_reduce_is_no_cause(simulate, factor, rounds, late):
    """In the short runs, its first gradient ends during the last all-reduce."""
    cluster = {'topology': {'star': {'workers': 6}}, 'device': {'step_time': '5 ms'}}
    training = {'all_reduce': {'wait_for': 5, 'late': late}}
    study = simulate(
        '4 Mb/s', cluster=cluster | slow_worker(factor), training=training, stop={'rounds': rounds}
    )
    assert seconds(study.groups[0], 'straggler') == 0
    assert seconds(study.groups[0], 'compute') == pytest.approx(5e-3, rel=1e-3)  # from a sample


def test_a_dropped_update_that_shares_the_link_does_not_blame_its_slow_sender(simulate):
    """Its update of round 4 reaches the server's link 4 us before those of round 5."""
    cluster = {
        'topology': {'star': {'workers': 4, 'servers': 1}},
        'device': {'speed': '20 Mflop/s'},
    }
    backup = server(sync={'backup': {'wait_for': 3}})
    study = simulate('4 Mb/s', '50 us', cluster | slow_worker(5), stop={'time': '236 ms'}, **backup)
    assert seconds(study.groups[0], 'straggler') == 0


@pytest.mark.parametrize(
    ('factor', 'ending'),
    [
        (1.8, 'because of computing and slow worker 0.'),
        (1.2, 'because of computing.'),
    ],
)
def test_a_costly_slow_worker_is_named_beside_computing(simulate, factor, ending):
    assert sentence(simulate(cluster=slow_worker(factor))).endswith(ending)


@pytest.mark.parametrize(('gbps', 'is_limit'), [(10, False), (25, True), (100, True)])
def test_the_tcp_stack_is_named_if_a_faster_card_would_not_help(simulate, gbps, is_limit):
    study = simulate(
        f'{gbps} Gb/s',
        cluster={
            'topology': {'gpu_nodes': {'workers': 4, 'gpus_per_node': 2, 'nic': 1}},
            'transport': 'tcp',
            'device': {'preset': 'v100', 'step_time': '20 ms'},
        },
        learning={'simulate_as': 'resnet50', 'batch_size': 8},
        training='ddp',
        what_if=True,
    )
    assert ('a doubled TCP limit' in ' '.join(brief(study).text().split())) == is_limit
    limit = 'the network (TCP is modeled as at most 18 Gb/s per machine).'
    assert 'bandwidth' in sentence(study)
    assert sentence(study).endswith(limit) == is_limit


@pytest.mark.parametrize(('factor', 'cause'), [(1.8, ' and slow worker 0'), (1.2, '')])
def test_a_tie_names_a_costly_slow_worker(simulate, factor, cause):
    variants = {'float32': {}, 'float16': server(compression=['float16'])}
    study = simulate(cluster=slow_worker(factor), variants=variants)
    assert not sentence(study)  # equal values have no cause
    assert cell(study, 'float16', 'limited by') == f'computing{cause}'


@pytest.mark.parametrize(('training', 'is_overlapped'), [('ddp', True), ('all_reduce', False)])
def test_a_bottleneck_has_no_percentage_because_it_may_hide_computing(
    simulate, training, is_overlapped
):
    study = simulate(
        '5 Gb/s',
        cluster={'topology': {'star': {'workers': 4}}, 'device': {'step_time': '100 ms'}},
        learning={'simulate_as': 'resnet50', 'batch_size': 8},
        training=training,
    )
    assert 'bandwidth' in sentence(study)
    assert '%' not in sentence(study)
    split = split_rounds(study.groups[0])
    assert (split.fractions['bandwidth'] - saving('bandwidth', split) > 0.1) == is_overlapped


@pytest.mark.parametrize(('lr', 'is_tie'), [(0.32, True), (0.36, False)])
def test_only_a_significant_gap_is_explained_by_the_number_of_rounds(simulate, lr, is_tie):
    study = simulate(
        stop={'rounds': 40, 'accuracy': 0.5},
        compare={'by': 'time_to_target'},
        variants={'small': {}, 'large': {'learning': {'optimizer': {'sgd': {'lr': lr}}}}},
        vary={'seed': [1, 2, 3, 4, 5]},
    )
    assert totals(study.runs).groupby('variant')['rounds_to_target'].mean().nunique() == 2
    assert ('not significant' in headline(study)[0]) == is_tie
    assert sentence(study).startswith('A round takes about' if is_tie else 'Reaching the target')


def test_a_distant_last_is_explained_in_the_table(simulate):
    variants = {f'{n} workers': server(sync={'backup': {'wait_for': n}}) for n in (6, 7)}
    study = simulate(cluster=slow_worker(10), variants=variants | {'all': {}})
    assert 'with all' not in sentence(study)
    assert cell(study, 'all', 'limited by') == 'slow worker 0'


def test_a_close_second_is_explained_by_the_common_bottleneck(simulate):
    variants = {'equal': {}} | {f'{f}x': {'cluster': slow_worker(f)} for f in (1.01, 1.5)}
    assert sentence(simulate(variants=variants)).startswith(
        'A round takes about as long with 1.01x'
    )


@pytest.mark.parametrize(('factor', 'explained'), [(1.3, 'fast'), (10, 'delayed')])
def test_against_a_baseline_the_larger_effect_is_explained(simulate, factor, explained):
    variants = {
        'plain': {},
        'fast': {'cluster': {'device': {'step_time': '0.6 ms'}}},
        'delayed': {'cluster': slow_worker(factor)},
    }
    study = simulate(variants=variants, compare={'by': 'time_per_round', 'baseline': 'plain'})
    assert f'with {explained},' in sentence(study)


def test_the_times_are_means_per_run_as_in_the_table(simulate):
    study = simulate(
        cluster={'stragglers': {'lognormal': {'sigma': 1}}},
        stop={'rounds': 40, 'accuracy': 0.5},
        compare={'by': 'time_to_target'},
        vary={'seed': [1, 2, 3]},
    )
    table = totals(study.runs)
    split = split_rounds(study.groups[0], 'time_to_target')
    assert table['rounds'].nunique() > 1
    assert split.seconds == pytest.approx((table['time_to_target'] / table['rounds']).mean())
    assert split.total_seconds == pytest.approx(table['time_to_target'].mean())


def test_a_slow_worker_that_differs_by_seed_has_no_number(simulate):
    cluster = {'stragglers': {'slow_nodes': {'count': 1, 'factor': 10}}}
    study = simulate(cluster=cluster, vary={'seed': [1, 2, 3]})
    assert sentence(study) == 'A round takes 10 ms, largely because of slow workers.'


def test_a_slow_rank_of_a_collective_is_named(simulate):
    study = simulate(
        cluster={'device': {'speed': '1 Gflop/s'}, **slow_worker(10)},
        learning=None,
        stop={'time': '1 s'},
        training={'collective': {'algorithm': 'ring', 'bytes': '1 kB', 'work': '1 Mflop'}},
        compare={'by': 'time_per_call'},
    )
    assert sentence(study).endswith('because of slow worker 0.')


def test_a_saturated_link_hides_a_slow_worker(simulate):
    study = simulate('20 Mb/s', variants={'equal': {}, 'uneven': {'cluster': slow_worker(5)}})
    uneven = study.groups[1]
    duration = STEP + 16 * MODEL_BITS / 20e6
    assert split_rounds(uneven).fractions['compute'] == pytest.approx(STEP / duration, rel=1e-3)
    assert seconds(uneven, 'straggler') == 0
    assert cell(study, 'uneven', 'limited by') == "the server's link"


def test_causes_that_mask_each_other_are_both_named(simulate):
    """The slow worker has half of the path, but without it the others' uploads take as long."""
    study = simulate('20 Mb/s', cluster=slow_worker(13))
    split = split_rounds(study.groups[0])
    assert split.fractions['straggler'] > 0.5
    assert split.seconds_without(['straggler']) == pytest.approx(
        STEP + 16 * MODEL_BITS / 20e6, rel=1e-3
    )
    assert split.seconds_without(['bandwidth']) == pytest.approx(13 * STEP, rel=1e-3)
    assert sentence(study).endswith("slow worker 0 and the bandwidth of the server's link.")


def test_a_retiming_of_gossip_without_its_slow_worker_matches_a_rerun(simulate):
    variants = {'equal': {}, 'uneven': {'cluster': slow_worker(5)}}
    study = simulate(training={'gossip': {'protocol': 'epidemic'}}, variants=variants)
    equal, uneven = map(split_rounds, study.groups)
    assert uneven.seconds_without(['straggler']) == pytest.approx(equal.seconds, rel=0.01)


@pytest.mark.filterwarnings('ignore:.*dirichlet')
@pytest.mark.parametrize('clients', [8, 120])
def test_a_client_with_more_data_is_not_called_slow(simulate, clients):
    skewed = {'learning': {'partition': {'dirichlet': {'alpha': 0.1}}}}
    study = simulate(
        cluster={'topology': {'star': {'clients': clients, 'servers': 1}}},
        training={'fedavg': {'clients_per_round': 8}},
        variants={'iid': {}, 'skewed': skewed},
        stop={'rounds': 15},
    )
    assert seconds(study.groups[1], 'straggler') == 0
    assert sentence(study).endswith(
        'in these runs largely because of clients with more data than others.'
    )


@pytest.mark.parametrize('crashed', ['3', '1..3'])
def test_a_step_that_a_crash_cut_short_does_not_make_the_others_slow(simulate, crashed):
    cluster = {
        'topology': {'star': {'workers': 4, 'servers': 1}},
        'faults': [{'crash': {'devices': crashed, 'at': '0.1 ms'}}],
    }
    study = simulate(cluster=cluster, **server(sync={'bsp': {'timeout': '2 ms'}}))
    assert seconds(study.groups[0], 'straggler') == 0


def test_a_slow_step_that_a_crash_cut_short_is_still_slow(simulate):
    crash = {'faults': [{'crash': {'devices': 0, 'at': '5 ms'}}]}
    study = simulate(cluster=slow_worker(10) | crash, **server(sync={'bsp': {'timeout': '20 ms'}}))
    [run] = study.runs
    assert gradient_steps(run).slowdowns == {(0, 1): pytest.approx(5, rel=0.01)}
    assert gradient_steps(run).workers[0] == pytest.approx(5, rel=0.01)


@pytest.mark.parametrize('training', ['parameter_server', 'gossip'])
@pytest.mark.parametrize('crashed', ['0', '1..3'])
def test_a_step_that_is_repeated_after_a_crash_counts_once(simulate, crashed, training):
    cluster = {
        'topology': {'star': {'workers': 4, 'servers': 1}},
        'faults': [{'crash': {'devices': crashed, 'at': '0.1 ms', 'until': '0.2 ms'}}],
    }
    [run] = simulate(cluster=cluster | slow_worker(10), training=training, stop={'rounds': 1}).runs
    steps = gradient_steps(run)
    assert steps.slowdowns == {(0, 1): pytest.approx(10, rel=0.01)}
    assert not steps.are_repeated


@pytest.mark.parametrize('at', ['0 s', '0.5 ms', '2 rounds'])
def test_a_crash_that_narrows_a_gap_is_not_called_its_cause(simulate, at):
    """After the crash, the backup workers' quorum needs the slow worker."""
    study = simulate(
        cluster={
            'topology': {'star': {'workers': 4, 'servers': 1}},
            'stragglers': {'slow_nodes': {'nodes': [0], 'factor': 10}},
            'faults': [{'crash': {'devices': 3, 'at': at}}],
        },
        training={'parameter_server': {'sync': {'bsp': {'timeout': '40 ms'}}}},
        variants={
            'BSP': {},
            'backup': {'training': {'parameter_server': {'sync': {'backup': {'wait_for': 3}}}}},
        },
        stop={'rounds': 10},
    )
    assert 'with BSP' in sentence(study)
    assert not sentence(study).endswith('because of outages.')


@pytest.mark.parametrize('at', ['0 s', '2 rounds'])
@pytest.mark.parametrize('timeouts', [('3 ms', '7 ms'), ('10 ms', '100 ms')], ids=str)
def test_a_crash_that_opens_a_gap_is_called_its_cause(simulate, at, timeouts):
    """Without the crash, the timeout has no effect."""
    study = simulate(
        cluster={'faults': [{'crash': {'devices': 3, 'at': at}}]},
        variants={
            timeout: {'training': {'parameter_server': {'sync': {'bsp': {'timeout': timeout}}}}}
            for timeout in timeouts
        },
    )
    assert sentence(study).endswith('because of outages.')


@pytest.mark.parametrize(
    ('timeout', 'leader'),
    [('3 ms', {'backup': {'wait_for': 7}}), ('13 ms', {'bsp': {'timeout': '10 ms'}})],
    ids=['unknown pace', 'small gap'],
)
def test_a_cause_that_the_estimate_misses_is_not_ruled_out(simulate, timeout, leader):
    """The workers are equal, so the crash causes the whole gap."""
    policies = {'BSP': {'bsp': {'timeout': timeout}}, 'leader': leader}
    study = simulate(
        cluster={'faults': [{'crash': {'devices': 3, 'at': '0 s'}}]},
        variants={
            name: {'training': {'parameter_server': {'sync': sync}}}
            for name, sync in policies.items()
        },
    )
    assert 'with BSP' in sentence(study)
    assert 'no single cause' not in sentence(study)


@pytest.mark.parametrize(('shards', 'at'), [(4, '1 rounds'), (1, '3 rounds')])
def test_a_crash_among_equal_workers_is_named_with_shards_and_at_the_end(simulate, shards, at):
    crashed = {'cluster': {'faults': [{'crash': {'devices': 3, 'at': at}}]}}
    study = simulate(
        cluster={'topology': {'star': {'workers': 8, 'servers': shards}}},
        variants={'healthy': {}, 'crashed': crashed},
        **server(shards=shards, sync={'bsp': {'timeout': '100 ms'}}),
    )
    assert sentence(study).endswith('because of outages.')


def test_latency_that_all_workers_pay_is_not_blamed_with_an_early_crash(simulate):
    study = simulate(
        latency='1 ms',
        cluster={'faults': [{'crash': {'devices': 3, 'at': '0 s'}}]},
        variants={time: server(sync={'bsp': {'timeout': time}}) for time in ('10 ms', '30 ms')},
    )
    assert sentence(study).endswith('because of outages.')


@pytest.mark.parametrize('devices', [[3], [3, 4]], ids=str)
def test_a_slow_worker_that_meets_both_deadlines_is_not_blamed(simulate, devices):
    study = simulate(
        cluster=slow_worker(10) | {'faults': [{'crash': {'devices': devices, 'at': '0 s'}}]},
        variants={time: server(sync={'bsp': {'timeout': time}}) for time in ('20 ms', '100 ms')},
        stop={'rounds': 12},
    )
    assert 'slow' not in sentence(study)
    if len(devices) == 1:
        assert sentence(study).endswith('because of outages.')


def test_a_late_phase_of_secure_aggregation_is_not_called_an_outage(simulate):
    """The crashed client is never asked, and the others answer only the first request in time."""
    study = simulate(
        latency='100 us',
        cluster={'faults': [{'crash': {'devices': 3, 'at': '0 s'}}]},
        training={'fedavg': {'deadline': '8 ms', 'local_steps': 1, 'secure_aggregation': {}}},
    )
    assert seconds(study.groups[0], 'wait') > 0
    assert seconds(study.groups[0], 'outage') == 0


def test_a_worker_that_never_finishes_a_step_also_misses_the_deadline(simulate):
    faults = {'faults': [{'crash': {'devices': 3, 'at': '0 s'}}]}
    study = simulate(cluster=slow_worker(100) | faults, **server(sync={'bsp': {'timeout': '4 ms'}}))
    assert seconds(study.groups[0], 'wait') == pytest.approx(0.004 - STEP, rel=0.01)


LATE_WORKERS = {
    'device': {'slow_device': {'devices': 0, 'factor': 10, 'at': '0 s'}},
    'link': {'slow_link': {'links': '0-9', 'factor': 20_000, 'at': '0 s'}},
}


@pytest.mark.parametrize('late', LATE_WORKERS)
@pytest.mark.parametrize(
    'training',
    [
        {'parameter_server': {'sync': {'bsp': {'timeout': '4 ms'}}}},
        {'fedavg': {'deadline': '4 ms', 'local_steps': 1}},
    ],
    ids=['bsp', 'fedavg'],
)
def test_a_deadline_that_a_live_worker_misses_is_not_called_an_outage(simulate, training, late):
    slow, crash = LATE_WORKERS[late], {'crash': {'devices': 3, 'at': '0 s'}}
    faults = {'healthy': [slow], 'crashed': [slow, crash]}
    variants = {name: {'cluster': {'faults': faults[name]}} for name in faults}
    healthy, crashed = simulate(training=training, variants=variants, stop={'rounds': 8}).groups
    assert split_rounds(crashed).seconds == pytest.approx(split_rounds(healthy).seconds, rel=0.01)
    assert seconds(crashed, 'outage') == 0


@pytest.mark.parametrize('slow_links', [[], [LATE_WORKERS['link']]], ids=['equal', 'slow link'])
def test_a_gossip_timeout_is_an_outage_only_if_the_crash_costs_time(simulate, slow_links):
    crash = {'crash': {'devices': 3, 'at': '0 s'}}
    faults = {'healthy': slow_links, 'crashed': [*slow_links, crash]}
    healthy, crashed = simulate(
        training={'gossip': {'overlay': 'ring', 'timeout': '3 ms'}},
        variants={name: {'cluster': {'faults': faults[name]}} for name in faults},
    ).groups
    cost = split_rounds(crashed).seconds - split_rounds(healthy).seconds
    one_timeout = 0.003 / 4  # per round
    assert cost == pytest.approx(0 if slow_links else one_timeout, abs=1e-5)
    causes = [cause for cause in ('outage', 'wait') if seconds(crashed, cause)]
    assert causes == ['wait' if slow_links else 'outage']


@pytest.mark.parametrize('protocol', ['dpsgd', 'push_sum'])
def test_a_late_neighbor_on_lossy_links_is_not_called_an_outage(simulate, protocol):
    slow = {'slow_link': {'links': '0-9', 'factor': 200_000, 'at': '0 s'}}
    lossy = {'loss': {'links': '0..7-9', 'probability': 0.3, 'at': '0 s'}}
    crash = {'crash': {'devices': 3, 'at': '0 s'}}
    faults = {'healthy': [slow, lossy], 'crashed': [slow, lossy, crash]}
    healthy, crashed = simulate(
        training={'gossip': {'overlay': 'ring', 'protocol': protocol, 'timeout': '8 ms'}},
        variants={name: {'cluster': {'faults': faults[name]}} for name in faults},
    ).groups
    assert split_rounds(crashed).seconds == pytest.approx(split_rounds(healthy).seconds, rel=0.01)
    assert seconds(crashed, 'outage') == 0


@pytest.mark.parametrize(
    ('kind', 'place'), [('link_down', {'links': '0-9'}), ('device_down', {'devices': 0})]
)
def test_retries_are_divided_between_random_losses_and_outages(simulate, kind, place):
    """Worker 0 is cut off for two retransmission timeouts, and then loses messages for three."""
    faults = [
        {kind: {**place, 'at': '0 s', 'until': '15 ms'}},
        {'loss': {'links': '0-9', 'probability': 0.999999, 'at': '15 ms', 'until': '45 ms'}},
    ]
    cluster = {'faults': faults, 'retransmit': {'timeout': '10 ms', 'max_timeout': '10 ms'}}
    [group] = simulate(cluster=cluster, stop={'rounds': 1}).groups
    assert seconds(group, 'outage') == pytest.approx(0.02, rel=0.01)
    assert seconds(group, 'loss') == pytest.approx(0.03, rel=0.01)


ALL_REDUCES = {
    'training': {
        'training': 'all_reduce',
        'learning': LEARNING,
        'stop': {'rounds': 1},
        'compare': {'by': 'time_per_round'},
    },
    'collective': {'training': {'collective': {'algorithm': 'ring', 'bytes': '2600 B'}}},
}


def all_reduce_under(folder, messaging, workload, **faults):
    """Compare all-reduces whose chunks spend most of their time in flight, by their faults."""
    scenario = {
        'cluster': {
            'topology': {'star': {'workers': 8, 'servers': 1}},
            'link': {'bandwidth': '100 Mb/s', 'latency': '1 ms'},
            'messaging': messaging,
            'retransmit': {'timeout': '200 ms', 'max_timeout': '200 ms'},
        },
        'variants': {name: {'cluster': {'faults': faults[name]}} for name in faults},
        **ALL_REDUCES[workload],
    }
    return Study.of(load(list(bosphorus.run(scenario, out=folder, progress=False).folders)))


@pytest.mark.parametrize('messaging', ['lockstep', 'eager', 'rendezvous'])
@pytest.mark.parametrize('workload', ALL_REDUCES)
def test_an_outage_of_a_chunk_in_flight_is_not_called_a_loss(tmp_path, messaging, workload):
    outage = {'link_down': {'links': '0-9', 'at': '4.5 ms', 'until': '50 ms'}}
    study = all_reduce_under(tmp_path, messaging, workload, healthy=[], outage=[outage])
    healthy, faulty = map(split_rounds, study.groups)
    cost = faulty.seconds - healthy.seconds
    assert seconds(study.groups[1], 'outage') == pytest.approx(cost, rel=0.05)
    assert sentence(study).endswith('largely because of outages.')


@pytest.mark.slow
@pytest.mark.parametrize('messaging', ['lockstep', 'eager', 'rendezvous'])
@pytest.mark.parametrize('harmful', ['loss', 'outage'])
@pytest.mark.parametrize('workload', ALL_REDUCES)
def test_the_harmless_one_of_two_faults_is_not_blamed(tmp_path, messaging, harmful, workload):
    """The harmless outage hits the unused server, and the harmless loss costs one timeout."""
    if harmful == 'loss':
        faults = [{'loss': {'links': '0..7-9', 'probability': 0.2, 'at': '0 s'}}]
        faults += [{'link_down': {'links': '8-9', 'at': '0 s'}}]
    else:
        faults = [{'loss': {'links': '0>9', 'probability': 0.999, 'at': '0 s', 'until': '8 ms'}}]
        faults += [{'link_down': {'links': '0..7-9', 'up': '5 ms', 'down': '0.1 ms'}}]
    study = all_reduce_under(tmp_path, messaging, workload, healthy=[], faulty=faults)
    group = study.groups[1]
    assert split_rounds(group).seconds > 1
    assert seconds(group, 'outage' if harmful == 'loss' else 'loss') <= 0.2
    assert ('outages' if harmful == 'loss' else 'lost messages') not in sentence(study)


@pytest.mark.parametrize(
    'lossy',
    [
        {'link': {'bandwidth': '100 Mb/s', 'latency': '1 ms', 'message_loss': 0.2}},
        {'overrides': {'links': {'0..7-9': {'message_loss': 0.2}}}},
    ],
    ids=['link', 'override'],
)
def test_lossy_links_under_eager_messaging_are_not_called_an_outage(simulate, lossy):
    unused = {'link_down': {'links': '8-9', 'at': '0 s'}}
    cluster = {'messaging': 'eager', 'faults': [unused], **lossy}
    [group] = simulate(cluster=cluster, training='all_reduce', stop={'rounds': 2}).groups
    assert split_rounds(group).seconds > 1
    assert seconds(group, 'outage') == pytest.approx(0, abs=1e-6)


def test_a_peer_that_a_crash_delayed_is_not_a_late_neighbor(simulate):
    crash = {'crash': {'devices': 3, 'at': '0 s'}}
    healthy, crashed = simulate(
        '1 Gb/s',
        '50 us',
        training={'gossip': {'protocol': 'epidemic', 'timeout': '30 ms'}},
        stop={'rounds': 12},
        variants={'healthy': {}, 'crashed': {'cluster': {'faults': [crash]}}},
    ).groups
    cost = split_rounds(crashed).seconds - split_rounds(healthy).seconds
    assert seconds(crashed, 'outage') == pytest.approx(cost, rel=0.05)


@pytest.mark.parametrize('late', LATE_WORKERS)
def test_outages_that_stall_a_quorum_are_not_blamed_for_its_lead(simulate, late):
    """Without the outages, the quorum would skip the late worker and lead by as much."""
    variants = {
        'BSP': server(sync={'bsp': {'timeout': '48 ms'}}),
        'backup': server(sync={'backup': {'wait_for': 7}}),
    }
    outages = [
        {'crash': {'devices': 3, 'at': '0 s'}},
        {'device_down': {'devices': 4, 'at': '0.5 ms', 'until': '12 ms'}},
    ]
    gaps = []
    for faults in ([], outages):
        study = simulate(cluster={'faults': [LATE_WORKERS[late], *faults]}, variants=variants)
        slower, faster = map(split_rounds, study.groups)
        gaps.append(slower.seconds - faster.seconds)
    assert gaps[0] == pytest.approx(gaps[1], rel=0.2)
    assert not sentence(study).endswith('because of outages.')


def test_an_outage_is_not_called_a_slow_worker(simulate):
    fault = {'device_down': {'devices': [1], 'at': '1.5 ms', 'until': '41.5 ms'}}
    study = simulate(cluster={'faults': [fault]})
    assert seconds(study.groups[0], 'outage') == pytest.approx(0.04 / 4)
    assert seconds(study.groups[0], 'straggler') == 0
    assert sentence(study).endswith('because of outages.')


@pytest.mark.filterwarnings('ignore')
def test_a_final_stall_is_not_blamed_on_the_earlier_rounds(simulate):
    fault = {'device_down': {'devices': [1], 'at': '3.5 ms', 'until': '1 s'}}
    assert sentence(simulate(stop={'time': '50 ms'}, cluster={'faults': [fault]})) == ''


def test_the_round_trips_that_tcp_adds_count_as_its_window(simulate):
    def run(transport):
        large = {'simulate_as': {'parameters': 10**6, 'flops': '1 Mflop'}}
        return simulate(
            latency='20 ms', cluster={'transport': transport}, learning=LEARNING | large
        )

    study, unlimited = run('tcp'), run('ideal')
    assert seconds(study.groups[0], 'latency') == pytest.approx(0.08, rel=0.01)  # four hops
    assert saving('window', split_rounds(study.groups[0])) == pytest.approx(
        1 - split_rounds(unlimited.groups[0]).seconds / split_rounds(study.groups[0]).seconds,
        abs=0.05,
    )
    assert sentence(study).endswith("because of TCP's window.")
    assert sentence(unlimited).endswith('because of latency.')


def test_jitter_under_tcp_is_not_called_its_window(simulate):
    link = {'bandwidth': '1 Gb/s', 'latency': '50 us', 'jitter': {'exponential': {'mean': '5 ms'}}}
    study = simulate(cluster={'transport': 'tcp', 'link': link})
    assert sentence(study).endswith('because of latency.')


@pytest.mark.parametrize('bandwidth', ['100 kb/s', '700 kb/s'], ids=['backlog', 'nearly full'])
def test_peers_that_never_wait_are_limited_by_computing(simulate, bandwidth):
    @algorithm(asynchronous=True)
    def wait_free(node):
        for _ in node.rounds():
            trained = yield node.train(node.model)
            node.send(
                node.rng('peers').choice(node.others, 3, replace=False).tolist(), model=trained
            )
            newest = {message.source: message for message in node.arrived('model')}
            node.model = (yield node.aggregate(newest.values(), own=trained)) if newest else trained

    cluster = {'topology': {'star': {'workers': 8}}, 'device': {'step_time': '100 ms'}}
    study = simulate(bandwidth, cluster=cluster, training=wait_free, stop={'rounds': 30})
    assert sentence(study) == 'A round takes 100 ms, largely because of computing.'


@pytest.mark.parametrize(('lr', 'is_explained'), [(0.3, True), (0.0003, False)])
def test_longer_rounds_explain_a_miss_only_if_they_learn_about_as_much(simulate, lr, is_explained):
    slow = {'cluster': slow_worker(4), 'learning': {'optimizer': {'sgd': {'lr': lr}}}}
    study = simulate(
        stop={'time': '40 ms'},
        evaluate={'every': '1 round', 'target': 0.85},
        compare={'by': 'time_to_target'},
        variants={'fast': {}, 'slow': slow},
    )
    assert [bool(run.summary['time_to_target']) for run in study.runs] == [True, False]
    assert ('because of slow worker 0' in cause_sentence(study).striptags()) == is_explained


def test_the_rounds_to_the_target_agree_with_the_totals(simulate):
    study = simulate(
        '1 Gb/s',
        stop={'rounds': 60},
        compare={'by': 'time_to_target'},
        evaluate={'every': '1 round', 'target': 0.75},
        variants={'dense': {}, 'sparse': server(compression=[{'top_k': {'fraction': 0.08}}])},
        vary={'seed': [1, 2]},
    )
    dense, sparse = totals(study.runs).groupby('variant')['rounds_to_target'].mean()
    assert sentence(study).startswith(
        f'Reaching the target takes {sparse:.0f} rounds with sparse, versus {dense:.0f} with dense.'
    )


@pytest.mark.parametrize('by', ['time_to_target', 'final_accuracy'])
def test_a_time_limit_is_explained_by_the_time_per_round(simulate, by):
    study = simulate(
        stop={'time': '25.5 ms'},
        compare={'by': by},
        evaluate={'target': 0.7},
        variants={'equal': {}, 'uneven': {'cluster': slow_worker(10)}},
    )
    text = sentence(study)
    if by == 'final_accuracy':  # without a control, the pace is only a note
        assert not text
        text = content(study).notes[0].striptags()
    assert text.endswith('with equal, largely because of slow worker 0.')
    assert '2' in cell(study, 'uneven', 'rounds').split()


def test_a_target_missed_at_a_limit_on_rounds_is_not_blamed_on_a_slow_worker(simulate):
    small_steps = {'learning': {'optimizer': {'sgd': {'lr': 0.001}}}}
    study = simulate(
        cluster=slow_worker(10),
        stop={'rounds': 20, 'accuracy': 0.6},
        compare={'by': 'time_to_target'},
        variants={'large': {}, 'small': small_steps},
        vary={'seed': [1, 2]},
    )
    assert '20' in cell(study, 'small', 'rounds').split()
    assert 'slow worker' not in sentence(study)
    assert 'versus' not in headline(study)[0]


def test_a_sweep_whose_lead_changes_explains_its_one_comparison(simulate):
    vary = {'cluster.link.bandwidth': ['10 Mb/s', '10 Gb/s']}
    study = simulate(latency='50 us', variants=RING_AND_SERVER, vary=vary)
    durations = re.findall(r'[\d.]+ m?s', headline(study)[0])
    assert 'was at a bandwidth of 10 Mb/s:' in headline(study)[0]
    assert re.findall(r'[\d.]+ m?s', sentence(study)) == durations[::-1]
    assert re.match("At 10 Mb/s, .* the server's link", sentence(study))


def test_a_throughput_is_explained_by_the_time_and_the_samples_of_a_round(simulate):
    vary = {'cluster.topology.star.workers': [2, 4]}
    study = simulate(
        latency='10 us', training='all_reduce', compare={'by': 'throughput'}, vary=vary
    )
    assert sentence(study) == (
        'At 4 workers, a round processes 2 times the samples, in 1.12 ms versus 1.04 ms.'
    )


@pytest.mark.parametrize(
    'record', [{'messages': False}, {'messages': {'every': 2}}, {'spans': False}, {'links': False}]
)
def test_there_is_no_sentence_without_the_traces(simulate, record):
    assert sentence(simulate(record=record)) == ''


@pytest.mark.parametrize(
    ('training', 'key', 'latency'),
    [
        ({'fedbuff': {'concurrency': 8}}, 'training.fedbuff.buffer_size', '1 us'),
        ({'fedbuff': {'concurrency': 8}}, 'training.fedbuff.buffer_size', '1 s'),
        ('all_reduce', 'training.all_reduce.local_steps', '1 us'),
        ('fedavg', 'training.fedavg.local_epochs', '1 us'),
        ('parameter_server', 'learning.batch_size', '1 us'),
    ],
)
def test_more_work_per_round_is_not_blamed_on_computing(simulate, training, key, latency):
    cluster = {'device': {'speed': '10 Mflop/s'}}
    study = simulate(
        latency=latency, cluster=cluster, training=training, vary={key: [2, 8]}, stop={'rounds': 20}
    )
    assert sentence(study).endswith('because of more work per round.')


def test_random_delays_are_not_called_more_work(simulate):
    """SSP applies ten gradients per round and the backup variant seven, but in parallel."""
    variants = {
        'backup': server(sync={'backup': {'wait_for': 7}}),
        'SSP': server(sync={'ssp': {'staleness': 2, 'cache': False}}),
        'BSP': {},
    }
    study = simulate(
        '5 Gb/s',
        '100 us',
        cluster={
            'topology': {'star': {'workers': 10, 'servers': 1}},
            'device': {'speed': '500 Mflop/s'},
            'stragglers': {'lognormal': {'sigma': 0.8}},
        },
        learning={'data': 'digits', 'model': 'mlp', 'optimizer': {'sgd': {'lr': 0.15}}},
        stop={'rounds': 120, 'accuracy': 0.9},
        compare={'by': 'time_to_target'},
        variants=variants,
        vary={'seed': [1, 2, 3]},
    )
    backup, ssp, _ = (split_rounds(group, 'time_to_target') for group in study.groups)
    assert not is_due_to_work(['compute'], ssp, backup)
    assert main_causes(ssp, backup) == ('straggler',)
    assert 'more work' not in sentence(study)
    assert 'slow workers' in cell(study, 'BSP', 'limited by')


def test_more_but_slower_devices_are_not_excused_by_their_work(simulate):
    few = {'topology': {'star': {'workers': 4, 'servers': 1}}, 'device': {'step_time': '0.5 ms'}}
    study = simulate(variants={'few': {'cluster': few}, 'many': {}})
    assert sentence(study).endswith('because of computing.')


@pytest.mark.parametrize(('latency', 'is_named'), [('10 ms', True), ('1 us', False)])
def test_fewer_larger_rounds_name_the_overhead_that_they_save(simulate, latency, is_named):
    study = simulate(
        latency=latency,
        stop={'rounds': 40, 'accuracy': 0.7},
        compare={'by': 'time_to_target'},
        vary={'training.parameter_server.local_steps': [1, 4]},
    )
    assert sentence(study).endswith('whose rounds have 4 times the samples.')
    assert (cell(study, '4 local steps', 'limited by') == 'latency') == is_named


def test_a_larger_batch_spreads_the_overhead(simulate):
    study = simulate(
        latency='10 ms',
        cluster={'device': {'speed': '100 Mflop/s'}},
        compare={'by': 'throughput'},
        vary={'learning.batch_size': [8, 128]},
    )
    assert 'a round processes 16 times the samples' in sentence(study)
    assert cell(study, 'batch size 8', 'limited by') == 'latency'


def test_equal_computing_that_is_not_overlapped_is_named_as_such(simulate):
    study = simulate(
        '10 Gb/s',
        cluster={'topology': {'star': {'workers': 4}}, 'device': {'step_time': '100 ms'}},
        learning={'simulate_as': 'resnet50', 'batch_size': 8},
        training='ddp',
        vary={'training.ddp.bucket_cap_mb': [5, 500]},
    )
    assert sentence(study).endswith('less overlap between computing and communication.')


def test_idle_pipeline_stages_are_not_called_computing(simulate):
    study = simulate(
        cluster={'topology': {'star': {'workers': 2}}, 'device': {'speed': '1 Gflop/s'}},
        learning=LEARNING | {'model': {'mlp': {'hidden': [64, 64]}}},
        training={'pipeline': {'stages': 2}},
        vary={'training.pipeline.micro_batches': [1, 8]},
    )
    assert 'because of the pipeline bubble' in sentence(study)


@pytest.mark.parametrize(
    ('stop', 'cause'),
    [
        ({'rounds': 3}, ''),
        ({'time': '35 ms'}, 'With large, a round takes 10 ms, largely because of slow worker 0.'),
    ],
)
def test_if_all_miss_the_target_the_closest_and_its_limit_are_given(simulate, stop, cause):
    study = simulate(
        cluster=slow_worker(10),
        stop=stop | {'accuracy': 0.99},
        compare={'by': 'time_to_target'},
        variants={'small': {'learning': {'optimizer': {'sgd': {'lr': 0.2}}}}, 'large': {}},
    )
    best = totals(study.runs)['test_accuracy'].max()
    assert headline(study)[0].striptags().endswith(f'Large came closest, ending at {best:.3f}.')
    assert sentence(study) == cause


def test_the_headline_the_sentence_and_the_figure_share_their_condition(simulate):
    study = simulate(
        compare={'by': 'time_per_round', 'baseline': 'ring'},
        variants=RING_AND_SERVER,
        vary={'cluster.link.latency': ['10 us', '100 us', '1 ms']},
    )
    figure = cause_figure(study)
    assert re.search(r'by a factor of 5\.8 over <b>ring</b> at 1 ms', headline(study)[0])
    assert all(
        re.match('At 1 ms|.*At a latency of 1 ms', text)
        for text in (sentence(study), figure.caption)
    )
    bars = [split.seconds for split in figure.panels[0].draw.keywords['splits']]
    assert bars == pytest.approx([0.029, 0.005], rel=0.01)


def test_the_terminal_and_the_reports_have_the_sentence(simulate, tmp_path, monkeypatch):
    study = simulate(latency='1 ms', variants={'<i>_&': {'training': 'all_reduce'}, 'server': {}})
    report = content(study)._replace(figure=None, explanation=None, sections=[])
    assert brief(study).text().split('\n\n')[1] == f'Why: {sentence(study)}'
    assert str(report.cause) in brief(study).html()
    for form in ('html', 'md', 'tex'):
        save(report, tmp_path / f'report.{form}', form)
        text = (tmp_path / f'report.{form}').read_text()
        assert 'largely because of latency.' in text
        assert '<i>_&' not in text.partition('because of latency')[0]
    paragraphs = []
    monkeypatch.setattr(pdf, '_paragraph', lambda _, text, *__, **___: paragraphs.append(text))
    pdf.write_pdf(report, tmp_path / 'report.pdf')
    assert f'Why: {sentence(study)}' in paragraphs


def test_a_server_that_trains_is_no_slow_worker(simulate):
    @federated(RoundOptions)
    def tuned(node, options):
        """FedAvg, after which the server trains on its own samples."""
        cohort = Server(node, options)
        for _ in node.rounds():
            node.apply((yield cohort.average((yield cohort.collect(model=node.model)))))
            node.model = yield node.train(node.model, 9)

    study = simulate(
        cluster={'device': {'speed': '100 Mflop/s'}},
        learning=LEARNING | {'server_samples': 64},
        training={tuned: {'local_steps': 1}},
    )
    fractions = split_rounds(study.groups[0]).fractions
    assert fractions['compute'] > 0.95
    assert not fractions.get('straggler')


@pytest.mark.slow
def test_a_gap_within_the_noise_of_one_seed_gets_no_cause(simulate):
    variants = {
        f'worker {node}': {'cluster': {'overrides': {'devices': {node: {'step_time': '9 ms'}}}}}
        for node in (0, 1)
    }
    cluster = {'stragglers': {'lognormal': {'sigma': 1.0}}}
    text = cause_sentence(simulate(cluster=cluster, variants=variants, stop={'rounds': 10}))
    assert 'versus' in text
    assert 'because' not in text
