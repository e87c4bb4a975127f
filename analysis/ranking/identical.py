"""Find the variants and swept values whose runs have identical results."""

from __future__ import annotations

from collections.abc import Hashable, Iterator
from math import isnan
from typing import Final

from bosphorus.analysis.arrangement.design import Design
from bosphorus.analysis.groups import Group
from bosphorus.analysis.ranking.measures import Criterion
from bosphorus.analysis.reading.load import Run
from bosphorus.analysis.values.run_values import has_lost_model, value_of

_RESULTS: Final = (
    'simulated_seconds', 'bytes_sent', 'messages', 'final_loss', 'final_accuracy', 'train_loss',
    'time_to_target', 'epsilon', 'peak_memory',
)  # fmt: skip
_DIGITS: Final = 12  # sums in a different order differ in the last digits


def identical_cells(criterion: Criterion, design: Design) -> Iterator[list[tuple[int, int]]]:
    """Yield sets of cells that differ in one factor, which changed no result.

    The factors are the variant and each varied key. Two values of a factor count as identical only
    if they are so under all values of the other factors: Krum ignoring every attack is a finding.
    """
    coordinates = {
        (variant, place): (variant, *(design.conditions[place].parts or (place,)))
        for variant, place in sorted(design.cells)
    }
    results = {cell: _results(criterion, design.cells[cell]) for cell in coordinates}
    for factor in range(min(map(len, coordinates.values()))):
        by_value: dict[Hashable, dict[Hashable, tuple[int, int]]] = {}
        for cell, values in coordinates.items():
            others = values[:factor] + values[factor + 1 :]
            by_value.setdefault(values[factor], {})[others] = cell
        by_results: dict[Hashable, list[list[tuple[int, int]]]] = {}
        for cells in by_value.values():
            signature = frozenset((others, results[cell]) for others, cell in cells.items())
            by_results.setdefault(signature, []).append(
                [cells[key] for key in sorted(cells, key=str)]
            )
        for lines in by_results.values():
            # a variant to which a varied key does not apply has the same runs in several cells
            rows = (row for row in zip(*lines, strict=True) if _has_different_runs(design, row))
            if row := next(rows, None):
                yield [*row]


def _has_different_runs(design: Design, cells: tuple[tuple[int, int], ...]) -> bool:
    return len({design.cells[cell].runs for cell in cells}) > 1


def _results(criterion: Criterion, group: Group) -> Hashable:
    """Return a value that is equal for groups with the same times, traffic and model."""
    is_recorded = all(run.summary.get('bytes') is not None for run in group.runs)
    if not is_recorded or all(map(has_lost_model, group.runs)):  # any two diverged models agree
        return group.runs
    return tuple((run.seed, *_values(criterion, run)) for run in group.runs)


def _values(criterion: Criterion, run: Run) -> list[str]:
    values = [value_of(name, run) for name in _RESULTS]
    if 'wall_second' not in criterion.by:
        values.append(criterion.figure(run))
    return ['' if isnan(value) else f'{value:.{_DIGITS}g}' for value in values]
