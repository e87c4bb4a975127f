"""Decide whether a name in the results belongs to a built-in metric or to a user's."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from bosphorus.simulator.results.measures import (
    CLASS_MEASURES,
    CURVES,
    METRICS,
    OUTPUT_SCORES,
    SYNONYMS,
)

_COLUMNS: Final = ('run', 'variant', 'seed', 'epoch', 'round', 'step', 'time')

RESERVED_METRICS: Final = frozenset(
    {*_COLUMNS, *METRICS, *SYNONYMS, *CURVES} - {*OUTPUT_SCORES, *CLASS_MEASURES}
)
"""The columns of result tables, whose names a user's metric cannot have.

`OUTPUT_SCORES` and `CLASS_MEASURES` are components of `evaluate.also`, so they can be listed there,
and a user's metric may take their place.
"""

VALIDATION_SCORES: Final = ('val_loss', 'val_accuracy')
"""The reserved names that a `LightningModule` may log, if the run has no validation set."""


def user_metrics(summary: Mapping[str, Any]) -> dict[str, Any]:
    """Return the entries of a run's summary that are a user's metrics.

    Examples
    --------
    >>> user_metrics({'rounds': 3, 'iou': 0.5, 'scopes': {'iou': {'best': 'highest'}}})
    {'iou': 0.5}
    """
    scopes = summary.get('scopes') or {}
    return {name: summary[name] for name in scopes if 'best' in scopes[name] and name in summary}


def builtin_results(summary: Mapping[str, Any]) -> dict[str, Any]:
    """Return a run's summary without the user's metrics."""
    custom = user_metrics(summary)
    return {name: value for name, value in summary.items() if name not in custom}
