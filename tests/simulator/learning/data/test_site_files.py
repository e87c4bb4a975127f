"""CSV datasets of several files, against the same rows in one file and against pandas."""

import json
import shutil
from io import BytesIO
from pathlib import Path
from zipfile import ZipFile

import numpy as np
import pandas as pd
import pytest

import bosphorus
from simulator.diagnostics.errors import DataError
from simulator.learning.data.table import csv
from simulator.scenario import load
from simulator.sweep.plan import plan
from simulator.sweep.remote.job_archive import archive_of, job_in

pytestmark = pytest.mark.filterwarnings('ignore::bosphorus.BosphorusWarning')

NAMES = ['sites/s1.csv', 'sites/s2.csv', 'sites/s10.csv']
BY_FILE = {'column': {'name': 'file', 'in_order': True}}


def save(table, path, **options):
    Path(path).parent.mkdir(parents=True, exist_ok=True)
    table.to_csv(path, **{'index': False} | options)


@pytest.fixture(autouse=True)
def sites(tmp_path, monkeypatch, rng):
    (tmp_path / 'study [1]').mkdir()
    monkeypatch.chdir(tmp_path / 'study [1]')
    tables = [
        pd.DataFrame(
            {
                'heart_rate': (site + rng.uniform(0.1, 0.9, rows)).round(2),
                'ward': rng.choice(['north', f'wing {site}'], rows),
                'y': ['well', 'ill' if site else 'well'] * (rows // 2),
            }
        )
        for site, rows in enumerate([20, 40, 30])
    ]
    for table, name in zip(tables, NAMES, strict=True):
        save(table, name)
    return tables


def scenario(**options):
    data = {'csv': {'path': 'sites/*.csv', 'target': 'y'} | options}
    optimizer = {'sgd': {'lr': 0.1}}
    return {
        'stop': {'rounds': 2},
        'cluster': {'topology': {'star': {'clients': 3, 'servers': 1}}},
        'learning': {'data': data, 'partition': BY_FILE, 'model': 'linear', 'optimizer': optimizer},
        'training': 'fedavg',
    }


def run(**options):
    return bosphorus.run(scenario(**options), seed=1, progress=False).runs[0]


@pytest.mark.parametrize('path', [NAMES, 'sites/*.csv', '**/s*.csv', ['sites/s?.csv', NAMES[2]]])
@pytest.mark.parametrize('target', ['y', -1])
def test_files_as_spreadsheets_save_them_equal_one_table(sites, path, target):
    save(pd.concat(sites), 'all.csv')
    save(sites[1].iloc[:, ::-1], NAMES[1], sep=';', decimal=',', encoding='utf-8-sig')
    respelled = sites[2].rename(columns={'heart_rate': 'Heart Rate'})
    save(respelled, NAMES[2], sep='\t', encoding='utf-16', index=True)
    Path('sites/._s1.csv').write_bytes(b'\0\5\26\7')
    data, expected = csv(path=path, target=target), csv(path='all.csv', target='y')
    np.testing.assert_equal([*data.train, *data.test], [*expected.train, *expected.test])
    np.testing.assert_equal(data.columns['ward'], expected.columns['ward'])
    assert data.classes == ('ill', 'well')


@pytest.mark.parametrize(
    ('first', 'second', 'classes'),
    [
        (['False', 'True'], ['FALSE', 'TRUE'], 2),
        (['1', '2.5'], ['1,0', '2,5'], 2),
        (['Köln', 'Lyon'], ['Ko\u0308ln', 'Lyon'], 2),
        (['250', '250.0'], ['250', '251'], 3),
        (['a', 'b'], ['A', 'b'], 3),
    ],
)
def test_a_value_that_programs_spell_differently_is_one_category(sites, first, second, classes):
    save(sites[0].assign(y=first * 10), 'a.csv')
    save(sites[0].assign(y=second * 10), 'b.csv', sep=';', decimal=',')
    assert len(csv(path=['a.csv', 'b.csv'], target='y', categories=['y']).classes) == classes


def test_the_file_column_follows_the_rows_and_is_not_an_input(sites):
    save(sites[1].assign(heart_rate=sites[1]['heart_rate'][3:]), NAMES[1])
    data = csv(path='sites/*', target='y', drop=['ward', 'file'], missing='drop', standardize=False)
    assert data.task.inputs == (1,)
    np.testing.assert_equal(data.columns['file'], data.train.inputs[:, 0] // 1)
    np.testing.assert_equal(data.test_columns['file'], data.test.inputs[:, 0] // 1)


def test_an_existing_path_is_not_a_pattern_and_adds_no_column(sites):
    save(sites[2], 'sites/s[12].csv')
    data = csv(path='sites/s[12].csv', target='y')
    assert (len(data.train.inputs), 'file' in data.columns) == (24, False)
    assert 'file' in csv(path='sites/s2*', target='y').columns


def test_an_own_file_column_stays_an_input(sites):
    for table, name in zip(sites, NAMES, strict=True):
        save(table.rename(columns={'ward': 'file'}), name)
    data = csv(path=NAMES, target='y')
    assert data.task.inputs == (5,)
    assert 'north' in data.columns['file']


def test_test_files_are_scaled_and_filled_by_the_training_rows(sites):
    Path('later.csv').write_text('y,ward,heart_rate\nwell,north,100\nwell,south,\n')
    data = csv(path=NAMES, test_path='later.csv', target='y', missing='mean')
    rates = pd.concat(sites)['heart_rate']
    assert len(data.train.inputs) == 90
    expected = [(100 - rates.mean()) / rates.std(ddof=0), 0]
    assert data.test.inputs[:, 0] == pytest.approx(expected)
    assert data.test.targets.tolist() == [1, 1]
    assert "only in `test_path` ('south')" in ' '.join(data.notes)


@pytest.mark.parametrize(
    ('names', 'owners'),
    [
        (['s10', 's1', 'new'], [2, 0, -1]),
        (['s2_test', 'Test-s10', 's1.test'], [1, 2, 0]),
        (['month1', 'month2', 'month10'], [-1, -1, -1]),
        (['all'], []),
    ],
)
def test_a_test_file_belongs_to_the_site_of_its_name(sites, names, owners):
    paths = [f'test/{name}.csv' for name in names]
    for path in paths:
        save(sites[0][:1], path)
    data = csv(path=NAMES, test_path=paths, target='y')
    assert list(data.test_columns.get('file', [])) == owners
    warnings = str(run(test_path=paths).summary.get('warnings'))
    assert ('No test file is named like' in warnings) == (set(owners) == {-1})


def test_a_test_file_without_a_site_is_not_a_missing_client(sites):
    save(sites[1], 'test/s2.csv')
    with pytest.raises(bosphorus.BosphorusError, match='The dataset has 2 clients'):
        run(path=NAMES[:2], test_path=['test/s2.csv', NAMES[2]])


@pytest.mark.parametrize(
    ('text', 'message'),
    [
        ('pulse,ward,y\n1,a,ill\n', ":1: .* lacks 'heart_rate' and also has 'pulse'"),
        ('heart_rate,ward,z\n1,a,ill\n', ":1: The target column 'y' is missing"),
        ('heart_rate,ward,y\n1,a,ill\n\n,a,ill\n', ':4: .* missing value'),
        ('heart_rate,ward,y\n1,a,ill\n2 bpm,a,ill\n', ":3: .* has text .'2 bpm'"),
        ('heart_rate,ward,y\n1,a,0\n', ":2: Column 'y' has numbers"),
        ('heart_rate,ward,y\n1,a,ill\n1,a,dead\n', ":3: The test class 'dead'"),
        ('1.5,a,ill\n2.5,a,ill\n', ':1: The file has no header'),
        ('heart_rate,ward,y\n', ': The table contains no data'),
    ],
)
def test_a_file_that_does_not_fit_is_named_with_its_line(text, message):
    Path('odd.csv').write_text(text)
    with pytest.raises(DataError, match=f'^odd.csv{message}'):
        csv(path=NAMES, test_path='odd.csv', target='y')


def test_the_advised_options_make_a_file_fit(sites):
    save(sites[1].assign(ward=7, remark='seen'), NAMES[1])
    assert csv(path=NAMES, target='y', drop=['remark'], categories=['ward']).task.inputs == (5,)


@pytest.mark.parametrize(
    ('options', 'message'),
    [
        ({'path': 'sites/*.tsv'}, 'No file matches'),
        ({'path': 'sites'}, r'sites/\*\.csv'),
        ({'path': []}, 'path'),
        ({'path': ['sites/*.csv', NAMES[0]]}, 'listed twice'),
        ({'test_path': NAMES[0]}, 'both `path` and `test_path`'),
        ({'path': NAMES[1:], 'test_path': NAMES[0], 'test_split': False}, 'Remove one'),
    ],
)
def test_bad_paths_are_rejected_before_anything_is_written(options, message):
    with pytest.raises(bosphorus.BosphorusError, match=message):
        run(**options)
    assert not Path('runs').exists()


def test_a_warning_that_all_files_share_is_given_once(sites):
    for table, name in zip(sites, NAMES, strict=True):
        save(table, name, index=True)
    [note] = (note for note in csv(path=NAMES, target='y').notes if 'row index' in note)
    assert '2 more' in note


@pytest.mark.slow
def test_every_file_counts_for_the_id_and_a_stored_run_keeps_its_files(sites):
    save(sites[1], 'later.csv')
    first = run(test_path='later.csv')
    assert first.summary['client_labels']['counts'] == [[0, 20], [20, 20], [15, 15]]
    assert run(path=NAMES, test_path='later.csv').folder == first.folder
    moved = shutil.copytree(Path.cwd(), Path.cwd().with_name('moved'))
    folders = {first.folder}
    for name in 'later.csv', NAMES[2]:
        save(sites[2][2:], name)
        folders.add(run(test_path='later.csv').folder)
    assert len(folders) == 3
    save(sites[1], moved / 'sites/s11.csv')
    [again] = bosphorus.run(next(moved.rglob('scenario.yaml')), out='again', progress=False).runs
    assert again.summary['test_loss'] == first.summary['test_loss']


def test_folders_pair_files_of_equal_names_in_the_id_and_on_a_remote_worker(sites, tmp_path):
    for number, table in enumerate(sites):
        save(table, f'homes/{number}/train.csv')
        save(table[: number + 1], f'homes/{number + 1}/test.csv')
    study = scenario(path='homes/*/train.csv', test_path='homes/*/test.csv')
    Path('study.yaml').write_text(json.dumps(study))
    job = plan(load(Path('study.yaml')), Path('runs'), [])[0]
    ZipFile(BytesIO(archive_of(job))).extractall(tmp_path / 'worker')
    Path('homes/1/test.csv').rename('homes/0/test.csv')
    assert plan(load(Path('study.yaml')), Path('runs'), [])[0].folder != job.folder
    shutil.rmtree('homes')
    remote = job_in(tmp_path / 'worker')[0].spec.scenario.learning.data(None)
    assert np.bincount(remote.columns['file']).tolist() == [20, 40, 30]
    assert remote.test_columns['file'].tolist() == [1, 2, 2, -1, -1, -1]
