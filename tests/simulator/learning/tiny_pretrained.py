"""Tiny random models with tokenizers, in the format of `save_pretrained`."""

import numpy as np
import pytest

WORDS = ['[PAD]', '[UNK]', '[CLS]', '[SEP]', '[END]', *(f'w{k}' for k in range(15))]
TOKENS = np.random.default_rng(0).integers(5, 20, 400)


def text_of(tokens):
    return ' '.join(WORDS[token] for token in tokens)


def save_models(root):
    """Write the folders gpt and bert, and text.txt in their vocabulary."""
    torch, transformers = pytest.importorskip('torch'), pytest.importorskip('transformers')
    import tokenizers

    (root / 'text.txt').write_text(text_of(TOKENS))
    torch.manual_seed(0)
    no_dropout = dict.fromkeys(('resid_pdrop', 'embd_pdrop', 'attn_pdrop'), 0.0)
    gpt = transformers.GPT2Config(
        vocab_size=20, n_positions=16, n_embd=8, n_layer=2, n_head=2, initializer_range=0.3,
        bos_token_id=4, eos_token_id=4, **no_dropout,
    )  # fmt: skip
    bert = transformers.BertConfig(
        vocab_size=20, hidden_size=8, num_hidden_layers=1, num_attention_heads=2,
        intermediate_size=8, max_position_embeddings=16, initializer_range=0.3,
    )  # fmt: skip
    transformers.GPT2LMHeadModel(gpt).save_pretrained(root / 'gpt')
    transformers.BertForPreTraining(bert).save_pretrained(root / 'bert')
    for name in ('gpt', 'bert'):
        vocabulary = {word: k for k, word in enumerate(WORDS)}
        inner = tokenizers.Tokenizer(tokenizers.models.WordLevel(vocabulary, '[UNK]'))
        inner.pre_tokenizer = tokenizers.pre_tokenizers.WhitespaceSplit()
        if name == 'bert':
            inner.post_processor = tokenizers.processors.BertProcessing(('[SEP]', 3), ('[CLS]', 2))
        tokenizer = transformers.PreTrainedTokenizerFast(tokenizer_object=inner, eos_token=WORDS[4])
        tokenizer.save_pretrained(root / name)
    return root
