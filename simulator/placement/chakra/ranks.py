"""Assign traces to ranks, and match their collectives and messages."""

from __future__ import annotations

import heapq
from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from itertools import pairwise
from pathlib import Path
from typing import NamedTuple

from bosphorus.simulator.diagnostics.errors import PlacementError
from bosphorus.simulator.diagnostics.notices import plural, warn
from bosphorus.simulator.files.rank_files import RANK_FILE, rank_files
from bosphorus.simulator.placement.traces import (
    DEFAULT_STREAM,
    HOST,
    Collective,
    ExecutionTrace,
    read_trace,
)

Members = tuple[int, ...]

_SAME_SIZE = ('all_reduce', 'reduce', 'broadcast')  # in the others, contributions may differ


class GroupCall(NamedTuple):
    """A collective call made by the ranks of one process group."""

    group: str
    members: Members
    collective: Collective


class Transfer(NamedTuple):
    """The identifier of a point-to-point message.

    *number* counts the messages with the same source, target and tag.
    """

    source: int
    target: int
    tag: int
    number: int


class RankPlan(NamedTuple):
    """The plan of one rank: its trace, collective calls and point-to-point messages.

    Attributes
    ----------
    trace : ExecutionTrace
    successors : list of list of int
        For each operation, the operations that wait for it because of a data dependency or the
        order of collectives.
    calls : dict of int to GroupCall
        The collective calls, keyed by operation index. Collectives in which the rank takes no part
        are absent.
    transfers : dict of int to Transfer
        The sends and receives, keyed by operation index.
    """

    trace: ExecutionTrace
    successors: list[list[int]]
    calls: dict[int, GroupCall]
    transfers: dict[int, Transfer]


def read_ranks(path: str | Sequence[str], workers: int) -> list[RankPlan]:
    """Read execution traces and build a plan for each worker.

    There may be one trace that all workers execute, or one trace per rank.

    Parameters
    ----------
    path : str or sequence of str
        One file; a folder or a prefix of files numbered by rank; or the files in rank order.
    workers : int

    Raises
    ------
    PlacementError
        If the traces do not fit the workers or each other.
    """
    files = _files(path)
    shared = len(files) == 1
    if not shared and len(files) != workers:
        raise PlacementError(
            f'{files[0]}: The trace has {len(files)} ranks, but the cluster has {workers} '
            f'workers. Use a topology with {len(files)} workers.'
        )
    traces = [read_trace(file) for file in files]
    orders = [_issue_order(trace) for trace in traces]
    successors = [_successors(trace, order) for trace, order in zip(traces, orders, strict=True)]
    if shared:
        members = _shared_groups(files[0], traces[0], workers)
    else:
        members = _groups_by_rank(files, traces)
    plans = []
    for rank in range(workers):
        source = 0 if shared else rank
        trace, order = traces[source], orders[source]
        calls = {
            index: GroupCall(name, members[rank][name], trace.collectives[index])
            for index in order
            if (name := trace.group_names.get(index, '')) in members[rank]
        }
        transfers = dict(_transfers(files[source], trace, order, rank, workers, shared=shared))
        plans.append(RankPlan(trace, successors[source], calls, transfers))
    _match_collectives(files[0], plans)
    _match_messages(files[0], plans, shared=shared)
    return plans


def _files(path: str | Sequence[str]) -> list[str]:
    if not isinstance(path, str):
        return list(path)
    numbered = rank_files(Path(path))
    if not numbered:
        if Path(path).is_dir():
            raise PlacementError(
                f'{path}: The folder contains no trace files numbered by rank, such as trace.0.et.'
            )
        _report_siblings(Path(path))
        return [path]
    for expected, (rank, file) in enumerate(numbered):
        if rank > expected:
            raise PlacementError(f'{path}: The trace file for rank {expected} is missing.')
        if rank < expected:
            raise PlacementError(
                f'{path}: Both {numbered[expected - 1][1].name} and {file.name} are traces of '
                f'rank {rank}. Specify the file name prefix of one trace, or list the files.'
            )
    return [str(file) for _, file in numbered]


def _report_siblings(file: Path) -> None:
    match = RANK_FILE.fullmatch(file.name)
    if match and match['prefix'] and len(rank_files(file.with_name(match['prefix']))) > 1:
        warn(
            f'{file.name}: All workers execute this one file. To use one file per rank, '
            f'specify the prefix {match["prefix"]!r} or the folder.',
            kind='replicated_trace',
        )


def _issue_order(trace: ExecutionTrace) -> list[int]:
    """Sort the operations topologically, preserving their order in the file where possible."""
    graph = trace.graph
    waiting = Counter(graph.after.tolist())
    ready = [index for index in range(len(graph)) if not waiting[index]]
    order = []
    while ready:
        order.append(heapq.heappop(ready))
        for successor in graph.successors.of(order[-1]).tolist():
            waiting[successor] -= 1
            if not waiting[successor]:
                heapq.heappush(ready, successor)
    return order


def _successors(trace: ExecutionTrace, order: list[int]) -> list[list[int]]:
    """Return the successors of each operation, adding dependencies that keep collectives in order.

    The collectives of a process group run in order. So do all kernels on a named stream that has
    collectives.
    """
    successors = [trace.graph.successors.of(index).tolist() for index in range(len(trace.graph))]
    streams = {trace.queues[index] for index in trace.collectives} - {HOST, DEFAULT_STREAM}
    chains = defaultdict[tuple[str, str], list[int]](list)
    for index in order:
        if index in trace.collectives:
            chains['group', trace.group_names[index]].append(index)
        if trace.queues[index] in streams and index not in trace.messages:
            chains['stream', trace.queues[index]].append(index)
    for chain in chains.values():
        for before, after in pairwise(chain):
            successors[before].append(after)
    return successors


def _shared_groups(file: str, trace: ExecutionTrace, workers: int) -> list[dict[str, Members]]:
    """Return the process groups of each rank when all ranks execute the same trace."""
    by_rank: list[dict[str, Members]] = [{} for _ in range(workers)]
    for name in dict.fromkeys(trace.group_names.values()):
        prefix = f'{Path(file).name}: Process group {name!r}'
        if name not in trace.groups and name != '0':
            warn(
                f'{prefix} is not declared. It is assumed to contain all workers.',
                kind='assumed_value',
            )
        ranks = trace.groups.get(name) or tuple(range(workers))
        _check_members(file, name, ranks, workers)
        groups = _tile(ranks, workers)
        if len(groups) > 1:
            warn(
                f'{prefix} has only {plural(len(ranks), "rank")}. It is replicated with '
                f'shifted ranks to cover all {workers} workers.',
                kind='replicated_trace',
            )
        elif len(ranks) < workers:
            warn(
                f'{prefix} has only {plural(len(ranks), "rank")}. The other workers skip its '
                'collectives.',
                kind='incomplete_trace',
            )
        for group in groups:
            for rank in group:
                by_rank[rank][name] = group
    return by_rank


def _tile(ranks: Members, workers: int) -> list[Members]:
    """Replicate a process group at increasing rank offsets until it covers all workers.

    If the copies cannot partition the workers, the result contains only the group itself.

    Examples
    --------
    >>> _tile((0, 2), 4), _tile((0, 1), 3)
    ([(0, 2), (1, 3)], [(0, 1)])
    """
    free = set(range(workers))
    groups = []
    for first in range(workers):
        if first in free:
            group = tuple(rank - min(ranks) + first for rank in ranks)
            if not free.issuperset(group):
                return [ranks]
            free.difference_update(group)
            groups.append(group)
    return groups if ranks in groups else [ranks]


def _groups_by_rank(files: list[str], traces: list[ExecutionTrace]) -> list[dict[str, Members]]:
    """Return the process groups of each rank when every rank has its own trace.

    An undeclared group consists of the ranks that use it.
    """
    users = defaultdict[str, list[int]](list)
    for rank, trace in enumerate(traces):
        for name in set(trace.group_names.values()):
            users[name].append(rank)
    everyone = tuple(range(len(traces)))
    by_rank: list[dict[str, Members]] = [{} for _ in traces]
    for name, ranks in users.items():
        undeclared = tuple(ranks)
        for rank in ranks:
            members = traces[rank].groups.get(name, undeclared) or everyone
            _check_members(files[rank], name, members, len(traces))
            if rank not in members:
                raise PlacementError(
                    f'{files[rank]}: Rank {rank} uses process group {name!r} but is not a '
                    'member of it. Check the order of the files.'
                )
            by_rank[rank][name] = members
    return by_rank


def _check_members(file: str, name: str, ranks: Members, workers: int) -> None:
    if max(ranks) >= workers:
        raise PlacementError(
            f'{file}: Process group {name!r} contains rank {max(ranks)}, but the cluster has '
            f'only {workers} workers. Use a topology with at least {max(ranks) + 1} workers.'
        )


def _match_collectives(file: str, plans: list[RankPlan]) -> None:
    """Check that all members of a process group call the same sequence of collectives.

    If their sizes differ, the plans are updated to use the largest size.
    """
    operations = defaultdict[tuple[str, Members], dict[int, list[int]]](dict)
    for rank, plan in enumerate(plans):
        for index, call in plan.calls.items():
            operations[call.group, call.members].setdefault(rank, []).append(index)
    for (name, members), by_rank in operations.items():
        sequences = [
            [plans[rank].calls[index].collective for index in by_rank.get(rank, ())]
            for rank in members
        ]
        kinds = [[collective.kind for collective in sequence] for sequence in sequences]
        for rank, own in zip(members, kinds, strict=True):
            if own != kinds[0]:
                raise PlacementError(
                    f'{file}: Ranks {members[0]} and {rank} call different collectives in '
                    f'process group {name!r} ({len(kinds[0])} and {len(own)} calls). All '
                    'members must call the same collectives in the same order.'
                )
        _check_sizes(f'{file}: The ranks of process group {name!r}', sequences)
        if any(sequence != sequences[0] for sequence in sequences):
            warn(
                f'{Path(file).name}: The ranks specify different sizes for the same '
                'collective. The largest size is used.',
                kind='assumed_value',
            )
            largest = [max(versions) for versions in zip(*sequences, strict=True)]
            for rank, indices in by_rank.items():
                for index, collective in zip(indices, largest, strict=True):
                    plans[rank].calls[index] = GroupCall(name, members, collective)


def _check_sizes(ranks: str, sequences: list[list[Collective]]) -> None:
    """Reject different sizes in a collective to which all *ranks* must contribute equally."""
    for versions in zip(*sequences, strict=True):
        if versions[0].kind in _SAME_SIZE and len(set(versions)) > 1:
            raise PlacementError(
                f'{ranks} give one {versions[0].kind} sizes from {min(versions).size:,.0f} to '
                f'{max(versions).size:,.0f} bytes. Write the same `comm_size` in all their '
                'traces, or record them in one run.'
            )


def _transfers(
    file: str, trace: ExecutionTrace, order: list[int], rank: int, workers: int, *, shared: bool
) -> Iterator[tuple[int, Transfer]]:
    """Yield the operation index and message identifier for each of a rank's sends and receives.

    If all ranks share one trace, peer ranks are treated as relative offsets.
    """
    numbered = RANK_FILE.fullmatch(Path(file).name)
    file_rank = int(numbered['rank']) if numbered else 0
    counts = Counter[tuple[int, int, int]]()
    for index in order:
        if (message := trace.messages.get(index)) is None:
            continue
        place = f'{file}: {trace.graph.names[index]}'
        if message.peer >= workers:
            raise PlacementError(
                f'{place}: The operation communicates with rank {message.peer}, but the '
                f'cluster has only {workers} workers. Use a topology with at least '
                f'{message.peer + 1} workers.'
            )
        recorded_by = file_rank if message.rank is None else message.rank
        peer = (message.peer - recorded_by + rank) % workers if shared else message.peer
        if peer == rank:
            raise PlacementError(
                f'{place}: Rank {rank} communicates with itself. Specify one file per rank, '
                'in rank order.'
            )
        channel = (rank, peer, message.tag) if message.sends else (peer, rank, message.tag)
        yield index, Transfer(*channel, counts[channel])
        counts[channel] += 1


def _match_messages(file: str, plans: list[RankPlan], *, shared: bool) -> None:
    sent: set[Transfer] = set()
    received: set[Transfer] = set()
    for rank, plan in enumerate(plans):
        for transfer in plan.transfers.values():
            (sent if transfer.source == rank else received).add(transfer)
    if missing := received - sent:
        source, target, tag, number = min(missing)
        raise PlacementError(
            f'{file}: Rank {target} waits for message {number + 1} with tag {tag} from rank '
            f'{source}, but that message is never sent. Specify one file per rank, all from '
            'the same run.'
        )
    name = Path(file).name
    if shared and sent:
        warn(
            f'{name}: All workers execute this file. The peer of each send and receive is '
            "treated as an offset from the worker's own rank.",
            kind='replicated_trace',
        )
    if unclaimed := sent - received:
        warn(
            f'{name}: The trace has {plural(len(unclaimed), "send")} without a matching '
            'receive. Unmatched messages are still sent.',
            kind='incomplete_trace',
        )
