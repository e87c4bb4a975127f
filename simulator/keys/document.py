"""Parse YAML 1.2 into a tree of nodes with source positions.

ruamel.yaml does the parsing. Scalars are resolved here with the YAML 1.2 core schema, so `no` is a
string and `1e-3` is a number. Unsafe input (excessive size or depth, alias expansion, tags) is
rejected while the events are read, before any object is constructed.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, Literal, NamedTuple, TypeAlias

from ruamel.yaml import YAML
from ruamel.yaml.error import MarkedYAMLError, YAMLError
from ruamel.yaml.events import (
    AliasEvent,
    CollectionEndEvent,
    DocumentStartEvent,
    Event,
    MappingStartEvent,
    NodeEvent,
    ScalarEvent,
)
from ruamel.yaml.reader import ReaderError

from bosphorus.simulator.diagnostics.errors import Problem, ScenarioError
from bosphorus.simulator.files.text import decode
from bosphorus.simulator.signatures import format_path

Place: TypeAlias = tuple[str | int, ...]

MAX_BYTES = 1_000_000
MAX_STORED_BYTES = 100_000_000
"""The limit for the scenario of a stored run, which lists every file that a pattern matched."""
MAX_NODES = 50_000
MAX_DEPTH = 40

_NULL = re.compile(r'(~|null|Null|NULL)?')
_BOOL = re.compile(r'true|True|TRUE|false|False|FALSE')
_INT = re.compile(r'[-+]?[0-9]{1,30}|0o[0-7]{1,20}|0x[0-9a-fA-F]{1,16}')
_FLOAT = re.compile(
    r'[-+]?(\.[0-9]+|[0-9]+(\.[0-9]*)?)([eE][-+]?[0-9]+)?|[-+]?\.(inf|Inf|INF)|\.(nan|NaN|NAN)'
)


class Mark(NamedTuple):
    """A source position. Line and column start at 1, and are 0 if they do not apply."""

    file: str = ''
    line: int = 0
    column: int = 0


@dataclass(frozen=True, slots=True)
class Node:
    """A scenario value with its source position.

    Attributes
    ----------
    value : dict of str to Node, list of Node, or scalar
    mark : Mark
        Position of the value.
    key : Mark or None
        Position of its key, if it has one.
    merging : {'merge', 'replace', 'default', 'path'}
        Whether the value merges with one that it overrides, replaces it whole, or yields to it.
        A 'path' is a mapping made from a dotted key, which also reaches into lists.
    """

    value: Any
    mark: Mark = field(default_factory=Mark)
    key: Mark | None = None
    merging: Literal['merge', 'replace', 'default', 'path'] = field(default='merge', kw_only=True)

    def plain(self) -> Any:
        """Convert the value to plain dicts, lists and scalars.

        Examples
        --------
        >>> parse('a: [1, {b: 2 s}]').plain()
        {'a': [1, {'b': '2 s'}]}
        """
        if isinstance(self.value, dict):
            return {key: child.plain() for key, child in self.value.items()}
        if isinstance(self.value, list):
            return [child.plain() for child in self.value]
        return self.value

    def trail(self, place: Place) -> list[Node]:
        """Return the YAML nodes along a key path, starting with this node.

        The search stops at the first missing key.
        """
        nodes = [self]
        for step in place:
            value = nodes[-1].value
            keys = range(len(value)) if isinstance(value, list) else value
            if not isinstance(value, list | dict) or step not in keys:
                break
            nodes.append(nodes[-1].value[step])
        return nodes

    def at(self, place: Place) -> Node | None:
        """Return the node at a key path, or None if there is none."""
        trail = self.trail(place)
        return trail[-1] if len(trail) > len(place) else None

    def with_node(self, place: Place, node: Node) -> Node:
        """Return a copy of this tree in which *node* replaces the node at *place*."""
        if not place:
            return node
        children = self.value.copy()
        children[place[0]] = children[place[0]].with_node(place[1:], node)
        return replace(self, value=children)


def mapping(value: dict[str, Node], mark: Mark) -> Node:
    """Create a synthetic mapping node that reports errors at the source position *mark*."""
    return Node(value, mark, mark)


def node_of(data: Any, mark: Mark) -> Node:
    """Convert plain data to a tree that reports errors at the source position *mark*."""
    if isinstance(data, dict):
        data = {key: node_of(value, mark) for key, value in data.items()}
    elif isinstance(data, list):
        data = [node_of(item, mark) for item in data]
    return Node(data, mark, mark)


def read_text(path: Path) -> str:
    """Return the text of a scenario file.

    Raises
    ------
    ScenarioError
        If the file cannot be read, is too large, or is not Unicode text.
    """

    def file_error(message: str) -> ScenarioError:
        return ScenarioError([Problem(message, file=str(path))])

    limit = MAX_STORED_BYTES if _is_stored(path) else MAX_BYTES
    try:
        with path.open('rb') as file:
            content = file.read(limit + 1)
    except OSError as error:
        raise file_error(error.strerror or str(error)) from error
    if len(content) > limit:
        raise file_error(f'The scenario file exceeds the size limit of {limit // 10**6} MB.')
    try:
        text = decode(content)
    except UnicodeDecodeError as error:
        raise file_error(
            f'The file is not valid UTF-8 (at byte {error.start}). Save the file as UTF-8.'
        ) from error
    if '\0' in text:
        raise file_error('Expected a YAML scenario, found a binary file.')
    return text


def _is_stored(path: Path) -> bool:
    return path.name == 'scenario.yaml' and os.path.lexists(path.with_name('manifest.json'))


def parse(
    text: str, file: str = '', *, placed: bool = True, problems: list[Problem] | None = None
) -> Node:
    r"""Parse the single YAML document in *text* into a tree.

    Parameters
    ----------
    text : str
        YAML 1.2.
    file : str
        File name for error messages.
    placed : bool
        Whether to record lines and columns. False for command-line values.
    problems : list of Problem, optional
        Collects recoverable problems, such as duplicate keys and tags. By default they are raised.

    Raises
    ------
    ScenarioError
        If parsing fails. It lists all problems found so far.

    Examples
    --------
    >>> parse('{retries: 1e3, country: no}').plain()
    {'retries': 1000.0, 'country': 'no'}
    >>> parse('a: 1\na: 2', 'x.yaml')
    Traceback (most recent call last):
    bosphorus.simulator.diagnostics.errors.ScenarioError: x.yaml:2:1: error: a: Duplicate key, ...
    """
    # A stored scenario has a line per listed file. Aliases still cannot multiply its values.
    listed = text.count('\n') if _is_stored(Path(file)) else 0
    reader = _Reader(file, placed, MAX_NODES + listed)
    try:
        node = reader.read(YAML(typ='safe', pure=True).parse(text))
    except MarkedYAMLError as error:
        reader.problem(
            _syntax_message(error), reader.mark(error.problem_mark or error.context_mark)
        )
    except _LimitExceededError:
        pass  # already recorded
    except ReaderError as error:
        before = text[: error.position]
        place = (before.count('\n') + 1, error.position - before.rfind('\n')) if placed else ()
        reader.problem(
            f'The character {error.character:#x} is not allowed in YAML.', Mark(file, *place)
        )
    else:
        if problems is not None:
            problems.extend(reader.problems)
            return node
    if reader.problems:
        raise ScenarioError(reader.problems)
    return node


class _LimitExceededError(YAMLError):
    """Raised internally to stop parsing when a size or depth limit is exceeded."""


class _Reader:
    """A builder that turns YAML parser events into nodes and enforces size and depth limits."""

    def __init__(self, file: str, placed: bool, max_nodes: int):
        self.problems: list[Problem] = []
        self._file = file
        self._placed = placed
        self._anchors: dict[str, tuple[Node, int]] = {}
        self._nodes = 0
        self._max_nodes = max_nodes

    def mark(self, mark: Any) -> Mark:
        """Convert a zero-based ruamel.yaml mark to a `Mark`."""
        if not self._placed or mark is None:
            return Mark(self._file)
        return Mark(self._file, mark.line + 1, mark.column + 1)

    def problem(self, message: str, mark: Mark, path: str = '') -> None:
        """Record a parsing error at the source position *mark*."""
        self.problems.append(Problem(message, path, *mark))

    def read(self, events: Iterator[Event]) -> Node:
        """Return the root node of the document."""
        root = Node(None, Mark(self._file, 1, 1) if self._placed else Mark(self._file))
        documents = 0
        for event in events:
            if isinstance(event, DocumentStartEvent):
                documents += 1
            elif isinstance(event, NodeEvent) and documents == 1:
                root = self._node(event, events, ())
            elif isinstance(event, NodeEvent):
                self.problem(
                    'A scenario file must contain one YAML document, found a second one.',
                    self._at(event),
                )
                break
        return root

    def _node(self, event: NodeEvent, events: Iterator[Any], path: Place) -> Node:
        mark, before = self._at(event), self._nodes
        self._count(1, path, mark)
        if isinstance(event, AliasEvent):
            return self._aliased(event, path, mark)
        # A bare '!' is the YAML tag that marks a scalar as a string.
        if getattr(event, 'tag', None) not in (None, '!'):
            self.problem(
                'YAML tags are not allowed in a scenario. Remove the tag.', mark, format_path(path)
            )
        if isinstance(event, ScalarEvent):
            node = Node(_scalar(event), mark)
        elif isinstance(event, MappingStartEvent):
            node = Node(self._mapping(events, path), mark)
        else:
            node = Node(self._list(events, path), mark)
        if event.anchor is not None:
            self._anchors[event.anchor] = node, self._nodes - before
        return node

    def _mapping(self, events: Iterator[Any], path: Place) -> dict[str, Node]:
        children: dict[str, Node] = {}
        for event in events:
            if isinstance(event, CollectionEndEvent):
                break
            mark = self._at(event)
            if isinstance(event, ScalarEvent):
                name = event.value
            else:
                name = ''
                self._node(event, events, (*path, name))
            inner = (*path, name)
            value = self._node(next(events), events, inner)
            if not name:
                self.problem('Keys must be non-empty strings.', mark, format_path(path))
            elif name in children:
                self.problem(_duplicate_key_message(children[name]), mark, format_path(inner))
            else:
                children[name] = replace(value, key=mark)
        return children

    def _list(self, events: Iterator[Any], path: Place) -> list[Node]:
        items = list[Node]()
        for event in events:
            if isinstance(event, CollectionEndEvent):
                break
            items.append(self._node(event, events, (*path, len(items))))
        return items

    def _aliased(self, event: AliasEvent, path: Place, mark: Mark) -> Node:
        if event.anchor not in self._anchors:
            self.problem(
                f'Undefined alias *{event.anchor}. Define the anchor &{event.anchor} before '
                'using it.',
                mark,
                format_path(path),
            )
            return Node(None, mark)
        node, size = self._anchors[event.anchor]
        self._count(size, path, mark)
        return replace(node, mark=mark)

    def _count(self, more: int, path: Place, mark: Mark) -> None:
        """Count newly parsed nodes and enforce the limits on file size and nesting depth."""
        self._nodes += more
        if len(path) > MAX_DEPTH:
            self.problem(f'The file is nested more than {MAX_DEPTH} levels deep.', mark)
            raise _LimitExceededError
        if self._nodes > self._max_nodes:
            self.problem(
                f'The file expands to more than {self._max_nodes} values. Reduce its size or its '
                'use of YAML aliases.',
                mark,
            )
            raise _LimitExceededError

    def _at(self, event: Event) -> Mark:
        return self.mark(event.start_mark)


def _duplicate_key_message(first: Node) -> str:
    line = first.key.line if first.key else 0
    return f'Duplicate key, first defined on line {line}.' if line else 'Duplicate key.'


def _scalar(event: ScalarEvent) -> str | int | float | bool | None:
    text: str = event.value
    if event.style is not None or event.tag is not None:
        return text
    if _NULL.fullmatch(text):
        return None
    if _BOOL.fullmatch(text):
        return text.lower() == 'true'
    if _INT.fullmatch(text):
        # Base 0 rejects leading zeros, which YAML allows.
        return int(text, 0) if text[:2] in ('0o', '0x') else int(text)
    if _FLOAT.fullmatch(text):
        return float(text.lower().replace('.inf', 'inf').replace('.nan', 'nan'))
    return text


def _syntax_message(error: MarkedYAMLError) -> str:
    details = ', '.join(part for part in (error.problem or 'invalid syntax', error.context) if part)
    if error.context == 'while parsing a flow mapping' and "got '['" in details:
        details += '. Quote a key that has brackets, as in "cluster.faults[0].churn.at".'
    if error.context == 'while scanning an alias':
        details += '. Quote a value that starts with an asterisk, as in "*".'
    return 'Invalid YAML: ' + details.replace("'\\x00'", 'the end')
