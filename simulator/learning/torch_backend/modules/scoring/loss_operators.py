"""Identify a loss inside a module by the operators between the last layer and its value.

The code of such a loss cannot be told from that of the architecture, but its data flow can. The
operators form a set, so that a penalty per layer is the same loss at every depth.
"""

from __future__ import annotations

import re
import sys
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from hashlib import sha256
from typing import Any, Literal, NamedTuple

import numpy as np

from simulator.host.torch_internals import intercept_operators, tree_leaves
from simulator.learning.data.library_types import is_graph
from simulator.learning.torch_backend.device import Tensor
from simulator.learning.torch_backend.modules.tensors import is_sparse

_CRITERION = re.compile('loss|entropy')
# After the last layer, these begin a loss even before it reads the targets, as in focal loss.
_LOSS_ARITHMETIC = frozenset({'abs', 'pow', 'rsub'})
# Their arguments are shapes, which depend on the architecture.
_LAYOUT = frozenset({'cat', 'clone', 'copy', 'stack', 'to_copy', 'unsafe_view'})

Role = Literal['constant', 'data', 'weights', 'outputs', 'loss']


class _Origin(NamedTuple):
    """What a tensor is, and the operators and constants that have made it since the last layer."""

    role: Role
    terms: frozenset[str] = frozenset()


class LossTrace(NamedTuple):
    """The hash of a loss's operators, and whether they account for its value."""

    digest: str | None = None
    is_complete: bool = False

    def describe_gap(self) -> str:
        """Return the warning about an incomplete trace."""
        effect = 'so a report may rank it against a different loss'
        if self.digest is None:
            return f'The test loss fails on a trial batch, {effect}. Let it accept any small batch.'
        return (
            f'The test loss is computed outside PyTorch, {effect}. Compute it on tensors, '
            'without `item` or NumPy.'
        )


class LossOperators:
    """Follows the tensors of one evaluation of *batches*."""

    def __init__(self, batches: Any):
        self._torch: Any = sys.modules['torch']
        self._origins: dict[int, tuple[Tensor, _Origin]] = {}  # the tensor keeps its id unique
        self._numbers: dict[float, _Origin] = {}  # the results of `item` and `float`
        self._criterion_calls = Counter[str]()
        for leaf in tree_leaves(batches):
            for tensor in self._tensors(leaf.to_dict() if is_graph(leaf) else leaf):
                self._origins[id(tensor)] = tensor, _Origin('data')

    @contextmanager
    def recording(self, module: Any) -> Iterator[None]:
        """Follow the operators of a `with` block that evaluates *module*."""
        with ExitStack() as stack:
            for part in module.modules():
                if [*part.parameters()]:
                    stack.enter_context(part.register_forward_hook(self._mark_outputs))
            stack.enter_context(intercept_operators(self._run))
            yield

    def trace(self, loss: float) -> LossTrace:
        """Hash the terms of *loss*, or those of all numbers if Python has computed it from them."""
        equal = [
            origin
            for number, origin in self._numbers.items()
            if origin.role != 'constant' and np.isclose(number, loss, 1e-7, 0, equal_nan=True)
        ]
        losses = [terms for role, terms in equal or self._numbers.values() if role == 'loss']
        return LossTrace(_hash_terms(frozenset[str]().union(*losses)), bool(equal))

    def _tensors(self, tree: Any) -> list[Tensor]:
        return [leaf for leaf in tree_leaves(tree) if isinstance(leaf, self._torch.Tensor)]

    def _origin(self, tensor: Tensor) -> _Origin:
        if id(tensor) in self._origins:
            return self._origins[id(tensor)][1]
        is_coefficient = not tensor.ndim and not tensor.requires_grad
        if isinstance(tensor, self._torch.nn.Parameter) and not is_coefficient:
            return _Origin('weights')
        if tensor.ndim > 1 or is_sparse(tensor) or (tensor.ndim and not tensor.is_floating_point()):
            return _Origin('constant')
        return _Origin('constant', frozenset({repr(tensor.tolist())}))  # such as class weights

    def _mark_outputs(self, _: Any, __: Any, results: Any) -> None:
        """Count all of `forward` as architecture, such as a skip connection from the inputs."""
        for tensor in self._tensors(results):
            if tensor.ndim > 1 and not any(map(_CRITERION.search, self._origin(tensor).terms)):
                self._origins[id(tensor)] = tensor, _Origin('outputs')

    def _run(self, operator: Any, arguments: Any, options: dict[str, Any]) -> Any:
        sources = [(self._origin(tensor), tensor.ndim) for tensor in self._tensors(arguments)]
        result = operator(*arguments, **options)
        if isinstance(result, float) and sources:
            self._numbers.setdefault(result, sources[0][0])
        name = operator.__name__.partition('.')[0].strip('_')
        values = *arguments, *options.values()
        numbers = [float(value) for value in values if type(value) in (int, float)]
        terms = set()
        if _CRITERION.search(name):  # tells two heads with the same criterion apart
            self._criterion_calls[name] += 1
            terms.add(f'{name} {self._criterion_calls[name]}')
        if name not in _LAYOUT and not getattr(operator, 'is_view', False):
            constants = [number for number in numbers if not self._is_result(number)]
            operands = [origin for origin, axes in sources if origin.role != 'constant' or not axes]
            terms.add(_describe_operator(name, constants, operands))
            terms.update(*(self._numbers[key].terms for key in filter(self._is_result, numbers)))
        for tensor in self._tensors(result):
            role = _role_of(name, numbers, sources, is_scalar=not tensor.ndim)
            # A constant array that meets the weights, such as a copy of them, has their shape.
            inherited = [
                origin.terms
                for origin, axes in sources
                if not (role == 'weights' and origin.role == 'constant' and axes)
            ]
            kept = () if role == 'outputs' else terms.union(*inherited)
            self._origins[id(tensor)] = tensor, _Origin(role, frozenset(kept))
        return result

    def _is_result(self, number: float) -> bool:
        """Return whether a number has come from `item`. A round one may be equal by chance."""
        is_computed = self._numbers.get(number, _Origin('constant')).role != 'constant'
        return is_computed and round(number, 4) != number


def _hash_terms(terms: frozenset[str]) -> str:
    return sha256(repr(sorted(terms)).encode()).hexdigest()


def _describe_operator(name: str, constants: list[float], operands: list[_Origin]) -> str:
    """Return a term that ties a coefficient or a sign to the operand that it applies to.

    That is the last one. The first may be a running total, whose terms would grow with the depth.
    """
    variables = [terms for role, terms in operands if role != 'constant']
    is_sum = name == 'add' and not any(constants)
    is_combination = len(variables) > 1 and not constants and name not in ('sub', 'div')
    if is_sum or is_combination or not variables:
        return f'{name}{constants}'
    factors = [terms for role, terms in operands if role == 'constant' and name in ('mul', 'div')]
    return f'{name}{constants}{_hash_terms(variables[-1].union(*factors))}'


def _role_of(
    name: str, numbers: list[float], sources: list[tuple[_Origin, int]], *, is_scalar: bool
) -> Role:
    """Return the role of a result, given the origin and the number of axes of each argument."""
    roles = {origin.role for origin, _ in sources}
    arrays = {origin.role for origin, axes in sources if axes}
    if _CRITERION.search(name):
        return 'loss'
    if 'weights' in arrays and arrays & {'data', 'outputs', 'loss'}:  # a layer
        return 'outputs'
    if 'outputs' in roles:
        adds_margin = name in ('add', 'sub') and any(numbers)
        begins_loss = is_scalar or adds_margin or name in _LOSS_ARITHMETIC
        return 'loss' if begins_loss or arrays & {'data', 'loss'} else 'outputs'
    # A scalar factor, such as the norm in spectral normalization, leaves an array what it is.
    deciding = arrays - {'constant'} or roles
    precedence: tuple[Role, ...] = 'loss', 'weights', 'data'
    return next((role for role in precedence if role in deciding), 'constant')
