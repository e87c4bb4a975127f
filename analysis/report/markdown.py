"""Escaping for Markdown and LaTeX, so that names and questions are always shown literally."""

from __future__ import annotations

import re
from collections.abc import Callable
from html import unescape
from typing import Any, Final
from urllib.parse import quote

from markupsafe import escape

__all__ = ['FILTERS', 'cell', 'latex', 'markdown']

_BOLD: Final = re.compile(r'(</?b>)')
_CONTROL: Final = re.compile(r'[\x00-\x1f\x7f\x85\u2028\u2029]+')
_INLINE_MARKUP: Final = re.compile(
    r'[*`\[\]<>#|\\&~${}]'
    r'|(?<![^\W_])_|_(?![^\W_])'  # an underscore inside a word is not emphasis
    r'|:(?=\w|//)|(?<=www)\.|@',  # automatic links, emoji codes and mentions
    re.IGNORECASE,
)
_BLOCK_MARKER: Final = re.compile(r'^(\d+(?=[.)](?: |$))|(?=[-+=]))')
_LATEX: Final = {
    '\\': r'\textbackslash{}', '~': r'\textasciitilde{}', '^': r'\textasciicircum{}',
    **{sign: f'\\{sign}' for sign in '&%$#_{}'},
    # after \\ or \midrule, a bracket or a star would be read as an argument
    **{sign: f'{{{sign}}}' for sign in '[]*'},
    '<': r'\textless{}', '>': r'\textgreater{}', '|': r'\textbar{}', '`': r'\textasciigrave{}',
    '−': '$-$', '±': r'$\pm$', '·': r'$\cdot$', '→': r'$\rightarrow$', '≤': r'$\leq$',
    '≥': r'$\geq$', '⌈': r'$\lceil$', '⌉': r'$\rceil$', 'α': r'$\alpha$', 'β': r'$\beta$',
    'σ': r'$\sigma$', '₂': r'$_2$', '²': r'$^2$', 'µ': r'$\mu$', '–': '--', '’': "'",
    '×': r'$\times$', '…': r'\dots{}',
}  # fmt: skip
_LIGATURE: Final = re.compile(r"([-,'])(?=\1)")


def _convert(sentence: Any, literal: Callable[[str], str], bold: tuple[str, str]) -> str:
    """Convert a sentence from HTML to another format, escaping its text with *literal*.

    The only supported tag is `<b>`, which is replaced by the delimiters in *bold*. A plain string
    is treated as text without markup.
    """
    tags = dict(zip(('<b>', '</b>'), bold, strict=True))
    parts = _BOLD.split(_CONTROL.sub(' ', escape(sentence)))
    return ''.join(tags.get(part) or literal(unescape(part)) for part in parts)


def cell(text: Any) -> str:
    r"""Escape text for use inside a line of Markdown, such as a table cell.

    Examples
    --------
    >>> cell('a|b *'), cell('![i](x)'), cell('all_reduce')
    ('a\\|b \\*', '!\\[i\\](x)', 'all_reduce')
    """
    return _convert(text, lambda part: _INLINE_MARKUP.sub(r'\\\g<0>', part), ('**', '**')).strip()


def markdown(sentence: Any) -> str:
    r"""Escape a sentence that starts a line of Markdown.

    Examples
    --------
    >>> from markupsafe import Markup
    >>> markdown(Markup('<b>_f</b> is first')), markdown('1. or 2.?')
    ('**\\_f** is first', '1\\. or 2.?')
    """
    return _BLOCK_MARKER.sub(r'\1\\', cell(sentence))


def _fence(text: str, shortest: int) -> str:
    """Return a run of backticks that is longer than any in *text*."""
    return '`' * max([shortest, *(len(run) + 1 for run in re.findall('`+', text))])


def _code(text: str) -> str:
    """Return *text* as inline Markdown code."""
    fence = _fence(text, 1)
    padding = ' ' * ('`' in text)
    return f'{fence}{padding}{_CONTROL.sub(" ", text)}{padding}{fence}'


def _code_block(text: str) -> str:
    fence = _fence(text, 3)
    return f'{fence}\n{text}\n{fence}'


def latex(sentence: Any) -> str:
    r"""Escape a sentence, or any text, for LaTeX.

    Examples
    --------
    >>> from markupsafe import Markup
    >>> latex(Markup('<b>a_b</b> is 5 % better')), latex('[64, 64]')
    ('\\textbf{a\\_b} is 5 \\% better', '{[}64, 64{]}')
    """
    return _convert(sentence, _latex_literal, (r'\textbf{', '}'))


def _latex_literal(text: str) -> str:
    pieces = _LIGATURE.sub('\\1\0', text).split('\0')
    return '{}'.join(''.join(_LATEX.get(sign, sign) for sign in piece) for piece in pieces)


FILTERS: Final[dict[str, Callable[..., str]]] = {
    'markdown': markdown,
    'cell': cell,
    'code': _code,
    'code_block': _code_block,
    'url': quote,
    'latex': latex,
    'group': lambda text: f'{{{latex(text)}}}',
    'braced': '{{{}}}'.format,
}
"""The Jinja filters of the templates."""
