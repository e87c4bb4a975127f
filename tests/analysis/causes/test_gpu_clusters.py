"""The overhead of `auto`, slow GPUs of plans, and the time per round by cause as numbers."""

import json
import shutil

import matplotlib.pyplot as plt
import pytest

import bosphorus
from bosphorus import plugin
from bosphorus.analysis.report.remarks import notice_lines
from bosphorus.analysis.report.summary.causes.cause import cause_sentence
from bosphorus.simulator.diagnostics.errors import BosphorusError
from tests.analysis.causes.gpu_clusters import PLAN, RESNET, benchmark, nodes, simulate, study_of

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings('ignore::UserWarning')]

STEP = 0.128
EXPONENTIAL = {'exponential': {'mean': 1}}
SLOW_GPU = {'slow_nodes': {'nodes': [3], 'factor': 3}}


def star(workers, bandwidth='100 Gb/s', **settings):
    return {
        'topology': {'star': {'workers': workers}},
        'link': {'bandwidth': bandwidth},
        'device': {'step_time': f'{STEP} s'},
        **settings,
    }


def causes(results):
    """Return the nonzero seconds by cause of the only run."""
    [row] = results.time_by_cause().drop(columns=['variant', 'seed']).to_dict('records')
    return {cause: seconds for cause, seconds in row.items() if seconds > 1e-8}


def test_a_launch_lasts_from_the_last_entry_to_the_first_message(tmp_path):
    cluster = nodes(8) | {'stragglers': {'per_step': {'delay': '5 ms', 'nodes': [3]}}}
    results = simulate(tmp_path, cluster, **benchmark('auto', '1 MiB'))
    [launch] = results.table('launches').itertuples()
    # The A100's cost per call, two phases of filling the pipeline, and 14 hops
    overhead = 8.02e-6 + 2 * 8.06e-6 + 14 * 0.937e-6
    assert launch.start_ns == 5_000_000
    assert launch.end_ns == results.table('messages')['sent_ns'].min()
    assert (launch.end_ns - launch.start_ns) / 1e9 == pytest.approx(overhead - 2 * 2e-6, rel=1e-3)
    assert launch.bandwidth_ns == 0


@pytest.mark.parametrize(
    'cluster',
    [
        nodes(8, 'H100'),  # the NVSwitch sums, at a fraction of the link rate
        nodes(256, gpus_per_node=4),  # a tree, which stalls
        # Only `auto` pays the efficiency.
        {'topology': {'star': {'workers': 8}}, 'device': 'A100', 'transport': 'ideal'},
    ],
)
def test_the_bandwidth_of_auto_is_what_faster_links_save(tmp_path, cluster):
    def with_rate(gbps):
        faster = json.loads(json.dumps(cluster)) | {'link': {'bandwidth': f'{gbps} Gb/s'}}
        if options := faster['topology'].get('gpu_nodes'):
            options['intra_node_bandwidth'] = f'{10 * gbps} Gb/s'
        return causes(simulate(tmp_path, faster, **benchmark('auto', '16 MiB')))

    slow, fast = with_rate(100), with_rate(200)
    assert slow.keys() == {'bandwidth', 'latency'}
    assert slow['bandwidth'] / 2 == pytest.approx(sum(slow.values()) - sum(fast.values()), rel=0.01)


def test_an_earlier_run_with_auto_gets_no_cause(tmp_path):
    variants = {name: {'training': {'ddp': {'algorithm': name}}} for name in ('auto', 'ring')}
    cluster = nodes(8) | {'stragglers': SLOW_GPU}
    results = simulate(tmp_path, cluster, learning=RESNET, stop={'rounds': 3}, variants=variants)
    for folder in results.folders:
        shutil.rmtree(folder / 'launches', ignore_errors=True)
        manifest = json.loads((folder / 'manifest.json').read_text())
        manifest.pop('sums')
        (folder / 'manifest.json').write_text(json.dumps(manifest | {'format': 10}))
    earlier = bosphorus.load(tmp_path)
    with pytest.warns(UserWarning, match='1 of 2 runs have no causes'):
        table = earlier.time_by_cause().set_index('variant')
    assert table['straggler'].isna().to_dict() == {'auto': True, 'ring': False}
    with pytest.raises(BosphorusError, match=r'version 0\.14\.0'):
        earlier.select({'variant': 'auto'}).plot(figure='time_by_cause')


@pytest.mark.parametrize(
    ('training', 'bandwidth'),
    [
        ('ddp', '2.5 Gb/s'),
        ('ddp', '8 Gb/s'),
        ({'gossip': {'overlay': 'ring'}}, '3.5 Gb/s'),
        ({'gossip': {'overlay': 'ring'}}, '100 Gb/s'),
    ],
)
def test_computing_under_overlap_counts_as_far_as_faster_devices_save_it(
    tmp_path, training, bandwidth
):
    def run(speed):
        cluster = star(4, bandwidth, scale={'speed': speed}, transport='ideal')
        return simulate(tmp_path, cluster, learning=RESNET, training=training, stop={'rounds': 5})

    results, faster = run(1), run(1.01)
    seconds = causes(results)
    saved = sum(seconds.values()) - sum(causes(faster).values())
    assert seconds.get('compute', 0) == pytest.approx(101 * saved, abs=0.02 * STEP)
    assert sum(seconds.values()) == pytest.approx(
        results.totals()['simulated_seconds'][0] / 5, rel=0.05
    )


@pytest.mark.parametrize(
    ('bandwidth', 'settings'),
    [
        ('10 Gb/s', {}),
        ('13 Gb/s', {}),
        ('13 Gb/s', {'messaging': 'rendezvous'}),
        ('4 Gb/s', {'stragglers': SLOW_GPU}),
    ],
)
def test_transfers_that_barely_outlast_a_step_count_as_much_as_their_removal_saves(
    tmp_path, bandwidth, settings
):
    def run(rate):
        cluster = star(4, rate, transport='ideal', **settings)
        return simulate(tmp_path, cluster, learning=RESNET, training='ddp', stop={'rounds': 5})

    seconds, unlimited = causes(run(bandwidth)), causes(run('10000 Gb/s'))
    saved = sum(seconds.values()) - sum(unlimited.values())
    assert seconds['bandwidth'] == pytest.approx(saved, abs=0.02 * STEP)
    assert seconds['compute'] == pytest.approx(STEP, rel=0.01)


def test_a_slow_start_does_not_change_the_parts_of_later_rounds(tmp_path):
    cluster = star(4, transport='tcp', link={'bandwidth': '10 Gb/s', 'latency': '50 ms'})
    results = simulate(
        tmp_path, cluster, learning=RESNET, training='all_reduce', stop={'rounds': 5}
    )
    assert causes(results)['compute'] == pytest.approx(STEP, rel=0.01)


def test_a_slow_worker_under_overlap_counts_as_much_as_its_removal_saves(tmp_path):
    seconds, healthy = (
        causes(simulate(tmp_path, cluster, learning=RESNET, training='ddp', stop={'rounds': 5}))
        for cluster in (star(4, '1 Gb/s', stragglers=SLOW_GPU), star(4, '1 Gb/s'))
    )
    saved = sum(seconds.values()) - sum(healthy.values())
    assert seconds['straggler'] == pytest.approx(saved, rel=0.02)


@pytest.mark.parametrize('training', ['all_reduce', 'ddp'])
@pytest.mark.parametrize('per_step', [{'delay': f'{2 * STEP} s'}, {'factor': 3}])
def test_stragglers_on_all_devices_are_not_computing(tmp_path, training, per_step):
    cluster = star(4, '10 Tb/s', transport='ideal', stragglers={'per_step': per_step})
    seconds = causes(
        simulate(tmp_path, cluster, learning=RESNET, training=training, stop={'rounds': 3})
    )
    assert [seconds['compute'], seconds['straggler']] == pytest.approx([STEP, 2 * STEP], rel=0.02)


@pytest.mark.parametrize('algorithm', ['ring', 'auto'])
@pytest.mark.parametrize('work', ['0 flop', '10 Tflop'])
def test_a_call_has_the_delay_of_its_last_rank_but_not_the_work_before_it(
    tmp_path, algorithm, work
):
    cluster = nodes(8) | {'stragglers': {'per_step': {'delay': '5 ms', 'nodes': [3]}}}
    results = simulate(tmp_path, cluster, **benchmark(algorithm, '64 MiB', work=work, repeat=3))
    seconds = causes(results)
    assert seconds.keys() == {'straggler', 'bandwidth', 'latency'}
    assert seconds['straggler'] == pytest.approx(0.005, rel=0.01)
    assert 'slow worker 3' in cause_sentence(study_of(results))


def test_the_plot_draws_the_numbers(tmp_path):
    vary = {'cluster.link.bandwidth': ['10 Gb/s', '25 Gb/s']}
    results = simulate(
        tmp_path, star(4), learning=RESNET, training='ddp', stop={'rounds': 3}, vary=vary
    )
    table = results.time_by_cause().drop(columns=['variant', *vary, 'seed'])
    widths = [bar.get_width() for bar in results.plot(figure='time_by_cause').patches]
    plt.close()
    assert widths == pytest.approx([seconds for seconds in table.to_numpy().ravel() if seconds])


@pytest.mark.parametrize(
    'slow',
    [
        {'stragglers': SLOW_GPU},
        {'overrides': {'devices': {'3': {'speed': '50 Tflop/s'}}}},
        {'faults': [{'slow_device': {'devices': 3, 'factor': 3, 'at': '1 s', 'until': '2 s'}}]},
    ],
)
def test_the_time_of_a_slow_gpu_is_what_a_plan_saves_without_it(tmp_path, slow):
    healthy, results = (
        simulate(tmp_path, nodes(8), **PLAN),
        simulate(tmp_path, nodes(8) | slow, **PLAN),
    )
    seconds = causes(results)
    assert results.runs[0].summary['parallelism']['slow_gpus'] == [3]
    assert seconds.pop('straggler') > 0.1
    assert seconds == pytest.approx(causes(healthy))
    assert 'slow_gpus' not in healthy.runs[0].summary['parallelism']
    widths = [bar.get_width() for bar in results.plot(figure='time_by_cause').patches]
    plt.close()
    assert sum(widths) == pytest.approx(results.runs[0].summary['step_seconds'])


def plans_with_server(folder, training, settings=(), **per_step):
    """Simulate four workers of two GPUs each, for which the server's link is the bottleneck."""
    cluster = nodes(8, servers=3 if training is HIERARCHY else 1) | dict(settings)
    if per_step:
        cluster['stragglers'] = {'per_step': per_step}
    plan = {'parallelism': {'data': 2, 'global_batch_size': 256}, 'stop': {'rounds': 12}}
    return simulate(folder, cluster, training=training, **PLAN | plan)


def backup(late):
    return {'parameter_server': {'sync': {'backup': {'wait_for': 2, 'late': late}}}}


@pytest.mark.parametrize('late', ['drop', 'cancel'])
def test_a_slow_gpu_is_no_cause_if_backup_workers_replace_its_worker(tmp_path, late):
    seconds = causes(plans_with_server(tmp_path, backup(late), delay='20 s', nodes=0))
    assert 'straggler' not in seconds
    assert max(seconds, key=seconds.get) == 'outside'


@pytest.mark.parametrize(
    ('training', 'slow'), [('parameter_server', 0), (backup('cancel'), [0, 2, 4])]
)
def test_a_slow_gpu_for_which_a_round_waits_counts_in_full(tmp_path, training, slow):
    seconds = causes(plans_with_server(tmp_path, training, delay='20 s', nodes=slow))
    assert seconds['straggler'] == pytest.approx(20, rel=0.01)


def fedavg(**options):
    return {'fedavg': {'local_steps': 1, **options}}


HIERARCHY = {'hierarchical_fedavg': {'local_steps': 1, 'edge_rounds': 1, 'clients_per_round': 1}}
QUORUM = {'decoupled_diloco': {'inner_steps': 4, 'fragments': 2, 'quorum': 2}}


@pytest.mark.parametrize(
    'training',
    [
        fedavg(clients_per_round=2),
        fedavg(clients_per_round=2, over_selection=1.3),
        fedavg(clients_per_round=2, over_selection=2.0),
        fedavg(deadline='15 s'),
        fedavg(deadline='15 s', min_clients=2),
        fedavg(clients_per_round=3, secure_aggregation={}),
        HIERARCHY,
        backup('drop'),
        {'parameter_server': {'sync': {'bsp': {'timeout': '10 s'}}}},
    ],
)
@pytest.mark.parametrize(
    'slow',
    [
        {'stragglers': {'per_step': {'delay': '20 s', 'nodes': 0}}},
        {'stragglers': {'per_step': {'delay': '20 s', 'nodes': [0, 2, 4]}}},
        {'stragglers': {'per_step': {'delay': {'exponential': {'mean': '10 s'}}}}},
        {'faults': [{'slow_device': {'devices': [0, 2], 'factor': 18, 'at': '10 s'}}]},
    ],
)
def test_slow_gpus_cost_what_a_rerun_saves_if_rounds_leave_out_workers(tmp_path, training, slow):
    healthy = causes(plans_with_server(tmp_path, training))
    seconds = causes(plans_with_server(tmp_path, training, slow))
    saved = sum(seconds.values()) - sum(healthy.values())
    # Slow workers also leave the server's link to the others, which saves some of its time.
    assert 0.95 * saved <= seconds.get('straggler', 0) <= 1.05 * max(0, saved + healthy['outside'])


@pytest.mark.parametrize(
    'training',
    [
        fedavg(clients_per_round=2, over_selection=1.3),
        fedavg(clients_per_round=2, over_selection=2.0),
        {'all_reduce': {'wait_for': 3}},
        backup('apply'),
        QUORUM,
    ],
)
def test_a_slow_gpu_for_which_no_round_waits_takes_no_time_of_a_round(tmp_path, training):
    assert 'straggler' not in causes(plans_with_server(tmp_path, training, delay='20 s', nodes=0))


def test_a_worker_that_is_left_out_costs_its_fraction_of_the_throughput(tmp_path):
    results = plans_with_server(tmp_path, QUORUM, delay='20 s', nodes=0)
    summary = results.runs[0].summary
    left_out = summary['parallelism']['step_by_cause']['left_out']
    assert left_out / summary['step_seconds'] == pytest.approx(1 / 4, abs=0.02)
    assert 'for workers left out of rounds' in cause_sentence(study_of(results))


@pytest.mark.parametrize(
    'training',
    [
        fedavg(clients_per_round=1),
        fedavg(clients_per_round=2, over_selection=2.0),
        HIERARCHY,
        {'fedbuff': {'local_steps': 1, 'concurrency': 2, 'buffer_size': 2}},
        {'all_reduce': {'wait_for': 2}},
        backup('drop'),
        backup('cancel'),
    ],
)
def test_a_round_computes_for_a_whole_step_although_some_workers_are_left_out(tmp_path, training):
    everyone = causes(plans_with_server(tmp_path, 'parameter_server'))
    seconds = causes(plans_with_server(tmp_path, training))
    assert seconds['compute'] == pytest.approx(everyone['compute'], rel=0.01)


def test_a_deadline_that_few_rounds_reach_limits_the_cost_of_a_slow_gpu(tmp_path):
    fault = {'slow_device': {'devices': 0, 'factor': 100, 'at': '1 s', 'until': '15 s'}}
    seconds = causes(plans_with_server(tmp_path, fedavg(deadline='5 s'), {'faults': [fault]}))
    # Only the first of 12 rounds selects the slow worker, and ends at the deadline.
    assert 0 < 12 * seconds['straggler'] <= 5 - seconds['compute']


@pytest.mark.parametrize('clients', [2, 4])
@pytest.mark.parametrize(
    'slow',
    [
        {'stragglers': {'per_step': {'delay': {'exponential': {'mean': '10 s'}}}}},
        {'faults': [{'slow_device': {'devices': [0, 2], 'factor': 18, 'at': '10 s'}}]},
    ],
)
def test_rounds_that_fail_because_of_slow_gpus_count_for_them(tmp_path, clients, slow):
    training = fedavg(deadline='15 s', clients_per_round=clients, min_clients=clients)
    healthy = causes(plans_with_server(tmp_path, training))
    results = plans_with_server(tmp_path, training, slow)
    seconds = causes(results)
    saved = sum(seconds.values()) - sum(healthy.values())
    assert results.runs[0].summary['failed_rounds'] > 0
    assert 0.95 * saved <= seconds['straggler'] <= 1.05 * (saved + healthy['outside'])


SAVES_LESS = 'Removing the slow GPUs may save much less time'


def plans_with_and_without(folder, training, gpus, **per_step):
    variants = {'healthy': {}, 'slow': {'cluster': {'stragglers': {'per_step': per_step}}}}
    plan = PLAN | {
        'parallelism': {'data': 2, 'global_batch_size': 32 * gpus},
        'stop': {'time': '100 s'},
    }
    results = simulate(folder, nodes(gpus, servers=1), training=training, variants=variants, **plan)
    healthy, slow = (run.summary for run in results.runs)
    saved = slow['step_seconds'] - healthy['step_seconds']
    return results, saved / slow['parallelism']['step_by_cause']['slow_gpus']


@pytest.mark.parametrize(
    ('training', 'per_step'),
    [
        ({'fedasync': {'local_steps': 1}}, {'delay': {'exponential': {'mean': '3 s'}}}),
        ({'parameter_server': {'sync': {'ssp': {'staleness': 2}}}}, {'delay': '2 s'}),
        ('parameter_server', {'delay': '2 s', 'nodes': 0}),
        (fedavg(), {'delay': '2 s', 'nodes': 0}),
        ({'gossip': {'protocol': {'dpsgd': {'overlap': True}}}}, {'delay': '2 s'}),
    ],
)
def test_a_notice_says_that_a_rerun_can_save_less_than_the_time_of_slow_gpus(
    tmp_path, training, per_step
):
    results, saved_fraction = plans_with_and_without(tmp_path, training, 32, **per_step)
    assert saved_fraction < 0.5
    assert '(applies to <b>slow</b>)' in notice_lines(study_of(results))
    assert SAVES_LESS in notice_lines(study_of(results.select({'variant': 'slow'})))
    assert SAVES_LESS not in notice_lines(study_of(results.select({'variant': 'healthy'})))


@pytest.mark.parametrize(
    ('training', 'gpus', 'per_step'),
    [
        ('all_reduce', 32, {'delay': '0.2 s', 'nodes': 0}),
        ('ddp', 32, {'delay': '0.2 s', 'nodes': 0}),
        ('gossip', 8, {'delay': '2 s', 'nodes': 0}),
        ('parameter_server', 32, {'delay': '20 s', 'nodes': 0}),
        ('parameter_server', 32, {'delay': '2 s'}),
    ],
)
def test_slow_gpus_get_no_notice_if_a_rerun_saves_their_time(tmp_path, training, gpus, per_step):
    results, saved_fraction = plans_with_and_without(tmp_path, training, gpus, **per_step)
    assert saved_fraction > 0.9
    assert SAVES_LESS not in notice_lines(study_of(results))


def test_the_notice_on_slow_gpus_needs_no_traces(tmp_path):
    cluster = nodes(32, servers=1) | {'stragglers': {'per_step': {'delay': '2 s', 'nodes': 0}}}
    plan = PLAN | {'parallelism': {'data': 2, 'global_batch_size': 1024}}
    record = dict.fromkeys(('messages', 'spans', 'links', 'routes', 'nodes'), False)
    results = simulate(tmp_path, cluster, training='parameter_server', record=record, **plan)
    assert SAVES_LESS in notice_lines(study_of(results))


def logging_worker(node):
    while True:
        task = yield node.receive('task')
        node.send(task.source, 'gradient', gradient=(yield node.gradient(task.model)))
        yield node.occupy(2.2, 'log')


@plugin.algorithm(worker=logging_worker)
def alternating_pairs(node):
    for round_ in node.rounds():
        for worker in node.workers[round_ % 2 :: 2]:
            node.send(worker, 'task', model=node.model)
        replies = [(yield node.receive('gradient')), (yield node.receive('gradient'))]
        node.apply((yield node.aggregate(replies)))


def test_work_after_a_reply_does_not_hide_the_slow_gpu_of_another_worker(tmp_path):
    results = plans_with_server(tmp_path, alternating_pairs, delay='2 s', nodes=0)
    assert causes(results)['straggler'] == pytest.approx(2 / 2, rel=0.01)  # every other round


def test_sybils_on_one_slow_gpu_each_add_its_delay(tmp_path):
    sections = {
        'learning': PLAN['learning'] | {'data': 'digits', 'model': 'linear', 'optimizer': 'sgd'},
        'parallelism': {'data': 2, 'global_batch_size': 256},
        'training': fedavg(clients_per_round=3),
        'adversary': {'workers': {'nodes': [0, 2], 'devices': 1, 'attack': 'sign_flip'}},
        'stop': {'rounds': 12},
    }
    healthy, slow = (
        simulate(tmp_path, nodes(8, servers=1) | settings, **sections).runs[0].summary
        for settings in ({}, {'stragglers': {'per_step': {'delay': '20 s', 'nodes': 0}}})
    )
    saved = slow['step_seconds'] - healthy['step_seconds']
    assert slow['parallelism']['step_by_cause']['slow_gpus'] == pytest.approx(saved, rel=0.05)


@pytest.mark.parametrize(
    ('per_step', 'listed'),
    [({'delay': {'exponential': {'mean': '10 s'}}}, []), ({'delay': '20 s', 'nodes': 0}, [0])],
)
def test_an_asynchronous_plan_names_a_gpu_only_if_it_causes_most_of_the_loss(
    tmp_path, per_step, listed
):
    results = plans_with_server(tmp_path, {'fedasync': {'local_steps': 1}}, **per_step)
    assert results.runs[0].summary['parallelism']['slow_gpus'] == listed


@pytest.mark.parametrize(('gpu', 'delay'), [(0, 4 * 20), (2, 0)])
def test_centralized_training_waits_only_for_the_gpus_of_the_first_worker(tmp_path, gpu, delay):
    cluster = nodes(8) | {'stragglers': {'per_step': {'delay': '20 s', 'nodes': gpu}}}
    plan = PLAN | {'parallelism': {'data': 2, 'global_batch_size': 256}}
    results = simulate(tmp_path, cluster, training={'centralized': {'local_steps': 1}}, **plan)
    assert causes(results).get('straggler', 0) == pytest.approx(delay, rel=0.01)


def test_the_steps_that_backup_workers_drop_are_not_called_failures(tmp_path):
    plan = PLAN | {'parallelism': {'data': 2, 'global_batch_size': 256}}
    checkpoint = {'every': '100 s', 'save': '1 ms'}
    results = simulate(
        tmp_path, nodes(8, servers=1), training=backup('drop'), checkpoint=checkpoint, **plan
    )
    assert 'for dropped steps' in cause_sentence(study_of(results))


def test_a_slowed_link_of_a_sampled_client_takes_nothing_from_computing(tmp_path):
    training = fedavg(clients_per_round=1)
    slow = {'faults': [{'slow_link': {'links': '0..7-9', 'factor': 2000, 'at': '0 s'}}]}
    healthy, seconds = (causes(plans_with_server(tmp_path, training, c)) for c in ({}, slow))
    assert seconds['data'] > 0.1 * seconds['compute']
    assert seconds['compute'] == pytest.approx(healthy['compute'], rel=0.01)


@pytest.mark.parametrize('training', [fedavg(), {'ditto': {'local_steps': 1}}])
def test_the_clients_of_a_plan_that_trains_nothing_have_no_scores_or_labels(tmp_path, training):
    results = plans_with_server(tmp_path, training)
    summary = results.runs[0].summary
    assert summary['clients'] == 4
    keys = [key for key in summary if key.startswith(('client_', 'worst_tenth'))]
    assert keys == ['client_seconds']  # a cost, not a score


def test_a_slow_gpu_without_a_barrier_costs_at_most_its_own_worker(tmp_path):
    training = {'parameter_server': {'sync': 'asp'}}
    seconds = causes(plans_with_server(tmp_path, training, delay='20 s', nodes=0))
    # The margin is for the slow worker's last step, which the end of the run cuts off.
    assert 0 < seconds['straggler'] / sum(seconds.values()) < 1.25 / 4


@pytest.mark.parametrize('rounds', [30, 300])
@pytest.mark.parametrize(
    'stragglers',
    ['exponential', {'lognormal': {'sigma': 1}}, {'per_step': {'factor': EXPONENTIAL}}],
)
def test_computing_is_the_nominal_step_under_random_stragglers(tmp_path, stragglers, rounds):
    cluster = star(8, '10 Tb/s', transport='ideal', stragglers=stragglers)
    learning = {'simulate_as': {'parameters': 1000}}
    results = simulate(
        tmp_path, cluster, learning=learning, training='all_reduce', stop={'rounds': rounds}
    )
    # Only a sample of the rounds is traced, and the slowest step can be below the nominal one.
    assert causes(results)['compute'] == pytest.approx(STEP, rel=0.1)
