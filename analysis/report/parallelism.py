"""Build the report figures for runs that use the `parallelism` section."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from analysis.figures.parallelism import (
    MEMORY_PARTS,
    RUN_PARTS,
    STEP_PARTS,
    mean_parts,
    memory_bars,
    run_bars,
    step_bars,
)
from analysis.report.figures import HALF, Figure, Mark, Panel, patch
from analysis.report.study import Study

__all__ = ['plan_figures']

_FIGURES = (
    ('step', 'Step time', 'Exposed time, averaged over pipeline stages.', step_bars, STEP_PARTS),
    (
        'memory',
        'GPU memory',
        'GPU with the highest peak memory. The tick marks its capacity.',
        memory_bars,
        MEMORY_PARTS,
    ),
    ('seconds', 'Goodput', 'Breakdown of the total simulated time.', run_bars, RUN_PARTS),
)


def plan_figures(study: Study) -> Iterator[Figure]:
    """Yield figures that break down step time, GPU memory and goodput, where recorded."""
    for key, title, caption, draw, parts in _FIGURES:
        groups = [group for group in study.examples if mean_parts(group, key)]
        if not groups:
            continue
        legend = [
            Mark(patch(color), label)
            for name, (label, color) in parts.items()
            if any(mean_parts(group, key).get(name) for group in groups)
        ]
        size = HALF[0], 70.0 + 34 * len(groups)
        panel = Panel(f'plan-{key}', partial(draw, groups=groups), size)
        yield Figure(panel.key, title, f'{caption} {study.under_which}'.strip(), [panel], legend)
