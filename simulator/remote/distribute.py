"""Submit runs to a Dask cluster and store their results locally."""

from __future__ import annotations

import json
import sys
from collections.abc import Generator, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass, replace
from itertools import count
from pathlib import Path
from queue import Empty, Queue
from typing import Any
from uuid import uuid4

from bosphorus.simulator.diagnostics.errors import BosphorusError, RunFolderError
from bosphorus.simulator.diagnostics.notices import plural, show_warning
from bosphorus.simulator.recording import Progress, RunFolder
from bosphorus.simulator.recording.curve_points import CurvePoint
from bosphorus.simulator.recording.folder import note
from bosphorus.simulator.recording.lock import FolderBusyError, wait_until_free
from bosphorus.simulator.remote.code_archive import plugin_names, unpack_files
from bosphorus.simulator.remote.job_archive import archive_of, lay_out_inputs
from bosphorus.simulator.remote.session import TIMEOUT, Session, connect, use_session
from bosphorus.simulator.remote.unsent_files import ADVICE, PluginFolders
from bosphorus.simulator.remote.waiting import POLL_SECONDS, WorkerWatch, fetch_result
from bosphorus.simulator.results.traces import read_manifest
from bosphorus.simulator.sweep.environment import Environment
from bosphorus.simulator.sweep.inputs import stored_result
from bosphorus.simulator.sweep.job import Job, Outcome, Watcher
from bosphorus.simulator.sweep.progress import label
from bosphorus.simulator.sweep.supervisor import ATTEMPTS
from bosphorus.simulator.units import format_bytes

_MAX_TASKS = 20  # per run, in case workers keep dying before they can start it
_MIN_RESTARTS = 3  # Dask's default. A lower `allowed-failures` is not meant for retired workers.


def cluster_environment(address: str, plugins: Sequence[Path] = ()) -> Environment:
    """Query a Dask worker for its library versions and plug-in digests.

    This loads the simulator and *plugins* on one worker, and waits until the cluster has a worker.

    Raises
    ------
    BosphorusError
        If the scheduler is unreachable or loading fails. The message quotes the worker's error.
    """
    with use_session(address, plugins) as session, connect(address) as client:
        workers = WorkerWatch(client, address)
        key = f'bosphorus-{uuid4().hex}'
        future = session.submit(client, session.code, None, key, key, key=key)
        try:
            while (result := fetch_result(future)) is None:
                workers.check()
            workers.end_wait()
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

    If a worker dies or retires, its run restarts on another one, and fails if that happens too
    often. Without workers, the sweep waits. A run whose process dies is started up to `ATTEMPTS`
    times. A run fails on a worker whose versions differ from those in the run's id.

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
            for order, job in enumerate(jobs):
                tasks.submit(_Submission(job, order))
            yield from tasks.outcomes(watcher)
        finally:
            with suppress(Exception):  # the cluster may be gone
                tasks.store_finished()
                client.unsubscribe_topic(topic)


@dataclass
class _Submission:
    """A job, with its position in the sweep and the number of its starts and of its Dask tasks."""

    job: Job
    order: int
    attempts: int = 0
    restarts: int = 0  # only those on a worker that was not among `known_workers`
    known_workers: frozenset[str] = frozenset()  # IDs, as of the last such restart
    tasks: int = 0
    future: Any = None  # Dask cancels a task whose future is dropped


class _Tasks:
    """The Dask tasks of the runs that have not ended."""

    def __init__(self, client: Any, session: Session, topic: str):
        self._client = client
        self._session = session
        self._topic = topic
        self._workers = WorkerWatch(client, session.address)
        self._unsent: set[str] = set()  # the files that have had their warning
        self._code: Any = None
        self._numbers = count()
        self._by_key: dict[str, _Submission] = {}
        self._lost: list[Any] = []  # futures whose result left with a worker; Dask repeats them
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
        layout = lay_out_inputs(submission.job)
        inputs = self._session.send_files(layout.files)
        arguments = self._code, archive_of(submission.job, sent=layout), key, self._topic
        submission.tasks += 1
        submission.future = self._session.submit(
            self._client,
            *arguments,
            inputs=inputs,
            key=key,
            retries=ATTEMPTS - 1,
            pure=False,
            # A restart goes first, or it could always get the end of a worker's lifetime.
            priority=-submission.order,
        )
        self._by_key[key] = submission
        submission.future.add_done_callback(lambda done: self._events.put(('done', done)))

    def outcomes(self, watcher: Watcher) -> Generator[Outcome, None, None]:
        """Forward progress events to *watcher* and yield outcomes until all runs have ended."""
        while self._by_key:
            kind, content = self._next_event()
            key = content['key'] if kind == 'event' else content.key
            if (submission := self._by_key.get(key)) is None:
                continue  # a progress event that arrived after the outcome
            outcome = None
            if kind == 'event':
                outcome = self._receive(submission, content, watcher)
            elif _is_blamed_for_waiting(submission):
                self.submit(self._by_key.pop(key))
            elif (outcome := self._store(submission)) is None:
                self._lost.append(submission.future)
            if outcome is not None:
                self._by_key.pop(key).future.release()  # only now, in case of an interrupt
                yield outcome

    def _next_event(self) -> tuple[str, Any]:
        while True:
            for future in self._lost:  # a new callback would fire at once, before they are done
                if future.done():
                    self._lost.remove(future)
                    return 'done', future
            with suppress(Empty):
                return self._events.get(timeout=POLL_SECONDS)
            self._workers.check()

    def _receive(
        self, submission: _Submission, event: dict[str, Any], watcher: Watcher
    ) -> Outcome | None:
        """Handle an event from a worker, and return an outcome if it ends the run."""
        if 'point' in event:
            watcher.evaluated(submission.job, CurvePoint(**json.loads(event['point'])))
        elif 'progress' in event:
            if submission.attempts:
                watcher.receive(submission.job, Progress(**event['progress']))
        elif 'memory' in event:
            self._warn_of_memory(submission.job, *event['memory'])
        else:
            self._workers.end_wait()
            if submission.attempts and not self._admit_restart(submission, event['worker_id']):
                return _fail_for_lost_workers(submission)
            submission.attempts += 1
            watcher.started(submission.job, submission.attempts)
        return None

    def _admit_restart(self, submission: _Submission, worker: str) -> bool:
        """Count a run's restart on the *worker* with this ID, and return whether it may continue.

        Dask counts only workers that die. On those that retire, as with ``--lifetime``, it would
        restart a long run forever. Workers that are connected at the same time count once, because
        even a short run can move through many of them when they retire in quick succession.
        """
        if worker in submission.known_workers:
            return True
        allowed_failures, connected = self._client.run_on_scheduler(
            lambda dask_scheduler: (
                dask_scheduler.allowed_failures,
                [state.server_id for state in dask_scheduler.workers.values()],
            )
        )
        submission.known_workers = frozenset([worker, *connected])
        submission.restarts += 1
        return submission.restarts <= max(_MIN_RESTARTS, int(allowed_failures))

    def _warn_of_memory(self, job: Job, used: int, limit: int) -> None:
        if not self._session.has_warned_of_memory:
            self._session.has_warned_of_memory = True
            show_warning(
                f'warning: The run {label(job)} has used {format_bytes(used)} so far, more than '
                f"its Dask worker's memory limit of {format_bytes(limit)}. Dask does not apply "
                'that limit to runs, but the machine or the batch job may run out of memory. Start '
                'fewer workers per machine, with a higher `--memory-limit` (`memory` in '
                'dask-jobqueue).',
                progress=True,
            )

    def store_finished(self) -> None:
        """Store the runs that had finished, but were not yet fetched, when the sweep stopped."""
        finished = [item for item in self._by_key.values() if item.future.status == 'finished']
        for submission in finished:
            self._store(submission)

    def _store(self, submission: _Submission) -> Outcome | None:
        """Fetch and store the result of a Dask task that has ended. Return None if it is lost."""
        from distributed import KilledWorker

        job = submission.job
        attempts = max(submission.attempts, 1)
        try:
            result = fetch_result(submission.future)
        except KilledWorker:
            return _fail_for_lost_workers(submission)
        except Exception as error:  # noqa: BLE001 - a task can raise anything
            return _failure(job, attempts, f'The Dask task failed: {_describe(error)}')
        if result is None:
            return None
        sys.stderr.write(result['output'])
        if result['memory']:  # a short run can end before its event
            self._warn_of_memory(job, *result['memory'])
        folders = PluginFolders(self._session.plugins, result['home'])
        if 'setup_error' in result:
            cause = folders.explain(result['setup_error'])
            return _failure(
                job, attempts, f'The run could not start on {result["worker"]}: {cause}'
            )
        outcome = _adopt(job, result, attempts)
        unsent = folders.unsent(job.folder, result['lacking'])
        if outcome.error:
            explained = folders.explain(outcome.error, unsent)
            # The stored error has shortened paths, in which the worker's folders cannot be found.
            with suppress(RunFolderError):
                if read_manifest(job.folder).get('error'):
                    note(job.folder, error=explained.partition('\n')[0])
            return replace(outcome, error=explained)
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


def _fail_for_lost_workers(submission: _Submission) -> Outcome:
    message = (
        f'The run lost its Dask worker too often ({plural(submission.attempts, "start")}). Runs on '
        'Dask take no snapshots, so a run that is longer than the lifetime of a worker never '
        'finishes. Give the workers more time, or use a job array with `--shard`, whose runs '
        'resume. If the workers left before their time limit, check their logs and their memory.'
    )
    return _failure(submission.job, max(submission.attempts, 1), message)


def _failure(job: Job, attempts: int, message: str) -> Outcome:
    with suppress(RunFolderError):
        RunFolder(job.folder).give_up(job.identity, attempts, message)
    return Outcome.failure(job, message)


def _describe(error: Exception) -> str:
    return str(error) if type(error) is RuntimeError else f'{type(error).__name__}: {error}'
