"""Find the condition that ended a run, and whether runs that ended differently can be ranked."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from bosphorus.analysis.groups import Group
from bosphorus.analysis.metrics import curve
from bosphorus.analysis.reading.load import Run
from bosphorus.analysis.values.run_values import declared, has_lost_model
from bosphorus.simulator.results.measures import METRICS, Target, measure_of, target_of
from bosphorus.simulator.units import Count, Seconds, parse_quantity

TOTALS: Final = frozenset(name for name, measure in METRICS.items() if measure.grows_as)
"""Metrics that grow with the length of a run."""

LIMITS: Final = ('rounds', 'steps', 'epochs', 'tokens', 'time')
TARGETS: Final = ('accuracy', 'loss', 'metric')

_SPENT: Final = {
    'rounds': 'rounds',
    'epochs': 'epochs',
    'tokens': 'tokens',
    'time': 'simulated_seconds',
}
_QUANTITIES: Final = {'tokens': Count, 'time': Seconds}


def stop_target(run: Run) -> Target | None:
    """Return the target at which a run stops, or None if it has only limits."""
    return target_of({'stop': run.scenario.get('stop')}, run.summary.get('scopes'))


def stop_limit(run: Run, key: str) -> float:
    """Return one of the `LIMITS` in a run's `stop` as a number, or 0 if it is not set."""
    limit = (run.scenario.get('stop') or {}).get(key) or 0
    return float(parse_quantity(limit, _QUANTITIES[key]) if key in _QUANTITIES and limit else limit)


def ending(run: Run) -> str:
    """Return the key of `stop` that ended a run.

    The result is '' if the run diverged, and 'steps' for any limit that the summary cannot confirm.
    """
    stop = run.scenario.get('stop') or {}
    if not stop or 'diverged' in run.summary or has_lost_model(run):
        return ''
    for key in TARGETS:
        target = target_of({'stop': {key: stop.get(key)}}, run.summary.get('scopes'))
        if target and _has_met(run, target):
            return key
    for key, column in _SPENT.items():
        if 0 < (1 - 1e-9) * stop_limit(run, key) <= (run.summary.get(column) or 0):
            return key
    return 'epsilon' if stop.get('epsilon') and not stop.get('steps') else 'steps'


def _has_met(run: Run, target: Target) -> bool:
    if (final := run.summary.get(target.figure)) is not None and target.is_met(final):
        return True
    # The summary may describe an earlier checkpoint than the one that stopped the run.
    return any(map(target.is_met, curve(run).get(target.figure, ())))


def different_endings(by: str, groups: Sequence[Group]) -> str:
    """Return why the way in which the runs ended rules out a ranking by the metric *by*, or ''."""
    measure = measure_of(by)
    is_final = measure.score or by in declared(groups)
    if len(groups) < 2 or not (by in TOTALS or is_final):
        return ''
    endings = {ending(run) for group in groups for run in group.runs} - {''}
    if endings.intersection(TARGETS) and endings.difference(TARGETS):
        return 'some runs stopped at the target and others at a limit'
    if measure.fixed_by in endings:
        return f'it is the value that stopped the runs (`stop.{measure.fixed_by}`)'
    stops = (group.first.scenario.get('stop') or {} for group in groups)
    if 'metric' in endings and any(by in (stop.get('metric') or ()) for stop in stops):
        return 'it is the value that stopped the runs (`stop.metric`)'
    if by in TOTALS and 'time' in endings and len(endings) > 1:
        return 'only some runs were cut off by `stop.time`'
    return ''
