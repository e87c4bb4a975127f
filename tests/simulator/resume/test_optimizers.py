"""Every form of a PyTorch optimizer or scheduler that the guide shows can be resumed."""

from datetime import date
from functools import partial
from threading import Lock

import pytest

import bosphorus
from tests.simulator.resume.conftest import ALWAYS, assert_same_results, digits

torch = pytest.importorskip('torch', reason='for `make test-torch`')
pytestmark = pytest.mark.torch
nn, optim, schedulers = torch.nn, torch.optim, torch.optim.lr_scheduler

ROUNDS = 8


class Net(nn.Module):
    def __init__(self):
        super().__init__()
        self.first, self.second = nn.Linear(4, 8), nn.Linear(8, 3)

    def forward(self, inputs):
        return self.second(nn.functional.gelu(self.first(inputs)))


def sgd(module):
    return optim.SGD(module.parameters(), lr=0.1, momentum=0.9)


def with_scheduler(make):
    def configure(module):
        optimizer = sgd(module)
        return optimizer, make(optimizer)

    return configure


def warmup_then_cosine(optimizer):
    parts = (
        schedulers.LinearLR(optimizer, total_iters=2),
        schedulers.CosineAnnealingLR(optimizer, 20),
    )
    return schedulers.SequentialLR(optimizer, parts, [2])


def two_optimizers(module):
    return [optim.Adam(module.first.parameters()), sgd(module.second)]


def two_pairs(module):
    return [with_scheduler(SCHEDULERS['StepLR'])(part) for part in (module.first, module.second)]


def lightning_lists(module):
    optimizer = sgd(module)
    return [optimizer], [schedulers.ExponentialLR(optimizer, 0.5)]


def lightning_dictionary(module):
    optimizer = sgd(module)
    scheduler = {'scheduler': schedulers.StepLR(optimizer, 1), 'interval': 'step', 'frequency': 3}
    return {'optimizer': optimizer, 'lr_scheduler': scheduler}


SCHEDULERS = {
    'StepLR': partial(schedulers.StepLR, step_size=2, gamma=0.8),
    'MultiStepLR': partial(schedulers.MultiStepLR, milestones=[3, 6], gamma=0.5),
    'LambdaLR': partial(schedulers.LambdaLR, lr_lambda=lambda step: 1 / (1 + step / 9)),
    'OneCycleLR': partial(schedulers.OneCycleLR, max_lr=0.1, total_steps=2 * ROUNDS + 1),
    'CyclicLR': partial(schedulers.CyclicLR, base_lr=0.05, max_lr=0.1, step_size_up=2),
    'WarmRestarts': partial(schedulers.CosineAnnealingWarmRestarts, T_0=3),
    'SequentialLR': warmup_then_cosine,
}
FORMS = {
    'class': {'optimizer': optim.RAdam},
    'class with options': {'optimizer': {optim.RAdam: {'lr': 0.01}}},
    'partial': {'optimizer': partial(optim.AdamW, lr=0.01)},
    'function': {'optimizer': sgd},
    'several optimizers': {'optimizer': two_optimizers},
    'several pairs': {'optimizer': two_pairs},
    'lists of Lightning': {'optimizer': lightning_lists},
    'dictionary of Lightning': {'optimizer': lightning_dictionary},
    'class in lr_schedule': {'optimizer': 'sgd', 'lr_schedule': {schedulers.LinearLR: {}}},
    'lr_schedule': {'optimizer': sgd, 'lr_schedule': {schedulers.StepLR: {'step_size': 5}}},
    **{name: {'optimizer': with_scheduler(make)} for name, make in SCHEDULERS.items()},
}


def assert_extends(tmp_path, training, **learning):
    torch.manual_seed(0)
    data = torch.utils.data.TensorDataset(torch.randn(48, 4), torch.arange(48) % 3)
    learning = {'model': Net, 'data': (data, data), 'batch_size': 8} | learning

    def run(folder, rounds, resume):
        scenario = digits(training, rounds, workers=2, learning=learning, resume=resume)
        return bosphorus.run(scenario, out=tmp_path / folder, progress=False).runs[0]

    run('cut', ROUNDS // 2, ALWAYS)
    extended = run('cut', ROUNDS, ALWAYS)
    assert extended.manifest['resumed_from']['round'] >= ROUNDS // 2 - 1
    assert_same_results(extended.folder, run('whole', ROUNDS, False).folder)
    return extended


@pytest.mark.parametrize('training', ['ddp', 'gossip', {'diloco': {'inner_steps': 2}}], ids=str)
@pytest.mark.parametrize('form', FORMS)
def test_an_extended_run_equals_an_uninterrupted_one(tmp_path, form, training):
    assert_extends(tmp_path, training, **FORMS[form])


def chained(optimizer):
    parts = (
        schedulers.ConstantLR(optimizer, total_iters=3),
        schedulers.ExponentialLR(optimizer, 0.9),
    )
    return schedulers.ChainedScheduler(parts)


ALL_SCHEDULERS = {
    **{name: make for name, make in SCHEDULERS.items() if name != 'WarmRestarts'},
    'CosineAnnealingWarmRestarts': SCHEDULERS['WarmRestarts'],
    'ChainedScheduler': chained,
    'ConstantLR': partial(schedulers.ConstantLR, total_iters=3),
    'CosineAnnealingLR': partial(schedulers.CosineAnnealingLR, T_max=2 * ROUNDS),
    'ExponentialLR': partial(schedulers.ExponentialLR, gamma=0.9),
    'LinearLR': partial(schedulers.LinearLR, total_iters=3),
    'MultiplicativeLR': partial(schedulers.MultiplicativeLR, lr_lambda=lambda step: 0.9),
    'PolynomialLR': partial(schedulers.PolynomialLR, total_iters=3 * ROUNDS, power=2),
    'SWALR': partial(optim.swa_utils.SWALR, swa_lr=0.05, anneal_epochs=5),
}
FEDAVG = {'fedavg': {'local_steps': 2}}


def test_every_scheduler_of_pytorch_is_listed():
    """`ReduceLROnPlateau` is rejected, because its step needs a metric."""
    assert {*schedulers.__all__} - ALL_SCHEDULERS.keys() == {'LRScheduler', 'ReduceLROnPlateau'}


@pytest.mark.parametrize('training', ['parameter_server', 'all_reduce', FEDAVG], ids=str)
@pytest.mark.parametrize('name', ALL_SCHEDULERS)
def test_every_scheduler_resumes(tmp_path, name, training):
    def configure(module):
        optimizer = optim.AdamW(module.parameters(), lr=0.01)
        return optimizer, ALL_SCHEDULERS[name](optimizer)

    assert_extends(tmp_path, training, optimizer=configure)


@pytest.mark.parametrize('training', ['fedprox', 'ditto'])
def test_a_scheduler_resumes_with_a_proximal_term(tmp_path, training):
    scheduler = partial(schedulers.OneCycleLR, max_lr=0.1, total_steps=200, pct_start=0.02)
    assert_extends(tmp_path, training, optimizer=with_scheduler(scheduler))


def test_the_schedulers_of_clients_catch_up_in_linear_time(tmp_path, monkeypatch):
    calls, step = [], schedulers.LRScheduler.step
    monkeypatch.setattr(schedulers.LRScheduler, 'step', lambda self: calls.append(step(self)))
    data = torch.utils.data.TensorDataset(torch.randn(48, 4), torch.arange(48) % 3)
    optimizer = with_scheduler(partial(schedulers.OneCycleLR, max_lr=0.1, total_steps=100))
    learning = {'model': Net, 'data': (data, data), 'batch_size': 8, 'optimizer': optimizer}
    counts = []
    for rounds in (10, 40):
        calls.clear()
        scenario = digits(FEDAVG, rounds, workers=2, learning=learning, resume=False)
        bosphorus.run(scenario, out=tmp_path, progress=False)
        counts.append(len(calls))
    assert 2 * counts[0] < counts[1] < 6 * counts[0]  # starting from step 0 would take 16 times


def test_the_scheduler_of_a_server_resumes(tmp_path):
    optimizer = with_scheduler(SCHEDULERS['StepLR'])
    assert_extends(tmp_path, {'fedavg': {'local_steps': 2, 'server_optimizer': optimizer}})


def test_the_scheduler_of_a_lightning_module_resumes(tmp_path):
    lightning = pytest.importorskip('lightning')

    class Classifier(lightning.LightningModule, Net):
        forward = Net.forward

        def training_step(self, batch, batch_idx):
            return nn.functional.cross_entropy(self(batch[0]), batch[1])

        def configure_optimizers(self):
            return lightning_lists(self)

    assert_extends(tmp_path, 'ddp', model=Classifier(), optimizer='from_module')


def loss_of_first_steps(outputs, targets):
    """Return a loss that has a gradient only in the rounds that an extended run skips."""
    loss = nn.functional.cross_entropy(outputs, targets)
    return loss if bosphorus.current_round() <= 2 else loss.detach().requires_grad_()


RISING = partial(schedulers.LinearLR, start_factor=0.01, total_iters=100)
ZERO_AT_FIRST = partial(schedulers.LambdaLR, lr_lambda=lambda step: float(step > 4))
ZERO_AT_LAST = partial(schedulers.LambdaLR, lr_lambda=lambda step: float(step < 5))


@pytest.mark.filterwarnings('ignore::bosphorus.BosphorusWarning')
@pytest.mark.parametrize('training', ['ddp', 'gossip'])
@pytest.mark.parametrize(
    ('learning', 'words', 'warns'),
    [
        ({'optimizer': with_scheduler(RISING)}, 'still rising', True),
        ({'optimizer': with_scheduler(ZERO_AT_FIRST)}, 'was 0 in most steps', True),
        ({'optimizer': with_scheduler(ZERO_AT_LAST)}, 'was 0 in most steps', False),
        ({'optimizer': sgd, 'model': (Net(), loss_of_first_steps)}, 'was not trained', False),
    ],
)
def test_the_warnings_of_an_extended_run_cover_the_skipped_steps(
    tmp_path, training, learning, words, warns
):
    extended = assert_extends(tmp_path, training, **learning)
    assert (words in str(extended.summary.get('warnings'))) == warns


def keeping(value):
    class Keeping(optim.SGD):
        def step(self, closure=None):
            self.param_groups[0]['latest'] = value()
            return super().step()

    return lambda module: Keeping(module.parameters(), lr=0.1)


@pytest.mark.filterwarnings('ignore::bosphorus.BosphorusWarning')
@pytest.mark.parametrize(
    ('value', 'words'),
    [
        (lambda: date(2020, 1, 1), ('`datetime.date` in `latest`', 'Create it in the constructor')),
        (Lock, ('`lock` in `latest`', 'Create it in the constructor')),
        (lambda: [0.0] * 300, ('long list in `latest`, with 300 items', '`deque`')),
    ],
)
def test_an_optimizer_that_cannot_be_stored_is_named_with_a_remedy(tmp_path, value, words):
    data = torch.utils.data.TensorDataset(torch.randn(48, 4), torch.arange(48) % 3)
    learning = {'model': Net, 'data': (data, data), 'optimizer': keeping(value)}
    scenario = digits('ddp', 3, workers=2, learning=learning, resume=ALWAYS)
    [run] = bosphorus.run(scenario, out=tmp_path, progress=False).runs
    message = run.manifest['snapshots_stopped']
    assert all(text in message for text in ('the PyTorch optimizer', *words)), message
