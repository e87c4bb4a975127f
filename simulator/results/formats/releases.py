"""Identify the release that stored a run."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any, Final

FIRST_VERSIONS: Final = {
    1: '0.1.0',
    2: '0.2.0',
    3: '0.3.0',
    4: '0.4.0',
    5: '0.5.0',
    6: '0.9.0',
    7: '0.10.0',
    8: '0.11.0',
    9: '0.12.0',
    10: '0.13.0',
    11: '0.14.0',
    12: '0.15.0',
    13: '0.16.0',
    14: '0.17.0',
}
"""The first version that writes each run format."""


def is_first_release(manifest: Mapping[str, Any]) -> bool:
    """Return whether a run was written by the first release, 5acbe13.

    Both format-1 releases report the version 0.1.0, so the version does not distinguish them.
    """
    return manifest.get('format') == 1 and 'chosen' not in manifest


def release_order(manifest: Mapping[str, Any]) -> int:
    """Return a sort key that orders runs by their format, and the first release before all."""
    return 0 if is_first_release(manifest) else int(manifest.get('format') or 0)


def release_name(manifest: Mapping[str, Any]) -> str:
    """Return the name of the release that stored a run.

    Examples
    --------
    >>> release_name({'format': 5, 'versions': {'bosphorus': '0.7.0'}})
    '0.7.0'
    >>> release_name({'format': 12, 'versions': {'bosphorus': '0.14.0'}})
    '0.14.0 (format 12)'
    """
    if is_first_release(manifest):
        return 'early 0.1.0'
    first = FIRST_VERSIONS[manifest['format']]
    versions = manifest.get('versions')
    version = str(versions.get('bosphorus', first)) if isinstance(versions, Mapping) else first
    # In a source checkout, the installed version can be that of another format.
    formats = [n for n, start in FIRST_VERSIONS.items() if _numbers(start) <= _numbers(version)]
    is_stale = manifest['format'] != max(formats, default=0)
    return f'{version} (format {manifest["format"]})' if is_stale else version


def _numbers(version: str) -> list[int]:
    return [int(number) for number in re.findall(r'\d+', version)]
