"""Connect to a Dask cluster, and keep its processes and files for all sweeps of one command.

A search executes many short sweeps, and would otherwise start new processes for each of them.
"""

from __future__ import annotations

import logging
from collections.abc import Iterator, Mapping, Sequence
from contextlib import (
    AbstractContextManager,
    ExitStack,
    closing,
    contextmanager,
    nullcontext,
    suppress,
)
from contextvars import ContextVar
from functools import cached_property
from importlib.util import module_from_spec, spec_from_file_location
from pathlib import Path
from socket import create_connection
from types import ModuleType
from typing import Any
from urllib.parse import urlsplit
from uuid import uuid4

from bosphorus.simulator.diagnostics.errors import BosphorusError, as_sentence
from bosphorus.simulator.host.process import owns_process
from bosphorus.simulator.remote.code_archive import CodeArchive
from bosphorus.simulator.remote.input_upload import InputUpload
from bosphorus.simulator.remote.job_archive import SourceFile

TIMEOUT = 20.0  # seconds to wait for the scheduler
_SCHEMES = ('tcp', 'tls', 'ucx', 'ws', 'wss')


class Session:
    """One command's use of a cluster. Sessions share no process, and so no state of a plug-in."""

    def __init__(self, address: str, plugins: Sequence[Path]):
        self.address = address
        self.plugins = tuple(plugins)
        self.has_warned_of_memory = False
        self._id = f'bosphorus-{uuid4().hex}'
        self._connections = ExitStack()
        self._remote = _portable_module()
        self._has_submitted = False

    @cached_property
    def code(self) -> tuple[Any, ...]:
        """The `CodeArchive` as a plain tuple, which a worker without Bosphorus can unpickle."""
        return tuple(CodeArchive.of(self.plugins))

    @cached_property
    def _upload(self) -> InputUpload:
        # The files last as long as their client, so they cannot use that of a single sweep.
        client = self._connections.enter_context(closing(connect(self.address)))
        return InputUpload(client, self._id)

    def send_files(self, files: Mapping[str, SourceFile]) -> dict[str, tuple[str, int]]:
        """Make *files* available to the workers, and return the `inputs` of `run_task`."""
        return self._upload.send(files) if files else {}

    def submit(self, client: Any, *arguments: Any, **options: Any) -> Any:
        """Submit `run_task` with *arguments* and Dask's *options*, and return its future."""
        self._has_submitted = True
        return client.submit(self._remote.run_task, *arguments, self._id, **options)

    def close(self) -> None:
        """End the session's processes and remove its files. Unreachable workers do so later."""
        self._connections.close()
        if self._has_submitted:
            with suppress(Exception), connect(self.address) as client:  # the cluster may be gone
                client.run(
                    self._remote.end_session, self._id, on_error='ignore', callback_timeout=TIMEOUT
                )


_shared: ContextVar[Session | None] = ContextVar('session', default=None)


@contextmanager
def shared_session(address: str, plugins: Sequence[Path]) -> Iterator[None]:
    """Let all sweeps on a cluster in a `with` block use one session."""
    with closing(Session(address, plugins)) as session:
        token = _shared.set(session)
        try:
            yield
        finally:
            _shared.reset(token)


def use_session(address: str, plugins: Sequence[Path]) -> AbstractContextManager[Session]:
    """Return a context manager for the shared session, or else for one that ends with the block."""
    shared = _shared.get()
    if shared is not None and (shared.address, shared.plugins) == (address, tuple(plugins)):
        return nullcontext(shared)
    return closing(Session(address, plugins))


def _check_address(address: str) -> None:
    """Raise an error if *address* is malformed or does not accept connections.

    Dask itself would keep retrying until its timeout.
    """
    url = urlsplit(address if '://' in address else f'tcp://{address}')
    if url.scheme == 'inproc':  # a cluster inside this process
        return
    try:
        if url.scheme not in _SCHEMES or not url.hostname or not url.port:
            raise ValueError(
                'The address must include a port, and its scheme must be one of '
                f'{", ".join(_SCHEMES)}.'
            )
        create_connection((url.hostname, url.port), timeout=5).close()
    except (OSError, ValueError) as error:
        raise _unreachable(address, error) from error


def _unreachable(address: str, error: Exception) -> BosphorusError:
    return BosphorusError(
        f'--on {address}: Cannot connect to a Dask scheduler. {as_sentence(str(error))} '
        "Pass the scheduler's address, such as tcp://scheduler:8786."
    )


def connect(address: str, timeout: float = TIMEOUT) -> Any:
    """Return a Dask client, or raise a `BosphorusError` that explains why there is none."""
    _check_address(address)
    try:
        from distributed import Client
    except ImportError as error:
        raise BosphorusError(
            f'--on requires Dask ({error}). Install it with `pip install dask distributed`.'
        ) from error
    if owns_process():  # the command line reports errors itself
        logging.getLogger('distributed').setLevel(logging.CRITICAL)
    try:
        return Client(address, timeout=timeout, set_as_default=False)
    except (OSError, ValueError) as error:
        raise _unreachable(address, error) from error


def _portable_module() -> ModuleType:
    """Return a copy of `remote_task` whose functions Dask pickles by value.

    Dask pickles importable functions by reference, which fails on a scheduler or a worker that
    lacks Bosphorus. The copy cannot be imported by name.
    """
    file = Path(__file__).with_name('remote_task.py')
    spec = spec_from_file_location('bosphorus_remote_task', file)
    assert spec is not None and spec.loader is not None  # noqa: S101 - the file ends in .py
    module = module_from_spec(spec)
    spec.loader.exec_module(module)
    return module
