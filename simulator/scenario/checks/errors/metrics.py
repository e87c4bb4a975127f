"""Check the metrics in `evaluate.also`, and the targets that name a metric."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from typing import Any

from bosphorus.simulator.assembly.directions import declared_directions
from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.keys.schema import Scenario
from bosphorus.simulator.learning import Dataset, Model
from bosphorus.simulator.learning.torch_backend.detection import metric_directions
from bosphorus.simulator.registry.metrics import ProbeProperties, ScoreProperties, rankable_metrics
from bosphorus.simulator.results.directions import direction_problem
from bosphorus.simulator.results.measures import AVERAGE_MODEL_SCORES, METRICS
from bosphorus.simulator.results.metric_names import RESERVED_METRICS
from bosphorus.simulator.results.schema.entries import Direction
from bosphorus.simulator.results.traces import SUMMARY
from bosphorus.simulator.signatures import Violation
from bosphorus.simulator.signatures.hints import valid

_RESERVED = RESERVED_METRICS | {
    *SUMMARY,
    *('seconds', 'steps', 'scopes', 'target_metric', 'target_bounds', 'byzantine'),
    *('warnings', 'warning_kinds', 'approximate', 'formulas'),
}
"""The axes of the curves, and the entries of a summary that reports need."""


def check_metrics(scenario: Scenario, model: Model, data: Dataset) -> Iterator[Violation]:
    """Yield an error for each metric that this run cannot record, or that a target lacks."""
    evaluate, of_trainable = scenario.evaluate, metric_directions(model)
    place = ('evaluate', 'also')
    for metric in evaluate.also:
        name, properties = metric.name, metric.properties
        if isinstance(properties, ProbeProperties):
            try:
                if properties.check_model is not None:
                    properties.check_model(model, data)
            except DataError as error:
                yield Violation(place, str(error))
        elif isinstance(properties, ScoreProperties) and (lack := properties.lacks(data)):
            yield Violation(place, f'`{name}` requires {lack}. Remove it from `evaluate.also`.')
        elif name in _RESERVED or name in of_trainable:
            owner = "a metric of the model's `Trainable`" if name in of_trainable else 'built in'
            yield Violation(place, f'The name `{name}` is {owner}. Rename your metric.')
        elif metric != evaluate.metrics[name]:
            message = (
                f'`{name}` is listed twice with different options, but a name has only one curve. '
                'Register the function under a second name.'
            )
            yield Violation(place, message)
    names = [*of_trainable, *evaluate.metrics]
    fractions = ['average_model_accuracy']
    fractions += [
        item.name
        for item in evaluate.also
        if isinstance(item.properties, ScoreProperties) and item.properties.is_fraction
    ]
    yield from _check_target(('evaluate', 'target'), evaluate.target, names, fractions)
    yield from _check_target(('stop', 'metric'), scenario.stop.metric, names, fractions)
    yield from _check_directions(scenario, declared_directions(scenario, model))


def _check_directions(scenario: Scenario, declared: dict[str, Direction]) -> Iterator[Violation]:
    known = {name: METRICS[name].best for name in AVERAGE_MODEL_SCORES} | declared
    stated = scenario.stated_directions
    for section, key, target, best in (
        ('evaluate', 'target', scenario.evaluate.target, scenario.evaluate.best),
        ('stop', 'metric', scenario.stop.metric, scenario.stop.best),
    ):
        if not isinstance(target, dict):
            continue
        for name in known.keys() & target:
            # If both sections name the metric, one statement is enough.
            direction = known[name]
            if direction == 'neither' and name in stated:
                direction = stated[name]
            line = f'{section}: {{{key}: {{{name}: {target[name]:g}}}, best: highest}}'
            if problem := direction_problem(name, direction, best, line):
                yield Violation((section, 'best' if best else key), problem)


def _check_target(
    place: tuple[str, ...], setting: Any, names: Collection[str], fractions: Collection[str]
) -> Iterator[Violation]:
    for name in setting if isinstance(setting, dict) else ():
        if name in fractions and not 0 < setting[name] <= 1:
            message = f'Expected an accuracy above 0 and at most 1, found {setting[name]:g}.'
            yield Violation(place, f'{message} Write 90 % as 0.9.')
        if name in names or name in AVERAGE_MODEL_SCORES:
            continue
        if name in rankable_metrics():
            yield Violation(place, f'The run does not record `{name}`. Add it to `evaluate.also`.')
            continue
        advice = valid('metrics', names) if names else ' Pass it in `Trainable(metrics=...)`.'
        accuracy = 'evaluate.target' if place[0] == 'evaluate' else 'stop.accuracy'
        advice += f' For the built-in accuracy, set `{accuracy}` to a number.'
        yield Violation(place, f'The model has no metric `{name}`.{advice}')
