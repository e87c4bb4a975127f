"""Translate pydantic validation errors into scenario error messages."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterable, Mapping
from typing import TYPE_CHECKING, Any, NamedTuple

from bosphorus.simulator.diagnostics.errors import as_sentence
from bosphorus.simulator.diagnostics.messages import (
    Diagnostic,
    Mismatch,
    kind_of,
    message_of,
    mismatch,
)
from bosphorus.simulator.diagnostics.notices import plural
from bosphorus.simulator.signatures.hints import closest, question, valid
from bosphorus.simulator.signatures.shape import Shape

if TYPE_CHECKING:
    from pydantic import ValidationError
    from pydantic_core import ErrorDetails


Place = tuple[str | int, ...]

UNKNOWN_KEY = 'Unknown key.'
"""The prefix of the error message for an unknown key."""
MISSING_KEY = 'Missing required key.'
"""The prefix of the error message for a required key that is not set."""


class Violation(NamedTuple):
    """A validation error and the key path at which it occurred.

    Attributes
    ----------
    place : tuple of str or int
        The keys and list indices that lead to the position.
    message : str
        What is wrong and how to fix it.
    at_key : bool
        Whether the error is in the key rather than in its value.
    """

    place: Place
    message: str
    at_key: bool = False

    @property
    def kind(self) -> str:
        """The cause, such as ``'unknown_key'``, ``'missing_key'`` or ``'unknown_name'``."""
        return kind_of(self.message)


def unknown_key(advice: str) -> Diagnostic:
    """Return the message for an unknown key. *advice* starts with a space."""
    return Diagnostic(f'{UNKNOWN_KEY}{advice}', 'unknown_key')


def missing_key(advice: str) -> Diagnostic:
    """Return the message for a required key that is not set. *advice* starts with a space."""
    return Diagnostic(f'{MISSING_KEY}{advice}', 'missing_key')


def violations(error: ValidationError, shape: Shape) -> list[Violation]:
    """Convert a pydantic `ValidationError` to a list of `Violation` objects.

    Parameters
    ----------
    error : pydantic.ValidationError
        The error raised by validation.
    shape : Shape
        The schema of the validated data.
    """
    by_place: dict[Place, list[Violation]] = {}
    for detail in error.errors():
        place, parent = _place(detail['loc'], shape)
        by_place.setdefault(place, []).append(Violation(place, *_message(detail, place, parent)))
    # If all members of a union failed, report the one that matched most deeply.
    deepest = [p for p in by_place if not any(o != p and o[: len(p)] == p for o in by_place)]
    return [_merge_union_errors(by_place[place]) for place in deepest]


def format_path(place: Iterable[str | int]) -> str:
    """Format a sequence of keys and list indices as a dotted path.

    Examples
    --------
    >>> format_path(('learning', 'model', 'mlp', 'hidden', 1))
    'learning.model.mlp.hidden[1]'
    """
    return ''.join(f'[{k}]' if isinstance(k, int) else f'.{k}' for k in place).lstrip('.')


def _place(loc: Place, shape: Shape) -> tuple[Place, Shape]:
    """Remove the union member labels from a pydantic error location.

    Return the resulting path and the schema of its parent.
    """
    place, parent, named = list[str | int](), shape, False
    for key in loc:
        # Pydantic puts the label of the union member before the key.
        if shape.is_union and not named and isinstance(key, str) and key not in shape.names:
            named = True
            continue
        place.append(key)
        parent, shape, named = shape, shape.at(key), False
    return tuple(place), parent


def _message(detail: ErrorDetails, place: Place, parent: Shape) -> tuple[str, bool]:
    kind, context = detail['type'], detail.get('ctx', {})
    if kind == 'extra_forbidden':
        return _unknown(place[-1], parent), True
    if kind == 'missing':
        return missing_key(_example_component(place[-1], parent)), True
    if kind in ('unknown_name', 'contradiction'):
        return Diagnostic(context['text'], kind), context['at_key']
    if kind == 'value_error':
        cause = context['error']  # a custom pydantic error holds only the text
        return cause if isinstance(cause, str) else message_of(cause), False
    if kind in ('model_type', 'dict_type'):
        keys = parent.at(place[-1]).offered_names if place else ()
        return _mismatch('a mapping', detail, valid('keys', keys)), False
    if kind in ('literal_error', 'enum'):
        allowed = context['expected']
        return _mismatch(allowed, detail, _suggestion(str(detail['input']), allowed)), False
    if kind in _EXPECTED:
        return _mismatch(_EXPECTED[kind](context), detail), False
    return as_sentence(detail['msg'].replace('Input should', 'The value must')), False


def _unknown(key: str | int, parent: Shape) -> str:
    if standard := parent.spellings.duplicated(str(key)):
        return f'This key is an alias of `{standard}`, which is also set. Remove one of them.'
    if option := parent.spellings.alternatives.get(str(key)):
        return (
            f'Expected either `{option}` or a positive integer for `{key}`. Set only one of them.'
        )
    if key in parent.without:
        return unknown_key(f' {_sentence(parent.without[str(key)])}')
    listing = valid('keys', parent.offered_names) or ' This component has no options.'
    return unknown_key(f'{question(parent.closest(str(key)))}{listing}')


def _sentence(text: str) -> str:
    """Capitalize *text* and append a period, unless it already ends with a period."""
    if text.endswith('.'):
        return text
    first, space, rest = text.partition(' ')
    return f'{first.capitalize() if first.isalpha() else first}{space}{rest}.'


def _suggestion(word: str, allowed: str) -> str:
    """Return a sentence that suggests an allowed value, such as `final_loss` for `loss`."""
    names = re.findall("'(.*?)'", allowed)
    suggestion = closest(word, {name: name for name in names})
    if suggestion is None and f'final_{word}' in names:
        suggestion = f'final_{word}'
    return question(suggestion)


def _example_component(key: str | int, parent: Shape) -> str:
    catalogue = parent.at(key).catalogue
    if catalogue is None:
        return ''
    return f' Specify one {catalogue.kind}, such as {next(iter(catalogue), "")!r}.'


def _mismatch(expected: str, detail: ErrorDetails, hint: str = '') -> str:
    kind = 'wrong_type' if detail['type'] in ('float_type', 'string_type') else 'wrong_value'
    return mismatch(expected, f'{_format_input(detail)}.{hint}', kind)


def _format_input(detail: ErrorDetails) -> str:
    text = json.dumps(detail['input'], default=str, ensure_ascii=False)
    return text if len(text) <= 60 else text[:57] + '...'


def _merge_union_errors(alternatives: list[Violation]) -> Violation:
    """Merge the errors from all members of a union type into a single error."""
    messages = list(dict.fromkeys(violation.message for violation in alternatives))
    first = alternatives[0]
    if len(messages) == 1:
        return first
    mismatches = [message for message in messages if isinstance(message, Mismatch)]
    if len(mismatches) < len(messages):
        return first._replace(message=Diagnostic(' '.join(messages), first.kind))
    # Combine 'Expected a, found x.' and 'Expected b, found x.' into one sentence.
    expected = ' or '.join(dict.fromkeys(message.expected for message in mismatches))
    found = max((message.found for message in mismatches), key=len)  # it may include a hint
    return first._replace(message=mismatch(expected, found))


def _number(bound: float) -> str:
    return f'{bound:g}' if isinstance(bound, float) else str(bound)


_EXPECTED: dict[str, Callable[[Mapping[str, Any]], str]] = {
    'list_type': lambda _: 'a list',
    'tuple_type': lambda _: 'a list',
    'int_type': lambda _: 'an integer',
    'int_from_float': lambda _: 'an integer',
    'float_type': lambda _: 'a number',
    'bool_type': lambda _: 'a boolean (true or false)',
    'string_type': lambda _: 'a string',
    'finite_number': lambda _: 'a finite number',
    'greater_than': lambda c: f'a value greater than {_number(c["gt"])}',
    'greater_than_equal': lambda c: f'a value of at least {_number(c["ge"])}',
    'less_than': lambda c: f'a value less than {_number(c["lt"])}',
    'less_than_equal': lambda c: f'a value of at most {_number(c["le"])}',
    'too_short': lambda c: f'at least {plural(c["min_length"], "item")}',
    'too_long': lambda c: f'at most {plural(c["max_length"], "item")}',
    'string_too_short': lambda _: 'a non-empty string',
    'string_too_long': lambda c: f'at most {plural(c["max_length"], "character")}',
}
