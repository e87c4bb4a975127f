"""The `@federated` decorator, which defines an algorithm whose options are a dataclass."""

from __future__ import annotations

import inspect
from collections.abc import Callable, Iterator, Mapping
from dataclasses import fields
from operator import is_not
from typing import Any, TypeVar, get_type_hints

from simulator.catalogue.docs import read_doc
from simulator.training.algorithm import Algorithm, algorithm
from simulator.training.federated.options import ClientOptions
from simulator.training.run_info import RunInfo
from simulator.training.runtime import Node, Steps

__all__ = ['federated']

Options = TypeVar('Options', bound=ClientOptions)
Program = Callable[[Node, Options], Steps]

USES = {'worker': ('receive', 'train', 'send'), 'server': ('receive', 'aggregate', 'apply', 'send')}
WITHOUT = {
    'weighted': 'Use `weighting: samples` or `weighting: uniform`.',
    'privacy': 'Differential privacy is available only in `fedavg`, `fedprox` and `ditto`.',
}


def federated(
    options_type: type[Options],
    *,
    client: Program[Options],
    edge: Program[Options] | None = None,
    sends: tuple[str, ...] = ('change',),
    **properties: Any,
) -> Callable[[Program[Options]], Algorithm]:
    """Return a decorator that builds a federated algorithm from server and client functions.

    Each function is a generator that is called as ``program(node, options)``.

    Parameters
    ----------
    options_type : type
        Dataclass whose fields are the algorithm's options and whose methods validate them.
    client, edge : generator function
        The programs of the clients and, if there are any, of the edge servers.
    sends : tuple of str
        The names of the vectors that clients send.
    **properties
        Passed on to `algorithm`.
    """
    names = [field.name for field in fields(options_type)]

    def own(options: Mapping[str, Any]) -> Options:
        return options_type(**{name: options[name] for name in names})

    def check(info: RunInfo, **options: Any) -> Iterator[str]:
        return own(options).problems(info)

    def decorate(server: Program[Options]) -> Algorithm:
        declared = {
            'worker': _with_keywords(client, options_type),
            'roles': edge and {'edge': _with_keywords(edge, options_type)},
            'counts': {'server': 1},
            'uses': USES,
            'vector_names': {'worker': ('update', *sends), 'server': ('task', *sends)},
            'defaults': {'local_steps': None},
            'without': {name: why for name, why in WITHOUT.items() if name not in names},
            'resolve': lambda **options: own(options).defaults(options),
            'valid': lambda **options: own(options).validate(options),
            'check': check,
            'aggregated': lambda info, **options: own(options).aggregated(info),
            'too_few': 'Increase `clients_per_round`.',
            'federated': True,
            'if_withheld': lambda **options: own(options).if_withheld(),
        }
        return algorithm(**declared | properties)(_with_keywords(server, options_type))

    return decorate


def _with_keywords(program: Program[Options], options_type: type[Options]) -> Callable[..., Steps]:
    """Wrap a node's main function to accept the fields of *options_type* as keyword arguments."""
    latest: list[Any] = [None, None]  # keywords and their dataclass, which all clients share

    def with_keywords(node: Node, **keywords: Any) -> Steps:
        if latest[0] is None or any(map(is_not, keywords.values(), latest[0].values())):
            latest[:] = keywords, options_type(**keywords)
        del keywords
        yield from program(node, latest[1])

    hints = get_type_hints(options_type, include_extras=True)
    parameters = [inspect.Parameter('node', inspect.Parameter.POSITIONAL_OR_KEYWORD)]
    for field in fields(options_type):
        hint = hints[field.name]
        parameters.append(
            inspect.Parameter(
                field.name,
                inspect.Parameter.KEYWORD_ONLY,
                default=field.default,
                annotation=hint | None if field.default is None else hint,
            )
        )
    with_keywords.__signature__ = inspect.Signature(parameters)  # type: ignore[attr-defined]
    with_keywords.__module__ = program.__module__
    with_keywords.__name__ = with_keywords.__qualname__ = program.__name__
    with_keywords.__doc__ = _document_options(program, options_type)
    return with_keywords


def _document_options(program: Callable[..., Any], options_type: type) -> str:
    """Return a function's docstring with a Parameters section generated from *options_type*."""
    descriptions: dict[str, str] = {}
    for base in reversed(options_type.__mro__[:-1]):
        descriptions |= read_doc(base).parameters
    lines = [f'{name} : option\n    {text}' for name, text in descriptions.items()]
    return '\n'.join([inspect.cleandoc(program.__doc__ or ''), '', 'Parameters', '-' * 10, *lines])
