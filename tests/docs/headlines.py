"""Fail if a headline figure of the README was measured with another version than this one."""

import re
import sys

from bosphorus import __version__
from tests.docs.manual import ROOT

HEADER = '| Result | Evidence | Version |'


def headline_versions(readme):
    """Return the versions in the README's table of evidence, by the title of each row."""
    lines = readme.splitlines()
    first = lines.index(HEADER) + 2
    rows = [line.strip('| ').split(' | ') for line in lines[first : lines.index('', first)]]
    return {
        re.sub(r'\[(.*)\]\(.*\)', r'\1', title): re.findall(r'\d+\.\d+\.\w+', versions)
        for title, _, versions in rows
    }


def stale_headlines(readme, version):
    """Return a message per row that names another version, or none."""
    return [
        f'README.md: Expected version {version} for "{title}", '
        f'found {", ".join(versions) or "none"}. Measure it again.'
        for title, versions in headline_versions(readme).items()
        if versions != [version]
    ]


if __name__ == '__main__':
    messages = stale_headlines((ROOT / 'README.md').read_text('utf-8'), __version__)
    sys.exit('\n'.join(messages) or 0)
