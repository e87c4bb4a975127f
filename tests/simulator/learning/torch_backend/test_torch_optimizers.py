"""PyTorch optimizers with state, and their schedulers, give the results of plain loops."""

import itertools
import warnings
from copy import deepcopy
from functools import partial

import numpy as np
import pytest

import bosphorus
from bosphorus.simulator.diagnostics.errors import BosphorusError
from bosphorus.simulator.diagnostics.notices import BosphorusWarning, collect_warnings
from bosphorus.simulator.identity.reach import hash_objects
from bosphorus.simulator.learning import Task
from bosphorus.simulator.learning.optimizers.optimizer import Position
from bosphorus.simulator.learning.torch_backend.model import build_plugin_model
from bosphorus.simulator.learning.torch_backend.optimizers.update import TorchUpdate
from bosphorus.simulator.results.traces import read_manifest
from bosphorus.simulator.training.lazy.optimizers import Stepped
from bosphorus.simulator.training.runtime.recovery.snapshot import elements_of

torch = pytest.importorskip('torch', reason='for `make test-torch`')

from tests.simulator.learning.torch_backend.test_module_runs import (  # noqa: E402 - it needs torch
    assert_same_state,
    exported,
    total,
)

pytestmark = pytest.mark.torch
nn, functional, SGD = torch.nn, torch.nn.functional, torch.optim.SGD
schedulers = torch.optim.lr_scheduler
STEPS = 8


@pytest.fixture
def module():
    torch.manual_seed(0)
    return nn.Linear(4, 3)


def points(count=12):
    inputs = torch.randn(count, 4, generator=torch.Generator().manual_seed(1))
    return torch.utils.data.TensorDataset(inputs, inputs[:, :3].argmax(1))


def loss_of(module):
    inputs, labels = points().tensors
    return functional.cross_entropy(module(inputs), labels)


@pytest.fixture
def run(tmp_path, module):
    """Train three workers with the same samples, and fail on a warning about the optimizer."""

    def run(optimizer, training='all_reduce', rounds=STEPS, *, more=None, faults=(), **learning):
        name = training if isinstance(training, str) else next(iter(training))
        has_server = name in ('fedavg', 'fedprox', 'parameter_server')
        hosts = {'workers': 3, 'servers': int(has_server)}
        samples = points()
        defaults = {'model': module, 'data': ([samples] * 3, samples), 'batch_size': 'full'}
        scenario = {
            'name': 'study',
            'stop': {'rounds': rounds},
            'evaluate': {'every': '2 rounds'},
            'cluster': {'topology': {'star': hosts}, 'faults': faults},
            'learning': defaults | learning | {'optimizer': optimizer},
            'training': training,
        }
        with warnings.catch_warnings():
            warnings.filterwarnings('error', '.*optimizer', UserWarning)
            return bosphorus.run(scenario | (more or {}), out=tmp_path, progress=False)

    return run


def train(module, optimizer, steps=STEPS, after=lambda _: None):
    for step in range(1, steps + 1):
        optimizer.zero_grad()
        loss_of(module).backward()
        optimizer.step()
        after(step)
    return module


def assert_trained_like(results, module):
    assert_same_state(exported(results.folders[0]), module)
    assert total(results, 'test_loss') == pytest.approx(loss_of(module).item(), rel=1e-4)


def bind(make):
    """Return a model, which must stay alive, and its version of an optimizer."""
    model = build_plugin_model(lambda: nn.Linear(4, 3), Task((4,), 3))
    return model, model.bind(TorchUpdate(make).optimizer)


# Optimizers with state outside `state_dict`


class WarmUp(SGD):
    def __init__(self, module):
        super().__init__(module.parameters(), 0.5, momentum=0.5)
        self.count = 0

    def step(self):
        self.count += 1
        self.param_groups[0]['lr'] = 0.5 * min(self.count / 4, 4 / self.count)
        super().step()


class Lookahead:
    """A wrapper that is no `Optimizer`, and copies the weights when it is created."""

    def __init__(self, module):
        self.inner, self.count = torch.optim.Adam(module.parameters(), 0.1), 0
        self.param_groups, self.zero_grad = self.inner.param_groups, self.inner.zero_grad
        self.slow = {id(p): p.detach().double() for p in module.parameters()}

    @torch.no_grad()
    def step(self):
        self.inner.step()
        self.count += 1
        if self.count % 3 == 0:
            for p in self.param_groups[0]['params']:
                p.copy_(self.slow[id(p)].lerp_(p.double(), 0.5))


def with_hooked_scheduler(module):
    optimizer = SGD(module.parameters(), 0.5)
    scheduler = schedulers.MultiStepLR(optimizer, [2, 6], 0.3)
    optimizer.register_step_post_hook(lambda *_: scheduler.step())
    return optimizer


def with_closures(module):
    optimizer = torch.optim.Adagrad(module.parameters(), 0.2)
    calls, counter, rng = 0, itertools.count(1), np.random.default_rng(0)

    def perturb(*_, history=[]):  # noqa: B006 - it is state
        nonlocal calls
        calls += 1
        history.append(next(counter))
        module.bias.grad.add_(rng.normal() * calls / sum(history))
        if calls == 5:
            handle.remove()

    handle = optimizer.register_step_pre_hook(perturb)
    return optimizer


def with_module_attribute(module):
    optimizer, module.updates = SGD(module.parameters(), 0.5), 0

    def shrink(*_):
        module.updates += 1
        module.weight.grad.div_(module.updates)

    optimizer.register_step_pre_hook(shrink)
    return optimizer


STATEFUL = [WarmUp, Lookahead, with_hooked_scheduler, with_closures]


def function_of(make):
    return lambda module: make(module)  # noqa: PLW0108 - a class would get the parameters


@pytest.mark.parametrize('make', STATEFUL)
def test_workers_that_take_turns_each_have_the_whole_optimizer(make):
    """Every other step uses another construction of it, as a thread or a resumed run would."""
    with collect_warnings() as messages:
        bound = [bind(make), bind(make)]
    modules = [nn.Linear(4, 3), nn.Linear(4, 3)]
    plain = [*map(make, modules)]
    flat = [nn.utils.parameters_to_vector(own.parameters()).detach().numpy() for own in modules]
    states = [bound[0][1].init(flat[0])] * 2
    for step, worker in itertools.product(range(STEPS), range(2)):
        own = modules[worker]
        own.zero_grad()
        loss_of(own).backward()
        gradient = torch.cat([p.grad.flatten() for p in own.parameters()]).numpy()
        update = bound[step % 2][1].update
        flat[worker], states[worker] = update(gradient, states[worker], flat[worker])
        plain[worker].step()
        expected = nn.utils.parameters_to_vector(own.parameters()).detach().numpy()
        np.testing.assert_allclose(flat[worker], expected, rtol=1e-5, atol=1e-6)
    assert not messages


@pytest.mark.slow
@pytest.mark.parametrize(
    ('make', 'training', 'rounds'),
    [
        (WarmUp, 'gossip', STEPS),
        (Lookahead, 'all_reduce', STEPS),
        (with_module_attribute, 'all_reduce', STEPS),
        (with_closures, {'all_reduce': {'local_steps': 2}}, STEPS // 2),
    ],
)
def test_workers_with_the_same_samples_equal_one_plain_loop(run, module, make, training, rounds):
    results = run(function_of(make), training, rounds)
    assert_trained_like(results, train(module, make(module)))


@pytest.mark.slow
def test_a_client_creates_its_optimizer_for_the_global_weights(run, module):
    results = run(function_of(Lookahead), {'fedavg': {'local_steps': 4}}, 2)
    for _ in range(2):
        train(module, Lookahead(module), 4)
    assert_trained_like(results, module)


@pytest.mark.slow
def test_a_crashed_worker_continues_with_the_whole_optimizer_of_a_peer(run, module):
    seconds = total(run(function_of(WarmUp)), 'simulated_seconds')
    crash = {'churn': {'devices': 1, 'at': f'{seconds / 3} s', 'until': f'{seconds / 2} s'}}
    results = run(function_of(WarmUp), faults=[crash])
    assert total(results, 'simulated_seconds') != seconds
    assert_trained_like(results, train(module, WarmUp(module)))


def test_a_state_transfer_counts_only_the_tensors_of_the_optimizer():
    _model, optimizer = bind(WarmUp)
    ones = np.ones(15, np.float32)
    assert elements_of(Stepped(*optimizer.update(ones, optimizer.init(ones), ones))) == 15


@pytest.mark.slow
@pytest.mark.parametrize('make', [WarmUp, with_hooked_scheduler])
def test_a_schedule_also_scales_an_optimizer_that_sets_its_learning_rate(run, module, make):
    results = run(function_of(make), lr_schedule={'step': {'every': 4, 'factor': 0.5}})
    optimizer = make(module)
    train(module, optimizer, 4)
    for _ in range(4):
        before = deepcopy(module)
        train(module, optimizer, 1)
        for new, old in zip(module.parameters(), before.parameters(), strict=True):
            new.data.lerp_(old.data, 0.5)
    assert_trained_like(results, module)


# Resuming


def with_generator(module):
    optimizer, rates = SGD(module.parameters(), 0.5), (0.5 / k for k in itertools.count(1))
    optimizer.register_step_post_hook(lambda own, *_: own.param_groups[0].update(lr=next(rates)))
    return optimizer


def counting_in_class(module):
    class Counting(SGD):
        def step(self):
            Shared.count += 1
            super().step()

    return Counting(module.parameters(), 0.5)


class Shared:
    count = 0


def with_step_scheduler(module):
    optimizer = SGD(module.parameters(), 0.5, momentum=0.5)
    return optimizer, schedulers.CosineAnnealingLR(optimizer, 10)


RESUMABLE = {'resume': {'every': '1 ms'}}


@pytest.mark.slow
@pytest.mark.parametrize('training', ['parameter_server', {'fedavg': {'local_steps': 1}}])
def test_an_extended_run_continues_its_scheduler(run, module, training):
    is_kept = training == 'parameter_server'
    make = with_hooked_scheduler if is_kept else with_step_scheduler
    run(make, training, 4, more=RESUMABLE)
    results = run(make, training, more=RESUMABLE)
    assert read_manifest(results.folders[0])['resumed_from']['round'] >= 3
    if is_kept:
        train(module, make(module))
    else:
        for step in range(STEPS):
            train(module, SGD(module.parameters(), 0.25 * (1 + np.cos(np.pi * step / 10))), 1)
    assert_trained_like(results, module)


@pytest.mark.slow
def test_a_run_whose_optimizer_cannot_be_saved_restarts_and_says_why(tmp_path, module):
    def extended(rounds):
        scenario = {
            'stop': {'rounds': rounds},
            'cluster': {'topology': {'star': {'workers': 2}}},
            'learning': {'model': module, 'data': 'iris', 'optimizer': with_generator},
            'training': 'all_reduce',
        }
        with pytest.warns(BosphorusWarning) as caught:
            results = bosphorus.run(scenario | RESUMABLE, out=tmp_path, progress=False)
        return read_manifest(results.folders[0]), ' '.join(str(item.message) for item in caught)

    extended(2)
    manifest, messages = extended(4)
    assert 'resumed_from' not in manifest
    assert 'optimizer keeps state in the generator' in manifest['snapshots_stopped']
    assert 'workers may share it' in messages


def test_the_hash_of_an_optimizer_class_is_the_same_once_it_has_an_instance(module):
    class Inheriting(SGD):
        pass

    class Overriding(SGD):
        def step(self):
            pass

    for kind in (Inheriting, Overriding):
        before = hash_objects(kind)
        kind(module.parameters(), 0.1)
        assert hash_objects(kind) == before


def test_state_that_workers_would_share_warns():
    with collect_warnings() as messages:
        bind(counting_in_class)
    [message] = messages
    assert 'a global variable' in message


# Schedulers


def warm_up(optimizer):
    return schedulers.LambdaLR(optimizer, lambda step: min(1, step / 5))


def with_warm_up(module):
    optimizer = SGD(module.parameters(), 0.5)
    return optimizer, warm_up(optimizer)


@pytest.mark.slow
@pytest.mark.parametrize(
    ('training', 'rounds'),
    [
        ('all_reduce', STEPS),
        ('gossip', STEPS),
        ({'fedavg': {'local_steps': 2}}, STEPS // 2),
        ({'all_reduce': {'local_steps': 4}}, STEPS // 4),
    ],
)
def test_a_returned_scheduler_advances_per_step_over_the_whole_run(run, module, training, rounds):
    results = run(with_warm_up, training, rounds)
    optimizer, scheduler = with_warm_up(module)
    assert_trained_like(results, train(module, optimizer, after=lambda _: scheduler.step()))


@pytest.mark.slow
def test_a_scheduler_of_an_asynchronous_server_advances_once_per_round(run):
    training = {'parameter_server': {'sync': {'ssp': {'staleness': 2}}}}

    def make(module):
        optimizer = SGD(module.parameters(), 0.5)
        return optimizer, schedulers.StepLR(optimizer, 2, 0.5)

    halving = {'step': {'every': 2, 'factor': 0.5}}
    expected = total(run({'sgd': {'lr': 0.5}}, training, lr_schedule=halving), 'test_loss')
    assert total(run(make, training), 'test_loss') == pytest.approx(expected, rel=1e-5)


def test_a_new_optimizer_joins_the_schedule_wherever_earlier_ones_were():
    _model, optimizer = bind(with_warm_up)
    ones = np.ones(15, np.float32)
    for steps in (3, 4, 1, 1, 0, 9):
        state = optimizer.init(ones)._replace(position=np.array(Position(steps=steps)))
        moved, _ = optimizer.update(ones, state, ones)
        np.testing.assert_allclose(moved, 1 - 0.5 * min(1, steps / 5), rtol=1e-6)


@pytest.mark.slow
@pytest.mark.parametrize(
    ('optimizer', 'kind', 'options'),
    [
        ({'sgd': {'lr': 0.5}}, schedulers.CosineAnnealingLR, {'T_max': 3, 'eta_min': 0.1}),
        ({SGD: {'lr': 0.5}}, schedulers.OneCycleLR, {'max_lr': 0.5, 'total_steps': 4}),
    ],
)
def test_a_scheduler_class_advances_per_round(run, module, optimizer, kind, options):
    results = run(optimizer, {'all_reduce': {'local_steps': 2}}, 4, lr_schedule={kind: options})
    plain = SGD(module.parameters(), 0.5)
    scheduler = kind(plain, **options)
    train(module, plain, after=lambda step: step % 2 or scheduler.step())
    assert_trained_like(results, module)
    assert results.runs[0].scenario['learning']['lr_schedule'] == {kind.__name__: options}


def with_attribute_scheduler(module):
    optimizer, optimizer.scheduler = with_warm_up(module)
    return optimizer


@pytest.mark.parametrize('make', [lambda module: with_warm_up(module)[0], with_attribute_scheduler])
def test_a_scheduler_that_is_never_stepped_warns(make):
    with collect_warnings() as messages:
        bind(make)
    [message] = messages
    assert 'never stepped, so the learning rate stays at 0.' in message


def plateau(optimizer):
    return schedulers.ReduceLROnPlateau(optimizer)


@pytest.mark.parametrize(
    ('form', 'message'),
    [
        (lambda o: {'optimizer': o, 'lr_scheduler': plateau(o), 'monitor': 'loss'}, 'a metric'),
        (lambda o: ([o], [{'scheduler': plateau(o), 'monitor': 'loss'}]), 'needs a metric'),
        (lambda o: [o, o], 'found several'),
        (lambda o: ([o, o], []), 'found several'),
        (lambda o: ({'optimizer': o}, {'optimizer': o}), 'found several'),
        (lambda o: {'optimizer': o, 'scheduler': warm_up(o)}, 'Unknown key `scheduler`'),
        (lambda o: ([o], [{'scheduler': warm_up(o), 'interval': 'batch'}]), "found 'batch'"),
        (lambda o: ([o], [{'scheduler': warm_up(o), 'frequency': 0}]), 'positive integer'),
        (lambda o: ([o], [warm_up(SGD([torch.zeros(1)], 1))]), 'another optimizer'),
        (lambda o: ([o], [0.5]), 'Expected a scheduler'),
        (lambda o: None, 'found None'),
    ],
)
def test_an_unusable_configuration_is_explained(form, message):
    with pytest.raises(BosphorusError, match=message):
        bind(lambda module: form(SGD(module.parameters(), 0.1)))


@pytest.mark.slow
def test_an_unusable_class_or_option_is_explained(run):
    one_cycle = {schedulers.OneCycleLR: {'max_lr': 0.5, 'total_steps': 4}}
    for optimizer, schedule, message in [
        ({'sgd': {'lr': 0.1}}, one_cycle, 'also changes the momentum'),
        ({'sgd': {'lr': 0.1}}, schedulers.StepLR, 'step_size'),
        (SGD, one_cycle, 'fails after round 5'),
        (SGD, schedulers.ReduceLROnPlateau, 'needs a metric'),
        (SGD, warm_up(SGD([torch.zeros(1)], 1)), 'found an instance'),
        (with_warm_up, one_cycle, 'per round, or none'),
        ({SGD: {'momentun': 0.9}}, 'constant', "`SGD` cannot be created.*'momentun'"),
        ({adam_with: {'beta': 0.9}}, 'constant', "keyword argument 'beta'"),
    ]:
        with pytest.raises(BosphorusError, match=message):
            run(optimizer, lr_schedule=schedule)


def decay(optimizer):
    return schedulers.ExponentialLR(optimizer, 0.7)


LIGHTNING_FORMS = {
    'list': lambda o: [o],
    'two lists': lambda o: ([o], [decay(o)]),
    'dictionary': lambda o: {'optimizer': o, 'lr_scheduler': decay(o)},
    'every other epoch': lambda o: [
        {'optimizer': o, 'lr_scheduler': {'scheduler': decay(o), 'frequency': 2, 'name': 'lr'}}
    ],
    'steps and epochs': lambda o: (
        [o],
        [{'scheduler': decay(o), 'interval': 'step', 'frequency': 2}, decay(o)],
    ),
}


@pytest.mark.slow
@pytest.mark.filterwarnings('ignore')  # Lightning's advice on data loaders and its deprecations
@pytest.mark.parametrize(
    ('form', 'training', 'rounds'),
    [
        *((form, 'all_reduce', 9) for form in LIGHTNING_FORMS),
        ('steps and epochs', {'fedavg': {'local_epochs': 1}}, 3),
    ],
)
def test_configure_optimizers_trains_as_in_lightning(run, module, form, training, rounds):
    lightning = pytest.importorskip('lightning')

    class Classifier(lightning.LightningModule):
        def __init__(self):
            super().__init__()
            self.net = module

        def forward(self, inputs):
            return self.net(inputs)

        def training_step(self, batch):
            return functional.cross_entropy(self(batch[0]), batch[1])

        def configure_optimizers(self):
            return LIGHTNING_FORMS[form](SGD(self.parameters(), 0.05))

    # Equal samples make the order of the batches irrelevant. An epoch has three of them.
    samples = torch.utils.data.TensorDataset(torch.ones(6, 4), torch.tensor([2] * 6))
    classifier = Classifier()
    results = run(
        lambda module: module.configure_optimizers(),
        *(training, rounds),
        model=classifier,
        data=([samples] * 3, points()),
        batch_size=2,
    )
    trainer = lightning.Trainer(max_epochs=3, accelerator='cpu', barebones=True)
    trainer.fit(classifier, torch.utils.data.DataLoader(samples, 2))
    assert_same_state(exported(results.folders[0]), classifier)


# Schedule-free optimizers


class ScheduleFree(torch.optim.Optimizer):
    """Trains at y = (x + z) / 2, where z follows SGD and x, which is evaluated, is its mean."""

    def __init__(self, parameters, lr=0.5):
        super().__init__(parameters, {'lr': lr})
        self.count, self.is_training = 0, False

    @torch.no_grad()
    def step(self):
        assert self.is_training
        self.count += 1
        for y in self.param_groups[0]['params']:
            z = self.state[y].setdefault('z', y.clone())
            x = 2 * y - z
            z.sub_(y.grad, alpha=self.param_groups[0]['lr'])
            y.copy_((x.lerp(z, 1 / self.count) + z) / 2)

    def train(self, mode=True):
        if mode != self.is_training:
            for p, state in self.state.items():
                p.data.lerp_(state['z'], 0.5 if mode else -1)
        self.is_training = mode

    def eval(self):
        self.train(mode=False)


@pytest.mark.slow
@pytest.mark.parametrize(
    ('training', 'rounds', 'optimizers'),
    [
        ('all_reduce', STEPS, 1),
        ('parameter_server', STEPS, 1),
        ('gossip', STEPS, 1),
        ({'fedavg': {'local_steps': STEPS // 2}}, 2, 2),
    ],
)
def test_a_schedule_free_optimizer_is_scored_after_eval(run, module, training, rounds, optimizers):
    if training == 'all_reduce':
        run(ScheduleFree, training, 4, more=RESUMABLE)
    results = run(ScheduleFree, training, rounds, more=RESUMABLE)
    assert ('resumed_from' in read_manifest(results.folders[0])) == (training == 'all_reduce')
    for _ in range(optimizers):
        optimizer = ScheduleFree(module.parameters())
        optimizer.train()
        train(module, optimizer, STEPS // optimizers)
        optimizer.eval()
    assert_trained_like(results, module)


# Options


def adam_with(module, betas=(0.9, 0.99), ranges=((0, 1), [2])):
    assert isinstance(betas, tuple)
    assert ranges == ((0, 1), [2])
    return torch.optim.Adam(module.parameters(), 0.1, betas)


@pytest.mark.slow
def test_two_momenta_are_two_labeled_runs(run, tmp_path):
    for momentum in (0.125, 0.875):
        run({SGD: {'lr': 0.1, 'momentum': momentum}}, rounds=2)
    totals = bosphorus.load(tmp_path / 'study').totals()
    assert sorted(totals['learning.optimizer.SGD.momentum']) == [0.125, 0.875]
    assert totals['test_loss'].nunique() == 2


LR, BETAS = 0.25, (0.5, 0.75)


def with_momentum(momentum):
    return lambda module: SGD(module.parameters(), LR, momentum)


@pytest.mark.slow
@pytest.mark.filterwarnings('error:.*different versions')
def test_numbers_from_a_closure_or_a_global_variable_are_options(run, module, tmp_path):
    run(with_momentum(0.125))
    run(with_momentum(0.875))
    totals = bosphorus.load(tmp_path / 'study').totals()
    assert sorted(totals['learning.optimizer.lambda.momentum']) == [0.125, 0.875]
    results = run({with_momentum(0.125): {'LR': 0.5, 'momentum': 0.75}})
    assert_trained_like(results, train(module, SGD(module.parameters(), 0.5, 0.75)))


@pytest.mark.slow
def test_a_changed_global_variable_of_an_optimizer_repeats_the_run(run, module, monkeypatch):
    make = lambda module: torch.optim.Adam(module.parameters(), 0.1, BETAS)
    first = run(make).folders
    assert run(make).folders == first
    monkeypatch.setitem(globals(), 'BETAS', (0.25, 0.5))
    assert_trained_like(run(make), train(module, make(module)))


@pytest.mark.slow
def test_the_options_of_an_optimizer_function_are_stored_and_can_vary(run, module):
    more = {'vary': {'learning.optimizer.adam_with.betas': [(0.5, 0.75)]}}
    results = run(partial(adam_with, betas=(0.1, 0.2)), more=more)
    stored = results.runs[0].scenario['learning']['optimizer']
    assert stored == {'adam_with': {'betas': [0.5, 0.75], 'ranges': [[0, 1], [2]]}}
    assert_trained_like(results, train(module, adam_with(module, (0.5, 0.75))))


@pytest.mark.slow
def test_gradient_tracking_gives_a_pytorch_optimizer_the_tracked_gradient(run, module):
    """With two local steps on a complete graph, against K-GT on copies of the module."""
    inputs, labels = points().tensors
    shards = [(inputs[start : start + 4], labels[start : start + 4]) for start in (0, 4, 8)]
    data = [torch.utils.data.TensorDataset(*shard) for shard in shards], points()
    training = {'gossip': {'protocol': 'gradient_tracking', 'local_steps': 2}}
    results = run(partial(torch.optim.Adam, lr=0.1), training, rounds=4, data=data)

    peers = [deepcopy(module) for _ in shards]
    optimizers = [torch.optim.Adam(peer.parameters(), 0.1) for peer in peers]
    flat = nn.utils.parameters_to_vector
    corrections = torch.zeros(3, 15)
    for _ in range(4):
        trackers = torch.zeros(3, 15)
        for i, _ in itertools.product(range(3), range(2)):
            loss = functional.cross_entropy(peers[i](shards[i][0]), shards[i][1])
            gradient = flat(torch.autograd.grad(loss, [*peers[i].parameters()])) + corrections[i]
            trackers[i] += gradient / 2
            peers[i].weight.grad, peers[i].bias.grad = gradient[:12].view(3, 4), gradient[12:]
            optimizers[i].step()
        corrections += trackers.mean(0) - trackers
        mean = torch.stack([flat(peer.parameters()) for peer in peers]).mean(0).detach()
        for peer in peers:
            nn.utils.vector_to_parameters(mean.clone(), peer.parameters())

    assert total(results, 'test_loss') == pytest.approx(loss_of(peers[0]).item(), rel=1e-4)


BIAS_RATE = 0.1


def bias_group(module):
    return {'params': [module.bias], 'lr': BIAS_RATE}


def sharing_a_global(module):
    return SGD([{'params': [module.weight]}, bias_group(module)], BIAS_RATE)


def sharing_a_cell(rate):
    def group(module):
        return {'params': [module.bias], 'lr': rate}

    return lambda module: SGD([{'params': [module.weight]}, group(module)], rate)


@pytest.mark.parametrize(
    ('make', 'name'), [(sharing_a_global, 'BIAS_RATE'), (sharing_a_cell(0.1), 'rate')]
)
def test_an_option_cannot_change_a_variable_that_a_helper_reads_too(run, module, make, name):
    with pytest.raises(BosphorusError, match=f'`{name}` cannot change .*group` reads it too'):
        run({make: {name: 0.5}})
    assert_trained_like(run({make: {name: 0.1}}), train(module, make(module)))
