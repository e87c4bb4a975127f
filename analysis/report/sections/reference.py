"""The sentence, table and figure that show results next to their reference values."""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from math import isfinite, isinf, nan
from statistics import fmean
from typing import Final

import pandas as pd
from markupsafe import Markup
from matplotlib.axes import Axes

from bosphorus.analysis.arrangement import grammar
from bosphorus.analysis.figures.marks import mark
from bosphorus.analysis.figures.style import INK, RULE, look, measure, name_rows, spans_decades
from bosphorus.analysis.groups import Group
from bosphorus.analysis.metrics.statistics import estimate
from bosphorus.analysis.ranking.reference import (
    ReferenceCell,
    is_per_round,
    reference_cells,
    stored_reference,
)
from bosphorus.analysis.report.figures.panels import FULL, Figure, Panel
from bosphorus.analysis.report.phrases import say
from bosphorus.analysis.report.study import Study
from bosphorus.analysis.report.tables.results import Cell, Row, Table
from bosphorus.analysis.text import quantity, spread
from bosphorus.simulator.diagnostics.notices import plural

_MAX_PLOTTED: Final = 60
_VERDICTS: Final = {True: 'yes', False: 'no', None: '–'}


class Agreement:
    """The comparison of a study with `compare.reference`. It is false if there is none."""

    def __init__(self, study: Study):
        self.cells: list[ReferenceCell] = []
        if study.unfinished or not study.has_reference:
            return
        self._criterion = criterion = (study.worst_case or study).criterion
        self._stored = stored_reference(study.runs, criterion)
        self.cells = [cell for g in _groups(study) for cell in reference_cells(g, criterion)]
        self._rounds = {cell.round for cell in self.cells if cell.reference}
        self._has_ranges = any(len(cell.reference) > 1 for cell in self.cells)

    def __bool__(self) -> bool:
        return bool(self.cells)

    def sentence(self) -> Markup:
        """Count the cells that agree, and those that could not be compared."""
        verdicts = [cell.agrees for cell in self.cells if cell.reference]
        agreeing, unmeasured = verdicts.count(True), verdicts.count(None)
        sentence = say(
            '{} of {} {} with the reference values in {}.',
            agreeing,
            plural(len(verdicts), 'cell'),
            'agrees' if 1 in (agreeing, len(verdicts)) else 'agree',
            self._stored['file'],
        )
        if unmeasured:
            sentence += say(
                ' {} could not be compared, because the metric was not measured{}.',
                plural(unmeasured, 'cell'),
                ' in that round' if self._rounds != {None} else '',
            )
        return sentence

    def table(self) -> Table:
        """Return one row per cell, with both means, the reference's range and the verdict."""
        ranges = ['reference range'] if self._has_ranges else []
        head = [self._criterion.names.title, 'reference', *ranges, 'agrees']
        rows = [Row(cell.group.index, self._label(cell), self._row(cell)) for cell in self.cells]
        return Table(self._title(), 'variant', head, rows, self._note(), result_columns=len(head))

    def frame(self) -> pd.DataFrame:
        """Return the table as numbers."""
        return pd.DataFrame(
            {
                'variant': cell.group.label,
                'round': cell.round,
                'mean': cell.mean,
                'seeds': len(cell.values),
                'reference_mean': fmean(cell.reference or [nan]),
                'reference_min': min(cell.reference, default=nan),
                'reference_max': max(cell.reference, default=nan),
                'agrees': cell.agrees,
            }
            for cell in self.cells
        )

    def figure(self) -> Figure:
        """Return a dot plot of the seeds over the reference's mean and range."""
        caption = 'One marker per seed. Vertical lines and gray bars: reference mean and range.'
        if len(self.cells) > _MAX_PLOTTED:
            caption += f' {_MAX_PLOTTED} of {len(self.cells)} cells are shown.'
        size = FULL[0], 70.0 + 30 * min(len(self.cells), _MAX_PLOTTED)
        return Figure(
            'reference', self._title(), caption, [Panel('reference', partial(self._draw), size)]
        )

    def _draw(self, ax: Axes) -> Axes:
        cells = self.cells[:_MAX_PLOTTED]
        for row, cell in enumerate(cells):
            if cell.reference:
                ends, mean = [min(cell.reference), max(cell.reference)], fmean(cell.reference)
                ax.fill_between(ends, row - 0.22, row + 0.22, color=RULE, linewidth=0)
                [line] = ax.plot([mean, mean], [row - 0.35, row + 0.35], color=INK, linewidth=1.5)
                mark(line, tip=f'{self._label(cell)}, reference: {self._format(mean)}')
            color, _, marker = look(cell.group.index)
            for value in filter(isfinite, cell.values):
                [dot] = ax.plot(value, row, marker, color=color, markersize=6, alpha=0.8)
                tip = f'{self._label(cell)}: {self._format(value)}'
                mark(dot, variant=cell.group.index, tip=tip)
        name_rows(ax, [self._label(cell) for cell in cells])
        values = [v for cell in cells for v in (*cell.values, *cell.reference) if isfinite(v)]
        if log := spans_decades(values):
            ax.set_xlim(min(values) / 1.3, max(values) * 1.3)
        measure(ax, 'x', self._criterion.measure.kind, self._criterion.names.axis_label, log=log)
        return ax

    def _title(self) -> str:
        return f'{self._criterion.names.heading}, with reference values'

    def _label(self, cell: ReferenceCell) -> str:
        is_last = self._rounds == {cell.group.first.summary.get('rounds')}
        is_last = is_last and not is_per_round(self._criterion)
        suffix = '' if cell.round is None or is_last else f', round {cell.round}'
        return cell.group.label + suffix

    def _format(self, value: float) -> str:
        return quantity(value, self._criterion.measure.kind)

    def _row(self, cell: ReferenceCell) -> list[Cell]:
        result = self._criterion.names.failure if isinf(cell.mean) else self._format(cell.mean)
        if isfinite(cell.mean) and len(cell.values) > 1:
            deviation = estimate(cell.values).deviation
            result = spread(cell.mean, deviation, self._criterion.measure.kind)
        extent = '–'
        if len(cell.reference) > 1:
            extent = f'{self._format(min(cell.reference))} to {self._format(max(cell.reference))}'
        mean = self._format(fmean(cell.reference or [nan]))
        ranges = [extent] if self._has_ranges else []
        return [Cell(text) for text in (result, mean, *ranges, _VERDICTS[cell.agrees])]

    def _note(self) -> str:
        tolerance, margins = self._stored['tolerance'], []
        if tolerance.get('absolute'):
            margins.append(self._format(tolerance['absolute']))
        if tolerance.get('relative'):
            margins.append(f'{100 * tolerance["relative"]:g} % of the reference mean')
        note = 'A cell agrees if its mean lies within the reference range'
        if margins:
            note += f', widened by {" or by ".join(margins)}'
        if len(margins) > 1:
            note += ', whichever is larger'
        stored = [stored_reference(cell.group.runs, self._criterion) for cell in self.cells]
        lines = {row['line'] for reference in stored for row in reference.get('rows', ())}
        if (unused := self._stored['row_count'] - len(lines)) > 0:
            note += f'. No finished run matches {plural(unused, "row")} of the file'
            if unmatched := self._stored.get('unmatched'):
                note += f', including {unmatched}'
        if any(len(cell.values) > 1 for cell in self.cells):
            note += '. ±: standard deviation over seeds'
        return f'{note}.'


def _groups(study: Study) -> list[Group]:
    """Return the groups to compare. Attacks are pooled unless the file has values for each."""
    if study.worst_case or study.design.worst:
        pooled = _labeled(study.worst_case) if study.worst_case else study.compared
        references = [{str(run.manifest.get('compare')) for run in g.runs} for g in pooled]
        if all(len(distinct) == 1 for distinct in references):
            return pooled
    return _labeled(study)


def _labeled(study: Study) -> list[Group]:
    design, groups = study.design, []
    for (variant, place), group in sorted(design.cells.items()):
        parts = [
            design.variants[variant],
            grammar.heading(design, place) * (len(design.conditions) > 1),
        ]
        groups.append(replace(group, label=', '.join(filter(None, parts)) or group.label))
    return groups
