"""Models from a Hugging Face config, and the Llama 3 presets, against published sizes."""

import json

import pytest

from simulator.errors import DataError
from simulator.learning.profiles import transformers
from simulator.learning.profiles.huggingface import huggingface

LLAMA3_8B = {
    'model_type': 'llama',
    'num_hidden_layers': 32,
    'hidden_size': 4096,
    'num_attention_heads': 32,
    'num_key_value_heads': 8,
    'intermediate_size': 14336,
    'vocab_size': 128256,
    'max_position_embeddings': 8192,
}
GPT2 = {
    'model_type': 'gpt2',
    'n_layer': 12,
    'n_embd': 768,
    'n_head': 12,
    'n_inner': None,
    'n_positions': 1024,
    'vocab_size': 50257,
}


@pytest.fixture
def read(tmp_path):
    def read_config(config, **options):
        (tmp_path / 'config.json').write_text(json.dumps(config))
        return huggingface(path=str(tmp_path / 'config.json'), **options)

    return read_config


def test_published_parameter_counts(read):
    assert read(GPT2).parameters == 124_439_808
    assert read(LLAMA3_8B).parameters == transformers.llama3_8b().parameters == 8_030_261_248
    assert transformers.llama3_70b().parameters == 70_553_706_496
    assert transformers.llama3_405b().parameters == 405_853_388_800


def test_options_take_precedence_over_the_file(read):
    config = LLAMA3_8B | {'torch_dtype': 'float32', 'max_position_embeddings': 131072}
    default = read(config).architecture
    assert (default.seq_length, default.element_bytes) == (8192, 4)
    chosen = read(config, seq_length=32768, precision='bfloat16').architecture
    assert (chosen.seq_length, chosen.element_bytes) == (32768, 2)


@pytest.mark.parametrize(
    ('change', 'message'),
    [
        ({'num_local_experts': 8}, 'mixture-of-experts model with 8 experts'),
        ({'is_encoder_decoder': True}, 'only decoder-only'),
        ({'hidden_size': None}, "'hidden_size' is missing"),
        ({'hidden_size': '4k'}, "`hidden_size` must be a positive integer, found '4k'"),
        ({'num_key_value_heads': 5}, r'multiple of `num_kv_heads` \(5\)'),
    ],
)
def test_unsupported_configs_are_rejected(read, change, message):
    with pytest.raises(DataError, match=message):
        read(LLAMA3_8B | change)
