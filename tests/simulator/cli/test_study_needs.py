"""The memory and disk space that `check` and `--dry-run` predict for this machine."""

import json
import re
import shutil
import tracemalloc
from itertools import count
from pathlib import Path
from threading import Event
from types import SimpleNamespace
from unittest.mock import patch

import pytest
from click.testing import CliRunner

import bosphorus
from bosphorus.simulator.cli import main
from bosphorus.simulator.training import Scoreboard
from bosphorus.simulator.training.lazy import stages

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures('no_figures', 'no_timed_flush')]


@pytest.fixture(autouse=True)
def study(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(
        'bosphorus.simulator.sweep.resources.TORCH_BYTES', 0
    )  # other tests may import it
    monkeypatch.setattr('bosphorus.simulator.sweep.estimate.peak_memory', lambda: 0)
    Path('study.yaml').write_text("""
stop: {rounds: 4}
cluster: {topology: {star: {workers: 30, servers: 1}}}
learning:
  data: digits
  model: {mlp: {hidden: [300, 300]}}
  optimizer: {sgd: {lr: 0.01, momentum: 0.9}}
resume: {every: 1 us}
training: scaffold
""")


def command(name, *words, sets=()):
    result = CliRunner().invoke(main, [name, 'study.yaml', *words, *(f'--set={s}' for s in sets)])
    assert result.exit_code == 0, result.output
    return result


def needs(*sets):
    return json.loads(command('check', '--json', sets=sets).stdout)['scenarios'][0]['host']


def limit_memory(monkeypatch, size):
    monkeypatch.setattr('bosphorus.simulator.host.memory._machine', lambda: (size, 1e12))


@pytest.mark.parametrize(
    'training',
    [
        *('fedavg', '{fedavg: {clients_per_round: 6}}'),
        *('scaffold', '{scaffold: {clients_per_round: 6}}'),
        *('gossip', 'ddp', '{all_reduce: {local_steps: 2}}'),
        *('parameter_server', 'local', '{fedavg: {aggregation: foolsgold}}'),
        '{fedbuff: {buffer_size: 3}}; stop.rounds=15',
        'fedasync; stop.rounds=35',
        (
            '{fedavg: {aggregation: median, clients_per_round: 10}}; stop.rounds=8; '
            'adversary.workers={count: 3, attack: {alie: {z: 1.5}}}'
        ),
    ],
)
@pytest.mark.filterwarnings('ignore::bosphorus.BosphorusWarning')  # of so short a training
def test_the_estimates_are_within_a_factor_of_two_of_a_run(training):
    assert_within_a_factor_of_two(training)


@pytest.mark.parametrize(
    'training',
    [
        *('fedavg', 'scaffold', 'parameter_server', '{parameter_server: {local_steps: 2}}'),
        *('{fedavg: {compression: [top_k]}}', '{fedavg: {compression: [top_k, error_feedback]}}'),
        '{fedavg: {aggregation: median}}',
        '{diloco: {inner_steps: 2}}; learning.optimizer=adam',
    ],
)
@pytest.mark.filterwarnings('ignore::bosphorus.BosphorusWarning')
def test_the_estimates_follow_the_stages_of_a_large_model(training, monkeypatch):
    monkeypatch.setattr(stages, 'THREAD_BYTES', 10**6)  # two models
    monkeypatch.setattr(stages, 'thread_count', lambda: 2)
    monkeypatch.setattr('bosphorus.simulator.sweep.resources.core_count', lambda: 2)
    assert_within_a_factor_of_two(training)


def assert_within_a_factor_of_two(training):
    sets = f'training={training}'.split('; ')
    peaks, sizes = [], []
    round_done = Scoreboard.round_done

    def measure(*arguments):
        round_done(*arguments)
        peaks.append(tracemalloc.get_traced_memory()[1])
        sizes.append(sum(path.stat().st_size for path in Path('runs').rglob('*')))
        tracemalloc.start()  # after the first round, which imports and compiles

    try:
        with patch.object(Scoreboard, 'round_done', measure):
            bosphorus.run('study.yaml', sets=sets, out='runs', progress=False)
    finally:
        tracemalloc.stop()
    predicted, libraries = needs(*sets), needs(*sets, 'learning.model=linear')['memory']
    assert 0.5 < (predicted['memory'] - libraries) / max(peaks) < 2
    assert 0.5 < predicted['disk'] / max(sizes) < 2


def test_a_dry_run_adds_the_traces_to_the_same_estimate():
    predicted = needs()
    planned = json.loads(command('run', '--dry-run', '--json').stdout)
    assert planned['memory'] == predicted['memory']
    assert 1 < planned['bytes'] / predicted['disk'] < 1.1


def test_a_simulated_model_changes_only_the_memory_per_device():
    assert 'peak memory per device' in ' '.join(command('check').stdout.split())
    assert needs('learning.simulate_as=gpt2') == needs()


def test_a_study_that_does_not_fit_gets_a_remedy_and_no_trial(monkeypatch):
    limit_memory(monkeypatch, 1e9)
    monkeypatch.setattr(
        'bosphorus.simulator.runner.execute', lambda *_, **__: pytest.fail('It was started')
    )
    large = 'learning.model.mlp.hidden=[100000]'
    [warning] = needs(large)['warnings']
    assert warning in command('check', sets=[large]).stdout
    assert warning in command('run', '--dry-run', sets=[large]).stderr
    factor = int(re.search(r'has 1 GB.* (\d+) times fewer parameters', warning)[1])
    assert not needs(f'learning.model.mlp.hidden=[{100000 // factor}]')['warnings']


def test_a_run_warns_like_check_before_it_trains(monkeypatch):
    limit_memory(monkeypatch, 0.99 * needs()['memory'])
    [warning] = needs()['warnings']
    before, _, after = command('run', '--no-report').stderr.partition(f'study: {warning}')
    assert 'finished' not in before
    assert 'finished' in after
    assert 'needs about' not in command('run', '--no-report').stderr  # nothing is left to do
    with pytest.warns(bosphorus.BosphorusWarning) as caught:
        bosphorus.run('study.yaml', out='python', progress=False)
    assert f'study: {warning}' in [str(record.message) for record in caught]


@pytest.mark.parametrize(('jobs', 'warns'), [('3', True), ('2', False), ('auto', False)])
def test_a_run_counts_the_jobs_that_it_was_given(monkeypatch, jobs, warns):
    limit_memory(monkeypatch, 2.9 * needs()['memory'])
    monkeypatch.setattr('bosphorus.simulator.launch.sweep', lambda *_, **__: [])
    result = command('run', '--shard', '1/1', '--jobs', jobs, sets=['vary.seed=[1,2,3]'])
    assert ('Use `--jobs 2`' in result.stderr) == warns


def test_parallel_jobs_add_up(monkeypatch):
    limit_memory(monkeypatch, 2.9 * needs()['memory'])
    sets = ['vary.seed=[1,2,3]', 'stop.rounds=1']
    assert 'Use `--jobs 2`' in command('run', '--dry-run', '--jobs', '3', sets=sets).stderr
    assert 'needs about' not in command('run', '--dry-run', '--jobs', '2', sets=sets).stderr


def test_a_small_disk_gets_a_remedy_for_snapshots_and_for_idle_clients(monkeypatch):
    monkeypatch.setattr(shutil, 'disk_usage', lambda _: SimpleNamespace(total=1e9, free=5e6))
    [warning] = needs()['warnings']
    assert '--set resume=false' in warning
    assert not needs('resume=false')['warnings']
    sampled = ['training.scaffold.clients_per_round=3', 'stop.rounds=99', 'resume=false']
    [warning] = needs(*sampled, 'learning.model.mlp.hidden=[9000]')['warnings']
    assert 'TMPDIR' in warning


def test_a_trial_measures_memory_that_nothing_declares(monkeypatch):
    peaks = iter([1e8])
    monkeypatch.setattr('bosphorus.simulator.sweep.estimate.peak_memory', lambda: next(peaks, 3e9))
    assert '3 GB of memory' in command('run', '--dry-run', sets=['stop.rounds=1']).stdout


def test_long_rounds_are_timed_by_gradients(monkeypatch):
    monkeypatch.setattr(
        'bosphorus.simulator.sweep.workload.monotonic', count().__next__
    )  # 1 s per batch
    monkeypatch.setattr(
        'bosphorus.simulator.runner.execute', lambda *_, **__: pytest.fail('It was started')
    )
    sets = ['training={fedavg: {local_steps: 5000, clients_per_round: 10}}']
    planned = json.loads(command('run', '--dry-run', '--json', sets=sets).stdout)
    assert planned['seconds'] == pytest.approx(4 * 10 * 5000, rel=1e-3)


def test_a_slow_trial_says_what_it_is_waiting_for(monkeypatch):
    announced = Event()

    def echo(message='', **_):
        if 'two rounds of a trial run' in message:
            announced.set()

    monkeypatch.setattr('click.echo', echo)
    monkeypatch.setattr('bosphorus.simulator.cli.dry_run.SILENT_SECONDS', 0)
    monkeypatch.setattr(
        'bosphorus.simulator.runner.execute', lambda *_, **__: {'rounds': announced.wait(60)}
    )
    command('run', '--dry-run')
    assert announced.is_set()
