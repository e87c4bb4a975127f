"""CUDA graphs replace only passes that they can repeat. These tests need a GPU or the stand-in."""

import warnings
from copy import deepcopy

import pytest

import bosphorus
from bosphorus.simulator.learning.torch_backend import device
from bosphorus.simulator.learning.torch_backend.capture import graphs, lanes
from bosphorus.simulator.learning.torch_backend.workers.training import TrainingLoop
from tests.simulator.resume.conftest import assert_same_results, digits

torch = pytest.importorskip('torch', reason='for `make test-torch`')

from tests.simulator.learning.torch_backend.test_fixed_operations import (  # noqa: E402 - needs torch
    TRAININGS,
    Branches,
    Counts,
    Net,
    ReadsRound,
    Samples,
    hooked,
)

pytestmark = [pytest.mark.torch, pytest.mark.usefixtures('gpu')]
nn, functional = torch.nn, torch.nn.functional


@pytest.fixture
def run(tmp_path_factory, monkeypatch):
    """Return the folder of a run, and the number of passes that its graphs have computed."""
    replay = graphs.CapturedPass.__call__

    def run(module, training='fedavg', *, is_eager=False, **learning):
        calls = []
        content = digits(training, 3, learning={'model': deepcopy(module), **learning})
        with monkeypatch.context() as patch, warnings.catch_warnings(action='ignore'):
            counted = lambda *args, **options: calls.append(1) or replay(*args, **options)
            patch.setattr(graphs.CapturedPass, '__call__', counted)
            if is_eager:
                patch.setattr(TrainingLoop, '_captured', lambda *_: None)
            out = tmp_path_factory.mktemp('runs')
            return bosphorus.run(content, out=out, progress=False).folders[0], len(calls)

    return run


@pytest.mark.parametrize('on_device', [True, False])
@pytest.mark.parametrize('name', TRAININGS)
def test_graphs_give_the_bits_of_eager_passes_on_any_number_of_streams(
    run, monkeypatch, name, on_device
):
    if on_device:
        monkeypatch.setattr(device, 'MIN_PARAMETERS', 0)
    module, (training, learning) = Net(), TRAININGS[name]
    found, replays = run(module, training, **learning)
    monkeypatch.setattr(lanes, 'MAX_LANES', 1)
    expected, _ = run(module, training, is_eager=True, **learning)
    assert replays >= 15
    assert_same_results(found, expected)


@pytest.mark.parametrize('build', [ReadsRound, Counts, Branches, Samples, hooked])
def test_a_module_that_may_change_its_operations_trains_eagerly(run, build):
    assert run(build(), 'ddp')[1] == 0


def test_a_loss_of_the_user_trains_eagerly(run):
    def loss(outputs, targets):
        return functional.cross_entropy(outputs, targets) / bosphorus.current_round()

    assert run((Net(), loss), 'ddp')[1] == 0


def test_a_graph_that_differs_from_its_eager_pass_is_dropped(run, monkeypatch, gpu):
    module = Net()
    expected, _ = run(module, 'ddp', is_eager=True)
    monkeypatch.setattr(getattr(torch, gpu).CUDAGraph, 'replay', lambda _: None)
    found, replays = run(module, 'ddp')
    assert replays == 1
    assert_same_results(found, expected)


def test_a_module_that_reads_the_device_trains_eagerly(run):
    module = Net()
    module.features[1].momentum = None  # the layer then reads its count of batches
    assert run(module, 'ddp')[1] == 0


def test_a_full_gpu_drops_the_graphs_and_keeps_the_results(run, monkeypatch):
    module, capture, captures = Net(), graphs.CapturedPass.__init__, []
    expected, all_replays = run(module, 'ddp')

    def capture_until_full(*arguments):
        captures.append(1)
        if len(captures) == 3:
            raise torch.OutOfMemoryError('CUDA out of memory. Tried to allocate 2.00 GiB.')
        capture(*arguments)

    monkeypatch.setattr(graphs.CapturedPass, '__init__', capture_until_full)
    found, replays = run(module, 'ddp')
    assert len(captures) == 3 and replays < all_replays
    assert_same_results(found, expected)
