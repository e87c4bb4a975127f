"""Query the free space of a disk."""

from __future__ import annotations

import shutil
from math import inf
from pathlib import Path


def free_disk(folder: Path) -> float:
    """Return the free bytes in *folder*, or infinity if its file system does not report them."""
    try:
        usage = shutil.disk_usage(folder)
    except OSError:
        return inf
    return usage.free if usage.total else inf
