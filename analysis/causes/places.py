"""Name a cause together with the worker or the link at which it arises."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

import numpy as np

from bosphorus.analysis.causes.attribution import (
    CAUSES,
    gradient_steps,
    relative_shard_sizes,
    relative_stage_loads,
    trains_by_epochs,
)
from bosphorus.analysis.causes.split import MAX_SEEDS, RunSplit, Split
from bosphorus.analysis.metrics.node_names import given_names
from bosphorus.analysis.metrics.routes import mean_rates
from bosphorus.analysis.reading.load import Run
from bosphorus.analysis.text import join_items
from bosphorus.simulator.results.metric_names import builtin_results

_MOST: Final = 0.7  # fraction of a cause's time that a named place must account for
_STANDS_OUT: Final = 1.4  # ratio to a typical worker's step time, or a typical link's load
_EQUAL: Final = 1.001  # ratio of step times
_MAX_NAMED: Final = 3
_SLOWED: Final = 0.99  # of a link's bandwidth, as a mean over the run


def describe_cause(cause: str, split: Split) -> str:
    """Return a noun phrase for *cause*, with its place if that is the same in the seeds."""
    describe = {
        'straggler': _describe_slow_workers,
        'imbalance': _describe_stages,
        'bandwidth': _describe_links,
    }.get(cause)
    return (describe(split) if describe else '') or CAUSES[cause].noun


def label_cause(cause: str, split: Split) -> str:
    """Return a short form of `describe_cause` for a table."""
    if cause != 'bandwidth':
        return describe_cause(cause, split)
    name = _common_bottleneck(split)
    return name.partition(' (TCP ')[0] or CAUSES[cause].label


def _describe_slow_workers(split: Split) -> str:
    first = split.group.first
    is_iid = (first.scenario.get('learning') or {}).get('partition') == 'iid'
    if trains_by_epochs(first) and not is_iid and not relative_shard_sizes(first):
        return 'clients that are slower or have more data'
    workers = _slow_workers(first)
    if not 0 < len(workers) <= _MAX_NAMED:
        return ''
    if any(_slow_workers(run) != workers for run in split.group.runs[1:MAX_SEEDS]):
        return ''
    if not all(_account_for_most(workers, run.slow_times) for run, _ in split.traced):
        return ''
    noun = 'worker' if len(workers) == 1 else 'workers'
    return f'slow {noun} {_list_nodes(first, workers)}'


def _describe_stages(split: Split) -> str:
    if not relative_stage_loads(split.group.first):
        return ''
    flops = np.array(split.group.first.summary['pipeline']['flops'])
    heaviest, *equals = np.flatnonzero(_EQUAL * flops >= flops.max()).tolist()
    return 'unequal stages' if equals else f'overloaded stage {heaviest}'


def _list_nodes(run: Run, nodes: list[int]) -> str:
    names = given_names(run)
    return join_items([names.get(node, str(node)) for node in nodes])


def _slow_workers(run: Run) -> list[int]:
    ratios = gradient_steps(run).workers
    # Among workers that are exactly as fast, a small delay stands out too.
    are_equal = bool(ratios) and np.median([*ratios.values()]) < _EQUAL
    slow = [worker for worker, ratio in ratios.items() if ratio >= _STANDS_OUT]
    return slow or [worker for worker, ratio in ratios.items() if are_equal and ratio >= _EQUAL]


def _describe_links(split: Split) -> str:
    name = _common_bottleneck(split)
    return name and f'the bandwidth of {name}'


def _common_bottleneck(split: Split) -> str:
    name, *others = {_name_bottleneck(run) for run, _ in split.traced}
    return '' if others else name


def _name_bottleneck(split: RunSplit) -> str:
    """Name the most loaded links of a run, if they stand out and delay its critical path."""
    links = split.run.table('links').assign(mean_bps=mean_rates(split.run))
    links = links[links['bytes'] > 0]
    if tcp_bps := 8 * builtin_results(split.run.summary).get('tcp_node_limit', 0):
        stacks = links[np.isclose(links['bandwidth_bps'], tcp_bps)]
        if _account_for_most(stacks['link'].tolist(), split.link_times):
            # Without the limit, the cards may be nearly as slow, so TCP alone is not blamed.
            return f'the network (TCP is modeled as at most {tcp_bps / 1e9:g} Gb/s per machine)'
    loads = links['bytes'] / links['mean_bps']
    busiest = links[(loads >= _STANDS_OUT * loads.median()) & (_STANDS_OUT * loads >= loads.max())]
    if not _account_for_most(busiest['link'].tolist(), split.link_times):
        return ''
    # A link that was slowed only for a while may be the bottleneck without standing out.
    is_slowed = links['mean_bps'] < _SLOWED * links['bandwidth_bps']
    if is_slowed.any() and not is_slowed[busiest.index].any():
        return ''
    nodes = split.run.table('nodes').set_index('node')
    edges = {frozenset(ends) for ends in zip(busiest['source'], busiest['target'], strict=True)}
    ends = sorted(frozenset[int]().union(*edges))
    servers = {node for node in ends if nodes['role'][node] == 'server'}
    hosts = [node for node in ends if nodes['kind'][node] == 'host']
    noun = 'link' if len(edges) == 1 else 'links'
    if all(edge & servers for edge in edges):
        return f"the server's {noun}" if len(servers) == 1 else f"the servers' {noun}"
    if not hosts and _has_gpu_nodes(split.run):
        return 'the network between the machines'
    if len(edges) > 1:
        return '' if hosts else 'the shared links between switches'
    if len(hosts) == 1:
        return f"host {_list_nodes(split.run, hosts)}'s link"
    kind = 'link between hosts' if hosts else 'shared link between switches'
    return f'the {kind} {_list_nodes(split.run, ends)}'


def _has_gpu_nodes(run: Run) -> bool:
    """Return whether the topology has machines, whose internal interconnects are switches too."""
    topology = (run.scenario.get('cluster') or {}).get('topology')
    sections = topology.values() if isinstance(topology, Mapping) else ()
    return any('gpus_per_node' in (options or ()) for options in sections)


def _account_for_most(places: list[int], times: dict[int, float]) -> bool:
    return sum(times.get(place, 0.0) for place in places) > _MOST * sum(times.values())
