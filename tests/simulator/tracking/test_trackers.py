"""`--track` and `export --track` against the real libraries, on local files without telemetry."""

import json
import os
import shutil
import struct
import subprocess
import sys
import threading
from dataclasses import replace
from functools import cache
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import NamedTuple

import pytest
from click.testing import CliRunner

import bosphorus
from bosphorus.simulator.cli import main
from bosphorus.simulator.recording.curve_points import CurvePoint
from bosphorus.simulator.tracking import TRACKERS, writer_class
from bosphorus.simulator.tracking.base import RunDescription
from bosphorus.simulator.tracking.stored import export_run

pytestmark = pytest.mark.trackers

SCENARIO = """\
name: tracked
stop: {rounds: 6}
cluster: {topology: {star: {workers: 2, servers: 1}}}
learning: {data: digits, model: linear, optimizer: {sgd: {lr: 0.25}}}
evaluate: {every: 2 rounds}
variants:
  server: {training: parameter_server}
  ring: {training: all_reduce}
"""
TOOLS = [*TRACKERS]


class Tracked(NamedTuple):
    group: str
    learning_rate: float
    curves: dict  # the (round, value) pairs of each metric
    final_accuracy: float | None


@pytest.fixture(autouse=True)
def local_trackers(tmp_path, monkeypatch):
    """Work in an empty folder, and keep every library away from the network and the home folder."""
    for name in list(os.environ):
        if name.startswith(('WANDB_', 'MLFLOW_')):
            monkeypatch.delenv(name)
    settings = {
        'WANDB_MODE': 'offline',
        'WANDB_ERROR_REPORTING': 'false',
        'MLFLOW_DISABLE_TELEMETRY': 'true',
        'DO_NOT_TRACK': 'true',
        **{f'WANDB_{name}_DIR': str(tmp_path / name) for name in ('CACHE', 'CONFIG', 'DATA')},
    }
    for name, value in settings.items():
        monkeypatch.setenv(name, value)
    for tracker in TRACKERS.values():
        pytest.importorskip(tracker.library)
    monkeypatch.chdir(tmp_path)
    Path('tracked.yaml').write_text(SCENARIO)
    yield
    sys.modules['wandb'].teardown()


@cache
def create_mlflow_database(folder):
    """Create an empty database once, because MLflow's schema migrations take seconds."""
    from mlflow import MlflowClient

    file = folder / 'empty-mlflow.db'
    MlflowClient(f'sqlite:///{file}').search_experiments()
    return file


@pytest.fixture
def empty_database(local_trackers, tmp_path_factory):
    return create_mlflow_database(tmp_path_factory.getbasetemp())


@pytest.fixture
def mlflow_store(empty_database):
    """Start with an empty MLflow database in the results folder."""
    folder = Path('runs', '.tracking', 'mlflow')
    folder.mkdir(parents=True)
    shutil.copy(empty_database, folder / 'mlflow.db')


def read_tensorboard(folder):
    from tensorboard.backend.event_processing.event_accumulator import EventAccumulator
    from tensorboard.plugins.hparams.metadata import parse_session_start_info_plugin_data

    for run in sorted(folder.glob('*/*/*')):
        events = EventAccumulator(str(run), {'scalars': 0}, purge_orphaned_data=False).Reload()
        [content] = events.PluginTagToContent('hparams').values()
        settings = parse_session_start_info_plugin_data(content).hparams
        curves = {
            tag: [(event.step, event.value) for event in events.Scalars(tag)]
            for tag in events.Tags()['scalars']
        }
        final = curves.get('final/test_accuracy', [(0, None)])[-1][1]
        rate = settings['learning.optimizer.sgd.lr'].number_value
        yield Tracked(run.parent.name, rate, curves, final)


def read_mlflow(folder):
    from mlflow import MlflowClient

    client = MlflowClient(f'sqlite:///{folder.resolve()}/mlflow.db')
    for run in client.search_runs([client.get_experiment_by_name('tracked').experiment_id]):
        curves = {
            key: sorted((m.step, m.value) for m in client.get_metric_history(run.info.run_id, key))
            for key in run.data.metrics
        }
        rate = float(run.data.params['learning.optimizer.sgd.lr'])
        final = run.data.metrics.get('final/test_accuracy')
        assert (run.info.status == 'FINISHED') == (final is not None)
        yield Tracked(run.data.tags['variant'], rate, curves, final)


def wandb_records(file):
    """Parse the transaction log that `wandb sync` uploads, which is in LevelDB's log format."""
    from wandb.proto.wandb_internal_pb2 import Record

    data, position, payload = file.read_bytes(), 7, b''
    while position + 7 <= len(data):
        if (room := -position % 32768) and room < 7:
            position += room
            continue
        _, length, kind = struct.unpack_from('<IHB', data, position)
        payload += data[position + 7 : position + 7 + length]
        position += 7 + length
        if kind in (1, 4):  # a whole record, or its last fragment
            yield Record.FromString(payload)
            payload = b''


def read_wandb(folder):
    def values(items):
        return {
            item.key or '.'.join(item.nested_key): json.loads(item.value_json) for item in items
        }

    for file in sorted(folder.glob('wandb/offline-run-*/*.wandb')):
        curves, summary = {}, {}
        for record in wandb_records(file):
            if record.HasField('run'):
                group, config = record.run.run_group, values(record.run.config.update)
            elif record.HasField('summary'):
                summary |= values(record.summary.update)
            elif record.HasField('history'):
                row = values(record.history.item)
                for name, value in row.items():
                    curves.setdefault(name, []).append((row['round'], value))
        rate = config['learning']['optimizer']['sgd']['lr']
        yield Tracked(group, rate, curves, summary.get('final/test_accuracy'))


def read(tool):
    reader = {'tensorboard': read_tensorboard, 'mlflow': read_mlflow, 'wandb': read_wandb}[tool]
    return sorted(reader(Path('runs', '.tracking', tool)), key=lambda run: run.group)


def command(*words):
    result = CliRunner().invoke(main, words)
    assert result.exit_code == 0, result.output
    assert 'warning' not in result.stderr
    return result


def assert_tracked_equals_stored(tool):
    results = bosphorus.load('runs')
    curves = results.curves().dropna(subset='test_loss')
    tracked = read(tool)
    assert [run.group for run in tracked] == ['ring', 'server']
    for run in tracked:
        stored = curves[curves['variant'] == run.group]
        assert run.learning_rate == 0.25
        assert run.final_accuracy == pytest.approx(stored['test_accuracy'].iloc[-1])
        columns = {
            'test_accuracy': 'test_accuracy',
            'bytes': 'bytes',
            'simulated_seconds': 'seconds',
        }
        for metric, column in columns.items():
            rounds, values = zip(*run.curves[metric], strict=True)
            assert rounds == (0, 2, 4, 6)
            assert values == pytest.approx(stored[column].tolist(), rel=1e-6, abs=1e-9)
        if tool == 'tensorboard':
            sizes, _ = zip(*run.curves['by_bytes/test_accuracy'], strict=True)
            times, _ = zip(*run.curves['by_simulated_microseconds/test_accuracy'], strict=True)
            assert list(sizes) == stored['bytes'].tolist()
            assert times == pytest.approx((stored['seconds'] * 1e6).tolist(), abs=0.51)


@pytest.mark.parametrize('tool', TOOLS)
def test_live_run_is_logged_once(tool):
    command('run', 'tracked.yaml', '--no-report', '--track', tool)
    assert_tracked_equals_stored(tool)
    files = sorted(Path('runs/.tracking').rglob('*'))
    command('run', 'tracked.yaml', '--no-report', '--track', tool)
    command('export', 'runs', '--track', tool)
    assert_tracked_equals_stored(tool)
    assert sorted(Path('runs/.tracking').rglob('*')) == files


@pytest.mark.parametrize('tool', TOOLS)
@pytest.mark.parametrize(
    'words', [('export', 'runs/tracked'), ('run', 'tracked.yaml', '--no-report')]
)
@pytest.mark.usefixtures('mlflow_store')
def test_stored_runs_are_logged(tool, words):
    command('run', 'tracked.yaml', '--no-report')
    command(*words, '--track', tool)
    assert_tracked_equals_stored(tool)


def test_parallel_runs_are_logged_to_all_trackers():
    bosphorus.run('tracked.yaml', jobs=2, track=TOOLS, progress=False)
    for tool in TOOLS:
        assert_tracked_equals_stored(tool)


@pytest.mark.parametrize('tool', TOOLS)
@pytest.mark.usefixtures('mlflow_store')
def test_interrupted_run_continues_without_duplicates(tool):
    def interrupt(event):
        if event.round == 4:
            raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        bosphorus.run('tracked.yaml', track=tool, callbacks=[interrupt], progress=False)
    [partial] = read(tool)
    assert [step for step, _ in partial.curves['test_loss']] == [0, 2, 4]
    assert partial.final_accuracy is None
    command('run', 'tracked.yaml', '--no-report', '--track', tool)
    assert_tracked_equals_stored(tool)


KILLED = """
import os, signal
import bosphorus
from bosphorus.simulator.tracking import observers

def kill(event):
    if event.round == 6:
        os.killpg(0, signal.SIGKILL)

observers.WRITE_INTERVAL = 0
bosphorus.run('tracked.yaml', track=['tensorboard', 'wandb', 'mlflow'], callbacks=[kill])
"""


@pytest.mark.usefixtures('mlflow_store')
def test_killed_run_continues_without_duplicates():
    killed = subprocess.run([sys.executable, '-c', KILLED], start_new_session=True, check=False)
    assert killed.returncode == -9
    for tool in ('tensorboard', 'mlflow'):  # they were written live, ahead of the run's folder
        [partial] = read(tool)
        assert [step for step, _ in partial.curves['test_loss']] == [0, 2, 4]
    command('run', 'tracked.yaml', '--no-report', *(f'--track={tool}' for tool in TOOLS))
    for tool in TOOLS:
        assert_tracked_equals_stored(tool)


@pytest.mark.parametrize('tool', TOOLS)
@pytest.mark.usefixtures('mlflow_store')
def test_restart_with_other_values_replaces_the_curve(tool):
    settings = {'learning': {'optimizer': {'sgd': {'lr': 0.25}}}}
    run = RunDescription('0' * 12, 'tracked', "it's 50%", {'link.bandwidth': '1 Gb/s'}, 1, settings)
    folder = Path('runs', '.tracking', tool)
    first = [CurvePoint(k, k, k, k, {'test_loss': 4.0 - k, 'my: metric!': 1.0}) for k in range(3)]
    writer = writer_class(tool)(run, folder)
    writer.open()
    writer.write(first)
    writer.close('interrupted', {})
    second = [first[0], replace(first[1], metrics={'test_loss': 0.5})]
    export_run(writer_class(tool)(run, folder), second, {'test_accuracy': 0.5})
    [tracked] = read(tool)
    assert tracked.curves['test_loss'] == [(0, 4.0), (1, 0.5)]


@pytest.mark.parametrize('tool', TOOLS)
@pytest.mark.usefixtures('mlflow_store')
def test_diverged_run_is_logged(tool):
    rate = 'learning.optimizer.sgd.lr=1e38'
    command(
        'run',
        'tracked.yaml',
        '--no-report',
        '--set',
        rate,
        '--set',
        'learning.model=mlp',
        '--track',
        tool,
    )
    for run in read(tool):
        assert [step for step, _ in run.curves['test_loss']] == [0, 2, 4, 6]
        assert not run.curves['test_loss'][-1][1] < 1e30


def test_mlflow_uses_the_configured_store(monkeypatch, empty_database):
    Path('elsewhere').mkdir()
    shutil.copy(empty_database, 'elsewhere/mlflow.db')
    monkeypatch.setenv('MLFLOW_TRACKING_URI', f'sqlite:///{Path.cwd()}/elsewhere/mlflow.db')
    command('run', 'tracked.yaml', '--no-report', '--track', 'mlflow')
    assert len(list(read_mlflow(Path('elsewhere')))) == 2
    assert not Path('runs/.tracking').exists()


@pytest.mark.parametrize('tool', TOOLS)
def test_unwritable_tracker_does_not_lose_the_runs(tool):
    Path('runs').mkdir()
    Path('runs/.tracking').touch()
    with pytest.warns(bosphorus.BosphorusWarning, match=f'export --track {tool}') as issued:
        results = bosphorus.run('tracked.yaml', track=tool, progress=False)
    assert issued.pop(bosphorus.BosphorusWarning).message.kind == 'tracker_failed'
    assert [run.finished for run in results.runs] == [True, True]
    assert CliRunner().invoke(main, ['export', 'runs', '--track', tool]).exit_code == 2


RUN = RunDescription('0' * 12, 'tracked', 'ring', {}, 1, {})
POINTS = [CurvePoint(0, 0, 0, 0, {'test_loss': 1.0})]


def test_mlflow_uses_the_experiment_id(monkeypatch, empty_database):
    from mlflow import MlflowClient
    from mlflow.exceptions import MlflowException

    shutil.copy(empty_database, 'team.db')
    monkeypatch.setenv('MLFLOW_TRACKING_URI', f'sqlite:///{Path.cwd()}/team.db')
    client = MlflowClient()
    team = client.create_experiment('team')
    monkeypatch.setenv('MLFLOW_EXPERIMENT_ID', team)
    export_run(writer_class('mlflow')(RUN, Path('local')), POINTS, {})
    assert len(client.search_runs([team])) == 1
    monkeypatch.setenv('MLFLOW_EXPERIMENT_ID', '999')
    with pytest.raises(MlflowException, match='999'):
        writer_class('mlflow')(RUN, Path('local'))
    assert client.get_experiment_by_name('tracked') is None


def test_mlflow_database_is_inside_the_results_folder(monkeypatch):
    monkeypatch.setenv('MLFLOW_EXPERIMENT_ID', '999')  # of another store
    folder = Path('lr=0.1, 50%20 é?#', 'mlflow')
    export_run(writer_class('mlflow')(RUN, folder), POINTS, {})
    assert list(Path().rglob('mlflow.db')) == [folder / 'mlflow.db']


@pytest.fixture
def wandb_server(monkeypatch):
    """Serve the part of W&B's API that starts a run, on the loopback interface."""

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self):
            body = self.rfile.read(int(self.headers.get('Content-Length', 0)))
            request = json.loads(body) if self.path == '/graphql' else {'query': ''}
            name = (request.get('variables') or {}).get('name')
            status, reply = 200, {'data': {}}
            if 'upsertBucket' in request['query'] and name in server.refused:
                status, message = server.refused[name]
                reply = {'errors': [{'message': message}]}
            elif 'upsertBucket' in request['query']:
                server.accepted.add(name)
                project = {'name': 'tracked', 'entity': {'name': 'team'}}
                bucket = {'id': 'storage', 'name': name, 'project': project}
                reply = {'data': {'upsertBucket': {'bucket': bucket}}}
            elif 'createRunFiles' in request['query']:
                reply = {'data': {'createRunFiles': {'uploadHeaders': [], 'files': []}}}
            self.send_response(status)
            self.end_headers()
            self.wfile.write(json.dumps(reply).encode())

        def log_message(self, *_):
            pass

    with ThreadingHTTPServer(('127.0.0.1', 0), Handler) as server:
        server.refused, server.accepted = {}, set()
        monkeypatch.setattr('bosphorus.simulator.tracking.to_wandb._refused', set())
        monkeypatch.setenv('WANDB_MODE', 'online')
        monkeypatch.setenv('WANDB_BASE_URL', f'http://127.0.0.1:{server.server_port}')
        monkeypatch.setenv('WANDB_API_KEY', 'x' * 40)
        monkeypatch.setenv('no_proxy', '127.0.0.1')
        threading.Thread(target=server.serve_forever, args=[0.01], daemon=True).start()
        yield server
        sys.modules['wandb'].teardown()
        server.shutdown()


def test_deleted_wandb_run_is_logged_under_a_new_id(wandb_server):
    for name in (RUN.key, f'{RUN.key}-1'):
        message = f'run {name} was previously created and deleted; try a new run id'
        wandb_server.refused[name] = 410, message
    for _ in range(2):
        export_run(writer_class('wandb')(RUN, Path('local')), POINTS, {})
    assert wandb_server.accepted - {None} == {f'{RUN.key}-2'}


def test_long_variant_names_give_distinct_wandb_groups_within_the_limit(monkeypatch, tmp_path):
    writer = writer_class('wandb')
    monkeypatch.setattr(sys.modules['wandb'], 'init', dict)
    monkeypatch.setattr('bosphorus.simulator.tracking.to_wandb._is_offline', lambda: True)
    variants = ['1 Mb/s', 'x' * 200 + '1', 'x' * 200 + '2']
    calls = [writer(replace(RUN, variant=variant), tmp_path)._start() for variant in variants]
    assert calls[0]['group'] == '1 Mb/s'
    assert len({call['group'] for call in calls}) == 3
    assert all(len(call[key]) <= 128 for call in calls for key in ('group', 'name'))
    assert [call['config']['variant'] for call in calls] == variants


def test_other_wandb_errors_do_not_change_the_id(wandb_server):
    wandb_server.refused[RUN.key] = 403, 'permission denied'
    with pytest.raises(sys.modules['wandb'].Error, match='permission denied'):
        writer_class('wandb')(RUN, Path('local')).open()
    assert not wandb_server.accepted
