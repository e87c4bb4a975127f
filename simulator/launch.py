"""Helpers for planning and launching runs, shared by the CLI and the Python API."""

from __future__ import annotations

import sys
from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager, nullcontext
from dataclasses import replace
from functools import cache, partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

from bosphorus.simulator.diagnostics.messages import Diagnostic
from bosphorus.simulator.diagnostics.notices import collect_warnings, show_warning
from bosphorus.simulator.host.devices import AUTO
from bosphorus.simulator.results.traces import read_manifests
from bosphorus.simulator.results.unequal_terms import unequal_terms_warnings
from bosphorus.simulator.sweep import Elsewhere, Job, Outcome, Watcher, sweep
from bosphorus.simulator.sweep.devices import assign_devices, other_device_notices
from bosphorus.simulator.sweep.environment import Environment
from bosphorus.simulator.sweep.inputs import is_finished
from bosphorus.simulator.sweep.plan import Planner, plan
from bosphorus.simulator.sweep.reuse import reuse_warnings
from bosphorus.simulator.sweep.worker import JobFilter
from bosphorus.simulator.tracking.observers import Observers, observing

if TYPE_CHECKING:
    from bosphorus.simulator.scenario import RunSpec
    from bosphorus.simulator.signatures import Plugin


_DECLINED = (
    'Some runs were executed in this process, because worker processes loaded different code or '
    'data for their components. Each process imports your script again, so a global variable '
    'differs if it is random, like the initial weights of a PyTorch module, or if it is changed '
    'after import. To run in parallel, create such a value inside the function that uses it, seed '
    'it, or pass it as an option. If you edited an imported file, restart Python.'
)


class _Silent(Watcher):
    """Shows nothing, and collects the messages about runs that restart or cannot resume."""

    def __init__(self) -> None:
        self.restarts: list[str] = []

    def noticed(self, job: Job, message: Diagnostic) -> None:
        if message.kind == 'restarted':
            self.restarts.append(Diagnostic(f'Run {job.identity.id}: {message}', message.kind))
        elif message.kind in ('not_repeatable', 'not_resumable'):
            self.restarts.append(f'{job.identity.scenario}: {message}')


def print_warnings(specs: Sequence[RunSpec]) -> None:
    """Print the assumed network and each distinct warning about a scenario's runs to stderr."""
    from bosphorus.simulator.results.assumed import describe_assumed
    from bosphorus.simulator.scenario.tools.readings import half_read

    if assumed := describe_assumed(spec.assumed for spec in specs):
        sys.stderr.write(f'{specs[0].scenario.name}: Assumed network: {assumed}.\n')
    for message in half_read(specs):
        sys.stderr.write(f'{specs[0].scenario.name}: {message}\n')


def warn_about_memory(
    specs: Sequence[RunSpec], processes: int | None, address: str | None, *, progress: bool = True
) -> None:
    """Warn if a scenario's runs do not fit this machine's memory, with *processes* at once.

    None counts as one process, because `--jobs auto` starts only as many as fit. The memory of
    the workers of a Dask cluster at *address* is unknown.
    """
    if address is not None:
        return
    from bosphorus.simulator.signatures.guard import warn_on_failure
    from bosphorus.simulator.sweep.fit import study_needs

    needs = None
    # The checks have reported the setup's warnings, and a failed estimate must not cost the runs.
    with collect_warnings(propagate=False), warn_on_failure('memory estimate'):
        needs = study_needs(specs, processes or 1)
    if needs and (message := needs.memory_warning()):
        show_warning(f'{specs[0].scenario.name}: {message}', progress=progress)


def warn_about_reuse(
    specs: Sequence[RunSpec], plugins: Sequence[Plugin], *, progress: bool = True
) -> None:
    """Report the components that prevent reuse, and the modules that differ from their files."""
    for message in reuse_warnings(specs, plugins):
        show_warning(message, progress=progress)


def warn_of_unequal_terms(outcomes: Sequence[Outcome], *, progress: bool = True) -> None:
    """Report how the runs of one study treated a user's algorithm and its baselines differently."""
    folders = (outcome.job.folder for outcome in outcomes if outcome.status == 'finished')
    for message in unequal_terms_warnings(manifest for _, manifest in read_manifests(folders)):
        show_warning(message, progress=progress)


def using_cluster(address: str | None, plugins: Sequence[Path]) -> AbstractContextManager[None]:
    """Keep the processes on the Dask cluster at *address*, if any, until a `with` block ends."""
    if address is None:
        return nullcontext()
    from bosphorus.simulator.remote.session import shared_session

    return shared_session(address, plugins)


def planner_for(address: str | None, plugins: Sequence[Path]) -> Planner:
    """Return a planner, which assigns IDs and output folders to local or remote runs.

    An ID depends on library versions, so runs on the Dask cluster at *address* get IDs from its
    workers' versions. The cluster is queried once, and only if some run is not yet stored under its
    local ID.
    """
    if address is None:
        return plan
    from bosphorus.simulator.remote.distribute import cluster_environment

    environment = cache(partial(cluster_environment, address, plugins))

    def plan_remotely(
        specs: Sequence[RunSpec], out: Path, installed: Sequence[Plugin]
    ) -> list[Job]:
        jobs = plan(specs, out, installed)
        if all(map(is_finished, jobs)):
            return jobs
        return plan(specs, out, installed, environment())

    return plan_remotely


def _check_disk(jobs: Sequence[Job]) -> None:
    """Reject the *jobs* before training if their personal models will not fit the disk."""
    from bosphorus.simulator.sweep.fit import require_disk_for_personal_models
    from bosphorus.simulator.sweep.resources import stores_personal_models

    # The models of a finished run are already on the disk.
    new = [
        job for job in jobs if stores_personal_models(job.spec.scenario) and not is_finished(job)
    ]
    if new:
        with collect_warnings(propagate=False):  # the checks have reported those of the setup
            require_disk_for_personal_models([job.spec for job in new], new[0].folder)


def run_jobs(
    jobs: list[Job],
    *,
    processes: int | None,
    address: str | None,
    plugins: Sequence[Path],
    functions: Sequence[Any] = (),
    progress: bool = True,
    as_json: bool = False,
    observers: Observers | None = None,
    table: bool = True,
    device: str = AUTO,
) -> list[Outcome]:
    """Execute *jobs* and return their outcomes in the same order.

    Parameters
    ----------
    jobs : list of Job
    processes : int or None
        Number of local processes; None chooses it automatically.
    address : str or None
        Address of a Dask scheduler to use instead of local processes.
    plugins : sequence of Path
        Plug-in files to install in other processes.
    functions : sequence of callable
        In-memory components to install in other processes.
    progress : bool
        Show progress on stderr.
    as_json : bool
        The caller prints JSON, so limit plain progress output to one line per run.
    observers : Observers, optional
        The callbacks and trackers that receive each evaluation.
    table : bool
        On a terminal, end the progress with a table that has one row per run.
    device : str
        The device on which PyTorch computes.
    """
    from rich.console import Console

    from bosphorus.simulator.runner import execute
    from bosphorus.simulator.sweep.progress import print_results, watching

    jobs = assign_devices(jobs, device, is_local=address is None)
    _check_disk(jobs)
    console = Console(stderr=True, quiet=not progress)
    silent = _Silent()
    display = (
        watching(console, len(jobs), as_json=as_json, jobs=jobs)
        if progress
        else nullcontext(silent)
    )
    with ExitStack() as stack:
        watcher = stack.enter_context(display)
        if observers is not None:
            watcher = stack.enter_context(observing(watcher, observers, progress=progress))
            jobs = [replace(job, observed=True) for job in jobs]
        outcomes = sweep(
            jobs,
            execute,
            processes=processes,
            watcher=watcher,
            prepare=partial(_prepare_worker, plugins, functions),
            elsewhere=_remote_executor(address, plugins),
            memory=run_memory,
        )
    if progress and table and console.is_terminal:
        print_results(console, outcomes)
    for message in dict.fromkeys(silent.restarts):
        show_warning(message, progress=False)
    if any(outcome.declined for outcome in outcomes):
        show_warning(_DECLINED, progress=progress)
    for message in other_device_notices(outcomes, is_local=address is None):
        show_warning(message, progress=progress)
    return outcomes


@contextmanager
def _prepare_worker(files: Sequence[Path], functions: Sequence[Any]) -> Iterator[JobFilter]:
    """Install plug-ins in a worker process, and accept only jobs whose ID describes that code."""
    from bosphorus.simulator.registry.plugins import use_plugins

    with use_plugins(files, functions) as installed:
        environment = Environment.local(installed)
        yield JobFilter(lambda job: environment.fingerprint(job.spec) == job.fingerprint)


def run_memory(jobs: Sequence[Job]) -> float:
    """Estimate the peak memory of the largest job and its input files, without the libraries."""
    from bosphorus.simulator.assembly.inputs import input_files
    from bosphorus.simulator.assembly.setup import build_setup
    from bosphorus.simulator.sweep.resources import run_resources

    largest = 0.0
    for job in {job.configuration: job for job in jobs}.values():
        inputs = sum(file.stat().st_size for file in input_files(job.spec.resolved))
        largest = max(largest, run_resources(build_setup(job.spec.scenario)).memory + inputs)
    return largest


def _remote_executor(address: str | None, plugins: Sequence[Path]) -> Elsewhere | None:
    if address is None:
        return None
    from bosphorus.simulator.remote import distribute

    return partial(distribute, address=address, plugins=plugins)
