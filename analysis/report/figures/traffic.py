"""The figures of traffic: a link's rate, the bytes of nodes and pairs, and message latency.

Each function returns None if the runs lack its data. Unless it *is_requested*, it also does if the
figure would add nothing to the table.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from itertools import pairwise
from typing import Final

import numpy as np
from numpy.typing import NDArray

from bosphorus.analysis.figures.durations import latency_tail
from bosphorus.analysis.figures.lanes import AXIS_HEIGHT
from bosphorus.analysis.figures.nodes import (
    LABELED_CELLS,
    block_size,
    is_one_sided,
    node_bars,
    node_lane_heights,
    node_loads,
    pair_loads,
    pair_matrix,
)
from bosphorus.analysis.figures.rates import (
    FAULT_COLOR,
    OTHER_JOB_COLOR,
    Lane,
    link_rate,
    rate_lane_height,
    rate_lanes,
    rate_limits,
    share_time,
)
from bosphorus.analysis.figures.style import USE_COLOURS
from bosphorus.analysis.groups import Group
from bosphorus.analysis.metrics import hosts, whole
from bosphorus.analysis.metrics.events import fault_periods
from bosphorus.analysis.metrics.latency import payload_latency
from bosphorus.analysis.metrics.rates import fullest_link, link_rates
from bosphorus.analysis.reading.load import Run
from bosphorus.analysis.report.figures.panels import (
    FULL,
    HALF,
    SMALL,
    Figure,
    Mark,
    Panel,
    patch,
    sample,
)
from bosphorus.analysis.report.figures.traced import (
    first_seeds,
    join_sentences,
    list_names,
    merge_equal,
    with_network,
)
from bosphorus.analysis.report.study import Study
from bosphorus.analysis.text import number, unit_of
from bosphorus.simulator.results.metric_names import builtin_results

_EVEN: Final = 1.02  # ratio up to which the bars of nodes look equal
_MAX_NAMED_FAULTS: Final = 4
_STAND_INS: Final = (
    'Where switches sum, a message stands for the way up and down, and has no receiver to draw.'
)


def rate_figure(study: Study, *, is_requested: bool, is_close_up: bool = False) -> Figure | None:
    """Return the rate of the fullest link over the whole run, or over a few rounds."""
    table = 'traffic_detail' if is_close_up else 'traffic'
    candidates, condition = _select_groups(study)
    groups = [g for g in _senders(candidates) if g.first.rows(table) and fullest_link(g.first)]
    if not groups:
        return None

    def plotted(run: Run) -> NDArray[np.float64]:
        return np.hstack(
            [
                np.r_[(link.id, link.bandwidth, *link_rates(run, link.id, name))]
                for link in fullest_link(run)
                for name in dict.fromkeys([table, 'traffic'])  # runs may differ outside a close-up
            ]
        )

    missing = _name_missing(candidates, groups)
    groups, equal = merge_equal(groups, plotted)
    lanes = rate_lanes(groups, table)
    if not is_requested and not any(rates.own.any() for lane in lanes for rates in lane.rates):
        return None
    key, title = 'link-rate', 'Rate of the fullest link'
    marks = 'One direction is drawn upward, the other downward.'
    if is_close_up:
        key, title = 'close-up', 'Close-up of the fullest link'
        marks = join_sentences('Dotted: ends of rounds.', _name_missed_faults(lanes))
    caption = join_sentences(
        marks, _describe_scales(lanes), missing, equal, study.which_seed, condition
    )
    size = HALF[0], AXIS_HEIGHT + len(groups) * rate_lane_height(len(groups))
    panel = Panel(key, partial(link_rate, groups=groups, table=table), size)
    return Figure(key, title, caption, [panel], _rate_legend(lanes))


def _name_missed_faults(lanes: Sequence[Lane]) -> str:
    groups = [lane.group for lane in lanes if fault_periods(lane.group.first) and not lane.faults]
    return f'The faults are outside these rounds for: {list_names(groups)}.' if groups else ''


def _describe_scales(lanes: Sequence[Lane]) -> str:
    limits = rate_limits(lanes)
    has_dashes = any(
        lane.links[0].bandwidth <= top for lane, top in zip(lanes, limits, strict=True)
    )
    return join_sentences(
        'Dashed: nominal bandwidth.' if has_dashes else '',
        'The rate axes differ.' if len({*limits}) > 1 else '',
        'In parentheses: peak / mean.'
        if share_time(lanes)
        else 'Peaks in different bins are not comparable.',
    )


def _rate_legend(lanes: Sequence[Lane]) -> list[Mark]:
    faults = [fault.name for lane in lanes for fault in lane.faults]
    legend = []
    if names := [*dict.fromkeys(faults)]:
        name = ', '.join(names) if len(names) <= _MAX_NAMED_FAULTS else 'faults'
        legend.append(Mark(patch(FAULT_COLOR), name))
    if any(rates.other.any() for lane in lanes for rates in lane.rates):
        legend.append(Mark(patch(OTHER_JOB_COLOR), 'other job, left out of bytes, mean and peak'))
    return legend


def node_figure(study: Study, *, is_requested: bool) -> Figure | None:
    """Return the bytes that each node sent and received."""
    candidates, condition = _select_groups(study)
    per_round = _have_rounds(_senders(candidates))
    groups = [g for g in _senders(candidates) if node_loads(g.first, per_round).any()]
    loads = [node_loads(group.first, per_round) for group in groups]
    is_even = all(load.max() <= _EVEN * load[load.any(axis=1)].min() for load in loads)
    if not groups or (is_even and not is_requested):
        return None
    block = block_size(max(map(len, loads)))
    is_from_links = any(not g.first.rows('hosts') and not whole(g.first) for g in groups)
    caption = join_sentences(
        'Each number counts one direction, not the sum of both.',
        '↑: sent; ↓: received.' if any(map(is_one_sided, loads)) else '',
        f'A bar is the maximum of {block} nodes.' if block > 1 else '',
        'Bytes after the last round are included.'
        if per_round and any(map(_has_later_bytes, groups))
        else '',
        'Bytes that a host forwarded are included.' if is_from_links else '',
        _name_missing(candidates, groups),
        study.which_seed,
        condition,
    )
    groups, equal = merge_equal(groups, lambda run: node_loads(run, per_round))
    size = HALF[0], 30 + float(node_lane_heights(groups, per_round).sum())
    panel = Panel('node-bytes', partial(node_bars, groups=groups, per_round=per_round), size)
    return Figure(
        'node-bytes',
        f'Bytes{" per round" * per_round} by node',
        join_sentences(caption, equal),
        [panel],
    )


def _has_later_bytes(group: Group) -> bool:
    """Return whether the bars exceed the measure, which ends with the last completed round."""
    measured = builtin_results(group.first.summary).get('node_bytes_per_round') or np.inf
    return bool(node_loads(group.first, True).max() > 1.001 * measured)


def matrix_figure(study: Study, *, is_requested: bool) -> Figure | None:
    """Return the bytes between each pair of nodes, which requires all messages."""
    candidates, condition = _select_groups(study)
    # the messages of such a run only stand in for the traffic between hosts and switches
    summed = [g for g in candidates if g.first.summary.get('summed_in_switches')]
    candidates = [g for g in candidates if g not in summed]
    per_round = _have_rounds(_senders(candidates))
    groups = [
        g for g in _senders(candidates) if whole(g.first) and pair_loads(g.first, per_round).any()
    ]
    count = max((len(hosts(group.first)) for group in groups), default=0)
    if count < (2 if is_requested else 3):
        return None
    caption = join_sentences(
        f'Bytes{" per round" * per_round} from each sender to each receiver.',
        'A cell is the maximum over a block of neighboring nodes.' if block_size(count) > 1 else '',
        f'Omitted because switches sum the vectors: {list_names(summed)}.' if summed else '',
        _name_missing(candidates, groups),
        study.which_seed,
        condition,
    )
    groups, equal = merge_equal(groups, lambda run: pair_loads(run, per_round))
    largest = [float(pair_loads(group.first, per_round).max()) for group in groups]
    most, legend = _byte_scale(max(largest))
    panels = []
    for group, size in zip(groups, largest, strict=True):
        has_values = len(hosts(group.first)) <= LABELED_CELLS
        title = f'{group.label} ({unit_of("bytes", size)[1]})' if has_values else group.label
        draw = partial(pair_matrix, group=group, per_round=per_round, most=most)
        panels.append(Panel(f'matrix-{group.index}', draw, SMALL, title, '', group.index))
    legend = legend if count > LABELED_CELLS else []
    return Figure('matrix', 'Who sends to whom', join_sentences(caption, equal), panels, legend)


def _byte_scale(largest: float) -> tuple[float, list[Mark]]:
    """Return the end of a color scale with round steps that covers *largest*, and its legend."""
    colors = USE_COLOURS[1:]
    decade = 10 ** np.floor(np.log10(largest / len(colors)))
    step = float(decade * np.ceil(largest / len(colors) / decade))
    size, unit = unit_of('bytes', largest)
    bounds = [number(level * step / size) for level in range(len(colors) + 1)]
    names = [f'{low} to {high} {unit}' for low, high in pairwise(bounds)]
    return step * len(colors), [*map(Mark, map(patch, colors), names)]


def latency_figure(study: Study, *, is_requested: bool) -> Figure | None:
    """Return the percentiles of message latency. Only a request reads the messages of all seeds."""
    candidates, condition = _select_groups(study)
    groups = with_network(candidates if is_requested else first_seeds(candidates))
    groups = [g for g in groups if g.first.rows('messages') and payload_latency(g.first).size]
    if not groups:
        return None
    has_seeds = any(len(group.runs) > 1 for group in groups)
    is_sample = not all(whole(group.first) for group in groups)
    caption = join_sentences(
        'From first sending to delivery of nonempty messages.',
        _STAND_INS if any(g.first.summary.get('summed_in_switches') for g in groups) else '',
        'Only a sample was recorded.' if is_sample else '',
        'Mean over seeds; shaded: minimum to maximum.' if has_seeds else study.which_seed,
        condition,
    )
    legend = [Mark(sample(g.index), g.label, g.index) for g in groups if len(candidates) > 1]
    panel = Panel('latency', partial(latency_tail, groups=groups), FULL)
    return Figure('latency', 'Message latency', caption, [panel], legend)


def _select_groups(study: Study) -> tuple[list[Group], str]:
    """Return the groups to draw, and a caption on their condition and the traffic they omit."""
    groups, condition = study.breakdowns
    has_plan = any(group.first.summary.get('parallelism') for group in groups)
    return groups, join_sentences(
        "Traffic within a worker's parallel plan is omitted." * has_plan, condition
    )


def _senders(groups: Sequence[Group]) -> list[Group]:
    return [
        group for group in first_seeds(with_network(groups)) if group.first.summary.get('bytes')
    ]


def _have_rounds(groups: Sequence[Group]) -> bool:
    return all(group.first.summary.get('rounds') for group in groups)


def _name_missing(candidates: Sequence[Group], shown: Sequence[Group]) -> str:
    runs = {group.first for group in shown}
    missing = [group for group in _senders(candidates) if group.first not in runs]
    return f'Not recorded for: {list_names(missing)}.' if missing else ''
