"""Speedup and scaling efficiency, for studies of speed that vary the number of workers."""

from __future__ import annotations

from typing import NamedTuple

from bosphorus.analysis.groups import Group, plain
from bosphorus.analysis.metrics.scaling import gpus_per_worker, workers
from bosphorus.analysis.ranking.measures import Criterion
from bosphorus.analysis.report.study import Study


class Point(NamedTuple):
    """A point on a scaling curve.

    Speedup and efficiency are relative to the smallest worker count.
    """

    group: Group
    workers: int
    speedup: float
    efficiency: float


def scaling_curves(study: Study) -> dict[str, list[Point]]:
    """Return a scaling curve for each set of groups that differ only in their number of workers."""
    if study.criterion.measure.timing not in ('round', 'sample'):
        return {}
    criterion = Criterion(study.groups, 'throughput')
    by_name: dict[str, list[Group]] = {}
    for group in study.design.groups:
        if criterion.mean(group) > 0 and group.first.rows('nodes'):
            by_name.setdefault(_curve_name(study, group), []).append(group)
    curves = {}
    for name, groups in by_name.items():
        by_count = {_devices(group): group for group in groups}
        if len(by_count) < max(2, len(groups)):
            continue
        fewest = min(by_count)
        speedups = {n: criterion.contrast(by_count[n], by_count[fewest]).value for n in by_count}
        curves[name] = [
            Point(by_count[n], n, speedups[n], speedups[n] * fewest / n) for n in sorted(by_count)
        ]
    return curves


def _devices(group: Group) -> int:
    """Return the number of workers, or of their GPUs if each runs a parallel plan."""
    return workers(group.first) * gpus_per_worker(group.first)


def _curve_name(study: Study, group: Group) -> str:
    """Return the label for a group's scaling curve, omitting the cluster size."""
    design = study.design
    if len(design.conditions) > 1 and design.axis:
        return design.variants[group.index]
    settings = [
        f'{key.rpartition(".")[2]} {plain(value)}'
        for key, value in group.vary.items()
        if not key.startswith('cluster.topology')
    ]
    has_topology = len(settings) < len(group.vary)
    return ', '.join(filter(None, [group.first.variant if has_topology else '', *settings]))
