"""Read a transformer's architecture from a Hugging Face `config.json`."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Any, get_args

from simulator.errors import DataError
from simulator.files import read_json
from simulator.learning.profiles.profile import Precision, Profile
from simulator.learning.profiles.transformers import Size, transformer
from simulator.notices import warn
from simulator.units import InputFile

__all__ = ['huggingface']

DEFAULT_MAX_SEQUENCE = 8192
MAX_LAYERS = 100_000
MAX_SIZE = 10_000_000

_KEYS = {
    'num_layers': ('num_hidden_layers', 'n_layer', 'n_layers', 'num_layers'),
    'hidden_size': ('hidden_size', 'n_embd', 'n_embed', 'd_model'),
    'num_heads': ('num_attention_heads', 'n_head', 'n_heads', 'num_heads'),
    'vocab_size': ('vocab_size', 'padded_vocab_size'),
    'num_kv_heads': ('num_key_value_heads', 'num_kv_heads', 'n_head_kv'),
    'ffn_size': ('intermediate_size', 'n_inner', 'ffn_dim', 'ffn_hidden_size'),
    'seq_length': ('max_position_embeddings', 'n_positions', 'n_ctx', 'max_seq_len', 'seq_length'),
}
_EXPERTS = ('num_local_experts', 'num_experts', 'n_routed_experts')

# Values that each model class hard-codes, or uses as defaults for keys missing from the file.
_LLAMA = {'gated': True}
_GPT2 = {'tied_embeddings': True, 'biases': True, 'learned_positions': True}
_FAMILIES: dict[str, dict[str, bool]] = {
    **dict.fromkeys(('llama', 'mistral', 'qwen2', 'qwen3', 'phi3', 'granite'), _LLAMA),
    **dict.fromkeys(('olmo', 'olmo2', 'stablelm'), _LLAMA),
    **dict.fromkeys(('gpt2', 'gpt_bigcode', 'gpt_neo', 'opt'), _GPT2),
    **{name: {'biases': True} for name in ('gpt_neox', 'gptj', 'phi')},
    **{name: {'gated': True, 'tied_embeddings': True} for name in ('gemma', 'gemma2', 'smollm3')},
    'gemma3_text': {'gated': True, 'tied_embeddings': True},
    'bloom': {'tied_embeddings': True, 'biases': True},
    'starcoder2': {'tied_embeddings': True, 'biases': True},
    'falcon': {'tied_embeddings': True},
    'mpt': {'tied_embeddings': True},
}


def huggingface(
    *, path: InputFile, seq_length: Size | None = None, precision: Precision | None = None
) -> Profile:
    """Build the cost profile of a dense decoder-only model from its Hugging Face `config.json`.

    Parameters
    ----------
    path : file
        The model's `config.json`.
    seq_length : int, optional
        Number of tokens per sample. The default is the model's context length, at most 8,192.
    precision : {'float32', 'bfloat16', 'float16'}, optional
        Precision of parameters, gradients and activations. The default is the file's `dtype` or
        `torch_dtype`, or bfloat16 if it has neither.
    """
    config = _language_model(path)
    sizes = {name: _integer(path, config, keys) for name, keys in _KEYS.items()}
    for name in ('num_layers', 'hidden_size', 'num_heads', 'vocab_size'):
        if sizes[name] is None:
            raise DataError(
                f'{path}: The key {_KEYS[name][0]!r} is missing. Use the config.json of a '
                'decoder-only transformer, or describe the model with `transformer`.'
            )
    if (sizes['num_layers'] or 0) > MAX_LAYERS:
        raise DataError(
            f'{path}: The model has {sizes["num_layers"]:,} layers, which exceeds the limit '
            f'of {MAX_LAYERS:,}.'
        )
    if config.get('multi_query') and not config.get('new_decoder_architecture'):
        sizes['num_kv_heads'] = 1
    sizes['seq_length'] = seq_length or _default_sequence(path, sizes['seq_length'])
    _warn_of_head_size(path, config, (sizes['hidden_size'] or 0) // (sizes['num_heads'] or 1))
    stored = config.get('dtype') or config.get('torch_dtype')
    options: dict[str, Any] = {**sizes, **_features(path, config)}
    options['precision'] = precision or (stored if stored in get_args(Precision) else 'bfloat16')
    try:
        return transformer(**options)
    except ValueError as error:
        raise DataError(f'{path}: {error}') from None


def _language_model(path: str) -> Mapping[str, Any]:
    """Read a `config.json` and return the settings of its language model."""
    if Path(path).is_dir():
        raise DataError(
            f'{path}: Expected a file, found a folder. Set `path` to the config.json in that '
            'folder.'
        )
    config = read_json(path, DataError)
    if not isinstance(config, dict):
        raise DataError(
            f'{path}: Expected a JSON object, found a value of type {type(config).__name__}.'
        )
    if isinstance(config.get('text_config'), dict):
        warn(
            f'{Path(path).name}: Only the language model (`text_config`) is counted.',
            kind='approximate_costs',
        )
        config = config | config['text_config']
    classes = str(config.get('architectures'))
    if config.get('is_encoder_decoder') or 'MaskedLM' in classes:
        raise DataError(
            f'{path}: The file describes an encoder or encoder-decoder model, but only '
            'decoder-only models are supported. Use a preset such as `bert_base`, or the '
            '`size` profile.'
        )
    if (experts := _integer(path, config, _EXPERTS, minimum=0) or 0) > 1:
        raise DataError(
            f'{path}: The file describes a mixture-of-experts model with {experts} experts, '
            'but only dense models are supported. Use the `transformer` profile to '
            'approximate it with a dense model.'
        )
    return dict(config)


def _integer(
    path: str, config: Mapping[str, Any], keys: tuple[str, ...], minimum: int = 1
) -> int | None:
    """Read an integer setting that may be stored under any of several *keys*.

    The first key that is set is used. Return None if none is set.
    """
    key = next((key for key in keys if config.get(key) is not None), None)
    if key is None:
        return None
    value = config[key]
    if type(value) not in (int, float) or not minimum <= value <= 2**40 or value != int(value):
        raise DataError(f'{path}: `{key}` must be a positive integer, found {value!r:.40}.')
    if value > MAX_SIZE and keys != _KEYS['seq_length']:
        raise DataError(f'{path}: `{key}` must be at most {MAX_SIZE:,}, found {value:,}.')
    return int(value)


def _default_sequence(path: str, context: int | None) -> int:
    if context is None:
        raise DataError(f'{path}: The file does not specify a context length. Set `seq_length`.')
    if context > DEFAULT_MAX_SEQUENCE:
        warn(
            f'{Path(path).name}: The context length is {context:,}, but training sequences of '
            f'{DEFAULT_MAX_SEQUENCE:,} tokens are assumed. Set `seq_length` to override this.',
            kind='assumed_value',
        )
    return min(context, DEFAULT_MAX_SEQUENCE)


def _warn_of_head_size(path: str, config: Mapping[str, Any], assumed: int) -> None:
    if (stated := _integer(path, config, ('head_dim',))) not in (None, assumed):
        warn(
            f'{Path(path).name}: `head_dim` is {stated}, but attention costs are computed '
            f'with hidden_size / num_attention_heads = {assumed}.',
            kind='approximate_costs',
        )


def _features(path: str, config: Mapping[str, Any]) -> dict[str, bool]:
    """Infer the boolean options of `transformer`, such as `gated`, from the model family."""
    family = str(config.get('model_type'))
    if family in _FAMILIES:
        features = dict(_FAMILIES[family])
    else:
        gated = config.get('hidden_act') in ('silu', 'swish', 'swiglu')
        features = {'gated': gated, 'tied_embeddings': True}
        warn(
            f'{Path(path).name}: Unknown `model_type` {family!r:.40}. A decoder-only '
            f'transformer with {"a gated" if gated else "an ungated"} feed-forward layer is '
            'assumed.',
            kind='assumed_value',
        )
    tied = config.get('tie_word_embeddings', features.get('tied_embeddings', False))
    if not isinstance(tied, bool):
        raise DataError(f'{path}: `tie_word_embeddings` must be true or false, found {tied!r:.40}.')
    return features | {'tied_embeddings': tied}
