"""The folder of the snapshots that a command's runs lend to its later runs.

The command locks that folder, so the next one can tell that it was killed, and remove the folder.
"""

from __future__ import annotations

import shutil
from contextlib import ExitStack, suppress
from functools import cached_property
from pathlib import Path
from secrets import token_hex

from bosphorus.simulator.diagnostics.errors import RunFolderError
from bosphorus.simulator.recording.lock import lock_folder
from bosphorus.simulator.resume.sharing import FOLDER, SharedTraining

_SUFFIX = '.lent'


class Loans:
    """The lent snapshots of a command. Call `close` at its end.

    Parameters
    ----------
    out : Path
        The results folder.
    across_sweeps : bool
        Whether the runs in *out* lend to all later sweeps. Those in its subfolders, such as the
        trials of a search, never do.
    """

    def __init__(self, out: Path, *, across_sweeps: bool):
        self._home = out / FOLDER
        self._kept_out = out if across_sweeps else None
        self._cleanup = ExitStack()
        self._open: dict[Path, SharedTraining] = {}  # by index, like the next
        self._kept: set[Path] = set()
        self._remove_abandoned()

    def admit(self, shared: SharedTraining, run: Path, *, is_last: bool) -> SharedTraining:
        """Let the *run* lend its snapshot, unless it is the last one with its training."""
        if is_kept := run.parents[2] == self._kept_out:
            self._kept.add(shared.index_file)
        if is_kept or not is_last:
            shared = self._open[shared.index_file] = shared._replace(loans=self._folder)
        self._open.setdefault(shared.index_file, shared)
        return shared

    def release(self, shared: SharedTraining) -> None:
        """Delete the snapshots of a training whose sweep has ended, unless later ones need them."""
        if shared.index_file not in self._kept:
            self._open.pop(shared.index_file).release()

    def close(self) -> None:
        """Delete the remaining snapshots."""
        with self._cleanup:
            for shared in self._open.values():
                shared.release()

    @cached_property
    def _folder(self) -> Path | None:
        folder = self._home / f'{token_hex(8)}{_SUFFIX}'
        self._cleanup.callback(self._remove, folder)
        with suppress(OSError, RunFolderError):  # the runs then train, or report the error
            folder.mkdir(parents=True)
            self._cleanup.enter_context(lock_folder(folder))
            return folder
        return None

    def _remove_abandoned(self) -> None:
        with suppress(OSError):
            for folder in [*self._home.glob(f'*{_SUFFIX}')]:
                with suppress(RunFolderError):  # its command is still running
                    with lock_folder(folder):
                        pass
                    self._remove(folder)
                    for index_file in [*self._home.glob('*.jsonl')]:
                        SharedTraining(index_file, {}).release()

    def _remove(self, folder: Path) -> None:
        shutil.rmtree(folder, ignore_errors=True)
        with suppress(OSError):
            self._home.rmdir()  # unless it has indexes, or the folders of other commands
