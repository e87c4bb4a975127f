"""The figure of the neighbor graphs that a study's gossip runs used."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from itertools import pairwise
from math import ceil
from statistics import fmean
from typing import Final

from bosphorus.analysis.figures.overlay import ACCURACY_COLORS, ATTACKER_COLOR, draw_overlay
from bosphorus.analysis.groups import Group
from bosphorus.analysis.metrics.spread import peer_accuracies
from bosphorus.analysis.reading.load import Run
from bosphorus.analysis.report.figures.panels import Figure, Mark, Panel, graph_size, patch
from bosphorus.analysis.report.figures.traced import join_sentences
from bosphorus.analysis.report.study import Study

MAX_PANELS: Final = 12

_ATTACKER: Final = Mark(patch(ATTACKER_COLOR), 'Byzantine peer')


def overlay_figure(study: Study, *, is_requested: bool) -> Figure | None:
    """Return the peers' accuracies under an attack, and otherwise only their graphs."""
    return _accuracy_figure(study) or _graph_figure(study, is_requested=is_requested)


def _accuracy_figure(study: Study) -> Figure | None:
    candidates, condition = study.breakdowns
    overlays = {g: overlay for g in candidates if (overlay := g.first.manifest.get('overlay'))}
    if not any(overlay['attackers'] for overlay in overlays.values()):
        return None
    # a mean by peer requires the same graph and attackers in every seed
    is_fixed = all(run.manifest.get('overlay') == overlays[g] for g in overlays for run in g.runs)
    accuracies = {g: _mean_accuracies(g.runs if is_fixed else g.runs[:1]) for g in overlays}
    values = [value for by_peer in accuracies.values() for value in by_peer.values()]
    if not values:
        return None
    bounds = _accuracy_bounds(min(values), max(values))
    panels = []
    for group, overlay in overlays.items():
        draw = partial(
            draw_overlay, targets=overlay['targets'], attackers=overlay['attackers'],
            accuracies=accuracies[group], bounds=bounds[1:-1],
        )  # fmt: skip
        size = graph_size(len(overlay['targets']))
        panels.append(Panel(f'overlay-{group.index}', draw, size, group.label, '', group.index))
    names = [f'{low:.2f} to {high:.2f}' for low, high in pairwise(bounds)]
    legend = [_ATTACKER, *map(Mark, map(patch, ACCURACY_COLORS), names)]
    has_gaps = any(
        len({*accuracies[g], *overlays[g]['attackers']}) < len(overlays[g]['targets'])
        for g in overlays
    )
    caption = join_sentences(
        _describe_edges(is_redrawn=any(overlay['is_redrawn'] for overlay in overlays.values())),
        'Unfilled: not evaluated at the end.' if has_gaps else '',
        'Mean over seeds.' if is_fixed and study.which_seed else study.which_seed,
        condition,
    )
    return Figure('peer-accuracy', 'Final accuracy by peer', caption, panels, legend)


def _mean_accuracies(runs: Sequence[Run]) -> dict[int, float]:
    by_run = [*map(peer_accuracies, runs)]
    honest = set(by_run[0]).intersection(*by_run) - {*runs[0].manifest['overlay']['attackers']}
    return {peer: fmean(values[peer] for values in by_run) for peer in sorted(honest)}


def _accuracy_bounds(lowest: float, highest: float) -> list[float]:
    """Return the bounds of the colors. A step is at least 0.02, so that noise gets one color."""
    steps, top = len(ACCURACY_COLORS), ceil(100 * highest)
    step = max(2, ceil((top - 100 * lowest) / steps))
    bottom = max(0, top - steps * step)
    return [(bottom + level * step) / 100 for level in range(steps + 1)]


def _describe_edges(*, is_redrawn: bool) -> str:
    return f'Lines join the neighbors{" in the first round" if is_redrawn else ""}.'


def _graph_figure(study: Study, *, is_requested: bool) -> Figure | None:
    """Return one panel per distinct graph and set of attackers, unless all graphs are complete."""
    by_graph: dict[tuple[tuple[str, ...], tuple[int, ...]], list[Group]] = {}
    is_redrawn = False
    for group in study.groups:
        if overlay := group.first.manifest.get('overlay'):
            key = tuple(overlay['targets']), tuple(overlay['attackers'])
            by_graph.setdefault(key, []).append(group)
            is_redrawn |= overlay['is_redrawn']
    is_complete = all(len(row.split()) == len(rows) - 1 for rows, _ in by_graph for row in rows)
    if not by_graph or (is_complete and not is_requested):
        return None
    panels = [
        Panel(
            f'overlay-{index}',
            partial(draw_overlay, targets=targets, attackers=attackers),
            graph_size(len(targets)),
            f'{first.label} (and {len(others)} more)' if others else first.label,
        )
        for index, ((targets, attackers), (first, *others)) in enumerate(by_graph.items())
    ]
    sentences = (
        _describe_edges(is_redrawn=is_redrawn),
        f'The first {MAX_PANELS} of {len(panels)} graphs.' if len(panels) > MAX_PANELS else '',
        study.which_seed,
    )
    is_attacked = any(attackers for _, attackers in by_graph)
    legend = [_ATTACKER] if is_attacked else []
    caption = join_sentences(*sentences)
    return Figure('overlay', 'Overlay', caption, panels[:MAX_PANELS], legend)
