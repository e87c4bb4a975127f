"""The `per_step` straggler, against closed forms and against runs with other step times."""

import json

import numpy as np
import pytest
from scipy import integrate, stats

import bosphorus
from bosphorus.simulator.registry import STRAGGLERS
from bosphorus.simulator.seeds import Seeds
from tests.algorithms import DATA_PARALLEL, count_servers, limit_inner_steps, read_properties
from tests.recorded_warnings import recorded_warnings
from tests.simulator.resume.conftest import assert_resumes, digits

pytestmark = pytest.mark.usefixtures('empty_results_folder')

slow = pytest.mark.slow
FAST_LINK = {'bandwidth': '1 PB/s', 'latency': 0}
SMALL_MODEL = {'data': 'blobs', 'model': {'mlp': {'hidden': [8, 8]}}, 'optimizer': 'sgd'}
GPU_NODE = {'topology': {'gpu_nodes': {'workers': 8}}, 'device': 'a100_80gb'}


def model(devices=2, **options):
    return STRAGGLERS.read({'per_step': options})(Seeds(1), devices)


def run(scenario, **per_step):
    cluster = scenario['cluster'] | ({'stragglers': {'per_step': per_step}} if per_step else {})
    [result] = bosphorus.run(scenario | {'cluster': cluster}, progress=False).runs
    return result


def seconds(scenario, **per_step):
    return run(scenario, **per_step).summary['simulated_seconds']


def star(training, *, workers=4, servers=0, rounds=3, step_time='10 ms', link=FAST_LINK):
    return {
        'stop': {'rounds': rounds},
        'cluster': {
            'topology': {'star': {'workers': workers, 'servers': servers}},
            'link': link,
            'device': {'step_time': step_time},
        },
        'learning': SMALL_MODEL,
        'training': training,
    }


@pytest.mark.parametrize(
    ('options', 'expected'),
    [
        ({'factor': {'exponential': {'mean': 3}}}, stats.expon(scale=1.5)),
        ({'factor': {'uniform': {'low': 1, 'high': 3}}}, stats.uniform(0.5, 1)),
        ({'factor': {'lognormal': {'median': 2, 'sigma': 0.4}}}, stats.lognorm(0.4)),
        ({'delay': {'normal': {'mean': 0, 'std': '200 ms'}}}, stats.halfnorm(0.5, 0.2)),
        ({'factor': 2, 'delay': {'exponential': {'mean': '2 s'}}}, stats.expon(1, 2)),
    ],
)
def test_step_times_follow_their_distribution(options, expected):
    straggler = model(**options)
    times = [straggler(0, 0.0, 0.5) for _ in range(3000)]
    assert stats.kstest(times, expected.cdf).pvalue > 0.001


def test_factor_and_delay_are_independent():
    straggler = model(
        factor={'uniform': {'low': 1, 'high': 2}}, delay={'uniform': {'low': '1 s', 'high': '2 s'}}
    )
    times = [straggler(0, 0.0, 1.0) for _ in range(3000)]
    assert stats.kstest(times, stats.triang(0.5, 2, 2).cdf).pvalue > 0.001


@pytest.mark.parametrize(('nodes', 'slowed'), [(2, [2]), ('1..2', [1, 2]), ([0, 3], [0, 3])])
def test_measured_delays_reach_only_the_listed_nodes(nodes, slowed):
    straggler = model(4, delay={'choice': {'values': ['1 s', '3 s']}}, nodes=nodes)
    for device in range(4):
        times = {straggler(device, 0.0, 0.5) for _ in range(40)}
        assert times == ({1.5, 3.5} if device in slowed else {0.5})


def test_a_half_normal_without_spread_is_zero():
    assert model(delay={'normal': {'mean': 0, 'std': 0}})(0, 0.0, 0.5) == 0.5


@pytest.mark.parametrize(
    ('cluster', 'message'),
    [
        ({'stragglers': {'per_step': {'nodes': 0}}}, 'Set `factor` or `delay`'),
        ({'stragglers': {'per_step': {'delay': '1 s', 'nodes': [4]}}}, r'numbers are 0\.\.3'),
        ({'stragglers': {'per_step': {'factor': 0}}}, 'greater than 0'),
        ({'stragglers': {'per_step': {'delay': '-1 ms'}}}, 'per_step.delay'),
        ({'stragglers': {'per_step': {'factor': {'choice': {'values': [0, 1]}}}}}, 'positive'),
        ({'stragglers': {'sleep': {'delay': '5 ms'}}}, 'per_step: {delay: 5 ms'),
        ({'stragglers': {'half-normal': {'std': '5 ms'}}}, 'normal: {mean: 0'),
        ({'stragglers': {'exponential': {'mean': '5 ms'}}}, 'delay: {exponential: {mean: 5 ms}}'),
        ({'stragglers': {'shifted_exponential': {'mean': 1}}}, 'Use `exponential`'),
        ({'stragglers': {'bernoulli': {'p': 0.1}}}, 'per_step: {factor: {choice'),
        ({'stragglers': {'per_step': {'delay': '1 s', 'probability': 0.1}}}, 'delay: {choice'),
        ({'device': {'step_time': ['1 s', '2 s']}}, 'step_time.*per_step'),
        ({'device': {'step_time': {'exponential': {'mean': '1 s'}}}}, 'step_time.*per_step'),
        ({'overrides': {'devices': {0: {'step_time': {'choice': [1, 2]}}}}}, 'per_step'),
    ],
)
def test_invalid_step_times_are_rejected_with_a_remedy(cluster, message):
    scenario = star('all_reduce')
    with pytest.raises(bosphorus.BosphorusError, match=message):
        run(scenario | {'cluster': scenario['cluster'] | cluster})


def moments_of_maximum(distribution, count):
    """Return the mean and standard deviation of the maximum of *count* non-negative samples."""

    def tail(x):
        return 1 - distribution.cdf(x) ** count

    end = distribution.ppf(1 - 1e-12)
    mean = integrate.quad(tail, 0, end)[0]
    return mean, np.sqrt(integrate.quad(lambda x: 2 * x * tail(x), 0, end)[0] - mean**2)


@slow
@pytest.mark.parametrize('training', ['parameter_server', 'all_reduce'])
@pytest.mark.parametrize(
    ('options', 'step', 'closed_form'),
    [
        ({'factor': {'exponential': {'mean': 1}}}, stats.expon(), sum(1 / k for k in range(1, 9))),
        ({'delay': {'uniform': {'low': 0, 'high': '3 s'}}}, stats.uniform(1, 3), 1 + 3 * 8 / 9),
        ({'delay': {'normal': {'mean': 0, 'std': '2 s'}}}, stats.halfnorm(1, 2), None),
    ],
    ids=['exponential', 'uniform', 'half_normal'],
)
def test_a_synchronous_round_takes_the_expected_maximum(training, options, step, closed_form):
    rounds, servers = 1000, int(training == 'parameter_server')
    scenario = star(training, workers=8, servers=servers, rounds=rounds, step_time='1 s')
    scenario |= {'learning': {'simulate_as': {'parameters': 1000}}, 'record': {'messages': False}}
    mean, deviation = moments_of_maximum(step, 8)
    expected = pytest.approx(closed_form or mean, abs=3.5 * deviation / np.sqrt(rounds))
    assert seconds(scenario, **options) / rounds == expected


@slow
@pytest.mark.parametrize('name', DATA_PARALLEL)
def test_every_algorithm_treats_a_constant_as_a_longer_step(name):
    options = dict(read_properties(name).example) | limit_inner_steps(name, 24)
    servers = {'guanyu': 3, 'hierarchical_fedavg': 2}.get(name, count_servers(name))
    scenario = star({name: options}, workers=8, servers=servers, link={'bandwidth': '1 MB/s'})
    scenario['learning'] = SMALL_MODEL | {'batch_size': 20}  # a partial batch would be shorter
    step_times = {'0..7': {'step_time': '10 ms'}, 2: {'step_time': '50 ms'}}
    longer = scenario | {'cluster': scenario['cluster'] | {'overrides': {'devices': step_times}}}
    expected = pytest.approx(seconds(longer), rel=1e-6)
    assert seconds(scenario, factor=5, nodes=2) == expected
    if name != 'btard':  # its validators recompute gradients, which are not delayed
        assert seconds(scenario, factor=2, delay='30 ms', nodes=2) == expected


@slow
def test_the_default_period_of_gossip_follows_the_delay():
    scenario = star({'gossip': {'protocol': 'push'}})
    longer = star({'gossip': {'protocol': 'push'}}, step_time='50 ms')
    assert seconds(scenario, delay='40 ms') == pytest.approx(seconds(longer), rel=1e-6)


def plan(training='single_worker', workers=8, **degrees):
    return {
        'stop': {'steps': 3},
        'cluster': GPU_NODE | {'topology': {'gpu_nodes': {'workers': workers}}},
        'learning': {'simulate_as': 'gpt3_1b'},
        'parallelism': {'global_batch_size': workers, **degrees},
        'training': training,
    }


def on_gpus(training, workers=8, **cluster):
    topology = {'gpu_nodes': {'workers': workers, 'nic': 1}}
    return {
        'stop': {'rounds': 3},
        'cluster': GPU_NODE | {'topology': topology} | cluster,
        'learning': {'simulate_as': 'resnet50', 'batch_size': 8},
        'training': training,
    }


SLOW_LINK = {'bandwidth': '100 kB/s'}
ACCUMULATING = {'learning': SMALL_MODEL | {'gradient_accumulation_steps': 4}}
STEPS = {  # each has three steps
    'buckets': on_gpus('ddp', 16),
    'server_buckets': star({'parameter_server': {'buckets': 3}}, servers=1, link=SLOW_LINK),
    'worker_per_node': on_gpus('ddp', 16, worker_per_node=True),
    'worker_per_node_without_buckets': on_gpus('all_reduce', 16, worker_per_node=True),
    'local_steps': star({'all_reduce': {'local_steps': 3}}, rounds=1),
    'accumulation': star('all_reduce') | ACCUMULATING,
    'pipeline': star({'pipeline': {'stages': 2, 'micro_batches': 4}}),
    'tensor_parallel': star({'tensor_parallel': {'degree': 2}}),
    'model_parallel': star({'model_parallel': {'placement': 'hash'}}),
    'plan': plan(tensor=2, pipeline=2, data=2),
    'sharded_plan': plan(data=8, zero=3),
    'plans': plan('all_reduce', 16, tensor=2, pipeline=2, data=2),
}


@slow
@pytest.mark.parametrize('name', STEPS)
def test_a_delay_of_all_devices_adds_to_each_step_once(name):
    scenario = STEPS[name]
    expected = pytest.approx(seconds(scenario) + 3 * 0.25, rel=1e-6)
    assert seconds(scenario, delay='250 ms') == expected
    assert seconds(scenario, delay={'choice': {'values': ['250 ms']}}) == expected


@slow
@pytest.mark.parametrize('name', STEPS)
def test_a_constant_factor_equals_slow_nodes(name):
    scenario = STEPS[name]
    slow_nodes = {'stragglers': {'slow_nodes': {'factor': 3, 'nodes': [0]}}}
    expected = seconds(scenario | {'cluster': scenario['cluster'] | slow_nodes})
    assert seconds(scenario, factor=3, nodes=0) == pytest.approx(expected, rel=1e-9)


@slow
@pytest.mark.parametrize('gpu', [0, 1, 7])
def test_one_delayed_gpu_delays_the_step_of_a_plan(gpu):
    scenario = plan(tensor=2, data=4)
    nominal, delayed = run(scenario).summary, run(scenario, delay='250 ms', nodes=gpu).summary
    assert delayed['step_seconds'] == pytest.approx(nominal['step_seconds'] + 0.25, rel=1e-3)
    growth = {
        part: time - nominal['parallelism']['step'][part]
        for part, time in delayed['parallelism']['step'].items()
    }
    assert growth == pytest.approx(dict.fromkeys(growth, 0) | {'compute': 0.25}, abs=1e-3)


@slow
def test_the_passes_of_a_pipeline_step_share_one_factor():
    scenario = star({'pipeline': {'stages': 2, 'micro_batches': 4}}, workers=2, rounds=5)
    spans = run(scenario, factor={'exponential': {'mean': 1}}).table('spans')
    passes = spans[spans.operation == 'forward']
    durations = (passes.end_ns - passes.start_ns).groupby([passes.device, passes.step])
    assert (durations.max() - durations.min()).max() <= 2
    assert durations.mean().nunique() == 10


@slow
def test_a_pipeline_does_not_count_a_delay_as_a_wait():
    spans = run(STEPS['pipeline'], delay='250 ms').table('spans')
    for _, own in spans.sort_values(['start_ns', 'end_ns']).groupby('device'):
        assert (own.start_ns.to_numpy()[1:] >= own.end_ns.to_numpy()[:-1] - 1).all()


@slow
def test_a_delay_is_part_of_the_gradient_span():
    spans = run(star('all_reduce'), delay='40 ms', nodes=1).table('spans')
    spans = spans[spans.operation == 'gradient']
    durations = ((spans.end_ns - spans.start_ns) / 1e9).groupby(spans.device).mean()
    assert durations.tolist() == pytest.approx([0.01, 0.05, 0.01, 0.01])


@slow
def test_a_replayed_trace_is_delayed_once_per_execution(tmp_path):
    nodes = [
        {'id': k, 'type': 'COMP_NODE', 'duration_micros': 100, 'data_deps': [*range(k)]}
        for k in range(3)
    ]
    (tmp_path / 'trace.json').write_text('\n'.join(map(json.dumps, nodes)))
    scenario = {
        'cluster': {'topology': {'star': {'workers': 2}}},
        'training': {'execution_trace': {'path': str(tmp_path / 'trace.json'), 'repeat': 2}},
    }
    assert seconds(scenario, factor=2, delay='1 ms', nodes=1) == pytest.approx(2 * 1.6e-3)


@slow
def test_a_resumed_run_has_the_same_step_times(tmp_path):
    random = {'factor': {'exponential': {'mean': 1}}, 'delay': {'exponential': {'mean': '1 ms'}}}
    training = {'parameter_server': {'sync': 'asp'}}
    assert_resumes(digits(training, cluster={'stragglers': {'per_step': random}}), tmp_path)


RING = {
    'cluster': {
        'topology': {'star': {'workers': 4}},
        'link': {'bandwidth': '1 GB/s', 'latency': 0},
        'transport': 'ideal',
    },
    'training': {'collective': {'algorithm': 'ring', 'bytes': '4 MB', 'repeat': 2}},
}


@slow
def test_a_delay_holds_up_a_collective_without_work():
    with recorded_warnings() as caught:
        summary = run(RING, delay='5 ms', nodes=3).summary
    assert summary['collective']['seconds'] == pytest.approx(0.005 + 2 * 3 / 4 * 0.004)
    assert summary['simulated_seconds'] == pytest.approx(2 * summary['collective']['seconds'])
    assert seconds(RING, delay='5 ms') == pytest.approx(2 * (0.005 + 0.006))
    assert not caught


@slow
@pytest.mark.parametrize(
    ('options', 'key'),
    [({'factor': 2}, 'stragglers`'), ({'factor': 2, 'delay': '1 ms'}, 'per_step.factor`')],
)
def test_a_factor_has_no_effect_on_a_collective_without_work(options, key):
    with pytest.warns(Warning, match=f'{key} has no effect'):
        run(RING, **options)


@slow
@pytest.mark.parametrize('name', ['per_step', 'slow_nodes'])
def test_a_server_as_the_only_straggler_gets_a_warning_whose_advice_works(name):
    scenario = star('parameter_server', servers=1)

    def outcome(**cluster):
        with recorded_warnings() as seen:
            time = seconds(scenario | {'cluster': scenario['cluster'] | cluster})
        return time, ' '.join(str(item.message) for item in seen)

    healthy, _ = outcome()
    time, warnings = outcome(stragglers={name: {'factor': 10, 'nodes': [4]}})
    assert time == healthy
    assert '{devices: {4: {speed: 1 Gflop/s}}}' in warnings
    assert outcome(overrides={'devices': {4: {'speed': '1 Gflop/s'}}})[0] > healthy
    assert 'only servers' not in outcome(stragglers={name: {'factor': 10, 'nodes': [3, 4]}})[1]
