"""Double binary tree all-reduce, in which two trees each carry half of the vector."""

from __future__ import annotations

from typing import Any

import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.collectives.columns import merge_transfers
from bosphorus.simulator.collectives.critical import critical_path
from bosphorus.simulator.collectives.prediction import Prediction, most_sent
from bosphorus.simulator.collectives.ranks import Channels, Ranks
from bosphorus.simulator.collectives.schedule import Schedule, check_rows
from bosphorus.simulator.collectives.trees import Segments, Tree, down, up, with_parity
from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.registry import CollectiveProperties

Integers = NDArray[np.int32]


def predict_double_binary_tree(
    ranks: Ranks,
    n: float,
    alpha: float,
    beta: float,
    gamma: float = 0.0,
    *,
    segments: int | None = None,
    overlap: bool = False,
    channels: int | None = None,
) -> Prediction:
    """Predict the time and traffic of a double binary tree all-reduce.

    With the optimal number of segments, the time is about
    4 log2(m) alpha + 2 n beta + O(sqrt(n alpha beta log m)).
    The returned time is exact for these trees. It is None with *overlap* or several channels.

    Examples
    --------
    >>> predict_double_binary_tree(Ranks(64), 100e6, 100e-6, 8e-10, segments=50).total_bytes
    12600000000.0
    """
    schedule = double_binary_tree(ranks, segments=segments, overlap=overlap, channels=channels)
    seconds = critical_path(schedule, n / schedule.chunks, alpha, beta, gamma)
    return Prediction(seconds, 2 * (ranks.count - 1) * n, most_sent(schedule, n))


def _warn_of_machines(info: Any, /, **_: Any) -> None:
    """Warn if the workers are on several machines, and some share one."""
    if info.network is None:
        return
    machines = len(np.unique(info.network.machine_ids[info.hosts]))
    if 1 < machines < info.workers:
        warn(
            f'`double_binary_tree` builds its trees over all {info.workers:,} GPUs, regardless of '
            f'their {machines:,} machines. NCCL builds them between machines, which can be much '
            "faster. For NCCL's tree, use `algorithm: {auto: {only: tree}}`.",
            kind='assumption_violated',
        )


@CollectiveProperties(predict=predict_double_binary_tree, warnings=_warn_of_machines)
def double_binary_tree(
    ranks: Ranks,
    *,
    segments: Segments | None = None,
    overlap: bool = False,
    channels: Channels | None = None,
) -> Schedule:
    """Double binary tree all-reduce: reduce each half of the vector over a separate binary tree.

    The two trees have complementary leaves, so all ports are used. The edges are colored so that no
    rank sends or receives twice in a step, which gives full bandwidth in a logarithmic number of
    steps. The optimal number of segments is about sqrt(n beta log2(m) / (2 alpha)). Several
    channels split the vector, as in `ring`.

    Unlike NCCL's trees, these ignore which GPUs share a machine. `auto: {only: tree}` models those.

    Parameters
    ----------
    ranks : Ranks
        The participants.
    segments : int, optional
        Number of pipelined segments per half of the vector. By default it is chosen from the
        vector's size, or is 32 if the size is unknown.
    overlap : bool
        Broadcast finished segments while others are still being reduced. This takes fewer steps,
        but both directions share the ports.
    channels : int, optional
        Number of parallel tree pairs. The default is the number of NICs per group (GPU node).

    Returns
    -------
    Schedule
        2(m - 1) transfers of each segment.

    References
    ----------
    .. [1] Sanders, Speck, Traeff, "Two-tree algorithms for full bandwidth broadcast, reduction
       and scan", Parallel Computing, 2009.

    Examples
    --------
    >>> schedule = double_binary_tree(Ranks(64), segments=10)
    >>> schedule.chunks, len(schedule)
    (20, 2520)
    """
    m, played = ranks.count, ranks.channels(channels)
    pair = twins(m)
    trees = [tree.played_by(members) for members in played for tree in pair]
    depth = max(tree.depth for tree in pair)
    length = None if ranks.length is None else ranks.length / len(trees)
    segments = segments or max(pair, key=lambda tree: tree.depth).fitting(length, unknown=32)
    check_rows('double_binary_tree', 2 * len(trees) * (m - 1) * segments, m)
    after = depth if overlap else depth + 2 * (segments - 1)
    parts = [up(tree, segments, k * segments) for k, tree in enumerate(trees)]
    parts += [down(tree, segments, k * segments, after, depth) for k, tree in enumerate(trees)]
    return merge_transfers(m, len(trees) * segments, parts)


def twins(m: int) -> tuple[Tree, Tree]:
    """Build the two complementary trees of a double binary tree over *m* ranks.

    The first is an in-order tree with rank 0 above the root, whose leaves are the odd ranks. The
    second is its mirror image or, if m is odd, the first shifted by one rank.

    Parameters
    ----------
    m : int
        Number of ranks.

    Returns
    -------
    tuple of Tree
        No rank has more than two children in both trees together.

    Examples
    --------
    >>> [dict(zip(tree.child.tolist(), tree.parent.tolist())) for tree in twins(4)]
    [{1: 2, 2: 0, 3: 2}, {2: 1, 1: 3, 0: 1}]
    """
    label = np.arange(1, m, dtype=np.int32)
    low = label & -label
    up_right = (label ^ low) | (low << 1)
    above = np.where(up_right < m, up_right, label ^ low)
    other = _shift_label if m % 2 else _mirror_label
    ends = [(label, above), (other(label, m), other(above, m))]
    colors = _colors(*(np.concatenate(sides) for sides in zip(*ends, strict=True)))
    first, second = (
        Tree(child, parent, with_parity(child, parent, color, low), 2)
        for (child, parent), color in zip(ends, np.split(colors, 2), strict=True)
    )
    return first, second


def _mirror_label(label: Integers, m: int) -> Integers:
    return np.int32(m - 1) - label


def _shift_label(label: Integers, m: int) -> Integers:
    return (label + np.int32(1)) % np.int32(m)


def _colors(child: Integers, parent: Integers) -> Integers:
    """Two-color the tree edges so that edges with the same child or parent get different colors.

    Each input and output port has at most two edges, so the edges form paths and even cycles, which
    are colored by walking along them.
    """
    neighbors: list[list[int]] = [[] for _ in child]
    for port in (child, parent):
        order = np.argsort(port, kind='stable')
        same = np.flatnonzero(port[order][1:] == port[order][:-1])
        for one, two in zip(order[same].tolist(), order[same + 1].tolist(), strict=True):
            neighbors[one].append(two)
            neighbors[two].append(one)
    color = np.full(len(child), -1, np.int32)
    for start in range(len(child)):
        if color[start] < 0:
            _walk(start, neighbors, color)
    return color


def _walk(start: int, neighbors: list[list[int]], color: Integers) -> None:
    color[start] = 0
    open_ends = [start]
    while open_ends:
        edge = open_ends.pop()
        for other in neighbors[edge]:
            if color[other] < 0:
                color[other] = 1 - color[edge]
                open_ends.append(other)
