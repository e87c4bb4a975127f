"""Error and warning messages that carry fields, so that no code has to parse their text."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Self

OTHER = 'other'
"""The kind of a message that declares none."""

USER_CODE = '<user code>'
"""The key of `no_effect` for a mistake in the user's code, which no other run makes up for."""


class Diagnostic(str):  # noqa: SLOT000 - a subclass of str cannot have slots
    """The text of a message together with its `kind`, a stable identifier of the cause.

    `alternative` names the compressors that the message recommends, if a study that already runs
    them together does not need it. `unused` has the dotted keys that had no effect in this run, if
    a sweep in which they act elsewhere does not need it.
    """

    kind: str
    alternative: tuple[str, ...]
    unused: tuple[str, ...]

    def __new__(
        cls,
        message: str,
        kind: str = OTHER,
        alternative: Iterable[str] = (),
        unused: Iterable[str] = (),
    ) -> Self:
        """Attach the fields to *message*."""
        diagnostic = super().__new__(cls, message)
        diagnostic.kind = kind
        diagnostic.alternative = tuple(alternative)
        diagnostic.unused = tuple(unused)
        return diagnostic


def no_effect(message: str, key: str, *others: str) -> Diagnostic:
    """Return a warning that the dotted *key*, and any *others*, had no effect.

    Keys may omit component names. A sweep drops the warning if the same values act in another of
    its runs, which is never so for a key that resolved scenarios lack, such as `USER_CODE`.
    """
    return Diagnostic(message, 'no_effect', unused=(key, *others))


def kind_of(message: object) -> str:
    """Return the kind of a message, or ``'other'`` for a plain string."""
    return message.kind if isinstance(message, Diagnostic) else OTHER


def alternative_of(message: object) -> tuple[str, ...]:
    """Return the `alternative` of a message, which is empty for a plain string."""
    return message.alternative if isinstance(message, Diagnostic) else ()


def unused_keys(message: object) -> tuple[str, ...]:
    """Return the `unused` keys of a message, which are none for a plain string."""
    return message.unused if isinstance(message, Diagnostic) else ()


def message_of(error: BaseException) -> str:
    """Return the message of *error*, with its fields if it was raised with a `Diagnostic`."""
    has_fields = len(error.args) == 1 and isinstance(error.args[0], Diagnostic)
    return error.args[0] if has_fields else str(error)


class Mismatch(Diagnostic):
    """A message that a value is not what was `expected`.

    `found` is the rest of the message: the value, the period and any hint.
    """

    expected: str
    found: str


def mismatch(expected: str, found: str, kind: str = 'wrong_value') -> Mismatch:
    """Return a `Mismatch`. Its *kind* is ``'wrong_type'`` if no number or string was recognized.

    Examples
    --------
    >>> mismatch('an integer', '2.5.')
    'Expected an integer, found 2.5.'
    """
    message = Mismatch(f'Expected {expected}, found {found}', kind)
    message.expected = expected
    message.found = found
    return message


class TooFewVectors(Diagnostic):
    """An aggregation rule's message that it needs more vectors.

    `requirement` states the problem in complete sentences. `remedy` is the change to the rule's
    options that solves it, as an imperative without a period, or '' if there is none.
    """

    requirement: str
    remedy: str


def too_few_vectors(requirement: str, remedy: str, *, add_workers: bool = True) -> TooFewVectors:
    """Return a `TooFewVectors`. With *add_workers*, its text also suggests adding workers.

    Examples
    --------
    >>> too_few_vectors('krum requires n >= 5.', 'Reduce `f`')
    'krum requires n >= 5. Reduce `f` or add workers.'
    """
    advice = remedy
    if add_workers:
        advice = f'{remedy} or add workers' if remedy else 'Add workers'
    message = TooFewVectors(f'{requirement} {advice}.', 'too_few_vectors')
    message.requirement = requirement
    message.remedy = remedy
    return message


def add_prefix(prefix: str, message: str) -> str:
    """Return a rule's *message* with *prefix* in front, keeping its fields."""
    if not isinstance(message, TooFewVectors):
        return prefix + message
    prefixed = TooFewVectors(prefix + message, message.kind)
    prefixed.requirement = prefix + message.requirement
    prefixed.remedy = message.remedy
    return prefixed
