"""Without `transport`, `messaging` or `nic`, a run gets the network that real clusters have."""

import json

import pytest
from click.testing import CliRunner

import bosphorus
from bosphorus.analysis.report.sections.setup import describe_setup
from bosphorus.simulator.assembly.predictions import predict_metrics
from bosphorus.simulator.cli import main
from bosphorus.simulator.diagnostics.errors import ScenarioError
from bosphorus.simulator.scenario import RunSpec, load, load_text
from bosphorus.simulator.scenario.reading.trials import with_trial_values
from bosphorus.simulator.scenario.tools.changes import changed_runs
from bosphorus.simulator.training.basics.prediction.approximate import Approximate

LEARNING = {
    'data': 'iris',
    'model': 'linear',
    'optimizer': 'sgd',
    'batch_size': 8,
    'simulate_as': {'parameters': 2000, 'flops': '1 Mflop'},
}
LATENCY = 'cluster.link.latency'
BANDWIDTH = 'cluster.link.bandwidth'
TEXTBOOK, SOCKETS, GLOO = ('ideal', 'lockstep'), ('tcp', 'eager'), ('tcp', 'rendezvous')


def star(latency='10 ms', *, workers=4, **cluster):
    link = {'bandwidth': '100 Mb/s', 'latency': latency}
    return {'topology': {'star': {'workers': workers}}, 'link': link, **cluster}


def fast(bandwidth, latency='50 us', **cluster):
    return star(**cluster) | {'link': {'bandwidth': bandwidth, 'latency': latency}}


def gpus(bandwidth, workers=16, **options):
    topology = {'gpu_nodes': {'workers': workers, **options}}
    return {'topology': topology, 'link': {'bandwidth': bandwidth}, 'device': 'V100'}


def collective(cluster, algorithm='ring', size='1 MB', **rest):
    training = {'collective': {'algorithm': algorithm, 'bytes': size}}
    return {'name': 'study', 'cluster': cluster, 'training': training, **rest}


def trained(cluster, training='ddp', **rest):
    sections = {'stop': {'rounds': 10}, 'cluster': cluster, 'learning': LEARNING}
    return {'name': 'study', **sections, 'training': training, **rest}


def specs_of(scenario):
    return load_text(json.dumps(scenario))


def stack_of(spec):
    cluster = spec.resolved['cluster']
    transport = cluster['transport']
    return transport if isinstance(transport, str) else next(iter(transport)), cluster['messaging']


def stacks(scenario):
    return [stack_of(spec) for spec in specs_of(scenario)]


def run(scenario, folder):
    return bosphorus.run(scenario, out=folder, progress=False, jobs=1)


def seconds(scenario, folder):
    return [result.summary['simulated_seconds'] for result in run(scenario, folder).runs]


def test_a_long_transfer_pays_slow_start_and_the_window(tmp_path):
    """At most 4 MiB per round trip of 0.2 s give 4.8 s, and slow start adds 8 round trips."""
    cluster = star(workers=2) | {'link': {'bandwidth': '1 Gb/s', 'latency': '50 ms'}}
    broadcast = {'broadcast': {'shape': 'flat', 'segments': 1}}
    [default] = seconds(collective(cluster, broadcast, '100 MB'), tmp_path / 'default')
    assert 6 <= default <= 10
    ideal = collective(cluster | {'transport': 'ideal'}, broadcast, '100 MB')
    assert seconds(ideal, tmp_path / 'ideal') == pytest.approx([0.1 + 0.8])


@pytest.mark.slow
@pytest.mark.filterwarnings('ignore')
def test_ddp_without_gpus_takes_as_long_as_gloo(tmp_path):
    """PyTorch took 0.597 s per step, in tests/validation/real_training/delayed.csv."""
    scenario = trained(star(workers=8, device={'step_time': '20 ms'}))
    assert seconds(scenario, tmp_path) == pytest.approx([10 * 0.597], rel=0.15)


@pytest.mark.slow
@pytest.mark.filterwarnings('ignore')
def test_a_ring_between_two_sites_takes_as_long_as_over_sockets(tmp_path):
    """Sockets took 0.102 s per round, in tests/validation/real_training/delayed.csv."""
    rows = [[(i != j) * (0.02 if i // 4 != j // 4 else 0.0005) for j in range(8)] for i in range(8)]
    path = tmp_path / 'latencies.csv'
    path.write_text('\n'.join(','.join(map(str, row)) for row in rows), 'utf-8')
    cluster = {
        'topology': {'latency_matrix': {'path': str(path), 'measured': 'one_way', 'unit': 's'}},
        'link': {'bandwidth': '100 Mb/s'},
        'device': {'step_time': '20 ms'},
    }
    scenario = trained(cluster, 'all_reduce', stop={'rounds': 20})
    assert seconds(scenario, tmp_path) == pytest.approx([20 * 0.102], rel=0.25)


def test_gpu_machines_on_ethernet_send_through_one_card(tmp_path):
    bound = 2 * 3 / 4 * 400e6 / 1.25e9
    [default] = seconds(collective(gpus('10 Gb/s', 32), 'auto', '400 MB'), tmp_path)
    assert bound <= default <= 2 * bound


@pytest.mark.parametrize(
    ('cluster', 'expected'),
    [
        (star('0 s'), SOCKETS),
        (star('0.49 ms'), SOCKETS),
        (star('0.5 ms'), SOCKETS),
        (star('50 us', transport='tcp'), SOCKETS),
        (star(transport='ideal'), TEXTBOOK),
        (star(messaging='rendezvous'), GLOO),
        (star(sharing='fifo'), ('tcp', 'lockstep')),
        (star(device={'reduce': '1 GB/s'}), ('tcp', 'lockstep')),
        (star(overrides={'devices': {'0': {'reduce': '1 GB/s'}}}), ('tcp', 'lockstep')),
        (star(in_network_reduction=True, transport='ideal'), TEXTBOOK),
        (star(faults=[{'other_job': {'nodes': [0, 1], 'bytes': '1 MB'}}]), SOCKETS),
        (fast('100 Gb/s'), SOCKETS),
        (fast('1 PB/s', '0 s'), SOCKETS),
        (fast('100 Gb/s') | {'topology': {'tree': {'workers': 8, 'oversubscription': 1}}}, SOCKETS),
        ({'topology': {'wide_area': {'workers': 4}}, 'link': {'bandwidth': '400 Gb/s'}}, SOCKETS),
    ],
)
def test_a_network_uses_tcp_and_messaging_follows(cluster, expected):
    assert stacks(collective(cluster)) == [expected]
    assert stack_of(RunSpec.of(collective(cluster))) == expected


@pytest.mark.parametrize(
    ('scenario', 'expected'),
    [
        (trained(star()), [GLOO]),
        (trained(star(), {'ddp': {'algorithm': 'ring', 'buckets': 1}}), [GLOO]),
        (trained(star('50 us')), [GLOO]),
        (trained(star(device='A100')), [SOCKETS]),
        (trained(star(), variants={'a': {}, 'b': {'training': 'all_reduce'}}), [GLOO, SOCKETS]),
        (trained(star(), 'all_reduce', vary={'training': ['ddp', 'all_reduce']}), [GLOO, SOCKETS]),
        (trained(star(), {'all_reduce': {}}, variants={'a': {'training': 'ddp'}}), [GLOO]),
        (trained(star(), variants={'a': {'training': {'all_reduce': {'buckets': 2}}}}), [SOCKETS]),
        (trained(star(), variants={'a': {'training': {'ddp': {'buckets': 2}}}}), [GLOO]),
        (trained(star(), vary={'training': [{'all_reduce': {'buckets': 2}}]}), [SOCKETS]),
        (trained(star(), vary={'training.buckets': [1, 2]}), [GLOO, GLOO]),
    ],
)
def test_only_ddp_without_gpus_is_gloo(scenario, expected):
    assert stacks(scenario) == expected


@pytest.mark.parametrize(
    ('vary', 'expected'),
    [
        ({LATENCY: ['0.1 ms', '50 ms']}, [SOCKETS] * 2),
        ({BANDWIDTH: ['1 Gb/s', '10 Gb/s', '100 Gb/s']}, [SOCKETS] * 3),
        ({'cluster.sharing': ['fair', 'fifo']}, [SOCKETS, ('tcp', 'lockstep')]),
        ({'cluster.transport': ['ideal', 'tcp']}, [TEXTBOOK, SOCKETS]),
    ],
)
def test_each_run_of_a_study_gets_its_own_default(vary, expected):
    assert stacks(collective(star(), vary=vary)) == expected


@pytest.mark.parametrize(
    'setting',
    [
        {'in_network_reduction': True},
        {'faults': [{'other_job': {'nodes': [0, 4], 'bytes': '1 MB'}}]},
    ],
)
def test_a_setting_that_needs_the_ideal_transport_is_rejected_with_that_line(setting):
    with pytest.raises(ScenarioError, match='transport: ideal'):
        specs_of(collective(star(**setting), 'auto'))


RDMA_NODES = gpus('400 Gb/s')


@pytest.mark.parametrize(
    ('cluster', 'sections'),
    [
        (fast('101 Gb/s'), {}),
        (fast('100 Gb/s', scale={'bandwidth': 2}), {}),
        (star(overrides={'links': {'0-4': {'bandwidth': '400 Gb/s'}}}), {}),
        (star(), {'vary': {BANDWIDTH: ['100 Gb/s', '400 Gb/s']}}),
        (star(), {'search': {'over': {BANDWIDTH: ['1 Gb/s', '400 Gb/s']}}}),
        (RDMA_NODES | {'link': {'bandwidth': '400 Gb/s', 'latency': '0.5 ms'}}, {}),
        (RDMA_NODES | {'scale': {'latency': 1000}}, {}),
        (RDMA_NODES, {'search': {'over': {LATENCY: ['5 us', '5 ms']}}}),
    ],
)
def test_links_that_fit_both_tcp_and_rdma_need_a_transport(cluster, sections):
    with pytest.raises(ScenarioError, match='transport: ideal'):
        specs_of(trained(cluster, **sections))
    for transport in 'tcp', 'ideal':
        stated = trained(cluster | {'transport': transport}, **sections)
        assert {stack[0] for stack in stacks(stated)} == {transport}


def test_fast_links_in_a_topology_file_need_a_transport(tmp_path):
    path = tmp_path / 'links.csv'
    path.write_text('source,target,bandwidth\n0,1,400 Gb/s\n', 'utf-8')
    with pytest.raises(ScenarioError, match='above 100 Gb/s'):
        specs_of(collective({'topology': {'file': {'path': str(path)}}}))


def test_sites_with_fast_cards_use_tcp_between_them():
    sites = {'multi_site': {'sites': 2, 'gpus_per_site': 8, 'wan_latency': '20 ms'}}
    assert stacks(collective(RDMA_NODES | {'topology': sites}, 'auto')) == [SOCKETS]


def test_links_without_latency_get_no_warning_about_the_rate_of_tcp():
    [free], [real] = (specs_of(collective(fast('100 Gb/s', delay))) for delay in ('0 s', '5 us'))
    assert not free.warnings
    assert 'TCP can reach' in str(real.warnings)


@pytest.mark.parametrize('algorithm', ['ring', 'butterfly', 'halving_doubling'])
@pytest.mark.parametrize(('size', 'repeat'), [('1 MB', 1), ('1 MB', 20), ('100 MB', 1)])
def test_a_collective_on_short_links_has_an_approximate_time(tmp_path, algorithm, size, repeat):
    scenario = collective({'topology': {'star': {'workers': 8}}}, algorithm, size)
    scenario['training']['collective']['repeat'] = repeat
    [spec] = specs_of(scenario)
    predicted = predict_metrics(spec.scenario)['collective_seconds']
    assert isinstance(predicted, Approximate)
    assert [repeat * predicted] == pytest.approx(seconds(scenario, tmp_path), rel=0.1)


def test_trials_and_what_if_runs_keep_the_default():
    [spec] = specs_of(trained(star('50 us'), search={'over': {LATENCY: ['0.1 ms', '5 ms']}}))
    assert stack_of(with_trial_values(spec, {LATENCY: '0.1 ms'})) == GLOO
    [spec] = specs_of(collective(star('0.5 ms')))
    assert stack_of(changed_runs(spec, 'simulated_seconds')['half_latency']) == SOCKETS


def test_a_stored_run_of_a_sweep_is_reproduced_with_its_default(tmp_path):
    results = run(collective(star(), vary={LATENCY: ['0.1 ms', '50 ms']}), tmp_path)
    for stored in results.runs:
        [spec] = load(stored.folder / 'scenario.yaml')
        assert stack_of(spec) == SOCKETS
        assert spec.assumed == stored.assumed
        assert not stored.summary.get('warnings')


@pytest.mark.parametrize(
    ('cluster', 'transport', 'cards'),
    [
        (gpus('25 Gb/s'), 'tcp', 'per_node'),
        (gpus('100 Gb/s'), 'ideal', 'per_node'),
        (gpus('200 Gb/s'), 'ideal', 'per_gpu'),
        (gpus('25 Gb/s', nic=4), 'tcp', 4),
        (gpus('25 Gb/s') | {'transport': 'ideal'}, 'ideal', 'per_node'),
        (gpus('25 Gb/s', 8), 'ideal', None),
        (gpus('25 Gb/s', 8, servers=1), 'tcp', 'per_node'),
    ],
)
def test_the_rate_of_a_card_chooses_the_cards_and_the_transport(cluster, transport, cards):
    [spec] = specs_of(collective(cluster, 'auto'))
    assert stack_of(spec)[0] == transport
    assert spec.scenario.cluster.topology.options['nic'] == cards


@pytest.mark.parametrize('rates', [['25 Gb/s', '100 Gb/s'], ['100 Gb/s', '400 Gb/s']])
def test_a_study_across_two_kinds_of_gpu_network_is_rejected(rates):
    vary = {BANDWIDTH: rates}
    with pytest.raises(ScenarioError, match=r'(?s)gpu_nodes\.nic.*cluster\.transport'):
        specs_of(collective(gpus('1 Gb/s'), 'auto', vary=vary))
    stated = gpus('1 Gb/s', nic=1) | {'transport': 'tcp'}
    assert stacks(collective(stated, 'auto', vary=vary)) == [SOCKETS] * 2
    assert stacks(collective(gpus('1 Gb/s', 8), 'auto', vary=vary)) == [TEXTBOOK] * 2


def test_a_scaling_study_may_start_with_one_machine():
    vary = {'cluster.topology.gpu_nodes.workers': [8, 16]}
    assert stacks(collective(gpus('25 Gb/s'), 'auto', vary=vary)) == [TEXTBOOK, SOCKETS]


@pytest.mark.slow
def test_check_the_terminal_and_the_report_name_what_was_assumed(tmp_path):
    words = 'TCP, as with MPI or sockets; one card per machine'
    scenario = collective(gpus('25 Gb/s'), 'auto')
    path = tmp_path / 'study.yaml'
    path.write_text(json.dumps(scenario), 'utf-8')
    for command in ['check', str(path)], ['run', str(path), '--out', str(tmp_path)]:
        assert words in CliRunner().invoke(main, command).output
    assert words in describe_setup(run(scenario, tmp_path)._study())


@pytest.mark.slow
@pytest.mark.filterwarnings('ignore')
def test_the_answer_names_the_library_of_each_variant(tmp_path):
    variants = {'torch': {}, 'mpi': {'training': 'all_reduce'}}
    scenario = trained(star(), variants=variants, compare={'by': 'time_per_round'})
    path = tmp_path / 'study.yaml'
    path.write_text(json.dumps(scenario), 'utf-8')
    command = ['run', str(path), '--out', str(tmp_path)]
    output = ' '.join(CliRunner().invoke(main, command).output.split())
    assert 'as with gloo for torch; TCP, as with MPI or sockets for mpi' in output
    output = CliRunner().invoke(main, [*command, '--set', 'cluster.messaging=eager']).output
    assert 'different libraries' not in output
