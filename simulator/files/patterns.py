"""Expand a pattern such as ``sites/*.csv`` into the files that match it."""

from __future__ import annotations

import os
import re
from glob import glob
from pathlib import Path


def is_pattern(path: str) -> bool:
    """Return whether a part of *path* that does not exist has a wildcard."""
    return re.search(r'[*?\[]', _split_existing(path)[1]) is not None


def matching_files(path: str) -> list[str]:
    """Return the files that match a pattern, with ``site2`` before ``site10``.

    Hidden files do not match a wildcard, as in a shell. The result is empty if *path* is not a
    pattern.
    """
    if not is_pattern(path):
        return []
    folder, pattern = _split_existing(path)
    names = set(glob(pattern, root_dir=folder, recursive=True))  # noqa: PTH207 - skips hidden files
    files = (folder / name for name in sorted(names, key=_natural_order))
    return [str(file) for file in files if not file.is_dir()]


def _split_existing(path: str) -> tuple[Path, str]:
    """Split *path* after its longest existing prefix, which is literal, like ``data [2024]``."""
    whole = Path(path)
    prefix = next(filter(os.path.lexists, (whole, *whole.parents)), Path(whole.anchor))
    return prefix, str(whole.relative_to(prefix))


def _natural_order(name: str) -> tuple[list[str | int], str]:
    parts = re.split(r'(\d+)', Path(name).as_posix())
    return [int(part) if part.isdecimal() else part for part in parts], name
