"""The entry point of the subprocess in which a Dask worker executes runs.

Its argument is the folder in which the worker keeps the input files of the session.
Each JSON line on stdin is the folder of an unpacked job, or null to ask for the library versions
and plug-in digests. Messages to the worker are JSON lines on stdout; anything that a run prints is
redirected to stderr. The process exits when its stdin closes, also if the worker dies.
"""

from __future__ import annotations

import json
import os
import sys
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import ExitStack
from dataclasses import asdict, replace
from pathlib import Path
from queue import SimpleQueue
from typing import Any

from bosphorus.simulator.assembly.inputs import input_files
from bosphorus.simulator.diagnostics.errors import BosphorusError
from bosphorus.simulator.identity.input_log import FILE
from bosphorus.simulator.identity.opened_files import collecting_import_reads, observing_lookups
from bosphorus.simulator.recording import Progress
from bosphorus.simulator.recording.curve_points import CurvePoint
from bosphorus.simulator.recording.files import plain
from bosphorus.simulator.recording.folder import reason
from bosphorus.simulator.registry.plugins import use_plugins
from bosphorus.simulator.remote.code_archive import PLUGINS
from bosphorus.simulator.remote.job_archive import job_in
from bosphorus.simulator.remote.remote_task import EXIT_SECONDS, MARKER
from bosphorus.simulator.runner import execute
from bosphorus.simulator.scenario.tools.plugins import plugin_components
from bosphorus.simulator.sweep.environment import Environment
from bosphorus.simulator.sweep.single_job import perform

Send = Callable[[dict[str, Any]], None]


def serve(requests: Iterable[str | None], store: Path | None = None) -> None:
    """Load the plug-ins, and then answer each request of the Dask worker with a result."""
    send = _open_channel()
    home = Path(os.environ['BOSPHORUS_CODE'])
    names = (home / PLUGINS).read_text(encoding='utf-8').splitlines()
    files = {home / name: Path(name) for name in names}
    inputs: set[str] = set()
    lacking: list[str] = []
    environment = None
    with ExitStack() as stack:
        for place in requests:
            result: dict[str, Any]
            try:
                if environment is None:
                    environment, lacking = _load_plugins([*files], stack)
                if place is None:
                    result = {'environment': environment.renamed(files)._asdict()}
                else:
                    result = _execute(Path(place), store, environment, send, inputs)
            except (Exception, SystemExit) as error:  # noqa: BLE001 - retrying would not help
                result = {'setup_error': reason(error), 'lacks_module': _lacks_module(error)}
            sys.stdout.flush()  # the worker reads the output as soon as it has the result
            sys.stderr.flush()
            send({'result': {**result, 'lacking': lacking}})


def _load_plugins(files: list[Path], stack: ExitStack) -> tuple[Environment, list[str]]:
    """Install the plug-ins, and also return the paths that their import missed or listed."""
    if files:  # it stays, because `use_plugins` wraps the same functions and must end first
        stack.enter_context(observing_lookups())
    modules = [str(module) for file in files for module in file.parent.rglob('*.py')]
    with collecting_import_reads(modules) as accesses:
        plugins = stack.enter_context(use_plugins(files))
    listings = {(FILE, file.parent) for file in files}
    lacking = [
        path
        for kind, path in dict.fromkeys(accesses)
        if (kind, Path(path)) in listings or not os.access(path, os.F_OK)
    ]
    return Environment.local(plugins), lacking


def _lacks_module(error: BaseException | None) -> bool:
    return error is not None and (isinstance(error, ImportError) or _lacks_module(error.__cause__))


def _execute(
    place: Path, store: Path | None, environment: Environment, send: Send, inputs: set[str]
) -> dict[str, Any]:
    """Execute the job in *place*, and add its files to the *inputs* of this process's runs."""
    job, attempt = job_in(place, store)
    if plugin_components(job.spec):  # their reads of an earlier job's files must not count again
        inputs.update(map(os.path.realpath, input_files(job.spec.resolved)))
    _check_fingerprint(job.fingerprint, environment.fingerprint(job.spec))

    # The folder is temporary, so nothing could resume from a snapshot.
    scenario = job.spec.scenario.model_copy(update={'resume': False})
    job = replace(job, spec=replace(job.spec, scenario=scenario), sweep_files=frozenset(inputs))

    def report(message: Progress | CurvePoint) -> None:
        if isinstance(message, CurvePoint):
            send({'point': json.dumps(asdict(message))})  # as a string, which preserves NaN
        else:
            send({'progress': asdict(message)})

    outcome = perform(job, execute, report, attempt)
    return {'status': outcome.status, 'summary': outcome.summary, 'error': outcome.error}


def _check_fingerprint(expected: Sequence[str], actual: Sequence[str]) -> None:
    """Raise an error if the worker's library versions or plug-ins do not match the job's."""
    if expected[0] != actual[0]:
        difference = f'The run ID was computed for {expected[0]}, but the worker has {actual[0]}'
    elif tuple(expected) != tuple(actual):
        difference = (
            "A plug-in's code, libraries or input files on the worker differ from those used to "
            'compute the run ID'
        )
    else:
        return
    raise BosphorusError(f'{difference}. Install the same versions on all workers.')


def _open_channel() -> Send:
    """Redirect stdout to stderr, and return a function that sends messages to the Dask worker."""
    sys.stdout.flush()
    channel = os.fdopen(os.dup(1), 'w')
    os.dup2(2, 1)

    def send(message: dict[str, Any]) -> None:
        channel.write(f'\n{MARKER}{json.dumps(plain(message))}\n')
        channel.flush()

    return send


def _open_requests() -> Iterator[str | None]:
    """Return the worker's requests, and leave an empty stdin to the plug-ins."""
    pipe = os.fdopen(os.dup(0), 'rb', buffering=0)
    with Path(os.devnull).open('rb') as empty:
        os.dup2(empty.fileno(), 0)
    lines: SimpleQueue[bytes] = SimpleQueue()

    def read() -> None:
        for line in pipe:
            lines.put(line)
        lines.put(b'')
        time.sleep(EXIT_SECONDS)
        os._exit(1)  # a run is still under way, and no worker waits for it

    threading.Thread(target=read, daemon=True).start()
    return map(json.loads, iter(lines.get, b''))


if __name__ == '__main__':
    serve(_open_requests(), Path(sys.argv.pop()))
