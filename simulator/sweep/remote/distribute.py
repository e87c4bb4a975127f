"""Submit runs to a Dask cluster and store their results locally."""

from __future__ import annotations

import json
import sys
from collections.abc import Generator, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass, replace
from itertools import count
from pathlib import Path
from queue import Queue
from typing import Any
from uuid import uuid4

from simulator.diagnostics.errors import BosphorusError, RunFolderError
from simulator.diagnostics.notices import show_warning
from simulator.recording import Progress, RunFolder
from simulator.recording.curve_points import CurvePoint
from simulator.recording.folder import note
from simulator.recording.lock import FolderBusyError, wait_until_free
from simulator.results.traces import read_manifest
from simulator.sweep.environment import Environment
from simulator.sweep.inputs import stored_result
from simulator.sweep.job import Job, Outcome, Watcher
from simulator.sweep.remote.code_archive import plugin_names, unpack_files
from simulator.sweep.remote.job_archive import archive_of
from simulator.sweep.remote.session import TIMEOUT, Session, connect, use_session
from simulator.sweep.remote.unsent_files import ADVICE, PluginFolders
from simulator.sweep.supervisor import ATTEMPTS

_MAX_TASKS = 20  # per run, in case receiving its input files is what kills the workers


def cluster_environment(address: str, plugins: Sequence[Path] = ()) -> Environment:
    """Query a Dask worker for its library versions and plug-in digests.

    This loads the simulator and *plugins* on one worker, and waits until the cluster has a worker.

    Raises
    ------
    BosphorusError
        If the scheduler is unreachable or loading fails. The message quotes the worker's error.
    """
    with use_session(address, plugins) as session, connect(address) as client:
        if not client.nthreads():
            sys.stderr.write(f'waiting for a worker to join {address} ...\n')
        key = f'bosphorus-{uuid4().hex}'
        future = session.submit(client, session.code, None, key, key, key=key)
        try:
            result = future.result()
        except Exception as error:  # noqa: BLE001 - a task can raise anything
            result = {'setup_error': _describe(error)}
    if 'setup_error' in result:
        raise BosphorusError(f'--on {address}: {_explain_loading(result, plugins)}')
    files = dict(zip(map(Path, plugin_names(plugins)), plugins, strict=True))
    return Environment(**result['environment']).renamed(files)


def _explain_loading(result: dict[str, Any], plugins: Sequence[Path]) -> str:
    """Describe why a worker could not load code that loads on this machine."""
    error = result['setup_error']
    if plugins and 'home' in result:  # the simulator itself has loaded
        error = PluginFolders(plugins, result['home']).localize(error)
        if not result['lacks_module']:
            return f'A Dask worker could not load a plug-in: {error.removesuffix(".")}. {ADVICE}'
    return (
        'A Dask worker could not load the simulator. Install the dependencies of Bosphorus and of '
        f'your plug-ins on all workers. The worker reported: {error}'
    )


def distribute(
    jobs: Sequence[Job],
    watcher: Watcher,
    *,
    address: str,
    plugins: Sequence[Path] = (),
    patience: float = TIMEOUT,
) -> Generator[Outcome, None, None]:
    """Execute *jobs* on a Dask cluster, and yield each outcome after saving its files locally.

    If a worker dies, its run restarts on another one. A run whose process dies is started up to
    `ATTEMPTS` times. A run fails on a worker whose versions differ from those in the run's id.

    Parameters
    ----------
    jobs : sequence of Job
        Jobs whose `spec` is a `RunSpec`.
    watcher : Watcher
    address : str
        The scheduler's address, such as ``tcp://scheduler:8786``.
    plugins : sequence of Path
        Plug-in files to install on the workers.
    patience : float
        Seconds to wait for the scheduler.

    Raises
    ------
    BosphorusError
        If Dask is not installed or the scheduler is unreachable.
    """
    with use_session(address, plugins) as session, closing(connect(address, patience)) as client:
        topic = f'bosphorus_{uuid4().hex}'
        tasks = _Tasks(client, session, topic)
        try:
            for job in jobs:
                tasks.submit(_Submission(job))
            yield from tasks.outcomes(watcher)
        finally:
            with suppress(Exception):  # the cluster may be gone
                tasks.store_finished()
                client.unsubscribe_topic(topic)


@dataclass
class _Submission:
    """A job, with the number of its starts and of its Dask tasks."""

    job: Job
    attempts: int = 0
    tasks: int = 0
    future: Any = None  # Dask cancels a task whose future is dropped


class _Tasks:
    """The Dask tasks of the runs that have not ended."""

    def __init__(self, client: Any, session: Session, topic: str):
        self._client = client
        self._session = session
        self._topic = topic
        self._unsent: set[str] = set()  # the files that have had their warning
        self._code: Any = None
        self._numbers = count()
        self._by_key: dict[str, _Submission] = {}
        self._events: Queue[tuple[str, Any]] = Queue()
        client.subscribe_topic(topic, lambda event: self._events.put(('event', event[1])))

    def submit(self, submission: _Submission) -> None:
        """Create a new task for a run."""
        if self._code is None or self._code.status == 'error':
            # unlike scattered data, a task's result is recomputed if the worker that holds it dies
            key = f'{self._topic}_code-{next(self._numbers)}'
            self._code = self._client.submit(tuple, self._session.code, key=key)
        # Dask groups keys by the part before the hyphen, and queues a group only if it depends on
        # few tasks. Without queuing, a lost worker counts against many runs that never started.
        key = f'{self._topic}-{next(self._numbers)}'
        arguments = self._code, archive_of(submission.job), key, self._topic
        submission.tasks += 1
        submission.future = self._session.submit(
            self._client, *arguments, key=key, retries=ATTEMPTS - 1, pure=False
        )
        self._by_key[key] = submission
        submission.future.add_done_callback(lambda done: self._events.put(('done', done)))

    def outcomes(self, watcher: Watcher) -> Generator[Outcome, None, None]:
        """Forward progress events to *watcher* and yield outcomes until all runs have ended."""
        while self._by_key:
            kind, content = self._events.get()
            key = content['key'] if kind == 'event' else content.key
            if (submission := self._by_key.get(key)) is None:
                continue  # a progress event that arrived after the outcome
            if kind == 'done':
                if _is_blamed_for_waiting(submission):
                    self.submit(self._by_key.pop(key))
                else:
                    outcome = self._store(submission)
                    self._by_key.pop(key).future.release()  # only now, in case of an interrupt
                    yield outcome
            elif 'point' in content:
                watcher.evaluated(submission.job, CurvePoint(**json.loads(content['point'])))
            elif 'progress' not in content:
                submission.attempts += 1
                watcher.started(submission.job, submission.attempts)
            elif submission.attempts:
                watcher.receive(submission.job, Progress(**content['progress']))

    def store_finished(self) -> None:
        """Store the runs that had finished, but were not yet fetched, when the sweep stopped."""
        finished = [item for item in self._by_key.values() if item.future.status == 'finished']
        for submission in finished:
            self._store(submission)

    def _store(self, submission: _Submission) -> Outcome:
        """Fetch and store the result of a Dask task that has ended."""
        job = submission.job
        attempts = max(submission.attempts, 1)
        try:
            result = submission.future.result()
        except Exception as error:  # noqa: BLE001 - a task can raise anything
            return _failure(job, attempts, f'The Dask task failed: {_describe(error)}')
        sys.stderr.write(result['output'])
        folders = PluginFolders(self._session.plugins, result['home'])
        if 'setup_error' in result:
            cause = folders.explain(result['setup_error'])
            return _failure(
                job, attempts, f'The run could not start on {result["worker"]}: {cause}'
            )
        outcome = _adopt(job, result, attempts)
        unsent = folders.unsent(job.folder, result['lacking'])
        if outcome.error:
            with suppress(RunFolderError):
                if stored := read_manifest(job.folder).get('error'):
                    note(job.folder, error=folders.explain(stored, unsent))
            return replace(outcome, error=folders.explain(outcome.error, unsent))
        if not self._unsent.issuperset(unsent):
            self._unsent.update(unsent)
            show_warning(
                f'warning: A plug-in looked for {unsent[0]}, which was not sent to the worker, so '
                f'the results may differ from local ones. {ADVICE}',
                progress=True,
            )
        return outcome


def _is_blamed_for_waiting(submission: _Submission) -> bool:
    """Return whether Dask has failed a run for more lost workers than have executed it.

    Dask assigns a worker more tasks than it has threads, and counts its loss against all of them.
    """
    from distributed import KilledWorker

    if submission.future.status != 'error' or submission.tasks == _MAX_TASKS:
        return False
    error = submission.future.exception()
    return isinstance(error, KilledWorker) and submission.attempts <= error.allowed_failures


def _adopt(job: Job, result: dict[str, Any], attempts: int) -> Outcome:
    """Store the files that a Dask task has returned, and return the run's outcome."""
    while (summary := stored_result(job)) is None:  # another command may execute the same run
        try:
            RunFolder(job.folder).adopt(unpack_files(result['archive']), attempts)
        except FolderBusyError:
            wait_until_free(job.folder)
        except RunFolderError as error:
            return Outcome.failure(job, result['error'] or str(error))
        else:
            return Outcome(job, result['status'], result['summary'], result['error'])
    return Outcome(job, 'finished', summary, skipped=True)


def _failure(job: Job, attempts: int, message: str) -> Outcome:
    with suppress(RunFolderError):
        RunFolder(job.folder).give_up(job.identity, attempts, message)
    return Outcome.failure(job, message)


def _describe(error: Exception) -> str:
    return str(error) if type(error) is RuntimeError else f'{type(error).__name__}: {error}'
