"""Explain what a remote run did without the files that its plug-ins find by themselves.

Workers get only code, and the files that a scenario names.
"""

from __future__ import annotations

import os
import re
from collections.abc import Sequence
from pathlib import Path

from bosphorus.simulator.identity.input_log import logged_files, missing_paths
from bosphorus.simulator.remote.code_archive import plugin_names

ADVICE = (
    "Dask workers get a plug-in's Python files, but not the other files next to it. To send a "
    'file, make its path an option of type `InputFile`, set it in the scenario, and read the file '
    'inside the component.'
)


class PluginFolders:
    """The folders of the *plugins*, here and in the code folder *home* of a worker."""

    def __init__(self, plugins: Sequence[Path], home: str):
        self._local = {
            str(Path(home, name).parent): str(plugin.parent.resolve())
            for name, plugin in zip(plugin_names(plugins), plugins, strict=True)
        }

    def localize(self, text: str) -> str:
        """Replace the worker's temporary folders in *text* with the user's own."""
        for remote, local in self._local.items():
            text = text.replace(remote, local)
        return text

    def unsent(self, run: Path, on_import: Sequence[str]) -> list[str]:
        """Return the local paths that were lacking in the stored *run*, or *on_import*."""
        # A plug-in's folder exists on the worker, but a listing shows only its code.
        listed = [path for path, _ in logged_files(run) if str(Path(path)) in self._local]
        wanted = dict.fromkeys(map(self.localize, [*missing_paths(run), *listed, *on_import]))
        return [path for path in wanted if os.access(path, os.F_OK)]

    def explain(self, error: str, unsent: Sequence[str] = ()) -> str:
        """Return *error* with local paths, and with `ADVICE` if a file may have been missing."""
        # Compiled readers leave no trace in the log, but their errors quote the path.
        quotes_file = any(
            re.search(rf'{re.escape(folder)}(?![^"\':\n]*\.py\b)', error) for folder in self._local
        )
        first, *traceback = self.localize(error).splitlines() or ['']
        if unsent or quotes_file or (self._local and FileNotFoundError.__name__ in first):
            first = f'{first.removesuffix(".")}. {ADVICE}'
        return '\n'.join([first, *traceback])
