"""The device of a sweep's jobs. The GPUs and the worker processes here are mocks."""

import json
import subprocess
import sys
from contextlib import contextmanager
from dataclasses import replace
from multiprocessing import Pipe
from types import SimpleNamespace

import pytest
from click.testing import CliRunner

import bosphorus
from bosphorus.simulator.cli import main
from bosphorus.simulator.host import devices
from bosphorus.simulator.recording.folder import note
from bosphorus.simulator.remote.code_archive import unpack_files
from bosphorus.simulator.remote.job_archive import archive_of, job_in
from bosphorus.simulator.scenario import load_text
from bosphorus.simulator.sweep import Outcome, parallelism, supervisor, sweep
from bosphorus.simulator.sweep.devices import assign_devices
from bosphorus.simulator.sweep.estimate import Estimate
from bosphorus.simulator.sweep.plan import plan
from bosphorus.simulator.sweep.worker import Worker

SCENARIO = {
    'name': 'small',
    'stop': {'rounds': 1},
    'cluster': {'topology': {'star': {'workers': 2}}},
    'learning': {'data': {'blobs': {'samples': 80}}, 'model': 'mlp', 'optimizer': 'sgd'},
    'training': 'all_reduce',
}
GPUS = ('cuda:0', 'cuda:1', 'cuda:2')


@pytest.fixture
def cuda(monkeypatch):
    """Replace PyTorch by one that has three GPUs, and return its `cuda` module."""

    @contextmanager
    def select(index):
        cuda.current = index
        yield
        cuda.current = 0

    def device(name):
        type_name, _, index = name.partition(':')
        return SimpleNamespace(type=type_name, index=int(index) if index else None)

    def zeros(size, device):
        return SimpleNamespace(cpu=lambda: None)

    cuda = SimpleNamespace(
        is_available=lambda: True, device_count=lambda: len(GPUS), device=select, current=0
    )
    torch = SimpleNamespace(cuda=cuda, device=device, zeros=zeros)
    monkeypatch.setattr(devices, 'import_torch', lambda: torch)
    monkeypatch.setattr(devices, '_module_of', lambda name: getattr(torch, name, None))
    return cuda


@pytest.fixture
def pool(monkeypatch):
    """Replace the worker processes, and return the devices of the jobs that each one has got."""
    received, running = [], []

    class Mock(Worker):
        def give(self, task):
            self.task = task
            self.received.append(task.job.device)
            running.append(self)

    def start(*_):
        ours, theirs = Pipe()
        worker = Mock(SimpleNamespace(is_alive=lambda: True), ours)
        worker.theirs, worker.received = theirs, []
        received.append(worker.received)
        return worker

    def finish_latest(_):
        worker = running.pop()
        worker.theirs.send(Outcome(None, 'finished'))
        return [worker]

    monkeypatch.setattr('bosphorus.simulator.sweep.starter.start_worker', start)
    monkeypatch.setattr('bosphorus.simulator.sweep._compile', lambda watcher: None)
    monkeypatch.setattr(supervisor, '_wait_for_any', finish_latest)
    monkeypatch.setattr(supervisor, '_stop_all', lambda workers: None)
    monkeypatch.setattr(parallelism, 'process_limit', lambda run_bytes: 16)
    return received


@pytest.mark.parametrize(
    ('name', 'expected'), [('auto', GPUS), ('cuda', GPUS), ('cuda:1', ('cuda:1',)), ('cpu', ())]
)
def test_a_device_without_an_index_stands_for_all_gpus(cuda, name, expected):
    assert devices.list_gpus(name) == expected


def test_a_run_makes_its_gpu_the_current_one(cuda, jobs, tmp_path):
    def execute(spec, folder, *, progress):
        return {'seen': [devices.resolve_device(), cuda.current]}

    [job] = jobs(tmp_path, {'seed': 0})
    [outcome] = sweep([replace(job, device='cuda:2')], execute)
    assert outcome.summary['seen'] == ['cuda:2', 2]
    assert cuda.current == 0


@pytest.mark.parametrize(
    ('processes', 'gpus', 'expected'),
    [
        (None, GPUS, [['cuda:0'], ['cuda:1'], ['cuda:2'] * 4]),
        (4, GPUS[:2], [['cuda:0'], ['cuda:1'], ['cuda:0'], ['cuda:1'] * 3]),
        (None, GPUS[:1], []),  # in this process
    ],
)
def test_jobs_are_spread_over_the_gpus(pool, jobs, tmp_path, processes, gpus, expected):
    planned = jobs(tmp_path, *({'seed': seed} for seed in range(6)))
    planned = [replace(job, gpus=gpus) for job in planned]
    outcomes = sweep(planned, lambda *_, progress: {}, processes=processes)
    assert [outcome.status for outcome in outcomes] == ['finished'] * 6
    assert pool == expected


@pytest.mark.parametrize(('gpus', 'expected'), [(GPUS, 5), ((), 1)])
def test_jobs_on_gpus_divide_the_cores(pool, jobs, tmp_path, monkeypatch, gpus, expected):
    tasks = []
    monkeypatch.setattr(supervisor, 'core_count', lambda: 16)
    watched = supervisor._wait_for_any

    def wait(workers):
        tasks.extend(worker.task for worker in workers if worker.task)
        return watched(workers)

    monkeypatch.setattr(supervisor, '_wait_for_any', wait)
    planned = [replace(job, gpus=gpus) for job in jobs(tmp_path, *({'seed': k} for k in range(6)))]
    sweep(planned, lambda *_, progress: {}, processes=3)
    assert {task.threads for task in tasks} == {expected}


@pytest.mark.torch
def test_only_runs_that_train_with_pytorch_get_a_gpu(tmp_path, monkeypatch):
    pytest.importorskip('torch')
    monkeypatch.setattr('bosphorus.simulator.sweep.devices.list_gpus', lambda name: GPUS)
    specs = load_text(json.dumps(SCENARIO | {'vary': {'learning.backend': ['numpy', 'torch']}}))
    assert [job.gpus for job in assign_devices(plan(specs, tmp_path), 'auto')] == [(), GPUS]


@pytest.mark.torch
@pytest.mark.parametrize(
    ('backends', 'processes', 'expected'),
    [
        (['numpy', 'torch'], 'auto', '30 min in 3 processes on GPUs and then 6 on the CPU,'),
        (['numpy', 'torch'], '2', '60 min in 2 processes,'),
        (['torch'], 'auto', '20 min in 3 processes,'),
        (['numpy'], 'auto', '10 min in 6 processes,'),
    ],
)
def test_a_dry_run_adds_the_time_on_gpus_to_that_on_the_cpu(
    tmp_path, monkeypatch, backends, processes, expected
):
    """Each backend has six runs of ten minutes, for three GPUs or for 16 cores."""
    pytest.importorskip('torch')
    monkeypatch.setattr('bosphorus.simulator.sweep.devices.list_gpus', lambda name: GPUS)
    monkeypatch.setattr(parallelism, 'process_limit', lambda run_bytes: 16)
    monkeypatch.setattr(
        'bosphorus.simulator.sweep.estimate.estimate',
        lambda jobs, _: [Estimate(600.0, 1.0)] * len(jobs),
    )
    file = tmp_path / 'sweep.yaml'
    vary = {'learning.backend': backends, 'seed': list(range(6))}
    file.write_text(json.dumps(SCENARIO | {'vary': vary}))
    command = ['run', str(file), '--out', str(tmp_path / 'runs'), '--dry-run', '--jobs', processes]
    assert f'about {expected}' in CliRunner().invoke(main, command).output


def test_a_job_takes_its_device_to_a_cluster(tmp_path):
    [job] = assign_devices(plan(load_text(json.dumps(SCENARIO)), tmp_path), 'mps', is_local=False)
    for name, content in unpack_files(archive_of(job)).items():
        (tmp_path / name).write_bytes(content)
    assert job_in(tmp_path)[0].device == 'mps'


@pytest.mark.slow
def test_a_gpu_that_no_run_uses_is_reported(cuda, tmp_path):
    with pytest.warns(bosphorus.BosphorusWarning, match=r'unused.*`learning\.backend: torch`'):
        results = bosphorus.run(SCENARIO, out=tmp_path, device='cuda:1', progress=False)
    assert results.folders == bosphorus.run(SCENARIO, out=tmp_path, progress=False).folders


@pytest.mark.torch
@pytest.mark.parametrize(
    ('name', 'message'),
    [('gpu', "found 'gpu'"), ('cuda:99', '`cuda:99` is not available'), ('meta', 'not available')],
)
def test_a_missing_device_is_an_error(tmp_path, name, message):
    pytest.importorskip('torch')
    command = ['run', 'quickstart', '--out', str(tmp_path / 'runs'), '--device', name]
    result = CliRunner().invoke(main, command)
    assert result.exit_code == 2
    assert message in ' '.join(result.output.split())
    assert not (tmp_path / 'runs').exists()


@pytest.mark.slow
def test_a_reused_run_is_reported_only_for_another_type_of_device(tmp_path, capsys):
    [folder] = bosphorus.run(SCENARIO, out=tmp_path, progress=False).folders
    for model, is_reported in [
        ({'device': 'cpu', 'device_type': 'cpu'}, False),
        ({'device': 'cuda (Tesla T4)', 'device_type': 'cuda'}, True),
        ({'device': 'cuda'}, False),  # the attribute of a plug-in model
        ({'device': 0}, False),
    ]:
        note(folder, model=model)
        assert bosphorus.run(SCENARIO, out=tmp_path, device='cpu').folders == (folder,)
        assert ('computed on `cuda`' in capsys.readouterr().err) == is_reported


@pytest.mark.slow
def test_a_run_without_pytorch_does_not_import_it(tmp_path):
    program = (
        'import sys, bosphorus\n'
        'for device in ("cpu", "auto"):\n'
        f'    bosphorus.run({SCENARIO}, out={str(tmp_path)!r}, device=device, jobs="auto")\n'
        'assert "torch" not in sys.modules'
    )
    subprocess.run([sys.executable, '-c', program], check=True)
