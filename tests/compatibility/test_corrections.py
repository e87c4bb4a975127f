"""A rerun may differ from a stored run only where Upgrading lists a correction."""

from pathlib import Path

from analysis.reading.load import load
from tests.compatibility.conftest import FORMAT2_RELEASE, FORMAT3_RELEASE, RELEASES
from tests.compatibility.corrections import CORRECTIONS, is_corrected

DOCS = Path(__file__).parents[2] / 'docs'
PAGES = ('upgrading.md', 'older-corrections.md')


def upgrading_section(version):
    text = ''.join((DOCS / page).read_text('utf-8') for page in PAGES)
    section = text.partition(f'\n| **{version}** |')[2]
    return section.partition('\n| **')[0]


def test_upgrading_lists_every_correction_under_its_version():
    unlisted = [e for e in CORRECTIONS if e.upgrading not in upgrading_section(e.version)]
    assert not unlisted


def test_every_correction_applies_to_a_stored_run(releases):
    runs = load([releases / name / part for name in RELEASES for part in ('runs', 'outputs')]).runs
    assert not [entry for entry in CORRECTIONS if not any(map(entry.applies_to, runs))]


def test_a_correction_does_not_excuse_runs_of_the_version_that_made_it(releases):
    [before], [after] = (
        load(releases / name / 'outputs/runs/lasa').runs
        for name in (FORMAT2_RELEASE, FORMAT3_RELEASE)
    )
    assert is_corrected(before, 'train_loss')
    assert not is_corrected(after, 'train_loss')
