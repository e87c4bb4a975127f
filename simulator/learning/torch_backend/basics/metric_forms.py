"""The forms of a user's metrics: functions, metric objects and collections of metric objects."""

from __future__ import annotations

import math
import re
from collections.abc import Mapping, Sequence
from typing import Any

from bosphorus.simulator.results.schema.entries import Direction


def is_metric_object(value: Any) -> bool:
    """Return whether *value* has `reset`, `update` and `compute`, as in torchmetrics."""
    return all(hasattr(type(value), method) for method in ('reset', 'update', 'compute'))


def metrics_by_name(metrics: Any) -> Mapping[str, Any]:
    """Return the `metrics` of a `Trainable` as a mapping. A sole collection has the name ''."""
    return {'': metrics} if is_metric_object(metrics) else dict(metrics.items())


def member_name(name: str, key: object) -> str:
    """Return the name in the results of one value of a collection or a dictionary."""
    return re.sub(r'\W', '_', f'{name}_{key}' if name else str(key))


def outputs_of(name: str, metric: Any) -> dict[str, Direction]:
    """Return the names that a metric declares, each with its direction."""
    if is_metric_object(metric) and hasattr(metric, 'items'):
        return {member_name(name, key): own_direction(member) for key, member in metric.items()}
    return {name: own_direction(metric)}


def own_direction(metric: Any) -> Direction:
    """Return the direction that a metric declares as `higher_is_better`, as in torchmetrics."""
    is_higher_better = getattr(metric, 'higher_is_better', None)
    if is_higher_better is None:
        return 'neither'
    return 'highest' if is_higher_better else 'lowest'


def as_number(value: Any) -> float:
    """Convert a number or a tensor with one value to a float."""
    return float(value.detach() if hasattr(value, 'detach') else value)


def weighted_mean(values: Sequence[float], weights: Sequence[float]) -> float:
    """Return a weighted mean, without the values of weight 0, which are often NaN.

    Examples
    --------
    >>> weighted_mean([1.0, math.nan, 4.0], [2, 0, 1])
    2.0
    """
    terms = [value * weight for value, weight in zip(values, weights, strict=True) if weight]
    return sum(terms) / sum(weights) if sum(weights) else math.nan
