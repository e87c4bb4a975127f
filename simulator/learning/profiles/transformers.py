"""Cost profiles of large transformers, computed from their architecture.

A multiply-add counts as two FLOPs; papers often count it as one, and report half as many. As in the
papers, normalization and activation functions are not counted.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Annotated, Any

from annotated_types import Gt, Le

from simulator.aliases import Alias, accepts_aliases
from simulator.learning.profiles.architecture import Architecture
from simulator.learning.profiles.profile import ELEMENTS, LayerProfile, Operator, Precision, Profile

__all__ = ['transformer']

Size = Annotated[int, Gt(0), Le(10_000_000)]
Small = Annotated[int, Gt(0), Le(100_000)]


@dataclass(frozen=True)
class Shape:
    """The dimensions that all blocks of a transformer share.

    Attributes
    ----------
    width, heads, groups, hidden, tokens : int
        *groups* is the number of key and value heads, and *hidden* the feed-forward width.
    gated : bool
    biased : bool
        Whether linear and normalization layers have a bias.
    """

    width: int
    heads: int
    groups: int
    hidden: int
    tokens: int
    gated: bool = False
    biased: bool = False

    def norm(self) -> Operator:
        """Return the cost of a layer normalization."""
        size, arrays = self.tokens * self.width, ((self.width,),) * (1 + self.biased)
        return Operator('whole', arrays, inputs=size, outputs=size, kept=size)

    def linear(self, inputs: int, units: int, count: int = 1) -> Operator:
        """Return the cost of applying *count* linear layers to each token."""
        arrays = ((inputs, units),) * count
        outputs = self.tokens * units
        return Operator(
            'product',
            arrays,
            units * count * self.biased,
            2.0 * count * inputs * outputs,
            rows=inputs,
            columns=units,
            inputs=self.tokens * inputs,
            outputs=outputs,
            kept=count * outputs,
        )

    def attention(self) -> Operator:
        """Return the cost of a self-attention layer.

        The queries, keys, values and head outputs are saved for the backward pass.
        """
        width, size = self.width, self.tokens * self.width
        kv_size = width // self.heads * self.groups  # width of the keys, and of the values
        matrices = ((width, width), (width, kv_size), (width, kv_size))
        biases = tuple((units,) for _, units in matrices) if self.biased else ()
        products = 2.0 * self.tokens * (2 * width * width + 2 * width * kv_size)
        return Operator(
            'heads',
            (*matrices, *biases, (width, width)),
            width * self.biased,
            products + 4.0 * self.tokens * size,  # scores, and their weighted sums
            columns=self.groups,
            inputs=size,
            outputs=size,
            kept=size,
            scratch=2 * size + 2 * self.tokens * kv_size,
        )

    def block(self, name: str) -> LayerProfile:
        """Return the profile of one transformer block, with attention and a feed-forward layer."""
        between = Operator('unit_wise', outputs=self.tokens * self.hidden)
        operators = (
            self.norm(),
            self.attention(),
            self.norm(),
            self.linear(self.width, self.hidden, 1 + self.gated),
            between._replace(kept=between.outputs),
            self.linear(self.hidden, self.width),
        )
        return LayerProfile(name, operators, self.tokens * self.width)

    def blocks(self, count: int) -> Iterator[LayerProfile]:
        """Yield the profiles of *count* transformer blocks."""
        return (self.block(f'block {number}') for number in range(1, count + 1))


@accepts_aliases
def transformer(
    *,
    num_layers: Annotated[Small, Alias(was='blocks')],
    hidden_size: Annotated[Size, Alias(was='width')],
    num_heads: Annotated[Small, Alias(was='heads')],
    vocab_size: Annotated[Size, Alias(was='vocabulary')],
    seq_length: Annotated[Size, Alias(was='sequence')],
    num_kv_heads: Annotated[Small, Alias(was='key_value_heads')] | None = None,
    ffn_size: Annotated[Size, Alias(was='feed_forward')] | None = None,
    gated: bool = False,
    tied_embeddings: bool = False,
    biases: bool = False,
    learned_positions: bool = False,
    precision: Precision = 'bfloat16',
) -> Profile:
    """Build the cost profile of a decoder-only language model from its architecture.

    Attention scores are recomputed in the backward pass instead of stored (FlashAttention).

    Parameters
    ----------
    num_layers : int
        Number of transformer blocks, each with attention and a feed-forward layer.
    hidden_size : int
        Width of the residual stream; must be a multiple of *num_heads*.
    num_heads : int
        Number of attention (query) heads.
    vocab_size : int
        Number of tokens in the vocabulary.
    seq_length : int
        Number of tokens per sample.
    num_kv_heads : int, optional
        Number of key and value heads, for grouped-query attention. The default is *num_heads*.
    ffn_size : int, optional
        Width of the feed-forward layer. The default is 4 times *hidden_size*.
    gated : bool
        Use a gated feed-forward layer, as in SwiGLU.
    tied_embeddings : bool
        Share the weights of the embedding and the output layer.
    biases : bool
        Give linear and normalization layers a bias.
    learned_positions : bool
        Use a learned embedding for each position.
    precision : {'float32', 'bfloat16', 'float16'}
        Precision of parameters, gradients and activations, in memory and on the wire. With half
        precision, the optimizer also keeps a float32 copy of the parameters.

    References
    ----------
    .. [1] Vaswani et al., "Attention Is All You Need", NeurIPS 2017.
    .. [2] Dao et al., "FlashAttention: Fast and Memory-Efficient Exact Attention with
       IO-Awareness", NeurIPS 2022.

    Examples
    --------
    >>> small = transformer(
    ...     num_layers=2, hidden_size=64, num_heads=4, vocab_size=1000, seq_length=128
    ... )
    >>> small.parameters, [layer.name for layer in small.layers]
    (226624, ['embeddings', 'block 1', 'block 2', 'output'])
    """
    groups = num_kv_heads or num_heads
    if hidden_size % num_heads:
        raise ValueError(
            f'`hidden_size` ({hidden_size}) must be a multiple of `num_heads` ({num_heads}).'
        )
    if num_heads % groups:
        raise ValueError(
            f'`num_heads` ({num_heads}) must be a multiple of `num_kv_heads` ({groups}).'
        )
    hidden = ffn_size or 4 * hidden_size
    shape = Shape(hidden_size, num_heads, groups, hidden, seq_length, gated, biases)
    numbers = seq_length * hidden_size
    embeddings = [
        Operator('embedding', ((vocab_size, hidden_size),), rows=vocab_size, outputs=numbers),
    ]
    if learned_positions:
        embeddings.append(Operator('whole', ((seq_length, hidden_size),)))
    embeddings[-1] = embeddings[-1]._replace(outputs=numbers, kept=numbers)
    logits = Operator(
        'logits',
        () if tied_embeddings else ((hidden_size, vocab_size),),
        flops=2.0 * vocab_size * numbers,
        columns=vocab_size,
        inputs=numbers,
        outputs=seq_length * vocab_size,
        kept=seq_length * vocab_size,
    )
    layers = (
        LayerProfile('embeddings', tuple(embeddings), numbers),
        *shape.blocks(num_layers),
        LayerProfile('output', (shape.norm(), logits), seq_length * vocab_size),
    )
    architecture = Architecture(
        num_layers=num_layers,
        hidden_size=hidden_size,
        num_heads=num_heads,
        num_kv_heads=groups,
        ffn_size=hidden,
        vocab_size=vocab_size,
        seq_length=seq_length,
        gated=gated,
        tied_embeddings=tied_embeddings,
        element_bytes=ELEMENTS[precision],
    )
    return Profile(layers, seq_length, precision, architecture=architecture)


def _language_preset(
    name: str, source: str, sequence: int, precision: Precision, **shape: Any
) -> Callable[..., Profile]:
    """Return a function that builds the cost profile of a published language model."""
    tokens, usual = sequence, precision

    @accepts_aliases
    def entry(
        *, seq_length: Annotated[Size, Alias(was='sequence')] = tokens, precision: Precision = usual
    ) -> Profile:
        return transformer(seq_length=seq_length, precision=precision, **shape)

    entry.__doc__ = f"""{name} parameters.

    Parameters
    ----------
    seq_length : int
        Number of tokens per sample.
    precision : {{'float32', 'bfloat16', 'float16'}}
        Precision of parameters, gradients and activations.

    References
    ----------
    .. [1] {source}
    """
    return entry


def _gpt2(size: str, num_layers: int, hidden_size: int, num_heads: int) -> Callable[..., Profile]:
    source = 'Radford et al., "Language Models are Unsupervised Multitask Learners", 2019.'
    shape = {'num_layers': num_layers, 'hidden_size': hidden_size, 'num_heads': num_heads, **_GPT}
    return _language_preset(f'GPT-2, {size}', source, 1024, 'float32', **shape)


def _gpt3(size: str, num_layers: int, hidden_size: int, num_heads: int) -> Callable[..., Profile]:
    source = 'Brown et al., "Language Models are Few-Shot Learners", NeurIPS 2020.'
    shape = {'num_layers': num_layers, 'hidden_size': hidden_size, 'num_heads': num_heads, **_GPT}
    return _language_preset(f'GPT-3, {size}', source, 2048, 'float16', **shape)


def _llama(
    size: str,
    num_layers: int,
    hidden_size: int,
    num_heads: int,
    hidden: int,
    groups: int | None = None,
) -> Callable[..., Profile]:
    shape = {
        'num_layers': num_layers,
        'hidden_size': hidden_size,
        'num_heads': num_heads,
        'ffn_size': hidden,
    }
    name, source = 'Llama', 'LLaMA: Open and Efficient Foundation Language Models", 2023.'
    if groups is not None:
        shape['num_kv_heads'] = groups
        name, source = 'Llama 2', 'Llama 2: Open Foundation and Fine-Tuned Chat Models", 2023.'
    return _language_preset(
        f'{name}, {size}',
        f'Touvron et al., "{source}',
        2048 if groups is None else 4096,
        'bfloat16',
        gated=True,
        vocab_size=32_000,
        **shape,
    )


def _llama3(
    size: str, num_layers: int, hidden_size: int, num_heads: int, ffn_size: int
) -> Callable[..., Profile]:
    return _language_preset(
        f'Llama 3, {size}',
        'Grattafiori et al., "The Llama 3 Herd of Models", 2024.',
        8192,
        'bfloat16',
        num_layers=num_layers,
        hidden_size=hidden_size,
        num_heads=num_heads,
        num_kv_heads=8,
        ffn_size=ffn_size,
        vocab_size=128_256,
        gated=True,
    )


_GPT = {'vocab_size': 50_257, 'tied_embeddings': True, 'biases': True, 'learned_positions': True}

gpt2 = _gpt2('124 million', 12, 768, 12)
gpt2_medium = _gpt2('355 million', 24, 1024, 16)
gpt2_large = _gpt2('774 million', 36, 1280, 20)
gpt2_xl = _gpt2('1.6 billion', 48, 1600, 25)
gpt3_1b = _gpt3('1.3 billion', 24, 2048, 16)
gpt3_7b = _gpt3('6.7 billion', 32, 4096, 32)
gpt3_13b = _gpt3('13 billion', 40, 5120, 40)
gpt3_175b = _gpt3('175 billion', 96, 12_288, 96)
llama_7b = _llama('7 billion', 32, 4096, 32, 11_008)
llama_13b = _llama('13 billion', 40, 5120, 40, 13_824)
llama_33b = _llama('33 billion', 60, 6656, 52, 17_920)
llama_65b = _llama('65 billion', 80, 8192, 64, 22_016)
llama_70b = _llama('70 billion', 80, 8192, 64, 28_672, 8)
llama3_8b = _llama3('8 billion', 32, 4096, 32, 14_336)
llama3_70b = _llama3('70 billion', 80, 8192, 64, 28_672)
llama3_405b = _llama3('405 billion', 126, 16_384, 128, 53_248)


def _bert(name: str, width: int, blocks: int) -> Callable[..., Profile]:
    def entry(*, precision: Precision = 'float32') -> Profile:
        tokens, heads = 512, width // 64
        shape = Shape(width, heads, heads, 4 * width, tokens, biased=True)
        numbers = tokens * width
        words = Operator('embedding', ((30_522, width),), rows=30_522, outputs=numbers)
        positions = Operator('whole', ((tokens, width), (2, width)))  # and segments
        first = LayerProfile('embeddings', (words, positions, shape.norm()), numbers)
        pooler = LayerProfile('pooler', (shape.linear(width, width),), numbers)
        return Profile((first, *shape.blocks(blocks), pooler), tokens, precision)

    entry.__doc__ = f"""{name}: {blocks} encoder blocks and a pooler, with 512 tokens per sample.

    Parameters
    ----------
    precision : {{'float32', 'bfloat16', 'float16'}}
        Precision of parameters, gradients and activations.

    References
    ----------
    .. [1] Devlin, Chang, Lee & Toutanova, "BERT: Pre-training of Deep Bidirectional Transformers
       for Language Understanding", NAACL 2019.
    """
    return entry


bert_base = _bert('BERT base', 768, 12)
bert_large = _bert('BERT large', 1024, 24)
