"""Error and warning messages that carry fields, so that no code has to parse their text."""

from __future__ import annotations

from typing import Self

__all__ = ['OTHER', 'Diagnostic', 'kind_of']

OTHER = 'other'
"""The kind of a message that declares none."""


class Diagnostic(str):  # noqa: SLOT000 - a subclass of str cannot have slots
    """The text of a message together with its `kind`, a stable identifier of the cause."""

    kind: str

    def __new__(cls, message: str, kind: str = OTHER) -> Self:
        """Attach *kind* to *message*."""
        diagnostic = super().__new__(cls, message)
        diagnostic.kind = kind
        return diagnostic


def kind_of(message: object) -> str:
    """Return the kind of a message, or ``'other'`` for a plain string."""
    return message.kind if isinstance(message, Diagnostic) else OTHER
