"""Select and configure the main figure and the detail figures of a report.

To add a figure, add an entry with a one-line caption to `DETAILS`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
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
from analysis.figures.measured import heat_map_size, plotted_values
from analysis.figures.search import search_curves
from analysis.figures.staleness import staleness_shares
from analysis.figures.style import LOOKS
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
)
from analysis.metrics.curves import Axis, has_diverged
from analysis.metrics.quorums import lie_spread, membership
from analysis.metrics.robustness import resilience
from analysis.report.clients import client_figures
from analysis.report.curves import LINES, SEEDS, curve_caption, has_curve, sweep_curves
from analysis.report.figures import FULL, HALF, Draw, Figure, Mark, Panel, sample, swatch
from analysis.report.parallelism import is_one_plan, plan_figures
from analysis.report.privacy import epsilon_figure, sweeps_epsilon
from analysis.report.scales import (
    Scale,
    error_scale,
    link_scale,
    quorum_scale,
    step_scale,
    timeline_end,
    timeline_scale,
)
from analysis.report.study import Study
from analysis.verdict import select_crossovers

__all__ = ['answer', 'details']

CURVES: Final = {
    'final_accuracy': 'test_accuracy', 'worst_accuracy': 'test_accuracy',
    'lowest_accuracy': 'lowest_accuracy',
    'attack_success_rate': 'attack_success_rate',
    'final_loss': 'test_loss',
    'final_perplexity': 'test_perplexity',
}  # fmt: skip
"""The learning curve that illustrates each metric."""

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
    scale : callable, optional
        Returns the scale that the panels of the groups share. It is required if `each` is set.
    metric : str
        The metric, if the figure is a learning curve.
    """

    section: str
    key: str
    title: str
    caption: str
    has: Callable[[Group], bool]
    draw: Draw
    each: Callable[[Group], tuple[float, float]] | None = None
    legend: dict[str, str] | None = None
    scale: Callable[[Sequence[Group]], Scale] | None = None
    metric: str = ''


def _has_metric(metric: str) -> Callable[[Group], bool]:
    return partial(has_curve, metric=metric)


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
    return Detail('Learning', key, title, caption, _has_metric(metric), draw, metric=metric)


def _quorums(ax: Axes, g: Group) -> Axes:
    members = membership(g.first)
    return ax if members is None else quorum_picture(ax, members)


def _spread(ax: Axes, g: Group) -> Axes:
    errors = lie_spread(g.first)
    return ax if errors is None else lie_picture(ax, errors)


def _gantt(ax: Axes, g: Group, axis_end: float | None) -> Axes:
    return gantt(ax, g.first, until=timeline_end(g), axis_end=axis_end)


def _steps(ax: Axes, g: Group, duration: float | None) -> Axes:
    return step_diagram(ax, g.first, duration=duration)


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
        scale=quorum_scale,
    ),
    Detail(
        'Learning', 'attack_spread', 'Spread of the attack',
        'Relative error of each chunk (column) at each rank (row); * marks Byzantine ranks.',
        _in_summary('lie_spread'),
        _spread,
        lambda g: cells_size(lie_spread(g.first).errors),  # type: ignore[union-attr]
        scale=error_scale,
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
        'The computations and messages that determine the round time, which is given on the left; '
        'mean over sampled rounds.',
        lambda g: g.first.rows('spans') > 0 and len(critical_shares(g)) > 0,
        path_bars, legend=ON_PATH,
    ),
    Detail(
        'Time', 'steps', 'Collective steps', 'Messages of the first call.',
        lambda g: 'collective' in g.first.summary and 1 < ranks(g.first) <= STEPS
        and g.first.rows('messages') > 0 and steps_drawn(g.first) > 0,
        _steps, lambda g: (HALF[0], 80.0 + 20 * ranks(g.first)), scale=step_scale,
    ),
    Detail(
        'Time', 'gantt', 'Timeline',
        'Up to three rounds; vertical lines mark their ends.',
        lambda g: 'collective' not in g.first.summary and _busy(g),
        _gantt, lambda g: (HALF[0], 66.0 + 15 * max(6, len(lanes(g.first)))), scale=timeline_scale,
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
        'Traffic', 'map', 'Link utilization',
        'Bytes carried as a fraction of capacity over the whole run, in the busier direction.',
        lambda g: g.first.rows('links') > 0 and len(hosts(g.first)) <= 256, topology,
        lambda g: (HALF[0], 330.0), scale=link_scale,
    ),
)  # fmt: skip


def answer(study: Study) -> Figure | None:
    """Return the report's main figure, shown below the headline."""
    design, criterion = study.design, study.criterion
    title = criterion.heading
    groups = study.compared
    if sweeps_epsilon(study) and (figure := epsilon_figure(study, main=True)):
        return figure
    if design.worst or not (groups or (design.axis and len(design.variants) <= LOOKS)):
        return _heat_map_figure(study)
    if not groups:
        return _sweep_figure(study)
    metric, target = _main_curve(criterion), criterion.target
    panels = []
    drawn = [g for g in groups if metric in curve(g.first)][:LINES] if metric else []
    level = target.value if target is not None and metric == target.figure else None
    for x in _axes(criterion.by) if drawn else ():
        if any(_has_x_values(x, g) for g in drawn):
            draw = partial(learning, groups=drawn, x=x, y=metric, target=level, legend=False)
            panels.append(Panel(f'answer-{x}', draw, FULL, f'by {AXES[x]}', x))
    if panels:
        caption = curve_caption(drawn) + (' Dotted line: target.' if level is not None else '')
        title = metric.replace('_', ' ').capitalize()
        return Figure('answer', title, caption.strip(), panels, _variants(study, drawn))
    draw = partial(dots, groups=groups, criterion=criterion)
    size = (FULL[0], 70.0 + 30 * len(groups))
    caption = _seed_caption('One marker per seed; the vertical line is the mean.', groups)
    return Figure('answer', title, caption, [Panel('answer', draw, size)])


def _sweep_figure(study: Study) -> Figure:
    """Return a figure of the primary metric against the swept parameter."""
    design, criterion = study.design, study.criterion
    varying = [g for g in study.groups if criterion.drawn(g)]
    sentences = [_seed_caption('Bars: minimum to maximum over seeds.', varying)]
    crossings = select_crossovers(criterion, design)
    if any(not np.isnan(crossing.at) for crossing in crossings):
        sentences.append('Dotted lines mark crossings.')
    if any(np.isnan(crossing.at) for crossing in crossings):
        sentences.append('Shaded: the lead changes between these values.')
    failed = [g for g in design.groups if any(map(criterion.failed, g.runs))]
    if failed:
        sentences.append(f'Crosses: {criterion.failure} in at least one seed, so no mean is drawn.')
    legend = _variants(
        study, [*failed, *(g for g in design.groups if plotted_values(g, criterion))]
    )
    panel = Panel('answer', partial(along, design=design, criterion=criterion), FULL)
    return Figure('answer', criterion.heading, ' '.join(sentences).strip(), [panel], legend)


def details(study: Study) -> dict[str, list[Figure]]:
    """Return the detail figures, keyed by section title, omitting those without data."""
    sections = dict[str, list[Figure]]()
    if figures := list(plan_figures(study)):
        sections['Parallelism'] = figures
    if figures := list(client_figures(study)):
        sections['Clients'] = figures
    for detail in DETAILS:
        if figure := _detail_figure(study, detail):
            sections.setdefault(detail.section, []).append(figure)
    points = costs([g for g in study.examples if not any(map(has_diverged, g.runs))])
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


def _detail_figure(study: Study, detail: Detail) -> Figure | None:
    """Return the figure for *detail*, or None if it has no data or is the main figure."""
    if detail.metric and len(study.design.conditions) > 1:
        if (study.swept or detail.metric == _sweep_curve(study)) and any(
            map(detail.has, study.groups)
        ):
            return sweep_curves(study, detail.metric, detail.title, detail.caption)
    elif detail.metric and detail.metric == _main_curve(study.criterion):
        return None
    groups, condition = study.breakdowns if detail.legend else (study.examples, study.under_which)
    if detail.section in FIRST:
        # a single worker computes all the time and sends nothing
        traced = [g for g in groups if len(hosts(g.first)) > 1 and not is_one_plan(g)]
        groups = [replace(g, runs=g.runs[:1]) for g in traced]
    if not (groups := [g for g in groups if detail.has(g)]):
        return None
    figure = _figure(study, detail, groups)
    seed = study.which_seed if detail.section in FIRST or detail.each is not None else ''
    return figure._replace(caption=' '.join(filter(None, (figure.caption, seed, condition))))


def _sweep_curve(study: Study) -> str:
    """Return the learning curve that a sweep of several variants shows under every condition."""
    metrics = (_main_curve(study.criterion), 'test_accuracy', 'test_perplexity', 'test_loss')
    return next((m for m in metrics if any(has_curve(g, m) for g in study.groups)), '')


def _figure(study: Study, detail: Detail, groups: Sequence[Group]) -> Figure:
    if detail.each is not None and detail.scale is not None:
        scale = detail.scale(groups)
        panels = [
            Panel(
                f'{detail.key}-{g.index}',
                partial(detail.draw, g=g, **scale.options),
                detail.each(g),
                ': '.join(filter(None, (g.label, (scale.subtitles or {}).get(g.index)))),
                variant=g.index,
            )
            for g in groups
        ]
        caption = f'{detail.caption} {scale.caption}'.strip()
        return Figure(detail.key, detail.title, caption, panels, scale.legend)
    names = detail.legend
    legend = _activities(names, groups) if names else _variants(study, groups)
    rows = len(groups) * (2 if detail.key == 'activity' else 1)
    size = HALF if names is None else (HALF[0], 70.0 + 40 * rows)
    panel = Panel(detail.key, partial(detail.draw, groups=groups), size)
    caption = curve_caption(groups, detail.caption) if detail.metric else detail.caption
    return Figure(detail.key, detail.title, caption, [panel], legend)


def _seed_caption(caption: str, groups: Sequence[Group]) -> str:
    """Return a caption about variation over seeds, or '' if every group has only one seed."""
    return caption if any(len(g.runs) > 1 for g in groups) else ''


def _activities(names: Mapping[str, str], groups: Sequence[Group]) -> list[Mark]:
    """Return legend entries for the device activities that appear in a breakdown."""
    fractions = [
        critical_shares(g) if names is ON_PATH else activity_shares(g).max() for g in groups
    ]
    shown = {activity for activity in names if any(row[activity] > 0.002 for row in fractions)}
    return [Mark(swatch(activity), name) for activity, name in names.items() if activity in shown]


def _heat_map_figure(study: Study) -> Figure:
    design, criterion = study.design, study.criterion
    values = np.full((len(design.variants), len(design.conditions)), np.nan)
    instead: dict[tuple[int, int], str] = {}
    for place, g in design.cells.items():
        values[place] = criterion.mean(g)
        if not np.isfinite(values[place]) or criterion.diverged(g):
            instead[place] = criterion.format_mean(g)
    labels = [design.heading(place) for place in range(len(design.conditions))]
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
