"""A GPU gives the results of the CPU. Without one, these tests need `--device=standin`."""

import json
import os
import warnings
from copy import deepcopy
from functools import wraps
from itertools import dropwhile
from unittest.mock import Mock

import numpy as np
import pytest

import bosphorus
from bosphorus import Trainable
from bosphorus.plugin import algorithm
from bosphorus.simulator.diagnostics.errors import BosphorusError, RunFolderError
from bosphorus.simulator.diagnostics.tracebacks import described_error
from bosphorus.simulator.host.devices import device_type, using_device
from bosphorus.simulator.host.seeding import generator_states, seeded
from bosphorus.simulator.learning.task import Task
from bosphorus.simulator.learning.torch_backend.basics import device as transfers
from bosphorus.simulator.learning.torch_backend.networks.presets import resnet20
from bosphorus.simulator.learning.torch_backend.preparation.flops.counter import FlopCounter
from bosphorus.simulator.learning.torch_backend.preparation.inputs import TrainingData, training_on
from bosphorus.simulator.learning.torch_backend.state import placement
from bosphorus.simulator.learning.torch_backend.state.placement import computing_on
from bosphorus.simulator.learning.torch_backend.workers.copies import is_stock
from bosphorus.simulator.registry.plugins import use_plugins
from tests.recorded_warnings import recorded_warnings
from tests.simulator.resume.conftest import assert_same_results, attempt, digits, uninterrupted
from tests.simulator.resume.test_other_clusters import run as counted_run

torch = pytest.importorskip('torch', reason='for `make test-torch`')

from tests.simulator.learning.torch_backend.test_module_runs import (  # noqa: E402 - it needs torch
    assert_same_state,
    exported,
    scenario,
    total,
)
from tests.simulator.learning.torch_backend.test_plain_loop import (  # noqa: E402
    STEPS,
    on,
    plain_loop,
    points,
)

pytestmark = [pytest.mark.torch, pytest.mark.usefixtures('gpu')]
nn, functional = torch.nn, torch.nn.functional
checkpoint = pytest.importorskip('torch.utils.checkpoint').checkpoint
WEIGHTS = torch.tensor([1.0, 2.0, 5.0])


@pytest.fixture
def run(tmp_path, gpu):
    """Take four full-batch steps on the GPU, without any warning."""

    def run(model, samples, device=gpu, out='runs', clients=1, more=None, **learning):
        learning |= {'data': ([samples] * clients, samples), 'batch_size': 'full'}
        content = scenario(model, 'all_reduce', rounds=STEPS, clients=clients, **learning)
        with warnings.catch_warnings(action='error', category=bosphorus.BosphorusWarning):
            return bosphorus.run(
                content | (more or {}), out=tmp_path / out, device=device, progress=False
            )

    return run


class Counting(nn.Linear):
    """Counts its passes in a buffer, and holds a tensor that is not registered."""

    def __init__(self):
        super().__init__(4, 3)
        self.register_buffer('passes', torch.zeros(2))
        self.scale = torch.tensor([1.0, 0.5, 2.0])

    def forward(self, inputs):
        self.passes += self.training
        return super().forward(inputs) * self.scale


def with_view_of_buffer(module):
    passes = module.passes[1]  # a scalar on the CPU mixes with a GPU's tensors without an error
    return lambda outputs, targets: functional.cross_entropy(outputs, targets) * (1 + passes)


def with_teacher(_):
    teacher = nn.Linear(3, 3).requires_grad_(False)
    teacher.weight.copy_(torch.eye(3).flip(0))
    teacher.bias.zero_()
    return lambda outputs, targets: functional.cross_entropy(teacher(outputs), targets)


LOSSES = {
    'module with weights': lambda _: nn.CrossEntropyLoss(weight=WEIGHTS),
    'closure': lambda _: lambda outputs, targets: (WEIGHTS[targets] * outputs[:, 0] ** 2).mean(),
    'new tensor': lambda _: lambda outputs, targets: (outputs - torch.eye(3)[targets]).std(),
    'teacher': with_teacher,
    'view of a buffer': with_view_of_buffer,
}


@pytest.mark.parametrize('name', LOSSES)
def test_a_loss_may_hold_tensors_on_the_cpu(run, name):
    initial, samples = Counting(), points()

    def build(task):
        module = deepcopy(initial)
        return module, LOSSES[name](module)

    results = run(build, samples)
    module, loss = build(None)
    assert_same_state(exported(results.folders[0]), plain_loop(module, on(samples, loss)))
    assert WEIGHTS.device.type == 'cpu'


def test_a_step_may_name_the_gpu_although_trial_passes_use_the_cpu(run, gpu):
    module, samples = nn.Linear(4, 3), points()

    def step(module, batch):
        inputs, targets = (tensor.to(gpu) for tensor in batch)
        return functional.cross_entropy(module(inputs) + torch.ones(3, device=gpu), targets)

    results = run(Trainable(module, step=step), samples)
    assert_same_state(exported(results.folders[0]), plain_loop(module, on(samples)))


class Hits:
    """A metric object that cannot be moved."""

    def reset(self):
        self.hits = torch.zeros(3)

    def update(self, outputs, targets):
        self.hits += torch.bincount(targets[outputs.argmax(1) == targets], minlength=3)

    def compute(self):
        return self.hits.sum()


def test_metrics_may_need_the_cpu(run):
    f1_score = pytest.importorskip('sklearn.metrics').f1_score
    module, samples = nn.Linear(4, 3), points(30)
    metrics = {
        'f1': lambda outputs, targets: f1_score(targets, outputs.argmax(1), average='macro'),
        'largest': lambda outputs, _: outputs.numpy().max(),
        'hits': Hits(),
    }
    results = run(Trainable(module, metrics=metrics), samples)
    inputs, targets = samples.tensors
    outputs = plain_loop(module, on(samples))(inputs).detach()
    assert total(results, 'f1') == pytest.approx(metrics['f1'](outputs, targets))
    assert total(results, 'largest') == pytest.approx(outputs.max().item(), rel=1e-5)
    assert total(results, 'hits') == (outputs.argmax(1) == targets).sum()


def test_a_layer_on_the_cpu_keeps_its_running_statistics(gpu):
    layer, inputs = nn.BatchNorm1d(4, momentum=1.0), torch.randn(8, 4)
    with computing_on(transfers.Device()):
        assert layer(inputs.to(gpu)).device.type == device_type(gpu)
    torch.testing.assert_close(layer.running_mean, inputs.mean(0))


def test_an_update_of_a_list_on_two_devices_changes_each_tensor_once(gpu):
    tensors = [torch.ones(3, device=gpu), torch.ones(3, device=gpu), torch.ones(3)]
    terms = [WEIGHTS.to(gpu), WEIGHTS, WEIGHTS.to(gpu)]
    with computing_on(transfers.Device()):
        torch._foreach_add_(tensors, terms, alpha=2)
    assert [tensor.tolist() for tensor in tensors] == [[3, 5, 11]] * 3


def test_a_tensor_that_stays_behind_gets_advice(gpu):
    """In a run, that takes a backward hook, but an error in one aborts the stand-in's process."""
    outputs = torch.ones(3, device=gpu)
    with pytest.raises(RuntimeError) as info:
        outputs * WEIGHTS
    assert '`tensor.to(outputs.device)`' in described_error(info.value)


def test_a_loss_that_needs_numpy_gets_advice_that_works(run):
    def weighted(convert):
        def loss(outputs, targets):
            return functional.cross_entropy(outputs, targets) * float(convert(targets).mean())

        return loss

    module, samples = nn.Linear(4, 3), points()
    with pytest.raises(BosphorusError, match=r'test_gpu.py:\d+: .*`tensor.detach\(\).cpu\(\)'):
        run((module, weighted(lambda tensor: tensor.numpy())), samples)
    loss = weighted(lambda tensor: tensor.detach().cpu().numpy())
    results = run((module, loss), samples)
    assert_same_state(exported(results.folders[0]), plain_loop(module, on(samples, loss)))


class Scaled(torch.optim.SGD):
    def step(self, closure=None):
        self.param_groups[0]['params'][1].grad.mul_(WEIGHTS)
        super().step()


def scaled(module):
    return Scaled(module.parameters(), 0.1)


def test_an_optimizer_may_hold_a_tensor_on_the_cpu(run):
    module, samples = nn.Linear(4, 3), points()
    results = run(module, samples, optimizer=scaled)
    assert_same_state(exported(results.folders[0]), plain_loop(module, on(samples), scaled))


def test_a_result_from_another_type_of_device_is_reused_with_a_notice(run, gpu):
    module, samples = nn.Linear(4, 3), points()
    first = run(module, samples, 'cpu')
    with pytest.raises(bosphorus.BosphorusWarning) as info:
        run(module, samples, 'auto')
    assert f'on `cpu` and are reused, although the device is now `{gpu}`' in str(info.value)
    second = run(module, samples, torch.device(gpu, 0), out='other')
    assert run(module, samples, out='other').folders == second.folders
    manifests = [(results.folders[0] / 'manifest.json').read_text() for results in (first, second)]
    assert [json.loads(text)['model']['device_type'] for text in manifests] == ['cpu', gpu]


def test_a_run_keeps_and_records_tf32_and_timed_kernels(run, monkeypatch):
    def loss(outputs, targets):
        assert torch.backends.cuda.matmul.allow_tf32 and torch.backends.cudnn.benchmark
        return functional.cross_entropy(outputs, targets)

    monkeypatch.setattr(torch.backends.cudnn, 'benchmark', True)
    torch.set_float32_matmul_precision('high')
    try:
        [folder] = run((nn.Linear(4, 3), loss), points()).folders
    finally:
        torch.set_float32_matmul_precision('highest')
    backend = json.loads((folder / 'manifest.json').read_text())['model']['backend']
    assert backend == f'torch {torch.__version__}, TF32 matmul, cudnn.benchmark'


def test_a_missing_index_is_rejected(run, gpu):
    with pytest.raises(BosphorusError, match=f'`{gpu}:99` is not available.* numbered from 0'):
        run(nn.Linear(4, 3), points(), f'{gpu}:99')


def test_the_generator_of_the_device_is_seeded_watched_and_restored(gpu):
    def sample(seed):
        with seeded(seed):
            return torch.rand(4, device=gpu).tolist()

    torch.rand(1, device=gpu)
    before = generator_states()
    assert sample(1) == sample(1) != sample(2)
    assert generator_states() == before
    torch.rand(1, device=gpu)
    assert generator_states() != before


def dropout_net(task):
    """Return a network that samples in training."""
    return nn.Sequential(nn.Flatten(), nn.Dropout(0.3), nn.Linear(64, 10))


def test_a_run_resumes_only_on_the_same_type_of_device(tmp_path, gpu):
    content = digits(rounds=4, workers=2, learning={'model': 'dropout_net'})
    with use_plugins([], [dropout_net]) as plugins:
        expected = uninterrupted(content, tmp_path, plugins=plugins)
        attempt(content, tmp_path / 'same', plugins=plugins, ctrl_c=2)
        resumed = attempt(content, tmp_path / 'same', plugins=plugins)
        with using_device('cpu'):
            attempt(content, tmp_path / 'other', plugins=plugins, ctrl_c=2)
        restarted = attempt(content, tmp_path / 'other', plugins=plugins)
    assert resumed.resumed_round == 2
    assert restarted.resumed_round is None
    assert f'another type of device (cpu, not {gpu})' in restarted.notices[0]
    for result in (resumed, restarted):
        assert_same_results(result.folder, expected.folder)


def weighted_loss(module, batch):
    return functional.cross_entropy(module(batch[0]), batch[1], weight=torch.ones(10))


@algorithm
def with_cpu_weights(node):
    """Calls a function and takes a step, both of which hold a tensor on the CPU."""
    for _ in node.rounds():
        yield node.call(weighted_loss, node.model, node.next_batch())
        node.apply((yield node.gradient(node.model, step=weighted_loss)))


@pytest.mark.parametrize('training', ['all_reduce', with_cpu_weights])
def test_a_built_in_model_handles_mixed_devices_only_for_user_code(
    tmp_path, monkeypatch, gpu, training
):
    mixing = Mock(wraps=placement._mixing)
    monkeypatch.setattr(placement, '_mixing', mixing)
    learning = {'model': {'resnet20': {'width': 2}}}
    content = digits(training, rounds=1, servers=0, workers=1, learning=learning)
    with warnings.catch_warnings(action='ignore'):
        assert not bosphorus.run(content, out=tmp_path, device=gpu, progress=False).failed
    is_handled = any(call.args[0] != 'cpu' for call in mixing.call_args_list)
    assert is_handled == (training is with_cpu_weights)


def test_a_built_in_model_is_evaluated_in_larger_batches_than_on_the_cpu(gpu):
    sizes = []
    for device in ('cpu', gpu):
        with using_device(device), training_on(TrainingData(is_builtin=True)):
            sizes.append(resnet20(Task((32, 32, 3), 10)).scorer.default_eval_batch_size(32))
    assert sizes == [32, 512]


@pytest.fixture
def evaluate_limited(tmp_path, gpu, monkeypatch):
    """Evaluate 355 samples on a GPU that is full above a batch size. Return the sizes too."""

    def evaluate(limit, **learning):
        sizes, forward = [], nn.Linear.forward

        def limited(layer, inputs):
            if inputs.device.type != 'cpu' and not layer.training:
                sizes.append(len(inputs))
                if len(inputs) > limit:
                    raise torch.OutOfMemoryError('CUDA out of memory. Tried to allocate 2.00 GiB.')
            return forward(layer, inputs)

        learning |= {'model': {'resnet20': {'width': 2}}}
        content = digits('all_reduce', 1, servers=0, workers=1, learning=learning)
        with monkeypatch.context() as patch, warnings.catch_warnings(action='ignore'):
            patch.setattr(nn.Linear, 'forward', limited)
            out = tmp_path / str(limit)
            return bosphorus.run(content, out=out, device=gpu, progress=False), sizes

    return evaluate


@pytest.mark.parametrize(('limit', 'failed'), [(300, [355]), (70, [355, 256, 128])])
def test_a_default_batch_is_halved_until_it_fits(evaluate_limited, limit, failed):
    expected, _ = evaluate_limited(limit=600)
    results, sizes = evaluate_limited(limit)
    assert [size for size in sizes if size > limit] == failed  # each is tried only once
    for key in ('test_loss', 'test_accuracy'):
        assert total(results, key) == pytest.approx(total(expected, key), rel=1e-5)


@pytest.mark.parametrize(('limit', 'options'), [(0, {}), (100, {'eval_batch_size': 200})])
def test_a_single_sample_or_a_chosen_batch_is_not_halved(evaluate_limited, limit, options):
    with pytest.raises(BosphorusError, match='The GPU is out of memory'):
        evaluate_limited(limit, **options)


def test_a_module_whose_samples_interact_has_the_scores_of_the_cpu(tmp_path, gpu):
    layers = nn.Conv2d(3, 64, 3, padding=1), nn.BatchNorm2d(64, track_running_stats=False)
    head = nn.Conv2d(64, 64, 3), nn.AdaptiveAvgPool2d(1), nn.Flatten(), nn.Linear(64, 4)
    module = nn.Sequential(*layers, nn.ReLU(), *head)
    labels = torch.arange(128) // 32  # sorted, so that the batch size matters
    images = torch.randn(128, 3, 16, 16) + torch.eye(4)[labels, :3, None, None]
    data = (torch.utils.data.TensorDataset(images, labels),) * 2
    content = scenario(module, 'all_reduce', clients=1, data=data, batch_size=16)
    with warnings.catch_warnings(action='ignore'):
        expected, found = (
            bosphorus.run(content, out=tmp_path / device, device=device, progress=False)
            for device in ('cpu', gpu)
        )
    assert total(found, 'test_loss') == pytest.approx(total(expected, 'test_loss'), rel=1e-4)


def test_running_out_of_memory_says_what_to_lower(run):
    def loss(outputs, targets):
        if bosphorus.current_round() == 3:
            raise torch.cuda.OutOfMemoryError('CUDA out of memory. Tried to allocate 2.00 GiB.')
        return functional.cross_entropy(outputs, targets)

    with pytest.raises(RunFolderError, match=r'2\.00 GiB.*Lower `learning\.batch_size`'):
        run((nn.Linear(4, 3), loss), points())


class Narrow(nn.Module):
    """It is too small for its vectors to stay on the device."""

    def __init__(self):
        super().__init__()
        self.layer = nn.Linear(4, 10_000)

    def forward(self, inputs):
        return self.layer(inputs) + 0


def test_workers_share_one_upload_and_download_only_their_gradients(run, traffic):
    def transferred(rounds):
        traffic.clear()
        more = {'stop': {'rounds': rounds}, 'evaluate': {'every': '100 rounds'}}
        run(Narrow(), points(4), clients=6, more=more)
        return np.array([traffic['uploaded'], traffic['downloaded']])

    models_per_round = (transferred(4) - transferred(2)) / 2 / (4 * 5 * 10_000)
    assert models_per_round == pytest.approx([1, 6], abs=0.01)


class Checkpointed(nn.Linear):
    """Its backward pass reads the round again."""

    def block(self, inputs):
        return (super().forward(inputs) * self.number()).tanh()

    def forward(self, inputs):
        return checkpoint(self.block, inputs, use_reentrant=False, preserve_rng_state=False)


def test_the_backward_pass_has_the_round_of_its_worker(run, monkeypatch):
    module, samples = Checkpointed(4, 3), points()
    monkeypatch.setattr(Checkpointed, 'number', staticmethod(bosphorus.current_round), False)
    results = run(module, samples)
    numbers = iter(np.arange(2 * STEPS) // 2 + 1)
    monkeypatch.setattr(Checkpointed, 'number', staticmethod(lambda: next(numbers)))
    assert_same_state(exported(results.folders[0]), plain_loop(module, on(samples)))


class Varying(torch.autograd.Function):
    """Like CUDA's attention, its last bits vary unless PyTorch must be deterministic."""

    @staticmethod
    def forward(context, inputs, has_alternative):
        is_strict = torch.are_deterministic_algorithms_enabled()
        if is_strict and not has_alternative:
            torch.zeros(2).put_(torch.tensor([0]), torch.ones(1))  # raises PyTorch's error
        context.noise = 0 if is_strict or inputs.is_cpu else os.urandom(1)[0] * 2.0**-23
        return inputs.clone()

    @staticmethod
    def backward(context, gradient):
        return gradient * (1 + context.noise), None


# As an operator, it is outside the run ID, which would notice its randomness.
LIBRARY = torch.library.Library('tests', 'FRAGMENT')
LIBRARY.define('varying(Tensor inputs, bool has_alternative) -> Tensor')
LIBRARY.impl('varying', Varying.apply, 'CompositeImplicitAutograd')


class VaryingNet(nn.Linear):
    def __init__(self, has_alternative):
        super().__init__(64, 10)
        self.has_alternative = has_alternative

    def forward(self, images):
        return torch.ops.tests.varying(super().forward(images.flatten(1)), self.has_alternative)


@pytest.mark.parametrize('has_alternative', [True, False])
def test_a_run_with_varying_kernels_resumes_and_a_sweep_trains_once(tmp_path, has_alternative):
    def interrupt(event):
        if event.round == 6:
            raise KeyboardInterrupt

    learning = {'model': VaryingNet(has_alternative)}
    content = digits('all_reduce', 8, 0, 2, learning, resume=True, evaluate={'every': '1 round'})
    with recorded_warnings() as issued:
        with pytest.raises(KeyboardInterrupt):
            bosphorus.run(content, out=tmp_path, progress=False, callbacks=[interrupt])
        [resumed] = bosphorus.run(content, out=tmp_path, progress=False).runs
        content['vary'] = {'cluster.link.bandwidth': ['10 Mb/s', '100 Mb/s', '1 Gb/s']}
        _, trainings = counted_run(content, tmp_path / 'sweep')
    assert resumed.manifest['resumed_from']['round'] >= 5
    assert trainings < 2 * 8 * 2
    kinds = {getattr(warning.message, 'kind', None) for warning in issued}
    assert ('not_deterministic' in kinds) != has_alternative


def test_flops_are_recounted_on_the_gpu(tmp_path, capsys):
    class Bag(nn.EmbeddingBag):
        def forward(self, tokens):
            if self.training and len(tokens) == 12:
                print(self.weight.device.type)  # noqa: T201 - a list would be state
            return self.weight[tokens].mean(1)

    def collate(samples):
        tokens = nn.utils.rnn.pad_sequence([sample['tokens'] for sample in samples], True)
        return tokens, torch.tensor([sample['label'] for sample in samples])

    class Texts(torch.utils.data.Dataset):
        def __len__(self):
            return 192

        def __getitem__(self, index):
            return {'tokens': torch.arange(2 + index * 37 % 101) % 49 + 1, 'label': index % 4}

    step = lambda module, batch: functional.cross_entropy(module(batch[0]), batch[1])
    model = Trainable(Bag(50, 4), step=step, collate=collate)
    learning = {'data': (Texts(), Texts()), 'batch_size': 12}
    content = scenario(model, {'fedavg': {'local_steps': 5}}, rounds=3, clients=2, **learning)
    with warnings.catch_warnings(action='ignore'):
        bosphorus.run(content, out=tmp_path, progress=False)
    passes = [*dropwhile('cpu'.__eq__, capsys.readouterr().out.split())]
    assert passes.count('cpu') <= 2 < 30 <= len(passes)


def test_a_model_that_is_changed_in_place_is_uploaded_again(gpu):
    device, parameters = transfers.Device(), np.zeros(3, np.float32)
    vector = torch.empty(3, device=gpu)
    for value in (1, 2):
        parameters[...] = value
        device.upload_model(parameters, vector)
        assert vector.tolist() == [value] * 3


def doubling_step(module, batch):
    return functional.cross_entropy(module(batch[0].mul_(2).flatten(1)), batch[1])


@pytest.mark.parametrize('is_module', [True, False])
def test_the_test_set_is_uploaded_once_if_it_fits(tmp_path, traffic, monkeypatch, is_module):
    model = Trainable(nn.Linear(64, 10), step=doubling_step) if is_module else 'mlp'
    learning = {'model': model} | ({} if is_module else {'backend': 'torch'})
    content = digits('all_reduce', 3, workers=2, learning=learning, evaluate={'every': '1 round'})

    def measure(out):
        traffic.clear()
        results = bosphorus.run(content, out=tmp_path / out, progress=False)
        return traffic['uploaded'], results.curves('test_loss')['test_loss'].tolist()

    uploaded, losses = measure('kept')
    monkeypatch.setattr(torch.standin, 'mem_get_info', lambda: (0, 2**30), raising=False)
    uploaded_if_full, expected = measure('full')
    assert losses == expected
    test_bytes = 355 * 64 * 4  # images, pixels and bytes
    assert uploaded_if_full - uploaded >= (len(losses) - 1) * test_bytes > 0


def test_the_flops_of_cudnn_recurrent_layers_are_counted():
    layer = nn.LSTM(5, 7, num_layers=2, bidirectional=True, device='meta')
    inputs, state = torch.empty(6, 3, 5, device='meta'), torch.empty(4, 3, 7, device='meta')
    options = 2, 7, 0, 2, False, 0.0, False, True, [], None
    with torch.no_grad(), FlopCounter(rounds_up=True) as counter:
        torch._cudnn_rnn(inputs, [*layer.parameters()], 4, None, state, state, *options)
    per_direction = 4 * 7 * (5 + 7) + 4 * 7 * (14 + 7)
    assert counter.flops == 2 * (6 * 3) * 2 * per_direction


def test_a_layer_with_a_function_of_the_user_is_not_stock():
    def layer(activation):
        return nn.TransformerEncoderLayer(4, 2, 4, activation=activation)

    assert is_stock(layer('relu')) and is_stock(layer('gelu'))
    assert not is_stock(layer(wraps(functional.relu)(lambda inputs: inputs.relu())))


@pytest.mark.parametrize(
    ('output', 'target'), [(float('nan'), 1.0), (1.5, 1.0), (-0.5, 0.0), (0.5, 2.0)]
)
def test_invalid_probabilities_never_reach_the_gpu(traffic, monkeypatch, output, target):
    from tests import standin_device

    operations = []
    monkeypatch.setattr(standin_device, 'check_devices', lambda name, *_: operations.append(name))
    device = transfers.Device()
    pair = [torch.tensor([value], device=device.place) for value in (output, target)]
    with computing_on(device), pytest.raises(RuntimeError, match='between 0 and 1'):
        functional.binary_cross_entropy(*pair)
    assert operations and not any('cross_entropy' in str(name) for name in operations)
