"""The network settings that a run assumed, as its manifest lists them under `assumed`.

Each dotted key has a few words that name its value. They are empty where there was nothing to
choose, as within one machine.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final

TRANSPORT: Final = 'cluster.transport'
MESSAGING: Final = 'cluster.messaging'


def describe_assumed(runs: Iterable[Mapping[str, str]]) -> str:
    """Name what some runs have assumed, or return ''.

    Examples
    --------
    >>> describe_assumed([{TRANSPORT: 'TCP', MESSAGING: 'TCP, as with gloo'}])
    'TCP, as with gloo'
    """
    phrases = dict.fromkeys(words for assumed in runs for words in assumed.values() if words)
    return '; '.join(
        words for words in phrases if not any(other.startswith(f'{words},') for other in phrases)
    )


def still_assumed(assumed: Mapping[str, str], changed: Iterable[str]) -> dict[str, str]:
    """Return what remains assumed after the dotted keys in *changed* have been set."""
    paths = [f'{key}.' for key in changed]
    kept = {
        key: words
        for key, words in assumed.items()
        if not any(f'{key}.'.startswith(path) or path.startswith(f'{key}.') for path in paths)
    }
    if f'{TRANSPORT}.' in paths and MESSAGING in kept:  # its words name the former transport
        kept[MESSAGING] = ''
    return kept
