"""The Dask task that executes one run on a worker.

It unpacks the code, executes the run in a subprocess, and returns the run folder. The subprocess
stays for the session's next run, because it takes much longer to start than a small run does.

This module is pickled by value for workers that do not have Bosphorus, so it may import only the
standard library, Dask and Dask's dependencies.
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
from collections.abc import Iterable, Mapping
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
CHUNK_SECONDS = 600.0
"""Time to wait for a chunk of an input file. All workers may be asking the scheduler at once."""

Inputs = Mapping[str, tuple[str, int]]
"""The digest and the chunk count of each input file, by its relative path."""

_NANNY_TRIM_THRESHOLD = '65536'  # Dask's default; any other value is the user's choice
_PRINT_DIGEST = (
    'import bosphorus, bosphorus.simulator.recording.identity as i; print(i.source_digest().hex())'
)


def run_task(
    code: tuple[str, bytes],
    job: bytes | None,
    key: str,
    topic: str,
    session: str = '',
    inputs: Inputs | None = None,
) -> dict[str, Any]:
    """Execute a run on a Dask worker, and return its outcome, output and zipped folder.

    Parameters
    ----------
    code : (digest, archive)
        See `CodeArchive`.
    job : bytes or None
        A zip file with ``job.pickle``. None returns the worker's environment.
    key : str
        Identifies the run in progress events.
    topic : str
        The Dask event topic that the client subscribes to.
    session : str
        Runs of one session have the same code, and share subprocesses. By default, none do.
    inputs : Inputs, optional
        The files to copy from the scheduler. By default, the files are in *job*.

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
            worker.log_event(topic, {'key': key, 'worker_id': worker.id})
        process = _reserve_process(worker, home, session)
        result = process.execute(None if job is None else temporary, inputs or {}, key, topic)
        archive = _pack(place / 'folder')
    return {**result, 'archive': archive, 'worker': worker.address, 'home': str(home)}


async def end_session(session: str, dask_worker: Any) -> None:
    """End this worker's subprocesses of a session, and remove its input files."""
    own = [process for process in _processes(dask_worker).copy() if process.session == session]
    await asyncio.gather(*(asyncio.to_thread(process.end) for process in own))
    for store in {process.store for process in own}:
        await asyncio.to_thread(store.remove)


def _processes(worker: Any) -> set[_Process]:
    """Return a worker's subprocesses. Each task has its own copy of this module's globals."""
    processes: set[_Process] = vars(worker).setdefault('bosphorus_processes', set())
    return processes


def _process_lock(worker: Any) -> Any:
    """Return the lock that keeps a new subprocess from getting a store that is being removed."""
    return vars(worker).setdefault('bosphorus_lock', threading.Lock())


def _reserve_process(worker: Any, home: Path, session: str) -> _Process:
    """Return an idle subprocess of the session, or a new one that shares the others' files."""
    for process in _processes(worker).copy():
        if process.reserve(session):
            return process
    environment = _process_environment(worker, home)
    with _process_lock(worker):
        stores = (other.store for other in _processes(worker).copy() if other.session == session)
        store = next(stores, None) or _InputStore(worker, session)
        return _Process(worker, environment, session, store)


def _process_environment(worker: Any, home: Path) -> dict[str, str]:
    environment = {**os.environ, 'BOSPHORUS_CODE': str(home), 'PYTHONIOENCODING': 'utf-8'}
    # The nanny's setting makes glibc return every freed array, whose pages then fault again.
    if worker.nanny and environment.get('MALLOC_TRIM_THRESHOLD_') == _NANNY_TRIM_THRESHOLD:
        del environment['MALLOC_TRIM_THRESHOLD_']
    if not _is_installed(home):
        folders = [str(home), os.environ.get('PYTHONPATH', '')]
        environment['PYTHONPATH'] = os.pathsep.join(filter(None, folders))
    return environment


class _InputStore:
    """A session's input files on a worker's disk. They are removed with its last subprocess."""

    def __init__(self, worker: Any, session: str):
        self.folder = Path(tempfile.mkdtemp(prefix='bosphorus-inputs-', dir=worker.local_directory))
        self._worker = worker
        self._session = session
        self._by_digest: dict[str, Path] = {}
        self._lock = threading.Lock()

    def fetch(self, inputs: Inputs) -> None:
        """Create the files of *inputs* that are missing."""
        for name, (digest, chunks) in inputs.items():
            path = self.folder / name
            with self._lock:
                if not path.exists():
                    self._create(path, digest, chunks)

    def remove(self) -> None:
        """Delete all files."""
        shutil.rmtree(self.folder, ignore_errors=True)

    def _create(self, path: Path, digest: str, chunks: int) -> None:
        path.parent.mkdir(parents=True, exist_ok=True)
        if digest in self._by_digest:
            with suppress(OSError):  # not every file system has hard links
                path.hardlink_to(self._by_digest[digest])
                return
        partial = self.folder / 'partial'
        loop = self._worker.loop.asyncio_loop
        with partial.open('wb') as file:
            for index in range(chunks):
                keys = [self._session, digest, str(index)]  # as in `InputUpload`
                request = self._worker.scheduler.get_metadata(keys=keys)
                file.write(asyncio.run_coroutine_threadsafe(request, loop).result(CHUNK_SECONDS))
        self._by_digest[digest] = _replace(partial, path)


class _Process:
    """A subprocess that executes the runs of one session, one at a time.

    It is reserved for its creator at first. Only the thread that has reserved it reads from it.
    """

    def __init__(self, worker: Any, environment: dict[str, str], session: str, store: _InputStore):
        self.session = session
        self.store = store
        self._worker = worker
        self._key: str | None = None  # of the task that it is executing
        self._topic = ''
        self._last_used = time.monotonic()
        self._reserved = threading.Lock()
        self._reserved.acquire()
        self._log = tempfile.TemporaryFile(buffering=0, dir=worker.local_directory)  # noqa: SIM115
        # It exits when its stdin closes, and so also when the worker dies.
        self._child: Any = subprocess.Popen(
            [sys.executable, '-P', '-m', 'bosphorus.simulator.remote.run_job', store.folder],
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

    def execute(self, place: str | None, inputs: Inputs, key: str, topic: str) -> dict[str, Any]:
        """Execute the job in *place*, forward its progress, and return its result and output."""
        self._topic = topic
        self._key = key
        try:
            self.store.fetch(inputs)
            with suppress(OSError):  # its death is reported below
                self._child.stdin.write(f'{json.dumps(place)}\n'.encode())
                self._child.stdin.flush()
            if (result := _read_messages(self._child.stdout, key, topic)) is None:
                raise RuntimeError(self._describe_death())
            # What the plug-ins print as they load is returned with the first run.
            output = '' if place is None else self._take_output()
            return {**result, 'output': output, 'memory': self._excess_memory()}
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

    def _watch(self) -> None:
        """End the process when the client has left, because Dask cannot stop a running task.

        Excess memory is reported at once, because a batch system may kill the worker for it.
        """
        reported_key = None
        while True:
            key = self._key
            if key not in (None, reported_key) and (memory := self._excess_memory()):
                self._worker.log_event(self._topic, {'key': key, 'memory': memory})
                reported_key = key
            task = self._worker.state.tasks.get(key)
            # A retiring worker would wait for the run until it is killed, and leave its files.
            has_retired = self._worker.batched_stream.closed()
            if has_retired or (task is not None and task.state == 'cancelled'):
                self._child.kill()
            is_unused = time.monotonic() - self._last_used > IDLE_SECONDS
            has_ended = self._child.poll() is not None
            if (is_unused or has_ended) and self._reserved.acquire(blocking=False):
                break
            time.sleep(CANCEL_INTERVAL)
        self.end()
        self._child.stdout.close()
        self._log.close()
        with _process_lock(self._worker):
            others = _processes(self._worker) - {self}
            if all(other.session != self.session for other in others):
                self.store.remove()
            _processes(self._worker).discard(self)

    def _excess_memory(self) -> tuple[int, int] | None:
        """Return the process's memory and the worker's limit in bytes, if it is exceeded."""
        limit = self._worker.memory_manager.memory_limit
        used = _peak_memory(self._child.pid)
        return (used, limit) if limit and used > limit else None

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


def _peak_memory(pid: int) -> int:
    """Return a process's peak resident bytes on Linux, its current ones elsewhere, or 0."""
    import psutil

    with suppress(OSError):
        for line in Path(f'/proc/{pid}/status').read_bytes().splitlines():
            if line.startswith(b'VmHWM:'):
                return int(line.split()[1]) * 1024
    with suppress(OSError, psutil.Error):  # it may have ended
        return int(psutil.Process(pid).memory_info().rss)
    return 0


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


def _replace(source: Path, target: Path) -> Path:
    """Rename with retries, like `portability.replace_file`, which this module may not import."""
    for _ in range(10):
        with suppress(PermissionError):
            return source.replace(target)
        time.sleep(0.1)
    return source.replace(target)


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
            _replace(fresh, home)
        except OSError:
            shutil.rmtree(fresh, ignore_errors=True)
            if not home.exists():  # otherwise another task was faster
                raise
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
