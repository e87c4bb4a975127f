"""Helpers for composing report sentences, which escape all user-supplied text."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final

from markupsafe import Markup, escape

from bosphorus.analysis.groups import Group
from bosphorus.analysis.metrics.statistics import SAME, Contrast
from bosphorus.analysis.text import number, share, times

MAX_NAMES: Final = 4
"""Number of variants that a sentence lists by name."""

_SMALL_RATIO: Final = 0.015  # below it, a reduction would be rounded to 99 % or 100 %

# No English word has only consonants, or starts with `ii` or with three other consonants than
# these: sgd, iid, rmsprop.
_ABBREVIATION = r'[^aeiouy\W]+\b|ii|(?!s[cpt][hlr]|[cst]hr)[^aeiouy\W]{3}'
_FIRST_LETTER = re.compile(rf'(?!{_ABBREVIATION})[a-z](?=[a-z]* |[a-z]+\b)')

CODE_SPAN: Final = re.compile(r'(?<!`)`([^`\n]+)`(?!`)')


def say(text: str, *values: object) -> Markup:
    """Fill in a sentence template, HTML-escaping any values that are not `Markup`.

    Examples
    --------
    >>> say('{} takes {}', bold('a < b'), '3 s')
    Markup('<b>a &lt; b</b> takes 3 s')
    """
    return Markup(text).format(*values)  # noqa: S704 (the template is ours, values are escaped)


def message(text: object) -> Markup:
    """Escape a warning or error message, and format its spans in backticks as code.

    Do not use this for names and questions, in which backticks are ordinary characters.

    Examples
    --------
    >>> message('Set `f` < 3, not `<b>` or `.')
    Markup('Set <code>f</code> &lt; 3, not <code>&lt;b&gt;</code> or `.')
    """
    return Markup(CODE_SPAN.sub(r'<code>\1</code>', str(escape(text))))  # noqa: S704 (is escaped)


def bold(g: Group | str) -> Markup:
    """Return the name of a variant in bold."""
    return say('<b>{}</b>', g if isinstance(g, str) else g.label)


def series(parts: Sequence[Markup | str], word: str = 'and') -> Markup:
    """Join *parts* with commas, using the conjunction *word* before the last part.

    Examples
    --------
    >>> series([bold('a'), 'b', 'c']), series(['ring, slow', 'tree, slow', 'tree'])
    (Markup('<b>a</b>, b and c'), Markup('ring, slow; tree, slow; and tree'))
    >>> str(series(['1 s with ring and tree', '2 s with star']))
    '1 s with ring and tree, and 2 s with star'
    """
    separated = zip(list_separators(parts, word), parts, strict=True)
    return Markup('').join(piece for pair in separated for piece in pair)


def list_separators(items: Sequence[str], word: str) -> list[str]:
    """Return the text that precedes each item of a list whose conjunction is *word*."""
    if len(items) < 2:
        return [''] * len(items)
    if len(items) > 2 and any(', ' in item for item in items):
        return ['', *['; '] * (len(items) - 2), f'; {word} ']
    comma = ',' * any(f' {word} ' in item for item in items[:-1])  # ends a nested list
    return ['', *[', '] * (len(items) - 2), f'{comma} {word} ']


def shortlist(parts: Sequence[Markup | str], limit: int = MAX_NAMES) -> Markup:
    """Join items into a list for a sentence, abbreviating long lists with "and 3 others".

    Examples
    --------
    >>> str(shortlist('abcdefg')), str(shortlist('abcde'))
    ('a, b, c, d and 3 others', 'a, b, c, d and e')
    """
    if len(parts) <= limit + 1:
        return series(parts)
    return series([*parts[:limit], f'{len(parts) - limit} others'])


def capital(sentence: Markup) -> Markup:
    """Capitalize a sentence, unless it starts with an identifier or an abbreviation.

    Examples
    --------
    >>> [str(capital(say('{} is first', bold(name)))) for name in ('ring', 'f=2', 'all_to_all')]
    ['<b>Ring</b> is first', '<b>f=2</b> is first', '<b>all_to_all</b> is first']
    >>> [str(capital(say(name))) for name in ('sgd', 'rmsprop', 'streaming', 'three', 'sync')]
    ['sgd', 'rmsprop', 'Streaming', 'Three', 'Sync']
    """
    tag = '<b>' * sentence.startswith('<b>')
    return Markup(tag + capitalize(str(sentence).removeprefix(tag)))  # noqa: S704 (one letter)


def capitalize(text: str) -> str:
    """Capitalize plain text, unless it starts with an identifier or an abbreviation."""
    return text[0].upper() + text[1:] if _FIRST_LETTER.match(text) else text


def by_how_much(contrast: Contrast) -> str:
    """Format a difference or a ratio for a table.

    Examples
    --------
    >>> [by_how_much(Contrast(value, 0, 0, 5, True)) for value in (0.85, 1.18, 3.21, 0.02)]
    ['15 % less', '18 % more', '3.2 times as much', '98 % less']
    >>> by_how_much(Contrast(-0.0123, 0, 0, 5, False))
    '−0.012'
    """
    value = contrast.value
    if abs(value - contrast.neutral) < SAME:
        return 'the same on average'
    if not contrast.relative:
        return f'{"+" if value > 0 else "−"}{number(abs(value), 2)}'
    if _SMALL_RATIO < value < 2:
        return f'{share(abs(value - 1))} {"less" if value < 1 else "more"}'
    return f'{times(value)} times as much'
