"""Estimate runtime and disk usage by extrapolating from short trial runs."""

from __future__ import annotations

import tempfile
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from time import monotonic
from typing import NamedTuple

from bosphorus.simulator.diagnostics.device_errors import device_advice
from bosphorus.simulator.diagnostics.errors import BosphorusError
from bosphorus.simulator.host.memory import peak_memory
from bosphorus.simulator.recording import Progress, RunFolder
from bosphorus.simulator.recording.folder import reason
from bosphorus.simulator.recording.store import STORE
from bosphorus.simulator.resume.growth import collect_growth
from bosphorus.simulator.sweep.inputs import fresh_spec
from bosphorus.simulator.sweep.job import Execute, Job
from bosphorus.simulator.sweep.single_job import one_thread

MAX_TRIALS = 24
"""Maximum number of configurations to try. The others reuse the preceding estimate."""
LONG_SECONDS = 600.0
"""Duration of a run next to which imports and compilation do not matter."""


class Estimate(NamedTuple):
    """The estimated cost of one run.

    Attributes
    ----------
    seconds : float, optional
        Wall time, or None if the run does not report its progress.
    bytes : float, optional
        Disk space without the model and the snapshots.
    memory : float
        The peak memory of this process if the trial has raised it, and otherwise 0.
    stored_inputs : float
        The bytes of the vectors that `resume.db` would accumulate without a limit.
    replay_seconds : float, optional
        Wall time if the run replays the training of one on another cluster, if it is expected to.
    """

    seconds: float | None
    bytes: float | None
    memory: float = 0.0
    stored_inputs: float = 0.0
    replay_seconds: float | None = None


class TrialTimeout(BaseException):
    """Raised to stop a trial run once it has been timed for long enough.

    It passes through the running program, so an `Exception` would count as a plug-in's error.
    """


@dataclass
class Gauge:
    """A progress callback that times a trial run and stops it after *patience* seconds.

    The time is counted from the run's first progress report.
    """

    patience: float
    started: float = field(default_factory=monotonic)
    first: tuple[float, float] | None = None
    last: tuple[float, float] | None = None
    saving: float | None = None

    def __call__(self, progress: Progress) -> None:
        """Record a progress report.

        Raises
        ------
        TrialTimeout
            When the time is up.
        """
        now = monotonic()
        self.last = (now, progress.share or 0.0)
        self.saving = progress.saving
        if self.first is None:
            self.first = self.last  # earlier costs, such as compiling, occur only once
        elif now - self.first[0] > self.patience:
            raise TrialTimeout

    def whole(self) -> float | None:
        """Extrapolate the run's duration in seconds, or return None if it made no progress."""
        if self.first is None or self.last is None or self.last[1] <= self.first[1]:
            return None
        pace = (self.last[0] - self.first[0]) / (self.last[1] - self.first[1])
        return self.first[0] - self.started + pace * (1 - self.first[1])

    def replay_seconds(self, whole: float | None) -> float | None:
        """Return the duration of a replay of a run that takes *whole* seconds, if it saves any."""
        if whole is None or self.first is None or not self.saving:
            return None
        return whole - self.saving * (whole - (self.first[0] - self.started))


def trial(job: Job, execute: Execute, patience: float = 1.5) -> Estimate:
    """Run *job* briefly in a temporary folder, and extrapolate its runtime and disk usage.

    Raises
    ------
    BosphorusError
        If the run fails.
    """
    spec = fresh_spec(job)
    gauge = Gauge(patience)
    earlier_peak = peak_memory()
    with tempfile.TemporaryDirectory() as place, collect_growth() as growths:
        folder = Path(place) / 'run'
        ended = False
        with suppress(TrialTimeout), one_thread(), RunFolder(folder).writing(job.identity) as run:
            try:
                run.finish(execute(spec, folder, progress=gauge))
            except RuntimeError as error:
                if device_advice(error):  # no bug, so it needs no traceback
                    raise BosphorusError(reason(error)) from error
                raise
            ended = True
        fixed, growing = _written_bytes(folder)
    memory = peak if (peak := peak_memory()) > earlier_peak else 0.0
    stored_inputs = growths[-1].final_bytes if growths else 0.0
    seconds = monotonic() - gauge.started if ended else gauge.whole()
    share = 1.0 if ended else gauge.last[1] if gauge.last else 0.0
    size = fixed + growing / share if share else None
    return Estimate(seconds, size, memory, stored_inputs, gauge.replay_seconds(seconds))


def _written_bytes(folder: Path) -> tuple[int, int]:
    """Return the bytes of a run's folder that are written once, and those that grow with it."""
    fixed = growing = 0
    for path in folder.rglob('*'):
        if not path.is_file() or path.name in (STORE, 'model.npz'):
            continue
        size = path.stat().st_size
        constant = size if path.suffix in ('.json', '.yaml') else 0
        if path.suffix == '.parquet':  # it ends with the length of its schema and a magic number
            constant = min(size, int.from_bytes(path.read_bytes()[-8:-4], 'little'))
        fixed += constant
        growing += size - constant
    return fixed, growing


def estimate(jobs: Sequence[Job], execute: Execute, patience: float = 1.5) -> list[Estimate]:
    """Estimate the runtime and disk usage of each job.

    Runs that differ only in their seed share one trial.

    Parameters
    ----------
    jobs : sequence of Job
    execute : Execute
    patience : float
        Maximum duration of a trial, in seconds.
    """
    configurations = list(dict.fromkeys(job.configuration for job in jobs))
    step = -(-len(configurations) // MAX_TRIALS) or 1
    estimates: dict[str, Estimate] = {}
    for number, configuration in enumerate(configurations):
        if number % step:
            estimates[configuration] = estimates[configurations[number - number % step]]
            continue
        job = next(job for job in jobs if job.configuration == configuration)
        measured = trial(job, execute, patience)
        if not estimates and (measured.seconds or 0.0) < LONG_SECONDS:
            # A second trial keeps imports and compilation out of the first estimate.
            measured = trial(job, execute, patience)._replace(memory=measured.memory)
        estimates[configuration] = measured
    return [estimates[job.configuration] for job in jobs]


def total_seconds(estimates: Sequence[Estimate], processes: int) -> float | None:
    """Estimate the wall-clock time of a sweep that uses the given number of processes.

    Return None if the duration of any run is unknown.

    Examples
    --------
    >>> total_seconds([Estimate(3.0, 1.0), Estimate(1.0, 1.0), Estimate(1.0, 1.0)], 2)
    3.0
    """
    durations = [run.seconds for run in estimates if run.seconds is not None]
    if len(durations) < len(estimates):
        return None
    return max(sum(durations) / processes, max(durations, default=0.0))
