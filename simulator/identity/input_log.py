"""The log of the inputs that a run's user code took in, and that its ID could not foresee.

Each line is a JSON list of a kind, a name and a value. Lines are appended as the run proceeds, so
the log also covers every snapshot of a run that is killed. A fourth item marks an absolute path
that `stored_path` has shortened. Other relative paths start at the working directory.
"""

from __future__ import annotations

import json
import os
from collections.abc import Collection, Iterable
from contextlib import suppress
from hashlib import sha256
from pathlib import Path
from stat import S_ISDIR
from typing import Any

from bosphorus.simulator.diagnostics.errors import RunFolderError
from bosphorus.simulator.results.stored_paths import (
    absolute_path,
    stored_path,
)

INPUT_LOG = 'inputs.jsonl'

FILE = 'file'  # a path and its hash
LOOKUP = 'lookup'  # a path, and whether it is a file, a folder or missing
BRANCH = 'branch'  # a model that was loaded without a commit, and the token of the request
NAMED = 'named'  # a file that the scenario names and user code has read, and its hash
_MODIFIED = 'modified'  # a file of which only blocks are hashed, and its modification time
_OPTIONS = 'options'  # the paths in the scenario, from which user code may derive others
_RANDOM = 'random'  # a global generator and the token of the request
_PATH_KINDS = (FILE, LOOKUP, NAMED, _MODIFIED)

Line = tuple[str, str, str]


class InputLog:
    """The log in a run's *folder*.

    Parameters
    ----------
    folder : Path
    named_files : collection of str
        The input files that the scenario names. The run's ID covers their contents.
    copies : iterable of Path
        The places at which the run reads these files. They differ on a remote worker.
    cluster_files : collection of str
        The real paths of the named files that the key of a shared training leaves out.
    is_final : bool
        Whether the run stays in *folder*, so that paths can be stored relative to it.
    """

    def __init__(
        self,
        folder: Path,
        named_files: Collection[str],
        copies: Iterable[Path] = (),
        *,
        cluster_files: Collection[str] = (),
        is_final: bool = True,
    ):
        self._file = folder / INPUT_LOG
        self._cluster_files = cluster_files
        self._is_final = is_final
        self._named = {os.path.realpath(absolute_path(path, folder)) for path in named_files}
        self._options = _OPTIONS, '', sha256(ascii(sorted(self._named)).encode()).hexdigest()
        self._originals = frozenset(self._named)
        self._named.update(map(os.path.realpath, copies))
        self._lines = dict.fromkeys(_read_lines(self._file))
        self._values: dict[tuple[str, str], tuple[object, str | None]] = {}

    def add_path(self, kind: str, path: str, value: str | None = None) -> str | None:
        """Record that the run has read or looked for *path*, and return the recorded value.

        *kind* is `FILE`, `LOOKUP` or `NAMED`. *value* defaults to the current one. A named file is
        skipped, because the run's ID covers it, unless it is among the `cluster_files`.
        """
        if kind == NAMED:
            if os.path.realpath(path) in self._cluster_files:
                self._append((NAMED, path, _digest_of(path)))
            return None
        if value is None:
            version = _version_of(path)
            if (known := self._values.get((kind, path))) and known[0] == version:
                return known[1]
            value = None if os.path.realpath(path) in self._named else _value_of(kind, path)
            self._values[kind, path] = version, value
            if value is None:
                return self.add_path(NAMED, path)
        self._append(self._options, (kind, path, value))
        if kind == FILE:
            self._add_modification_time(path)
        return value

    def add_sampled_files(self) -> None:
        """Record the named files of which the run's ID covers only some blocks."""
        for path in sorted(self._originals):
            self._add_modification_time(path)

    def _add_modification_time(self, path: str) -> None:
        from bosphorus.simulator.files.digests import is_sampled  # it imports NumPy

        if is_sampled(Path(path)):
            self._append((_MODIFIED, path, _value_of(_MODIFIED, path)))

    def add_generator(self, module: str, token: str) -> None:
        """Record that the run has used the global generator of *module* in the request *token*."""
        self._append((_RANDOM, module, token))

    def add_branch(self, model: str, token: str) -> None:
        """Record that the run has loaded *model* from a branch or tag in the request *token*."""
        self._append((BRANCH, model, token))

    def extend(self, other: InputLog) -> None:
        """Add the inputs of the run that this one continues."""
        self._append(*other._lines)

    def changes(self, token: str | None = None) -> dict[str, str]:
        """Return each recorded input that differs now, by its description, with its current value.

        A global generator or a branch differs in every request other than the one with *token*.
        """
        changes = {}
        for kind, name, recorded in self._lines:
            if kind == NAMED:  # the run's ID covers it
                continue
            if kind in _PATH_KINDS:
                description, current = name, _value_of(kind, name)
            elif kind == _OPTIONS:
                description, current = 'the folder of an input file', self._options[2]
            elif kind == BRANCH:
                description, current = f'the branch of {name}', str(token)
            else:
                description, current = f'the global generator of `{name}`', str(token)
            if current != recorded:
                changes[description] = current
        return changes

    def has_edited_cluster_file(self) -> bool:
        """Return whether user code has read one of the `cluster_files`, which differs now."""
        named = ((path, digest) for kind, path, digest in self._lines if kind == NAMED)
        return any(_digest_of(path) != digest for path, digest in named)

    def _append(self, *lines: Line) -> None:
        if new := [line for line in lines if line not in self._lines]:
            self._lines.update(dict.fromkeys(new))
            try:
                with self._file.open('a', encoding='utf-8') as file:
                    file.writelines(f'{json.dumps(self._stored(line))}\n' for line in new)
            except OSError as error:
                raise RunFolderError(f'{self._file}: Cannot write the file: {error}') from error

    def _stored(self, line: Line) -> list[Any]:
        kind, name, value = line
        if kind in _PATH_KINDS and self._is_final and Path(name).is_absolute():
            return [kind, stored_path(os.path.normpath(name), self._file.parent), value, True]
        return [*line]


def logged_files(folder: Path) -> list[tuple[str, str]]:
    """Return the path and the hash of each file that the run in *folder* has found and read."""
    lines = _read_lines(folder / INPUT_LOG)
    return [(name, digest) for kind, name, digest in lines if kind == FILE and digest]


def missing_paths(folder: Path) -> list[str]:
    """Return the paths that the run in *folder* has tried to read or looked for in vain."""
    lines = _read_lines(folder / INPUT_LOG)
    return [
        name for kind, name, value in lines if (kind, value) in ((FILE, ''), (LOOKUP, 'missing'))
    ]


def _read_lines(file: Path) -> list[Line]:
    try:
        rows = map(json.loads, file.read_text(encoding='utf-8').splitlines())
        return [
            (str(kind), str(absolute_path(name, file.parent) if is_stored else name), str(value))
            for kind, name, value, *is_stored in rows
        ]
    except (FileNotFoundError, NotADirectoryError):
        return []
    except (OSError, ValueError, TypeError):
        return [(FILE, str(file), 'damaged')]  # it matches no hash


def _version_of(path: str) -> object:
    with suppress(OSError, ValueError):
        status = Path(path).stat()
        return status.st_ino, status.st_size, status.st_mtime_ns, status.st_ctime_ns
    return None


def _value_of(kind: str, path: str) -> str:
    if kind == _MODIFIED:
        with suppress(OSError):
            return str(Path(path).stat().st_mtime_ns)
    return _digest_of(path) if kind == FILE else _type_of(path)


def _type_of(path: str) -> str:
    with suppress(OSError, ValueError):
        return 'folder' if S_ISDIR(Path(path).stat().st_mode) else 'file'
    return 'missing'


def _digest_of(path: str) -> str:
    """Hash a file's contents or the names in a folder. The result is empty for any other path."""
    from bosphorus.simulator.files.digests import content_digests  # it imports NumPy

    with suppress(OSError, ValueError):
        if Path(path).is_dir():
            names = sorted(item.name for item in Path(path).iterdir())
            return sha256(ascii(names).encode()).hexdigest()
        return ''.join(content_digests([Path(path)]).values())
    return ''
