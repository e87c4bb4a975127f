"""Warn if the all-reduces without a key differ between rounds, so that their states mix.

Such a call finds its compressor state by its position in the round. The runtime cannot see what a
vector means, so it identifies a call by the lines of the program that make it, and by the program's
names for the vector.
"""

from __future__ import annotations

import inspect
from collections import Counter, defaultdict
from collections.abc import Hashable, Iterator
from dataclasses import dataclass, field
from types import FrameType
from typing import TypeAlias

from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.training.lazy.vectors import Vector
from bosphorus.simulator.training.nodes.state import NodeState

Site: TypeAlias = tuple[Hashable, ...]  # the vector's kind, then each code object with its line

MIXED_STATE = (
    'The calls of `node.all_reduce` differ between rounds, but the compressor keeps its state, '
    'such as the residual of error feedback, by the position of a call in the round. Different '
    "vectors then share one state. Give each vector a key: `node.all_reduce({'name': vector})`."
)


@dataclass
class CallSequence:
    """The calls of one node with one group and one slice."""

    round: int = 0
    calls: list[Site] = field(default_factory=list)  # in that round
    sites: dict[int, Site] = field(default_factory=dict)  # by position, in all rounds
    names: dict[int, set[str]] = field(default_factory=dict)  # of the last vector, by position
    repetitions: dict[Site, int] = field(default_factory=dict)  # in the first round with that site

    def finish_round(self) -> bool:
        """Return whether a line has made another number of calls than in an earlier round."""
        counts = Counter(self.calls)
        return any(self.repetitions.setdefault(site, n) != n for site, n in counts.items())

    def is_renamed(self, position: int, names: set[str]) -> bool:
        """Record the names of a call's vector, and return whether it was another variable before.

        One more name is only an alias, as in ``best = g``.
        """
        previous = self.names.get(position, names)
        self.names[position] = names
        if not (names and previous):  # the result of an expression has no name
            return names != previous
        return not (names <= previous or previous <= names)


class CallOrder:
    """Follows the all-reduces without a key that custom programs make."""

    def __init__(self) -> None:
        self._sequences = defaultdict[Hashable, CallSequence](CallSequence)

    def record(self, node: NodeState, group: Hashable, vector: Vector, position: int) -> None:
        """Record the call with this *position* in the node's round, and warn if it is another."""
        frames = _program_frames()
        if not frames:
            return
        site = vector.kind, *((frame.f_code, frame.f_lineno) for frame in frames)
        sequence = self._sequences[node.id, node.life, group, vector.start, vector.length]
        differs = sequence.round != node.round and sequence.finish_round()
        if position == 1 or sequence.round != node.round:  # a round can also restart
            sequence.round = node.round
            sequence.calls = []
        sequence.calls.append(site)
        differs |= sequence.is_renamed(position, {*_names_of(vector, node, frames)})
        if differs or sequence.sites.setdefault(position, site) != site:
            warn(MIXED_STATE, kind='assumption_violated')


def _names_of(vector: Vector, node: NodeState, frames: list[FrameType]) -> Iterator[str]:
    """Yield the variables and the string keys of dictionaries under which a program has *vector*.

    Other keys and list indices often count rounds, so they do not identify a vector.
    """
    scopes = [frame.f_locals for frame in frames]
    tables = [value for scope in scopes for value in scope.values() if type(value) is dict]
    for table in (*scopes, *tables, node.memory, node.disk):
        yield from (name for name, value in table.items() if value is vector and type(name) is str)


def _program_frames() -> list[FrameType]:
    """Return the frames that lead to the current call, or none if built-in code makes it."""
    frames: list[FrameType] = []
    frame = inspect.currentframe()
    while frame is not None:
        module = frame.f_globals.get('__name__', '')
        if module.startswith('bosphorus.simulator.training.runtime.execution.'):
            break  # it runs the programs
        if not module.startswith('bosphorus.simulator.'):
            frames.append(frame)
        elif not frames and not module.startswith('bosphorus.simulator.training.runtime.'):
            break
        frame = frame.f_back
    return frames
