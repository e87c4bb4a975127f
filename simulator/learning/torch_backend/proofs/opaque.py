"""Stand-ins for tensors and sizes, which compute real results but reveal nothing about them."""

from __future__ import annotations

import operator
import sys
from collections.abc import Callable, Iterator
from functools import partial
from typing import Any, NoReturn

from bosphorus.simulator.host.torch_internals import (
    intercept_operators,
    storage_id,
    tree_leaves,
    written_tensors,
)
from bosphorus.simulator.learning.torch_backend.proofs.confinement import StandIn, unwrap
from bosphorus.simulator.learning.torch_backend.proofs.guards import is_in_guard
from bosphorus.simulator.learning.torch_backend.proofs.screening import (
    NotProvenError,
    is_constant,
    require,
)

SPLITS = {'chunk': 2, 'split': 2, 'unbind': 1}
"""The functions whose number of results follows from a size, with the position of their `dim`."""

OPERATIONS = frozenset(
    """
    abs add addcdiv addcmul addmm amax amin argmax baddbmm bmm bool broadcast_to cat chunk clamp
    clamp_max clamp_min clip clone concat contiguous cos cumsum detach diagonal div einsum eq erf
    exp expand expand_as flatten flip float floor gather ge gt index_select int le log log1p
    log_softmax logsumexp long lt masked_fill matmul max maximum mean min minimum mm movedim mul
    narrow ne neg norm numel outer permute pow prod reciprocal relu repeat repeat_interleave reshape
    reshape_as roll round rsqrt select sigmoid sign sin size softmax split sqrt square squeeze stack
    std sub sum swapaxes t tanh tile to transpose tril triu type_as unbind unflatten unfold
    unsqueeze var view view_as where new_full new_ones new_zeros empty_like full_like ones_like
    zeros_like rand_like randn_like bernoulli
    """.split()  # noqa: SIM905
)
"""The methods of a tensor, also in place, and the functions of `torch` that a module may call."""

_COPIES = 'clone', '_to_copy', '_unsafe_view'  # with which `reshape` or `to` replace a view


class _Opaque(StandIn):
    """A result of the pass. Arithmetic and comparisons give another one."""

    def _reject(self, *_: Any) -> NoReturn:
        raise NotProvenError('a branch, a loop or a number in Python depends on a tensor or a size')

    __bool__ = __index__ = __int__ = __float__ = __len__ = __repr__ = __hash__ = _reject


def _operator(function: Callable[..., Any], *, is_reflected: bool = False) -> Callable[..., Any]:
    def apply(*operands: Any) -> Any:
        compute = object.__getattribute__(operands[0], 'uses')['compute']
        return compute(function, *(operands[::-1] if is_reflected else operands))

    return apply


for _name in ('add', 'sub', 'mul', 'truediv', 'floordiv', 'mod', 'pow', 'matmul', 'and', 'or'):
    setattr(_Opaque, f'__{_name}__', _operator(getattr(operator, f'__{_name}__')))
    setattr(_Opaque, f'__i{_name}__', _operator(getattr(operator, f'__i{_name}__')))
    setattr(
        _Opaque, f'__r{_name}__', _operator(getattr(operator, f'__{_name}__'), is_reflected=True)
    )
for _name in ('eq', 'ne', 'lt', 'le', 'gt', 'ge', 'neg', 'invert', 'getitem'):
    setattr(_Opaque, f'__{_name}__', _operator(getattr(operator, _name)))


class _Size(_Opaque):
    """A size, or a number that follows from sizes. It may differ between batches."""

    def __bool__(self) -> bool:  # type: ignore[override]
        require(is_in_guard(sys._getframe(1)), 'it branches on a size')  # noqa: SLF001 - the caller
        return bool(unwrap(self))


class _Tensor(_Opaque):
    def __iter__(self) -> Iterator[Any]:
        return iter(self.unbind(0))


class OpaquePass:
    """Computes one pass for confined code, and checks each operator of PyTorch that it runs.

    Attributes
    ----------
    split_sizes : list of tuple
        The length of the axis and the number of parts in each split.
    """

    def __init__(self, module: Any, inputs: Any):
        import torch

        self._torch = torch
        self._protected = {*map(storage_id, [inputs, *module.parameters(), *module.buffers()])}
        self._results: list[Any] = []  # so that no later tensor gets a protected address
        self._device = StandIn('a device', unwrap=lambda: inputs.device)
        self._has_fixed_ranks = True
        self.split_sizes: list[tuple[int, int]] = []

    def hide(self, value: Any) -> Any:
        """Return stand-ins for the tensors and numbers in a result."""
        if value is None:
            return None
        if isinstance(value, tuple | list):
            return (list if isinstance(value, list) else tuple)(map(self.hide, value))
        uses: dict[str, Callable[..., Any]] = {'unwrap': lambda: value, 'compute': self.compute}
        if isinstance(value, self._torch.Tensor):
            return _Tensor('a tensor', read=partial(self._read, value), **uses)
        require(type(value) in (bool, int, float), f'it computes a `{type(value).__name__}`')
        return _Size('a size', **uses)

    def reveal(self, value: Any) -> Any:
        """Return a real argument, which may hold constants, results and the module's tensors."""
        if type(value) in (tuple, list):
            return type(value)(map(self.reveal, value))
        if type(value) is slice:
            return slice(*self.reveal((value.start, value.stop, value.step)))
        if is_constant(value) or value is ... or type(value) is self._torch.dtype:
            return value
        is_known = type(value) in (_Tensor, _Size) or value is self._device
        require(is_known, 'it passes on an object that is neither a tensor nor a constant')
        return unwrap(value)

    def compute(self, function: Any, /, *arguments: Any, **options: Any) -> Any:
        """Call a function of PyTorch or an operator."""
        return self._compute(function, arguments, options, writable=set())

    def compute_number(self, function: Any, /, *arguments: Any) -> Any:
        """Call a function such as `math.sqrt`, whose result is a constant if its arguments are."""
        is_known = is_constant(arguments)
        return function(*arguments) if is_known else self.compute(function, *arguments)

    def call_layer(self, layer: Any, /, *arguments: Any, **options: Any) -> Any:
        """Call one of PyTorch's layers, which may update its own running statistics."""
        return self._compute(layer, arguments, options, {*map(storage_id, layer.buffers())})

    def create(self, function: Any, /, *arguments: Any, **options: Any) -> Any:
        """Call a function such as `torch.zeros`."""
        reason = f"it calls `torch.{function.__name__}` without the input's device"
        require(options.get('device') is self._device, reason)
        return self.compute(function, *arguments, **options)

    def length(self, value: Any) -> Any:
        """Replace `len`."""
        return value.size(0) if type(value) is _Tensor else len(value)

    def _read(self, tensor: Any, name: str) -> Any:
        if name in ('shape', 'size', 'ndim', 'dim'):
            return self._read_shape(tensor, name)
        if name in ('dtype', 'device'):
            return tensor.dtype if name == 'dtype' else self._device
        if name in ('T', 'mT'):
            return self.compute(getattr, self.hide(tensor), name)
        require(name.removesuffix('_') in OPERATIONS, f'it uses `Tensor.{name}`')
        method = getattr(self._torch.Tensor, name)
        return StandIn(f'`Tensor.{name}`', call=partial(self.compute, method, self.hide(tensor)))

    def _read_shape(self, tensor: Any, name: str) -> Any:
        def whole() -> Any:
            require(self._has_fixed_ranks, 'it reads a whole shape after `squeeze`')
            return self.hide(tensor.shape)

        def size(dim: Any = None) -> Any:
            return whole() if dim is None else self.hide(tensor.size(self.reveal(dim)))

        if name in ('size', 'dim'):
            return StandIn(f'`{name}`', call=size if name == 'size' else lambda: len(whole()))
        return whole() if name == 'shape' else len(whole())

    def _compute(self, function: Any, arguments: Any, options: Any, writable: set[int]) -> Any:
        name = getattr(function, '__name__', '')
        places = [options.get('device'), *(arguments if name == 'to' else ())]
        require({str, int}.isdisjoint(map(type, places)), 'it names a device')
        arguments = self.reveal(arguments)
        options = {key: self.reveal(value) for key, value in options.items()}
        used = self._storages((arguments, options))
        self._has_fixed_ranks &= name.removesuffix('_') != 'squeeze'  # a batch may have one sample
        operators: list[Any] = []

        def run(operator: Any, arguments: Any, options: dict[str, Any]) -> Any:
            self._check_operator(operator, arguments, options, writable)
            operators.append(operator)
            return operator(*arguments, **options)

        with intercept_operators(run):
            result = function(*arguments, **options)
        # What copies a tensor for this batch, as `reshape` may, could return a view for another.
        may_be_view = all(op.is_view or _name_of(op) in _COPIES for op in operators)
        if may_be_view and name != 'clone' and used & self._protected:
            self._protected |= self._storages(result)
            self._results.append(result)
        if (position := SPLITS.get(name)) is not None:
            axis = options.get('dim', [*arguments[position:], 0][0])
            self.split_sizes.append((arguments[0].shape[axis], len(result)))
        return self.hide(result)

    def _check_operator(self, operator: Any, arguments: Any, options: Any, writable: Any) -> None:
        torch, name = self._torch, _name_of(operator)
        by_values = {torch.Tag.data_dependent_output, torch.Tag.dynamic_output_shape}
        if name == 'index':  # it has such a tag, which only a mask deserves
            kinds = {index.dtype for index in arguments[1] if index is not None}
            require(kinds.isdisjoint((torch.bool, torch.uint8)), 'it indexes with a mask')
        else:
            reason = 'a shape or a number in Python depends on the values of a tensor'
            require(by_values.isdisjoint(operator.tags), reason)
        written = self._storages([*written_tensors(operator, arguments, options, statistics=True)])
        reason = 'it changes its input, a parameter or a buffer in place'
        require(written.isdisjoint(self._protected - writable), reason)

    def _storages(self, value: Any) -> set[int]:
        tensors = (leaf for leaf in tree_leaves(value) if isinstance(leaf, self._torch.Tensor))
        return {*map(storage_id, tensors)}


def _name_of(operator: Any) -> str:
    return str(operator.name()).removeprefix('aten::').partition('.')[0]
