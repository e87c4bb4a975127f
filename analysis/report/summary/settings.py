"""Name the settings that some results share, and those in which they differ."""

from __future__ import annotations

from collections.abc import Hashable, Mapping, Sequence
from itertools import product
from typing import Final

from bosphorus.analysis.arrangement.design import Design
from bosphorus.analysis.groups import Group
from bosphorus.analysis.report.study import Study
from bosphorus.analysis.report.summary.outcomes import subject, where_all
from bosphorus.analysis.report.summary.sentence import EMPTY, Phrase, compose, join_list, join_words

VARIANT: Final = 0
"""The position of the variant among the settings of a cell. The swept keys follow."""

Cell = tuple[int, int]
Settings = Mapping[Cell, tuple[Hashable, ...]]


def cell_settings(design: Design) -> Settings:
    """Return each cell's variant and swept values. Keys that only vary together count as one."""
    parts = [condition.parts for condition in design.conditions]
    is_crossed = len({*parts}) == len(parts) and any(
        len({values[:key] + values[key + 1 :] for values in parts}) < len(parts)
        for key in range(len(parts[0]))
    )
    return {
        (v, place): (v, *(parts[place] if is_crossed else [place]))
        for v, place in sorted(design.cells)
    }


def find_cells(design: Design, groups: Sequence[Group]) -> tuple[Cell, ...]:
    """Return the closest cells of *groups*. A variant that lacks a swept key has several."""
    settings = cell_settings(design)
    choices = [[c for c in settings if group.first in design.cells[c].runs] for group in groups]
    return min(product(*choices), key=lambda cells: len(_differing(settings, cells)))


def name_settings(
    study: Study, groups: Sequence[Group], *, is_brief: bool = False
) -> tuple[Phrase, list[Phrase]]:
    """Return a phrase for the shared settings that have an effect, and one for each group's own.

    With *is_brief*, a value that has a unit goes without its key.
    """
    design, settings = study.design, cell_settings(study.design)
    cells = find_cells(design, groups)
    differing = _differing(settings, cells)
    effective = _effective(study, settings, cells)

    def name(cell: Cell, positions: Sequence[int]) -> Phrase:
        (variant, place), where = cell, ''
        keys = [position - 1 for position in positions if position != VARIANT]
        if keys and len(settings[cell]) == 2:
            omits_key = has_unit(design, place) if is_brief else cell != cells[0]
            where = where_all(design, [place], again=omits_key)
        elif phrases := [*filter(None, (design.conditions[place].phrases[key] for key in keys))]:
            where = f'with {join_list(phrases)}'
        template = 'with {}' if is_brief and not where.startswith('with') else 'for {}'
        label = compose(template, subject(design, variant)) if VARIANT in positions else EMPTY
        return join_words(label, where)

    shared = [position for position in effective if position not in differing]
    return name(cells[0], shared), [name(cell, differing) for cell in cells]


def has_unit(design: Design, place: int) -> bool:
    """Return whether a swept value is clear without its key, as `1 Gb/s` is and `16` is not."""
    return not design.label(place)[-1].isdigit()


def _differing(settings: Settings, cells: Sequence[Cell]) -> list[int]:
    columns = zip(*(settings[cell] for cell in cells), strict=True)
    return [position for position, values in enumerate(columns) if len({*values}) > 1]


def _effective(study: Study, settings: Settings, cells: Sequence[Cell]) -> list[int]:
    """Return the positions of the settings that alone change the result of one of *cells*."""
    groups, positions = study.design.cells, set[int]()
    for cell, other in product(cells, settings):
        differing = _differing(settings, [cell, other])
        if len(differing) == 1 and not study.sentence_criterion.format.look_equal(
            groups[cell], groups[other]
        ):
            positions.update(differing)
        elif (other[VARIANT], cell[1]) not in groups:  # the result says nothing about that variant
            positions.add(VARIANT)
    return sorted(positions)
