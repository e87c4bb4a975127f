"""Store paths without the folders above the project, which often contain the user's name."""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

from bosphorus.simulator.host.portability import native_path, relative_path

_HOME = '~/'
_WORKING = './'
_TO_PROJECT = re.compile(r'^(\./|(\.\./){1,4})')  # from PROJECT/runs/SCENARIO/VARIANT/ID


def stored_path(path: str | Path, folder: Path) -> str:
    """Return the form in which the run in *folder* stores an absolute *path*.

    It is relative to *folder*, unless that would spell out the way into the home folder or the
    working directory. It then starts with ``~/`` or ``./``. A path that shares only the root with
    *folder* stays absolute, so that it survives a move of the project.

    Examples
    --------
    >>> stored_path('/project/data/a.csv', Path('/project/runs/study/base/0123456789ab'))
    '../../../../data/a.csv'
    """
    path, folder = Path(path), folder.resolve()
    if not path.is_absolute():
        return str(path)
    shared = next((item for item in (folder, *folder.parents) if path.is_relative_to(item)), None)
    home, working = _home(), Path.cwd()
    if home and path.is_relative_to(home) and (shared is None or home.is_relative_to(shared)):
        return _HOME + path.relative_to(home).as_posix()
    if path.is_relative_to(working) and (shared is None or shared in working.parents[1:]):
        return _WORKING + path.relative_to(working).as_posix()
    return str(path) if shared is None or shared == shared.parent else relative_path(path, folder)


def as_labels(values: Any, folder: Path) -> Any:
    """Return varied or tuned *values*, with each absolute path relative to the project.

    Examples
    --------
    >>> as_labels(['/project/data/a.csv', 8], Path('/project/runs/study/base/0123456789ab'))
    ['data/a.csv', 8]
    """

    def label(text: str) -> str:
        return _TO_PROJECT.sub('', stored_path(text, folder)) if Path(text).is_absolute() else text

    return map_strings(values, label)


def absolute_path(stored: str | Path, folder: Path) -> Path:
    """Return the path that the run in *folder* has *stored*. The file may have moved since."""
    start = Path.cwd() if str(stored).startswith(_WORKING) else folder.resolve()
    expanded = os.path.expanduser(native_path(stored))  # noqa: PTH111 - keeps an unknown ~user
    return Path(os.path.normpath(start / expanded))


def with_paths(scenario: Any, manifest: Mapping[str, Any], convert: Callable[[str], str]) -> Any:
    """Return a run's stored *scenario* with *convert* applied to the latest place of each input."""
    paths = manifest.get('paths') or {}
    return map_strings(scenario, lambda text: convert(paths[text]) if text in paths else text)


def without_private_folders(messages: Any, folder: Path) -> Any:
    """Shorten the paths in the strings of *messages*, which the run in *folder* stores.

    They become relative to the working directory or to `~`, or lose the folders above the run.
    """
    working = Path.cwd()
    prefixes = {} if working == working.parent else {f'{working}{os.sep}': ''}
    if home := _home():
        prefixes[f'{home}{os.sep}'] = f'~{os.sep}'
    for parent in folder.resolve().parents[:-1]:  # the deepest first, and not the root
        if not (prefix := f'{parent}{os.sep}').startswith(tuple(prefixes)):
            way = os.path.relpath(parent, working) if working.is_relative_to(parent) else '...'
            prefixes[prefix] = f'{way}{os.sep}'
    if not prefixes:
        return messages
    longest_first = sorted(prefixes, key=len, reverse=True)
    pattern = re.compile(rf'(?<![\w./~-])(?:{"|".join(map(re.escape, longest_first))})')
    return map_strings(messages, lambda text: pattern.sub(lambda match: prefixes[match[0]], text))


def map_strings(data: Any, convert: Callable[[str], str]) -> Any:
    """Apply *convert* to each string value in nested dictionaries and lists."""
    if isinstance(data, Mapping):
        return {key: map_strings(value, convert) for key, value in data.items()}
    if isinstance(data, list):
        return [map_strings(item, convert) for item in data]
    return convert(data) if isinstance(data, str) else data


def _home() -> Path | None:
    home = Path(os.path.expanduser('~'))  # noqa: PTH111 - a container's user may have no home
    return home.resolve() if home.is_absolute() and home != home.parent else None
