"""The contract of metrics, which is tested on the views of a short run."""

from __future__ import annotations

from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import numpy as np

from simulator.contracts.check import Contract, due
from simulator.contracts.runs import figures, scenario_with
from simulator.registry import CATALOGUES
from simulator.registry.metrics import MetricProperties, ProbeProperties
from simulator.signatures import Choice, Plugin
from simulator.signatures.plugins import install_plugins
from simulator.training.metrics.view import RunView

Repeats = list[tuple[float, float]]
"""The results of two calls of a metric, for each evaluation of a run."""


def _call_twice(choice: Choice) -> Repeats:
    repeats: Repeats = []
    if isinstance(choice.properties, ProbeProperties):
        return repeats

    @MetricProperties(data=choice.properties.data)
    def repeated(view: RunView) -> float:
        """Call the metric under test twice."""
        repeats.append((float(choice(view)), float(choice(view))))
        return 0.0

    plugin = Plugin('contract', {'metrics': {'metric_under_test': repeated}})
    scenario: dict[str, Any] = scenario_with('metrics', 'metric_under_test')
    scenario['evaluate']['every'] = '2 rounds'
    with install_plugins([plugin], CATALOGUES), TemporaryDirectory() as folder:
        figures(scenario, Path(folder, 'run'))
    return repeats


def is_stateless(repeats: Repeats, _: np.random.Generator) -> None:
    """Check that the value depends only on the view and the options."""
    for first, second in repeats:
        due(
            np.array_equal(first, second, equal_nan=True),
            f'Two calls with the same view returned {first:g} and {second:g}. A resumed run does '
            'not repeat earlier calls, so keep no state, and seed any random generator.',
        )


METRIC = Contract(
    _call_twice,
    lambda choice: [] if isinstance(choice.properties, ProbeProperties) else [is_stateless],
)
