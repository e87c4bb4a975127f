"""The Dask task that executes one run on a worker.

It unpacks the code, executes the run in a subprocess, and returns the run folder. The subprocess
stays for the session's next run, because it takes much longer to start than a small run does.

This module is pickled by value for workers that do not have Bosphorus, so it may import only the
standard library and Dask.
"""

from __future__ import annotations

import asyncio
import hashlib
import io
import json
import os
import shutil
import subprocess
import sys
import tempfile
import threading
import time
import zipfile
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import Any

MARKER = 'bosphorus-message '
"""Prefix that distinguishes the subprocess's messages from its start-up output."""
MAX_OUTPUT = 100_000
"""Bytes of a run's printed output that are returned, counted from the end."""
MAX_ERROR_LINES = 20
"""Lines of output that are quoted when the subprocess dies, counted from the end."""
CANCEL_INTERVAL = 0.25
"""Seconds between two checks of whether the client still wants the run."""
IDLE_SECONDS = 20.0
"""Time after which an unused subprocess is ended, because a killed client cannot ask for that."""
EXIT_SECONDS = 2.0
"""Time that a subprocess gets to exit in order."""

_PRINT_DIGEST = (
    'import bosphorus, simulator.recording.identity as i; print(i.source_digest().hex())'
)


def run_task(
    code: tuple[str, bytes], job: bytes | None, key: str, topic: str, session: str = ''
) -> dict[str, Any]:
    """Execute a run on a Dask worker, and return its outcome, output and zipped folder.

    Parameters
    ----------
    code : (digest, archive)
        See `CodeArchive`.
    job : bytes or None
        A zip file with ``job.pickle`` and the input files. None returns the worker's environment.
    key : str
        Identifies the run in progress events.
    topic : str
        The Dask event topic that the client subscribes to.
    session : str
        Runs of one session have the same code, and share subprocesses. By default, none do.

    Raises
    ------
    RuntimeError
        If the subprocess died. Dask then retries the task.
    """
    home = _unpack_code(*code)
    worker = _worker()
    session = session or key
    # inside the worker's own folder, which Dask cleans up if the worker is killed
    with tempfile.TemporaryDirectory(dir=worker.local_directory) as temporary:
        place = Path(temporary)
        if job is not None:
            _unpack(job, place)
            worker.log_event(topic, {'key': key})
        idle = (process for process in _processes(worker).copy() if process.reserve(session))
        process = next(idle, None) or _Process(worker, home, session)
        result = process.execute(None if job is None else temporary, key, topic)
        archive = _pack(place / 'folder')
    return {**result, 'archive': archive, 'worker': worker.address, 'home': str(home)}


async def end_session(session: str, dask_worker: Any) -> None:
    """End this worker's subprocesses of a session, and wait for them."""
    own = [process for process in _processes(dask_worker).copy() if process.session == session]
    await asyncio.gather(*(asyncio.to_thread(process.end) for process in own))


def _processes(worker: Any) -> set[_Process]:
    """Return a worker's subprocesses. Each task has its own copy of this module's globals."""
    processes: set[_Process] = vars(worker).setdefault('bosphorus_processes', set())
    return processes


class _Process:
    """A subprocess that executes the runs of one session, one at a time.

    It is reserved for its creator at first. Only the thread that has reserved it reads from it.
    """

    def __init__(self, worker: Any, home: Path, session: str):
        self.session = session
        self._worker = worker
        self._key: str | None = None  # of the task that it is executing
        self._last_used = time.monotonic()
        self._reserved = threading.Lock()
        self._reserved.acquire()
        environment = {**os.environ, 'BOSPHORUS_CODE': str(home), 'PYTHONIOENCODING': 'utf-8'}
        if not _is_installed(home):
            folders = [str(home), os.environ.get('PYTHONPATH', '')]
            environment['PYTHONPATH'] = os.pathsep.join(filter(None, folders))
        self._log = tempfile.TemporaryFile(buffering=0, dir=worker.local_directory)  # noqa: SIM115
        self._inputs = tempfile.mkdtemp(prefix='bosphorus-inputs-', dir=worker.local_directory)
        # It exits when its stdin closes, and so also when the worker dies.
        self._child: Any = subprocess.Popen(
            [sys.executable, '-P', '-m', 'simulator.sweep.remote.run_job', self._inputs],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=self._log,
            env=environment,
        )
        _processes(worker).add(self)
        threading.Thread(target=self._watch, daemon=True).start()

    def reserve(self, session: str) -> bool:
        """Reserve the process for one `execute`, if it belongs to *session* and is idle."""
        is_usable = session == self.session and self._child.poll() is None
        return is_usable and self._reserved.acquire(blocking=False)

    def execute(self, place: str | None, key: str, topic: str) -> dict[str, Any]:
        """Execute the job in *place*, forward its progress, and return its result and output."""
        self._key = key
        try:
            with suppress(OSError):  # its death is reported below
                self._child.stdin.write(f'{json.dumps(place)}\n'.encode())
                self._child.stdin.flush()
            if (result := _read_messages(self._child.stdout, key, topic)) is None:
                raise RuntimeError(self._describe_death())
            # What the plug-ins print as they load is returned with the first run.
            return {**result, 'output': '' if place is None else self._take_output()}
        except BaseException:
            self.end()  # the next run must not get the messages of this one
            raise
        finally:
            self._key = None
            self._last_used = time.monotonic()
            self._reserved.release()

    def end(self) -> None:
        """Make the process exit, and wait for it. An idle one may close its plug-ins' files."""
        with suppress(OSError):
            self._child.stdin.close()
        with suppress(subprocess.TimeoutExpired):
            self._child.wait(0 if self._key else EXIT_SECONDS)
        self._child.kill()
        self._child.wait()
        shutil.rmtree(self._inputs, ignore_errors=True)

    def _watch(self) -> None:
        """End the process when the client has left, because Dask cannot stop a running task."""
        while True:
            task = self._worker.state.tasks.get(self._key)
            if task is not None and task.state == 'cancelled':
                self._child.kill()
            is_unused = time.monotonic() - self._last_used > IDLE_SECONDS
            has_ended = self._child.poll() is not None
            if (is_unused or has_ended) and self._reserved.acquire(blocking=False):
                break
            time.sleep(CANCEL_INTERVAL)
        self.end()
        self._child.stdout.close()
        self._log.close()
        _processes(self._worker).discard(self)

    def _take_output(self) -> str:
        self._log.seek(max(0, self._log.seek(0, os.SEEK_END) - MAX_OUTPUT))
        printed = self._log.read().decode(errors='replace')
        self._log.seek(0)  # the subprocess shares this position
        self._log.truncate()
        return printed

    def _describe_death(self) -> str:
        summary = f'The process on {self._worker.address} exited with code {self._child.wait()}'
        lines = self._take_output().strip().splitlines()[-MAX_ERROR_LINES:]
        return '\n'.join([f'{summary}: {lines[-1]}', *lines]) if lines else f'{summary}.'


def _read_messages(lines: Iterable[bytes], key: str, topic: str) -> dict[str, Any] | None:
    for line in lines:
        if line.startswith(MARKER.encode()):
            message = json.loads(line[len(MARKER) :])
            if 'result' in message:
                return dict(message['result'])
            _worker().log_event(topic, {'key': key, **message})
    return None


def _worker() -> Any:
    from distributed import get_worker

    return get_worker()


def _unpack_code(digest: str, archive: bytes) -> Path:
    """Unpack the code archive unless this machine already has it, and return its folder.

    Runs that use the same folder share a compiled kernel.
    """
    user = os.getuid() if hasattr(os, 'getuid') else None
    home = Path(tempfile.gettempdir()).resolve() / f'bosphorus-{user}-{digest}'
    if not home.exists():
        fresh = Path(tempfile.mkdtemp(prefix='bosphorus-code-'))
        _unpack(archive, fresh)
        try:
            fresh.rename(home)
        except OSError:  # another task was faster
            shutil.rmtree(fresh, ignore_errors=True)
    if user is not None and home.lstat().st_uid != user:
        raise RuntimeError(
            f'The code folder {home} belongs to another user. Set `TMPDIR` on the workers to '
            'a private folder.'
        )
    return home


def _is_installed(home: Path) -> bool:
    """Return whether the Bosphorus installed on this worker matches the code sent by the client.

    *home* is the folder into which the client's code was unpacked. A matching installation is
    preferred because its kernel may already be compiled.
    """
    interpreter = f'{sys.executable} {os.environ.get("PYTHONPATH")}'
    note = home / f'installed-{hashlib.sha256(interpreter.encode()).hexdigest()[:16]}.txt'
    # A positive answer is not cached, because the installation may be upgraded later.
    if note.exists():
        return False
    command = [sys.executable, '-P', '-c', _PRINT_DIGEST]
    answer = subprocess.run(command, capture_output=True, check=False).stdout.split()
    if answer[-1:] == [(home / 'source.txt').read_bytes()]:
        return True
    note.touch()
    return False


def _unpack(archive: bytes, place: Path) -> None:
    with zipfile.ZipFile(io.BytesIO(archive)) as files:
        files.extractall(place)


def _pack(folder: Path) -> bytes:
    buffer = io.BytesIO()
    with zipfile.ZipFile(buffer, 'w') as archive:  # traces are already compressed
        for path in sorted(folder.rglob('*')):
            if path.is_file() and not path.name.startswith('.'):
                archive.write(path, path.relative_to(folder).as_posix())
    return buffer.getvalue()
