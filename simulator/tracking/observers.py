"""Pass the evaluations of a sweep to the user's callbacks and to experiment trackers.

Both run in the process that started the sweep, wherever the runs execute.
"""

from __future__ import annotations

import sys
import warnings
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from contextvars import copy_context
from copy import deepcopy
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from time import monotonic
from typing import Any

from bosphorus.simulator.diagnostics.errors import as_sentence
from bosphorus.simulator.diagnostics.messages import Diagnostic
from bosphorus.simulator.diagnostics.notices import BosphorusWarning
from bosphorus.simulator.host.process import owns_process, raised_by_handler
from bosphorus.simulator.recording import Progress
from bosphorus.simulator.recording.curve_points import CurvePoint
from bosphorus.simulator.recording.folder import reason
from bosphorus.simulator.results.traces import Status
from bosphorus.simulator.sweep.events import EvaluationEvent
from bosphorus.simulator.sweep.job import Job, Outcome, Watcher
from bosphorus.simulator.tracking.base import RunDescription, Writer
from bosphorus.simulator.tracking.stored import read_points

WRITE_INTERVAL = 1.0
"""Minimum seconds between two writes to a tracked run."""
OUTAGE_SECONDS = 10.0
"""A tracker that takes this long to fail is not even called to end its open runs."""


@dataclass(frozen=True)
class Observers:
    """The receivers of a sweep's evaluations.

    Attributes
    ----------
    callbacks : sequence of callable
    trackers : sequence of (str, callable)
        The name of each tracker, and a function that creates its writer for a run.
    """

    callbacks: Sequence[Callable[[EvaluationEvent], object]] = ()
    trackers: Sequence[tuple[str, Callable[[RunDescription], Writer]]] = ()

    @classmethod
    def of(
        cls,
        callbacks: Sequence[Callable[[EvaluationEvent], object]],
        track: Sequence[str],
        out: Path,
    ) -> Observers | None:
        """Import the trackers named in *track*. Return None if there is nothing to call."""
        from bosphorus.simulator.tracking import FOLDER, writer_class

        trackers = [
            (name, partial(writer_class(name), folder=out / FOLDER / name))
            for name in dict.fromkeys(track)
        ]
        return cls(callbacks, trackers) if callbacks or trackers else None


@dataclass
class _ActiveRun:
    """The evaluations of a run so far, and its open writers by tracker."""

    description: RunDescription
    points: list[CurvePoint] = field(default_factory=list)
    writers: dict[str, Writer] | None = None
    written: int = 0
    next_write: float = 0.0


@contextmanager
def observing(display: Watcher, observers: Observers, *, progress: bool) -> Iterator[Watcher]:
    """Yield a watcher that extends *display* with *observers*.

    Their failures become Python warnings only after the block, because a warnings filter could turn
    them into errors in the middle of a run. With *progress*, they are also printed at once.
    """
    watcher = _ObservingWatcher(display, observers, progress=progress)
    try:
        yield watcher
    finally:
        watcher.close()
    if not (progress and owns_process()):
        for message in watcher.failures.values():
            warnings.warn(message, BosphorusWarning, stacklevel=7)


class _ObservingWatcher(Watcher):
    """Passes on each evaluation once and in order, although runs restart and messages get lost."""

    def __init__(self, display: Watcher, observers: Observers, *, progress: bool) -> None:
        self.failures: dict[object, Diagnostic] = {}
        self._display = display
        self._observers = observers
        self._progress = progress
        self._runs: dict[Path, _ActiveRun] = {}
        self._unavailable: set[str] = set()  # trackers
        self._context = copy_context()  # outside any run, whose warnings a callback must not join

    def compiling(self) -> AbstractContextManager[object]:
        return self._display.compiling()

    def parallelized(self, processes: int) -> None:
        self._display.parallelized(processes)

    def started(self, job: Job, attempt: int) -> None:
        self._display.started(job, attempt)

    def progressed(self, job: Job, progress: Progress) -> None:
        self._display.progressed(job, progress)
        if (run := self._runs.get(job.folder)) is not None:
            self._write_if_due(run)

    def noticed(self, job: Job, message: Diagnostic) -> None:
        self._display.noticed(job, message)

    def postponed(self, job: Job) -> None:
        self._display.postponed(job)

    def evaluated(self, job: Job, point: CurvePoint) -> None:
        run = self._active(job)
        if point.index > len(run.points):
            return  # `ended` fills the gap from the run's folder
        if point.index < len(run.points):
            if repr(point) == repr(run.points[point.index]):  # NaN has an equal repr
                return
            del run.points[point.index :]  # the run has restarted, with other results
            self._close_writers(run, 'interrupted', {})
        self._add(job, run, point, reused=False)
        self._write_if_due(run)

    def ended(self, outcome: Outcome) -> None:
        job = outcome.job
        run = self._active(job)
        if outcome.status == 'finished':
            for point in self._stored_points(outcome)[len(run.points) :]:
                self._add(job, run, point, reused=outcome.skipped)
            if run.writers is None:
                self._open_writers(run, skip_complete=outcome.skipped)
        self._end(run, outcome.status, outcome.summary)
        del self._runs[job.folder]
        self._display.ended(outcome)

    def close(self) -> None:
        """End the tracked runs that were interrupted."""
        for run in self._runs.values():
            self._end(run, 'interrupted', {})

    def _active(self, job: Job) -> _ActiveRun:
        if job.folder not in self._runs:
            identity = job.identity
            vary = {key: value for key, value in identity.vary.items() if key != 'seed'}
            description = RunDescription(
                identity.id,
                identity.scenario,
                identity.variant,
                vary,
                identity.seed,
                job.spec.resolved,
            )
            self._runs[job.folder] = _ActiveRun(description)
        return self._runs[job.folder]

    def _stored_points(self, outcome: Outcome) -> list[CurvePoint]:
        points: list[CurvePoint] = []
        folder = outcome.job.folder
        subject = f'Reading the evaluations in {folder}'
        is_read = self._attempt(
            folder, subject, 'unobserved', lambda: points.extend(read_points(folder))
        )
        if is_read and outcome.skipped and not points and outcome.summary.get('samples'):
            message = (
                'Callbacks and trackers get no evaluations of reused runs that have '
                '`record.metrics: false`.'
            )
            self._warn(message, message, 'unobserved')
        return points

    def _add(self, job: Job, run: _ActiveRun, point: CurvePoint, *, reused: bool) -> None:
        run.points.append(point)
        description = run.description
        for number, callback in enumerate(self._observers.callbacks):
            event = EvaluationEvent(
                run_id=description.id,
                scenario=description.scenario,
                variant=description.variant,
                seed=description.seed,
                vary=deepcopy(dict(description.vary)),
                folder=job.folder,
                settings=deepcopy(dict(description.settings)),
                index=point.index,
                round=point.round,
                simulated_seconds=point.simulated_seconds,
                epochs=point.epochs,
                metrics=dict(point.metrics),
                reused=reused,
            )
            name = getattr(callback, '__name__', type(callback).__name__)
            subject = f'The callback `{name}` in round {point.round} of {description.name}'
            self._attempt(number, subject, 'callback_failed', partial(callback, event))

    def _open_writers(self, run: _ActiveRun, *, skip_complete: bool = False) -> None:
        writers = run.writers = {}
        run.written = 0

        def open_writer(name: str, create: Callable[[RunDescription], Writer]) -> None:
            writer = create(run.description)
            if not (skip_complete and writer.is_complete()):
                writer.open()
                writers[name] = writer

        for name, create in self._observers.trackers:
            if name not in self.failures:
                self._track(run, name, partial(open_writer, name, create))

    def _write_if_due(self, run: _ActiveRun) -> None:
        if run.written < len(run.points) and monotonic() >= run.next_write:
            self._write(run)
            run.next_write = monotonic() + WRITE_INTERVAL

    def _write(self, run: _ActiveRun) -> None:
        if run.writers is None:
            self._open_writers(run)
        writers = run.writers or {}
        points = run.points[run.written :]
        run.written = len(run.points)
        for name in list(writers):
            writer = writers.pop(name)  # a writer that may have a gap must not get later points
            is_written = False
            try:
                is_written = self._track(run, name, partial(writer.write, points))
            finally:
                if is_written:
                    writers[name] = writer
                else:
                    self._track(run, name, partial(writer.close, 'interrupted', {}))

    def _end(self, run: _ActiveRun, status: Status, summary: dict[str, Any]) -> None:
        if run.written < len(run.points):
            self._write(run)
        self._close_writers(run, status, summary)

    def _close_writers(self, run: _ActiveRun, status: Status, summary: dict[str, Any]) -> None:
        writers = run.writers or {}
        run.writers = None
        run.written = 0
        for name, writer in writers.items():
            self._track(run, name, partial(writer.close, status, summary))

    def _track(self, run: _ActiveRun, name: str, action: Callable[[], object]) -> bool:
        """Call a tracker, unless it is unavailable: its client may retry each call for minutes."""
        if name in self._unavailable:
            return False

        def call() -> None:
            start = monotonic()
            try:
                action()
            except Exception:
                if monotonic() - start > OUTAGE_SECONDS:
                    self._unavailable.add(name)
                raise

        subject = f'Logging {run.description.name} to {name}'
        remedy = (
            f' Later runs are not logged to it. '
            f'Use `bosphorus export --track {name}` to log the stored runs.'
        )
        return self._attempt(name, subject, 'tracker_failed', call, remedy)

    def _attempt(
        self,
        source: object,
        subject: str,
        kind: str,
        action: Callable[[], object],
        remedy: str = '',
    ) -> bool:
        """Call *action* and return whether it succeeded. Warn once per *source* if it did not."""
        try:
            self._context.run(action)
        except (Exception, SystemExit) as error:  # noqa: BLE001 - an observer must not end a run
            if (request := raised_by_handler(error)) is not None:
                raise request from None
            message = f'{subject} failed: {as_sentence(reason(error))} The runs are not affected.'
            self._warn(source, message + remedy, kind)
            return False
        return True

    def _warn(self, source: object, message: str, kind: str) -> None:
        if source not in self.failures:
            self.failures[source] = Diagnostic(message, kind)
            if self._progress:
                sys.stderr.write(f'warning: {message}\n')
