"""Observe which files user code reads, with an audit hook.

The hook sees every file and folder that is opened through Python, also inside a library. It cannot
see those that compiled code opens; `effects` lists such libraries.

Testing whether a path exists raises no audit event, and readers such as `np.loadtxt` test before
they open. `os.stat` and its relatives are therefore wrapped while any user code is installed.
"""

from __future__ import annotations

import os
import sys
import threading
from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import ExitStack, contextmanager
from copy import copy
from functools import cache, update_wrapper
from types import FrameType
from typing import Any, TypeAlias
from weakref import WeakKeyDictionary

from bosphorus.simulator.diagnostics.tracebacks import is_user_file
from bosphorus.simulator.identity.hub_models import branch_of, inputs_of_access
from bosphorus.simulator.identity.input_log import BRANCH, FILE, LOOKUP, NAMED
from bosphorus.simulator.identity.reach import Function, Reach

Listener: TypeAlias = Callable[[str, str, str | None], str | None]
"""Gets the kind of access, the path and its earlier value if known. Returns the recorded value."""

_EVENTS = frozenset({'open', 'os.listdir', 'os.scandir'})
_THREAD_EVENTS = frozenset({'_thread.start_new_thread', '_thread.start_joinable_thread'})
_OWN_READERS = (
    'bosphorus.simulator.',
    'bosphorus.analysis.',
    'importlib._bootstrap',
    '_frozen_importlib',
    'linecache',
)
"""The modules that open files for their own purposes, also when user code has called them."""
_SHARED_READERS = ('bosphorus.simulator.files.',)
_WRITERS = frozenset(
    {'makedirs', 'Path.mkdir', 'copy', 'copy2', 'copyfile', 'Image.save', 'DataFrame.to_parquet'}
)
"""Library functions that look for their output before they create it. That path is not an input."""
_SYSTEM_FOLDERS = ('/dev/', '/proc/', '/sys/')
_SHARED_MEMORY = '/dev/shm/'  # noqa: S108 - it holds ordinary files

_reads: dict[Function, dict[tuple[str, str], str | None]] = {}
"""The kind and path of each watched function's accesses, with their recorded values."""
_components: dict[tuple[str, str], Reach] = {}
_pins_models: set[Function] = set()
_written: set[str] = set()
_listeners: list[tuple[Collection[Function], Listener]] = []
_thread = threading.local()
_starters: WeakKeyDictionary[threading.Thread, Function | None] = WeakKeyDictionary()
"""The watched function that has started each thread, and is responsible for its reads."""


def watch_component(source: str, name: str, reach: Reach) -> None:
    """Start to observe a component. Its earlier reads are forgotten, unless it is memoized."""
    _components[source, name] = reach
    if reach.functions:
        _install_hook()
    _written.clear()
    if reach.pins_models:
        _pins_models.update(reach.functions)
    for function in reach.functions:
        if not reach.is_memoized or function not in _reads:
            _reads[function] = {}


def watched_components(components: Iterable[tuple[str, str]]) -> list[Reach]:
    """Return what the (source, name) pairs in *components* reach, if that includes user code."""
    reaches = (_components.get(component) for component in components)
    return [reach for reach in reaches if reach is not None and reach.functions]


@contextmanager
def reporting_reads(
    functions: Collection[Function], listener: Listener, named: Collection[str] = ()
) -> Iterator[None]:
    """Call *listener* for each path that watched *functions* read or look for in a `with` block.

    Their earlier reads are reported first, because the functions may have kept what they read when
    the scenario was checked, or in an earlier run. Those of the *named* paths get the kind `NAMED`.
    """
    for function in functions:
        reads = _reads.get(function, {})
        for (kind, path), value in list(reads.items()):
            if os.path.realpath(path) in named:
                listener(NAMED, path, None)
            else:
                reads[kind, path] = listener(kind, path, value)
    entry = functions, listener
    _listeners.append(entry)
    try:
        yield
    finally:
        _listeners.remove(entry)


@contextmanager
def collecting_import_reads(files: Iterable[str]) -> Iterator[list[tuple[str, str]]]:
    """Collect the kind and path of each access that Python *files* make as they are imported.

    Lookups are seen only inside `observing_lookups`.
    """
    accesses: list[tuple[str, str]] = []
    modules = {(file, '<module>') for file in files}
    for module in modules:
        _install_hook()
        _reads[module] = {}
    try:
        with reporting_reads(modules, lambda kind, path, _: accesses.append((kind, path))):
            yield accesses
    finally:
        for module in modules:
            del _reads[module]
        for thread, starter in list(_starters.items()):
            if starter in modules:
                del _starters[thread]


@cache
def _install_hook() -> None:
    sys.addaudithook(_audit)  # it cannot be removed


@contextmanager
def observing_lookups() -> Iterator[None]:
    """Observe the functions behind `Path.exists`, `os.path.isfile` and `glob` in a `with` block."""
    with ExitStack() as stack:
        for name in ('stat', 'lstat', 'access'):
            original = getattr(os, name)
            setattr(os, name, wrapper := _ObservedLookup(original))
            stack.callback(setattr, os, name, original)
            for functions in (
                os.supports_fd,
                os.supports_dir_fd,
                os.supports_effective_ids,
                os.supports_follow_symlinks,
            ):
                if original in functions:  # `shutil` selects its code by these sets
                    functions.add(wrapper)
                    stack.callback(functions.discard, wrapper)
        yield


class _ObservedLookup:
    """A wrapper that, like the built-in *lookup*, can be pickled and does not become a method."""

    def __init__(self, lookup: Callable[..., Any]):
        self._lookup = lookup
        update_wrapper(self, lookup)

    def __call__(self, path: Any, *arguments: Any, **options: Any) -> Any:
        if isinstance(path, str | bytes | os.PathLike) and options.get('dir_fd') is None:
            caller = sys._getframe().f_back  # noqa: SLF001
            if function := _responsible_function(caller, _WRITERS):
                _report(function, LOOKUP, os.fsdecode(path), caller)
        return self._lookup(path, *arguments, **options)

    def __reduce__(self) -> tuple[Any, ...]:
        return copy, (self._lookup,)


def _audit(event: str, arguments: tuple[Any, ...]) -> None:
    if event in _THREAD_EVENTS:
        if isinstance(thread := getattr(arguments[0], '__self__', None), threading.Thread):
            _starters[thread] = _responsible_function(sys._getframe().f_back)  # noqa: SLF001
        return
    if event not in _EVENTS or isinstance(arguments[0], int):
        return
    caller = sys._getframe().f_back  # noqa: SLF001
    function = _responsible_function(caller)
    if function is None:
        return
    path = os.fsdecode(arguments[0] or '.')
    flags = arguments[2] if event == 'open' else os.O_RDONLY
    if flags & (os.O_TRUNC | os.O_EXCL):
        _written.add(path)
    if not flags & os.O_WRONLY:
        _report(function, FILE, path, caller)
    elif function in _pins_models and (branch := branch_of(path)):  # on a first download
        _record(function, BRANCH, branch)


def _report(function: Function, kind: str, path: str, caller: FrameType | None) -> None:
    if getattr(_thread, 'busy', False) or path in _written or not _is_input(path):
        return
    is_pinning = function in _pins_models
    for access in inputs_of_access(kind, path, caller) if is_pinning else [(kind, path)]:
        _record(function, *access)


def _record(function: Function, kind: str, name: str) -> None:
    _thread.busy = True
    try:
        reads = _reads[function]
        reads[kind, name] = None
        for functions, listener in _listeners:
            if function in functions:
                reads[kind, name] = listener(kind, name, None)
    finally:
        _thread.busy = False


def _responsible_function(frame: FrameType | None, exempt: Collection[str] = ()) -> Function | None:
    """Return the innermost watched function, unless the file is opened for another purpose.

    *exempt* has the qualified names of library functions whose accesses do not count.
    """
    while frame is not None:
        code = frame.f_code  # each access calls the audit hook
        function = code.co_filename, code.co_qualname
        if function in _reads:
            return function
        if code.co_qualname in exempt:
            return None
        module = str(frame.f_globals.get('__name__'))
        if module.startswith(_OWN_READERS) and not module.startswith(_SHARED_READERS):
            return None
        frame = frame.f_back
    return _starters.get(threading.current_thread())


def _is_input(path: str) -> bool:
    """Return whether a path is neither a device, compiled code nor part of a library."""
    is_system = path.startswith(_SYSTEM_FOLDERS) and not path.startswith(_SHARED_MEMORY)
    return not is_system and '__pycache__' not in path and is_user_file(path)
