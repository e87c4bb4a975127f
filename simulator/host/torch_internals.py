"""The private names of PyTorch that the simulator uses. No other module refers to one.

Any release may drop such a name. Each function here then takes a slower public path, or raises an
error that names the feature. `check_module_support` covers the names that have no substitute.
"""

from __future__ import annotations

import sys
from collections import OrderedDict
from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, suppress
from functools import cache
from importlib import import_module
from inspect import signature
from typing import Any, Final

from bosphorus.simulator.diagnostics.errors import DataError

Tensor = Any
Handler = Callable[[Any, Any, dict[str, Any]], Any]
"""Takes an operator, its arguments and its keyword arguments, runs it, and returns its result."""

NEWEST_TRIED: Final = '2.16'

BUFFERS: Final = '_buffers'
TENSOR_TABLES: Final = (BUFFERS, '_parameters')
FORWARD_HOOKS: Final = ('_forward_hooks', '_forward_pre_hooks')
MODULE_HOOKS: Final = (*FORWARD_HOOKS, '_backward_hooks', '_backward_pre_hooks')

GRADIENT_HOOKS: Final = {
    '_backward_hooks': 'register_hook',
    '_post_accumulate_grad_hooks': 'register_post_accumulate_grad_hook',
}
"""The attributes that hold a parameter's hooks, and the methods that register them."""

PICKLED_NAMES: Final = {
    'torch._C': 'Generator',
    'torch._utils': '_rebuild_parameter _rebuild_parameter_with_state',
}
"""The names that the pickles of generators and parameters refer to, by module."""

_DISPATCH_MODE: Final = 'torch.utils._python_dispatch.TorchDispatchMode'
_TREE_LEAVES: Final = 'torch.utils._pytree.tree_leaves'
_TREE_MAP: Final = 'torch.utils._pytree.tree_map'
_AUTOGRAD_POSITION: Final = ('torch._C._current_autograd_node', 'torch._C._current_graph_task_id')
_FRAME_STRATEGY: Final = (
    'torch._C._dynamo.eval_frame.set_code_exec_strategy',
    'torch._C._dynamo.eval_frame._FrameExecStrategy',
    'torch._C._dynamo.eval_frame._FrameAction',
)
_TRAINING: Final = 'Training a `torch.nn.Module`'


def check_module_support() -> None:
    """Raise a `DataError` if PyTorch lacks a name without which no module can be inspected.

    This comes first, because trial passes would take the error for one in the user's code.
    """
    import torch

    for path in (_DISPATCH_MODE, _TREE_LEAVES, _TREE_MAP):
        _require(path, _TRAINING)
    for owner, names in (
        (torch.nn.Module(), (*TENSOR_TABLES, *MODULE_HOOKS)),
        (torch.empty(0), (*GRADIENT_HOOKS,)),
        (torch.ops.aten.mm.default, ('_schema',)),
    ):
        for name in names:
            if not hasattr(owner, name):
                raise DataError(_describe_missing(f'{type(owner).__name__}.{name}', _TRAINING))


def _find(path: str) -> Any:
    """Return the member of a module with this dotted name, or None."""
    module, _, name = path.rpartition('.')
    try:
        return getattr(sys.modules.get(module) or import_module(module), name, None)
    except ImportError:
        return None


def _require(path: str, feature: str) -> Any:
    if (member := _find(path)) is None:
        raise DataError(_describe_missing(path, feature))
    return member


def _describe_missing(name: str, feature: str) -> str:
    return (
        f'{feature} needs `{name}`, which PyTorch {sys.modules["torch"].__version__} lacks. '
        f'Install a version that has it with `pip install "torch=={NEWEST_TRIED}.*"`.'
    )


def tree_leaves(tree: Any) -> list[Any]:
    """Return the items of nested containers, including those that libraries have registered."""
    leaves: list[Any] = _require(_TREE_LEAVES, _TRAINING)(tree)
    return leaves


def tree_map(function: Callable[..., Any], *trees: Any) -> Any:
    """Apply *function* to the corresponding `tree_leaves`, and keep the containers."""
    return _require(_TREE_MAP, _TRAINING)(function, *trees)


def intercept_operators(handler: Handler) -> AbstractContextManager[Any]:
    """Return a context in which *handler* runs every operator, also in a backward pass."""
    mode: AbstractContextManager[Any] = _interceptor_class()(handler)
    return mode


@cache
def _interceptor_class() -> Any:
    base = _require(_DISPATCH_MODE, _TRAINING)

    class Interceptor(base):  # type: ignore[misc, valid-type]
        supports_higher_order_operators = True

        def __init__(self, handler: Handler):
            super().__init__()
            self.handler = handler

        @classmethod
        def _should_skip_dynamo(cls) -> bool:
            # PyTorch's own wrapper imports the compiler, which takes a second, and slows every
            # operator.
            return not _hide_from_compiler(cls.__torch_dispatch__)

        def __torch_dispatch__(
            self, operator: Any, _: Any, arguments: Any = (), options: Any = None
        ) -> Any:
            return self.handler(operator, arguments, options or {})

    return Interceptor


def _hide_from_compiler(function: Callable[..., Any]) -> bool:
    """Keep `torch.compile` out of a function and its callees, and return whether that worked."""
    set_strategy, strategy, actions = map(_find, _FRAME_STRATEGY)
    if not (set_strategy and strategy and actions):
        return False
    set_strategy(function.__code__, strategy(actions.SKIP, actions.SKIP))
    return True


def written_tensors(
    operator: Any, arguments: Any, options: Mapping[str, Any], *, statistics: bool = False
) -> Iterator[Tensor]:
    """Yield the arguments that an operator writes to, and optionally its running *statistics*."""
    schema = getattr(operator, '_schema', None)  # a higher-order operator has none
    for index, declared in enumerate(schema.arguments if schema else ()):
        value = arguments[index] if index < len(arguments) else options.get(declared.name)
        is_declared = declared.alias_info and declared.alias_info.is_write
        # Batch normalization updates its statistics without declaring it.
        is_statistic = statistics and declared.name in ('running_mean', 'running_var')
        if (is_declared or is_statistic) and value is not None:
            yield from value if isinstance(value, list | tuple) else [value]


def registered_flops(operator: Any, arguments: Any, options: Mapping[str, Any], result: Any) -> int:
    """Apply an operator's formula from `register_flop_formula`, or raise a `KeyError`."""
    registry = _find('torch.utils.flop_counter.flop_registry') or {}
    formula = registry[getattr(operator, 'overloadpacket', operator)]
    parameters = signature(formula, follow_wrapped=False).parameters
    keyword = 'out' if 'out' in parameters and 'out_val' not in parameters else 'out_val'  # 2.3
    return int(formula(*arguments, **{**options, keyword: result}))


def autograd_position() -> tuple[Any, int]:
    """Return the running node of a backward pass, or None, and the number of that pass."""
    read_node, read_pass = map(_find, _AUTOGRAD_POSITION)
    return (read_node(), read_pass()) if read_node and read_pass else (None, 0)


def autograd_position_warning(feature: str) -> str:
    """Return a message if `autograd_position` never finds a node in this version, or else ''."""
    missing = [path for path in _AUTOGRAD_POSITION if _find(path) is None]
    return _describe_missing(missing[0], feature) if missing else ''


def autograd_counter() -> Callable[[], int] | None:
    """Return a function that counts the operations that autograd has recorded in this thread."""
    counter: Callable[[], int] | None = _find('torch.autograd._get_sequence_nr')
    return counter


def add_to_each(tensors: list[Tensor], terms: list[Tensor], alpha: float = 1) -> None:
    """Add *alpha* times its term to each tensor, in place."""
    if add_all := _find('torch._foreach_add_'):
        add_all(tensors, terms, alpha=alpha)
        return
    for tensor, term in zip(tensors, terms, strict=True):
        tensor.add_(term, alpha=alpha)


def copy_to_each(tensors: list[Tensor], sources: list[Tensor]) -> None:
    """Copy its source into each tensor."""
    if tensors and (copy_all := _find('torch._foreach_copy_')):
        copy_all(tensors, sources)
        return
    for tensor, source in zip(tensors, sources, strict=True):
        tensor.copy_(source)


def updates_each(function_name: str) -> bool:
    """Return whether a function of PyTorch updates a list of tensors in place."""
    return function_name.startswith('_foreach_') and function_name.endswith('_')


def copy_on_write(tensor: Tensor) -> Tensor:
    """Return a copy that, if possible, shares its memory until either side writes to it."""
    if (clone := _find('torch._lazy_clone')) and _find('torch._C._data_address'):
        with suppress(RuntimeError):  # such as a sparse tensor
            return clone(tensor.data)
    return tensor.detach().clone()


def data_address(tensor: Tensor) -> int:
    """Like `data_ptr`, which would count as a write to a result of `copy_on_write`."""
    if read_start := _find('torch._C._data_address'):
        return int(read_start(tensor) + tensor.storage_offset() * tensor.element_size())
    return int(tensor.data_ptr())


def storage_id(tensor: Tensor) -> int:
    """Return a number that a tensor shares with its views, or 0 if it has no storage."""
    try:
        storage = tensor.untyped_storage()
        return int(getattr(storage, '_cdata', None) or storage.data_ptr())
    except RuntimeError:  # sparse tensors and some subclasses
        return 0


def replace_values(tensor: Tensor, values: Tensor) -> None:
    """Assign to `tensor.data`, also if the *values* are on another device."""
    with suppress(RuntimeError):  # raised for a backend from outside PyTorch
        tensor.data = values
        return
    # The public `swap_tensors` rejects a tensor with views.
    swap = _require('torch._C._swap_tensor_impl', f'Training on `{values.device.type}`')
    hooks = {name: getattr(tensor, name) for name in GRADIENT_HOOKS}
    swap(tensor, values.detach().requires_grad_(tensor.requires_grad))
    for name, registered in hooks.items():
        if registered is not None:
            setattr(tensor, name, registered)


def hook_tables(attributes: Mapping[str, Any]) -> dict[str, Any]:
    """Return the attributes of a module that hold hooks or their options."""
    return {
        name: table
        for name, table in attributes.items()
        if name.startswith('_') and '_hooks' in name and isinstance(table, OrderedDict) and table
    }


def global_hooks() -> Iterator[tuple[str, Any]]:
    """Yield the hooks that apply to all modules or optimizers, each after its kind."""
    for module in ('torch.nn.modules.module', 'torch.optim.optimizer'):
        for name, hooks in vars(sys.modules[module]).items():
            if name.startswith('_global_') and name.endswith('_hooks'):
                yield from ((name, hook) for hook in hooks.values())


def has_scheduler(optimizer: Any) -> bool:
    """Return whether a learning rate scheduler was created for an optimizer."""
    marks = '_wrapped_by_lr_sched', '_with_counter'  # the latter in PyTorch 2.3
    return any(hasattr(optimizer.step, mark) for mark in marks)


def mark_as_stepped(optimizer: Any) -> None:
    """Keep a scheduler from warning that it is stepped before its optimizer."""
    vars(optimizer)['_opt_called'] = True
