"""The automatic number of processes, on a simulated clock and without starting any process."""

import pytest
from click.testing import CliRunner

from bosphorus.simulator import launch
from bosphorus.simulator.cli import main
from bosphorus.simulator.recording import Progress, RunFolder
from bosphorus.simulator.scenario import load_text
from bosphorus.simulator.sweep import Outcome, parallelism, sweep
from bosphorus.simulator.sweep.plan import plan


@pytest.fixture
def machine(monkeypatch, tmp_path, jobs):
    """Run a sweep on 8 simulated cores; return the runs done serially, and the pool's size."""
    clock = {'wall': 0.0, 'cpu': 0.0}
    pools = []

    def execute(spec, folder, *, progress):
        for step in range(50):
            fraction = step / 50 if spec['known'] else None
            progress(Progress(rounds=step, share=fraction))
            clock['wall'] += spec['seconds'] / 50
            clock['cpu'] += spec['seconds'] / 50 * spec['threads']
        return {}

    def supervise(jobs, trainings, start, processes, watcher, shrink):
        pools.append(processes)
        assert RunFolder(jobs[0].folder).status in (None, 'interrupted')
        yield from (Outcome(job, 'finished', {'pool': True}) for job in jobs)

    monkeypatch.setattr(parallelism, 'monotonic', lambda: clock['wall'])
    monkeypatch.setattr(parallelism, 'process_time', lambda: clock['cpu'])
    monkeypatch.setattr('bosphorus.simulator.sweep.single_job._REPORT_INTERVAL', 0)
    monkeypatch.setattr('bosphorus.simulator.sweep._compile', lambda watcher: None)
    monkeypatch.setattr(parallelism, 'supervise', supervise)
    monkeypatch.setattr(parallelism, 'core_count', lambda: 8)
    monkeypatch.setattr(parallelism, 'free_memory', lambda: 10e9)
    monkeypatch.setattr(parallelism, 'peak_memory', lambda: 300e6)

    def run(runs, seconds, *, threads=1, known=True, memory=0.0, forks=False):
        monkeypatch.setattr(parallelism, 'expects_fork', lambda jobs: forks)
        spec = {'seconds': seconds, 'threads': threads, 'known': known}
        planned = jobs(tmp_path, *({**spec, 'seed': seed} for seed in range(runs)))
        outcomes = sweep(planned, execute, processes=None, memory=lambda jobs: memory)
        assert [outcome.status for outcome in outcomes] == ['finished'] * runs
        return sum('pool' not in outcome.summary for outcome in outcomes), pools

    return run


@pytest.mark.slow
@pytest.mark.parametrize(
    ('runs', 'seconds', 'options', 'expected'),
    [
        (1, 3600, {}, (1, [])),
        (6, 0.5, {}, (6, [])),  # too short to pay for starting processes
        (6, 0.5, {'forks': True}, (1, [5])),
        (6, 0.1, {'forks': True}, (6, [])),
        (100, 0.5, {}, (1, [8])),
        (4, 3600, {}, (0, [4])),  # the first run restarts, instead of running alone for an hour
        (4, 3600, {'known': False}, (0, [4])),
        (2, 3600, {'threads': 8}, (2, [])),  # one run already uses all cores
        (8, 3600, {'memory': 2e9}, (0, [3])),
        (3, 3600, {'memory': 6e9}, (3, [])),
    ],
)
def test_processes_are_used_when_they_save_time(machine, runs, seconds, options, expected):
    assert machine(runs, seconds, **options) == expected


SCENARIO = """
stop: {rounds: 2}
cluster: {topology: {star: {workers: 4}}}
learning: {data: digits, model: linear, optimizer: {sgd: {lr: 0.1}}}
training: all_reduce
"""


def test_the_memory_estimate_is_that_of_the_largest_run(tmp_path):
    specs = load_text(SCENARIO + 'vary: {learning.model: [linear, {mlp: {hidden: [1000]}}]}')
    small, large = plan(specs, tmp_path)
    four_models = 4 * 75_010 * 4
    assert launch.run_memory([small]) < four_models < launch.run_memory([small, large])


@pytest.mark.parametrize(('words', 'processes'), [([], None), (['--jobs', '3'], 3)])
def test_the_command_line_defaults_to_auto(tmp_path, monkeypatch, words, processes):
    asked = []

    def record(jobs, execute, **options):
        asked.append(options['processes'])
        return [Outcome.failure(job, 'not run') for job in jobs]

    monkeypatch.delenv('BOSPHORUS_JOBS')
    monkeypatch.setattr(launch, 'sweep', record)
    (tmp_path / 'a.yaml').write_text(SCENARIO)
    CliRunner().invoke(main, ['run', str(tmp_path / 'a.yaml'), '--out', str(tmp_path), *words])
    assert asked == [processes]


@pytest.mark.parametrize('value', ['0', '-1', 'many'])
def test_an_invalid_number_of_jobs_is_rejected(value):
    result = CliRunner().invoke(main, ['run', 'quickstart', '--jobs', value])
    assert result.exit_code == 2
    assert "positive integer or 'auto'" in result.stderr


@pytest.mark.slow
def test_a_real_run_restarts_in_workers_with_the_same_result(tmp_path, monkeypatch, lasting):
    for name, value in {'STARTUP': 0, 'MIN_SAVING': -1e9, 'MIN_SAMPLE': 0}.items():
        monkeypatch.setattr(parallelism, name, value)
    monkeypatch.setattr(parallelism, 'core_count', lambda: 2)
    (tmp_path / 'a.yaml').write_text(SCENARIO + 'vary: {seed: [1, 2]}')
    for jobs in ('auto', '1'):
        words = ['run', str(tmp_path / 'a.yaml'), '--out', str(tmp_path / jobs), '--no-report']
        result = CliRunner().invoke(main, [*words, '--jobs', jobs])
        assert result.exit_code == 0
        assert ('continuing in 2 processes' in result.stderr) == (jobs == 'auto')
    restarted, serial = (
        {run.name: lasting(run) for run in (tmp_path / jobs).glob('a/base/*/')}
        for jobs in ('auto', '1')
    )
    assert len(serial) == 2
    assert restarted == serial
