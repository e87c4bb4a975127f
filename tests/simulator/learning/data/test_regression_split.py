"""The test rows of users' regression data, in new and in stored runs."""

import json

import numpy as np
import pandas as pd
import pytest

import bosphorus
from bosphorus.plugin import dataset
from bosphorus.simulator.learning.data.characters import character_dataset
from bosphorus.simulator.learning.data.default_split import using_regression_split
from bosphorus.simulator.learning.data.files import npz
from bosphorus.simulator.learning.data.libsvm import libsvm
from bosphorus.simulator.learning.data.shipped import _load_bundled, diabetes
from bosphorus.simulator.learning.data.table import csv
from bosphorus.simulator.learning.data.text import PARTS, text
from bosphorus.simulator.learning.data.user_datasets import UserDataset
from bosphorus.simulator.learning.learning import deal
from bosphorus.simulator.registry import PARTITIONS
from bosphorus.simulator.seeds import Seeds

pytestmark = pytest.mark.filterwarnings('ignore::bosphorus.BosphorusWarning')

ROWS = np.arange(200.0)


class Pairs:
    def __len__(self):
        return len(ROWS)

    def __getitem__(self, row):
        return ROWS[row, None], row + 0.5


@pytest.fixture(autouse=True)
def files(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    table = pd.DataFrame({'x': ROWS, 'house': ROWS % 10, 'y': ROWS + 0.5})
    table.to_csv('load.csv', index=False)
    table.assign(y=ROWS // 100).to_csv('classes.csv', index=False)
    np.savez('load.npz', inputs=ROWS[:, None], targets=ROWS + 0.5)
    (tmp_path / 'load.svm').write_text(''.join(f'{row + 0.5} 1:{row}\n' for row in ROWS))


def run(path='load.csv', **learning):
    data = {'csv': {'path': path, 'target': 'y', 'keep_ids': True}}
    scenario = {
        'stop': {'rounds': 2},
        'cluster': {'topology': {'star': {'clients': 10, 'servers': 1}}},
        'learning': {'data': data, 'model': 'linear', 'optimizer': {'sgd': {'lr': 0.1}}} | learning,
        'training': 'fedavg',
    }
    return bosphorus.run(scenario, seed=1, progress=False).runs[0]


READERS = {
    'csv': lambda: csv(path='load.csv', target='y', standardize=False, keep_ids=True),
    'npz': lambda: npz(path='load.npz'),
    'libsvm': lambda: libsvm(path='load.svm'),
    'plug-in': lambda: dataset('load', ROWS[:, None], ROWS[:, None]),
    'object': lambda: UserDataset(Pairs())(None),
}


@pytest.mark.parametrize('reader', READERS)
def test_one_row_of_each_five_is_tested_and_all_weekdays_occur(reader):
    data = READERS[reader]()
    tested = data.test.inputs[:, 0]
    assert (tested // 5).tolist() == [*range(40)]
    assert set(tested % 5) == {0, 1, 2, 3, 4}
    assert sorted([*tested, *data.train.inputs[:, 0]]) == ROWS.tolist()
    assert READERS[reader]().test_digests == data.test_digests
    with using_regression_split('every_fifth'):
        assert READERS[reader]().test.inputs[:, 0].tolist() == ROWS[4::5].tolist()


def test_classes_and_bundled_data_keep_every_fifth_row():
    data = csv(path='classes.csv', target='y', standardize=False, keep_ids=True)
    assert data.test.inputs[:, 0].tolist() == ROWS[4::5].tolist()
    targets = _load_bundled('diabetes')[1][4::5]
    assert np.corrcoef(diabetes().test.targets[:, 0], targets)[0, 1] == pytest.approx(1)


@pytest.mark.slow
def test_all_households_of_a_table_sorted_by_time_train():
    assert run(partition={'column': {'name': 'house'}}).summary['clients'] == 10


def test_clients_that_have_only_test_rows_are_named():
    with pytest.raises(bosphorus.BosphorusError, match=r"'4.0', '9.0' are in the test set"):
        run('classes.csv', partition={'column': {'name': 'house'}})


@pytest.mark.slow
def test_a_model_that_was_trained_on_the_old_split_is_rejected():
    trained = run()
    start = str(trained.folder)
    assert run(start=start).summary['rounds']
    (trained.folder / 'manifest.json').write_text(json.dumps({**trained.manifest, 'format': 6}))
    with pytest.raises(bosphorus.BosphorusError, match='was trained on most'):
        run(start=start, batch_size=8)


def by_patient(data, workers, **options):
    partition = PARTITIONS.read({'column': {'name': 'patient'}})
    return deal(data, partition, workers=workers, seeds=Seeds(0), **options)


@pytest.mark.parametrize('reader', ['csv', 'npz'])
@pytest.mark.parametrize('targets', [ROWS + 0.5, ROWS % 3 // 2], ids=['values', 'classes'])
def test_every_small_client_keeps_a_training_row(reader, targets):
    pd.DataFrame({'x': ROWS, 'patient': ROWS // 2, 'y': targets}).to_csv('a.csv', index=False)
    np.savez('a.npz', inputs=ROWS[:, None], targets=targets, patient=ROWS // 2)
    whole = npz(path='a.npz')
    if reader == 'csv':
        whole = csv(path='a.csv', target='y', standardize=False, keep_ids=True)
    emptied = 100 - len(set(whole.columns['patient']))
    assert emptied

    data, shards = by_patient(whole, 100)
    trained, tested = data.train.inputs[:, 0], data.test.inputs[:, 0]
    assert sorted([*trained, *tested]) == ROWS.tolist()
    assert len(set(tested) ^ set(whole.test.inputs[:, 0])) == emptied
    assert data.train.targets.ravel().tolist() == targets[trained.astype(int)].tolist()
    for shard, test in zip(shards, data.held_out.client_tests, strict=True):
        assert len({*trained[shard] // 2, *test.inputs[:, 0] // 2}) == 1
    assert by_patient(whole, 10)[0].test_digests == whole.test_digests


def test_rows_of_the_users_test_set_are_never_trained_on():
    table = pd.DataFrame({'patient': ROWS // 2, 'y': ROWS + 0.5})
    table[:197].to_csv('a.csv', index=False)
    table[197:].to_csv('b.csv', index=False)
    with pytest.raises(bosphorus.BosphorusError, match='are in the test set'):
        by_patient(csv(path='a.csv', test_path='b.csv', target='y'), 100)


@pytest.fixture
def patients():
    np.savez('a.npz', inputs=ROWS[:, None], targets=ROWS + 0.5, patient=ROWS // 2)
    return npz(path='a.npz')


def test_the_validation_set_leaves_every_client_a_training_row(patients):
    data, shards = by_patient(patients, 100, validation=0.4)
    assert all(map(len, shards))
    rows = [part.inputs[:, 0] for part in (data.train, data.validation, data.test)]
    assert sorted(np.concatenate(rows)) == ROWS.tolist()
    assert len(by_patient(patients, 10, validation=0.4)[0].validation.inputs) == 0.4 * 160


@pytest.mark.parametrize('validation', [None, {'fraction': 0.4}])
def test_an_error_after_rows_were_given_back_names_its_own_key(patients, validation):
    learning = {
        'data': {'npz': {'path': 'a.npz'}},
        'partition': {'column': {'name': 'patient'}},
        'model': 'linear',
        'optimizer': 'sgd',
        'validation': validation,
        'client_test_fraction': 0.5,
    }
    cluster = {'topology': {'star': {'clients': 100, 'servers': 1}}}
    study = {'stop': {'rounds': 1}, 'cluster': cluster, 'learning': learning, 'training': 'fedavg'}
    with pytest.raises(bosphorus.ScenarioError, match=r'client_test_fraction.*too few samples'):
        bosphorus.run(study, progress=False)


def test_a_client_with_one_text_keeps_it():
    arrays = [ROWS.astype(str), ROWS % 2]
    whole = character_dataset('notes', arrays, None, {'patient': ROWS.clip(max=20)}, None)
    data, shards = by_patient(whole, 21)
    assert sorted(map(len, shards))[:20] == [1] * 20
    assert len(data.train.inputs) + len(data.test.inputs) == len(ROWS)


def test_each_masked_copy_gets_the_window_of_an_emptied_client(rng):
    whole = text(rng, ask='masked', samples=PARTS * 3 // 2, copies=2)
    assert len(set(whole.columns['part'])) < PARTS
    partition = PARTITIONS.read({'column': {'name': 'part'}})
    data, _ = deal(whole, partition, workers=PARTS, seeds=Seeds(0))
    first, second = np.split(data.columns['part'], 2)
    assert first.tolist() == second.tolist()
