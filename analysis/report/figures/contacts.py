"""The figure of the contacts during a study's runs."""

from __future__ import annotations

from functools import partial

from matplotlib.axes import Axes

from bosphorus.analysis.figures.contacts import (
    MAX_ROUND_LINES,
    MAX_ROWS,
    contact_timeline,
    nodes_with_contacts,
)
from bosphorus.analysis.groups import Group
from bosphorus.analysis.metrics.contacts import has_contacts
from bosphorus.analysis.report.figures.panels import HALF, Figure, Panel
from bosphorus.analysis.report.figures.traced import join_sentences
from bosphorus.analysis.report.study import Study


def contact_figure(study: Study, *, is_requested: bool) -> Figure | None:
    """Return a timeline for each variant that has a contact plan."""
    counts = {g: len(nodes_with_contacts(g.first)) for g in study.examples if has_contacts(g.first)}
    if not counts:
        return None
    panels = [
        Panel(
            f'contacts-{group.index}',
            partial(_draw, g=group),
            (HALF[0], 70.0 + 13 * min(count, MAX_ROWS)),
            group.label,
            variant=group.index,
        )
        for group, count in counts.items()
    ]
    caption = join_sentences(
        'Bars show when each node had a contact.',
        f'Vertical lines mark the ends of rounds, in runs of up to {MAX_ROUND_LINES}.',
        f'The first {MAX_ROWS} nodes.' if max(counts.values()) > MAX_ROWS else '',
        study.which_seed,
    )
    return Figure('contacts', 'Contacts', caption, panels)


def _draw(ax: Axes, g: Group) -> Axes:
    return contact_timeline(ax, g.first)
