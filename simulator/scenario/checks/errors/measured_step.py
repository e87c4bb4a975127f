"""Check that a run can use the measured steps of its devices."""

from __future__ import annotations

from collections.abc import Iterator

from bosphorus.simulator.assembly.speeds import measured_sections
from bosphorus.simulator.keys.schema import Scenario
from bosphorus.simulator.learning import Model
from bosphorus.simulator.signatures import Violation


def check_measured_steps(scenario: Scenario) -> Iterator[Violation]:
    """Yield an error for each measured step that does not define a speed in this scenario."""
    learning = scenario.learning
    for place, section in measured_sections(scenario.cluster):
        if learning is None:
            message = (
                'A measured step requires a model, but the scenario has no `learning` section. '
                'Use `speed` instead.'
            )
        elif scenario.parallelism is not None:
            message = (
                'The step of one GPU does not determine that of a `parallelism` plan. Remove this '
                'key, and fit the plan to measured steps with `bosphorus calibrate`.'
            )
        elif section.step_time is not None and not isinstance(learning.batch_size, int):
            message = (
                '`step_time` requires one `learning.batch_size` for all workers, found '
                f'{learning.batch_size!r:.60}. Use `samples_per_second` instead.'
            )
        else:
            continue
        yield Violation(place, message, at_key=True)


def check_measured_model(scenario: Scenario, model: Model) -> Iterator[Violation]:
    """Yield an error for each measured step if the model has no FLOPs whose speed it could set."""
    if scenario.learning is not None and not model.forward_flops:
        for place, _ in measured_sections(scenario.cluster):
            message = (
                f'A measured step requires a model with a FLOP count, but that of '
                f'{scenario.learning.model.name} is 0. Declare its FLOPs, or remove this key.'
            )
            yield Violation(place, message, at_key=True)
