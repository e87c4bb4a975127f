"""State which variants stalled, diverged or ended at chance, and under which conditions."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from bosphorus.analysis.groups import Group
from bosphorus.analysis.report.study import Study
from bosphorus.analysis.report.summary.answers.learning import AT_CHANCE, Failure, Learning
from bosphorus.analysis.report.summary.answers.ranking import about_training
from bosphorus.analysis.report.summary.outcomes import subject, where_all
from bosphorus.analysis.report.summary.sentence import (
    Phrase,
    compose,
    join_few,
    join_list,
    join_words,
)
from bosphorus.analysis.report.summary.settings import Cell
from bosphorus.analysis.text import join_items

_MAX_CLAUSES: Final = 3


class Failures:
    """The cells of a study in which training failed, including those whose runs all stalled.

    Attributes
    ----------
    cells : mapping of (int, int) to Group
        All groups, by variant and condition. Pooled attacks are a single condition.
    places : list of int
        The conditions of those cells.
    by_cell : dict of (int, int) to Failure
        The failures that the answer states.
    """

    def __init__(self, study: Study):
        self.design = study.design_with_stalls
        pooled = {} if study.stalled else {(group.index, 0): group for group in study.compared}
        self.cells: Mapping[Cell, Group] = pooled or dict(sorted(self.design.cells.items()))
        self.places = sorted({place for _, place in self.cells})
        self.by_cell = _find_failures(study, self.cells)

    def under(self, place: int) -> dict[int, Group]:
        """Return the group of each variant under a condition, whether or not it failed."""
        return {variant: group for (variant, at), group in self.cells.items() if at == place}

    def failed(self, place: int) -> dict[int, Failure]:
        """Return the failure of each variant that has one under a condition."""
        return {variant: failure for (variant, at), failure in self.by_cell.items() if at == place}

    def where(self, places: Sequence[int]) -> str:
        """Name conditions, unless the study has only one."""
        if len(self.places) > 1:
            return where_all(self.design, places)
        return 'under an attack' * self.design.worst

    def describe(self) -> Phrase:
        """Give one clause for each of a few outcomes, or else one clause for all."""
        variants = [*dict.fromkeys(variant for variant, _ in self.by_cell)]
        by_outcome: dict[tuple[str, str], list[int]] = {}
        for variant in variants:
            own = {at: failure for (v, at), failure in self.by_cell.items() if v == variant}
            by_outcome.setdefault((_verb(own.values()), self.where([*own])), []).append(variant)
        if len(by_outcome) > _MAX_CLAUSES:
            places = {where for _, where in by_outcome}
            where = places.pop() if len(places) == 1 else 'under some conditions'
            by_outcome = {(_verb(self.by_cell.values()), where): variants}
        clauses = [
            join_words(self._names(alike), *outcome) for outcome, alike in by_outcome.items()
        ]
        return about_training(join_list(clauses), [*self.under(self.places[0]).values()])

    def _names(self, variants: Sequence[int]) -> Phrase:
        if 1 < len(variants) == len(self.design.variants):
            return compose('every variant')
        return join_few([subject(self.design, variant) for variant in variants], 2)


def _find_failures(study: Study, cells: Mapping[Cell, Group]) -> dict[Cell, Failure]:
    learning = Learning(study)
    failures = {cell: failure for cell, g in cells.items() if (failure := learning.failure(g))}
    # If another metric is ranked and no accuracy shows any learning, accuracy says nothing.
    is_uninformative = (
        all(failure.verb == AT_CHANCE for failure in failures.values())
        and study.criterion.by not in ('final_accuracy', 'worst_accuracy')
        and not any(map(learning.has_learned, study.groups))
    )
    return {} if is_uninformative else failures


def _verb(failures: Iterable[Failure]) -> str:
    """Describe one or several failures, as in `diverged in 3 of 5 seeds`."""
    distinct = [*dict.fromkeys(failures)]
    verbs = join_items([*dict.fromkeys(failure.verb for failure in distinct)], 'or')
    if all(failure.failed == failure.seeds for failure in distinct):
        return verbs
    if len(distinct) > 1:
        return f'{verbs} in some or all seeds'
    return f'{verbs} in {distinct[0].failed} of {distinct[0].seeds} seeds'
