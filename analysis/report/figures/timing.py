"""The figures of single rounds: their tail, their sequence, the longest, and staleness.

Each function returns None if the runs lack its data. Unless it *is_requested*, it also does if the
figure would add nothing to the table.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from typing import Final

import numpy as np

from bosphorus.analysis.figures.activity import (
    TRANSFERS,
    gantt,
    gantt_height,
    gantt_width,
    timeline_messages,
)
from bosphorus.analysis.figures.durations import round_block, round_tail, round_times
from bosphorus.analysis.figures.staleness import staleness_block, worker_staleness
from bosphorus.analysis.groups import Group
from bosphorus.analysis.metrics import hosts, simulated_seconds
from bosphorus.analysis.metrics.events import fault_periods
from bosphorus.analysis.metrics.node_names import given_names
from bosphorus.analysis.metrics.rounds import longest_round, round_seconds
from bosphorus.analysis.metrics.spread import staleness_by_worker
from bosphorus.analysis.reading.load import Run
from bosphorus.analysis.report.figures.panels import FULL, Figure, Mark, Panel, sample
from bosphorus.analysis.report.figures.scales import FIRST_ROUNDS, gantt_scale
from bosphorus.analysis.report.figures.traced import first_seeds, join_sentences, with_network
from bosphorus.analysis.report.study import Study
from bosphorus.analysis.text import quantity

_UNEVEN: Final = 1.1  # ratio of the longest round to the shortest from which a plot shows more
# Ratios to a usual round from which the longest gets a timeline. Asynchronous rounds vary anyway.
_STALL: Final = 3.0
_STALL_WITH_FAULTS: Final = 1.2
_MIN_TAIL: Final = 20  # rounds
_MIN_P99: Final = 100  # rounds, as for the measure
_SIMILAR: Final = 0.9  # fraction of the longest round


def tail_figure(study: Study, *, is_requested: bool) -> Figure | None:
    """Return the percentiles of the time per round."""
    groups, condition = _with_rounds(study, is_requested=is_requested)
    has_tail = any(len(round_seconds(g.first)) >= _MIN_TAIL and _is_uneven(g.first) for g in groups)
    if not groups or not (is_requested or has_tail):
        return None
    seeds = study.which_seed and 'Mean over seeds; shaded: minimum to maximum.'
    caption = join_sentences('At p90, one round in ten takes longer.', seeds, condition)
    panel = Panel('round-tail', partial(round_tail, groups=groups), FULL)
    legend = _legend(groups, _describe_tail)
    return Figure('round-tail', 'Tail of the time per round', caption, [panel], legend)


def _describe_tail(group: Group) -> str:
    samples = [*filter(len, map(round_seconds, group.runs))]
    median, p99 = np.mean([np.quantile(seconds, [0.5, 0.99]) for seconds in samples], axis=0)
    text = f'median {quantity(median, "seconds")}'
    return f'{text}, p99 {quantity(p99, "seconds")}' if min(map(len, samples)) >= _MIN_P99 else text


def rounds_figure(study: Study, *, is_requested: bool) -> Figure | None:
    """Return the time of each round."""
    groups, condition = _with_rounds(study, is_requested=is_requested)
    if not groups or not (is_requested or any(_is_uneven(group.first) for group in groups)):
        return None
    block = round_block(groups)
    caption = join_sentences(
        'Markers: the longest round.',
        f'Each point is the longest of {block:,} rounds.' if block > 1 else '',
        study.which_seed,
        condition,
    )
    panel = Panel('round-times', partial(round_times, groups=first_seeds(groups)), FULL)
    legend = _legend(groups, _describe_longest)
    return Figure('round-times', 'Time of each round', caption, [panel], legend)


def _describe_longest(group: Group) -> str:
    stall = longest_round(group.first)
    duration = quantity(stall.seconds, 'seconds')
    if not stall.is_finished:
        return f'round {stall.number:,} unfinished after {duration}'
    similar = int((round_seconds(group.first) >= _SIMILAR * stall.seconds).sum())
    return (
        f'{similar:,} rounds near {duration}'
        if similar > 1
        else f'{duration} in round {stall.number:,}'
    )


def longest_figure(study: Study, *, is_requested: bool) -> Figure | None:
    """Return the timeline of the longest round, for the variants in which it stands out."""
    groups = [
        group
        for group in with_network(study.examples)
        if group.first.rows('spans') and len(round_seconds(group.first))
        if is_requested or _has_late_stall(group.first)
    ]
    if not groups:
        return None
    panels, windows = [], {}
    width = gantt_width(group.first for group in groups)
    for group in groups:
        run, stall = group.first, longest_round(group.first)
        # what held up a round, such as a crash, often began in the one before
        since = max(0.0, stall.start - stall.seconds / 6)
        until = min(simulated_seconds(run), stall.end + stall.seconds / 8)
        windows[run] = since, until
        title = f'{group.label}: round {stall.number:,}, {quantity(stall.seconds, "seconds")}'
        if not stall.is_finished:
            title += ', unfinished'
        if (messages := len(timeline_messages(run, until, since))) > TRANSFERS:
            title += f'; {TRANSFERS} of {messages:,} messages drawn'
        draw = partial(gantt, run=run, since=since, until=until)
        size = width, gantt_height(run)
        panels.append(Panel(f'longest-round-{group.index}', draw, size, title, '', group.index))
    marks = 'Vertical lines mark the ends of rounds, and thin lines are messages. Blank: idle.'
    scale = gantt_scale(windows)
    caption = join_sentences(marks, scale.caption, study.which_seed, study.under_which)
    title = 'Timeline of the longest round'
    return Figure('longest-round', title, caption, panels, scale.legend)


def staleness_figure(study: Study, *, is_requested: bool) -> Figure | None:
    """Return the staleness of each worker's updates."""
    candidates, condition = study.breakdowns
    if not is_requested and not any(g.first.summary.get('mean_staleness') for g in candidates):
        return None
    groups = [g for g in first_seeds(candidates) if len(staleness_by_worker(g.first)[0])]
    if not groups:
        return None
    block = staleness_block(groups)
    caption = join_sentences(
        'Marker: mean; thick line: the middle half of the updates; thin line: all.',
        f'Each covers {block} neighboring workers.' if block > 1 else '',
        study.which_seed,
        condition,
    )
    panel = Panel('worker-staleness', partial(worker_staleness, groups=groups), FULL)
    legend = _legend(groups, _describe_stalest)
    return Figure('worker-staleness', 'Staleness by worker', caption, [panel], legend)


def _describe_stalest(group: Group) -> str:
    workers, values = staleness_by_worker(group.first)
    first, *ties = np.unique(workers[values == values.max()])
    name = given_names(group.first).get(first, f'worker {first}')
    return f'up to {values.max():,.0f}' + ('' if ties else f' ({name})')


def _with_rounds(study: Study, *, is_requested: bool) -> tuple[list[Group], str]:
    groups, condition = study.breakdowns
    groups = [group for group in groups if is_requested or len(hosts(group.first)) > 1]
    return [group for group in groups if len(round_seconds(group.first))], condition


def _is_uneven(run: Run) -> bool:
    """Return whether the rounds differ. The first and last often lack a phase, and may be short."""
    inner = round_seconds(run)[1:-1]
    return len(inner) > 1 and bool(longest_round(run).seconds > _UNEVEN * inner.min())


def _has_late_stall(run: Run) -> bool:
    """Return whether the longest round stands out, and is not in the first timeline."""
    stall, seconds = longest_round(run), round_seconds(run)
    # after a crash, most rounds may be slow, so the median of the whole run would hide it
    usual = min(np.median(seconds), np.median(seconds[:FIRST_ROUNDS]))
    ratio = _STALL_WITH_FAULTS if fault_periods(run) else _STALL
    return min(stall.number, len(seconds)) > FIRST_ROUNDS and bool(stall.seconds >= ratio * usual)


def _legend(groups: Sequence[Group], describe: Callable[[Group], str]) -> list[Mark]:
    return [Mark(sample(g.index), f'{g.label}: {describe(g)}', g.index) for g in groups]
