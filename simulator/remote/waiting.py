"""Wait for results on a cluster whose workers may leave at any time."""

from __future__ import annotations

import asyncio
import sys
from concurrent.futures import wait
from typing import Any

POLL_SECONDS = 1.0
"""Time without news after which the client checks the workers."""


class WorkerWatch:
    """Reports on stderr when a cluster has no worker, and when it has one again."""

    def __init__(self, client: Any, address: str):
        self._client = client
        self._address = address
        self._is_waiting = False

    def check(self) -> None:
        """Ask the scheduler for its workers, and report a change."""
        try:
            has_workers = bool(self._client.nthreads())
        except Exception:  # noqa: BLE001 - without a scheduler, the tasks fail and name the cause
            return
        if has_workers:
            self.end_wait()
        elif not self._is_waiting:
            self._is_waiting = True
            _print_line(
                f'No Dask worker is connected; waiting for a worker to join {self._address}. '
                'Ctrl-C keeps the finished runs, and the same command executes the rest.'
            )

    def end_wait(self) -> None:
        """Report that a worker has joined, if the cluster had none."""
        if self._is_waiting:
            self._is_waiting = False
            _print_line('A Dask worker has joined; continuing.')


def fetch_result(future: Any) -> dict[str, Any] | None:
    """Return a task's result or raise its error. Return None if it has neither after a moment.

    A result is lost if its worker leaves before the transfer ends. `Future.result` then ignores
    its timeout, and blocks until another worker has repeated the task.
    """

    async def download() -> dict[str, Any]:
        return dict(await future)

    transfer = asyncio.run_coroutine_threadsafe(download(), future.client.loop.asyncio_loop)
    try:
        while not wait([transfer], POLL_SECONDS).done:
            if not future.done():
                return None
            if future.cancelled():  # the client's event loop may have stopped
                return dict(future.result())
        return transfer.result()
    finally:
        transfer.cancel()


def _print_line(text: str) -> None:
    sys.stderr.write(f'{text}\n')
    sys.stderr.flush()
