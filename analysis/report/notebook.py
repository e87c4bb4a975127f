"""Show the figures of a report in a notebook, or draw them on a user's axes."""

from __future__ import annotations

from base64 import b64encode
from collections.abc import Callable, Sequence
from dataclasses import replace
from math import ceil
from textwrap import wrap
from typing import Final, cast

from matplotlib.axes import Axes

from bosphorus.analysis.arrangement.design import arrange
from bosphorus.analysis.arrangement.factors import find_factors
from bosphorus.analysis.causes.table import REQUIREMENTS
from bosphorus.analysis.figures import along
from bosphorus.analysis.figures.curves import CurveAxis, extent, learning
from bosphorus.analysis.figures.pdf_fonts import TrueTypeFigure
from bosphorus.analysis.figures.style import MUTED, literal, use_report_style
from bosphorus.analysis.groups import Group, group
from bosphorus.analysis.metrics import AXES
from bosphorus.analysis.metrics.curves import ALL_AXES, curve, recorded_metrics
from bosphorus.analysis.ranking.measures import Criterion
from bosphorus.analysis.ranking.metric import applies
from bosphorus.analysis.reading.load import Run
from bosphorus.analysis.report.figures.causes import cause_figure
from bosphorus.analysis.report.figures.details import requested_figure
from bosphorus.analysis.report.figures.main_figure import answer
from bosphorus.analysis.report.figures.panels import HALF, Figure, Panel
from bosphorus.analysis.report.figures.parallelism import plan_figures
from bosphorus.analysis.report.phrases import say
from bosphorus.analysis.report.render.files import (
    CHARACTER_WIDTH,
    LINE_HEIGHT,
    SYMBOL_WIDTH,
    legend_symbol,
    standalone_svg,
)
from bosphorus.analysis.report.render.page import main_figure
from bosphorus.analysis.report.sections.workers import absence_reason
from bosphorus.analysis.report.study import Study
from bosphorus.analysis.text import wrap_label
from bosphorus.simulator.diagnostics.errors import BosphorusError, must_be_known

_RATES: Final = 'traffic between hosts, `record.links`, and runs of version 0.9.0 or later'
_ROUNDS: Final = 'a completed round and `record.metrics`'
NAMED_FIGURES: Final = {
    'link_rate': ('link-rate', _RATES),
    'close_up': ('close-up', f'more than 16 rounds, {_RATES}'),
    'node_bytes': ('node-bytes', 'traffic between hosts and `record.links`'),
    'matrix': (
        'matrix',
        'messages between hosts, `record.messages: true`, and no sums in switches',
    ),
    'map': ('map', 'traffic between at most 256 hosts and `record.links`'),
    'message_latency': ('latency', 'messages between hosts and `record.messages`'),
    'round_tail': ('round-tail', _ROUNDS),
    'round_times': ('round-times', _ROUNDS),
    'time_by_cause': ('path', REQUIREMENTS),
    'staleness': ('worker-staleness', 'updates that can be stale and `record.metrics`'),
    'timeline': ('gantt', 'several hosts that compute and `record.spans`'),
    'longest_round': ('longest-round', f'several hosts, `record.spans`, {_ROUNDS}'),
    'overlay': ('overlay', 'gossip among 2 to 64 peers'),
    'updates_used': ('updates-used', 'the table `updates`'),
    'class_samples': ('labels', 'training samples of at most 100 classes, and version 0.10.0'),
    'class_accuracy': ('class-accuracy', 'the table `confusion`'),
}
"""The key of each figure that `Results.plot` draws by name, and what it requires."""

_TABLES: Final = {'updates_used': 'updates', 'class_accuracy': 'confusion'}
_OF_EXAMPLES: Final = ('map', 'gantt', 'longest-round')
_COLUMNS: Final = 3
_ZOOM: Final = 1.15  # as on the page


def figure_html(study: Study) -> str:
    """Return the main figure as images, or '' if there is none."""
    if (figure := main_figure(study)) is None:
        return ''
    images = []
    for panel in figure.panels[:1] if figure.panels[0].axis else figure.panels:
        svg = standalone_svg(figure, panel)
        tag = '<img alt="{}" width="{}" style="background:#fff" src="data:image/svg+xml;base64,{}">'
        width = round(1.3 * panel.size[0])
        images.append(say(tag, figure.title, width, b64encode(svg.encode()).decode()))
    return ''.join([*images, say('<p>{}. {}</p>', figure.title, figure.caption)])


def draw_named_figure(study: Study, name: str, ax: Axes | None) -> Axes:
    """Draw one of `NAMED_FIGURES` on *ax* or a new figure, and return the first panel's axes."""
    must_be_known('figure', name, NAMED_FIGURES)
    key, requirements = NAMED_FIGURES[name]
    if (figure := _named_figure(study, key)) is None:
        if name in _TABLES:
            requirements += '. ' + absence_reason(study.runs[0], _TABLES[name]).removesuffix('.')
        elif not any(run.rows('nodes') for run in study.runs):
            requirements = f'finished runs with `record.nodes`, {requirements}'
        raise BosphorusError(
            f'plot: These runs have no figure {name!r}, which requires {requirements}.'
        )
    shown = study.examples if key in _OF_EXAMPLES else study.overlaid
    if key != 'path' and len(shown) < (total := len(study.representatives)):
        figure = figure._replace(title=f'{figure.title} ({len(shown)} of {total} variants)')
    if ax is None:
        with use_report_style():
            return draw_on_new_canvas(figure)
    if len(figure.panels) > 1:
        raise BosphorusError(
            f'plot: The figure {name!r} has {len(figure.panels)} panels, but `ax` takes one. Omit '
            '`ax`, or load a single variant.'
        )
    return _draw_panel(ax, figure, figure.panels[0])


def _named_figure(study: Study, key: str) -> Figure | None:
    if key != 'path':
        return requested_figure(study, key)
    of_plans = (figure for figure in plan_figures(study) if figure.key == 'plan-step')
    return cause_figure(study, is_requested=True) or next(of_plans, None)


def draw_on_new_canvas(figure: Figure) -> Axes:
    """Draw all panels of a figure with its title, legend and caption."""
    import matplotlib.pyplot as plt

    columns = min(_COLUMNS, len(figure.panels))
    rows = ceil(len(figure.panels) / columns)
    width = max(HALF[0], _ZOOM * columns * max(panel.size[0] for panel in figure.panels))
    height = rows * (LINE_HEIGHT + _ZOOM * max(panel.size[1] for panel in figure.panels))
    names = [mark.name for mark in figure.legend]
    per_line = max(
        1, int(width / (SYMBOL_WIDTH + CHARACTER_WIDTH * max(map(len, names), default=0)))
    )
    caption = wrap(figure.caption, int(width / 5))
    above, below = LINE_HEIGHT * (1.8 + ceil(len(names) / per_line)), LINE_HEIGHT * len(caption)
    total = above + height + below
    canvas = plt.figure(figsize=(width / 72, total / 72), dpi=100, FigureClass=TrueTypeFigure)
    canvas.set_layout_engine('constrained', rect=(0, below / total, 1, height / total))
    canvas.text(0.01, 1 - LINE_HEIGHT / total, figure.title, weight='bold', size=12)
    canvas.text(0.01, 0.01, '\n'.join(caption), color=MUTED, size=8.5, va='bottom')
    if names:
        corner = 0, 1 - LINE_HEIGHT / total
        symbols = [*map(legend_symbol, figure.legend)]
        canvas.legend(symbols, names, loc='upper left', bbox_to_anchor=corner, ncols=per_line)
    for position, panel in enumerate(figure.panels, 1):
        ax = canvas.add_subplot(rows, columns, position)
        panel.draw(ax)
        ax.set_title(wrap_label(panel.title, int(width / columns / 8)))
    return canvas.axes[0]


def draw_results(
    ax: Axes,
    runs: Sequence[Run],
    study: Callable[[], Study],
    x: str | None,
    y: str | None,
    *,
    log_y: bool | None,
) -> Axes:
    """Draw the figure that the arguments of `Results.plot` select. Only some need the *study*."""
    x = 'seconds' if x == 'time' else x
    if y is None and x in (None, *ALL_AXES):
        if any('test_accuracy' in curve(run) for run in runs):
            y = 'test_accuracy'
        elif x not in (None, *AXES):  # the main figure lacks this axis
            y = study().criterion.curve or 'test_loss'
    if x is not None and x not in ALL_AXES:
        draw_sweep(ax, study(), x, y)
    elif y is None:
        draw_main_figure(ax, study(), x)
    else:
        return draw_curves(ax, group(runs), cast('CurveAxis', x or 'seconds'), y, log_y=log_y)
    if log_y is not None and log_y != (ax.get_yscale() == 'log'):
        ax.set_yscale('log' if log_y else 'linear')
        ax.autoscale(axis='y')
    return ax


def draw_main_figure(ax: Axes, study: Study, x: str | None) -> Axes:
    """Draw the main figure. If *x* is one of `AXES`, the figure must be a learning curve."""
    figure = answer(study.worst_case or study)
    panels = [panel for panel in figure.panels if x in (None, panel.axis)] if figure else []
    if figure is None or not panels:
        raise BosphorusError(
            f'plot: The main figure of these runs has no axis {x!r}. Omit `x`, set it to a varied '
            'key, or set `y` to a column of `curves()`.'
        )
    return _draw_panel(ax, figure, panels[0])


def _draw_panel(ax: Axes, figure: Figure, panel: Panel) -> Axes:
    panel.draw(ax)
    subtitle = f': {panel.title}' if panel.title and not panel.axis else ''
    ax.set_title(literal(figure.title + subtitle))
    if marks := figure.legend:
        ax.legend([*map(legend_symbol, marks)], [literal(mark.name) for mark in marks])
    return ax


def draw_curves(
    ax: Axes, groups: Sequence[Group], x: CurveAxis, y: str, *, log_y: bool | None
) -> Axes:
    """Plot the curve *y* against *x*, with one line per group."""
    runs = [run for members in groups for run in members.runs]
    must_be_known('metric', y, {name for run in runs for name in recorded_metrics(run)})
    limits = extent(groups, x, y, log_y)
    if limits is None and not any(x in curve(run) for run in runs):
        needs = 'a trained model and version 0.8.0'
        if x == 'tokens':
            needs = 'next-token prediction and version 0.14.0'
        elif x == 'client_seconds':
            needs = 'a server that assigns tasks, and version 0.15.0'
        raise BosphorusError(
            f'plot: These runs have not recorded the axis {x!r}, which requires {needs}. Repeat '
            'the runs, or use another `x`.'
        )
    if log_y and limits is not None and not limits.low > 0:
        raise BosphorusError(
            f'plot: A logarithmic axis requires positive values, but `{y}` has none. Omit `log_y`.'
        )
    return learning(ax, groups, x=x, y=y, shared=limits)


def draw_sweep(ax: Axes, study: Study, key: str, metric: str | None) -> Axes:
    """Plot a final metric against a varied key, with one line per combination of the others."""
    must_be_known('axis', key, ['time', *ALL_AXES, *find_factors(study.groups)])
    by = metric or study.criterion.by
    criterion = Criterion(study.groups, 'final_accuracy' if by == 'worst_accuracy' else by)
    if not applies(criterion.by, study.groups):
        raise BosphorusError(
            f'plot: No run has a value for the {criterion.names.title}. Set `y` to another metric.'
        )
    design = arrange(study.groups, along=key)
    if design.axis:
        along(ax, design, criterion)
    else:  # names get evenly spaced positions
        conditions = tuple(replace(c, value=k) for k, c in enumerate(design.conditions))
        along(ax, replace(design, conditions=conditions, axis=key, discrete=True), criterion)
        ax.set_xticks(range(len(conditions)), [literal(c.label) for c in conditions])
    if len(design.variants) > 1:
        ax.legend()
    return ax
