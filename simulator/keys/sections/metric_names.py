"""Offer the installed metrics to editors, in keys that name a metric."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from bosphorus.simulator.registry.metrics import rankable_metrics


class MetricNames:
    """An annotation whose JSON Schema has some built-in *names*, and those of `evaluate.also`."""

    def __init__(self, names: Sequence[str], pattern: str = ''):
        self._names = names
        self._patterns = [{'pattern': pattern}] if pattern else []

    def __get_pydantic_json_schema__(self, *_: Any) -> dict[str, Any]:
        names = [*dict.fromkeys([*self._names, *rankable_metrics()])]
        return {'type': 'string', 'anyOf': [{'enum': names}, *self._patterns]}
