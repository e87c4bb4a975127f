"""CPU time of one step of a parallel plan, against simulating every flow, and of the search."""

from functools import partial
from pathlib import Path
from time import process_time

import pytest

from bosphorus import run
from bosphorus.simulator.cluster.devices.presets import GPUS
from bosphorus.simulator.cluster.networking.network import Network
from bosphorus.simulator.learning.profiles.transformers import gpt3_175b
from bosphorus.simulator.scenario.tools.planning import best_plans, load_open_scenario
from bosphorus.simulator.training.basics.gpus.plan import ParallelPlan
from bosphorus.simulator.training.basics.gpus.step import simulate_step
from bosphorus.topologies.boxes import gpu_nodes

SCENARIO = Path(__file__).parents[2] / 'scenarios' / 'parallelism' / 'llama3_70b.yaml'
DEEPSEEK_V3 = (
    'cluster.device.preset=GB200',
    'cluster.topology.gpu_nodes.gpus_per_node=64',
    'parallelism={precision: fp8, global_batch_size: 8192}',
    (
        'learning.simulate_as={transformer: {num_layers: 61, hidden_size: 7168, num_heads: 128, '
        'head_dim: 128, ffn_size: 18432, vocab_size: 129280, seq_length: 4096, gated: true, '
        'experts: 256, top_k: 8, expert_ffn_size: 2048, shared_experts: 1, dense_layers: 3, '
        'latent_attention: {q_rank: 1536, kv_rank: 512, rope_dim: 64}}}'
    ),
)


def timed(call):
    start = process_time()
    result = call()
    return process_time() - start, result


def test_speed_of_a_step_on_1024_gpus(benchmark):
    """Target: 1 s."""
    network = Network.of(gpu_nodes(workers=1024), hosts=1024, bandwidth=25e9, latency=2e-6)
    plan = ParallelPlan(8, 8, 16, 1536, virtual_stages=3, recompute='full')
    step = partial(simulate_step, gpt3_175b().architecture, plan, GPUS['a100_80gb'], network)
    step()  # load the compiled kernel
    seconds, reduced = benchmark.pedantic(timed, args=(step,), rounds=3)
    full_seconds, full = timed(partial(step, symmetry=False))
    print(
        f'\n1,024 GPUs: {seconds:.2f} s, {full_seconds / seconds:.0f} times faster than all flows'
    )
    assert reduced.seconds == pytest.approx(full.seconds, rel=0.001)
    assert full_seconds > 5 * seconds


def long_pipeline(system, stages, micro_batches):
    """Return five steps of Llama 3 8B in one of the two systems that split a model."""
    cluster = {'topology': {'gpu_nodes': {'workers': stages}}, 'device': 'a100_80gb'}
    learning = {'simulate_as': 'llama3_8b'}
    if system == 'parallelism':
        plan = {'pipeline': stages, 'global_batch_size': micro_batches}
        return {'stop': {'steps': 5}, 'cluster': cluster, 'learning': learning, system: plan}
    return {
        'stop': {'rounds': 5},
        'cluster': cluster,
        'learning': {**learning, 'batch_size': micro_batches},
        system: {'pipeline': {'stages': stages, 'micro_batches': micro_batches}},
    }


@pytest.mark.parametrize('system', ['parallelism', 'training'])
def test_speed_of_a_long_pipeline(tmp_path, system):
    """Target: 16 stages with 256 micro-batches take at most 3 times as long as with 16."""
    seconds = {16: [], 256: []}
    for turn in range(5):
        for micro_batches, times in seconds.items():
            scenario = long_pipeline(system, 16, micro_batches)
            folder = tmp_path / f'{micro_batches}-{turn}'
            times.append(timed(partial(run, scenario, out=folder, progress=False))[0])
    short, long = map(min, seconds.values())
    print(f'\n{system}: {long:.2f} s, {long / short:.1f} times as long as 16 micro-batches')
    assert long < 3 * short


@pytest.mark.parametrize('settings', [(), DEEPSEEK_V3], ids=['dense', 'experts'])
def test_speed_of_a_plan_search_for_512_gpus(benchmark, settings):
    """Target: 60 s, or 120 s with experts."""
    search = partial(best_plans, load_open_scenario(SCENARIO, settings), 10)
    seconds, (result, _) = benchmark.pedantic(timed, args=(search,), rounds=1)
    print(f'\n512 GPUs: {seconds:.1f} s, {result.simulated} of {result.fitting} plans simulated')
    print(result.ranking[0].plan)
    assert result.simulated < result.fitting / 10


def test_skipping_equal_rounds_against_simulating_them(tmp_path):
    """Target: 160 billion tokens in 10 s."""
    scenario = {
        'cluster': {
            'topology': {'gpu_nodes': {'workers': 64, 'nic': 1}},
            'link': {'bandwidth': '25 Gb/s'},
            'device': 'A100',
            'faults': [{'node_failures': {'mtbf': '264 days', 'repair': '20 h'}}],
        },
        'learning': {'simulate_as': 'llama3_8b'},
        'parallelism': {'zero': 3, 'recompute': 'full', 'data': 8, 'global_batch_size': 128},
        'training': 'all_reduce',
        'checkpoint': {'every': '30 min', 'save': '60 s', 'restart': '10 min', 'spare_nodes': 2},
    }

    def seconds_per_step(**sections):
        seconds, results = timed(partial(run, scenario | sections, out=tmp_path, progress=False))
        return seconds, seconds / results.runs[0].summary['rounds']

    seconds_per_step(stop={'steps': 1})  # load the compiled kernel
    _, full = seconds_per_step(stop={'steps': 500}, record={'all_rounds': True})
    seconds, skipping = seconds_per_step(stop={'tokens': '160B'})
    print(f'\n160B tokens: {seconds:.1f} s, {full / skipping:.0f} times faster than all rounds')
    assert full > 50 * skipping
