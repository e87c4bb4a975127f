"""Plot the rate of the fullest link over time, with one lane per variant."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final, NamedTuple

import numpy as np
from matplotlib.axes import Axes
from numpy.typing import NDArray

from bosphorus.analysis.figures.activity import merge_spans
from bosphorus.analysis.figures.labels import Label, write_labels
from bosphorus.analysis.figures.lanes import draw_shapes, rectangle, set_up_lanes, write_heading
from bosphorus.analysis.figures.network import busiest
from bosphorus.analysis.figures.style import ACTIVITY_COLOURS, INK, MUTED, look, measure
from bosphorus.analysis.groups import Group
from bosphorus.analysis.metrics.events import Period, fault_periods
from bosphorus.analysis.metrics.rates import Link, Rates, bin_width_ns, fullest_link, link_rates
from bosphorus.analysis.metrics.rounds import round_seconds
from bosphorus.analysis.text import quantity, share, times

OTHER_JOB_COLOR: Final = ACTIVITY_COLOURS['wait']
FAULT_COLOR: Final = ACTIVITY_COLOURS['latency']

_TEXT: Final = 13.0  # height of a line of text
# Up to these ratios, the smallest lane is legible on a shared scale.
_MAX_TIME_RATIO: Final = 10
_MAX_RATE_RATIO: Final = 6
_MAX_ROUND_MARKS: Final = 40


class Lane(NamedTuple):
    """Both directions of a group's fullest link, and their rates in bins of `width` seconds."""

    group: Group
    links: list[Link]
    rates: list[Rates]
    width: float

    @property
    def faults(self) -> list[Period]:
        """The faults during the lane's time."""
        start, end = self.rates[0].edges[[0, -1]]
        return [
            fault
            for fault in fault_periods(self.group.first)
            if fault.start < end and fault.end > start
        ]

    @property
    def limit(self) -> float:
        """The end of the rate axis: the bandwidth, unless the rates would be too small to see."""
        peak = max(float((rates.own + rates.other).max()) for rates in self.rates)
        bandwidth = self.links[0].bandwidth
        return peak if 0 < peak < 0.7 * bandwidth else max(peak, bandwidth)


class _Frame(NamedTuple):
    """The place of a lane's chart: the y of rate 0, the height of one direction, and the scales."""

    middle: float
    height: float
    limit: float
    start: float
    unit: float

    def x(self, seconds: Any) -> Any:
        return (seconds - self.start) / self.unit

    def y(self, rate: Any, direction: int) -> Any:
        return self.middle + (2 * direction - 1) * self.height * rate / self.limit


def rate_lanes(groups: Sequence[Group], table: str) -> list[Lane]:
    """Return the lanes of the groups' first runs, with equal bins if they share a time axis."""

    def build(group: Group, width: int) -> Lane:
        links = fullest_link(group.first)
        rates = [link_rates(group.first, link.id, table, width) for link in links]
        return Lane(group, links, rates, width / 1e9)

    widths = [bin_width_ns(group.first, table) for group in groups]
    lanes = [*map(build, groups, widths)]
    return [build(group, max(widths)) for group in groups] if share_time(lanes) else lanes


def share_time(lanes: Sequence[Lane]) -> bool:
    """Return whether the lanes are legible on one time axis."""
    seconds = [lane.rates[0].seconds for lane in lanes]
    return max(seconds) <= _MAX_TIME_RATIO * min(seconds)


def rate_limits(lanes: Sequence[Lane]) -> list[float]:
    """Return the end of each lane's rate axis, which is the same for all if that is legible."""
    limits = [lane.limit for lane in lanes]
    return [max(limits)] * len(lanes) if max(limits) < _MAX_RATE_RATIO * min(limits) else limits


def rate_lane_height(lanes: int) -> float:
    """Return the height of each of several *lanes*, in points."""
    return max(88.0, 212.0 / lanes)


def link_rate(ax: Axes, groups: Sequence[Group], *, table: str = 'traffic') -> Axes:
    """Plot the rate of each group's fullest link upward, and of its other direction downward.

    *table* is `traffic` for the whole run, or `traffic_detail` for the close-up.
    """
    lanes, height = rate_lanes(groups, table), rate_lane_height(len(groups))
    is_shared, is_close_up = share_time(lanes), table != 'traffic'
    set_up_lanes(ax, height * len(lanes))
    ax.set_xlim(0, max(lane.rates[0].seconds for lane in lanes) if is_shared else 1)
    half = (height - 3.7 * _TEXT) / 2
    for row, (lane, limit) in enumerate(zip(lanes, rate_limits(lanes), strict=True)):
        rates = lane.rates[0]
        middle = row * height + 2.1 * _TEXT + half
        frame = _Frame(middle, half, limit, rates.edges[0], 1.0 if is_shared else rates.seconds)
        remark = _mark_rounds(ax, lane, frame) if is_close_up else _describe_load(lane)
        if not is_shared:
            remark += f' in {quantity(rates.seconds, "seconds")}'
        write_heading(ax, row * height, lane.group, remark)
        _shade_faults(ax, lane, frame)
        _draw_rates(ax, lane, frame)
        _label_rates(ax, lane, frame, with_width=not is_shared)
    if is_shared:
        measure(ax, 'x', 'seconds', 'time in the close-up' if is_close_up else 'simulated time')
        ax.set_xlabel(f'{ax.get_xlabel()}, in bins of {quantity(lanes[0].width, "seconds")}')
    else:
        measure(ax, 'x', 'share', f'fraction of the {"close-up" if is_close_up else "run"}')
    return ax


def _describe_load(lane: Lane) -> str:
    other = ' with the other job' * bool(lane.rates[0].other.any())
    return (
        f'{share(busiest(lane.group.first))} full{other}, {quantity(lane.rates[0].bytes, "bytes")}'
    )


def _draw_rates(ax: Axes, lane: Lane, frame: _Frame) -> None:
    variant, x = lane.group.index, frame.x(lane.rates[0].edges)
    bandwidths = []
    for direction, (link, rates) in enumerate(zip(lane.links, lane.rates, strict=True)):
        own = _steps(x, frame.y(rates.own, direction))
        area = np.vstack([(x[0], frame.middle), own, (x[-1], frame.middle)])
        draw_shapes(ax, [area], variant, color=look(variant).colour, alpha=1 - 0.35 * direction)
        if rates.other.any():
            total = _steps(x, frame.y(rates.own + rates.other, direction))
            draw_shapes(
                ax, [np.vstack([own, total[::-1]])], variant, color=OTHER_JOB_COLOR, alpha=0.75
            )
        if link.bandwidth <= frame.limit:
            bandwidths.append([(end, frame.y(link.bandwidth, direction)) for end in x[[0, -1]]])
    draw_shapes(ax, bandwidths, variant, color=MUTED, linewidth=0.6, linestyle=(0, (5, 4)))
    zero = [(x[0], frame.middle), (x[-1], frame.middle)]
    draw_shapes(ax, [zero], variant, color=MUTED, linewidth=0.5)


def _steps(edges: NDArray[np.float64], levels: NDArray[np.float64]) -> NDArray[np.float64]:
    """Return the corners of a step line, without those between bins that look the same."""
    changes = np.flatnonzero(np.diff(levels.round(1), prepend=np.inf))
    x = np.r_[edges[changes], edges[-1]].repeat(2)[1:-1]
    return np.column_stack([x, levels[changes].repeat(2)])


def _label_rates(ax: Axes, lane: Lane, frame: _Frame, *, with_width: bool) -> None:
    """Write the rate axis, and the name, mean and peak of each direction."""
    names: list[Label] = []
    values: list[Label] = [(-0.012, frame.middle, '0')]
    for direction, (link, rates) in enumerate(zip(lane.links, lane.rates, strict=True)):
        edge = frame.y(frame.limit, direction)
        y = edge + (direction - 0.5) * 1.15 * _TEXT
        mean, peak = rates.bytes / rates.seconds, float(rates.own.max())
        text = 'idle'
        if peak:
            note = f'({times(peak / mean)}×)'
            if with_width:
                note = f'over {quantity(lane.width, "seconds", 2)}'
            text = f'mean {_format_rate(mean)}, peak {_format_rate(peak)} {note}'
        names.append((0, y, link.name))
        values += [(1, y, text), (-0.012, edge, _format_rate(frame.limit))]
    style: Any = {'across': True, 'variant': lane.group.index, 'size': 8}
    write_labels(ax, names, ha='left', **style)
    write_labels(ax, values, ha='right', color=MUTED, **style)


def _format_rate(rate: float) -> str:
    return quantity(rate, 'bytes_per_second')


def _mark_rounds(ax: Axes, lane: Lane, frame: _Frame) -> str:
    """Draw a line at the end of each round, and return the numbers of the rounds in the lane."""
    ends, edges = round_seconds(lane.group.first).cumsum(), lane.rates[0].edges
    if not len(ends):
        return f'from {quantity(edges[0], "seconds")}'
    first, last = np.searchsorted(ends, [edges[1], edges[-2]])
    if last - first <= _MAX_ROUND_MARKS:
        top, bottom = frame.middle - frame.height, frame.middle + frame.height
        lines = [[(x, top), (x, bottom)] for x in frame.x(ends[first:last])]
        draw_shapes(
            ax, lines, lane.group.index, color=INK, linewidth=0.7, linestyle=':', zorder=0.8
        )
    return f'rounds {first + 1:,} to {last + 1:,}' if last > first else f'round {first + 1:,}'


def _shade_faults(ax: Axes, lane: Lane, frame: _Frame) -> None:
    edges, length = lane.rates[0].edges, ax.get_xlim()[1]
    top, bottom = frame.middle - frame.height, frame.middle + frame.height
    if not lane.faults:
        return
    starts, ends = frame.x(np.clip([fault[1:] for fault in lane.faults], edges[0], edges[-1])).T
    boxes = [
        rectangle(*span, top - 2, bottom + 2) for span in merge_spans(starts, ends, length / 300)
    ]
    draw_shapes(ax, boxes, lane.group.index, color=FAULT_COLOR, alpha=0.45, zorder=0.5)
