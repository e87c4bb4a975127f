"""Plot per-client results and the privacy-accuracy trade-off of federated runs."""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np
from matplotlib.axes import Axes
from numpy.typing import NDArray

from bosphorus.analysis.figures.marks import mark, trace
from bosphorus.analysis.figures.style import line_style, literal, look, measure, spans_decades
from bosphorus.analysis.groups import Group
from bosphorus.analysis.metrics.clients import (
    client_accuracies,
    deltas,
    epsilon_of,
    updates_per_client,
)
from bosphorus.analysis.text import at_delta
from bosphorus.analysis.values.scored_data import common_accuracy, with_actual_data
from bosphorus.simulator.results.measures import measure_of

MAX_POINTS = 100  # per line


def accuracy_by_client(ax: Axes, groups: Sequence[Group]) -> Axes:
    """Plot the final accuracy of each client, in ascending order."""
    for group in groups:
        _quantile_line(ax, group, np.concatenate([client_accuracies(run) for run in group.runs]))
    measure(ax, 'x', 'share', 'fraction of clients, worst first')
    measure(ax, 'y', 'share', 'accuracy')
    return ax


def updates_by_client(ax: Axes, groups: Sequence[Group]) -> Axes:
    """Plot the number of updates that the server used from each client, in ascending order."""
    for group in groups:
        _quantile_line(ax, group, np.concatenate([updates_per_client(run) for run in group.runs]))
    ax.set_ylim(bottom=0)
    measure(ax, 'x', 'share', 'fraction of clients, least used first')
    measure(ax, 'y', 'number', 'updates used', integer=True)
    return ax


def accuracy_by_epsilon(ax: Axes, groups: Sequence[Group]) -> Axes:
    """Plot final test accuracy against the privacy budget epsilon, with one line per variant.

    A group that reports no epsilon is drawn as a thin horizontal line.
    """
    column = common_accuracy(groups)
    points: dict[int, list[tuple[float, float]]] = {}
    for group in groups:
        epsilon = epsilon_of(group)
        accuracies = [run.summary[column] for run in group.runs]
        accuracy = float(np.mean(accuracies))
        color, dash, marker = look(group.index)
        if epsilon is None:
            level = ax.axhline(accuracy, color=color, linestyle=dash, linewidth=1)
            mark(level, variant=group.index, tip=f'{group.label}: {accuracy:.1%}, no epsilon')
            continue
        ax.vlines(epsilon, min(accuracies), max(accuracies), color=color, linewidth=1)
        [dot] = ax.plot(epsilon, accuracy, marker=marker, color=color)
        budget = f'ε = {epsilon:.3g}{at_delta(deltas([group]))}'
        mark(dot, variant=group.index, tip=f'{group.label}: {accuracy:.1%}, {budget}')
        points.setdefault(group.index, []).append((epsilon, accuracy))
    for variant, variant_points in points.items():
        color, dash, _ = look(variant)
        [line] = ax.plot(*zip(*sorted(variant_points), strict=True), color=color, linestyle=dash)
        mark(line, variant=variant)
    epsilons = [epsilon for variant_points in points.values() for epsilon, _ in variant_points]
    label = f'epsilon{at_delta(deltas(groups))}'
    measure(ax, 'x', 'number', label, log=min(epsilons) > 0 and spans_decades(epsilons))
    measure(ax, 'y', 'share', with_actual_data(measure_of(column).title, groups))
    return ax


def _quantile_line(ax: Axes, group: Group, values: NDArray[np.float64]) -> None:
    fractions = np.linspace(0, 1, MAX_POINTS + 1)
    quantiles = np.nanquantile(values, fractions, method='inverted_cdf')
    [line] = ax.plot(fractions, quantiles, label=literal(group.label), **line_style(group.index))
    trace(line, variant=group.index, name=group.label)
