"""The dataset cache."""

import os

import numpy as np
import pandas as pd
import pytest

from bosphorus.simulator.assembly.datasets import load_dataset
from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.files import digests
from bosphorus.simulator.learning.data import table
from bosphorus.simulator.registry import OPERATION_GRAPHS, RULES
from bosphorus.simulator.registry.learning import DATA
from bosphorus.simulator.registry.plugins import use_plugins
from bosphorus.simulator.training.algorithms.workloads.placement import _operations
from bosphorus.simulator.training.runtime.aggregation.rules import takes_context


@pytest.mark.parametrize(('options', 'shared'), [({}, True), ({'shuffled': True}, False)])
def test_seeds_share_deterministic_datasets(options, shared):
    choice = DATA.choice('digits', **options)
    first = load_dataset(choice, 1)
    assert (load_dataset(choice, 2) is first) == shared
    assert load_dataset(choice, 1) is first


def edit_in_place(path, old, new):
    """Replace bytes in a file, keeping its size and modification time."""
    before = path.stat()
    path.write_bytes(path.read_bytes().replace(old, new))
    os.utime(path, ns=(before.st_atime_ns, before.st_mtime_ns))
    assert path.stat().st_size == before.st_size


def write_table(path):
    path.write_text('x,y\n' + ''.join(f'{row}.5,7.5\n' for row in range(20)))
    return path


@pytest.mark.parametrize('large_bytes', [0, 2**24])
def test_an_edit_that_keeps_the_size_and_time_of_a_file_counts(large_bytes, tmp_path, monkeypatch):
    monkeypatch.setattr(digests, 'LARGE_BYTES', large_bytes)
    path = write_table(tmp_path / 'data.csv')
    choice = DATA.choice('csv', path=str(path), target='y', standardize=False)
    first = load_dataset(choice, 0)
    assert load_dataset(choice, 0) is first
    edit_in_place(path, b',7.5', b',8.5')
    assert set(load_dataset(choice, 0).train.targets.flat) == {8.5}


def test_the_hash_of_a_large_file_is_kept_until_its_inode_changes(tmp_path, monkeypatch):
    monkeypatch.setattr(digests, 'LARGE_BYTES', 0)
    monkeypatch.setattr(digests, 'SETTLED_NANOSECONDS', -(10**9))
    path = write_table(tmp_path / 'data.csv')
    before, changed = digests.content_digests([path]), path.stat().st_ctime_ns
    with monkeypatch.context() as patch:
        patch.setattr(digests, 'file_digest', None)
        assert digests.content_digests([path]) == before
    while path.stat().st_ctime_ns == changed:  # until the file system's clock ticks
        edit_in_place(path, b',7.5', b',8.5')
    assert digests.content_digests([path]) != before


def test_a_file_that_changes_while_it_is_loaded_is_not_cached(tmp_path, monkeypatch):
    path = write_table(tmp_path / 'data.csv')
    choice = DATA.choice('csv', path=str(path), target='y', standardize=False)
    read_table = table.read_table

    def edit_and_read(*arguments, **options):
        edit_in_place(path, b',7.5', b',8.5')
        return read_table(*arguments, **options)

    with monkeypatch.context() as patch:
        patch.setattr(table, 'read_table', edit_and_read)
        load_dataset(choice, 0)
    write_table(path)
    assert set(load_dataset(choice, 0).train.targets.flat) == {7.5}


def test_a_redefined_plugin_is_called_again(tmp_path):
    file = tmp_path / 'constant.py'
    for value in (1, 2):
        file.write_text(
            'import numpy as np\n'
            'from bosphorus.plugin import dataset\n'
            'def constant(rng):\n'
            f'    return dataset("constant", np.full((20, 1), {value}.0), np.arange(20) % 2)\n'
            "BOSPHORUS = {'data': {'constant': constant}}\n"
        )
        with use_plugins([file]):
            assert set(load_dataset(DATA.choice('constant'), 0).train.inputs.flat) == {value}


@pytest.mark.slow
@pytest.mark.parametrize('file', ['data.csv', 'train/part.parquet'])
def test_the_cache_of_the_hugging_face_library_does_not_hide_an_edit(file, tmp_path, monkeypatch):
    datasets = pytest.importorskip('datasets')
    monkeypatch.setattr(datasets.config, 'HF_DATASETS_CACHE', tmp_path / 'cache')
    path = tmp_path / 'hub' / file
    path.parent.mkdir(parents=True)
    named = path if path.suffix == '.csv' else tmp_path / 'hub'
    choice = DATA.choice('huggingface', path=str(named), target='y', kind='values')
    for value in (7.5, 8.5):
        frame = pd.DataFrame({'x': np.arange(20) / 3, 'y': value})
        (frame.to_csv if path.suffix == '.csv' else frame.to_parquet)(path, index=False)
        os.utime(path, (0, 0))
        assert set(load_dataset(choice, 0).train.targets.flat) == {value}


def test_a_redefined_rule_is_not_mistaken_for_its_predecessor(tmp_path):
    file = tmp_path / 'rule.py'
    for parameters, expected in (('vectors', False), ('vectors, context', True)):
        file.write_text(
            f'def first({parameters}):\n'
            '    return vectors[0]\n'
            "BOSPHORUS = {'aggregation': {'first': first}}\n"
        )
        with use_plugins([file]):
            assert takes_context(RULES.choice('first')) == expected


def test_an_edited_operation_graph_is_read_again(tmp_path):
    path = tmp_path / 'graph.json'
    path.write_text('{"nodes": [{"id": "a", "flops": 100}], "edges": []}')
    choice = OPERATION_GRAPHS.choice('json', path=str(path))
    first = _operations(choice, 0)
    assert _operations(choice, 0) is first
    edit_in_place(path, b'100', b'200')
    assert _operations(choice, 0).flops.tolist() == [200]


def test_a_damaged_shape_in_a_numpy_archive_is_detected(tmp_path):
    path = tmp_path / 'data.npz'
    np.savez(path, inputs=np.zeros((900, 8)), targets=np.arange(900) % 2)
    edit_in_place(path, b'(900, 8)', b'(900, 4)')
    with pytest.raises(DataError, match='Bad CRC'):
        load_dataset(DATA.choice('npz', path=str(path)), 0)
