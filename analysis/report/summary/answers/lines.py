"""Give the results of each variant of a sweep, without ranking them."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from functools import cached_property
from statistics import fmean

from analysis.arrangement.design import Design
from analysis.arrangement.groups import Group
from analysis.ranking.measures import Criterion
from analysis.reading.load import Run
from analysis.report.phrases import MAX_NAMES
from analysis.report.summary.outcomes import has_no_mean, where_all
from analysis.report.summary.sentence import (
    EMPTY,
    Part,
    Phrase,
    as_name,
    compose,
    join_few,
    join_list,
    join_words,
)
from analysis.wording import grammar
from analysis.wording.text import join_items


class Line:
    """The results of one variant under the conditions of a design.

    Attributes
    ----------
    places : dict of Group to int
        The condition of each group. A variant that lacks the swept key has a single group.
    groups : list of Group
        Those that have a mean and no *omitted* run, in the order of the sweep, or backward from a
        baseline at its end.
    """

    def __init__(
        self,
        criterion: Criterion,
        design: Design,
        variant: int,
        name: str,
        omitted: Collection[Run] = (),
    ):
        self.criterion = criterion
        self.design = design
        self.name = name
        is_backward = design.reference == len(design.conditions) - 1
        cells = sorted(design.cells.items(), reverse=is_backward)
        self._cells = {place: group for (row, place), group in cells if row == variant}
        self.places = {group: place for place, group in self._cells.items()}
        self.groups = [
            group
            for group in self.places
            if not has_no_mean(criterion, group) and group.first not in omitted
        ]

    @property
    def span(self) -> list[Group]:
        """The ends of a numeric sweep, all of a few names, or the lowest and the highest result."""
        if self.is_listed:
            return self.groups
        groups = self.groups if self.design.axis else sorted(self.groups, key=self.criterion.mean)
        return [*dict.fromkeys([groups[0], groups[-1]])]

    @property
    def is_listed(self) -> bool:
        """Whether the conditions are a few values of one key, which have no order."""
        return not self.design.axis and len(self.design.conditions) < MAX_NAMES

    @cached_property
    def inner(self) -> dict[Group, str]:
        """The baseline and the extremes that lie between the ends, each with that role."""
        criterion, span = self.criterion, self.span
        roles = {
            g: 'baseline' for g in self.groups[1:-1] if self.places[g] == self.design.reference
        }
        for role, select in (('minimum', min), ('maximum', max)):
            extreme = select(self.groups, key=criterion.mean)
            if all(self._stands_out(extreme, end) for end in span):
                roles[extreme] = role
        return roles

    def _stands_out(self, extreme: Group, end: Group) -> bool:
        """Return whether to give an extreme. Beside other lines, noise would only crowd them."""
        if self.criterion.look_equal(extreme, end):
            return False
        if not self.design.variants[1:] or self._has_equal_ends:  # or it would seem to be flat
            return True
        test = self.criterion.test(extreme, end)
        return test.significant or test.too_few_seeds

    @property
    def _has_equal_ends(self) -> bool:
        return len({*map(self.criterion.format_mean, self.span)}) == 1

    @property
    def is_flat(self) -> bool:
        """Whether all results that the sentence gives look the same."""
        return self._has_equal_ends and not self.inner

    @property
    def quoted(self) -> list[Group]:
        """The groups whose results the sentence gives."""
        return [*self.span, *self.inner]

    @property
    def rank(self) -> tuple[int, float, str]:
        """A key that sorts the best line first: by its missing results, and then on average.

        Only a baseline value at one end shows which end is the harder one. That end then decides.
        """
        design = self.design
        has_direction = design.axis and design.reference in (0, len(design.conditions) - 1)
        mean = fmean(map(self.criterion.mean, self.groups[-1:] if has_direction else self.groups))
        return len(self.places) - len(self.groups), self.criterion.key(mean), self.name

    def where(self, group: Group, *, again: bool = False) -> str:
        """Name the condition of a group, or return '' if the sweep does not apply to it."""
        places = [place for place, cell in self._cells.items() if cell is group]
        is_constant = len(places) == len(self.design.conditions)
        return '' if is_constant else where_all(self.design, sorted(places), again=again)


def lines_of(criterion: Criterion, design: Design, omitted: Collection[Run]) -> list[Line]:
    """Return one line per variant."""
    return [Line(criterion, design, row, name, omitted) for row, name in enumerate(design.variants)]


def describe_lines(lines: Sequence[Line], changed: Collection[Line]) -> Phrase:
    """Give one clause per line. The ends of those in *changed* differ significantly."""
    opening = _shared_conditions(lines)
    is_listed = bool(opening) and len(lines[0].design.conditions) == 2
    # A sentence that mixed "rose" and "went" would hide a test result in its verbs.
    is_clear = all(line in changed and not line.inner for line in lines if not line.is_flat)
    by_clause: dict[tuple[str, Phrase, str], list[Line]] = {}
    for line in lines:
        verb, values = _values(line, is_clear=is_clear, is_placed=not opening, is_listed=is_listed)
        by_clause.setdefault((verb, values, _inner_values(line)), []).append(line)
    clauses, previous = [], ''
    for (verb, values, inner), alike in by_clause.items():
        clauses.append(join_words(verb * (verb != previous), values, _names(alike), inner))
        previous = verb
    return join_words(opening, lines[0].criterion.subject, join_list(clauses))


def _shared_conditions(lines: Sequence[Line]) -> str:
    """Name the conditions once if several lines are quoted under the same, or return ''."""
    varied = [line for line in lines if line.where(line.groups[0])]
    spans = {(line.design, *(line.places[group] for group in line.span)) for line in varied}
    if len(varied) < 2 or len(spans) > 1 or len(varied[0].span) < 2:
        return ''
    line = varied[0]
    design, places = line.design, [line.places[group] for group in line.span]
    if design.axis and len(design.conditions) == 2:
        return f'at {grammar.on(design, join_items([*map(design.label, places)]))},'
    if design.axis:
        return f'from {grammar.at(design, places[0])} to {design.label(places[1])},'
    names = join_list([grammar.phrase(design, place) for place in places])
    return f'with {names},' if line.is_listed else ''


def _values(line: Line, *, is_clear: bool, is_placed: bool, is_listed: bool) -> tuple[str, Phrase]:
    """Return the verb of a line's clause and its values, with their conditions if *is_placed*."""
    criterion, span = line.criterion, line.span
    means = [*map(criterion.format_mean, span)]
    values = [
        join_words(mean, line.where(group, again=group is not span[0]) * is_placed)
        for group, mean in zip(span, means, strict=True)
    ]
    if is_listed or line.is_listed or len(span) == 1:
        return 'was', join_list(values)
    if line.is_flat:
        where = where_all(line.design, sorted(line.places[group] for group in line.groups))
        return 'stayed', join_words('at', means[0], where * is_placed)
    if not line.design.axis:
        low, high = (
            Part(str(v), short=m * bool(line.name)) for v, m in zip(values, means, strict=True)
        )
        return 'was', compose('between {} and {}', Phrase((low,)), Phrase((high,)))
    direction = 'rose' if criterion.mean(span[1]) > criterion.mean(span[0]) else 'fell'
    return direction if is_clear else 'went', compose('from {} to {}', *values)


def _inner_values(line: Line) -> str:
    values = ', '.join(
        f'{role}: {line.criterion.format_mean(group)} {line.where(group, again=True)}'
        for group, role in line.inner.items()
    )
    return values and f'({values})'


def _names(lines: Sequence[Line]) -> Phrase:
    names = [as_name(line.name) for line in lines if line.name]
    preposition = 'with' if lines[0].design.axis else 'for'  # named conditions already take `with`
    # Without this word, two values before two names would read as one value per name.
    each = 'both' * (len(names) == 2) + 'each of' * (len(names) > 2)
    return join_words(preposition, each, join_few(names)) if names else EMPTY
