"""The headline and the first table of a report, for terminals and notebooks."""

from __future__ import annotations

from collections.abc import Sequence
from textwrap import fill
from typing import Final, NamedTuple

from markupsafe import Markup

from analysis.report.phrases import say
from analysis.report.render.escaping import fragments
from analysis.report.tables.results import Table

MAX_ROWS: Final = 20
WIDTH: Final = 100  # characters


class Brief(NamedTuple):
    """The opening sentences of a report, its notice and its first table."""

    headline: Sequence[Markup]
    notice: Markup
    table: Table

    def text(self) -> str:
        """Return plain text. A table wider than `WIDTH` continues in further blocks."""
        names, *columns = (_pad(column, left=not k) for k, column in enumerate(self._columns()))
        blocks = [names]
        for column in columns:
            if blocks[-1] is not names and len(blocks[-1][0]) + 2 + len(column[0]) > WIDTH:
                blocks.append(names)
            blocks[-1] = [f'{line}  {cell}' for line, cell in zip(blocks[-1], column, strict=True)]
        before = [_wrap(Markup(' ').join(self.headline)), _wrap(self.notice)]
        tables = ['\n'.join(block) for block in blocks]
        return '\n\n'.join(filter(None, [*before, *tables, _wrap(self._note())]))

    def html(self) -> str:
        """Return an HTML fragment that takes its style from the notebook."""
        head, *rows = zip(*self._columns(), strict=True)
        body = Markup('').join(_html_row('td', row) for row in rows)
        before = Markup(' ').join([*self.headline, self.notice])
        template = '<p>{}</p><table><thead>{}</thead><tbody>{}</tbody></table><p>{}</p>'
        return str(say(template, before, _html_row('th', head), body, self._note()))

    def _columns(self) -> list[tuple[str, ...]]:
        rows = [[self.table.first, *self.table.head]]
        rows += [
            [row.name, *(cell.text + cell.suffix for cell in row.cells)]
            for row in self.table.rows[:MAX_ROWS]
        ]
        return list(zip(*([*map(_plain, row)] for row in rows), strict=True))

    def _note(self) -> str:
        note = self.table.note.partition(' Bold: ')[0]  # nothing is bold here
        if (count := len(self.table.rows)) > MAX_ROWS:
            note += f' {MAX_ROWS} of {count} rows are shown; the report has all.'
        return note.strip()


def _html_row(tag: str, cells: Sequence[str]) -> Markup:
    return say('<tr>{}</tr>', Markup('').join(say('<{0}>{1}</{0}>', tag, cell) for cell in cells))


def _plain(sentence: str) -> str:
    """Return a sentence without markup and control characters."""
    return ''.join(text for _, text in fragments(sentence))


def _wrap(sentence: str) -> str:
    """Wrap a sentence without breaking its code, so that a setting can be pasted."""
    parts = (
        text.replace(' ', '\0') if kind == 'code' else text for kind, text in fragments(sentence)
    )
    wrapped = fill(''.join(parts), WIDTH, break_on_hyphens=False, break_long_words=False)
    return wrapped.replace('\0', ' ')


def _pad(column: Sequence[str], *, left: bool) -> list[str]:
    width = max(map(len, column))
    return [cell.ljust(width) if left else cell.rjust(width) for cell in column]
