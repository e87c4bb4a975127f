"""`lora` in `learning.simulate_as`: bytes, compute and memory."""

import pytest

import bosphorus
from bosphorus.simulator.diagnostics.errors import ScenarioError
from bosphorus.simulator.registry import PROFILES

# Llama 3 8B has 32 blocks, a width of 4096, keys and values of 1024, and 14336 hidden units.
QUERY_AND_VALUE = 32 * 8 * ((4096 + 4096) + (4096 + 1024))
WEIGHTS = 8_030_261_248
LLAMA = {'llama3_8b': {'seq_length': 128, 'lora': {'rank': 8}}}


@pytest.mark.parametrize(
    ('model', 'lora', 'expected'),
    [
        ('llama3_8b', {}, QUERY_AND_VALUE),
        ('llama3_8b', {'r': 16, 'target_modules': 'all-linear'}, 41_943_040),
        ('llama3_8b', {'target_modules': ['down_proj']}, 32 * 8 * (14336 + 4096)),
        ('gpt2', {'rank': 8}, 294_912),
        ('bert_base', {'rank': 8}, 294_912),
    ],
)
def test_only_the_adapters_are_trained(model, lora, expected):
    profile = PROFILES.read({model: {'lora': lora}})()
    assert profile.parameters == expected
    assert profile.frozen == PROFILES[model]().parameters


def run(out, simulate_as, training='fedavg', device=None, **sections):
    scenario = {
        'stop': {'rounds': 1},
        'cluster': {
            'topology': {'star': {'workers': 2, 'servers': int(training == 'fedavg')}},
            'link': {'bandwidth': '10000 Gb/s', 'latency': '1 us'},
            'transport': 'ideal',
            'device': device or {'speed': '1 Tflop/s'},
        },
        'learning': {'data': 'iris', 'model': 'mlp', 'optimizer': 'adam', 'batch_size': 2},
        'training': training,
        **sections,
    }
    scenario['learning']['simulate_as'] = simulate_as
    return bosphorus.run(scenario, out=out, progress=False).totals().iloc[0]


def test_a_client_uploads_the_adapters(tmp_path):
    assert run(tmp_path, LLAMA)['bytes_up'] == pytest.approx(2 * QUERY_AND_VALUE * 2)


@pytest.mark.slow
@pytest.mark.parametrize('buckets', [1, 'layers'])
def test_frozen_weights_need_no_gradients(tmp_path, buckets):
    products = 2 * (WEIGHTS - 128_256 * 4096 - 65 * 4096)  # without the embedding and the norms
    scores = 32 * 4 * 128 * 4096
    flops = 2 * 128 * (2 * products + 3 * scores + 3 * 2 * QUERY_AND_VALUE)
    result = run(tmp_path, LLAMA, {'all_reduce': {'buckets': buckets}})
    assert result['simulated_seconds'] == pytest.approx(flops / 1e12, rel=1e-4)


def test_frozen_weights_take_memory_but_no_optimizer_state(tmp_path):
    assert run(tmp_path, LLAMA, device={'memory': '18 GB'})['rounds'] == 1
    with pytest.raises(ScenarioError, match=r'frozen weights 16\.06 GB.*`parallelism`'):
        run(tmp_path, LLAMA, device={'memory': '16 GB'})


PLAN = {'global_batch_size': 4, 'data': 1}


def test_workers_of_a_parallel_plan_exchange_the_adapters(tmp_path):
    plan = {**PLAN, 'lora': True}
    result = run(tmp_path, LLAMA, device='a100_40gb', parallelism=plan)
    assert result['bytes_up'] == pytest.approx(2 * QUERY_AND_VALUE * 2)


EXPERTS = {'num_layers': 2, 'hidden_size': 8, 'num_heads': 2, 'vocab_size': 9, 'seq_length': 4}
EXPERTS |= {'experts': 4, 'top_k': 1}


@pytest.mark.slow
@pytest.mark.parametrize(
    ('simulate_as', 'options', 'message'),
    [
        (LLAMA, {'training': 'tensor_parallel'}, 'does not model frozen weights'),
        (LLAMA, {'parallelism': PLAN, 'device': 'h100_80gb'}, 'Set `parallelism.lora: true`'),
        (
            'llama3_8b',
            {'parallelism': {**PLAN, 'lora': True}, 'device': 'h100_80gb'},
            'size is not specified',
        ),
        ({'gpt2': {'lora': {'target_modules': ['q_proj']}}}, {}, 'Valid targets: qkv_proj, o_proj'),
        ({'transformer': {**EXPERTS, 'lora': {'target_modules': 'all-linear'}}}, {}, 'not modeled'),
        ({'transformer': {**EXPERTS, 'num_heads': 3}}, {}, 'must be a multiple of `num_heads`'),
        ({'profile': LLAMA, 'flops': '1 Gflop'}, {}, 'cannot hold frozen weights'),
    ],
)
def test_unmodeled_lora_settings_are_rejected(tmp_path, simulate_as, options, message):
    with pytest.raises(ScenarioError, match=message):
        run(tmp_path, simulate_as, **options)
