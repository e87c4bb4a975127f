"""Modules whose loss, buffers or frozen parameters hold more than the usual state."""

from copy import deepcopy
from functools import partial

import numpy as np
import pytest

import bosphorus
from bosphorus.simulator.diagnostics.errors import BosphorusError, DataError
from bosphorus.simulator.diagnostics.notices import collect_warnings
from bosphorus.simulator.learning import Task
from bosphorus.simulator.learning.layout import normalization_layers
from bosphorus.simulator.learning.torch_backend.model import build_plugin_model

torch = pytest.importorskip('torch', reason='for `make test-torch`')

from tests.simulator.learning.torch_backend.test_module_runs import (  # noqa: E402 - it needs torch
    assert_same_state,
    data_parallel_step,
    exported,
    scenario,
)

safetensors = pytest.importorskip('safetensors.torch')
pytestmark = pytest.mark.torch
nn, functional = torch.nn, torch.nn.functional
TensorDataset = torch.utils.data.TensorDataset


@pytest.fixture
def run(tmp_path):
    torch.manual_seed(0)
    return partial(bosphorus.run, out=tmp_path, progress=False)


def points():
    return TensorDataset(torch.randn(9, 4), torch.arange(9) % 3)


def on_equal_clients(model, samples, training='fedavg', *, clients=2, **learning):
    """Return a scenario that equals two full-batch steps of a single worker."""
    rounds = 2 if training == 'all_reduce' else 1
    training = {'fedavg': {'local_steps': 2}} if training == 'fedavg' else training
    learning |= {'data': ([samples] * clients, samples), 'batch_size': 'full'}
    return scenario(model, training, rounds=rounds, clients=clients, **learning)


def two_steps(module, loss, samples):
    optimizer = torch.optim.SGD(module.parameters(), lr=0.1)
    for _ in range(2):
        optimizer.zero_grad()
        loss(module(samples.tensors[0]), samples.tensors[1]).backward()
        optimizer.step()
    return module


def warnings_of(model):
    with collect_warnings() as messages:
        build_plugin_model(lambda: model, Task((4,), 3))
    return list(messages)


class Auxiliary(nn.Linear):
    """Leaves a term for the loss in an attribute, as mixtures of experts and VAEs do."""

    penalty = 0.0

    def __init__(self):
        super().__init__(4, 3)
        nn.init.eye_(self.weight)
        nn.init.ones_(self.bias)

    def forward(self, inputs):
        outputs = super().forward(inputs)
        self.penalty = outputs.square().mean()
        return outputs

    def loss(self, outputs, targets):
        return functional.cross_entropy(outputs, targets) + self.penalty + self.weight.abs().sum()


def with_closure():
    module = Auxiliary()

    def loss(outputs, targets):
        return module.loss(outputs, targets)

    return module, loss


GLOBAL_MODULE = Auxiliary()


def global_loss(outputs, targets):
    return GLOBAL_MODULE.loss(outputs, targets)


def global_factory():
    return GLOBAL_MODULE, lambda outputs, targets: 1 * global_loss(outputs, targets)


def with_default():
    module = Auxiliary()
    return module, lambda outputs, targets, own=module: own.loss(outputs, targets)


LOSSES = {
    'closure in a factory': with_closure,
    'closure over an instance': with_closure(),
    'default argument': with_default(),
    'method of an instance': (GLOBAL_MODULE, GLOBAL_MODULE.loss),
    'global instance': (GLOBAL_MODULE, global_loss),
    'factory of a global instance': global_factory,
}


@pytest.mark.parametrize('model', LOSSES.values(), ids=LOSSES)
def test_a_loss_that_reads_its_module_matches_a_plain_loop(run, model):
    module = model[0] if isinstance(model, tuple) else GLOBAL_MODULE
    reference, samples = Auxiliary(), points()
    [folder] = run(on_equal_clients(model, samples, clients=6)).folders  # enough for vmap
    assert_same_state(exported(folder), two_steps(reference, reference.loss, samples))
    assert_same_state(module.state_dict(), Auxiliary())
    assert module.weight.grad is None


def test_an_instance_whose_loss_cannot_follow_its_copy_is_rejected():
    class Loss:
        def __call__(self, outputs, targets):
            return global_loss(outputs, targets)

    with pytest.raises(BosphorusError, match='constructs a new module and loss'):
        warnings_of((GLOBAL_MODULE, Loss()))


def test_a_loss_with_trainable_parameters_is_rejected():
    class Weighted(nn.Linear):
        def forward(self, outputs, targets):
            return functional.cross_entropy(super().forward(outputs), targets)

    with pytest.raises(DataError, match='`weight` of the loss would not be trained'):
        warnings_of((nn.Linear(4, 3), Weighted(3, 3)))
    assert not warnings_of((nn.Linear(4, 3), nn.CrossEntropyLoss(torch.ones(3))))


@pytest.mark.parametrize('ignored', [-100, -1])
def test_a_custom_loss_gets_the_dataset_s_own_ignore_index(run, ignored):
    def loss(outputs, targets):
        flat = outputs.flatten(0, 1), targets.flatten()
        return functional.cross_entropy(*flat, ignore_index=ignored)

    module, (tokens, labels) = nn.Embedding(5, 5), torch.randint(5, (2, 12, 4))
    labels[:, 2] = ignored
    samples = TensorDataset(tokens, labels)
    [folder] = run(on_equal_clients((module, loss), samples)).folders
    assert_same_state(exported(folder), two_steps(module, loss, samples))


def test_a_custom_loss_gets_scalar_targets_without_an_extra_axis(run):
    module = nn.Sequential(nn.Linear(4, 1), nn.Flatten(0))
    samples = TensorDataset(torch.randn(9, 4), torch.randn(9))
    [folder] = run(on_equal_clients((module, nn.MSELoss()), samples)).folders
    assert_same_state(exported(folder), two_steps(module, nn.MSELoss(), samples))
    with pytest.raises(BosphorusError, match='The loss does not fit the outputs'):
        run(on_equal_clients((nn.Linear(4, 1), nn.MSELoss()), samples))


def test_a_loss_that_is_not_a_mean_is_reported():
    [message] = warnings_of((nn.Linear(4, 3), partial(functional.cross_entropy, reduction='sum')))
    assert 'The loss sums over the batch' in message
    with pytest.raises(BosphorusError, match=r'one value, found shape \(2,\)'):
        warnings_of((nn.Linear(4, 3), nn.CrossEntropyLoss(reduction='none')))


def test_an_instance_may_have_lazy_buffers(run):
    module = nn.Sequential(nn.LazyBatchNorm1d(), nn.Linear(4, 3))
    samples = points()
    [folder] = run(on_equal_clients(module, samples)).folders
    assert module[0].has_uninitialized_params()
    assert_same_state(exported(folder), two_steps(module, functional.cross_entropy, samples))


@pytest.mark.filterwarnings('ignore:.*torch.jit')
@pytest.mark.skipif(not hasattr(torch.jit, 'script'), reason='PyTorch 2.16 cannot script a module')
def test_torchscript_is_rejected():
    with pytest.raises(BosphorusError, match='TorchScript modules are not supported'):
        warnings_of(nn.Sequential(torch.jit.script(nn.Linear(4, 3))))


class MeanTeacher(nn.Module):
    def __init__(self, in_place):
        super().__init__()
        self.student, self.teacher = nn.Linear(4, 3), nn.Linear(4, 3).requires_grad_(False)
        self.in_place = in_place

    def forward(self, inputs):
        if self.training and self.in_place:
            self.teacher.weight.data.lerp_(self.student.weight.data, 0.1)
        elif self.training:
            self.teacher.weight.data = self.teacher.weight.lerp(self.student.weight.data, 0.1)
        return self.student(inputs)


@pytest.mark.parametrize('in_place', [True, False])
def test_writes_to_frozen_parameters_are_exported_and_spare_the_instance(run, in_place):
    module = MeanTeacher(in_place)
    before = deepcopy(module.state_dict())
    samples = points()
    [folder] = run(on_equal_clients(module, samples)).folders
    torch.testing.assert_close(module.state_dict(), before, rtol=0, atol=0)
    assert_same_state(exported(folder), two_steps(module, functional.cross_entropy, samples))


def test_batch_norm_that_the_user_put_in_evaluation_mode_needs_no_warning():
    class Fixed(nn.BatchNorm1d):
        def train(self, mode=True):
            return super().train(False)

    assert not warnings_of(nn.Sequential(nn.BatchNorm1d(4).eval(), nn.Linear(4, 3)))
    assert not warnings_of(nn.Sequential(Fixed(4).eval(), nn.Linear(4, 3)))
    assert not warnings_of(nn.Sequential(nn.BatchNorm1d(4), nn.Linear(4, 3)).eval())


class Observing(nn.Linear):
    """Has an integer counter that ignores the mode, and a running maximum."""

    def __init__(self):
        super().__init__(4, 3)
        self.register_buffer('calls', torch.tensor(0))
        self.register_buffer('largest', torch.tensor(-np.inf))

    def forward(self, inputs):
        self.calls += 1
        if self.training:
            self.largest = self.largest.maximum(inputs.max())
        return super().forward(inputs)


@pytest.mark.parametrize('training', ['fedavg', 'all_reduce'])
def test_buffers_start_from_their_own_values_even_if_infinite(run, training):
    samples = points()
    state = exported(run(on_equal_clients(Observing(), samples, training)).folders[0])
    assert state['calls'] == 2
    assert state['largest'] == samples.tensors[0].max()


class Hashing(nn.Linear):
    def __init__(self):
        super().__init__(4, 3)
        self.register_buffer('order', torch.randperm(1000))
        self.register_buffer('keep', torch.rand(50) < 0.5)
        self.register_buffer('salts', torch.randint(2**40, (5,)))


def test_integer_buffers_survive_loading_continuing_and_exporting(run, tmp_path):
    trained, samples, file = Hashing(), points(), tmp_path / 'start.safetensors'
    safetensors.save_file(trained.state_dict(), file)
    [first] = run(on_equal_clients(Hashing, samples, start=file)).folders
    [second] = run(on_equal_clients(Hashing, samples, start=first)).folders
    loaded = Hashing()
    loaded.load_state_dict(exported(second))
    for name, buffer in trained.named_buffers():
        assert loaded.get_buffer(name).equal(buffer), name


class Siamese(nn.Module):
    def __init__(self):
        super().__init__()
        self.norm, self.head = nn.BatchNorm1d(4), nn.Linear(4, 3)

    def forward(self, inputs):
        return self.head(self.norm(inputs) + self.norm(inputs / 2))


def test_a_gradient_carries_positive_variances_if_batch_norm_runs_twice(run):
    module, samples = Siamese(), points()
    model = build_plugin_model(lambda: module, Task((4,), 3))
    inputs, targets = (tensor.numpy()[None] for tensor in samples.tensors)
    parameters = model.init(np.random.default_rng(0))[None]
    variances = model.losses_and_gradients(parameters, inputs, targets).statistics[0, 4:]
    expected = inputs[0].var(axis=0, ddof=1) * (0.09 + 0.1 / 4) / 0.19
    np.testing.assert_allclose(variances, expected, rtol=1e-4)

    [folder] = run(on_equal_clients(module, samples, 'all_reduce')).folders
    optimizer = torch.optim.SGD(module.parameters(), lr=0.1)
    for _ in range(2):
        data_parallel_step(module, optimizer, [samples])
    assert_same_state(exported(folder), module)


def test_normalization_layers_are_recognized_by_their_class():
    layers = nn.RMSNorm(4), nn.LayerNorm(4, bias=False), nn.PReLU(), nn.Unflatten(1, (2, 2))
    module = nn.Sequential(*layers, nn.LayerNorm((2, 2)), nn.Flatten(), nn.Linear(4, 3))
    model = build_plugin_model(lambda: module, Task((4,), 3))
    assert normalization_layers(model) == ['0', '1', '4']
