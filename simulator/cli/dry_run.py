"""`bosphorus run --dry-run`: list the planned runs with their estimated time, memory and disk."""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import replace
from pathlib import Path
from threading import Timer
from typing import TYPE_CHECKING, Any, NamedTuple

import click

if TYPE_CHECKING:
    from bosphorus.simulator.scenario import RunSpec
    from bosphorus.simulator.sweep import Job
    from bosphorus.simulator.sweep.estimate import Estimate
    from bosphorus.simulator.sweep.resources import Resources


MAX_SHOWN = 40
SILENT_SECONDS = 5.0  # a longer trial announces itself


class _Phase(NamedTuple):
    """Runs that share a number of processes. A phase starts when the previous one has ended."""

    estimates: Sequence[Estimate]
    processes: int


def trials_of(loaded: Sequence[Sequence[RunSpec]]) -> list[tuple[int, float]]:
    """Return the hyperparameter search budget (trial counts and lengths) for all scenarios.

    Each item describes one rung of successive halving, as a tuple (number of trials, trial length
    as a fraction of a full run).
    """
    from bosphorus.simulator.sweep.search import rungs_of

    return [rung for specs in loaded for rung in rungs_of(specs)]


def show_plan(
    jobs: Sequence[Job],
    processes: int | None,
    *,
    as_json: bool,
    trials: Sequence[tuple[int, float]] = (),
    is_local: bool = True,
) -> None:
    """Print the planned runs with their estimated runtime, memory and disk usage.

    Nothing is stored. Finished runs are excluded from the estimates. For the others, one run per
    configuration is started and stopped after a second or two. The time of a search trial is the
    mean run time scaled by the trial's relative length.

    Parameters
    ----------
    jobs : sequence of Job
        Their plug-ins must be installed.
    processes : int or None
        None predicts the automatic choice.
    as_json : bool
    trials : sequence of (int, float)
        The result of `trials_of`.
    is_local : bool
        Whether the runs must fit on this machine.
    """
    from bosphorus.simulator.sweep.estimate import total_seconds
    from bosphorus.simulator.sweep.fit import StudyNeeds, rough_bytes
    from bosphorus.simulator.sweep.inputs import is_finished

    todo = [job for job in jobs if not is_finished(job)]
    if not is_local:  # a remote worker has no stored runs to replay
        todo = [replace(job, shared=None) for job in todo]
    estimates, resources, lent = _estimate_all(todo)
    phases = _phases(todo, estimates, processes)
    seconds = _sum([total_seconds(phase.estimates, phase.processes) for phase in phases])
    at_once = max(phase.processes for phase in phases)
    needs = StudyNeeds(resources, at_once, todo[0].folder if todo else Path(), lent)
    disk = None if any(run.bytes is None for run in estimates.values()) else needs.disk
    for message in needs.warnings() if is_local else ():
        click.echo(f'warning: {message}', err=True)
    if as_json:
        runs = [_describe_job(job, estimates.get(job.folder)) for job in jobs]
        plan = {'runs': runs, 'seconds': seconds, 'bytes': disk, 'trials': _count(trials)}
        click.echo(json.dumps(plan | {'memory': needs.memory}))
        return
    _show(jobs, estimates)
    done = len(jobs) - len(todo)
    click.echo(
        f'{len(jobs)} runs, {done} already finished; about {_time(seconds)} in '
        f'{_describe_processes(phases)}, {rough_bytes(needs.memory)} of memory, '
        f'{_size(disk)} on disk'
    )

    if trials:
        full_runs = sum(count * share for count, share in trials)
        mean = seconds / len(todo) if seconds and todo else None
        trial_bytes = _count(trials) * disk / len(todo) if disk and todo else None
        trial_seconds = full_runs * mean if mean else None
        click.echo(
            f'plus {_count(trials)} search trials, equivalent to about '
            f'{full_runs:.3g} runs ({_time(trial_seconds)}), {_size(trial_bytes)} on disk'
        )


def _estimate_all(jobs: Sequence[Job]) -> tuple[dict[Path, Estimate], list[Resources], float]:
    """Return each job's cost by its folder, each job's needs, and the peak bytes of loans."""
    from bosphorus.simulator.assembly.setup import build_setup
    from bosphorus.simulator.host.memory import total_memory
    from bosphorus.simulator.sweep.estimate import Estimate, estimate
    from bosphorus.simulator.sweep.resources import run_resources
    from bosphorus.simulator.sweep.shared_training import Trainings
    from bosphorus.simulator.sweep.workload import GradientTimer, has_long_rounds

    predicted: dict[str, Resources] = {}
    measured: dict[str, Estimate] = {}
    timer = GradientTimer()
    for configuration, job in {job.configuration: job for job in jobs}.items():
        with _announcing(job.spec, 'its dataset and model'):
            setup = build_setup(job.spec.scenario)
            predicted[configuration] = run_resources(setup)
            if predicted[configuration].process_memory > total_memory():
                measured[configuration] = Estimate(None, 0.0)  # a trial would exhaust the memory
            elif has_long_rounds(setup):
                # A module may train only within its algorithm. A trial reports any real error.
                with suppress(Exception):
                    measured[configuration] = timer.estimate(setup)
            del setup  # its dataset would count as memory of the trials
    tried = [job for job in jobs if job.configuration not in measured]
    for job, trial in zip(tried, estimate(tried, _execute_announced), strict=True):
        measured[job.configuration] = trial
    estimates = {}
    resources = []
    lent = {}
    trainings = Trainings(jobs)
    replaying = trainings.expected_replays()
    for job in jobs:
        trial = measured[job.configuration]
        is_replay = job.folder in replaying and trial.replay_seconds is not None
        replay_seconds = trial.replay_seconds if is_replay else None
        resources.append(run := predicted[job.configuration].after_trial(trial))
        if trial.replay_seconds is not None and not 0 < run.snapshot <= run.max_kept:
            lent[job.folder] = predicted[job.configuration].snapshot
        disk = None if trial.bytes is None else run.disk
        estimates[job.folder] = Estimate(
            replay_seconds or trial.seconds, disk, run.process_memory, replay_seconds=replay_seconds
        )
    return estimates, resources, trainings.peak_lent_bytes(lent)


def _execute_announced(spec: RunSpec, folder: Path, **callbacks: Any) -> dict[str, Any]:
    from bosphorus.simulator.runner import execute

    with _announcing(spec, 'the first evaluation and two rounds of a trial run'):
        return execute(spec, folder, **callbacks)


@contextmanager
def _announcing(spec: RunSpec, awaited: str) -> Iterator[None]:
    """Print what a `with` block is waiting for, if it takes long."""
    message = f'{spec.variant or spec.scenario.name}: waiting for {awaited} ...'
    timer = Timer(SILENT_SECONDS, click.echo, [message], {'err': True})
    timer.start()
    try:
        yield
    finally:
        timer.cancel()
        timer.join()


def _phases(
    jobs: Sequence[Job], estimates: dict[Path, Estimate], processes: int | None
) -> list[_Phase]:
    """Split the runs as a sweep does: without *processes*, those that use a GPU run first."""
    from bosphorus.simulator.launch import run_memory
    from bosphorus.simulator.sweep.parallelism import gpu_processes, split_by_device

    if processes or not jobs:
        return [_Phase(list(estimates.values()), processes or 1)]
    on_gpu, on_cpu = split_by_device(jobs)
    phases = []
    if on_gpu:
        costs = [estimates[job.folder] for job in on_gpu]
        phases.append(_Phase(costs, gpu_processes(on_gpu, run_memory)))
    if on_cpu:
        costs = [estimates[job.folder] for job in on_cpu]
        phases.append(_Phase(costs, _cpu_processes(on_cpu, costs)))
    return phases


def _describe_processes(phases: Sequence[_Phase]) -> str:
    first, *others = (phase.processes for phase in phases)
    text = f'{first} process{"es" if first > 1 else ""}'
    return f'{text} on GPUs and then {others[0]} on the CPU' if others else text


def _cpu_processes(jobs: Sequence[Job], estimates: Sequence[Estimate]) -> int:
    from bosphorus.simulator.launch import run_memory
    from bosphorus.simulator.sweep.parallelism import Duration, process_limit, useful_processes
    from bosphorus.simulator.sweep.starter import expects_fork

    durations = [run.seconds for run in estimates if run.seconds is not None]
    if not durations:
        return 1
    mean = sum(durations) / len(durations)
    limit = process_limit(run_memory(jobs))
    return useful_processes(len(jobs), Duration(mean, mean), limit, forks=expects_fork(jobs))


def _count(trials: Sequence[tuple[int, float]]) -> int:
    return sum(count for count, _ in trials)


def _show(jobs: Sequence[Job], estimates: dict[Path, Estimate]) -> None:
    from bosphorus.simulator.cli.tables import show_table
    from bosphorus.simulator.sweep.progress import label

    rows = []
    for job in jobs[:MAX_SHOWN]:
        cost = estimates.get(job.folder)
        cells = ['already finished', '', '', ''] if cost is None else _cells(cost)
        rows.append([job.identity.scenario, label(job), job.identity.id, *cells])
    show_table(['scenario', 'run', 'id', 'state', 'time', 'memory', 'disk'], rows)
    if len(jobs) > MAX_SHOWN:
        click.echo(f'... and {len(jobs) - MAX_SHOWN} more')


def _cells(cost: Estimate) -> list[str]:
    from bosphorus.simulator.sweep.fit import rough_bytes

    state = 'pending' if cost.replay_seconds is None else 'pending, replays'
    return [state, _time(cost.seconds), rough_bytes(cost.memory), _size(cost.bytes)]


def _describe_job(job: Job, cost: Estimate | None) -> dict[str, Any]:
    return {
        **job.described,
        'finished': cost is None,
        'replays': cost is not None and cost.replay_seconds is not None,
        'seconds': cost.seconds if cost else None,
        'bytes': cost.bytes if cost else None,
        'memory': cost.memory if cost else None,
    }


def _sum(values: Sequence[float | None]) -> float | None:
    known = [value for value in values if value is not None]
    return sum(known) if len(known) == len(values) else None


def _time(seconds: float | None) -> str:
    if seconds is None:
        return 'unknown'
    if seconds < 120:
        return f'{seconds:.3g} s'
    return f'{seconds / 60:.3g} min' if seconds < 7200 else f'{seconds / 3600:.3g} h'


def _size(size: float | None) -> str:
    from bosphorus.simulator.units import format_bytes

    return 'unknown' if size is None else format_bytes(float(size))
