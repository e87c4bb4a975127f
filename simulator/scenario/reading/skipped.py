"""Find the cells of a sweep that have more attackers than their aggregation rule can take."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace

from pydantic import ValidationError

from bosphorus.simulator.keys.schema import Scenario
from bosphorus.simulator.keys.spelling import split_key
from bosphorus.simulator.scenario.spec import RunSpec
from bosphorus.simulator.signatures import Violation


def has_too_many_attackers(
    spec: RunSpec, checks: Callable[[Scenario], Iterable[Violation]]
) -> bool:
    """Return whether a run fails *checks* only because of the `f` that its attackers imply.

    An `f` that the scenario sets is the author's choice, so it remains an error.
    """
    if not spec.default_f.get('value'):
        return False
    try:
        lenient = spec.with_values({tuple(split_key(key)): 0 for key in spec.default_f['keys']})
    except ValidationError:
        return False
    return not any(checks(lenient.scenario))


def with_skipped(specs: Sequence[RunSpec], skipped: Iterable[tuple[RunSpec, str]]) -> list[RunSpec]:
    """List the *skipped* runs and their errors in `compare` of *specs*, once for all seeds.

    A skipped run has no folder, so the report learns of it from the others.
    """
    cells = {
        repr((spec.variant, spec.cell)): {
            'variant': spec.variant,
            'vary': spec.cell,
            'reason': str(error),
        }
        for spec, error in skipped
    }
    if not cells:
        return [*specs]
    settings = ({'variant': spec.variant, **spec.cell} for spec in specs)
    values = {(key, repr(value)): None for own in settings for key, value in own.items()}
    # By these counts, a report can tell that it has only a selection of the runs.
    notes = {'skipped': [*cells.values()], 'value_counts': dict(Counter(key for key, _ in values))}
    return [replace(spec, compare={**spec.compare, **notes}) for spec in specs]
