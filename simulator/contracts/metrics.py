"""The contract of metrics, which is tested on the views of a short run."""

from __future__ import annotations

from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, NamedTuple

import numpy as np

from bosphorus.simulator.contracts.check import Contract, due
from bosphorus.simulator.contracts.runs import dataset_for, figures, scenario_with
from bosphorus.simulator.contracts.usual_inputs import DIGITS, IMAGE_TASKS, first_accepted
from bosphorus.simulator.learning import Task
from bosphorus.simulator.registry import CATALOGUES
from bosphorus.simulator.registry.metrics import MetricProperties, ProbeProperties
from bosphorus.simulator.signatures import Choice, Plugin
from bosphorus.simulator.signatures.plugins import install_plugins
from bosphorus.simulator.training.measurement.scores.view import RunView


class Repeats(NamedTuple):
    """A dataset that a metric accepts, and the results of two calls at each evaluation on it."""

    data: str | Task
    pairs: list[tuple[float, float]]


def _call_twice(choice: Choice) -> Repeats:
    if isinstance(choice.properties, ProbeProperties):
        return Repeats('digits', [])
    # On test data, it may require two classes or a regression, or change images of one shape.
    first = ('breast_cancer', 'diabetes') if choice.properties.data == 'test_set' else ()
    return first_accepted(partial(_call_twice_on, choice), (*first, DIGITS, *IMAGE_TASKS))


def _call_twice_on(choice: Choice, data: Any) -> Repeats:
    repeats = Repeats(data, [])

    @MetricProperties(data=choice.properties.data)
    def repeated(view: RunView) -> float:
        """Call the metric under test twice."""
        repeats.pairs.append((float(choice(view)), float(choice(view))))
        return 0.0

    plugin = Plugin('contract', {'metrics': {'metric_under_test': repeated}})
    with install_plugins([plugin], CATALOGUES), TemporaryDirectory() as folder:
        learning = {'data': dataset_for(data, Path(folder))}
        scenario = scenario_with('metrics', 'metric_under_test', learning)
        scenario['evaluate']['every'] = '2 rounds'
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
