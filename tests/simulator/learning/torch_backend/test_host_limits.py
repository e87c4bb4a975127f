"""What a run with a PyTorch model reports about this machine's device and memory."""

import pytest
from click.testing import CliRunner

from bosphorus.simulator.cli import main

torch = pytest.importorskip('torch')
pytestmark = [pytest.mark.torch, pytest.mark.usefixtures('on_cpu', 'no_figures')]


@pytest.fixture
def run(tmp_path):
    def invoke(model):
        file = tmp_path / 'study.yaml'
        file.write_text(f"""
stop: {{rounds: 1}}
cluster: {{topology: {{star: {{workers: 2}}}}}}
learning: {{data: digits, model: {model}, optimizer: sgd}}
variants: {{DDP: {{training: ddp}}, gossip: {{training: gossip}}}}
""")
        return CliRunner().invoke(main, ['run', str(file), '--out', str(tmp_path), '--jobs', '1'])

    return invoke


def allocate_too_much(*_, **__):
    torch.empty(2**58)


def test_a_study_names_the_device_once_if_pytorch_computes(run, monkeypatch):
    monkeypatch.setattr(torch.backends.mps, 'is_available', lambda: True)
    model = '{resnet20: {width: 2}}'
    assert run(model).stderr.count('PyTorch computes on the CPU; `--device mps`') == 1
    assert 'PyTorch computes' not in run(model).stderr  # the results are stored
    assert 'PyTorch computes' not in run('linear').stderr


@pytest.mark.parametrize('free', [4e9, 1e15], ids=['predicted', 'refused by the system'])
def test_a_resnet_that_cannot_be_allocated_is_rejected(run, monkeypatch, free):
    monkeypatch.setattr('bosphorus.simulator.host.memory.free_memory', lambda: free)
    build = allocate_too_much if free > 1e10 else lambda *_, **__: pytest.fail('It was built')
    monkeypatch.setattr(
        'bosphorus.simulator.learning.torch_backend.networks.resnet.build_resnet', build
    )
    result = run('{resnet18: {width: 512}}')
    assert result.exit_code == 2
    assert 'several copies of about 2.8' in result.stderr  # GB, or 64 times the usual 44.7 MB
    assert 'Halve `width`' in result.stderr


def test_a_failed_allocation_during_training_has_a_remedy(run, monkeypatch):
    monkeypatch.setattr('bosphorus.simulator.training.Scoreboard.round_done', allocate_too_much)
    result = run('{resnet20: {width: 2}}')
    assert result.exit_code == 1
    assert 'Out of memory.' in result.stderr
