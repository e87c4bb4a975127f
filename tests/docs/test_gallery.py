"""The gallery has an entry for every shipped study, and its pictures stay small."""

import re

import pytest

import bosphorus
from simulator.shipped import list_shipped
from tests.docs.manual import DOCS, links, tool

INDEX, FOLDER = DOCS / 'gallery.md', DOCS / 'gallery'
REFRESH = 'run `make pictures only=gallery studies=NAME`; `runs=EMPTY_FOLDER` keeps all answers'


@pytest.fixture(scope='module')
def gallery():
    return tool('pictures/gallery')


def stored_pages():
    return {file: file.read_text('utf-8') for file in [INDEX, *FOLDER.glob('*.md')]}


@pytest.mark.slow
def test_every_study_has_its_current_question(gallery):
    text = ''.join(stored_pages().values())
    assert [name for name in list_shipped() if f'[`{name}`]' not in text] == [], REFRESH
    assert gallery['pages'](gallery['stored_results']()) == stored_pages(), REFRESH


@pytest.mark.slow
def test_every_answer_has_a_described_picture(gallery):
    results = gallery['stored_results']()
    assert set(results) == set(filter(gallery['is_illustrated'], list_shipped()))
    entry = re.compile(r'> .+\.\n\n!\[.{10,}\]\([\w-]+\.webp\)\n\n\*.+\*')
    assert [name for name, result in results.items() if not entry.fullmatch(result.text)] == []


def test_the_index_links_to_every_topic():
    topics = {f'gallery/{file.name}' for file in FOLDER.glob('*.md')}
    assert topics and topics <= set(links(INDEX))


@pytest.mark.slow
@pytest.mark.parametrize(('version', 'is_shown'), [('0.3.0', True), (bosphorus.__version__, False)])
def test_only_an_answer_of_another_version_shows_its_version(gallery, version, is_shown):
    pages = gallery['pages']({'quickstart': gallery['Result']('> An answer.', version)})
    assert (f'Computed with version {version}.' in pages[FOLDER / 'quickstart.md']) == is_shown


def test_the_proxy_disclaimer_appears_once():
    assert ''.join(stored_pages().values()).count('not as a forecast') == 1


def test_the_pictures_are_shown_and_small():
    sizes = {file.name: file.stat().st_size for file in FOLDER.glob('*.webp')}
    shown = {link for page in FOLDER.glob('*.md') for link in links(page) if link.endswith('.webp')}
    assert shown == set(sizes)
    assert sum(sizes.values()) < 2_000_000


def test_unknown_studies_and_missing_folders_leave_the_pages_alone(gallery, tmp_path):
    before = stored_pages()
    with pytest.raises(SystemExit, match="Unknown study 'gossip/graph'"):
        gallery['update'](['gossip/graph'])
    with pytest.raises(SystemExit, match='Expected a results folder'):
        gallery['update'](['gossip'], tmp_path / 'missing')
    assert stored_pages() == before
