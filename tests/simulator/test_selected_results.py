"""Selecting stored runs by their settings or by their scenario file, and tabulating them."""

import re
from pathlib import Path

import matplotlib.pyplot as plt
import numpy as np
import pandas as pd
import pytest
import yaml
from click.testing import CliRunner

import bosphorus
from bosphorus.simulator.cli import main
from tests.recorded_warnings import recorded_warnings

pytestmark = pytest.mark.slow

STUDY = """
stop: {rounds: 2}
cluster: {topology: {star: {workers: 4, servers: 1}}}
learning: {data: digits, model: linear, optimizer: {sgd: {lr: 0.01}}}
variants:
  server: {training: parameter_server}
  all-reduce: {training: all_reduce}
vary:
  cluster.link.bandwidth: [100 Mb/s, 1 Gb/s]
  seed: [1]
"""
SINGLE = STUDY.partition('variants')[0] + 'training: parameter_server\n'
BANDWIDTH = 'cluster.link.bandwidth'


@pytest.fixture(autouse=True)
def _in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.fixture(scope='module')
def sweep(tmp_path_factory):
    out = tmp_path_factory.mktemp('runs')
    return bosphorus.run(yaml.safe_load(STUDY), sets=['vary.seed=[1, 2]'], out=out, progress=False)


def run(text=STUDY, **options):
    Path('study.yaml').write_text(text)
    with recorded_warnings():
        return bosphorus.run('study.yaml', progress=False, **options)


def load(**options):
    with recorded_warnings() as seen:
        results = bosphorus.load('runs/study', **options)
    return results.folders, [str(item.message) for item in seen]


@pytest.mark.parametrize(
    ('where', 'positions'),
    [
        ({'variant': 'all-reduce'}, [4, 5, 6, 7]),
        ({BANDWIDTH: '1000 Mb/s', 'seed': np.int64(2)}, [3, 7]),
        ({'seed': range(1, 3), 'variant': ['server'], BANDWIDTH: ('100 Mb/s',)}, [0, 1]),
    ],
)
def test_select_keeps_the_matching_runs_in_order(sweep, where, positions):
    assert [*sweep.select(where).totals()['id']] == [sweep.folders[k].name for k in positions]


def test_curves_comparisons_and_plots_inherit_a_selection(sweep):
    selected = sweep.select({BANDWIDTH: '1 Gb/s'})
    assert {*selected.curves()[BANDWIDTH]} == {'1 Gb/s'}
    assert {*selected.compare('final_accuracy').table()['variant']} == {'server', 'all-reduce'}
    assert selected.plot().get_legend_handles_labels()[1] == ['server', 'all-reduce']
    plt.close()


@pytest.mark.parametrize('where', [{'varient': 'server'}, {'seed': [1, 9]}, {'seed': []}])
def test_an_invalid_selection_lists_the_choices(sweep, where):
    with pytest.raises(bosphorus.BosphorusError, match=r'variant: server \| all-reduce') as raised:
        sweep.select(where)
    assert '--' not in str(raised.value)


def test_a_selection_leaves_out_the_skipped_cells_of_other_variants():
    results = run(
        SINGLE.replace('workers: 4', 'workers: 6')
        + 'adversary: {workers: {count: 1, attack: sign_flip}}\n'
        + 'variants: {mean: {}, krum: {training: {parameter_server: {aggregation: krum}}}}\n'
        + 'vary: {adversary.workers.count: [0, 1, 4]}'
    )
    assert 'too many attackers' in repr(results.select({'seed': 0}))
    assert 'too many attackers' not in repr(results.select({'variant': 'mean'}))
    assert load(scenario='study.yaml') == (results.folders, [])


@pytest.mark.parametrize(
    'edit',
    [('lr: 0.01', 'lr: 0.5'), ('100 Mb/s, ', ''), ('  server: {training: parameter_server}\n', '')],
)
def test_runs_of_an_earlier_edit_warn_unless_the_file_selects(edit):
    earlier = run().folders
    current = run(STUDY.replace(*edit)).folders
    folders, [warning] = load()
    assert {*folders} == {*earlier, *current}
    assert "scenario='study.yaml'" in warning
    assert load(scenario='study.yaml') == (current, [])
    Path('study.yaml').write_text(STUDY)
    assert load(scenario='study.yaml') == (earlier, [])


def test_an_edit_is_noticed_between_commands_with_different_overrides():
    run(SINGLE)
    run(SINGLE.replace('0.01', '0.5'), sets=['stop.rounds=1'])
    assert 'earlier edit' in load()[1][0]


@pytest.mark.parametrize('edit', [('100 Mb/s, ', ''), ('  server:', '  renamed:')])
def test_a_removed_value_is_noticed_between_commands_with_different_overrides(edit):
    run()
    run(STUDY.replace(*edit), sets=['compare.by=final_loss'])
    assert 'earlier edit' in load()[1][0]


def test_overrides_of_the_sweep_are_no_earlier_edit():
    run(sets=[f'vary.{BANDWIDTH}=[5 Mb/s]', 'variants.peers.training=gossip'])
    run()
    run(sets=['variants.server=null', f'{BANDWIDTH}=1 Gb/s'])
    assert not load()[1]


def test_overrides_and_additions_are_no_earlier_edit():
    run()
    run(sets=['learning.optimizer.lr=0.5'])
    run(seed=7)
    added = STUDY.replace('[1]', '[1, 2]').replace('vary:', '  peers: {training: gossip}\nvary:')
    current = run(f'# A new question?{added}').folders
    folders, warnings = load()
    assert (len(folders), warnings) == (4 + 4 + 12, [])
    assert load(scenario='study.yaml') == (current, [])


def test_runs_that_the_file_describes_but_the_folder_lacks_are_reported():
    stored = run().folders
    Path('study.yaml').write_text(STUDY.replace('[1]', '[1, 2]'))
    folders, [warning] = load(scenario='study.yaml')
    assert folders == stored
    assert '4 of its 8 runs' in warning


@pytest.mark.parametrize(
    ('text', 'reason'),
    [
        (SINGLE.replace('0.01', '0.5'), 'differs in `learning.optimizer.sgd.lr`.'),
        (SINGLE.replace('parameter_server', 'gossip'), '`training`'),
        (SINGLE + 'name: copy', "Expected the name 'copy', found 'study'."),
        (SINGLE + 'seed: 4', 'Expected the seed 4, found 0.'),
        (SINGLE + 'search: {over: {learning.batch_size: [4, 8]}}', 'differ in their `search`'),
    ],
    ids=['option', 'component', 'name', 'seed', 'search'],
)
def test_a_file_without_stored_runs_names_the_difference(text, reason):
    run(SINGLE)
    Path('study.yaml').write_text(text)
    with pytest.raises(bosphorus.BosphorusError, match=re.escape(reason)):
        load(scenario='study.yaml')


def test_an_input_file_must_be_unchanged_or_absent():
    data = Path('data.csv')
    data.write_text('x,y\n' + ''.join(f'{row / 3},{row % 2}\n' for row in range(50)))
    stored = run(SINGLE.replace('digits', '{csv: {path: data.csv, target: y}}')).folders
    data.write_text(data.read_text() + '7,0\n')
    with pytest.raises(bosphorus.BosphorusError, match='the content of an input file'):
        load(scenario='study.yaml')
    data.unlink()
    assert load(scenario='study.yaml') == (stored, [])


def test_a_file_selects_only_the_values_that_its_search_chose_last():
    text = SINGLE.replace('parameter_server', '{parameter_server: {aggregation: scaled}}')
    text += 'search: {seeds: 1, over: {learning.optimizer.lr: [0.01, 0.2]}}'
    for factor, rate in (-1, 0.01), (1, 0.2):
        rule = f'def scaled(vectors):\n    return {factor} * vectors.mean(axis=0)\n'
        Path('rule.py').write_text(f"{rule}BOSPHORUS = {{'aggregation': {{'scaled': scaled}}}}")
        [current] = run(text, plugins=['rule.py']).runs
        assert current.scenario['learning']['optimizer']['sgd']['lr'] == rate
    assert load(scenario='study.yaml', plugins=['rule.py']) == ((current.folder,), [])


def test_the_table_of_a_selection_states_its_condition(sweep):
    text = ' '.join(repr(sweep.select({BANDWIDTH: '1 Gb/s'})).split())
    assert f'All results are for {BANDWIDTH} = 1 Gb/s.' in text
    assert 'All results' not in repr(sweep)


def test_a_file_selects_the_runs_of_its_own_search():
    searched = SINGLE + 'search: {seeds: 1, over: {learning.optimizer.lr: [0.1, 0.2]}}'
    first = run(searched).folders
    run(searched.replace('0.1, 0.2', '0.3, 0.4'))
    run(searched, sets=['search={over: {learning.optimizer.lr: [0.5, 0.6]}}'])
    run(SINGLE)
    Path('study.yaml').write_text(searched)
    assert load(scenario='study.yaml') == (first, [])


def test_a_file_selects_tuned_rates_if_they_were_requested_last():
    plain = run(SINGLE).folders
    tuned = run(SINGLE, tune=True).folders
    assert tuned != plain
    assert load(scenario='study.yaml') == (tuned, [])
    run(SINGLE)
    assert load(scenario='study.yaml') == (plain, [])


def test_a_file_selects_the_latest_runs_of_its_plugin():
    text = SINGLE.replace('parameter_server', '{parameter_server: {aggregation: pick}}')
    for index in 0, -1:
        rule = f'def pick(vectors):\n    return vectors[{index}]\n'
        Path('pick.py').write_text(f"{rule}BOSPHORUS = {{'aggregation': {{'pick': pick}}}}")
        current = run(text, plugins=['pick.py']).folders
    assert load(scenario='study.yaml', plugins=['pick.py']) == (current, [])


@pytest.mark.usefixtures('no_figures')
def test_the_report_command_selects_by_file_and_by_settings():
    run()
    current = run(STUDY.replace('0.01', '0.5')).folders
    selections = ['variant=server', 'variant=all-reduce', f'{BANDWIDTH}=1Gb/s']
    command = ['report', 'runs/study', *(f'--select={text}' for text in selections)]
    assert '--scenario study.yaml' in CliRunner().invoke(main, command).output
    assert 'warning' not in CliRunner().invoke(main, [*command, '--scenario=study.yaml']).output
    reported = pd.read_csv('runs/study/report-data/runs.csv', dtype=str)['id']
    assert [*reported] == [folder.name for folder in current[1::2]]


def test_all_frames_group_variants_alphabetically_and_totals_keep_their_rows(sweep):
    assert [*sweep.totals()['variant'].unique()] == ['server', 'all-reduce']
    for frame in sweep.totals(), sweep.curves('test_loss'), sweep.table('metrics'):
        assert [*frame.groupby('variant', observed=True).size().index] == ['all-reduce', 'server']


def test_totals_always_have_diverged(sweep):
    assert sweep.totals()['diverged'].isna().all()
    attacked = SINGLE + 'adversary: {workers: {count: 1, attack: nan}}\n'
    totals = run(attacked + 'vary: {training.aggregation: [median, mean]}').totals()
    assert [*totals['diverged'].notna()] == [False, True]


def test_a_failed_run_warns_without_progress_and_can_be_selected():
    def broken(vectors):
        return vectors.mean(axis=2)

    scenario = yaml.safe_load(SINGLE) | {'vary': {'training.aggregation': ['mean', broken]}}
    with pytest.warns(bosphorus.BosphorusWarning, match='1 of 2 runs failed'):
        results = bosphorus.run(scenario, progress=False)
    assert results.select({'seed': 0}).failed == results.failed
    assert not results.select({'training.aggregation': 'mean'}).failed


def test_pdf_figures_have_no_type_3_fonts(sweep):
    selected = sweep.select({BANDWIDTH: '1 Gb/s', 'seed': 1})
    selected.report('report.tex')
    selected.plot().figure.savefig('plot.pdf')
    plt.close()
    files = [*Path().rglob('*.pdf')]
    assert len(files) > 1
    for file in files:
        assert {*re.findall(rb'/Subtype\s*/(Type\d)', file.read_bytes())} == {b'Type0'}, file
