"""Hash the process-wide settings and patches that change what PyTorch computes."""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterator
from functools import cache, partial, partialmethod
from operator import itemgetter
from types import FunctionType, MethodType
from typing import Any

from bosphorus.simulator.host.torch_internals import global_hooks
from bosphorus.simulator.identity.libraries import is_user_module, is_user_namespace
from bosphorus.simulator.identity.reach import hash_objects

_PATCHABLE_MODULES = ('torch', 'torch.nn', 'torch.nn.functional', 'torch.nn.init', 'torch.optim')


def torch_state() -> str:
    """Return a hash of the default dtype, global hooks and patches, or '' if there are none."""
    torch = sys.modules.get('torch')
    if torch is None or not hasattr(torch, 'optim'):
        return ''
    hooks = [(kind, hook) for kind, hook in global_hooks() if not _is_measuring(hook)]
    changes = [*_settings(torch), *hooks, *sorted(_patches(torch), key=itemgetter(0))]
    return hash_objects(changes) if changes else ''


def _settings(torch: Any) -> Iterator[tuple[str, Any]]:
    if torch.get_default_dtype() != torch.float32:
        yield 'default dtype', torch.get_default_dtype()


def _is_measuring(hook: Any) -> bool:
    """Return whether a hook belongs to a FLOP counter, which another thread may be running."""
    return str(getattr(hook, '__module__', '')).startswith(('torch.utils.', 'bosphorus.simulator.'))


def _patches(torch: Any) -> Iterator[tuple[str, Any]]:
    """Yield the user's replacements for members of PyTorch and of any library's layers."""
    is_users = cache(is_user_module)
    classes = {torch.Tensor, *_subclasses(torch.nn.Module), *_subclasses(torch.optim.Optimizer)}
    owners = {name: sys.modules[name] for name in _PATCHABLE_MODULES}
    for kind in classes:
        is_importable = getattr(sys.modules.get(kind.__module__), kind.__name__, None) is kind
        if is_importable and not is_users(kind.__module__):
            owners[f'{kind.__module__}.{kind.__name__}'] = kind
    for prefix, owner in owners.items():
        for name, value in list(vars(owner).items()):
            if _is_user_code(value, is_users) or _is_swapped(prefix, owner, name, value):
                yield f'{prefix}.{name}', value


def _is_user_code(value: Any, is_users: Callable[[str], bool]) -> bool:
    """Return whether *value* is or wraps user code. *is_users* tests the name of a module."""
    if type(value) is FunctionType:
        module = str(value.__globals__.get('__name__'))
        is_library = module in sys.modules and not is_users(module)
        return not is_library and is_user_namespace(value.__globals__)
    if type(value) in (staticmethod, classmethod, MethodType):
        return _is_user_code(value.__func__, is_users)
    if type(value) in (partial, partialmethod):
        functional = vars(sys.modules['torch.nn.functional']).values()
        return _is_user_code(value.func, is_users) or id(value.func) in map(id, functional)
    kind = value if issubclass(type(value), type) else type(value)
    return callable(value) and kind.__module__ in sys.modules and is_users(kind.__module__)


def _is_swapped(prefix: str, owner: Any, name: str, value: Any) -> bool:
    """Return whether a layer or function of `torch.nn` has been replaced by another of its own."""
    if prefix in ('torch.nn', 'torch.nn.functional') and name[0] != '_' and callable(value):
        is_torch = str(getattr(value, '__module__', '')).startswith('torch')
        original = getattr(value, '__name__', name)
        return is_torch and original != name and hasattr(owner, original) and original[0] != '_'
    if prefix.startswith('torch.nn.modules.') and name == 'forward' and owner.__name__ != 'Module':
        return bool(getattr(value, '__qualname__', '') != f'{owner.__name__}.forward')
    return False


def _subclasses(kind: type) -> Iterator[type]:
    yield kind
    subclasses: list[type] = type.__subclasses__(kind)
    for subclass in subclasses:
        yield from _subclasses(subclass)
