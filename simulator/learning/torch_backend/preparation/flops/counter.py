"""Count the FLOPs of the matrix products, convolutions and attention that PyTorch code runs.

`torch.utils.flop_counter.FlopCounterMode` is not used, because it replaces some kernels, which
would make a result depend on whether it was counted.
"""

from __future__ import annotations

import re
import sys
from functools import cache
from typing import Any, Self

from bosphorus.simulator.host.torch_internals import (
    autograd_position,
    intercept_operators,
    registered_flops,
)
from bosphorus.simulator.learning.torch_backend.preparation.flops.formulas import (
    BACKWARD,
    CONVOLUTIONS,
    FORWARD,
    convolution,
)

_PRODUCT_NODE = re.compile('(Mm|Addmm|Bmm|Baddbmm|Addbmm|SparseAddmm|Trilinear)Backward')
_GRADIENT_PRODUCTS = ('mm', 'bmm', '_trilinear')
"""The operators with which those nodes compute one gradient."""

_COSTLY = re.compile(
    '_(linalg|cholesky|triangular_solve|cdist|pdist|euclidean_dist|fft|[a-z]*mm|matmul|linear'
    '|conv|conv[123]d|convolution|rnn|lstm|gru|attention|transformer)_'
)
"""The words in the names of PyTorch's operators whose cost exceeds that of reading their inputs."""

_CHEAP = re.compile('linalg_(vector_norm|cross|check_errors)|fused_(lstm|gru)_cell|flatten_weight')
_BOOKKEEPING = ('aten', 'prim', 'prims', 'profiler')


class FlopCounter:
    """Counts the FLOPs of the PyTorch operators in a `with` block.

    Parameters
    ----------
    rounds_up : bool
        Whether the backward pass of a product costs twice its forward pass even if autograd skips
        the gradient of an input. That is how a standard step is charged.

    Attributes
    ----------
    flops : int
    uncounted : set of str
        The costly operators that have no formula, or whose formula has failed.
    """

    def __init__(self, *, rounds_up: bool):
        self.flops = 0
        self.uncounted = set[str]()
        self._torch: Any = sys.modules['torch']
        self._rounds_up = rounds_up
        self._charged_node: Any = None

    def __enter__(self) -> Self:
        self._mode: Any = intercept_operators(self._run)
        self._mode.__enter__()
        return self

    def __exit__(self, *error: object) -> None:
        self._mode.__exit__(*error)
        self._mode = self._charged_node = None

    def _run(self, operator: Any, arguments: Any, options: dict[str, Any]) -> Any:
        name = _formula_name(operator)
        if not name and self._torch.is_inference_mode_enabled() and hasattr(operator, 'decompose'):
            with self._mode:  # in inference mode, `matmul` has not been broken up into products
                result = operator.decompose(*arguments, **options)
            if result is not NotImplemented:
                return result
        result = operator(*arguments, **options)
        try:
            if name:
                self.flops += self._count(name, arguments, result)
            elif _is_costly(operator):
                self.flops += registered_flops(operator, arguments, options, result)
        except Exception:  # noqa: BLE001 - no formula, or one that rejects a nested tensor
            self.uncounted.add(_full_name(operator))
        return result

    def _count(self, name: str, arguments: Any, result: Any) -> int:
        if name in CONVOLUTIONS:
            return convolution(result, *arguments)
        if name in BACKWARD:
            cost = BACKWARD[name](*arguments)
            return 2 * cost.forward if self._rounds_up else cost.needed
        flops = FORWARD[name](*arguments)
        return flops * self._passes() if self._rounds_up and name in _GRADIENT_PRODUCTS else flops

    def _passes(self) -> int:
        """Return how often a product is charged. A node's first gradient pays for both."""
        node, _ = position = autograd_position()
        if node is None or not _PRODUCT_NODE.match(node.name()):
            return 1
        is_charged = position == self._charged_node
        self._charged_node = position
        return 0 if is_charged else 2


def _full_name(operator: Any) -> str:
    """Return an operator's name with its namespace, and without its overload."""
    return str(operator.name()).partition('.')[0]


@cache
def _formula_name(operator: Any) -> str:
    """Return the name under which `formulas` lists an operator, or ''."""
    name = _full_name(operator).removeprefix('aten::').removesuffix('_')
    return name if name in (*FORWARD, *BACKWARD, *CONVOLUTIONS) else ''


@cache
def _is_costly(operator: Any) -> bool:
    namespace, _, name = _full_name(operator).rpartition('::')
    if namespace not in _BOOKKEEPING:
        return True
    return bool(_COSTLY.search(f'_{name}_') and not _CHEAP.search(name))
