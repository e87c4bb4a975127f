"""Collect the directions that the metrics of a run declare."""

from __future__ import annotations

from bosphorus.simulator.keys.schema import Scenario
from bosphorus.simulator.learning.torch_backend.detection import metric_directions
from bosphorus.simulator.results.schema.entries import Direction


def declared_directions(scenario: Scenario, model: object) -> dict[str, Direction]:
    """Return the direction of each metric of the *model* and of `evaluate.also`, by name."""
    directions = dict(metric_directions(model))
    for name, metric in scenario.evaluate.metrics.items():
        directions[name] = metric.properties.best or 'neither'
    return directions
