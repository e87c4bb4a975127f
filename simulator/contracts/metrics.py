"""The contract of metrics, which is tested on the views of a short run."""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, NamedTuple

import numpy as np

from simulator.contracts.check import Contract, due
from simulator.contracts.runs import figures, scenario_with
from simulator.diagnostics.errors import BosphorusError
from simulator.registry import CATALOGUES
from simulator.registry.metrics import MetricProperties, ProbeProperties
from simulator.signatures import Choice, Plugin
from simulator.signatures.plugins import install_plugins
from simulator.training.metrics.view import RunView


class Repeats(NamedTuple):
    """A dataset that a metric accepts, and the results of two calls at each evaluation on it."""

    data: str
    pairs: list[tuple[float, float]]


def _call_twice(choice: Choice) -> Repeats:
    if isinstance(choice.properties, ProbeProperties):
        return Repeats('digits', [])
    if choice.properties.data == 'test_set':  # it may require two classes, or a regression
        for data in 'breast_cancer', 'diabetes':
            with suppress(BosphorusError):
                return _call_twice_on(choice, data)
    return _call_twice_on(choice, 'digits')


def _call_twice_on(choice: Choice, data: str) -> Repeats:
    repeats = Repeats(data, [])

    @MetricProperties(data=choice.properties.data)
    def repeated(view: RunView) -> float:
        """Call the metric under test twice."""
        repeats.pairs.append((float(choice(view)), float(choice(view))))
        return 0.0

    plugin = Plugin('contract', {'metrics': {'metric_under_test': repeated}})
    scenario: dict[str, Any] = scenario_with('metrics', 'metric_under_test', {'data': data})
    scenario['evaluate']['every'] = '2 rounds'
    with install_plugins([plugin], CATALOGUES), TemporaryDirectory() as folder:
        figures(scenario, Path(folder, 'run'))
    return repeats


def is_stateless(repeats: Repeats, _: np.random.Generator) -> None:
    """Check that the value depends only on the view and the options."""
    for first, second in repeats.pairs:
        due(
            np.array_equal(first, second, equal_nan=True),
            f'Two calls with the same view returned {first:g} and {second:g}. A resumed run does '
            'not repeat earlier calls, so keep no state, and seed any random generator.',
        )


METRIC = Contract(
    _call_twice,
    lambda choice: [] if isinstance(choice.properties, ProbeProperties) else [is_stateless],
)
