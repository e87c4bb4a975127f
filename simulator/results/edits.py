"""Detect stored runs that come from different edits of one scenario file.

The manifest's `edit` has the name of the `file`, and hashes of what it held when the run was last
requested: all its `settings`, those of the run's `variant`, and its `search`. `overrides` is a hash
of the command's overrides. No hash covers seeds, comments or the `compare` section.
"""

from __future__ import annotations

import json
from collections import defaultdict
from collections.abc import Iterable, Mapping
from typing import Any

Manifest = Mapping[str, Any]


def find_edited_files(manifests: Iterable[Manifest]) -> list[str]:
    """Return the scenario files of which no single edit describes all of these runs.

    Reusing a run updates its `edit`. So if a command is repeated after an edit, only the runs that
    it no longer requests keep the earlier hash. Runs of different commands conflict only if their
    variant was edited in between.
    """
    hashes: dict[tuple[str, str], dict[str, set[str]]] = defaultdict(lambda: defaultdict(set))
    for manifest in manifests:
        if not isinstance(edit := manifest.get('edit'), Mapping):
            continue
        command = edit.get('overrides'), has_tuned_rate(manifest)
        for part, scope in ('settings', command), ('variant', manifest['variant']):
            key = str(edit.get('file')), repr([manifest['scenario'], part, scope])
            hashes[key][_configuration(manifest)].add(str(edit.get(part)))
    mixed = (file for (file, _), own in hashes.items() if not set.intersection(*own.values()))
    return [*dict.fromkeys(mixed)]


def describe_edits(file: str, argument: str) -> str:
    """Return the warning about an edited *file*, which advises passing the *argument*."""
    return (
        f'Some runs come from an earlier edit of {file}. To use only the runs that the file '
        f'describes now, pass {argument}.'
    )


def has_tuned_rate(manifest: Manifest) -> bool:
    """Return whether `--tune`, and not the scenario, chose the learning rate of a run."""
    return 'outcome' in (manifest.get('tuned') or {})


def _configuration(manifest: Manifest) -> str:
    """Return a key that the seeds of one experiment share. They are current if one of them is."""
    chosen = {**(manifest.get('chosen') or {}), 'seed': None, 'question': None}
    return json.dumps([manifest['variant'], chosen], sort_keys=True)
