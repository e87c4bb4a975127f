"""A run on GPUs reports its steady state, and a range that contains published step times."""

import re

import pytest
from matplotlib.figure import Figure

import bosphorus
from bosphorus.analysis.reading.load import Loaded
from bosphorus.analysis.report.figures.main_figure import answer
from bosphorus.analysis.report.remarks import caveat_line
from bosphorus.analysis.report.study import Study
from bosphorus.analysis.values.run_values import value_of
from bosphorus.simulator.assembly.step_range import RING_ON_TWO_MACHINES

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings('ignore::bosphorus.BosphorusWarning')]

V100 = {'preset': 'V100', 'samples_per_second': 195}
WORKERS = 'cluster.topology.gpu_nodes.workers'


def scenario(nodes=(), *, gbps=10, model='vgg16', training='ddp', **cluster):
    """Return the two machines of horovod#2581, with changes."""
    topology = {'gpu_nodes': {'workers': 16, 'gpus_per_node': 8, 'nic': 1, **dict(nodes)}}
    defaults = {'link': {'bandwidth': f'{gbps} Gb/s'}, 'transport': 'tcp', 'device': V100}
    return {
        'cluster': {'topology': topology, **defaults, **cluster},
        'learning': {'simulate_as': model, 'batch_size': 32},
        'training': training,
    }


@pytest.fixture
def simulate(tmp_path_factory):
    def simulate(scenario, **more):
        folder = tmp_path_factory.mktemp('runs')
        return bosphorus.run(scenario | more, out=folder, progress=False, jobs=1)

    return simulate


@pytest.fixture
def summary(simulate):
    return lambda scenario, **more: simulate(scenario, **more).runs[0].summary


def width(summary):
    return summary['step_range']['high'] / summary['step_range']['low']


def test_the_range_contains_the_reported_throughput_of_two_machines(summary):
    result = summary(scenario())
    assert result['step_range']['low'] < 16 * 32 / 547 < result['step_range']['high']
    assert RING_ON_TWO_MACHINES in result['margins']


@pytest.mark.parametrize('gbps', [10, 40])
def test_the_range_reaches_a_simulated_ring_even_if_the_tree_is_hidden(summary, gbps):
    settings = {'gbps': gbps, 'transport': 'ideal', 'device': {'samples_per_second': 195}}
    tree = summary(scenario(**settings))['step_range']
    ring = summary(scenario(**settings, training={'ddp': {'algorithm': 'ring'}}))['step_range']
    assert 1.2 * tree['seconds'] < ring['seconds'] < tree['high']
    assert tree['ring'] == pytest.approx(ring['seconds'], rel=0.05)
    assert 'ring' not in ring


def test_exposed_communication_and_an_unmeasured_step_widen_the_range(summary):
    hidden, exposed = (summary(scenario(gbps=gbps, transport='ideal')) for gbps in (400, 10))
    preset = summary(scenario(gbps=400, transport='ideal', device='V100'))
    assert width(hidden) < 1.2 < 1.5 < width(preset) < 2 < width(exposed)
    assert RING_ON_TWO_MACHINES not in hidden['margins']


@pytest.mark.parametrize(
    ('transport', 'gbps', 'median'), [('ideal', 400, 5), ('ideal', 10, 41), ('tcp', 400, 19)]
)
def test_the_expected_error_is_that_of_similar_real_clusters(summary, transport, gbps, median):
    margins = ' '.join(summary(scenario(gbps=gbps, transport=transport))['margins'])
    assert re.findall(r'median of (\d+) %', margins) == [str(median)]


@pytest.fixture
def profile(tmp_path):
    file = tmp_path / 'profile.yaml'
    file.write_text(
        'name: mine\npeak_flops: 312 Tflop/s\nsustained_flops: 139 Tflop/s\nmemory: 80 GB\n'
        'memory_bandwidth: 2 TB/s\n'
    )
    return str(file)


def test_the_speed_of_a_profile_is_not_a_measured_step(summary, profile):
    def run_on(device, **options):
        return summary(scenario({'workers': 8}, model='resnet50', device=device, **options))

    flat, predicted = run_on({'profile': profile}), run_on('A100')
    assert flat['step_range']['high'] > predicted['step_range']['seconds']
    assert 'one speed for all models' in ' '.join(flat['margins'])
    measured = {'profile': profile, 'samples_per_second': 1000}
    assert width(run_on(measured)) < 1.2
    compressed = run_on(measured, training={'ddp': {'compression': ['powersgd']}})
    assert 'time of compression can be wrong' in ' '.join(compressed['margins'])


def test_waiting_for_stragglers_is_not_communication(summary):
    stragglers = {'lognormal': {'sigma': 1.0}}
    result = summary(scenario({'workers': 8}, stragglers=stragglers), stop={'rounds': 10})
    assert width(result) < 1.2


@pytest.mark.parametrize(
    ('nodes', 'gbps', 'tools'),
    [
        ({}, 25, ['iperf3']),
        ({}, 10, []),
        ({'tcp_bandwidth': '12 Gb/s'}, 25, []),
        ({'workers': 8, 'intra_node_link': 'pcie', 'intra_node_bandwidth': '8 GB/s'}, 25, ['nccl']),
        ({'workers': 8, 'intra_node_link': 'pcie', 'pcie_efficiency': 0.01}, 25, []),
    ],
)
def test_only_an_assumed_rate_that_decides_the_step_is_to_be_measured(summary, nodes, gbps, tools):
    margins = ' '.join(summary(scenario(nodes, gbps=gbps))['margins'])
    assert [tool for tool in ('iperf3', 'nccl') if tool in margins] == tools


@pytest.mark.parametrize('measured', [{}, {'intra_node_bandwidth': '8 GB/s'}])
def test_pcie_within_a_site_is_to_be_measured_until_it_is_stated(summary, measured):
    cluster = {'topology': {'multi_site': {'sites': 1, **measured}}, 'device': 'l40s'}
    learning = {'simulate_as': 'bert_large', 'batch_size': 4}
    result = summary({'cluster': cluster, 'learning': learning, 'training': 'ddp'})
    assert ('multi_site.intra_node_bandwidth`.' in ' '.join(result['margins'])) == (not measured)


def test_the_caveat_and_the_figure_show_that_a_second_machine_may_not_help(simulate):
    results = simulate(scenario(gbps=100), vary={WORKERS: [8, 16]})
    study = Study.of(Loaded(results.runs, ()))
    assert 'with a slower network, 8 workers would beat 16' in caveat_line(study)
    slow = scenario({'tcp_bandwidth': '9 Gb/s'}, gbps=100)
    one, two = sorted(results.runs, key=lambda run: run.summary['samples'])
    assert value_of('throughput', simulate(slow).runs[0]) < value_of('throughput', one)

    ax = Figure().subplots()
    answer(study).panels[0].draw(ax)
    [band] = ax.collections
    ends = [16 * 32 / two.summary['step_range'][end] for end in ('high', 'low')]
    assert band.get_paths()[0].get_extents().intervaly == pytest.approx(ends)


def test_overlapping_ranges_alone_reverse_nothing(simulate):
    variants = {'plain': {}, 'half': {'training': {'ddp': {'compression': ['float16']}}}}
    runs = simulate(scenario(), variants=variants).runs
    ranges = [run.summary['step_range'] for run in runs]
    assert max(ends['low'] for ends in ranges) < min(ends['high'] for ends in ranges)
    assert 'reverses' not in caveat_line(Study.of(Loaded(runs, ())))


@pytest.mark.parametrize(
    ('servers', 'training'),
    [
        (2, {'parameter_server': {'buckets': 16}}),
        (0, {'gossip': {'protocol': {'push_sum': {'staleness': 1}}}}),
        (0, {'gossip': {'protocol': {'push_sum': {'staleness': 3}}}}),
    ],
)
def test_the_default_run_has_the_throughput_of_a_long_one(simulate, summary, servers, training):
    nodes = {'workers': 2, 'gpus_per_node': 1, 'servers': servers}
    settings = {'model': {'parameters': '100M'}, 'device': {'step_time': '50 ms'}}
    job = scenario(nodes, training=training, transport='ideal', **settings)
    short, long = (summary(job, stop={'rounds': n})['simulated_seconds'] for n in (24, 72))
    seconds = (long - short) / 48
    [run] = simulate(job).runs
    assert value_of('time_per_round', run) == pytest.approx(seconds, rel=0.01)
    assert value_of('throughput', run) == pytest.approx(64 / seconds, rel=0.01)
    assert run.summary['samples_per_second'] == value_of('throughput', run)
