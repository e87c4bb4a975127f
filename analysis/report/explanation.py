"""Choose the detail figure that appears beside the main figure and explains its result."""

from __future__ import annotations

from collections.abc import Iterable
from functools import partial
from typing import Final

import numpy as np

from analysis.figures.curves import learning, progress_axis
from analysis.figures.network import busiest
from analysis.groups import Group
from analysis.measures import Criterion
from analysis.metrics import critical_shares
from analysis.metrics.critical import mean_round_seconds
from analysis.metrics.robustness import byzantine
from analysis.report.curves import LINES, curve_caption, has_curve
from analysis.report.figures import HALF, Figure, Panel
from analysis.report.main_figure import dot_figure, main_curve, variant_legend
from analysis.report.study import Study

__all__ = ['explanation']

MAX_WIDTH: Final = 480.0
"""Width, in points, up to which a main figure is legible in half of the page."""

_SAME_TIME: Final = 1.03  # ratio up to which rounds count as equally long
_BANDWIDTH_BOUND: Final = 0.4  # utilization from which the busiest link explains a call's time

_TIME: Final = ('plan-step', 'path', 'activity', 'search', 'links', 'hosts')
_TRAFFIC: Final = ('plan-step_bytes', 'hosts')
_LEARNING: Final = (
    'aggregate-distance', 'byzantine-share', 'consensus', 'staleness', 'client-accuracy',
    'final', 'test-loss', 'widest-gap',
)  # fmt: skip
_BY_METRIC: Final = {
    'simulated_seconds': ('plan-seconds', *_TIME),
    'goodput': ('plan-seconds', *_TIME),
    'throughput': _TIME,
    'mfu': _TIME,
    'bus_bandwidth': _TIME,
    'peak_memory': ('plan-memory',),
    'first_layer_gradient': ('layers',),
    'gradient_error': ('directions',),
    'gradient_angle': ('directions',),
    'leeway': ('directions',),
}
"""The keys of the figures that explain a metric, most informative first."""


def explanation(study: Study, main: Figure | None, details: Iterable[Figure]) -> Figure | None:
    """Return the figure that best explains the primary metric, usually one of *details*.

    Returns None if there is none, or if the *main* figure needs the full width of the page.
    """
    if main is None or study.worst_case or main.panels[0].size[0] > MAX_WIDTH:
        return None
    figures = [*details, *filter(None, [_rounds_to_target(study), _widest_gap(study)])]
    single = {figure.key: figure for figure in figures if _is_complete(study, figure)}
    return next((single[key] for key in _candidates(study) if key in single), None)


def _rounds_to_target(study: Study) -> Figure | None:
    """Return the rounds to the target if only they differ, because all rounds take equally long."""
    groups, condition = study.breakdowns
    if study.criterion.by != 'time_to_target' or len(groups) < 2:
        return None
    seconds = [mean_round_seconds(g.first) for g in groups]
    criterion = Criterion(groups, 'rounds_to_target')
    if not 0 < max(seconds) <= _SAME_TIME * min(seconds) or not any(map(criterion.arrived, groups)):
        return None
    figure = dot_figure(criterion, groups, 'rounds')
    sentences = ['The time per round is about the same for all.', figure.caption, condition]
    return figure._replace(caption=' '.join(filter(None, sentences)))


def _widest_gap(study: Study) -> Figure | None:
    """Return the learning curves under the condition in which the variants differ most."""
    design, metric = study.design, main_curve(study.criterion)
    if len(design.conditions) < 2 or not 1 < len(design.variants) <= LINES:
        return None
    place = max(range(len(design.conditions)), key=partial(_gap, study))
    groups = [g for g in study.named(design.under(place)) if has_curve(g, metric)]
    if not groups:
        return None
    x = progress_axis(groups)
    panel = Panel('widest-gap', partial(learning, groups=groups, x=x, y=metric, legend=False), HALF)
    where = f'The variants differ most {design.where(place)}, which is shown.'
    caption = f'{where} {curve_caption(groups, metric, axes=[x])}'.strip()
    title = metric.replace('_', ' ').capitalize()
    return Figure('widest-gap', title, caption, [panel], variant_legend(study, groups))


def _gap(study: Study, condition: int) -> tuple[int, float]:
    """Rank a condition by how many variants fail while another succeeds, then by their spread."""
    arrived = [study.criterion.arrived(g) for g in study.design.under(condition)]
    return arrived.count(False) if any(arrived) else 0, study.spread(condition)


def _is_complete(study: Study, figure: Figure) -> bool:
    """Return whether a figure has one panel and is not limited to some of the variants."""
    variants = [mark for mark in figure.legend if mark.variant is not None]
    return len(figure.panels) == 1 and not 0 < len(variants) < len(study.examples)


def _candidates(study: Study) -> tuple[str, ...]:
    criterion = study.criterion
    if all(map(_only_communicates, study.overlaid)):  # a breakdown of its time would have one part
        if criterion.measure.kind == 'bytes':
            return ('hosts',)
        is_bound = all(busiest(group.first) >= _BANDWIDTH_BOUND for group in study.overlaid)
        return ('links', 'hosts') if is_bound else ('call', 'links', 'hosts')
    if criterion.by in _BY_METRIC:
        return _BY_METRIC[criterion.by]
    defeated = (byzantine(g.first) and not criterion.arrived(g) for g in study.groups)
    if criterion.by.endswith('_to_target') and any(defeated):  # no cost explains the missed target
        return ('widest-gap', 'aggregate-distance', *_TIME)
    means = [criterion.mean(group) for group in study.overlaid]
    is_tie = len(means) > 1 and np.allclose(means, means[0], rtol=1e-3, atol=0)
    if criterion.measure.kind == 'seconds' or criterion.by.endswith('_per_second'):
        # equal critical paths explain nothing, but idle time may
        return ('plan-step', 'activity', *_TIME) if is_tie else ('rounds', *_TIME)
    if criterion.measure.kind == 'bytes':
        return _TRAFFIC
    if is_tie and study.compared:
        return (*_TIME, *_LEARNING)  # the variants learn the same, and differ only in cost
    if criterion.by == 'final_perplexity' and len(study.compared) == 1:
        return _TIME  # the test loss would repeat the main figure
    # the main figure of a sweep shows only final values
    return (criterion.by.replace('final', 'test').replace('_', '-'), *_LEARNING, *_TIME)


def _only_communicates(group: Group) -> bool:
    """Return whether a group times a collective in which no device computes."""
    if 'collective' not in group.first.summary:
        return False
    return not critical_shares(group).drop('transfer', errors='ignore').any()
