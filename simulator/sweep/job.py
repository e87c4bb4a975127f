"""Data types for sweeps: jobs, outcomes and progress watchers."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any, Protocol

from bosphorus.simulator.diagnostics.messages import Diagnostic
from bosphorus.simulator.diagnostics.notices import stored_warnings
from bosphorus.simulator.diagnostics.study import StudyWarnings
from bosphorus.simulator.host.devices import AUTO
from bosphorus.simulator.recording import Identity, Progress
from bosphorus.simulator.recording.curve_points import CurvePoint
from bosphorus.simulator.results.traces import SUMMARY, Status

if TYPE_CHECKING:
    from bosphorus.simulator.resume.sharing import SharedTraining


class Execute(Protocol):
    """The signature of a function that executes one run, such as `runner.execute`."""

    def __call__(
        self,
        spec: Any,
        folder: Path,
        *,
        progress: Callable[[Progress], None] | None,
        evaluated: Callable[[CurvePoint], None] | None = None,
        shared: SharedTraining | None = None,
    ) -> dict[str, Any]:
        """Run *spec*, write its traces and model to *folder*, and return its metrics."""


@dataclass(frozen=True)
class Job:
    """A run that is ready to execute, with its ID and its output folder.

    Attributes
    ----------
    spec : object
        The first argument of `Execute`. It must be picklable.
    folder : Path
        The run's output folder.
    identity : Identity
        The run's ID and labels, as stored in its manifest.
    fingerprint : tuple of str
        The library versions and plug-in digests from which the ID was computed.
    observed : bool
        Whether the run reports each evaluation to the watcher.
    token : str
        A random string that differs between requests with plug-ins.
    sweep_files, cluster_files : frozenset of str
        The real paths of the input files that any run of the scenario names, and of those in its
        `cluster`.
    is_successor : bool
        Whether the ID was derived from that of a stored run whose logged inputs have changed.
    device : str
        The device on which PyTorch computes, as in ``--device``.
    gpus : tuple of str
        The GPUs of which a worker process gets one. It is empty if the run uses none.
    shared : SharedTraining, optional
        Connects the run to those that differ only in their cluster.
    """

    spec: Any
    folder: Path
    identity: Identity
    fingerprint: tuple[str, ...] = ()
    observed: bool = False
    token: str = ''
    sweep_files: frozenset[str] = frozenset()
    cluster_files: frozenset[str] = frozenset()
    is_successor: bool = False
    device: str = AUTO
    gpus: tuple[str, ...] = ()
    shared: SharedTraining | None = None

    @property
    def configuration(self) -> str:
        """A key shared by runs that differ only in their seed."""
        varied = {key: value for key, value in self.identity.vary.items() if key != 'seed'}
        return f'{self.identity.scenario}/{self.identity.variant}/{varied}'

    @property
    def described(self) -> dict[str, Any]:
        """The run's variant, ID, folder and `vary` values as a JSON-serializable dict."""
        return {
            'variant': self.identity.variant,
            'id': self.identity.id,
            'folder': str(self.folder),
            'vary': dict(self.identity.vary),
        }


@dataclass(frozen=True)
class Outcome:
    """The result of a job: its status, summary metrics and error message, if any.

    Attributes
    ----------
    job : Job
    status : Status
        `'finished'` or `'failed'`. Inside a sweep, `'running'` means that another process is
        executing the run.
    summary : dict
        The content of `summary.json`. For a failed run, every metric is null.
    error : str, optional
        Why the run failed, followed by the traceback through the user's code.
    skipped : bool
        Whether the run was already finished and was not executed again.
    declined : bool
        Whether a worker process declined the run, because it had loaded different code.
    """

    job: Job
    status: Status
    summary: dict[str, Any] = field(default_factory=dict)
    error: str | None = None
    skipped: bool = False
    declined: bool = False

    @classmethod
    def failure(cls, job: Job, error: str) -> Outcome:
        """Return the outcome of a run that failed because of *error*."""
        return cls(job, 'failed', {**dict.fromkeys(SUMMARY), 'status': 'failed'}, error)


class Watcher:
    """The base class for observers of a sweep's progress.

    Its methods do nothing by default.
    """

    def compiling(self) -> AbstractContextManager[object]:
        """Return a context manager that wraps the JIT compilation of the simulation kernel."""
        return nullcontext()

    def paused(self) -> AbstractContextManager[object]:
        """Return a context manager in which the watcher runs no thread, which permits a fork."""
        return nullcontext()

    def parallelized(self, processes: int) -> None:
        """Handle the event that the sweep switches from serial to parallel execution."""

    def started(self, job: Job, attempt: int) -> None:
        """Handle the event that *job* starts or restarts.

        Attempts are counted from 1.
        """

    def progressed(self, job: Job, progress: Progress) -> None:
        """Handle a progress report from *job*.

        Reports arrive at most a few times per second.
        """

    def evaluated(self, job: Job, point: CurvePoint) -> None:
        """Handle an evaluation of an observed *job*. A run that restarts repeats its points."""

    def noticed(self, job: Job, message: Diagnostic) -> None:
        """Handle a message about resuming or compiling *job*. `Progress` lists the kinds."""

    def receive(self, job: Job, message: Progress | CurvePoint) -> None:
        """Pass a message from a running *job* to `progressed`, `evaluated` or `noticed`."""
        if isinstance(message, CurvePoint):
            self.evaluated(job, message)
        elif message.notice:
            self.noticed(job, Diagnostic(message.notice, message.notice_kind))
        else:
            self.progressed(job, message)

    def postponed(self, job: Job) -> None:
        """Handle the event that *job* has not started, because another process is executing it."""

    def ended(self, outcome: Outcome) -> None:
        """Handle the event that a run finishes, fails or is skipped."""


def study_warnings(outcomes: Iterable[Outcome]) -> StudyWarnings:
    """Return the filter for the warnings of a study whose runs have ended."""
    return StudyWarnings(
        (
            outcome.job.identity.variant,
            getattr(outcome.job.spec, 'resolved', {}),
            [*getattr(outcome.job.spec, 'warnings', ()), *stored_warnings(outcome.summary)],
        )
        for outcome in outcomes
        if outcome.status != 'failed'
    )
