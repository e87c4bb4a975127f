"""Read the value of a metric from a stored run, with its bounds and its scope.

A value is NaN if the metric does not apply. It is infinite (censored) if the run did not reach its
target, or if its loss diverged.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from functools import partial
from math import inf, isclose, isfinite, isnan, nan
from typing import Final, NamedTuple

from bosphorus.analysis.groups import Group
from bosphorus.analysis.metrics import (
    bus_bandwidth,
    call_seconds,
    curve,
    round_ends,
    simulated_seconds,
)
from bosphorus.analysis.metrics.layers import first_to_last
from bosphorus.analysis.metrics.robustness import is_resilience, resilience
from bosphorus.analysis.reading.load import Run
from bosphorus.analysis.values.directions import worker_traffic
from bosphorus.simulator.results.measures import (
    COSTS_TO_TARGET,
    MEAN_OVER_BATCHES,
    MEASURES,
    Target,
    define_custom_measure,
    is_average_consensus,
    measure_of,
    metric_target,
    standard_name,
)
from bosphorus.simulator.results.metric_names import user_metrics
from bosphorus.simulator.results.schema.entries import Measure
from bosphorus.simulator.results.traces import STORED_AXES

STUDIES: Final = frozenset({'collective', 'placement', 'resilience'})
"""Workloads that do not train a model."""

_FLOAT32_EPSILON: Final = 2.0**-23


class Bounds(NamedTuple):
    """The interval in which the value of a metric lies."""

    low: float
    high: float


class Scope(NamedTuple):
    """The model, data, unit and penalty of a metric in one run; '' if unknown or not applicable."""

    model: str = ''
    data: str = ''
    unit: str = ''
    penalty: str = ''


def value_of(name: str, run: Run) -> float:
    """Return the measured value of the metric or summary column *name* in a run."""
    if name in user_metrics(run.summary):
        return _summary_value(run, name)
    name = standard_name(name)
    if name in _DERIVED:
        return _DERIVED[name](run)
    if measure_of(name).to_target:
        return _cost_to_target(run, name)
    measure = measure_of(name)
    if measure.primary and is_resilience(run):
        return nan
    column = measure.column or name
    value = _summary_value(run, column)
    # The summary has null in place of a value that is not finite.
    if isnan(value) and column in _TEST_SCORES and run.finished and column in curve(run):
        return nan if measure.diverged is None else measure.diverged
    return value


def has_exact_consensus(run: Run) -> bool:
    """Return whether only float32 rounding is left of the distance between the initial models."""
    records = curve(run)
    if not is_average_consensus(run.scenario) or 'consensus' not in records:
        return False
    return bool(value_of('consensus', run) <= _FLOAT32_EPSILON * records['consensus'].iloc[0])


def bounds_of(name: str, run: Run) -> Bounds:
    """Return the bounds of one of the `COSTS_TO_TARGET` in a run.

    A run reached the target between two evaluations. A run that missed it needs more than it had
    spent when it stopped, and infinitely much if it diverged.
    """
    high = _cost_to_target(run, name)
    if isnan(high) or (high == inf and has_lost_model(run)):
        return Bounds(high, high)
    if stored := (run.summary.get('target_bounds') or {}).get(name):
        return Bounds(float(stored[0]), high)
    return Bounds(min(high, _lower_bound_from_curve(run, name, is_met=high < inf)), high)


def _lower_bound_from_curve(run: Run, name: str, *, is_met: bool) -> float:
    """Return a lower bound for a run from a release that stored only the upper one."""
    summary = run.summary
    if not is_met:
        spent = {
            'time_to_target': 'simulated_seconds',
            'bytes_to_target': 'bytes',
            'samples_to_target': 'samples',
        }
        cost = float(summary.get(spent.get(name, 'rounds')) or 0)
        return cost if name in spent else cost + 1
    target, records, reached = run_target(run), curve(run), summary.get('rounds_to_target')
    if target is None or target.figure not in records or not reached:
        return 0.0
    missed = records[records[target.figure].notna() & (records['rounds'] < reached)]
    earliest = int(missed['rounds'].max()) + 1 if len(missed) else 0
    if name == 'rounds_to_target':
        return float(earliest)
    if name == 'samples_to_target':
        return _samples_after(run, earliest)
    seconds = float(round_ends(run).get(earliest, missed['seconds'].max() if len(missed) else 0))
    if name == 'time_to_target':
        # The table has whole nanoseconds.
        return inf if seconds >= summary[name] - _NANOSECOND else seconds
    sent = records.loc[records['seconds'] <= seconds, 'bytes'].dropna()
    return float(sent.max()) if len(sent) else 0.0


def scopes_of(run: Run) -> Mapping[str, Mapping[str, str]]:
    """Return the `scopes` of a run's summary, which are inferred for runs of early releases."""
    return run.scopes


def scope_of(name: str, run: Run) -> Scope:
    """Return the model, data and unit that the metric *name* has in a run."""
    measure = measure_of(name)
    column = measure.column or name
    if name in COSTS_TO_TARGET and (target := run_target(run)):
        column = target.figure
    stored = scopes_of(run).get(column) or {}
    model, data = stored.get('model', measure.model), stored.get('data', measure.data)
    return Scope(model, data, stored.get('unit', ''), stored.get('penalty', ''))


def declared(groups: Iterable[Group]) -> dict[str, Measure]:
    """Return the user-defined metrics that the runs of *groups* have declared, by name."""
    scopes = [
        (name, scope)
        for group in groups
        for name, scope in (group.first.summary.get('scopes') or {}).items()
        if 'best' in scope
    ]
    # Only some variants may have the target beside which the direction is stated.
    directions = {name: scope['best'] for name, scope in scopes if scope['best'] != 'neither'}
    return {
        name: define_custom_measure(
            name,
            _declared_title(name, scope),
            kind=scope['kind'],
            best=directions.get(name, 'neither'),
            data=scope.get('data', ''),
        )
        for name, scope in scopes
    }


def _declared_title(name: str, scope: Mapping[str, str]) -> str:
    title = name.replace('_', ' ')
    return f'{title} ({MEAN_OVER_BATCHES})' if scope.get('combined') == MEAN_OVER_BATCHES else title


def has_lost_model(run: Run) -> bool:
    """Return whether the model that a run ended with has diverged."""
    summary = run.summary
    trains = summary.get('epochs') or summary.get('test_accuracy') is not None
    if not run.finished or summary.get('test_loss') is not None or not trains:
        return False
    return not is_resilience(run) and 'test_loss' in curve(run)


def _summary_value(run: Run, key: str) -> float:
    """Return a numeric value from a run's summary, or NaN if it is missing."""
    value = run.summary.get(key)
    return float(value) if isinstance(value, int | float) else nan


def run_target(run: Run) -> Target | None:
    """Return the target of a run, or None if it has none."""
    if isinstance(setting := run.summary.get('target_metric'), Mapping):
        return metric_target(setting, run.summary.get('scopes'))
    if (loss := run.summary.get('target_loss')) is not None:
        return Target('test_loss', float(loss))
    accuracy = run.summary.get('target')
    return None if accuracy is None else Target('test_accuracy', float(accuracy))


def _lowest_accuracy(run: Run) -> float:
    """Return the lowest per-node accuracy, or the test accuracy if all nodes share one model."""
    value = run.summary.get('lowest_accuracy')
    if value is None and 'lowest_accuracy' in curve(run):
        return value_of('final_accuracy', run)
    return nan if value is None else float(value)


def _attack_success_rate(run: Run) -> float:
    """Return the attack success rate, or infinity if the run diverged."""
    rate = _summary_value(run, 'attack_success_rate')
    return inf if 'diverged' in run.summary and not isnan(rate) else rate


def _cost_to_target(run: Run, name: str) -> float:
    if run_target(run) is None or not run.finished:
        return nan
    if name in run.summary:
        return inf if run.summary[name] is None else float(run.summary[name])
    if name != 'samples_to_target' or not all(map(run.summary.get, ('epochs', 'samples'))):
        return nan
    rounds = _cost_to_target(run, 'rounds_to_target')  # the releases stored no samples
    return _samples_after(run, int(rounds)) if isfinite(rounds) else rounds


def _samples_after(run: Run, rounds: int) -> float:
    """Return the number of samples at the last record of a run up to the given round."""
    records = curve(run)
    epochs = max(records.loc[records['rounds'] <= rounds, 'epochs'], default=0.0)
    return float(round(epochs * run.summary['samples'] / run.summary['epochs']))


def _time_per_round(run: Run) -> float:
    rounds = run.summary.get('rounds')
    if not rounds or _is_study(run):
        return nan
    if isinstance(span := run.summary.get('steady_state'), Mapping):
        return float(span['seconds'] / span['rounds'])
    return _seconds_of_complete_rounds(run) / float(rounds)


def _is_study(run: Run) -> bool:
    """Return whether a run executes one of `STUDIES`, under any name."""
    studies = STUDIES & run.summary.keys()
    if run.scenario.get('learning'):
        studies -= {'placement'}  # model-parallel training also reports its placement
    return bool(studies or STUDIES & {*run.scenario.get('training', ())})


def _time_per_epoch(run: Run) -> float:
    epochs = run.summary.get('epochs')
    return _seconds_of_complete_rounds(run) / float(epochs) if epochs else nan


def _busiest_link(run: Run) -> float:
    """Return the most bytes on a link. Those within a plan's worker are not counted per link."""
    size = _summary_value(run, 'busiest_link')
    return nan if is_resilience(run) or (run.scenario.get('parallelism') and not size) else size


def _samples_per_second(run: Run) -> float:
    if isinstance(span := run.summary.get('steady_state'), Mapping):
        return float(span['samples'] / span['seconds'])
    if isinstance(details := run.summary.get('parallelism'), Mapping):
        batch_size: int = details['plan']['global_batch_size']
        if 'checkpoints' in run.summary and details.get('step'):
            # Up to format 12, `step_seconds` then omits saving and failures. Its parts do not.
            return batch_size / float(sum(details['step'].values()))
        return batch_size / _summary_value(run, 'step_seconds')
    samples = run.summary.get('samples')
    seconds = _seconds_of_complete_rounds(run) if samples else 0.0
    return float(samples) / seconds if samples and seconds else nan


def _seconds_of_complete_rounds(run: Run) -> float:
    """Return a run's simulated time, excluding the last round if `stop.time` cut it short.

    A remainder longer than an average round is included, because the run stalled there.
    """
    rounds, seconds = run.summary.get('rounds'), simulated_seconds(run)
    if not rounds or (run.scenario.get('stop') or {}).get('time') is None:
        return seconds
    ended = float(round_ends(run).get(rounds, seconds))
    return ended if seconds - ended < ended / rounds else seconds


def even(groups: Iterable[Group], tolerance: float = 0.01) -> bool:
    """Return whether all groups process as many samples per round, within a *tolerance*."""
    summaries = [g.first.summary for g in groups]
    sizes = [(summary.get('samples') or 0) / (summary.get('rounds') or 1) for summary in summaries]
    return max(sizes) <= (1 + tolerance) * min(sizes)


def _collective_metric(figure: Callable[[Run], float]) -> Callable[[Run], float]:
    return lambda run: figure(run) if 'collective' in run.summary else nan


def _nested_value(run: Run, part: str, key: str) -> float:
    """Return a value from a nested section of a run's summary, or NaN if it is missing."""
    figures = run.summary.get(part)
    value = figures.get(key) if isinstance(figures, Mapping) else None
    return nan if value is None else float(value)


def _peak_memory(run: Run) -> float:
    """Return the peak memory usage of any device, in bytes.

    It is measured in placement studies and predicted otherwise.
    """
    return _nested_value(
        run, 'placement' if 'placement' in run.summary else 'predicted', 'peak_memory'
    )


def _uploaded_bytes(run: Run) -> float:
    """Return the bytes that workers sent. Before format 8, only federated summaries have them."""
    if 'bytes_up' in run.summary or not run.finished:
        return _summary_value(run, 'bytes_up')
    records = curve(run)
    # The axis keeps its stored name beside a custom curve called `bytes_up`.
    column = next((name for name in (STORED_AXES['bytes_up'], 'bytes_up') if name in records), '')
    if not column:
        return nan
    return float(records.loc[records['rounds'] == run.summary.get('rounds'), column].max())


def _downloaded_bytes(run: Run) -> float:
    """Return the bytes sent to workers. Before format 8, only federated summaries have them."""
    if 'bytes_down' in run.summary or not run.finished:
        return _summary_value(run, 'bytes_down')
    # The table `hosts` includes retransmissions, so it cannot serve if the upload shows any.
    sent, received = worker_traffic(run)
    return received if isclose(sent, _uploaded_bytes(run)) else nan


_NANOSECOND: Final = 1e-9
_TEST_SCORES: Final = ('test_accuracy', 'test_loss', 'test_perplexity')

_DERIVED: Final[Mapping[str, Callable[[Run], float]]] = {
    'busiest_link': _busiest_link,
    'lowest_accuracy': _lowest_accuracy,
    'time_per_round': _time_per_round,
    'time_per_epoch': _time_per_epoch,
    'throughput': _samples_per_second,
    'time_per_call': _collective_metric(call_seconds),
    'bus_bandwidth': _collective_metric(bus_bandwidth),
    'makespan': lambda run: _nested_value(run, 'placement', 'makespan'),
    'peak_memory': _peak_memory,
    'bytes_up': _uploaded_bytes,
    'bytes_down': _downloaded_bytes,
    'first_layer_gradient': first_to_last,
    'gradient_error': lambda run: resilience(run, 'relative'),
    'gradient_angle': lambda run: resilience(run, 'degrees'),
    'leeway': lambda run: resilience(run, 'leeway'),
    'attack_success_rate': _attack_success_rate,
}
"""The functions for the metrics that are more than one value of the summary."""

FIGURES: Final[Mapping[str, Callable[[Run], float]]] = {
    name: partial(value_of, name) for name in MEASURES
}
"""The function that reads each primary metric from a run."""
