"""The names of a network's nodes, as runs store them and as reports show them."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

_MAX_CHARACTERS = 32  # of a name in a sentence or a figure; the `nodes` table has all of it


def name_in_topology(attributes: Mapping[str, Any]) -> str:
    """Return the name that a topology gives a node, or ''.

    Overlays match their nodes by `label`, whereas `name` and a switch's `city` are only shown.
    """
    city = attributes.get('city', '') if attributes.get('kind') == 'switch' else ''
    return str(attributes.get('label', attributes.get('name', city)))


def display_name(node: int, role: str, name: str) -> str:
    """Return a node's name on one line, or else its role and number.

    A numeric name is not shown alone, because it would pass for the node's number.

    Examples
    --------
    >>> [display_name(4, 'switch', name) for name in ('Lyon', '', '4', '16')]
    ['Lyon', 'switch 4', 'switch 4', 'switch 4 named 16']
    """
    name = ''.join(filter(str.isprintable, ' '.join(name.split())))
    if name in ('', str(node)):
        return f'{role} {node}'
    if len(name) > _MAX_CHARACTERS:
        name = f'{name[: _MAX_CHARACTERS // 2]}…{name[1 - _MAX_CHARACTERS // 2 :]}'
    return f'{role} {node} named {name}' if name.isdecimal() else name
