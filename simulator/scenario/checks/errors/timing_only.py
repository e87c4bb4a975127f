"""Reject the settings that a timing-only run cannot simulate without data and a model."""

from __future__ import annotations

from collections.abc import Iterator

from bosphorus.simulator.assembly.deployment import architecture_of
from bosphorus.simulator.assembly.speeds import measured_sections
from bosphorus.simulator.keys.schema import Learning, Scenario
from bosphorus.simulator.keys.sections.batches import FULL, written_sizes
from bosphorus.simulator.signatures import Violation

_REMEDY = 'but the run is timing-only. Add `learning.data` and `learning.model`'


def check_timing_only(scenario: Scenario) -> Iterator[Violation]:
    """Yield an error for each setting of a timing-only run that depends on real training."""
    if scenario.learning is None or not scenario.timing_only:
        return
    message = f'This setting requires a trained model, {_REMEDY}, or remove the setting.'
    for key in ('epochs', 'accuracy', 'loss', 'metric'):
        if getattr(scenario.stop, key) is not None:
            yield Violation(('stop', key), message, at_key=True)
    if scenario.stop.tokens and architecture_of(scenario) is None:
        yield Violation(
            ('stop', 'tokens'),
            'Tokens are counted for a decoder, such as `simulate_as: gpt2`. Use `stop.steps`.',
            at_key=True,
        )
    if not scenario.evaluate.is_default():
        yield Violation(('evaluate',), message, at_key=True)
    if scenario.parallelism is None:
        yield from _check_algorithm(scenario)
        yield from _check_costs(scenario, scenario.learning)


def _check_algorithm(scenario: Scenario) -> Iterator[Violation]:
    training = scenario.training
    if training.properties.federated:
        reason = "depends on the clients' data"
    elif training.properties.splits_model and not _simulates_layers(scenario):
        reason = 'needs a model with layers, which `simulate_as` does not have'
    else:
        return
    message = f'{training.name} {reason}, {_REMEDY}.'
    yield Violation(('training', training.name), message, at_key=True)


def _simulates_layers(scenario: Scenario) -> bool:
    choice = scenario.learning and scenario.learning.simulate_as
    return bool(choice and choice().layers)


def _check_costs(scenario: Scenario, learning: Learning) -> Iterator[Violation]:
    """Yield an error for each cost that would be taken from the placeholder data or model."""
    if FULL in written_sizes(learning.batch_size):
        message = f'`{FULL}` requires a dataset, {_REMEDY}, or specify a number.'
        yield Violation(('learning', 'batch_size'), message, at_key=True)
    assert learning.simulate_as is not None  # noqa: S101 - it makes the run timing-only
    profile, place = learning.simulate_as(), ('learning', 'simulate_as')
    if profile.parameters is None:
        message = 'A timing-only run requires the size of the model. Add `parameters`.'
        yield Violation(place, message, at_key=True)
    if profile.flops is None and not any(measured_sections(scenario.cluster)):
        message = (
            'A timing-only run requires the time of a step. Add `flops`, the forward FLOPs per '
            'sample, or set `cluster.device.samples_per_second`.'
        )
        yield Violation(place, message, at_key=True)
