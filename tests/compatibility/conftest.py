"""The frozen releases, unpacked once per session."""

import tarfile
from pathlib import Path

import pytest

FORMAT1_RELEASES = ('5acbe13', '871748b')
LAST_RELEASE = '342a059d'
RELEASES = (*FORMAT1_RELEASES, LAST_RELEASE)
ARCHIVES = Path(__file__).with_name('releases')


@pytest.fixture(scope='session')
def releases(tmp_path_factory):
    """A folder with one subfolder per release. Tests must not write to it."""
    folder = tmp_path_factory.mktemp('releases')
    for archive in sorted(ARCHIVES.glob('*.tar.xz')):
        with tarfile.open(archive) as files:
            files.extractall(folder, filter='data')
    return folder


@pytest.fixture(params=RELEASES)
def release(request, releases):
    """The folder of one release."""
    return releases / request.param


@pytest.fixture(params=FORMAT1_RELEASES)
def format1_release(request, releases):
    """The folder of one release that wrote run format 1."""
    return releases / request.param
