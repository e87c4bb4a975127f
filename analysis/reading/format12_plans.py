"""Add the traffic within a plan's workers, which `bytes` left out up to format 12."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final

import pandas as pd

from bosphorus.simulator.results.settings import lookup, selected_name

if TYPE_CHECKING:
    from bosphorus.analysis.reading.load import Run

_ROUNDS: Final = {
    'bytes': 'rounds',
    'bytes_to_target': 'rounds_to_target',
    'client_bytes_to_target': 'client_rounds_to_target',
}
"""The totals of traffic in a summary, and the rounds that each one covers."""


def lacks_plan_traffic(run: Run) -> bool:
    """Return whether the files of a run leave out the traffic between the GPUs of a worker."""
    step_bytes = lookup(run.summary, 'parallelism.step_bytes') or {}
    return run.manifest['format'] <= 12 and any(step_bytes.values())


def from_format12(run: Run) -> Run:
    """Complete the traffic in a plan's summary, or remove it if its steps are unknown."""
    if not lacks_plan_traffic(run):
        return run
    summary = dict(run.summary)
    if bounds := summary.get('target_bounds'):  # the readers then take them from the curve
        summary['target_bounds'] = {key: bounds[key] for key in bounds.keys() - _ROUNDS.keys()}
    if (per_round := _bytes_per_round(run)) is None:
        summary = {key: value for key, value in summary.items() if key not in _ROUNDS}
        manifest = {**run.manifest, 'incomplete': dict.fromkeys(('bytes_sent', *_ROUNDS), 13)}
        return replace(run, manifest=manifest, summary=summary)
    for key, rounds in _ROUNDS.items():
        if summary.get(key) is not None:
            summary[key] += per_round * summary[rounds]
    return replace(run, summary=summary)


def with_plan_traffic(run: Run, metrics: pd.DataFrame) -> pd.DataFrame:
    """Do the same for the curve `bytes` in the table `metrics`."""
    is_traffic = metrics['metric'] == 'bytes'
    if (per_round := _bytes_per_round(run)) is None:
        return metrics[~is_traffic]
    return metrics.assign(value=metrics['value'] + is_traffic * per_round * metrics['step'])


def _bytes_per_round(run: Run) -> float | None:
    """Return the traffic within all workers, if each takes a fixed number of steps per round.

    A fault repeats steps, a time limit cuts one, and other algorithms let workers run ahead.
    """
    scenario = run.scenario
    name = selected_name(scenario, 'training')
    options = lookup(scenario, f'training.{name}') or {}
    is_plugin = any(name in names for names in run.plugins.values())
    if is_plugin or name not in ('single_worker', 'all_reduce', 'ddp', 'diloco'):
        return None
    if any(lookup(scenario, key) for key in ('cluster.faults', 'stop.time', 'adversary')):
        return None
    if options.get('wait_for') not in (None, 'all') or options.get('local_growth') not in (None, 1):
        return None
    steps = options.get('inner_steps') or options.get('local_steps') or 1
    plan = run.summary['parallelism']
    return float(plan['workers'] * steps * sum(plan['step_bytes'].values()))
