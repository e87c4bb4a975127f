"""The reproduced papers: RelaySGD in full, and two rounds of the others on stand-in files."""

import re
import shlex
from pathlib import Path

import numpy as np
import pandas as pd
import pytest
from click.testing import CliRunner

import bosphorus
from bosphorus.simulator.cli import main
from tests.reproduce import page, record, studies
from tests.simulator.learning.data.standard_files import IDX_NAMES, idx

pytestmark = pytest.mark.slow

CELLS = {'foolsgold': 12, 'clipped_gossip': 12, 'bucketing': 10, 'bucketing_attacks': 16}


@pytest.fixture(autouse=True)
def stand_in_mnist(tmp_path, monkeypatch):
    """Write images that have one bright row per class. Their size keeps the CNN small."""
    labels = np.arange(100, dtype=np.uint8) % 10
    images = np.random.default_rng(0).integers(0, 20, (100, 10, 10), np.uint8)
    images[np.arange(100), labels] = 255
    (tmp_path / 'mnist').mkdir()
    for name, array in zip(IDX_NAMES, (images, labels, images[:10], labels[:10]), strict=True):
        (tmp_path / 'mnist' / name).write_bytes(idx(array))
    monkeypatch.setenv('BOSPHORUS_DATA', str(tmp_path))
    monkeypatch.chdir(tmp_path)


def command(line):
    result = CliRunner().invoke(main, shlex.split(line, comments=True))
    assert result.exit_code == 0, result.output
    return ' '.join(result.output.split())


@pytest.mark.usefixtures('no_figures')
def test_a_copy_of_relaysgd_takes_the_published_and_the_recorded_steps():
    command('scenarios copy papers/relaysgd')
    assert '6 of 6 cells agree' in command('run scenarios/papers/relaysgd.yaml --jobs 1')
    measured = record.measured('relaysgd', Path('runs/relaysgd'))
    assert measured == {
        key: (pytest.approx(value, rel=0.03), bosphorus.__version__)
        for key, (value, _) in studies.recorded('relaysgd').items()
    }


def test_a_rerun_cell_replaces_all_seeds_of_earlier_versions(tmp_path, monkeypatch):
    for module in studies, record:
        monkeypatch.setattr(module, 'RESULTS', tmp_path)
    header = 'cell,seed,value,version'
    kept = ['D2 on a ring,0,48,0.9.0', 'RelaySGD on a line,0,1,99.0.0']
    replaced = ['all-reduce,0,1,0.9.0', 'all-reduce,1,2,0.9.0']
    Path('relaysgd.csv').write_text('\n'.join([header, *kept, *replaced]))
    variants = {cell.label for cell in studies.comparisons('relaysgd')}
    others = variants - {'all-reduce', 'RelaySGD on a line'}
    bosphorus.run('papers/relaysgd', sets=[f'variants.{name}=null' for name in others], out='part')
    record.record('relaysgd', Path('part'))
    rerun = f'all-reduce,0,7,{bosphorus.__version__}'
    assert Path('relaysgd.csv').read_text().splitlines() == [header, *kept, rerun]


def assert_short_run_is_no_reproduction(name, runs, cells):
    short = ['stop.rounds=2', 'learning.batch_size=2']
    results = bosphorus.run(f'papers/{name}', sets=short, seed=0)
    assert results.totals()['rounds'].tolist() == [2] * runs
    text = ' '.join(str(results).split())
    assert f'0 of {cells} cells agree' in text
    assert f'{cells} cells could not be compared' in text
    assert 'No finished run matches' not in text
    assert record.measured(name, Path('runs', name)) == {}


@pytest.mark.parametrize('name', sorted(CELLS))
def test_every_cell_runs_and_a_short_run_is_no_reproduction(name):
    assert_short_run_is_no_reproduction(name, runs=CELLS[name], cells=CELLS[name])


def test_distributed_momentum_runs_the_textbook_rules_without_counting_them():
    assert_short_run_is_no_reproduction('distributed_momentum', runs=24, cells=16)


def test_distributed_momentum_has_three_seeds_on_both_sides():
    cells = studies.comparisons('distributed_momentum')
    assert [(len(cell.ours), len(cell.reference)) for cell in cells] == [(3, 3)] * 16
    assert len(studies.recorded('distributed_momentum')) == 3 * 24


def test_the_sybils_flip_one_class_unless_foolsgold_rejects_them():
    command('check papers/foolsgold')
    command('run papers/foolsgold --set stop.rounds=30 --set vary=null --no-report --jobs 1')
    accuracy = pd.read_csv('runs/foolsgold/summary.csv', index_col='variant')['test_accuracy']
    assert accuracy[['mean', 'FoolsGold']].tolist() == pytest.approx([0.9, 1.0])


@pytest.mark.usefixtures('no_figures')
def test_the_guide_gives_a_latex_table_with_the_readers_rule(monkeypatch):
    page = (studies.ROOT / 'docs/reproduced-papers.md').read_text('utf-8')
    guide = page.partition('## Build on a paper')[2]
    copy, new, run = re.findall('^bosphorus (.*)', guide, re.MULTILINE)
    [variant] = re.findall('  my rule: .*\n', guide)
    command(copy)
    monkeypatch.chdir('scenarios/papers')
    command(new)
    scenario = Path('foolsgold.yaml')
    scenario.write_text(scenario.read_text().replace('variants:\n', f'variants:\n{variant}'))
    command(f'{run} --set stop.rounds=2 --set vary=null --jobs 1')
    table = Path('runs/foolsgold/report-data/table.tex').read_text()
    assert re.search(r'my rule & [01]\.\d+', table)
    assert '0.917 to 0.919' in table


def test_the_pages_show_the_recorded_results():
    for file, text in page.pages().items():
        assert file.read_text('utf-8') == text, 'run `python -m tests.reproduce.record`'


def test_every_study_has_its_table_beside_the_scenarios():
    text = page.CELL_TABLES.read_text('utf-8')
    assert [name for name in studies.STUDIES if f'<!-- {name} -->' not in text] == []


def test_the_counts_separate_sources_misses_and_cells_that_were_not_run(tmp_path, monkeypatch):
    monkeypatch.setattr(studies, 'RESULTS', tmp_path)
    results = {
        'relaysgd': 'all-reduce,0,6,0.9.0\nall-reduce,1,10,0.9.0\nD2 on a ring,0,48,0.16.0\n',
        # The published means are 79.4, 38.1 and 93.1. The first range ends at 88.8.
        'bucketing': '"RFA, bucket size 1",0,0.914,0.16.0\n"mean, bucket size 1",0,0.931,0.16.0\n'
        '"Krum, bucket size 1",0,0.081,0.16.0\n"Krum, bucket size 1",1,0.281,0.16.0\n',
        'distributed_momentum': '"`median`, server momentum, `alie`",0,0.766,0.16.0\n'
        '"`bulyan`, server momentum, `alie`",0,0.5,0.8.0\n',
    }
    for name, rows in results.items():
        Path(f'{name}.csv').write_text(f'cell,seed,value,version\n{rows}')
    pending = sum(len(studies.comparisons(name)) for name in studies.STUDIES) - 6
    pages = page.pages()
    readme, text, tables = pages[page.README], pages[page.PAGE], pages[page.CELL_TABLES]
    assert '3 of 5 published values. The worst miss is 30 accuracy points for one seed' in readme
    assert ', and 20 for a mean of seeds' in readme
    assert '<!-- versions -->0.9.0, 0.16.0<' in readme
    assert '| `bucketing` | Krum, bucket size 1 | 8.1 | 18.1 (8.1\N{EN DASH}28.1) | 38.1 (' in text
    assert '3 of 5 cells agree with published values, and 1 of 1 with output of the' in text
    assert f'; {pending} more are not yet run' in text
    assert 'median of 7.0 points from the reference mean, at most 12.0 where' in text
    assert '| `relaysgd` | published | 1 of 2 | 3 % or 1 | 9.3 % | 14.3 % | 0.9.0, 0.16.0 |' in text
    assert '| `bucketing` | published | 2 of 3 | 5 points | 12.0 points | 20.0 points |' in text
    assert '| all-reduce | 8 (6\N{EN DASH}10) | 7 |' in tables
    assert '| D2 on a ring | **48** | 46 | 0.16.0 |' in tables
    assert '| server momentum, `alie` | not run | not run | 50.0 | not run | 0.8.0 |' in tables
