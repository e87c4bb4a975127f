"""Datasets of the Hugging Face library, from disk. The Hub is a closed port on loopback."""

import shutil
import socket
import sys
from pathlib import Path

import numpy as np
import pytest
from click.testing import CliRunner
from PIL import Image

from bosphorus.simulator.assembly.inputs import input_files
from bosphorus.simulator.assembly.learning import load_and_partition
from bosphorus.simulator.cli import main
from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.diagnostics.notices import collect_warnings
from bosphorus.simulator.learning.data.user_datasets import UserDataset
from bosphorus.simulator.registry import DATA
from bosphorus.simulator.scenario import load_text

PIXELS = np.random.default_rng(0).integers(0, 256, (40, 6, 6), np.uint8)
LABELS = [row % 2 for row in range(40)]
WRITERS = [f'w{row // 10}' for row in range(40)]

SCENARIO = """\
stop: {rounds: 1}
cluster: {topology: {star: {clients: 4, servers: 1}}}
learning: {data: {huggingface: OPTIONS}, model: linear, optimizer: sgd}
training: fedavg
"""


@pytest.fixture
def datasets(tmp_path, monkeypatch):
    import datasets
    from huggingface_hub import constants

    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(datasets.config, 'HF_DATASETS_CACHE', tmp_path / 'cache')
    with socket.socket() as closed:
        closed.bind(('127.0.0.1', 0))
        url = f'http://127.0.0.1:{closed.getsockname()[1]}'
        monkeypatch.setattr(datasets.config, 'HF_ENDPOINT', url)
        monkeypatch.setattr(constants, 'ENDPOINT', url)
        yield datasets


@pytest.fixture
def femnist(datasets):
    features = datasets.Features(
        image=datasets.Image(),
        writer_id=datasets.Value('string'),
        character=datasets.ClassLabel(names=['x', 'o']),
    )
    images = [Image.fromarray(pixels) for pixels in PIXELS]
    columns = {'image': images, 'writer_id': WRITERS, 'character': LABELS}
    return datasets.Dataset.from_dict(columns, features)


def load(datasets, columns, **options):
    datasets.Dataset.from_dict(columns).save_to_disk('saved')
    return DATA['huggingface'](path='saved', **options)


def test_without_the_library_the_error_says_what_to_install(monkeypatch):
    monkeypatch.setitem(sys.modules, 'datasets', None)
    with pytest.raises(DataError, match='pip install datasets'):
        DATA['huggingface'](name='a/b')


@pytest.mark.parametrize(
    ('options', 'message'),
    [
        ({}, 'either `name`'),
        ({'name': 'a/b', 'path': 'c'}, 'either `name`'),
        ({'path': 'c', 'revision': 'main'}, '`revision` only applies'),
        ({'name': 'a/b', 'max_clients': 3}, 'requires `client`'),
    ],
)
def test_contradictory_options_are_rejected(options, message):
    with pytest.raises(ValueError, match=message):
        DATA.read({'huggingface': options})


@pytest.mark.slow
@pytest.mark.parametrize('layout', ['saved', 'parquet'])
def test_images_load_with_a_test_split(datasets, femnist, layout):
    splits = datasets.DatasetDict(
        train=femnist.select(range(30)), test=femnist.select(range(30, 40))
    )
    if layout == 'saved':
        splits.save_to_disk('folder')
    else:
        for name, rows in splits.items():
            rows.to_parquet(f'folder/data/{name}-00000-of-00001.parquet')
    data = DATA['huggingface'](path='folder', client='writer_id')
    assert np.array_equal(data.train.inputs, PIXELS[:30] / np.float32(255))
    assert data.test.targets.tolist() == LABELS[30:]
    assert data.classes == ('x', 'o')
    assert data.columns['writer_id'].tolist() == WRITERS[:30]


@pytest.mark.slow
@pytest.mark.parametrize('key', ['path', 'name'])
def test_workers_get_whole_clients_and_the_files_are_inputs_of_the_run(femnist, key):
    femnist.save_to_disk('folder')
    [spec] = load_text(SCENARIO.replace('OPTIONS', f'{{{key}: folder, client: writer_id}}'))
    data, shards = load_and_partition(spec.scenario.learning, 0, 4)
    assert [len(set(data.columns['writer_id'][shard])) for shard in shards] == [1] * 4
    assert '.arrow' in {file.suffix for file in input_files(spec.resolved)}


@pytest.mark.slow
def test_max_clients_keeps_whole_clients(femnist):
    femnist.save_to_disk('folder')
    data = DATA['huggingface'](path='folder', client='writer_id', max_clients=2)
    assert np.unique(data.columns['writer_id'], return_counts=True)[1].tolist() == [8, 8]
    writer = min(data.columns['writer_id'])
    assert np.array_equal(data.train.inputs[0], PIXELS[WRITERS.index(writer)] / np.float32(255))


@pytest.mark.slow
def test_tables_arrays_and_text_are_loaded(datasets):
    numbers = np.arange(40.0)
    table = load(datasets, {'x': numbers, 'z': -numbers, 'y': numbers / 3}, keep_ids=True)
    assert (table.train.inputs[1].tolist(), table.task.labels) == ([1, -1], False)
    nested = load(datasets, {'pixels': PIXELS.astype(float).tolist(), 'label': LABELS})
    assert np.array_equal(nested.train.inputs[0], PIXELS[0])
    text = load(
        datasets, {'role': WRITERS, 'x': ['ab', 'ba'] * 20, 'y': ['a', 'c'] * 20}, client='role'
    )
    assert (text.vocabulary[2:], text.task.outputs, len(text.test.inputs)) == (
        ('a', 'b', 'c'),
        5,
        8,
    )
    with collect_warnings() as warnings:
        reviews = load(datasets, {'text': ['good', 'bad' * 400] * 20, 'label': LABELS})
    assert (reviews.task.inputs, reviews.task.outputs) == ((1000,), 2)
    assert 'truncated' in warnings[0]


@pytest.mark.slow
@pytest.mark.parametrize(
    ('columns', 'options', 'message'),
    [
        ({'a': LABELS, 'b': LABELS}, {}, "Set `target` to one of 'a', 'b'"),
        ({'a': LABELS, 'who': WRITERS, 'y': LABELS}, {}, 'Set `inputs`'),
        ({'a': LABELS, 'y': LABELS}, {'client': 'who'}, "Unknown column 'who' in `client`"),
        ({'a': LABELS, 'y': LABELS}, {'split': 'trian'}, "Did you mean 'train'"),
        ({'a': LABELS, 'y': LABELS}, {'config': 'x'}, 'no configurations'),
        ({'a': [None, 1.0] * 20, 'y': LABELS}, {}, '20 missing values'),
        ({'a': [[1], [1, 2]] * 20, 'y': LABELS}, {}, 'equally shaped arrays'),
        ({'text': ['', 'a'] * 20, 'y': LABELS}, {}, 'sample 0 is empty'),
    ],
)
def test_unusable_columns_are_explained(datasets, columns, options, message):
    with pytest.raises(DataError, match=message):
        load(datasets, columns, **options)


@pytest.mark.slow
def test_the_hub_is_used_by_runs_and_not_by_check(datasets, femnist, tmp_path, monkeypatch):
    (tmp_path / 'a.yaml').write_text(SCENARIO.replace('OPTIONS', '{name: a/b, revision: v1}'))
    with pytest.raises(DataError, match='save_to_disk'):
        DATA['huggingface'](name='a/b')
    monkeypatch.delenv('BOSPHORUS_OFFLINE')
    checked = CliRunner().invoke(main, ['check', 'a.yaml'])
    assert checked.exit_code == 0
    assert 'a/b is not in the Hugging Face cache' in checked.output
    calls = []

    def load_dataset(name, config, revision):
        calls.append((name, config, revision, datasets.config.HF_HUB_OFFLINE))
        return {'train': femnist}

    monkeypatch.setattr(datasets.config, 'HF_HUB_OFFLINE', False)
    monkeypatch.setattr(datasets, 'load_dataset', load_dataset)
    CliRunner().invoke(main, ['check', 'a.yaml'])
    DATA['huggingface'](name='a/b', config='small')
    assert calls == [('a/b', None, 'v1', True), ('a/b', 'small', None, False)]


@pytest.mark.parametrize('labels', [[2.5, 4.25], [0, 1]])
def test_hidden_test_labels_are_never_scored(datasets, labels):
    train, validation, test = (
        datasets.Dataset.from_dict({'x': [n / 7 for n in range(len(own))], 'label': own})
        for own in (labels * 20, labels * 3, [type(labels[0])(-1)] * 4)
    )
    splits = datasets.DatasetDict(train=train, validation=validation, test=test)
    splits.save_to_disk('saved')
    assert len(DATA['huggingface'](path='saved').test.targets) == 6
    train.to_csv('train.csv')
    test.to_csv('test.csv')
    for read in (
        lambda: DATA['huggingface'](path='saved', test_split='test'),
        lambda: DATA['csv'](path='train.csv', test_path='test.csv', target='label'),
        lambda: UserDataset((train, test)),
    ):
        with pytest.raises(DataError, match='All test labels are -1'):
            read()


@pytest.mark.slow
def test_a_pinned_revision_is_not_replaced_by_a_cached_one(datasets, tmp_path, monkeypatch):
    cached, other = '1a' * 20, '2b' * 20
    Path('toy').mkdir()
    datasets.Dataset.from_dict({'a': [0.5, 1.5] * 20, 'label': LABELS}).to_parquet(
        'toy/train.parquet'
    )
    built = datasets.load_dataset('toy', cache_dir='built')['train'].cache_files[0]['filename']
    shutil.copytree(Path(built).parent, f'cache/example___toy/default/0.0.0/{cached}')
    monkeypatch.setattr('huggingface_hub.constants.HF_HUB_CACHE', str(tmp_path / 'hub'))
    tags = tmp_path / 'hub/datasets--example--toy/refs'
    tags.mkdir(parents=True)
    (tags / 'v1').write_text(cached)
    (tags / 'v2').write_text(other)
    for revision in cached, cached[:7], 'v1':
        assert len(DATA['huggingface'](name='example/toy', revision=revision).train.targets) == 32
    for revision in other, 'v2', 'v3':
        with pytest.raises(DataError, match=f'{cached} instead of `revision: {revision}`'):
            DATA['huggingface'](name='example/toy', revision=revision)


def test_the_note_on_large_inputs_names_no_option_that_the_loader_lacks(datasets, tmp_path):
    load(datasets, {'a': [100.5 * row for row in range(40)], 'label': LABELS})
    (tmp_path / 'a.yaml').write_text(SCENARIO.replace('OPTIONS', '{path: saved}'))
    output = ' '.join(CliRunner().invoke(main, ['check', 'a.yaml']).output.split())
    assert 'Scale them in the dataset.' in output
    assert 'standardize' not in output
