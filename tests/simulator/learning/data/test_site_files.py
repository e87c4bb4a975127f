"""CSV datasets of several files, against the same rows in one file and against pandas."""

import json
import re
import shutil
from io import BytesIO
from pathlib import Path
from zipfile import ZipFile

import numpy as np
import pandas as pd
import pytest
import yaml

import bosphorus
from bosphorus.simulator.assembly import datasets
from bosphorus.simulator.assembly.setup import build_setup
from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.host import memory
from bosphorus.simulator.keys import document
from bosphorus.simulator.learning.data import table as table_module
from bosphorus.simulator.learning.data.table import csv
from bosphorus.simulator.learning.partitions.basic import column
from bosphorus.simulator.remote.job_archive import archive_of, job_in
from bosphorus.simulator.scenario import load, load_text
from bosphorus.simulator.scenario.tools.readings import half_read
from bosphorus.simulator.sweep.plan import plan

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
        save(table, name, header=False)
    [note] = (note for note in csv(path=NAMES, target=-1).notes if 'No header' in note)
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


def checked(study):
    return load_text(json.dumps(study))[0]


@pytest.mark.parametrize('batch', [{}, {'global_batch_size': 12}])
@pytest.mark.parametrize('clients', [2, 3, 4])
def test_sites_without_a_partition_get_an_error_whose_line_keeps_them_apart(clients, batch):
    study = scenario()
    star, learning = study['cluster']['topology']['star'], study['learning']
    star['clients'] = clients
    study['training'] = 'all_reduce'
    learning.update(batch, partition='iid')
    assert 'shuffled' not in str(checked(study).warnings)
    del learning['partition']
    with pytest.raises(bosphorus.ScenarioError, match='3 files') as error:
        checked(study)
    learning.update(yaml.safe_load(re.search('`(.+?)`', str(error.value))[1]))
    if 'use 3 workers' in str(error.value):
        star['clients'] = 3
    assert 'shuffled' not in str(checked(study).warnings)
    data, shards = build_setup(checked(study).scenario).partition
    assert sum(len(set(data.columns['file'][shard])) for shard in shards) == 3


def test_one_training_file_is_shuffled_without_a_warning():
    study = scenario(path='sites/s2*', test_path=NAMES[::2])
    del study['learning']['partition']
    assert 'shuffled' not in str(checked(study).warnings)


@pytest.mark.parametrize(
    'names',
    [
        ['1', '2', '10'],
        ['-2', '-1', '1.25', '1.5', '10.0'],
        ['1,25', '1,5', '10,0'],
        ['2', '10', 'H2', 'H10', 'other'],
        [b'site2', b'site10', b'site11'],
        [-1, 2, 10],
    ],
)
def test_numbered_sites_are_assigned_in_numerical_order(names, rng):
    rows = rng.permutation(names)
    shards = column(rng, {'site': rows}, len(names), name='site', in_order=True)
    assert [rows[shard].item() for shard in shards] == names


@pytest.mark.parametrize('standardize', [True, False])
def test_only_unstandardized_inputs_are_told_to_be_scaled(standardize):
    save(pd.DataFrame({'dose': [99] + [0] * 1999, 'y': [0, 1] * 1000}), 'rare.csv')
    study = scenario(path='rare.csv', standardize=standardize)
    del study['learning']['partition']
    assert ('Scale them' in str(half_read([checked(study)]))) != standardize


@pytest.mark.parametrize('links_folders', [False, True])
def test_symbolic_links_keep_the_names_of_their_sites(sites, links_folders):
    for split in 'train', 'test':
        Path(split).mkdir()
        for site, table in enumerate(sites):
            # The targets' names would pair each test file with another site.
            blob = Path(f'store/{split}{(site + (split == "test")) % 3}/rows.csv').absolute()
            save(table if split == 'train' else table[: site + 1], blob)
            Path(split, f's{site}').symlink_to(blob.parent if links_folders else blob)
    pattern = '*/rows.csv' if links_folders else '*'
    spec = checked(scenario(path=f'train/{pattern}', test_path=f'test/{pattern}'))
    data, _ = build_setup(spec.scenario).partition
    assert [len(test.inputs) for test in data.held_out.client_tests] == [1, 2, 3]


@pytest.mark.slow
def test_a_rerun_notices_that_a_linked_file_has_changed(sites):
    Path(NAMES[1]).symlink_to(Path(NAMES[1]).rename('blob').absolute())
    stored = run().folder / 'scenario.yaml'
    save(sites[2], 'blob')
    assert 's2.csv has changed' in str(load(stored)[0].warnings)


def test_files_that_together_exceed_the_memory_are_rejected_unread(monkeypatch):
    for name in NAMES:
        with Path(name).open('ab') as file:
            file.truncate(50_000_000)
    monkeypatch.setattr(memory, 'free_memory', lambda: 1.2e8)
    monkeypatch.setattr(datasets, 'content_digests', lambda _: pytest.fail('hashed'))
    for action in run, lambda: csv(path=NAMES, target='y'):
        with pytest.raises(bosphorus.BosphorusError, match='3 files have 150 MB in total'):
            action()
    assert not Path('runs').exists()


@pytest.mark.parametrize('step', ['read_table', 'dataset'])
def test_a_later_lack_of_memory_also_names_the_files(monkeypatch, step):
    monkeypatch.setattr(table_module, step, lambda *_, **__: memory.refuse_above(1e18, 'it'))
    with pytest.raises(DataError, match='Use fewer or smaller files'):
        csv(path=NAMES, target='y')


@pytest.mark.slow
def test_a_stored_scenario_may_list_more_files_than_a_written_one(sites, monkeypatch):
    for number in range(100):
        save(sites[1][:2], f'later/{number}.csv')
    first = run(test_path='later/*.csv')
    stored = first.folder / 'scenario.yaml'
    for limit in 'MAX_NODES', 'MAX_BYTES':
        monkeypatch.setattr(document, limit, 100)
        with pytest.raises(bosphorus.ScenarioError, match=r'size limit|100 values'):
            load(shutil.copy(stored, 'written.yaml'))
    [again] = bosphorus.run(stored, out='again', progress=False).runs
    assert again.summary['test_loss'] == first.summary['test_loss']
