"""Convert NumPy-style docstrings to Markdown that renders the same on GitHub and in MkDocs."""

from __future__ import annotations

import inspect
import re
from collections.abc import Collection, Iterable, Iterator, Sequence
from textwrap import dedent

GENERATED = '<!-- Generated from the code by `make reference`. Do not edit. -->'

_HEADING = re.compile(r'^(\S.*)\n-{3,}[ \t]*$', re.MULTILINE)
_CODE = re.compile(r'``(.+?)``|`([^`]+)`|(?<![\w*])\*(\w+)\*(?![\w*])')
_SPECIAL = re.compile(r'[*\\]|(?<![A-Za-z0-9])_|_(?![A-Za-z0-9])|\](?=[(\[])')
_BULLET = re.compile(r'^(?:[-*]|\d+\.) ', re.MULTILINE)
_LISTS = ('Parameters', 'Other Parameters', 'Attributes', 'Returns', 'Yields', 'Raises')


def join(blocks: Iterable[str]) -> str:
    """Join the non-empty *blocks* with blank lines."""
    return '\n\n'.join(block for block in blocks if block)


def table(header: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """Format a Markdown table, or return '' if there are no rows.

    The cells must already be Markdown.
    """
    lines = [_row(row) for row in rows]
    return '\n'.join([_row(header), '|' + '---|' * len(header), *lines]) if lines else ''


def _row(cells: Sequence[str]) -> str:
    return '| ' + ' | '.join(cell.replace('|', '\\|') for cell in cells) + ' |'


def inline(text: str) -> str:
    r"""Convert docstring text to one line of Markdown, escaping everything but code.

    Examples
    --------
    >>> print(inline('Clip *x* to ``[0, 1]``,\n  as in <a, b> * c [1]_.'))
    Clip `x` to `[0, 1]`, as in &lt;a, b> \* c [1].
    """
    text = re.sub(r'(\[\w+\])_', r'\1', ' '.join(text.split()))
    parts = []
    position = 0
    for match in _CODE.finditer(text):
        parts += [_escape(text[position : match.start()]), f'`{match[match.lastindex or 0]}`']
        position = match.end()
    return ''.join([*parts, _escape(text[position:])])


def _escape(text: str) -> str:
    return re.sub(r'<(?=[A-Za-z/!])', '&lt;', _SPECIAL.sub(r'\\\g<0>', text))


def prose(text: str) -> str:
    """Convert docstring text (paragraphs, lists, indented blocks and doctests) to Markdown."""
    blocks = re.split(r'\n\s*\n(?=\S)', text.strip('\n'))
    return join(part for block in blocks for part in _blocks(block))


def _blocks(block: str) -> Iterator[str]:
    """Convert a paragraph, and any indented block that follows it, to Markdown."""
    if block.startswith('\b\n'):  # click's marker for preformatted help
        yield f'```text\n{block[2:]}\n```'
        return
    if doctest := re.search(r'^>>> ', block, re.MULTILINE):
        yield from _blocks(block[: doctest.start()])
        yield f'```pycon\n{block[doctest.start() :]}\n```'
        return
    paragraph, _, indented = block.partition('\n\n')
    lead, *items = _BULLET.split(paragraph)
    yield inline(re.sub(r'(?:^|\s)::$|(?<=:):$', '', lead.rstrip()))
    markers = [marker.replace('*', '-') for marker in _BULLET.findall(paragraph)]
    yield '\n'.join(marker + inline(item) for marker, item in zip(markers, items, strict=True))
    if indented.strip():
        yield '```text\n' + dedent(indented).strip('\n') + '\n```'


def sections(text: str | None) -> dict[str, str]:
    """Split a NumPy-style docstring into a dict of sections by title.

    The text before the first section has the title ''.
    """
    introduction, *rest = _HEADING.split(inspect.cleandoc(text or ''))
    result = {'': introduction}
    for title, body in zip(rest[::2], rest[1::2], strict=True):
        result[title] = result.get(title, '').rstrip('\n') + body
    return result


def docstring(text: str | None, *, skip: Collection[str] = ()) -> str:
    """Convert a NumPy-style docstring to Markdown.

    Parameters
    ----------
    text : str or None
    skip : collection of str
        Titles of sections to omit.
    """
    blocks = []
    for title, body in sections(text).items():
        if title in _LISTS:
            content = _definition_list(body)
        elif title == 'References':
            citations = re.split(r'\n(?=\.\. \[)|\n\s*\n', body.strip())
            content = '\n'.join(f'- {inline(item.removeprefix(".. "))}' for item in citations)
        else:
            content = prose(body)
        if content and title not in skip:
            blocks += [f'**{title}**' if title else '', content]
    return join(blocks)


def definitions(body: str) -> Iterator[tuple[str, str, str]]:
    """Yield the names, type and description of each `name : type` entry of a docstring section.

    The type and the description are Markdown, and may be empty.
    """
    for entry in re.split(r'\n(?=\S)', body.strip('\n')):
        head, _, description = entry.partition('\n')
        names, _, kind = (part.strip() for part in head.partition(':'))
        if names:
            yield names, inline(kind), inline(description)


def _definition_list(body: str) -> str:
    """Convert the entries of a docstring section to a Markdown list."""
    lines = []
    for names, kind, description in definitions(body):
        line = f'- `{names}`' + (f' ({kind})' if kind else '')
        lines.append(line + (f': {description}' if description else ''))
    return '\n'.join(lines)
