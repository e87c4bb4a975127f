"""Locate the per-rank files of a Chakra execution trace."""

from __future__ import annotations

import re
from pathlib import Path

RANK_FILE = re.compile(r'(?P<prefix>.*?)[._-]?(?P<rank>\d+)\.(?:et|json|jsonl)(?:\.gz)?')


def rank_files(path: Path) -> list[tuple[int, Path]]:
    """Find the per-rank trace files at *path*, and return (rank, file) pairs sorted by rank.

    *path* is a folder or a file name prefix, such as ``run`` for ``run.0.et``. The result is empty
    if *path* is itself a file.
    """
    if path.is_file():
        return []
    folder, prefix = (path, None) if path.is_dir() else (path.parent, path.name)
    try:
        matches = [(RANK_FILE.fullmatch(file.name), file) for file in folder.iterdir()]
    except OSError:
        return []
    return sorted(
        (int(match['rank']), file)
        for match, file in matches
        if match and prefix in (None, match['prefix']) and file.is_file()
    )
