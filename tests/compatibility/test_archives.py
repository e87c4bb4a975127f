"""The frozen releases never change, and the reference of the run format is complete."""

import re
from hashlib import sha256
from pathlib import Path

from bosphorus.simulator.results.traces import MANIFEST, SUMMARY, TABLES
from tests.compatibility.conftest import ARCHIVES

DIGESTS = {
    '077a498c.tar.xz': '34e1431e1bab9d4e',
    '1fbde0903.tar.xz': '800af6eb74de96bf',
    '342a059d.tar.xz': '583e6da0a53e292a',
    '386638f7e.tar.xz': 'a3a54f03e067f83b',
    '3d10b382.tar.xz': '3257731df377ef14',
    '4e1b82af.tar.xz': 'ef4769c457d587d4',
    '4eb71d99.tar.xz': 'e3b5864dade395e5',
    '56327405.tar.xz': '918e31126bf9d151',
    '5acbe13.tar.xz': 'd1ee9fa96bf0ead8',
    '5f9bc4d7.tar.xz': '479643af98f7c1fa',
    '67d8c702.tar.xz': '9e8e8e28a29fa883',
    '871748b.tar.xz': '1f55cac3e97bbeb6',
    '8bf498a0.tar.xz': 'c91b4a5680d5d5c5',
    '9f4fb110.tar.xz': 'ecfea4832d173dc8',
    'a02f7b9b7.tar.xz': 'b2f5cd25a30b9934',
    'e252401c.tar.xz': 'e960681aa536ff6f',
    'fe1921dc.tar.xz': '0c01caa09406b48e',
}


def test_the_archives_are_unchanged():
    digests = {file.name: sha256(file.read_bytes()).hexdigest()[:16] for file in ARCHIVES.iterdir()}
    assert digests == DIGESTS


def test_the_reference_names_every_column_and_required_key():
    page = (Path(__file__).parents[2] / 'docs/reference/run-folder.md').read_text('utf-8')
    columns = [name for table in TABLES.values() for name in (table.name, *table.names)]
    assert not [name for name in (*columns, *SUMMARY, *MANIFEST) if f'`{name}`' not in page]


def test_only_the_readers_look_at_the_format_of_a_run():
    """The import contract cannot see a branch on a key of the manifest."""
    root = Path(__file__).parents[2]
    readers = 'analysis/reading/', 'simulator/results/formats/', 'simulator/results/traces.py'
    files = [*root.glob('analysis/**/*.py'), *root.glob('simulator/**/*.py')]
    assert not [
        file
        for file in files
        if not file.relative_to(root).as_posix().startswith(readers)
        and re.search(r"manifest(\[|\.get\()'format'", file.read_text('utf-8'))
    ]
