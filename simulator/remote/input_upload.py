"""Send the input files of a session to the scheduler, once per content.

The files are scheduler metadata, from which workers copy them to disk. As results of tasks, they
would fill each worker's memory, and Dask would keep the runs on the workers that have them. It also
does not queue runs that depend on five or more tasks.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from bosphorus.simulator.remote.job_archive import SourceFile

CHUNK_BYTES = 4 * 2**20
"""Size of one message. Dask copies a message several times, and the scheduler blocks meanwhile."""


class InputUpload:
    """The files of a *session* on the scheduler, which drops them when *client* disconnects."""

    def __init__(self, client: Any, session: str):
        self._client = client
        self._session = session
        self._chunk_counts: dict[str, int] = {}  # by digest
        client.register_plugin(_cleanup_plugin(session, client.id), name=session)

    def send(self, files: Mapping[str, SourceFile]) -> dict[str, tuple[str, int]]:
        """Upload the *files* with new contents, and return each file's digest and chunk count."""
        for file in files.values():
            if file.digest not in self._chunk_counts:
                self._chunk_counts[file.digest] = self._send_chunks(file)
        return {
            name: (file.digest, self._chunk_counts[file.digest]) for name, file in files.items()
        }

    def _send_chunks(self, file: SourceFile) -> int:
        count = 0
        with file.path.open('rb') as stream:
            while chunk := stream.read(CHUNK_BYTES):
                self._client.set_metadata([self._session, file.digest, str(count)], chunk)
                count += 1
        return count


def _cleanup_plugin(session: str, owner: str) -> Any:
    """Return a scheduler plug-in that drops a session's files, even if its client is killed."""
    from distributed import SchedulerPlugin

    # A local class is pickled by value, so the scheduler does not need Bosphorus.
    class Cleanup(SchedulerPlugin):  # type: ignore[misc]
        def remove_client(self, scheduler: Any, client: str) -> None:
            if client == owner:
                scheduler.task_metadata.pop(session, None)
                scheduler.remove_plugin(session)

    return Cleanup()
