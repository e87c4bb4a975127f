"""The dimensions of a decoder-only transformer."""

from __future__ import annotations

from dataclasses import dataclass

__all__ = ['Architecture']


@dataclass(frozen=True)
class Architecture:
    """The dimensions of a decoder-only transformer.

    The fields are named after the options of the `transformer` profile.

    Attributes
    ----------
    element_bytes : int
        Bytes per parameter and per activation: 2 for half precision.

    Examples
    --------
    >>> Architecture(32, 4096, 32, 32, 11_008, 32_000, 2048, gated=True).parameters
    6738149376
    """

    num_layers: int
    hidden_size: int
    num_heads: int
    num_kv_heads: int
    ffn_size: int
    vocab_size: int
    seq_length: int
    gated: bool = False
    tied_embeddings: bool = False
    element_bytes: int = 2

    @property
    def kv_size(self) -> int:
        """The dimension of the key and value projections, summed over all key/value heads."""
        return self.hidden_size // self.num_heads * self.num_kv_heads

    @property
    def layer_parameters(self) -> int:
        """The number of weights per layer, excluding biases and normalization parameters."""
        attention = 2 * self.hidden_size + 2 * self.kv_size
        return self.hidden_size * (attention + (2 + self.gated) * self.ffn_size)

    @property
    def parameters(self) -> int:
        """The number of weights in the model, including embeddings but not biases or norms."""
        embeddings = (2 - self.tied_embeddings) * self.vocab_size * self.hidden_size
        return self.num_layers * self.layer_parameters + embeddings

    @property
    def flops_per_token(self) -> float:
        """The FLOPs per token for one forward and backward pass, as used to compute MFU.

        Recomputation is not counted.
        """
        matrices = self.num_layers * self.layer_parameters + self.vocab_size * self.hidden_size
        return 6.0 * matrices + 12.0 * self.num_layers * self.hidden_size * self.seq_length
