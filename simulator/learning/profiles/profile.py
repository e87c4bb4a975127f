"""Per-layer cost profiles: parameter counts, FLOPs and activation sizes."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property
from math import prod
from typing import Literal, NamedTuple

from bosphorus.simulator.learning.models import Model
from bosphorus.simulator.learning.models.gradient_cost import PASSES_PER_GRADIENT
from bosphorus.simulator.learning.models.layer import Layer
from bosphorus.simulator.learning.models.splits import Composite, Heads, Product, UnitWise
from bosphorus.simulator.learning.profiles.architecture import Architecture

Precision = Literal['float32', 'bfloat16', 'float16']

ELEMENTS: dict[Precision, int] = {'float32': 4, 'bfloat16': 2, 'float16': 2}
"""Bytes per element."""

Kind = Literal['whole', 'unit_wise', 'product', 'heads', 'embedding', 'logits', 'indivisible']


class Operator(NamedTuple):
    """The cost and tensor-parallel sharding of one operation in a layer.

    All sizes are per sample.

    Attributes
    ----------
    kind : str
        How it can be split: a matrix ``product``; attention ``heads``; an element-wise
        (``unit_wise``) function; an ``embedding`` or the ``logits`` with their loss, both split by
        vocabulary; ``whole`` for work that every device repeats; ``indivisible`` for a product that
        cannot be split.
    arrays : tuple of shape
        The shapes of its parameters, without the bias.
    bias : int
        The number of bias parameters.
    flops : float
        FLOPs of the forward pass.
    attention_flops : float
        The part of *flops* that computes and applies attention scores, and so involves no weights.
    rows, columns : int
        The dimensions that can be split: inputs, and output units or heads.
    inputs, outputs : int
        The number of input and output elements.
    kept : int
        Output elements that are stored for the backward pass.
    scratch : int
        Intermediate elements that are stored for the backward pass.
    scores : int
        The attention scores of an encoder, which pass through memory unless attention is fused.
    """

    kind: Kind
    arrays: tuple[tuple[int, ...], ...] = ()
    bias: int = 0
    flops: float = 0.0
    rows: int = 1
    columns: int = 1
    inputs: int = 0
    outputs: int = 0
    kept: int = 0
    scratch: int = 0
    scores: int = 0
    attention_flops: float = 0.0

    @property
    def weights(self) -> int:
        """The number of parameters, excluding biases."""
        return sum(map(prod, self.arrays))

    def times(self, count: int) -> Operator:
        """Return a copy of this operator with its FLOPs and activation sizes scaled by *count*."""
        if count == 1:
            return self
        sizes = {
            name: count * getattr(self, name)
            for name in (
                'flops',
                'inputs',
                'outputs',
                'kept',
                'scratch',
                'scores',
                'attention_flops',
            )
        }
        return self._replace(**sizes)


@dataclass(frozen=True)
class LayerProfile:
    """The cost profile of one layer.

    Pipeline stages and gradient buckets consist of whole layers.

    Attributes
    ----------
    name : str
    operators : tuple of Operator
    outputs : int, optional
        Output elements per sample; None if unknown.
    frozen : int
        The number of frozen parameters, which take memory but are not in `parameters`.
    """

    name: str
    operators: tuple[Operator, ...]
    outputs: int | None
    frozen: int = 0

    @cached_property
    def parameters(self) -> int:
        """The parameter count."""
        return sum(operator.weights + operator.bias for operator in self.operators)

    @cached_property
    def flops(self) -> float:
        """FLOPs of the forward pass per sample."""
        return sum(operator.flops for operator in self.operators)

    @cached_property
    def kept(self) -> int:
        """The number of activations per sample saved for the backward pass, including outputs."""
        return sum(operator.kept + operator.scratch for operator in self.operators)


@dataclass(frozen=True)
class Profile:
    """The size and compute cost of a model.

    Attributes
    ----------
    layers : tuple of LayerProfile
        In forward order; empty if only the totals are known.
    inputs : int
        Input elements per sample.
    precision : str
        Precision of parameters, gradients and activations.
    given : (int, float), optional
        The parameter count and forward FLOPs per sample if there are no layers; None if unknown.
    architecture : Architecture, optional
        The dimensions of a decoder-only transformer, which `parallelism` requires.
    gradient_passes : float
        The cost of a gradient in forward passes, which is lower with frozen weights.
    """

    layers: tuple[LayerProfile, ...]
    inputs: int = 0
    precision: Precision = 'float32'
    given: tuple[int | None, float | None] = (None, None)
    architecture: Architecture | None = None
    gradient_passes: float = PASSES_PER_GRADIENT

    @property
    def element(self) -> int:
        """The size of one parameter or activation in bytes."""
        return ELEMENTS[self.precision]

    @cached_property
    def parameters(self) -> int | None:
        """The parameter count."""
        return sum(layer.parameters for layer in self.layers) if self.layers else self.given[0]

    @property
    def frozen(self) -> int:
        """The number of frozen parameters, which are not in `parameters`."""
        return sum(layer.frozen for layer in self.layers)

    @cached_property
    def flops(self) -> float | None:
        """FLOPs of the forward pass per sample."""
        return sum(layer.flops for layer in self.layers) if self.layers else self.given[1]

    @property
    def kept(self) -> int:
        """The number of activations per sample that the model saves for the backward pass."""
        if not self.layers:
            return 0
        return (
            self.inputs + sum(layer.kept for layer in self.layers) - (self.layers[-1].outputs or 0)
        )

    @property
    def operators(self) -> Iterator[Operator]:
        """All operators in forward order."""
        for layer in self.layers:
            yield from layer.operators

    @property
    def shapes(self) -> list[tuple[int, ...]]:
        """The shapes of all parameter arrays."""
        return [
            shape
            for operator in self.operators
            for shape in (*operator.arrays, *([(operator.bias,)] if operator.bias else ()))
        ]


def profile_of(model: Model, inputs: Sequence[int]) -> Profile:
    """Return the cost profile of a trainable model for a given input shape.

    Examples
    --------
    >>> from bosphorus.simulator.learning.models import Task
    >>> from bosphorus.simulator.learning.models.mlp import mlp
    >>> profile = profile_of(mlp(Task((8,), 2), hidden=[4]), (8,))
    >>> profile.parameters, profile.flops, profile.kept
    (46, 84.0, 24)
    """
    chain: Sequence[Layer] | None = getattr(model, 'chain', None)
    layers = []
    for place, part in enumerate(model.layers):
        outputs = None if part.outputs is None else prod(part.outputs)
        if chain is None:
            arrays = tuple(array.shape for array in part.arrays.values())
            kept = outputs or 0
            whole = Operator('indivisible', arrays, flops=part.flops, kept=kept)
            operators: tuple[Operator, ...] = (whole._replace(scratch=part.scratch),)
        else:
            operators = tuple(_operators(chain[place]))
        layers.append(LayerProfile(part.name, operators, outputs, part.frozen))
    return Profile(tuple(layers), prod(inputs))


def _operators(layer: Layer) -> Iterator[Operator]:
    """Yield the operators of a layer in order."""
    split, outputs = layer.split, prod(layer.outputs)
    if isinstance(split, Composite):
        yield from _composite_operators(layer, split)
        return
    arrays = tuple(weight.shape for weight in layer.weights)
    operator = Operator(
        'whole', arrays, flops=layer.flops, outputs=outputs, kept=outputs, scratch=layer.scratch
    )
    if isinstance(split, UnitWise):
        yield operator._replace(kind='unit_wise')
    elif isinstance(split, Product | Heads):
        heads = isinstance(split, Heads)
        has_bias = isinstance(split, Heads) or split.has_bias
        yield operator._replace(
            kind='heads' if heads else 'product',
            arrays=arrays[:-1] if has_bias else arrays,
            bias=prod(arrays[-1]) if has_bias else 0,
            columns=split.number if isinstance(split, Heads) else split.units,
            rows=split.inputs,
            inputs=split.inputs,
        )
    else:
        matrices = any(len(shape) > 1 for shape in arrays)
        yield operator._replace(kind='indivisible' if layer.flops and matrices else 'whole')


def _composite_operators(layer: Layer, composite: Composite) -> Iterator[Operator]:
    """Yield a composite layer's operators, including those before and after its sublayers."""
    inner = [op.times(composite.times) for part in composite.layers for op in _operators(part)]
    inner[-1] = inner[-1]._replace(kept=0)  # the enclosing layer stores this output
    yield Operator('whole', flops=composite.before)
    yield from inner
    own_shapes = tuple(weight.shape for weight in layer.weights[_arrays(composite.layers) :])
    outputs = prod(layer.outputs)
    yield Operator(
        'whole',
        own_shapes,
        flops=layer.flops - composite.before - sum(part.flops for part in inner),
        outputs=outputs,
        kept=outputs,
        scratch=layer.scratch - sum(part.kept + part.scratch for part in inner),
    )


def _arrays(layers: Iterable[Layer]) -> int:
    return sum(len(layer.weights) for layer in layers)
