"""Heat maps of worst-case accuracy for Byzantine robustness benchmarks."""

from __future__ import annotations

from functools import partial

import numpy as np

from bosphorus.analysis.figures import heat_map
from bosphorus.analysis.groups import Group
from bosphorus.analysis.report.figures.panels import Figure, Panel
from bosphorus.analysis.report.study import WorstCase, rule_name

Place = tuple[str, str]


def heat_maps(study: WorstCase) -> Figure:
    """Return one accuracy heat map per aggregation rule, all with the same color scale.

    The first varied key gives the columns, and the others give the rows. If only one key is varied,
    the rows are the attacks.
    """
    design, criterion = study.design, study.criterion
    panels = []
    for variant in range(len(design.variants)):
        groups = _heat_map_groups(study, variant)
        rows = [*dict.fromkeys(row for row, _ in groups)]
        columns = [*dict.fromkeys(column for _, column in groups)]
        values = np.full((len(rows), len(columns)), np.nan)
        labels = {}
        for (row, column), group in groups.items():
            place = rows.index(row), columns.index(column)
            if criterion.failed_seeds(group):
                labels[place] = criterion.format.mean(group).replace(' diverged', '\ndiverged')
            else:
                values[place] = criterion.mean(group)
        draw = partial(
            heat_map, values=values.tolist(), rows=rows, columns=columns, instead=labels,
            limits=(0.0, 1.0),
        )  # fmt: skip
        margin = float(np.clip(6 * max(map(len, rows), default=0), 90, 144))  # longer labels wrap
        size = (margin + 70.0 * len(columns), 50.0 + 27.0 * len(rows))
        panels.append(
            Panel(f'worst-{variant}', draw, size, rule_name(design, variant), variant=variant)
        )
    caption = 'Mean over seeds. A stronger color is worse; all panels share one scale from 0 to 1.'
    return Figure('worst-case', study.criterion.names.heading, caption, panels)


def _heat_map_groups(study: WorstCase, variant: int) -> dict[Place, Group]:
    """Return an aggregation rule's groups, keyed by heat map row and column."""
    design = study.design
    groups = {}
    for index, condition in enumerate(design.conditions):
        if (group := design.cells.get((variant, index))) is None:
            continue
        column, *others = condition.parts or (condition.label,)
        if others:
            groups[', '.join(filter(None, others)), column] = group
            continue
        for attack, attack_group in study.pooled.by_attack(group).items():
            groups[attack or 'no attack', column] = attack_group
        groups['worst case', column] = group
    return groups
