"""Find the names that a Python program writes as strings, which its functions may share."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple

from bosphorus.simulator.diagnostics.errors import BosphorusError
from bosphorus.simulator.keys.document import parse, read_text
from bosphorus.simulator.shipped import locate_scenario

Place = tuple[str | int, ...]

_MAX_DEPTH = 16


class Mention(NamedTuple):
    """A string in a scenario, with the key path of the value that it is, or is a key of."""

    text: str
    place: Place
    is_key: bool


def list_mentions(
    scenario: object, sets: Sequence[str], overrides: Mapping[str, Any] | None
) -> Iterator[Mention]:
    """Yield every string in the arguments of `bosphorus.run`."""
    yield from _walk(overrides, ())
    try:
        if isinstance(scenario, str | Path):
            file = locate_scenario(Path(scenario))
            scenario = parse(read_text(file), str(file)).plain()
        yield from _walk(scenario, ())
        for assignment in sets:
            key, _, value = assignment.partition('=')
            yield from _walk({key: parse(value, placed=False).plain()}, ())
    except BosphorusError:
        return  # loading the scenario reports it


def _walk(value: object, place: Place) -> Iterator[Mention]:
    if len(place) > _MAX_DEPTH:
        return
    if isinstance(value, str):
        yield Mention(value, place, is_key=False)
    elif isinstance(value, Mapping):
        for key, item in value.items():
            if isinstance(key, str):
                yield Mention(key, place, is_key=True)
                yield from _walk(item, (*place, key))
    elif isinstance(value, list | tuple):
        for index, item in enumerate(value):
            yield from _walk(item, (*place, index))
