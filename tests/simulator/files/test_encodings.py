"""Unicode files are read, code pages are rejected, and both forms of an accent are one name."""

import json
from pathlib import Path
from unicodedata import normalize

import networkx as nx
import numpy as np
import pytest

from bosphorus.plugin import builtin
from bosphorus.simulator.diagnostics.errors import DataError, TopologyError
from bosphorus.simulator.files import read_table, read_text
from bosphorus.simulator.files.text_table import read_text_table
from bosphorus.simulator.keys import document
from bosphorus.topologies.files import file as topology_file

UNICODE = [
    'utf-8',
    'utf-8-sig',
    'utf-16',
    'utf-16-le',
    'utf-16-be',
    'utf-32',
    'utf-32-le',
    'utf-32-be',
]
COMPOSED, DECOMPOSED = (normalize(form, 'guéri') for form in ('NFC', 'NFD'))


@pytest.fixture(autouse=True)
def in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def write_table(path, labels, encoding='utf-8'):
    rows = ''.join(f'{n % 2 + n / 100},{n % 7},{labels[n % len(labels)]}\n' for n in range(60))
    Path(path).write_bytes(f'dose,age,label\n{rows}'.encode(encoding))
    return path


def load(kind, **options):
    return builtin('data', kind, **options)(np.random.default_rng(0))


@pytest.mark.parametrize('encoding', UNICODE)
def test_every_unicode_form_is_read(encoding):
    """This pins `json.detect_encoding`, which is undocumented."""
    text = 'name,place\nłagodny,東京 🙂\n'
    Path('a.txt').write_bytes(text.encode(encoding))
    assert read_text('a.txt', DataError) == document.read_text(Path('a.txt')) == text
    assert read_table('a.txt', DataError, header=True).rows == [['łagodny', '東京 🙂']]


@pytest.mark.parametrize(
    ('label', 'encoding'),
    [('złośliwy', 'cp1250'), ('больной', 'cp1251'), (COMPOSED, 'cp1252'), ('病気', 'shift_jis')],
)
def test_a_site_in_a_code_page_is_rejected(label, encoding):
    paths = [write_table('a.csv', ['well', label]), write_table('b.csv', ['well', label], encoding)]
    with pytest.raises(DataError, match=r'b\.csv:3: .* Save the file as UTF-8'):
        load('csv', path=paths, target='label')


@pytest.mark.filterwarnings('ignore::bosphorus.BosphorusWarning')
def test_an_xml_declaration_does_not_choose_the_encoding():
    lines = nx.generate_graphml(nx.Graph([('a', 'b')]))
    text = '<?xml version="1.0" encoding="ISO-8859-1"?>' + ''.join(lines).replace('"b"', '"é"')
    Path('net.graphml').write_text(text, 'latin-1')
    with pytest.raises(TopologyError, match='Save the file as UTF-8'):
        topology_file(path='net.graphml')
    Path('net.graphml').write_text(text, 'utf-8')
    assert topology_file(path='net.graphml').nodes[1]['label'] == 'é'


def test_both_forms_of_an_accent_are_one_class():
    labels = ['malade', COMPOSED, 'malade', DECOMPOSED]
    np.savez('a.npz', inputs=np.arange(120.0).reshape(60, 2), targets=labels * 15)
    table = load('csv', path=write_table('a.csv', labels), target='label')
    for data in table, load('npz', path='a.npz'):
        assert data.classes == (COMPOSED, 'malade')
        assert np.bincount([*data.train.targets, *data.test.targets]).tolist() == [30, 30]


def test_texts_for_a_tokenizer_keep_their_accents():
    table = read_text_table(write_table('a.csv', [DECOMPOSED]), DataError)
    assert table.rows[0][2] == DECOMPOSED


LINKS = [{'source': 'a', 'target': COMPOSED}, {'source': 'b', 'target': DECOMPOSED}]


@pytest.mark.parametrize(
    ('name', 'text'),
    [
        ('net.csv', f'source,target\na,{COMPOSED}\nb,{DECOMPOSED}\n'),
        ('net.txt', f'a {COMPOSED}\nb {DECOMPOSED}\n'),
        (
            'net.json',
            json.dumps({'nodes': [{'id': n} for n in ('a', 'b', COMPOSED)], 'links': LINKS}),
        ),
    ],
)
@pytest.mark.filterwarnings('ignore::bosphorus.BosphorusWarning')
def test_both_forms_of_an_accent_are_one_node(name, text):
    Path(name).write_text(text, 'utf-8')
    graph = topology_file(path=name, switches=[DECOMPOSED])
    assert [node['label'] for node in graph.nodes.values()] == ['a', 'b', COMPOSED]
    assert sorted(graph[2]) == [0, 1]
