"""Build the sentences of a report's summary from parts, and render each of them once.

A `Phrase` keeps names and code apart from the report's own words, so no later step has to find
them in the text, or can change them.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field, replace
from string import Formatter
from typing import Final, Literal, NamedTuple

from markupsafe import Markup

from bosphorus.analysis.groups import Group
from bosphorus.analysis.report.phrases import CODE_SPAN, MAX_NAMES, capitalize, list_separators

MAX_WORDS: Final = 35

_TEMPLATES: Final = {
    'words': Markup('{}'),
    'name': Markup('<b>{}</b>'),
    'code': Markup('<code>{}</code>'),
}
_NEGATIONS: Final = frozenset({'no', 'none', 'nobody', 'nothing'})
_CLAUSE_ENDS: Final = ('; ', ', while ')


class Part(NamedTuple):
    """A piece of a phrase. If the sentence is too long, a `short` form replaces its `text`."""

    text: str
    kind: Literal['words', 'name', 'code'] = 'words'
    short: str = ''


@dataclass(frozen=True)
class Phrase:
    """A sequence of words, names and code. `str` gives its plain text.

    Phrases with the same `topic` make the same point, with other variants and numbers.
    """

    parts: tuple[Part, ...] = ()
    topic: tuple[str, ...] = field(default=(), compare=False)

    def __add__(self, other: Phrase | str) -> Phrase:
        return _concatenate([self, other])

    def __radd__(self, other: str) -> Phrase:
        return _concatenate([other, self])

    def __bool__(self) -> bool:
        return bool(self.parts)

    def __str__(self) -> str:
        return ''.join(part.text for part in self.parts)

    def __html__(self) -> Markup:
        return Markup('').join(_TEMPLATES[part.kind].format(part.text) for part in self.parts)

    def about(self, *subjects: object) -> Phrase:
        """Return the phrase with a topic that is narrowed to *subjects*."""
        return replace(self, topic=(*self.topic, *map(str, subjects)))

    def texts(self, kind: str) -> list[str]:
        """Return the texts of the parts of one kind."""
        return [part.text for part in self.parts if part.kind == kind]

    @property
    def word_count(self) -> int:
        """The number of words."""
        return len(str(self).split())

    @property
    def starts_with_name(self) -> bool:
        """Whether the first part is the name of a variant."""
        return bool(self.parts) and self.parts[0].kind == 'name'


EMPTY: Final = Phrase()


def _concatenate(pieces: Iterable[Phrase | str]) -> Phrase:
    parts: list[Part] = []
    for piece in pieces:
        parts += piece.parts if isinstance(piece, Phrase) else [Part(piece)]
    return Phrase(tuple(part for part in parts if part.text))


def compose(template: str, *values: object) -> Phrase:
    """Fill in a template, whose spans in backticks are code.

    Examples
    --------
    >>> render(compose('{} takes {:.1f} s; set `f`', as_name('no <rule>'), 3))
    Markup('The variant <b>no &lt;rule&gt;</b> takes 3.0 s; set <code>f</code>.')
    """
    pieces: list[Phrase | str] = []
    remaining = iter(values)
    for literal, slot, spec, _ in Formatter().parse(template):
        pieces.append(with_code(literal))
        if slot is not None:
            value = next(remaining)
            pieces.append(value if isinstance(value, Phrase) else format(value, spec or ''))
    phrase = _concatenate(pieces)
    return phrase.about(template, *phrase.texts('code'))


def with_code(message: str) -> Phrase:
    """Convert a message whose spans in backticks are code. Do not use this for names."""
    spans = enumerate(CODE_SPAN.split(message))
    return _concatenate(as_code(text) if index % 2 else text for index, text in spans)


def as_name(variant: Group | str) -> Phrase:
    """Return the name of a variant, which is shown in bold."""
    return Phrase((Part(variant if isinstance(variant, str) else variant.label, 'name'),))


def as_code(text: str) -> Phrase:
    """Return a key or a setting."""
    return Phrase((Part(text, 'code'),))


def join_words(*phrases: Phrase | str, separator: str = ' ') -> Phrase:
    """Join the phrases that are not empty."""
    pieces = [piece for phrase in phrases if phrase for piece in (separator, phrase)]
    return _concatenate(pieces[1:])


def join_list(items: Sequence[Phrase | str], word: str = 'and') -> Phrase:
    """Join *items* with commas, using the conjunction *word* before the last one."""
    separators = list_separators([*map(str, items)], word)
    return _concatenate(piece for pair in zip(separators, items, strict=True) for piece in pair)


def join_few(items: Sequence[Phrase | str], limit: int = MAX_NAMES) -> Phrase:
    """Join *items*, and abbreviate a long list with "and 3 others"."""
    if len(items) <= limit + 1:
        return join_list(items)
    return join_list([*items[:limit], f'{len(items) - limit} others'])


def render(clause: Phrase, limit: int = MAX_WORDS) -> Markup:
    """Return a clause as a sentence, or '' if it is empty."""
    if not clause:
        return Markup('')
    clause = disambiguate(clause)
    parts = [*clause.parts]
    if clause.word_count > limit:
        parts = [part._replace(text=part.short or part.text) for part in parts]
    if parts[0].kind != 'code':
        parts[0] = parts[0]._replace(text=capitalize(parts[0].text))
    return Markup(Phrase((*parts, Part('.'))))  # noqa: S704 (`__html__` escapes every part)


def disambiguate(clause: Phrase) -> Phrase:
    """Keep a subject such as `no defense` from negating its clause."""
    parts: list[Part] = []
    for part in clause.parts:
        is_subject = not parts or parts[-1].text.endswith(_CLAUSE_ENDS)
        is_negation = part.kind == 'name' and part.text.partition(' ')[0].lower() in _NEGATIONS
        if is_subject and is_negation:
            parts.append(Part('the variant '))
        parts.append(part)
    return Phrase(tuple(parts))
