"""Plot how long rounds and messages took: the tails of their distributions, and each round."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from math import ceil
from typing import Any, Final

import numpy as np
from matplotlib.axes import Axes
from matplotlib.ticker import NullLocator
from numpy.typing import NDArray

from bosphorus.analysis.figures.lanes import draw_shapes
from bosphorus.analysis.figures.marks import mark, trace
from bosphorus.analysis.figures.style import (
    PAPER,
    line_style,
    literal,
    look,
    measure,
    name_ticks,
    spans_decades,
)
from bosphorus.analysis.groups import Group
from bosphorus.analysis.metrics.latency import payload_latency
from bosphorus.analysis.metrics.rounds import longest_round, round_seconds

Floats = NDArray[np.float64]

_MAX_POINTS: Final = 600  # of all variants together; with more, the last line hides the others
_PERCENTILES: Final = {0.5: 'median', 0.1: 'p90', 0.01: 'p99', 1e-3: 'p99.9', 1e-4: 'p99.99'}


def round_tail(ax: Axes, groups: Sequence[Group]) -> Axes:
    """Plot the percentiles of the time per round, as means over seeds with their range."""
    tails = {}
    for group in groups:
        samples = [*filter(len, map(round_seconds, group.runs))]
        fractions = _tail_fractions(min(map(len, samples)))
        tails[group] = fractions, np.array([np.quantile(s, 1 - fractions) for s in samples])
    return _draw_tails(ax, tails, 'time per round', 'rounds')


def latency_tail(ax: Axes, groups: Sequence[Group]) -> Axes:
    """Plot the percentiles of message latency, as means over seeds with their range."""
    tails = {}
    for group in groups:
        samples = [total for run in group.runs if (total := payload_latency(run)).size]
        fractions = _tail_fractions(min(sample.size for sample in samples))
        levels = (1 - fractions).clip(min=1e-12)  # the quantile of 0 is not the minimum, but 0
        tails[group] = fractions, np.array([[*map(sample.quantile, levels)] for sample in samples])
    return _draw_tails(ax, tails, 'message latency', 'messages')


def _tail_fractions(count: int) -> Floats:
    """Return falling fractions from 1 to 1 / *count*, with those of the named percentiles."""
    last = np.clip(1 / count, min(_PERCENTILES), 0.5)
    named = [fraction for fraction in _PERCENTILES if fraction >= last]
    return np.unique(np.r_[np.geomspace(last, 1, 60), np.linspace(0.5, 1, 11), named])[::-1]


def _draw_tails(
    ax: Axes, tails: Mapping[Group, tuple[Floats, Floats]], label: str, things: str
) -> Axes:
    """Draw durations of shape (seeds, fractions) against the fraction that took longer."""
    for group, (fractions, seconds) in tails.items():
        style = line_style(group.index) | {'markevery': np.isin(fractions, [*_PERCENTILES])}
        [line] = ax.plot(fractions, seconds.mean(axis=0), label=literal(group.label), **style)
        names = [f'p{100 * (1 - fraction):.4g}' for fraction in fractions]
        trace(line, variant=group.index, name=group.label, at=names)
        if len(seconds) > 1:
            limits = np.r_[seconds.min(axis=0), seconds.max(axis=0)[::-1]]
            band = np.column_stack([np.r_[fractions, fractions[::-1]], limits])
            draw_shapes(ax, [band], group.index, color=style['color'], alpha=0.16)
    last = min(fractions[-1] for fractions, _ in tails.values())
    ax.set_xscale('log')
    ax.set_xlim(1, 0.9 * last)
    ticks = {fraction: name for fraction, name in _PERCENTILES.items() if fraction >= last}
    ax.xaxis.set_minor_locator(NullLocator())
    name_ticks(ax.xaxis, ticks)
    ax.set_xlabel(f'percentile of {things}')
    _duration_axis(ax, np.concatenate([seconds.ravel() for _, seconds in tails.values()]), label)
    return ax


def round_block(groups: Sequence[Group]) -> int:
    """Return the number of neighboring rounds of which `round_times` draws the longest."""
    return ceil(len(groups) * max(len(round_seconds(g.first)) for g in groups) / _MAX_POINTS)


def round_times(ax: Axes, groups: Sequence[Group]) -> Axes:
    """Plot the duration of each round of the groups' first runs, and mark the longest."""
    drawn = []
    block = round_block(groups)
    for group in groups:
        seconds, stall = round_seconds(group.first), longest_round(group.first)
        starts = np.arange(0, len(seconds), block)
        padded = np.pad(seconds, (0, -len(seconds) % block))
        rounds = starts + padded.reshape(-1, block).argmax(axis=1)
        color, dash, marker = look(group.index)
        style: Any = {'color': color, 'linewidth': 1.5 if len(rounds) <= 100 else 0.9}
        dash = dash if len(rounds) <= 100 else '-'
        [line] = ax.plot(
            rounds + 1, seconds[rounds], linestyle=dash, label=literal(group.label), **style
        )
        trace(line, variant=group.index, name=group.label)
        style |= {'markersize': 7, 'markerfacecolor': color if stall.is_finished else PAPER}
        [dot] = ax.plot(stall.number, stall.seconds, marker, zorder=3, **style)
        mark(dot, variant=group.index)
        drawn += [seconds[rounds].min(), stall.seconds]
    ax.set_xlim(left=0)
    measure(ax, 'x', 'number', 'round', integer=True)
    _duration_axis(ax, np.array(drawn), 'time per round')
    return ax


def _duration_axis(ax: Axes, seconds: Floats, label: str) -> None:
    positive = seconds[seconds > 0]
    if log := spans_decades(positive):
        ax.set_ylim(positive.min() / 1.3, positive.max() * 1.3)
    else:
        ax.set_ylim(0, 1.08 * seconds.max() or 1.0)
    measure(ax, 'y', 'seconds', label, log=log)
