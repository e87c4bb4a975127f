"""Groups first, their leaders among themselves, groups again."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable
from itertools import groupby
from math import isqrt, lcm
from typing import Annotated, Literal

import numpy as np
from annotated_types import Ge
from numpy.typing import NDArray

from simulator.collectives.columns import Columns, merged, placed
from simulator.collectives.critical import critical_path
from simulator.collectives.prediction import Prediction, most_sent
from simulator.collectives.ranks import Channels, Ranks
from simulator.collectives.schedule import Schedule, check_rows, stream
from simulator.collectives.single_tree import broadcast, predict_broadcast, predict_reduce, reduce
from simulator.collectives.trees import Segments, Shape, plant
from simulator.errors import ScheduleError
from simulator.registry import ALL_REDUCES, CollectiveProperties

__all__ = ['Outer', 'hierarchical', 'members_of_groups']

Outer = Literal[
    'all_to_all',
    'butterfly',
    'direct',
    'double_binary_tree',
    'halving_doubling',
    'master_worker',
    'ring',
    'tree',
]


def predict_hierarchical(
    ranks: Ranks,
    n: float,
    alpha: float,
    beta: float,
    gamma: float = 0.0,
    *,
    size: int | None = None,
    inner: Shape = 'binomial',
    outer: Outer = 'ring',
    segments: int | None = None,
    channels: int | None = None,
) -> Prediction:
    """Take the sum of the phases: reduce in a group, all-reduce over leaders, broadcast.

    Where ports are shared within a step and groups are not equal, or there are several channels,
    there is no closed form.

    Examples
    --------
    >>> predict_hierarchical(Ranks(8), 1000.0, 1.0, 1e-3, size=4).seconds
    11.0
    """
    schedule = hierarchical(
        ranks, size=size, inner=inner, outer=outer, segments=segments, channels=channels
    )
    seconds = critical_path(schedule, n / schedule.chunks, alpha, beta, gamma)
    groups = members_of_groups(ranks, size)
    group, leaders = (Ranks(len(each), length=ranks.length) for each in (groups[0], groups))
    of_leaders = ALL_REDUCES.entry(outer).properties.predict
    assert of_leaders  # noqa: S101 - all that may stand there have one
    phases = [
        predict_reduce(group, n, alpha, beta, gamma, shape=inner, segments=segments),
        of_leaders(leaders, n, alpha, beta, gamma),
        predict_broadcast(group, n, alpha, beta, shape=inner, segments=segments),
    ]
    alike = len({len(members) for members in groups}) == 1 and (channels or ranks.nics) == 1
    if seconds is None and alike:
        times = [phase.seconds for phase in phases if phase.seconds is not None]
        seconds = sum(times) if len(times) == len(phases) else None
    total = 2 * (ranks.count - len(groups)) * n + phases[1].total_bytes
    return Prediction(seconds, total, most_sent(schedule, n))


@CollectiveProperties(predict=predict_hierarchical)
def hierarchical(
    ranks: Ranks,
    *,
    size: Annotated[int, Ge(1)] | None = None,
    inner: Shape = 'binomial',
    outer: Outer = 'ring',
    segments: Segments | None = None,
    channels: Channels | None = None,
) -> Schedule:
    """Reduce within each group, all-reduce among the groups' leaders, broadcast within each group.

    Keeps most traffic inside a group, where links are fast. The leader is a group's first rank;
    of several channels, which share the vector, each has its own.

    Parameters
    ----------
    ranks : Ranks
        Who takes part.
    size : int, optional
        Ranks a group, taken in order; the last group may be smaller. By default the topology's
        own groups or, where it has none, about sqrt(m).
    inner : {'binomial', 'binary', 'chain', 'flat'}
        Tree within a group.
    outer : str
        All-reduce among the leaders.
    segments : int, optional
        Parts of the vector that follow each other through the inner tree; by default chosen by
        its size.
    channels : int, optional
        Leaders of each group; by default as many as it (a box of GPUs) has network cards.

    Returns
    -------
    Schedule
        The two inner phases carry 2(m - G) vectors for G groups.

    Raises
    ------
    ScheduleError
        If *size* is no number of ranks.

    Examples
    --------
    >>> hierarchical(Ranks(8), size=4).steps
    6
    >>> hierarchical(Ranks(4, groups=(0, 1, 1, 0)), outer='tree').source.tolist()
    [3, 2, 1, 0, 0, 1]
    """
    groups = members_of_groups(ranks, size)
    channels = channels or ranks.nics
    length = None if ranks.length is None else ranks.length / channels
    segments = segments or plant(inner, max(map(len, groups))).fitting(length)
    leaders = Ranks(len(groups), length=length)
    rows = 2 * segments * (ranks.count - len(groups))
    rows += stream(ALL_REDUCES[outer])(leaders).rows  # a ring has as many as its ranks squared
    check_rows('hierarchical', channels * rows, ranks.count)
    among = ALL_REDUCES[outer](leaders)
    chunks = lcm(among.chunks, segments)
    parts: list[Columns] = []
    alike = [np.array([*some]) for _, some in groupby(groups, len)]
    for channel in range(channels):
        led = [np.roll(some, -channel, axis=1) for some in alike]
        parts += _three_phases(led, among, inner, segments, chunks, channel * chunks)
    return merged(ranks.count, channels * chunks, parts)


def _three_phases(
    groups: list[NDArray[np.int32]],
    among: Schedule,
    inner: Shape,
    segments: int,
    chunks: int,
    first: int,
) -> list[Columns]:
    """Return the rows of a channel that works on *chunks* from *first* on.

    *groups* of one size that follow each other are the rows of one array.
    """
    leaders = np.concatenate([some[:, 0] for some in groups])
    sums = _within(groups, reduce, inner, segments, chunks=chunks, first=first, after=0)
    length = max((int(part.step[-1]) + 1 for part in sums if len(part.step)), default=0)
    middle = placed(among, leaders, chunks=chunks, first=first, after=length)
    after = length + among.steps
    copies = _within(groups, broadcast, inner, segments, chunks=chunks, first=first, after=after)
    return [*sums, middle, *copies]


def members_of_groups(ranks: Ranks, size: int | None) -> list[NDArray[np.int32]]:
    """Return the ranks of each group: of *size* each, the topology's own, or about sqrt(m) each."""
    m = ranks.count
    if size is None and ranks.groups is not None:
        members = defaultdict(list)
        for number, name in enumerate(ranks.groups):
            members[name].append(number)
        return [np.array(each, np.int32) for each in members.values()]
    if size is None:
        size = isqrt(m - 1) + 1
    if size < 1:
        raise ScheduleError(f'hierarchical: size(={size}) must be >= 1')
    return np.split(np.arange(m, dtype=np.int32), range(size, m, size))


def _within(
    groups: list[NDArray[np.int32]],
    collective: Callable[..., Schedule],
    shape: Shape,
    segments: int,
    **place: int,
) -> list[Columns]:
    """Play *collective* in each group at the same time."""
    by_size = {
        size: collective(Ranks(size), shape=shape, segments=segments)
        for size in {some.shape[1] for some in groups}
    }
    return [placed(by_size[some.shape[1]], some, **place) for some in groups]
