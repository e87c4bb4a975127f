"""Find the vectors that a node and its suspended programs hold."""

from __future__ import annotations

import gc
from collections.abc import Collection, Iterable, Iterator
from heapq import heappop, heappush
from types import CodeType, FrameType, FunctionType, GeneratorType, ModuleType
from typing import Any
from weakref import WeakKeyDictionary

from bosphorus.simulator.identity.bytecode import names_in
from bosphorus.simulator.identity.functions import globals_of
from bosphorus.simulator.identity.libraries import is_user_module, is_user_namespace
from bosphorus.simulator.training.lazy.vectors import FUSED, Vector
from bosphorus.simulator.training.nodes.messages import Message, message_payload
from bosphorus.simulator.training.nodes.state import NodeState

MAX_OBJECTS = 10_000  # per search; a program may refer to a dataset or to a library's internals
LONG_SEQUENCE = 1000  # items; it is skipped if it starts with a number, as `node.workers` does

# These hold no vectors, or lead to all objects of the process.
_OPAQUE = str, bytes, int, float, ModuleType, CodeType, FrameType


def held_vectors(
    node: NodeState, programs: Iterable[Any], *, with_globals: bool = False
) -> Iterator[Vector]:
    """Yield the vectors in the state of *node*, and in the variables of its *programs*."""
    stores = node.memory, node.disk, node.outgoing, node.optimizer_states
    objects = [*programs, *stores, node.model, node.personal_model]
    return vectors_in(objects, with_globals=with_globals)


def vectors_in(objects: Iterable[Any], *, with_globals: bool = False) -> Iterator[Vector]:
    """Yield the vectors that are reachable from *objects*, which may include those of other runs.

    The search covers the local variables of generators, messages, containers, and the objects and
    closures of plug-ins. *with_globals* adds their global variables and class attributes, and
    long lists of numbers, which are too costly to search for every node.
    """
    # What is reached through large containers comes last, so a long log cannot use up the search.
    unvisited = [(1, 0, objects)]
    seen: dict[int, Any] = {}  # it keeps temporary objects alive, so that their ids stay unique
    while unvisited:
        breadth, _, items = heappop(unvisited)
        for item in items:
            if (kind := type(item)) is Vector:
                yield item
                if item.status == FUSED:
                    yield from _vectors_among(item.operands)
            elif not (issubclass(kind, _OPAQUE) or id(item) in seen or len(seen) == MAX_OBJECTS):
                seen[id(item)] = item
                contents = _contents(item)
                if with_globals:
                    contents = [*contents, *_with_modules(_globals_of(item)), *_among_numbers(item)]
                if contents:
                    heappush(unvisited, (breadth * len(contents), len(seen), contents))


def _contents(item: Any) -> Collection[Any]:
    """Return the objects in *item* that belong to the same node."""
    kind = type(item)
    if issubclass(kind, type):
        return ()
    if issubclass(kind, Message):
        return message_payload(item).values()
    if kind in (list, tuple) and len(item) > LONG_SEQUENCE:
        return () if issubclass(type(item[0]), _OPAQUE) else item[:MAX_OBJECTS]
    if kind is GeneratorType and item.gi_running:
        return _variables_of(item.gi_frame)
    if kind is WeakKeyDictionary:
        return [*item.items()]
    if kind is FunctionType:  # its other referents are the global variables
        is_own = _is_own(item.__module__)
        return () if is_own else (item.__closure__, item.__defaults__, item.__kwdefaults__)
    if _is_own(kind.__module__) and not issubclass(kind, dict | list | tuple):
        # The simulator's other attributes would lead to the vectors of all nodes.
        return [*_vectors_among(vars(item).values())] if kind.__dictoffset__ else ()
    return gc.get_referents(item)


def _globals_of(item: Any) -> Collection[Any]:
    """Return the global variables that a user's code reads, or the attributes of a user's class."""
    kind = type(item)
    if kind is FunctionType:
        return globals_of(item).values()
    if kind is GeneratorType and item.gi_frame and is_user_namespace(item.gi_frame.f_globals):
        return [*map(item.gi_frame.f_globals.get, sorted(names_in(item.gi_code, 'LOAD_GLOBAL')))]
    if issubclass(kind, type) and is_user_module(str(item.__module__)):
        return [value for name, value in vars(item).items() if not name.startswith('__')]
    return ()


def _with_modules(values: Iterable[Any]) -> Iterator[Any]:
    """Yield the *values*, and the variables of the user's modules among them."""
    for value in values:
        yield value
        if type(value) is ModuleType and is_user_namespace(vars(value)):
            yield from (item for name, item in vars(value).items() if not name.startswith('__'))


def _among_numbers(item: Any) -> Iterable[Vector]:
    """Return the vectors in a long list that `_contents` may skip, such as slots per client."""
    return _vectors_among(item) if type(item) is list and len(item) > LONG_SEQUENCE else ()


def _variables_of(frame: FrameType) -> list[Any]:
    """Return the variables of the program that ends the round, which the collector cannot list."""
    variables = frame.f_locals
    values = [*variables.values()]
    if type(variables) is dict:  # before Python 3.13, a copy that the frame would keep
        variables.clear()
    return values


def _is_own(module: str | None) -> bool:
    return str(module).startswith(('bosphorus.simulator.', 'simpy.'))


def _vectors_among(values: Iterable[Any]) -> Iterator[Vector]:
    return (value for value in values if type(value) is Vector)
