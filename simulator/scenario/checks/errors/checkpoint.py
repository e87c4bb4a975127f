"""Check the `checkpoint` section against the faults and the algorithm."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

from bosphorus.simulator.diagnostics.messages import no_effect
from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.registry import KINDS
from bosphorus.simulator.signatures import Violation

if TYPE_CHECKING:
    from bosphorus.simulator.keys.schema import Scenario


def check_checkpoint(scenario: Scenario) -> Iterator[Violation]:
    """Yield an error for each conflict between `checkpoint` and the rest of the scenario."""
    section, cluster = scenario.checkpoint, scenario.cluster
    if section is None:
        return
    if scenario.parallelism is None and not scenario.training.properties.splits_model:
        names = [name for name in KINDS if KINDS.entry(name).properties.splits_model]
        message = (
            '`checkpoint` requires `parallelism` or a model-parallel algorithm '
            f'({", ".join(names)}), found {scenario.training.name}. Its workers '
            'recover from their peers instead of a checkpoint. Remove the `checkpoint` '
            'section.'
        )
        yield Violation(('checkpoint',), message, at_key=True)
    elif not any(fault.properties.fails_nodes for fault in cluster.faults):
        if section.every == 'auto':
            message = (
                '`every: auto` requires a failure rate. Add `node_failures` to '
                "`cluster.faults`, or specify an interval such as '30 min'."
            )
            yield Violation(('checkpoint', 'every'), message)
        if section.spare_nodes:
            warn(
                no_effect(
                    '`checkpoint.spare_nodes` has no effect because `cluster.faults` has no '
                    '`node_failures`.',
                    'checkpoint.spare_nodes',
                )
            )
        if section.restart and not cluster.faults:
            warn(
                no_effect(
                    '`checkpoint.restart` has no effect because nothing crashes without '
                    '`cluster.faults`.',
                    'checkpoint.restart',
                )
            )
