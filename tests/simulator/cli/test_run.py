"""`bosphorus run` and `report`, as a user types them."""

import csv
import json
import os
import re
import shlex
import signal
import subprocess
import sys
import time
from html import unescape

import pyarrow.parquet as pq
import pytest
from click.testing import CliRunner

from bosphorus.simulator.cli import main
from bosphorus.simulator.results.traces import SUMMARY, part_paths, read_manifest

SCENARIO = """\
# Which all-reduce is faster on a star?
name: small
cluster:
  topology: {star: {workers: 4}}
  link: {bandwidth: 1 Gb/s, latency: 50 us}
  transport: ideal
training: {collective: {algorithm: ring, bytes: 1 MB}}
variants:
  ring: {}
  master: {training: {collective: {algorithm: master_worker}}}
vary: {seed: [1, 2]}
"""

LEARNING = """\
name: learning
stop: {rounds: 3}
cluster: {topology: {star: {workers: 3, servers: 1}}}
learning: {data: digits, model: {mlp: {hidden: [8]}}, optimizer: {sgd: {lr: 0.2}}}
training: {parameter_server: {sync: bsp, aggregation: mean}}
variants:
  from nothing: {}
  a server crashes: {cluster: {faults: [{churn: {devices: 3, at: 0.1 ms}}]}}
"""


@pytest.fixture
def place(tmp_path, monkeypatch):
    """A working directory with two scenarios."""
    monkeypatch.chdir(tmp_path)
    (tmp_path / 'small.yaml').write_text(SCENARIO)
    (tmp_path / 'learning.yaml').write_text(LEARNING)
    return tmp_path


def bosphorus(*words):
    return CliRunner().invoke(main, [str(word) for word in words])


@pytest.mark.slow
def test_a_run_writes_the_documented_files(place):
    result = bosphorus('run', 'small.yaml')
    assert (result.exit_code, result.stdout.splitlines()) == (0, ['runs/small/report.html'])
    progress, headline, cause, table, *_ = result.stderr.split('\n\n')
    assert cause.startswith('Why: A call takes')
    assert len(progress.splitlines()) == 4
    assert 'took the least time' in ' '.join(headline.split())
    assert {row.split()[0] for row in table.splitlines()} == {'variant', 'master', 'ring'}
    home = place / 'runs' / 'small'
    assert sorted(path.name for path in home.iterdir()) == [
        'master',
        'report-data',
        'report.html',
        'ring',
        'summary.csv',
    ]
    rows = list(csv.DictReader((home / 'summary.csv').read_text().splitlines()))
    assert [(row['variant'], row['seed']) for row in rows] == [
        *(('ring', '1'), ('ring', '2')),
        *(('master', '1'), ('master', '2')),
    ]
    for row in rows:
        folder = home / row['variant'] / row['id']
        manifest = read_manifest(folder)
        assert manifest['status'] == row['status'] == 'finished'
        assert manifest['order'] == rows.index(row)
        assert manifest['question'] == 'Which all-reduce is faster on a star?'
        assert all(part_paths(folder, table) for table in ('messages', 'links', 'nodes'))
        predicted = float(row['predicted.collective_seconds'])
        assert float(row['simulated_seconds']) == pytest.approx(predicted)


@pytest.mark.parametrize('words', [['--format', 'md'], ['--out', 'runs/small/report.md']])
@pytest.mark.slow
@pytest.mark.usefixtures('no_figures')
def test_a_report_may_be_markdown(place, words):
    bosphorus('run', 'small.yaml', '--no-report')
    result = bosphorus('report', 'runs/small', *words)
    assert (result.exit_code, result.stdout.splitlines()) == (0, ['runs/small/report.md'])
    told = (place / 'runs' / 'small' / 'report.md').read_text(encoding='utf-8')
    assert told.startswith('# Which all-reduce is faster on a star?')
    assert (place / 'runs' / 'small' / 'report-data' / 'runs.csv').is_file()


@pytest.mark.slow
def test_a_second_run_reuses_the_results(place, monkeypatch, lasting):
    bosphorus('run', 'small.yaml', '--no-report')
    monkeypatch.setattr(
        'bosphorus.simulator.scenario.checks.errors.consistency.check', None
    )  # nor looked through
    before = lasting(place / 'runs')
    manifests = {p: p.read_bytes() for p in place.glob('runs/small/*/*/manifest.json')}
    result = bosphorus('run', 'small.yaml', '--jobs', 2, '--no-report')
    assert result.stderr.count('already finished') == 4
    assert lasting(place / 'runs') == before
    assert {path: path.read_bytes() for path in manifests} == manifests


@pytest.mark.slow
@pytest.mark.usefixtures('no_figures')
def test_an_edited_question_updates_the_report_without_rerunning(place):
    bosphorus('run', 'small.yaml', '--no-report')
    (place / 'small.yaml').write_text(SCENARIO.replace('Which all-reduce', 'Which of the two'))
    result = bosphorus('run', 'small.yaml')
    assert result.stderr.count('already finished') == 4
    assert 'Which of the two is faster' in (place / 'runs/small/report.html').read_text()


@pytest.mark.slow
@pytest.mark.usefixtures('no_figures')
def test_a_damaged_run_is_verified_named_by_reports_and_redone(place, lasting):
    bosphorus('run', 'small.yaml', '--no-report')
    result = bosphorus('verify', 'runs')
    assert (result.exit_code, result.stdout) == (0, 'runs: 4 intact, 0 damaged, 0 unfinished\n')
    whole = lasting(place / 'runs')
    cut, changed = sorted(place.glob('runs/small/ring/*/messages/part-00000.parquet'))
    changed.write_bytes(changed.read_bytes().replace(b'PAR1', b'PAR2'))  # as long as before
    cut.write_bytes(cut.read_bytes()[:-9])
    result = bosphorus('verify', 'runs')
    assert result.exit_code == 1
    assert [line.partition(': ')[2] for line in sorted(result.stdout.splitlines())[:2]] == [
        'messages/part-00000.parquet ' + wrong
        for wrong in (
            f'has {cut.stat().st_size} bytes, expected {cut.stat().st_size + 9}.',
            'does not match its checksum.',
        )
    ]
    assert result.stdout.splitlines()[-1] == 'runs: 2 intact, 2 damaged, 0 unfinished'
    result = bosphorus('report', 'runs/small', '--format', 'md')
    assert result.exit_code == 2
    assert re.search(r'ring/\w+: messages/part-00000.parquet (has|does not)', result.stderr)
    result = bosphorus('run', 'small.yaml', '--no-report')
    assert result.stderr.count('already finished') == 2
    assert {k: v for k, v in lasting(place / 'runs').items() if 'report' not in k} == whole


@pytest.mark.slow
def test_a_stored_scenario_reruns_to_the_same_traces(place, lasting):
    bosphorus('run', 'small.yaml', '--no-report')
    first = min(place.glob('runs/small/ring/*/scenario.yaml'))
    bosphorus('run', first, '--out', 'again', '--no-report')
    [second] = place.glob('again/small/base/[!.]*')
    assert lasting(second) == lasting(first.parent)


def test_json_is_one_object_on_stdout(place):
    words = ['--json', '--no-report', '--seed', 5, '--set', 'cluster.sharing=fifo']
    result = bosphorus('run', 'small.yaml', *words)
    said = json.loads(result.stdout)
    assert said['report'] is None
    assert [set(run) for run in said['runs']] == 2 * [
        {'variant', 'id', 'folder', 'vary', 'summary'}
    ]
    for run in said['runs']:
        assert set(SUMMARY) <= set(run['summary'])
        assert read_manifest(place / run['folder'])['seed'] == 5


def test_a_failed_run_reports_its_cause_and_the_others_continue(place):
    result = bosphorus('run', 'learning.yaml', '--no-report')
    assert result.exit_code == 1
    network, warning, *ended = result.stderr.splitlines()
    assert 'Assumed network' in network
    assert 'crashes the server on device 3' in warning
    assert ended[0].startswith('from nothing: finished (3 rounds')
    assert re.search(r'failed: Device 3 crashed while holding shard 0 of the model', ended[1])


def test_without_a_report_the_folder_is_named(place):
    result = bosphorus('run', 'small.yaml', '--no-report')
    assert result.stdout.splitlines() == ['runs/small']
    assert not (place / 'runs' / 'small' / 'report.html').exists()


@pytest.mark.slow
@pytest.mark.usefixtures('no_figures')
def test_several_scenarios_are_compared(place):
    text = SCENARIO.partition('variants')[0]
    (place / 'small.yaml').write_text(text)
    (place / 'large.yaml').write_text(text.replace('1 MB', '2 MB').replace('small', 'large'))
    result = bosphorus('run', 'small.yaml', 'large.yaml')
    assert result.stdout.splitlines() == ['runs/report.html']
    assert (place / 'runs' / 'large' / 'report.html').exists()


@pytest.fixture
def course(place):
    """A folder of scenarios with a module whose README links to one elsewhere, and to it alone."""
    module = place / 'course' / '1_networks'
    (module / 'results').mkdir(parents=True)
    (place / 'course' / 'README.md').write_text('# A <course>\n')
    (module / 'README.md').write_text('# Networks\nSee [one](../../small.yaml), [two](other.yaml).')
    text = SCENARIO.partition('variants')[0]
    (module / 'other.yaml').write_text(text.replace('small', 'other').replace('on a', 'on no'))
    (module / 'results' / 'manifest.json').write_text('{}')
    (module / 'results' / 'scenario.yaml').write_text(text)  # a run's, not to be run again
    return place / 'course'


@pytest.mark.slow
@pytest.mark.usefixtures('no_figures')
def test_an_index_leads_to_the_reports_of_a_folder(course, place):
    result = bosphorus('run', 'course', '--seed', 1, '--json')
    assert json.loads(result.stdout)['report'] == 'runs/index.html'
    page = (place / 'runs' / 'index.html').read_text()
    assert '<h1>A &lt;course&gt;</h1>' in page
    assert re.findall('<h2>(.*)</h2>', page) == ['Networks']
    reports = re.findall('<a href="(.*)">(.*)</a>', page)
    asked = 'Which all-reduce is faster on {} star?'
    assert reports == [
        ('small/report.html', asked.format('a')),
        ('other/report.html', asked.format('no')),
    ]
    for link, _ in reports:
        report = (place / 'runs' / link).read_text()
        assert re.search('<p class="headline">(.*)</p>', report)[1] in page


def test_a_folder_is_checked_as_a_whole(course):
    found = json.loads(bosphorus('check', 'course', '--json').stdout)['scenarios']
    assert [entry['file'] for entry in found] == ['small.yaml', 'course/1_networks/other.yaml']
    (course / 'README.md').write_text('[three](absent.yaml)')
    result = bosphorus('check', 'course')
    assert (result.exit_code, result.stderr) == (
        2,
        'course/README.md: error: The linked scenario absent.yaml does not exist.\n',
    )


def test_a_folder_without_scenarios_is_rejected(place):
    (place / 'empty').mkdir()
    result = bosphorus('run', 'empty')
    assert (result.exit_code, 'no scenario files' in result.stderr) == (2, True)


@pytest.mark.slow
def test_a_rebuilt_report_is_byte_identical(place):
    result = bosphorus('run', 'small.yaml', '--seed', 1, '--json')
    assert json.loads(result.stdout)['report'] == 'runs/small/report.html'
    first = (place / 'runs' / 'small' / 'report.html').read_bytes()
    result = bosphorus('report', 'runs/small')
    assert (result.exit_code, result.stdout) == (0, 'runs/small/report.html\n')
    assert (place / 'runs' / 'small' / 'report.html').read_bytes() == first


def test_if_one_scenario_is_wrong_nothing_is_written(place):
    (place / 'wrong.yaml').write_text(SCENARIO.replace('star', 'start'))
    result = bosphorus('run', 'small.yaml', 'wrong.yaml', 'absent.yaml')
    assert result.exit_code == 2
    assert "Did you mean 'star'?" in result.stderr
    assert 'absent.yaml' in result.stderr
    assert not (place / 'runs').exists()


def test_a_folder_that_cannot_be_written_is_a_usage_error(place):
    (place / 'file').touch()
    result = bosphorus('run', 'small.yaml', '--out', 'file')
    assert result.exit_code == 2
    assert 'file/small: Cannot write to this path (Not a directory)' in result.stderr
    result = bosphorus('report', 'absent')
    assert result.exit_code == 2
    (place / 'empty').mkdir()
    result = bosphorus('report', 'empty')
    assert result.exit_code == 2
    assert 'manifest.json is missing. This is not a run folder' in result.stderr


PLUGIN = """
import networkx as nx

def pair(*, workers: int = 2, servers: int = 0) -> nx.Graph:
    '''Two hosts and a wire.'''
    graph = nx.Graph([(0, 1)])
    for node in graph:
        graph.nodes[node].update(kind='host', role='worker', x=float(node), y=0.0, group=0)
    return graph

BOSPHORUS = {'topologies': {'pair': pair}}
"""


@pytest.mark.slow
@pytest.mark.usefixtures('no_figures')
def test_the_command_in_a_report_repeats_a_run_that_used_a_plugin(place, monkeypatch):
    (place / 'pair.py').write_text(PLUGIN)
    words = ['run', 'small.yaml', '--set', 'cluster.topology=pair']
    result = bosphorus(*words)
    assert result.exit_code == 2
    assert "Unknown topology 'pair'. Valid names" in result.stderr
    assert '--plugin FILE.py' in result.stderr
    report = place / bosphorus(*words, '--plugin', 'pair.py').stdout.strip()
    told = unescape(re.search('<code>bosphorus (run .*)</code>', report.read_text())[1])
    assert bosphorus(*shlex.split(told), '--no-report').exit_code == 0
    assert told.endswith('/scenario.yaml --plugin pair.py')


@pytest.mark.slow
def test_two_processes_write_the_same_files_as_one_with_plugins(place, lasting):
    (place / 'pair.py').write_text(PLUGIN)
    words = ['run', 'small.yaml', '--set', 'cluster.topology=pair', '--no-report']
    for jobs in (1, 2):
        result = bosphorus(*words, '--plugin', 'pair.py', '--out', f'by {jobs}', '--jobs', jobs)
        assert result.exit_code == 0, result.stderr
    left = lasting(place / 'by 1')
    assert lasting(place / 'by 2') == left
    (place / 'pair.py').write_text(PLUGIN.replace('y=0.0', 'y=1.0'))
    bosphorus(*words, '--plugin', 'pair.py', '--out', 'by 1')
    assert len(lasting(place / 'by 1')) == 2 * len(left)
    assert bosphorus(*words).exit_code == 2  # the plug-in is gone with its command


QUITTER = """
from bosphorus.topologies.switched import star

def quitting(*, workers: int = 2, servers: int = 0):
    '''Give up.'''
    if workers > 2:
        exit(0)
    return star(workers=workers, servers=servers)

def leaving(vectors):
    '''Give up later.'''
    exit()

BOSPHORUS = {'topologies': {'quitting': quitting}, 'aggregation': {'leaving': leaving}}
"""


def test_a_plugin_that_calls_exit_is_reported(place):
    (place / 'own.py').write_text(QUITTER)
    words = ['--plugin', 'own.py', '--set']
    result = bosphorus('check', 'small.yaml', *words, 'cluster.topology={quitting: {workers: 3}}')
    assert result.exit_code == 2
    assert (
        'own.py:7: exit(0) was called. Raise an exception with a message instead' in result.stderr
    )
    leaves = 'training.parameter_server.aggregation=leaving'
    result = bosphorus('run', 'learning.yaml', '--no-report', *words, leaves)
    assert result.exit_code == 1
    assert 'own.py:12: exit(None) was called' in result.stderr


def test_exhausted_memory_fails_a_run_with_a_remedy(place, monkeypatch):
    monkeypatch.setattr('bosphorus.simulator.sweep.single_job.free_memory', lambda: 0.0)
    words = ['--no-report', '--set', 'stop.rounds=1000000', '--set', 'cluster.faults=[]']
    result = bosphorus('run', 'learning.yaml', *words)
    assert result.exit_code == 1
    assert (
        result.stderr.count('failed: Out of memory. Less than 2% of total memory is free. Use') == 2
    )
    assert 'Traceback' not in result.stderr


@pytest.mark.slow
@pytest.mark.skipif(os.name != 'posix', reason='signals of POSIX')
def test_ctrl_c_exits_with_130_and_leaves_readable_traces(place, terminal):
    command = [sys.executable, '-m', 'bosphorus', 'run', 'learning.yaml', '--jobs', '2']
    command += ['--set', 'stop.rounds=1000000', '--set', 'cluster.faults=[]', '--no-report']
    process = terminal(*command, stderr=subprocess.PIPE)
    end = time.monotonic() + 120
    while len(list(place.glob('runs/learning/*/*/messages/part-00000.parquet'))) < 2:
        assert time.monotonic() < end
        time.sleep(0.05)
    os.killpg(process.pid, signal.SIGINT)  # as a terminal does
    _, said = process.communicate(timeout=60)
    assert process.returncode == 130
    assert said.decode().splitlines()[-1].startswith('interrupted')
    for folder in place.glob('runs/learning/*/[!.]*'):
        assert read_manifest(folder)['status'] == 'interrupted'
        messages = [pq.read_table(path) for path in part_paths(folder, 'messages')]
        assert all(table.num_rows > 0 for table in messages)


SEARCH = """\
name: tuned
stop: {rounds: 4}
cluster: {topology: {star: {workers: 2}}}
learning: {data: xor, batch: 4, model: linear, optimizer: {sgd: {lr: 0.1}}}
training: {all_reduce: {algorithm: ring}}
search: {over: {learning.optimizer.sgd.lr: [0.001, 0.1, 0.3, 1]}, trials: 4, rungs: 2, seeds: 1}
vary: {seed: [1, 2]}
"""


@pytest.mark.slow
@pytest.mark.usefixtures('no_figures')
def test_a_search_comes_before_the_runs_that_are_compared(place):
    (place / 'tuned.yaml').write_text(SEARCH)
    planned = json.loads(bosphorus('run', 'tuned.yaml', '--dry-run', '--json').stdout)
    assert planned['trials'] == 4 + 2
    result = bosphorus('run', 'tuned.yaml', '--no-report', '--json')
    assert result.exit_code == 0, result.output
    assert 'tuned: base: learning.optimizer.sgd.lr = ' in result.stderr
    runs = json.loads(result.stdout)['runs']
    assert [run['vary'] for run in runs] == [{'seed': 1}, {'seed': 2}]
    tuned = [read_manifest(place / run['folder'])['tuned'] for run in runs]
    assert tuned[0] == tuned[1]
    rate = tuned[0]['values']['learning.optimizer.sgd.lr']
    assert f'lr: {rate}' in (place / runs[0]['folder'] / 'scenario.yaml').read_text()
    assert len((place / 'runs/tuned/search.csv').read_text().splitlines()) == 1 + 6
    again = bosphorus('run', 'tuned.yaml', '--no-report')
    assert again.stderr.count('already finished') == again.stderr.count('finished')
    shown = bosphorus('report', 'runs/tuned')  # what was tried is not compared
    assert shown.exit_code == 0, shown.output
    assert len(json.loads(result.stdout)['runs']) == 2


@pytest.mark.slow
def test_a_search_does_not_start_invalid_trials(place):
    kind = 'pipeline: {stages: 2}'
    over = '{training.pipeline.stages: [1, 3]}'
    text = SEARCH.replace('all_reduce: {algorithm: ring}', kind).replace('workers: 2', 'workers: 4')
    text = text.replace('model: linear', 'model: {mlp: {hidden: [4]}}')
    text = text.replace('{learning.optimizer.sgd.lr: [0.001, 0.1, 0.3, 1]}', over)
    (place / 'tuned.yaml').write_text(text)
    result = bosphorus('run', 'tuned.yaml', '--no-report')
    assert result.exit_code == 0, result.output
    assert 'tuned: base: training.pipeline.stages = 1' in result.stderr
    wrong = 'error: training.pipeline: 4 workers cannot be divided into pipelines of 3 devices'
    assert 'search: base: seed = 2147483648, training.pipeline.stages = 3: ' in result.stderr
    assert result.stderr.count(wrong) == 1
    (place / 'tuned.yaml').write_text(
        text.replace('[1, 3]', '[2, 3]').replace('workers: 4', 'workers: 5')
    )
    result = bosphorus('run', 'tuned.yaml', '--no-report')
    assert result.exit_code == 2
    assert result.stderr.rstrip().endswith('a divisor of the number of workers.')


@pytest.mark.slow
def test_unused_link_attributes_are_reported(place):
    (place / 'net.csv').write_text('source,target,delay\na,b,5 ms\n')
    found = bosphorus(
        'run', 'small.yaml', '--set', 'cluster.topology={file: {path: net.csv}}', '--no-report'
    )
    assert found.exit_code == 0
    assert 'small: These link attributes are not used: delay (5 ms). To use' in found.stderr


@pytest.mark.slow
@pytest.mark.usefixtures('no_figures')
def test_the_printed_command_extends_runs_that_missed_the_target(place):
    (place / 'my study.yaml').write_text(LEARNING.partition('variants')[0])
    options = ['--set', 'evaluate.target=0.3', '--set', 'stop.rounds=4', '--seed', 7]
    missed = bosphorus('run', 'my study.yaml', *options, '--out', 'results', '--jobs', 1)
    [command] = re.findall('^bosphorus (run .*)', missed.stderr, re.MULTILINE)
    extended = bosphorus(*shlex.split(command), '--json')
    [run] = json.loads(extended.stdout)['runs']
    assert '--seed 7' in command
    assert 4 < run['summary']['rounds_to_target'] == run['summary']['rounds']
    assert not (place / 'runs').exists()
