"""Every what-if result must equal that of a scenario in which the change was made by hand."""

import json
import shutil
import signal
from math import isnan
from pathlib import Path

import pytest
from click.testing import CliRunner

import bosphorus
from bosphorus.simulator.assembly.model_files import find_model_file
from bosphorus.simulator.cli import main
from bosphorus.simulator.diagnostics.errors import RunFolderError
from bosphorus.simulator.diagnostics.notices import BosphorusWarning
from bosphorus.simulator.results.what_if import index_file, read_index
from bosphorus.simulator.scenario import load_text
from bosphorus.simulator.scenario.reading.comparison import compared_metric
from bosphorus.simulator.scenario.tools.changes import changed_runs
from bosphorus.simulator.training.measurement.progress.scoreboard import Scoreboard

pytestmark = [
    pytest.mark.slow,
    pytest.mark.filterwarnings('ignore::bosphorus.simulator.diagnostics.notices.BosphorusWarning'),
]

SCENARIO = """
stop: {rounds: 3}
cluster:
  topology: {star: {workers: 7, servers: 1}}
  link: {bandwidth: 100 Mb/s, latency: 100 us}
  device: {speed: 1 Gflop/s}
learning: {data: digits, model: linear, optimizer: {sgd: {lr: 0.3}}}
training: parameter_server
"""
TIMING = ['double_bandwidth', 'half_bandwidth', 'half_latency', 'double_speed']
BY_TIME = 'compare.by=time_per_round'
NON_IID = 'learning.partition={shards: {per_worker: 2}}'
SLOW = '{slow_nodes: {nodes: [0], factor: 50}}'
ATTACK = 'adversary.workers={count: 2, attack: sign_flip}'


@pytest.fixture(autouse=True)
def _in_project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path('study.yaml').write_text(SCENARIO)


def run(*sets, **options):
    return bosphorus.run('study.yaml', sets=sets, progress=False, **options)


def command(*arguments):
    return CliRunner().invoke(main, arguments, catch_exceptions=False)


def changes_of(*sets):
    specs = load_text(SCENARIO, sets=sets)
    return list(changed_runs(specs[0], compared_metric(specs)))


def extra_runs():
    return {
        file: file.stat().st_mtime_ns for file in Path().glob('runs/*/.what-if/**/summary.json')
    }


def clusters(bandwidth=1.0, latency=1.0, speed=1.0):
    """Return scenarios that state their rates in different ways, with each multiplied by hand."""
    rate, low = f'{100 * bandwidth} Mb/s', f'{10 * bandwidth} Mb/s'
    delay, flops = f'{latency} ms', f'{speed} Gflop/s'
    link, device = {'bandwidth': rate, 'latency': delay}, {'speed': flops}
    table = Path(f'devices-{bandwidth}-{latency}-{speed}.csv')
    table.write_text('speed,download,upload,latency\n' + f'{flops},{rate},{low},{delay}\n' * 4)
    nodes = {'workers': 4, 'gpus_per_node': 2, 'nic': 1, 'intra_node_bandwidth': '200 Mb/s'}
    sites = {'gpus_per_site': 2, 'gpus_per_node': 1, 'wan_bandwidth': low, 'wan_latency': delay}
    sections = {
        'distributions': {
            'link': {**link, 'upload': {'uniform': {'low': low, 'high': rate}}},
            'device': {'speed': {'exponential': {'mean': flops}}, 'reduce': f'{speed} MB/s'},
        },
        'overrides': {
            'overrides': {
                'links': {'0-4': {'bandwidth': low, 'latency': f'{3 * latency} ms'}},
                'devices': {'1': {'samples_per_second': 100 * speed}},
            }
        },
        'table': {'topology': {'device_table': {'path': str(table)}}},
        'tcp limit': {
            'topology': {'gpu_nodes': {**nodes, 'tcp_bandwidth': low}},
            'transport': 'tcp',
            'worker_per_node': True,
            'device': {'step_time': f'{8 / speed} ms'},
        },
        'sites': {'topology': {'multi_site': sites}},
        'already scaled': {'scale': {'bandwidth': 3, 'latency': 5, 'speed': 7}},
    }
    default = {'topology': {'star': {'workers': 4}}, 'link': link, 'device': device}
    return {
        'stop': {'rounds': 2},
        'learning': {'data': 'digits', 'model': 'linear', 'optimizer': {'sgd': {'lr': 0.3}}},
        'training': 'all_reduce',
        'compare': {'by': 'simulated_seconds'},
        'variants': {name: {'cluster': default | section} for name, section in sections.items()},
    }


def test_rates_change_however_they_were_given():
    table = bosphorus.run(clusters(), what_if=True, progress=False).what_if()
    edits = [{'bandwidth': 2}, {'bandwidth': 0.5}, {'latency': 0.5}, {'speed': 2}]
    for change, factors in zip(TIMING, edits, strict=True):
        edited = bosphorus.run(clusters(**factors), progress=False).totals()
        rows = table[table['change'] == change]
        assert [*rows['value']] == pytest.approx([*edited['simulated_seconds']], rel=1e-6), change
        assert (rows['value'] != rows['baseline']).all(), change


@pytest.mark.parametrize(
    'sections',
    [
        {'learning': {'simulate_as': 'resnet50'}, 'training': 'all_reduce'},
        {'learning': {'simulate_as': 'gpt2'}, 'parallelism': {'global_batch_size': 4}},
    ],
)
def test_one_gpu_with_a_preset_takes_half_the_time_at_double_speed(sections):
    cluster = {'topology': {'gpu_nodes': {'workers': 1}}, 'device': 'A100'}
    scenario = {
        'stop': {'rounds': 2},
        'cluster': cluster,
        'compare': {'by': 'time_per_round'},
        **sections,
    }
    [row] = bosphorus.run(scenario, what_if=True, progress=False).what_if().itertuples()
    assert (row.change, row.value) == ('double_speed', pytest.approx(row.baseline / 2))


def test_double_speed_halves_the_measured_times_of_a_trace():
    Path('trace.json').write_text(json.dumps({'id': 0, 'type': 'COMP_NODE', 'duration_micros': 80}))
    trace = ['learning=null', 'stop=null', 'training={execution_trace: {path: trace.json}}']
    values = run(*trace, what_if=True).what_if().set_index('change')['value']
    assert values['double_speed'] == pytest.approx(40e-6)


def test_stragglers_and_faults_are_removed_one_at_a_time():
    slow, fault = (
        f'cluster.stragglers={SLOW}',
        'cluster.faults=[{churn: {devices: 2, at: 1 ms, until: 1 s}}]',
    )
    table = run(slow, fault, 'compare.by=simulated_seconds', what_if=True).what_if()
    values = table.set_index('change')['value']
    assert values['no_faults'] == run(slow).totals()['simulated_seconds'].item() < 1
    assert values['no_stragglers'] == run(fault).totals()['simulated_seconds'].item() > 1


@pytest.mark.parametrize(
    ('training', 'role'),
    [('parameter_server', 'workers'), ('fedavg', 'workers'), ('gossip', 'peers')],
)
def test_honest_attackers_keep_the_data_and_f(training, role):
    rule = f'training.{training}.aggregation='
    common = [NON_IID, 'compare.by=final_loss', f'training={training}', f'{rule}trimmed_mean']
    attack = f'adversary.{role}={{count: 2, attack: [label_flip, sign_flip]}}'
    values = run(*common, attack, what_if=True).what_if().set_index('change')['value']
    honest, typed, iid = (
        run(*common, *edits).totals()['test_loss'].item()
        for edits in (
            [rule + '{trimmed_mean: {f: 2}}'],
            [attack, f'adversary.{role}.attack=none'],
            [attack, 'learning.partition=iid'],
        )
    )
    assert values.to_dict() == {'no_attack': honest, 'iid_data': iid}
    assert typed == honest


def test_added_workers_without_an_attack_equal_those_whose_attack_never_starts():
    added = [ATTACK, 'adversary.workers.added=true', NON_IID]
    honest, waiting = (
        run(*added, f'adversary.workers.{edit}').totals()['test_loss'].item()
        for edit in ('attack=none', 'from=99 rounds')
    )
    assert honest == waiting != run(NON_IID).totals()['test_loss'].item()


@pytest.mark.parametrize(
    ('sets', 'expected'),
    [
        ([BY_TIME, NON_IID], TIMING),
        ([BY_TIME, NON_IID, 'training=fedavg'], [*TIMING, 'iid_data']),
        ([BY_TIME, 'cluster.link.latency=0 s'], [*TIMING[:2], 'double_speed']),
        (['stop.time=1 s'], TIMING),
        (['evaluate.target=0.5', f'cluster.stragglers={SLOW}'], [*TIMING, 'no_stragglers']),
        (['training.parameter_server.sync=asp'], TIMING),
        (['training.parameter_server.sync={backup: {wait_for: 6}}'], TIMING),
        (['training={all_reduce: {wait_for: 6}}'], TIMING),
        (['training={gossip: {protocol: pairwise}}'], TIMING),
        (['training={fedavg: {deadline: 1 s}}'], TIMING),
        (['training={fedavg: {sampling: oort, clients_per_round: 3}}'], TIMING),
        ([ATTACK, 'adversary.workers.from=2 ms'], [*TIMING, 'no_attack']),
        ([ATTACK, 'adversary.workers.count=0'], []),
        ([ATTACK, 'adversary.workers.attack=none'], []),
        ([ATTACK, 'adversary.workers.attack=backdoor', 'compare.by=attack_success_rate'], []),
        (
            ['learning=null', 'stop=null', 'training={collective: {algorithm: ring, bytes: 1 MB}}'],
            TIMING[:3],
        ),
    ],
)
def test_only_changes_that_can_affect_the_metric_run(sets, expected):
    assert changes_of(*sets) == expected


@pytest.mark.parametrize(
    'training',
    [
        *('parameter_server', 'all_reduce', 'gossip', 'scaffold', '{diloco: {inner_steps: 2}}'),
        '{fedavg: {clients_per_round: 3}}',
        '{streaming_diloco: {inner_steps: 4, fragments: 2}}',
    ],
)
def test_skipped_changes_would_not_have_affected_the_metric(training):
    assert changes_of(f'training={training}', f'cluster.stragglers={SLOW}') == []
    results = run(f'training={training}', f'vary.cluster.stragglers=[none, {SLOW}]')
    fast, slow = results.totals()['test_loss']
    assert slow == pytest.approx(fast, rel=1e-6)


def test_a_sweep_shares_its_changed_runs_and_keeps_its_own_results(capsys):
    key = 'learning.partition.dirichlet.alpha'
    Path('sweep.yaml').write_text(
        SCENARIO.replace('data: digits', 'data: digits, partition: dirichlet')
    )
    sets = [f'vary.{key}=[0.5, 5.0]', 'vary.seed=[1, 2]']
    results = bosphorus.run('sweep.yaml', sets=sets, what_if=True)
    assert capsys.readouterr().err.splitlines()[1] == 'what-if: 2 extra runs (iid_data)'
    assert len(extra_runs()) == 2
    table, loaded = results.what_if(), bosphorus.load('runs/sweep')
    assert [*table] == ['change', 'variant', key, 'baseline', 'value']
    assert loaded.what_if().equals(table)
    assert len(loaded.totals()) == 4
    means = loaded.totals().groupby(key)['test_accuracy'].mean()
    assert [*table['baseline']] == pytest.approx([*means])
    assert [*table['value']] == pytest.approx([run(sets[1]).totals()['test_accuracy'].mean()] * 2)


def test_a_run_of_the_study_itself_is_not_repeated():
    sets = [
        'variants.a.adversary.workers.count=2',
        'vary.adversary.workers.attack=[none, sign_flip]',
    ]
    results = run(*sets, what_if=True)
    assert results.what_if()['value'].item() == results.totals()['test_accuracy'][0]
    assert not extra_runs()


def test_tuned_values_stay_those_of_the_original():
    attack = 'adversary.workers={count: 2, attack: {sign_flip: {factor: 9}}}'
    search = 'search={by: final_loss, seeds: 1, over: {learning.optimizer.sgd.lr: [0.001, 0.5]}}'
    results = run(attack, search, what_if=True)  # under this attack, the smaller rate is better
    expected = run('learning.optimizer.sgd.lr=0.001', out='other').totals()['test_loss'].item()
    assert results.what_if()['value'].item() == expected
    assert find_model_file(Path('runs/study'), 0).parent == results.folders[0]


def test_a_checkpoint_is_found_in_a_hidden_folder_of_the_user():
    results = run(ATTACK, what_if=True, out='project/.runs')
    assert find_model_file(Path('project'), 0).parent == results.folders[0]


def test_only_missing_runs_are_repeated():
    results = run(ATTACK, NON_IID, what_if=True)
    complete, before = results.what_if(), extra_runs()
    shutil.rmtree(read_index(results.folders[0])['no_attack'])
    assert [*map(isnan, results.what_if()['value'])] == [True, False]
    assert run(ATTACK, NON_IID, what_if=True).what_if().equals(complete)
    assert len(extra_runs().items() & before.items()) == 1


def test_an_interrupted_extra_run_resumes(monkeypatch, capsys, request):
    handler = signal.signal(signal.SIGINT, signal.default_int_handler)  # ignored in the background
    request.addfinalizer(lambda: signal.signal(signal.SIGINT, handler))
    sets = [ATTACK, 'resume=true', 'compare.by=final_loss']
    expected = run(*sets, what_if=True, out='whole').what_if()
    run(*sets)
    round_done = Scoreboard.round_done

    def interrupt(board, *arguments, **options):
        round_done(board, *arguments, **options)
        if board.rounds == 2:
            signal.raise_signal(signal.SIGINT)

    with monkeypatch.context() as patch:
        patch.setattr(Scoreboard, 'round_done', interrupt)
        with pytest.raises(KeyboardInterrupt):
            run(*sets, what_if=True)
    assert bosphorus.run('study.yaml', sets=sets, what_if=True).what_if().equals(expected)
    assert 'Resumed after round 2' in capsys.readouterr().err


def test_a_change_that_fails_warns_and_leaves_the_study_intact():
    def needs_zeros(vectors):
        if vectors.any(axis=1).all():
            raise ValueError('No vector is zero.')
        return vectors.mean(axis=0)

    sets = [
        ATTACK,
        'adversary.workers.attack=zero',
        'training.parameter_server.aggregation=needs_zeros',
    ]
    with pytest.warns(BosphorusWarning, match='`no_attack` have no result.*No vector is zero'):
        results = run(*sets, what_if=True, plugins=[needs_zeros])
    assert not results.failed
    assert isnan(results.what_if()['value'].item())


def test_results_without_an_analysis_or_with_a_damaged_index_name_the_remedy():
    with pytest.raises(RunFolderError, match='what_if=True'):
        run().what_if()
    results = run(what_if=True)
    assert results.what_if().empty
    index_file(results.folders[0]).write_text('[1')
    with pytest.raises(RunFolderError, match='Delete the file'):
        results.what_if()


def test_the_command_lists_the_extra_runs_and_rejects_shards():
    arguments = ['run', 'study.yaml', '--set', ATTACK, '--what-if']
    planned = command(*arguments, '--dry-run', '--json')
    assert [run['vary'] for run in json.loads(planned.stdout)['runs']] == [
        {},
        {'what_if': 'no_attack'},
    ]
    assert command(*arguments, '--shard', '1/2').exit_code == 2
    assert not Path('runs').exists()
    printed = json.loads(command(*arguments, '--json', '--no-report').stdout)
    assert [len(printed['runs']), len(printed['what_if'])] == [1, 1]


def test_an_existing_report_gains_the_analysis_and_a_moved_folder_keeps_it():
    arguments = ['run', 'study.yaml', '--set', ATTACK, '--jobs', '1']
    command(*arguments)
    assert 'What if' not in Path('runs/study/report.html').read_text()
    assert 'without the attack' in ' '.join(command(*arguments, '--what-if').stderr.split())
    assert 'id="figure-what-if"' in Path('runs/study/report.html').read_text()
    Path('runs/study').rename('moved')
    command('report', 'moved', '--format', 'md')
    assert 'without the attack' in Path('moved/report.md').read_text()
    assert Path('moved/report-data/what-if-0.svg').is_file()
    assert 'no_attack' in Path('moved/report-data/what_if.csv').read_text()
