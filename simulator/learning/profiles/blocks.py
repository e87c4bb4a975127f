"""The operators of a transformer block."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

from bosphorus.simulator.learning.profiles.architecture import Attention
from bosphorus.simulator.learning.profiles.profile import LayerProfile, Operator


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
        """Return the cost of a self-attention layer whose heads divide the width."""
        width = self.width
        keys = width // self.heads * self.groups
        matrices = ((width, width), (width, keys), (width, keys))
        operator = self.attention_of(Attention(1, matrices, width, 2 * keys, width, self.tokens))
        return operator._replace(scores=self.heads * self.tokens**2)

    def attention_of(self, kind: Attention) -> Operator:
        """Return the cost of a self-attention layer of the given kind.

        The queries, keys, values and head outputs are saved for the backward pass.
        """
        size, output = self.tokens * self.width, (kind.output_size, self.width)
        biases = tuple((units,) for _, units in kind.projections) if self.biased else ()
        weights = sum(inputs * units for inputs, units in (*kind.projections, output))
        scores = kind.span * (kind.query_size + kind.output_size)  # and their weighted sums
        return Operator(
            'heads',
            (*kind.projections, *biases, output),
            self.width * self.biased,
            2.0 * self.tokens * (weights + scores),
            columns=self.groups,
            inputs=size,
            outputs=size,
            kept=size,
            scratch=self.tokens * (kind.query_size + kind.kv_size + kind.output_size),
            attention_flops=2.0 * self.tokens * scores,
        )

    def feed_forward(self, units: int) -> tuple[Operator, ...]:
        """Return the two products and the activation function of a feed-forward layer."""
        between = Operator('unit_wise', outputs=self.tokens * units, kept=self.tokens * units)
        up = self.linear(self.width, units, 1 + self.gated)
        return up, between, self.linear(units, self.width)

    def block(self, name: str) -> LayerProfile:
        """Return the profile of one transformer block, with attention and a feed-forward layer."""
        operators = (self.norm(), self.attention(), self.norm(), *self.feed_forward(self.hidden))
        return LayerProfile(name, operators, self.tokens * self.width)

    def blocks(self, count: int) -> Iterator[LayerProfile]:
        """Yield the profiles of *count* transformer blocks."""
        return (self.block(f'block {number}') for number in range(1, count + 1))
