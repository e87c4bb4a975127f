"""A field type that accepts one component or a list of components."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated, Any

from pydantic import TypeAdapter

from bosphorus.simulator.diagnostics.messages import mismatch
from bosphorus.simulator.signatures import Catalogue, Choice, Plain
from bosphorus.simulator.signatures.names import BUILTIN

NONE = 'none'
BUILTIN_NONE = BUILTIN + NONE
"""Selects no component, even if a plug-in is called `none`."""
_SPELLINGS_OF_NONE: tuple[object, ...] = (NONE, [NONE], {NONE: None}, {NONE: {}})


@dataclass(frozen=True)
class OneOrMore(Plain):
    """Annotation for a field that takes one component, a non-empty list of them, or `none`.

    Parameters
    ----------
    catalogue : Catalogue

    Examples
    --------
    >>> def louder(*, factor: float = 2.0): ...
    >>> several = OneOrMore(Catalogue('attack', {'louder': louder}))
    >>> several.read('louder') == several.read([{'louder': {'factor': 2.0}}])
    True
    """

    catalogue: Catalogue

    def read(self, data: object) -> tuple[Choice, ...]:
        """Parse one component or a list of components into a tuple of `Choice` objects."""
        if data == BUILTIN_NONE or (data in _SPELLINGS_OF_NONE and NONE not in self.catalogue):
            return ()
        if not isinstance(data, list | tuple):
            return (self.catalogue.read(data),)
        if not data:
            raise ValueError(mismatch(f'at least one {self.catalogue.kind}', 'an empty list.'))
        return tuple(TypeAdapter(list[Annotated[Choice, self.catalogue]]).validate_python(data))

    def write(self, choices: tuple[Choice, ...]) -> Any:
        """Serialize *choices* to plain data that `read` accepts."""
        plain = [choice.plain() for choice in choices]
        if not plain:
            return BUILTIN_NONE if NONE in self.catalogue else NONE
        return plain[0] if len(plain) == 1 else plain

    def for_editors(self) -> dict[str, Any]:
        """Return a JSON Schema that accepts one component or a list of components."""
        one = {'x-catalogue': self.catalogue}
        return {'anyOf': [one, {'type': 'array', 'items': one, 'minItems': 1}, {'const': NONE}]}
