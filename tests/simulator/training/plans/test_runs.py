"""Whole scenarios with `parallelism`: one worker or several, timing-only or with a small model."""

import json
from itertools import count

import pytest

from bosphorus.simulator.assembly.predictions import memory_requirements
from bosphorus.simulator.assembly.setup import build_run_info
from bosphorus.simulator.diagnostics.errors import ScenarioError
from bosphorus.simulator.keys.sections.parallelism import Parallelism
from bosphorus.simulator.recording import Identity, RunFolder
from bosphorus.simulator.runner import execute
from bosphorus.simulator.scenario import RunSpec
from bosphorus.simulator.scenario.load import load_text
from bosphorus.simulator.training.algorithms.parallel import single_worker
from tests.algorithms import NOT_FEDERATED

ONE_WORKER = """
stop: {steps: 4}
cluster:
  topology: {gpu_nodes: {workers: 16}}
  link: {bandwidth: 200 Gb/s, latency: 2 us}
  device: a100_80gb
learning: {simulate_as: gpt3_1b}
parallelism: {tensor: 2, pipeline: 2, global_batch_size: 32}
"""
SITES = """
stop: {steps: 4}
cluster:
  topology: {multi_site: {sites: 4, gpus_per_site: 8, wan_bandwidth: 1 Gb/s, wan_latency: 1 ms}}
  transport: ideal
  link: {bandwidth: 200 Gb/s, latency: 2 us}
  device: a100_80gb
learning: {simulate_as: gpt3_1b}
parallelism: {tensor: 2, pipeline: 2, global_batch_size: 64}
training: all_reduce
"""
SMALL_MODEL = {
    'learning.data': 'digits',
    'learning.model': 'linear',
    'learning.optimizer': {'sgd': {'lr': 0.5}},
}
RING_BYTES = 2 * 3 / 4 * 2 * 1.316e9  # per worker, for GPT-3 1.3B in half precision


def spec_of(text, settings=None):
    sets = [f'{key}={json.dumps(value)}' for key, value in (settings or {}).items()]
    (spec,) = load_text(text, sets=sets)
    return spec


@pytest.fixture
def run(tmp_path):
    numbers = count()

    def run(text, settings=None):
        folder, spec = tmp_path / str(next(numbers)), spec_of(text, settings)
        with RunFolder(folder).writing(Identity('0' * 12, 'a', 'base', {}, 0, '')):
            return execute(spec, folder)

    return run


def test_timing_only_run_reports_the_step_and_no_loss(run):
    summary = run(ONE_WORKER)
    seconds, details = summary['step_seconds'], summary['parallelism']
    assert summary['simulated_seconds'] == pytest.approx(4 * seconds)
    assert summary['predicted']['step_seconds'] == pytest.approx(seconds)
    assert summary['tokens_per_second'] == pytest.approx(32 * 2048 / seconds)
    flops_per_token = 6 * 1.311e9 + 12 * 24 * 2048 * 2048
    mfu = summary['tokens_per_second'] * flops_per_token / (16 * 312e12)
    assert summary['mfu'] == pytest.approx(mfu, rel=0.002)
    assert details['plan']['data'] == 4
    assert sum(details['step'].values()) == pytest.approx(seconds)
    assert sum(details['memory'].values()) == pytest.approx(summary['peak_memory_bytes'])
    assert not {'train_loss', 'test_loss', 'test_accuracy', 'warnings'} & summary.keys()


def test_resolved_scenario_stays_timing_only():
    spec = spec_of(ONE_WORKER)
    assert list(spec.resolved['learning']) == ['simulate_as']
    assert RunSpec.of(spec.resolved).scenario.timing_only


@pytest.mark.slow
@pytest.mark.parametrize('stop', [{'steps': 731}, {'time': '300 s'}])
def test_steady_state_agrees_with_simulating_every_step(run, stop, monkeypatch):
    text = ONE_WORKER.replace('{steps: 4}', json.dumps(stop))
    strides = run(text)
    monkeypatch.setattr(single_worker, 'RECORDS', 10**9)
    every_step = run(text)
    assert strides['rounds'] == every_step['rounds'] > 200
    for key in ('simulated_seconds', 'step_seconds', 'mfu'):
        assert strides[key] == pytest.approx(every_step[key], rel=1e-9)


def test_reused_step_agrees_with_a_new_simulation_per_step(run):
    resimulated = run(ONE_WORKER, {'cluster.stragglers': {'lognormal': {'sigma': 0}}})
    assert resimulated['step_seconds'] == pytest.approx(run(ONE_WORKER)['step_seconds'])


def test_small_model_supplies_convergence_without_changing_the_time(run):
    summary = run(ONE_WORKER, SMALL_MODEL)
    assert summary['test_accuracy'] > 0.3
    assert summary['step_seconds'] == pytest.approx(run(ONE_WORKER)['step_seconds'])


CHANGES = {
    'ddp_buckets': True,
    'tensor': 4,
    'pipeline': 4,
    'data': 2,
    'global_batch_size': 64,
    'micro_batch_size': 2,
    'schedule': 'gpipe',
    'virtual_stages': 2,
    'layers': [16, 8],
    'zero': 1,
    'recompute': 'full',
    'sequence_parallel': True,
    'flash_attention': False,
    'algorithm': 'tree',
    'order': 'tp-pp-dp',
    'context': 2,
    'expert': 2,
    'expert_tensor': 2,
    'expert_imbalance': 1.5,
    'precision': 'fp8',
    'tensor_overlap': True,
    'lora': True,
}
SIZES = {'num_layers': 4, 'hidden_size': 1024, 'num_heads': 8, 'vocab_size': 8192}
EXPERTS = {
    'learning.simulate_as': {'transformer': {**SIZES, 'seq_length': 1024, 'experts': 8, 'top_k': 2}}
}
PREREQUISITES = {
    'algorithm': {'parallelism.order': 'tp-pp-dp', 'parallelism.algorithm': 'ring'},  # two nodes
    'expert': EXPERTS,
    'expert_tensor': EXPERTS,
    'expert_imbalance': EXPERTS | {'parallelism.expert': 2},
    'precision': {'cluster.device': 'H100'},
    'tensor_overlap': {'parallelism.sequence_parallel': True},
}


@pytest.mark.slow
@pytest.mark.parametrize('key', [key for key in Parallelism.model_fields if key != 'check_memory'])
def test_every_key_changes_time_or_memory(run, run_once, key):
    shared = {'training': 'all_reduce', 'stop.steps': 1, **PREREQUISITES.get(key, {})}
    before = run_once(run, ONE_WORKER, shared)
    after = run(ONE_WORKER, shared | {f'parallelism.{key}': CHANGES[key]})
    assert any(before[name] != after[name] for name in ('step_seconds', 'peak_memory_bytes'))


@pytest.mark.parametrize(
    ('settings', 'expected'),
    [
        ({'parallelism.pipeline': 3}, "2 x 3 = 6 does not divide the cluster's 16 GPUs"),
        ({'parallelism.global_batch_size': 30}, '4 x 1 = 4, found 30. Use 32'),
        ({'parallelism.layers': [10, 10]}, "model's 24 layers, found 20"),
        ({'parallelism.virtual_stages': 14}, "28 exceeds the model's 24 layers"),
        ({'parallelism.virtual_stages': 2, 'parallelism.global_batch_size': 20}, 'multiple of 8'),
        (
            {'parallelism.virtual_stages': 2, 'parallelism.schedule': 'gpipe'},
            'requires `schedule: 1f1b`',
        ),
        (
            {'learning.simulate_as': 'gpt2_xl'},
            '25 attention heads (25 key-value heads) cannot be split',
        ),
        ({'learning.simulate_as': 'resnet50'}, 'decoder-only transformer'),
        ({'learning.simulate_as': 'gpt3_175b'}, 'Increase `tensor` or `pipeline`'),
        ({'parallelism.data': 2}, '2 workers of 8 GPUs'),
        ({'parallelism.expert': 2}, 'requires a mixture of experts'),
        ({'stop.accuracy': 0.9}, 'requires a trained model'),
        ({'training': {'pipeline': {'stages': 2}}}, 'cannot be combined'),
        (
            {
                'learning.simulate_as': 'gpt3_7b',
                'parallelism.micro_batch_size': 32,
                'parallelism.global_batch_size': 256,
            },
            '`recompute: full` (',
        ),
    ],
)
def test_rejection_gives_numbers_and_a_remedy(settings, expected):
    with pytest.raises(ScenarioError) as error:
        spec_of(ONE_WORKER, settings)
    assert expected in str(error.value)


@pytest.mark.parametrize(
    ('settings', 'expected'),
    [({}, 450e9), ({'cluster.topology.gpu_nodes.intra_node_bandwidth': '64 GB/s'}, 64e9)],
)
def test_the_gpu_supplies_the_default_intra_node_bandwidth(settings, expected):
    scenario = spec_of(ONE_WORKER.replace('a100_80gb', 'H100'), settings).scenario
    assert scenario.cluster.topology.options['intra_node_bandwidth'] == expected


def test_a_device_profile_is_required():
    with pytest.raises(ScenarioError, match='requires a device profile'):
        spec_of(ONE_WORKER.replace('a100_80gb', '{speed: 100 TFLOPS}'))


def test_learning_keys_of_a_timing_only_run_get_a_warning():
    (warning,) = spec_of(ONE_WORKER, {'learning.batch_size': 8}).warnings
    assert warning.startswith('`learning.batch_size` has no effect')


@pytest.mark.slow
def test_slow_gpu_fault_straggler_and_override_agree(run):
    fault = {'slow_device': {'devices': 5, 'factor': 2, 'at': '0 s'}}
    by_fault = run(ONE_WORKER, {'cluster.faults': [fault]})
    by_straggler = run(ONE_WORKER, {'cluster.stragglers.slow_nodes': {'factor': 2, 'nodes': [5]}})
    half = spec_of(ONE_WORKER).scenario.cluster.device.device_profile().sustained_flops / 2
    by_speed = run(ONE_WORKER, {'cluster.overrides.devices.5.speed': f'{half} flop/s'})
    assert by_fault['step_seconds'] > 1.4 * run(ONE_WORKER)['step_seconds']
    assert by_fault['step_seconds'] == pytest.approx(by_straggler['step_seconds'])
    assert by_fault['step_seconds'] == pytest.approx(by_speed['step_seconds'])


@pytest.mark.slow
def test_slow_link_fault_agrees_with_a_slower_link(run):
    fault = {'slow_link': {'links': '3-18', 'factor': 100, 'at': '0 s'}}
    by_fault = run(ONE_WORKER, {'cluster.faults': [fault]})
    by_override = run(ONE_WORKER, {'cluster.overrides.links': {'3-18': {'bandwidth': '2 Gb/s'}}})
    assert by_fault['step_seconds'] > 1.1 * run(ONE_WORKER)['step_seconds']
    assert by_fault['step_seconds'] == pytest.approx(by_override['step_seconds'])


@pytest.mark.slow
@pytest.mark.parametrize(
    'fault', [{'device_down': {'devices': 9}}, {'link_down': {'links': '3-18'}}]
)
def test_an_outage_pauses_the_whole_worker(run, fault):
    ((name, options),) = fault.items()
    paused = run(
        ONE_WORKER, {'cluster.faults': [{name: {**options, 'at': '0.1 s', 'until': '7.1 s'}}]}
    )
    assert paused['simulated_seconds'] == pytest.approx(run(ONE_WORKER)['simulated_seconds'] + 7)


def test_sites_exchange_gradients_over_the_wide_area_links(run):
    summary = run(SITES)
    assert summary['parallelism']['workers'] == 4
    assert summary['parallelism']['step']['outside'] == pytest.approx(RING_BYTES / 125e6, rel=0.01)
    assert summary['tokens_per_second'] == pytest.approx(4 * 16 * 2048 / summary['step_seconds'])


def test_a_plan_can_run_despite_the_memory_estimate():
    settings = {'learning.simulate_as': 'gpt3_175b', 'parallelism.check_memory': False}
    (warning,) = spec_of(ONE_WORKER, settings).warnings
    assert 'Not enough memory' in warning


@pytest.mark.parametrize(('gpus', 'domain'), [(8, 72), (144, 72), (128, 64)])
def test_a_gb200_node_is_its_nvlink_domain(gpus, domain):
    settings = {'cluster.device': 'GB200', 'cluster.topology.gpu_nodes.workers': gpus}
    spec = spec_of(ONE_WORKER, settings | {'parallelism.global_batch_size': gpus})
    assert spec.scenario.cluster.topology.options['gpus_per_node'] == domain


def test_a_timing_only_run_computes_no_gradient(run, monkeypatch):
    monkeypatch.setattr('bosphorus.simulator.learning.gradients.pool.compute_batch', None)
    assert run(SITES, {'training': {'diloco': {'inner_steps': 2}}})['rounds'] == 2


@pytest.mark.slow
@pytest.mark.parametrize(('nic', 'links'), [('per_gpu', 8), ('per_node', 1)])
def test_each_gpu_sends_its_own_shard(run, nic, links):
    topology = {'gpu_nodes': {'workers': 32, 'nic': nic}}
    summary = run(SITES, {'cluster.topology': topology, 'parallelism.data': 2})
    expected = RING_BYTES / (links * 0.9 * 25e9)  # the efficiency of the A100's cards
    assert summary['parallelism']['step']['outside'] == pytest.approx(expected, rel=0.01)


@pytest.mark.slow
def test_local_steps_and_compression_cut_the_time_between_sites(run):
    def outside(training):
        return run(SITES, {'training': training})['parallelism']['step']['outside']

    every_step = outside('all_reduce')
    assert outside({'diloco': {'inner_steps': 4}}) == pytest.approx(every_step / 4, rel=0.01)
    assert outside({'all_reduce': {'compression': [{'top_k': {'ratio': 0.01}}]}}) < every_step / 5


@pytest.mark.slow
def test_attack_and_robust_rule_apply_to_groups(run):
    attack = {'count': 1, 'attack': {'sign_flip': {'factor': 10}}}
    settings = {**SMALL_MODEL, 'stop.steps': 12, 'adversary.workers': attack}
    robust = run(SITES, {**settings, 'training': {'all_reduce': {'aggregation': 'median'}}})
    assert robust['test_accuracy'] > 0.5 > run(SITES, settings)['test_accuracy']


@pytest.mark.slow
def test_a_crash_of_any_gpu_stops_its_worker(run):
    def with_crash(gpu):
        churn = {'churn': {'devices': gpu, 'at': '40 s', 'until': '100 s'}}
        return run(SITES, {**SMALL_MODEL, 'stop.steps': 8, 'cluster.faults': [churn]})

    first, other = with_crash(8), with_crash(13)
    assert other['samples'] == first['samples']
    assert other['simulated_seconds'] > 8 * run(SITES)['step_seconds'] + 50
    assert other['simulated_seconds'] == pytest.approx(first['simulated_seconds'])


@pytest.mark.slow
@pytest.mark.parametrize(
    'training',
    [*NOT_FEDERATED, 'fedavg', {'all_reduce': {'buckets': 4}}],
    ids=str,
)
def test_training_algorithms_run_between_groups(run, training):
    servers = 3 if training == 'guanyu' else 1
    text = SITES.replace('{steps: 4}', '{rounds: 3}')
    text = text.replace('sites: 4,', f'sites: 4, servers: {servers},')
    summary = run(text, {'training': training})
    assert summary['rounds'] == 3
    assert summary['bytes'] > 1e7
    assert 0 < summary['mfu'] < 0.6


@pytest.mark.parametrize(
    ('optimizer', 'state'),  # bytes per parameter: a float32 master copy, and 4 per moment
    [
        (None, 12),
        ('adam', 12),
        ({'sgd': {'lr': 0.1}}, 4),
        ({'sgd': {'lr': 0.1, 'momentum': 0.9}}, 8),
    ],
)
def test_memory_follows_the_optimizer_and_includes_the_outer_state(optimizer, state):
    settings = {'training': 'diloco'}
    if optimizer:
        settings |= SMALL_MODEL | {'learning.optimizer': optimizer}
    scenario = spec_of(SITES, settings).scenario
    memory = memory_requirements(scenario, build_run_info(scenario))[0].bytes
    assert memory['optimizer'] == state * memory['parameters'] / 2
    # The outer momentum in float32 and the starting point in half precision, over 8 GPUs
    assert memory['algorithm state'] == pytest.approx(6 * 1.316e9 / 8, rel=0.01)


@pytest.mark.parametrize(
    ('settings', 'message'),
    [
        ({'parallelism.pipeline': 3, 'parallelism.data': 1}, 'does not divide'),
        ({'parallelism.data': 64}, 'does not divide'),
        ({'learning.simulate_as': 'resnet50'}, 'decoder-only transformer'),
        ({'cluster.device': None}, 'requires a device profile'),
    ],
)
def test_a_default_f_does_not_hide_an_invalid_plan(settings, message):
    robust = {
        'training': {'all_reduce': {'aggregation': 'trimmed_mean'}},
        'adversary': {'workers': {'count': 1, 'attack': 'sign_flip'}},
    }
    with pytest.raises(ScenarioError, match=message):
        spec_of(SITES, robust | settings)
