"""Runs of different releases are separate variants, labeled by release."""

import json
import shutil

import pytest
from click.testing import CliRunner

import bosphorus
from bosphorus import BosphorusWarning
from bosphorus.analysis.groups import group
from bosphorus.plugin import algorithm
from bosphorus.simulator.cli import main
from bosphorus.simulator.diagnostics.errors import BosphorusError, RunFolderError
from bosphorus.simulator.results.formats.format13_options import OLD_BEHAVIOR
from tests.analysis.recomputed.stored import BASE
from tests.compatibility.conftest import COMMITS
from tests.recorded_warnings import recorded_warnings

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings('ignore::bosphorus.BosphorusWarning')]

NAMES = ['0.15.0', bosphorus.__version__]


def with_new_seed(release, name, out):
    """Return a stored study, to which this version has added a seed."""
    shutil.copytree(release / 'runs' / name, out / name)
    bosphorus.run(release / 'inputs' / f'{name}.yaml', seed=77, out=out, progress=False)
    return bosphorus.load(out / name)


@pytest.mark.parametrize(
    ('version', 'name'),
    [
        *(('0.14.0', name) for name in ('canceled', 'messaging', 'short_keys')),
        *(('0.15.0', name) for name in ('bandwidth_trace', 'personal', 'replayed')),
        ('0.16.0', 'pairwise'),
    ],
)
def test_a_new_seed_is_not_averaged_with_the_stored_ones(releases, tmp_path, version, name):
    home, versions = releases / COMMITS[version], [version, bosphorus.__version__]
    stored = bosphorus.load(home / 'runs' / name).runs
    results = with_new_seed(home, name, tmp_path)
    table = results.compare(by='final_loss').table()
    assert table['seeds'].tolist() == [1] * 2 * len(stored)
    rows = table.to_csv().splitlines()
    for release in versions:
        assert sum(f'Bosphorus {release}' in row for row in rows) == len(stored)
    totals = results.totals()
    assert totals['release'].tolist() == [versions[seed == 77] for seed in totals['seed']]


def test_no_frame_or_export_has_two_releases_under_one_variant(releases, tmp_path):
    results = with_new_seed(releases / COMMITS['0.15.0'], 'personal', tmp_path)
    names = {f'{name}, Bosphorus {release}' for name in ('FedAvg', 'Ditto') for release in NAMES}
    frames = {'totals': results.totals(), 'curves': results.curves()}
    frames['table'] = results.table('rounds')
    for name, frame in frames.items():
        assert set(frame['variant']) == names, name
        assert frame.groupby('variant', observed=True)['seed'].nunique().max() == 1, name
    assert [len(results.select({'variant': name}).runs) for name in names] == [1] * len(names)
    assert len(results.select({'variant': 'Ditto'}).runs) == len(NAMES)
    command = ['export', str(tmp_path / 'personal'), '--csv', str(tmp_path / 'tables')]
    assert CliRunner().invoke(main, command).exit_code == 0
    variants = [*(tmp_path / 'tables/personal').iterdir()]
    assert [len([*folder.iterdir()]) for folder in variants] == [1] * len(names)


def test_a_heat_map_does_not_average_releases(releases, tmp_path):
    results = with_new_seed(releases / COMMITS['0.15.0'], 'replayed', tmp_path)
    key = 'cluster.link.bandwidth'
    with pytest.raises(BosphorusError, match='several releases'):
        results.heat_map(key, key)


def test_a_file_selects_only_the_latest_release_that_has_run_it(releases, tmp_path):
    home = releases / COMMITS['0.14.0']
    shutil.copytree(home / 'runs/messaging', tmp_path / 'messaging')
    file = home / 'inputs/messaging.yaml'
    repeated = bosphorus.run(file, out=tmp_path, progress=False)
    assert bosphorus.load(tmp_path / 'messaging', scenario=file).folders == repeated.folders


def test_labels_name_the_releases_and_not_their_defaults(releases, tmp_path, monkeypatch):
    monkeypatch.setitem(OLD_BEHAVIOR, 'cluster.link.upload', '1 Gb/s')
    results = with_new_seed(releases / COMMITS['0.15.0'], 'bandwidth_trace', tmp_path)
    labels = {variant.label for variant in group(results.runs)}
    assert labels == {f'bandwidth_trace, Bosphorus {release}' for release in NAMES}


def test_two_versions_of_one_format_are_separate(tmp_path):
    for seed in range(3):
        scenario = BASE | {'training': 'all_reduce'}
        [folder] = bosphorus.run(scenario, seed=seed, out=tmp_path, progress=False).folders
    manifest = json.loads((folder / 'manifest.json').read_text())
    manifest['versions']['bosphorus'] = '99.0.0'
    (folder / 'manifest.json').write_text(json.dumps(manifest))
    variants = group(bosphorus.load(tmp_path).runs)
    assert {variant.first.release: len(variant.runs) for variant in variants} == {
        bosphorus.__version__: 2,
        '99.0.0': 1,
    }


@pytest.mark.parametrize(
    ('version', 'name'), [('0.11.0', 'long_outage'), ('0.14.0', 'canceled'), ('0.15.0', 'tasks')]
)
def test_a_file_selects_its_runs_despite_changed_defaults(releases, monkeypatch, version, name):
    monkeypatch.setitem(OLD_BEHAVIOR, 'cluster.link.upload', '1 Gb/s')
    home = releases / COMMITS[version]
    selected = bosphorus.load(home / 'runs' / name, scenario=home / 'inputs' / f'{name}.yaml')
    assert selected.folders == bosphorus.load(home / 'runs' / name).folders


@pytest.mark.parametrize('line', ['  sharing: none\n', '  scale: {bandwidth: 2}\n'])
@pytest.mark.parametrize(('version', 'name'), [('0.14.0', 'messaging'), ('0.15.0', 'rerouted')])
def test_an_edited_file_does_not_select_the_runs_of_an_earlier_release(
    releases, tmp_path, version, name, line
):
    home = releases / COMMITS[version]
    file = tmp_path / f'{name}.yaml'
    text = (home / 'inputs' / file.name).read_text()
    file.write_text(text.replace('cluster:\n', f'cluster:\n{line}'))
    with pytest.raises(RunFolderError, match='closest run differs in `cluster'):
        bosphorus.load(home / 'runs' / name, scenario=file)


def test_columns_and_tables_that_earlier_runs_lack_are_named(releases, tmp_path):
    shutil.copytree(releases / COMMITS['0.3.0'] / 'runs' / 'sharded', tmp_path / 'sharded')
    with recorded_warnings():
        bosphorus.run(BASE | {'training': 'all_reduce'}, out=tmp_path, progress=False)
        results = bosphorus.load(tmp_path)
    with pytest.warns(BosphorusWarning, match='`carried_bytes`.*4 of 5 runs'):
        results.table('messages')
    with pytest.warns(BosphorusWarning, match='4 of 5 runs. Runs from before version 0.10.0'):
        results.table('updates')


@algorithm
def reducing(node):
    for _ in node.rounds():
        trained = yield node.train(node.model, 1)
        node.apply((yield node.all_reduce(trained - node.model)))


@algorithm
def mixing(node):
    for _ in node.rounds():
        trained = yield node.train(node.model, 1)
        node.send(node.neighbors, model=trained)
        messages = yield node.collect('model', senders=node.in_neighbors)
        node.model = yield node.mix(messages, 'model', own=trained)


@pytest.mark.parametrize(
    ('program', 'default', 'other'), [(reducing, 'mean', 'median'), (mixing, 'weighted', 'mean')]
)
def test_an_explicit_default_aggregation_gives_the_same_variant(tmp_path, program, default, other):
    runs = []
    for options in ({}, {'aggregation': default}, {'aggregation': other}):
        scenario = {
            'name': 'custom',
            'stop': {'rounds': 1},
            'cluster': {'topology': {'star': {'workers': 4}}},
            'learning': {'data': 'iris', 'model': 'linear', 'optimizer': 'sgd'},
            'training': {program.__name__: options},
        }
        runs += bosphorus.run(scenario, plugins=[program], out=tmp_path, progress=False).runs
    assert len(group(runs[:2])) == 1
    assert len(group(runs)) == 2
