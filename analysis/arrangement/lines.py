"""Rearrange a grid over two keys as sweeps along one numeric key."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace

from bosphorus.analysis.arrangement.design import Design, arrange
from bosphorus.analysis.arrangement.grid import Grid
from bosphorus.analysis.groups import Group


def split_grid(groups: Sequence[Group], design: Design) -> dict[str, Design]:
    """Return one sweep along the numeric key with the most values, per value of the other key.

    The result is empty unless the conditions of *design* are a grid with a numeric key.
    """
    if (grid := design.grid) is None or len(design.conditions) == 1:
        return {}
    if not (axes := [*_numeric_sides(groups, design, grid)]):
        return {}
    side, axis = max(axes, key=lambda pair: len(pair[1].conditions))
    sweeps = {}
    for level, label in enumerate(grid.labels[1 - side]):
        cells = {
            (group.index, cell[side]): group
            for cell, place in grid.places.items()
            if cell[1 - side] == level
            for group in design.under(place)
        }
        sweeps[label] = replace(axis, variants=design.variants, cells=cells)
    return sweeps


def overlay_sweeps(sweeps: dict[str, Design]) -> Design:
    """Join the *sweeps* of a single variant, each of which becomes a line.

    Index 0 has no cells, because its color stands for the variant itself in other figures.
    """
    cells = {
        (line, place): replace(group, index=line)
        for line, sweep in enumerate(sweeps.values(), 1)
        for (_, place), group in sweep.cells.items()
    }
    return replace(next(iter(sweeps.values())), variants=('', *sweeps), cells=cells)


def _numeric_sides(
    groups: Sequence[Group], design: Design, grid: Grid
) -> Iterator[tuple[int, Design]]:
    """Yield 0 if the rows are numeric, and 1 if the columns are, with a design along that key."""
    for key in design.keys:
        axis = arrange(groups, along=key)
        positions = {(group.first, place) for (_, place), group in axis.cells.items()}
        for side in (0, 1):
            in_grid = {
                (group.first, cell[side])
                for cell, place in grid.places.items()
                for group in design.under(place)
            }
            if axis.axis and in_grid == positions:
                yield side, axis
