"""Select and configure the main figure and the detail figures of a report.

To add a figure, add an entry with a one-line caption to `DETAILS`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from functools import partial
from typing import Final, NamedTuple

import numpy as np
from matplotlib.axes import Axes

from analysis.figures import (
    activity_bars,
    along,
    dots,
    front,
    gantt,
    heat_map,
    host_traffic,
    latencies,
    learning,
    path_bars,
    step_diagram,
    steps_drawn,
    topology,
)
from analysis.figures.activity import lanes
from analysis.figures.byzantine import cells_size, directions, lie_picture, quorum_picture
from analysis.figures.collectives import STEPS
from analysis.figures.layers import gradients_by_layer
from analysis.figures.measured import heat_map_size
from analysis.figures.search import search_curves
from analysis.figures.staleness import staleness_shares
from analysis.groups import Group
from analysis.measures import Criterion
from analysis.metrics import (
    ACTIVITIES,
    AXES,
    ON_PATH,
    activity_shares,
    costs,
    critical_shares,
    curve,
    hosts,
    layer_norms,
    ranks,
    round_ends,
    simulated_seconds,
    spans_until,
)
from analysis.metrics.curves import Axis
from analysis.metrics.quorums import lie_spread, membership
from analysis.metrics.robustness import resilience
from analysis.report.clients import client_figures
from analysis.report.figures import FULL, HALF, Draw, Figure, Mark, Panel, sample, swatch
from analysis.report.parallelism import is_one_plan, plan_figures
from analysis.report.privacy import epsilon_figure, sweeps_epsilon
from analysis.report.study import Study
from analysis.verdict import select_crossovers

__all__ = ['answer', 'details']

LINES = 14
"""Maximum number of variants whose lines remain distinguishable in one figure."""

CURVES: Final = {
    'final_accuracy': 'test_accuracy', 'worst_accuracy': 'test_accuracy',
    'lowest_accuracy': 'lowest_accuracy',
    'attack_success_rate': 'attack_success_rate',
    'final_loss': 'test_loss',
    'final_perplexity': 'test_perplexity',
}  # fmt: skip
"""The learning curve that illustrates each metric."""

SEEDS = 'Line: mean over seeds. Shaded: minimum to maximum.'


FIRST: Final = ('Time', 'Traffic')
"""Sections that show only the first seed."""


class Detail(NamedTuple):
    """The specification of a figure in one of the report's detail sections.

    Attributes
    ----------
    section, key, title, caption : str
    has : callable
        Returns whether a group has data for the figure.
    draw : callable
        Draws all groups, or a single group if `each` is set.
    each : callable, optional
        Returns the size of a group's own panel. By default, all groups share one panel.
    legend : mapping, optional
        A mapping from activity to label. By default, the legend lists the variants.
    """

    section: str
    key: str
    title: str
    caption: str
    has: Callable[[Group], bool]
    draw: Draw
    each: Callable[[Group], tuple[float, float]] | None = None
    legend: dict[str, str] | None = None


def _has_metric(metric: str) -> Callable[[Group], bool]:
    return lambda g: metric in curve(g.first) and int(curve(g.first)[metric].count()) > 1


def _has_x_values(x: Axis, g: Group) -> bool:
    """Return whether a group recorded positive values to plot on the given x axis."""
    return _has_metric(x)(g) and bool(curve(g.first)[x].max() > 0)


def _has_tables(*tables: str) -> Callable[[Group], bool]:
    return lambda g: all(g.first.rows(table) for table in tables)


def _in_summary(key: str) -> Callable[[Group], bool]:
    return lambda g: bool(g.first.summary.get(key))


def _curve(metric: str, title: str, caption: str) -> Detail:
    draw = partial(learning, x='rounds', y=metric, legend=False)
    key = metric.replace('_', '-')
    return Detail('Learning', key, title, caption, _has_metric(metric), draw)


def _quorums(ax: Axes, g: Group) -> Axes:
    members = membership(g.first)
    return ax if members is None else quorum_picture(ax, members)


def _spread(ax: Axes, g: Group) -> Axes:
    errors = lie_spread(g.first)
    return ax if errors is None else lie_picture(ax, errors)


def _gantt(ax: Axes, g: Group) -> Axes:
    return gantt(ax, g.first, until=_timeline_end(g))


def _timeline_end(g: Group) -> float:
    """Return the end time, in seconds, for a Gantt chart of at most three rounds."""
    ends = round_ends(g.first)
    return (float(ends.iloc[2]) if len(ends) > 3 else simulated_seconds(g.first)) or 1.0


def _busy(g: Group) -> bool:
    if not g.first.rows('spans'):
        return False
    shares = activity_shares(g)
    return float(shares[['compute', 'reduce', 'aggregate', 'down']].to_numpy().max(initial=0)) > 0


DETAILS: Final = (
    _curve('test_accuracy', 'Test accuracy', SEEDS),
    _curve('lowest_accuracy', 'Lowest accuracy', 'Test accuracy of the worst honest node.'),
    _curve(
        'average_model_accuracy', 'Average model', 'Test accuracy of the average of all models.'
    ),
    _curve('attack_success_rate', 'Attack success rate', SEEDS),
    _curve('test_perplexity', 'Test perplexity', SEEDS),
    _curve('test_loss', 'Test loss', SEEDS),
    _curve('val_loss', 'Validation loss', 'Mean loss on the validation split.'),
    _curve('dead_units', 'Dead units', 'Fraction of hidden units that no test sample activates.'),
    _curve('consensus', 'Consensus distance', 'Mean distance of the models from their average.'),
    _curve('server_distance', 'Server divergence', 'Largest distance between two honest servers.'),
    _curve('aggregate_distance', 'Aggregation error', 'Distance from the honest mean.'),
    _curve(
        'byzantine_share', 'Byzantine updates', 'Fraction of selected updates that are Byzantine.'
    )._replace(has=lambda g: _in_summary('byzantine')(g) and _has_metric('byzantine_share')(g)),
    Detail(
        'Learning', 'directions', 'Direction of the aggregate',
        'Angle and norm of the expected aggregate E[F], relative to the full gradient.',
        lambda g: np.isfinite(resilience(g.first, 'degrees')), directions,
    ),
    Detail(
        'Learning', 'layers', 'Gradient norms by layer', 'Before training; mean over seeds.',
        lambda g: len(layer_norms(g.first, 'first')) > 1, gradients_by_layer,
    ),
    Detail(
        'Learning', 'staleness', 'Staleness', 'Cumulative distribution of gradient staleness.',
        _in_summary('mean_staleness'), staleness_shares,
    ),
    Detail(
        'Learning', 'quorums', 'Quorums',
        'How often each sender (column) was in the quorum of a node (row); '
        '* marks Byzantine nodes.',
        _has_tables('quorums'),
        _quorums,
        lambda g: cells_size(membership(g.first).shares),  # type: ignore[union-attr]
    ),
    Detail(
        'Learning', 'attack_spread', 'Spread of the attack',
        'Relative error of each chunk (column) at each rank (row); * marks Byzantine ranks.',
        _in_summary('lie_spread'),
        _spread,
        lambda g: cells_size(lie_spread(g.first).errors),  # type: ignore[union-attr]
    ),
    Detail(
        'Placement', 'search', 'Placement search',
        'Best makespan so far by number of executions; mean and range over seeds.',
        _has_metric('best_seconds'), search_curves,
    ),
    Detail(
        'Time', 'activity', 'Time breakdown', 'Mean over the devices of each role.',
        _busy, activity_bars, legend=ACTIVITIES,
    ),
    Detail(
        'Time', 'path', 'Critical path of a round',
        'The computations and messages that determine the round time; mean over sampled rounds.',
        lambda g: g.first.rows('spans') > 0 and len(critical_shares(g)) > 0,
        path_bars, legend=ON_PATH,
    ),
    Detail(
        'Time', 'steps', 'Collective steps', 'Messages of the first call.',
        lambda g: 'collective' in g.first.summary and 1 < ranks(g.first) <= STEPS
        and g.first.rows('messages') > 0 and steps_drawn(g.first) > 0,
        lambda ax, g: step_diagram(ax, g.first), lambda g: (HALF[0], 80.0 + 20 * ranks(g.first)),
    ),
    Detail(
        'Time', 'gantt', 'Timeline',
        'Thin lines are messages. Vertical lines mark the end of a round.',
        lambda g: 'collective' not in g.first.summary and _busy(g),
        _gantt, lambda g: (HALF[0], 66.0 + 15 * max(6, len(lanes(g.first)))), ACTIVITIES,
    ),
    Detail(
        'Traffic', 'hosts', 'Traffic by host',
        'Bytes sent plus received. More than 64 hosts are averaged into 64 bins.',
        lambda g: _has_tables('links')(g) and _in_summary('bytes')(g), host_traffic,
    ),
    Detail(
        'Traffic', 'latency', 'Message latency', 'Cumulative distribution over all messages.',
        _has_tables('messages'),
        partial(latencies, legend=False),
    ),
    Detail(
        'Traffic', 'map', 'Link utilization', 'Darker links used more of their capacity.',
        lambda g: g.first.rows('links') > 0 and len(hosts(g.first)) <= 256, topology,
        lambda g: (HALF[0], 330.0),
    ),
)  # fmt: skip


def answer(study: Study) -> Figure | None:
    """Return the report's main figure, shown below the headline."""
    design, criterion = study.design, study.criterion
    title = criterion.heading
    groups = study.compared
    if sweeps_epsilon(study) and (figure := epsilon_figure(study, main=True)):
        return figure
    if design.worst or not (groups or design.axis):
        return _heat_map_figure(study)
    if not groups:
        draw = partial(along, design=design, criterion=criterion)
        varying = [g for g in study.groups if criterion.drawn(g)]
        caption = _seed_caption('Bars: minimum to maximum over seeds.', varying)
        if select_crossovers(criterion, design):
            caption += ' Dotted lines mark crossings.'
        legend = _variants(study, [g for g in design.groups if np.isfinite(criterion.mean(g))])
        return Figure('answer', title, caption.strip(), [Panel('answer', draw, FULL)], legend)
    metric, target = _main_curve(criterion), criterion.target
    panels = []
    drawn = [g for g in groups if metric in curve(g.first)][:LINES] if metric else []
    level = target.value if target is not None and metric == target.figure else None
    for x in _axes(criterion.by) if drawn else ():
        if any(_has_x_values(x, g) for g in drawn):
            draw = partial(learning, groups=drawn, x=x, y=metric, target=level, legend=False)
            panels.append(Panel(f'answer-{x}', draw, FULL, f'by {AXES[x]}', x))
    if panels:
        caption = _seed_caption(SEEDS, drawn) + (
            ' Dotted line: target.' if level is not None else ''
        )
        title = metric.replace('_', ' ').capitalize()
        return Figure('answer', title, caption.strip(), panels, _variants(study, drawn))
    draw = partial(dots, groups=groups, criterion=criterion)
    size = (FULL[0], 70.0 + 30 * len(groups))
    caption = _seed_caption('One marker per seed; the vertical line is the mean.', groups)
    return Figure('answer', title, caption, [Panel('answer', draw, size)])


def details(study: Study) -> dict[str, list[Figure]]:
    """Return the detail figures, keyed by section title, omitting those without data."""
    groups, sections = study.examples, dict[str, list[Figure]]()
    if figures := list(plan_figures(study)):
        sections['Parallelism'] = figures
    if figures := list(client_figures(study)):
        sections['Clients'] = figures
    # a single worker computes all the time and sends nothing
    traced = [g for g in groups if len(hosts(g.first)) > 1 and not is_one_plan(g)]
    first_seeds = [replace(g, runs=g.runs[:1]) for g in traced]
    shown = _main_curve(study.criterion) if study.compared else ''
    for detail in DETAILS:
        with_data = [
            g for g in (first_seeds if detail.section in FIRST else groups) if detail.has(g)
        ]
        if with_data and detail.key != shown.replace('_', '-'):
            sections.setdefault(detail.section, []).append(_figure(study, detail, with_data))
    points = costs(groups)
    if len(points) > 2 and any(cost.seconds > 0 for cost in points.values()):
        panels = [
            Panel(f'front-{x}', partial(front, costs=points, x=x), HALF, f'by {AXES[x]}', x)
            for x in ('seconds', 'bytes')
            if any(getattr(cost, x) > 0 for cost in points.values())
        ]
        caption = 'Filled markers are Pareto-optimal in accuracy, time and bytes.'
        caption = f'{caption} {study.under_which}'.strip()
        title = 'Accuracy versus cost'
        sections.setdefault('Learning', []).append(
            Figure('front', title, caption, panels, _variants(study, points))
        )
    return sections


def _figure(study: Study, detail: Detail, groups: Sequence[Group]) -> Figure:
    names = detail.legend
    legend = _activities(detail, groups) if names else _variants(study, groups)
    if detail.each is None:
        rows = len(groups) * (2 if detail.key == 'activity' else 1)
        size = HALF if names is None else (HALF[0], 70.0 + 34 * rows)
        panels = [Panel(detail.key, partial(detail.draw, groups=groups), size)]
    else:
        panels = [
            Panel(f'{detail.key}-{g.index}', partial(detail.draw, g=g), detail.each(g), g.label,
                  variant=g.index)
            for g in groups
        ]  # fmt: skip
        legend = legend if names else []
    caption = _seed_caption(SEEDS, groups) if detail.caption == SEEDS else detail.caption
    if detail.section in FIRST or detail.each is not None:
        caption = f'{caption} {study.which_seed}'.strip()
    caption = f'{caption} {study.under_which}'.strip()
    return Figure(detail.key, detail.title, caption, panels, legend)


def _seed_caption(caption: str, groups: Sequence[Group]) -> str:
    """Return a caption about variation over seeds, or '' if every group has only one seed."""
    return caption if any(len(g.runs) > 1 for g in groups) else ''


def _activities(detail: Detail, groups: Sequence[Group]) -> list[Mark]:
    """Return legend entries for the device activities that appear in a figure."""
    names = detail.legend or {}
    if detail.key == 'gantt':
        shown = {
            activity
            for g in groups
            for activity in spans_until(g.first, _timeline_end(g))['activity']
        }
    else:
        shares = critical_shares if names is ON_PATH else lambda g: activity_shares(g).max()
        fractions = [shares(g) for g in groups]
        shown = {
            activity
            for activity in names
            if any(group_shares[activity] > 0.002 for group_shares in fractions)
        }
    return [Mark(swatch(activity), name) for activity, name in names.items() if activity in shown]


def _heat_map_figure(study: Study) -> Figure:
    design, criterion = study.design, study.criterion
    values = np.full((len(design.variants), len(design.conditions)), np.nan)
    instead: dict[tuple[int, int], str] = {}
    for place, g in design.cells.items():
        values[place] = criterion.mean(g)
        if not np.isfinite(values[place]) or criterion.diverged(g):
            instead[place] = criterion.format_mean(g)
    labels = [c.label for c in design.conditions]
    draw = partial(
        heat_map, values=values.tolist(), rows=design.variants, columns=labels,
        kind=criterion.measure.kind, best=criterion.measure.best, worst=design.worst,
        by_column=not design.worst, instead=instead,
    )  # fmt: skip
    size = heat_map_size(len(design.variants), len(labels) + design.worst)
    caption = 'Darker is better' + (' within each column.' if not design.worst else '.')
    return Figure('answer', criterion.heading, caption, [Panel('answer', draw, size)])


def _main_curve(criterion: Criterion) -> str:
    """Return the name of the curve to plot for the primary metric, or '' if there is none."""
    if criterion.target is not None and criterion.by.endswith('_to_target'):
        return criterion.target.figure
    return CURVES.get(criterion.by, '')


def _axes(by: str) -> list[Axis]:
    """Return the x-axis choices (time, rounds, bytes), most relevant to the metric first."""
    first = {'bytes_to_target': 'bytes', 'rounds_to_target': 'rounds'}.get(by, 'seconds')
    return sorted(AXES, key=lambda x: x != first)


def _variants(study: Study, drawn: Iterable[Group]) -> list[Mark]:
    """Return the legend entries of the plotted variants, or [] if there is only one variant."""
    names, shown = study.design.variants, {g.index for g in drawn}
    return [Mark(sample(v), names[v], v) for v in sorted(shown) if len(names) > 1]
