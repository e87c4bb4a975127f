"""A loss inside a module is compared without the module's architecture."""

import json

import pytest

import bosphorus
from bosphorus import Trainable

torch = pytest.importorskip('torch', reason='for `make test-torch`')

from tests.simulator.learning.torch_backend.programs import Net, run, scenario  # noqa: E402
from tests.simulator.learning.torch_backend.test_loss_identity import is_ranked  # noqa: E402

pytestmark = [
    pytest.mark.torch,
    pytest.mark.usefixtures('empty_results_folder'),
    pytest.mark.filterwarnings('ignore:.*not a weighted mean'),
]
nn, functional = torch.nn, torch.nn.functional


class Residual(nn.Module):
    def __init__(self):
        super().__init__()
        self.layers = nn.Sequential(nn.Linear(6, 3), nn.BatchNorm1d(3), nn.Dropout(0.2))

    def forward(self, inputs):
        return inputs[:, :3] + self.layers(inputs).abs()


class WithLoss(nn.Module):
    def __init__(self, net, criterion, decay=0.0, activation=torch.clone):
        super().__init__()
        self.net = net
        self.criterion = criterion
        self.decay = decay
        self.activation = activation

    def forward(self, inputs, labels):
        penalty = sum(weight.square().sum() for weight in self.parameters())
        return self.criterion(self.activation(self.net(inputs)), labels) + self.decay * penalty


class Autoencoder(nn.Module):
    def __init__(self, width, power):
        super().__init__()
        self.layers = nn.Sequential(nn.Linear(6, width), nn.Linear(width, 6))
        self.power = power

    def forward(self, inputs):
        return (self.layers(inputs) - inputs).abs().pow(self.power).mean()


def with_loss(*arguments, collate=None, **options):
    module = WithLoss(*arguments, **options)
    return Trainable(module, step=lambda net, batch: net(*batch).mean(), collate=collate)


def train(out, *models, rounds=1):
    variants = {f'variant {k}': {'learning': {'model': model}} for k, model in enumerate(models)}
    study = scenario('all_reduce', rounds=rounds) | {
        'variants': variants,
        'compare': {'by': 'final_loss'},
    }
    return bosphorus.run(study, out=out, progress=False)


def focal(gamma):
    return lambda a, b: functional.nll_loss((1 - a.softmax(1)) ** gamma * a.log_softmax(1), b)


def hinge(margin):
    return lambda a, b: (margin + a - a.gather(1, b[:, None])).relu().mean()


def mixed(combine):
    return lambda a, b: combine(functional.cross_entropy(a, b), functional.multi_margin_loss(a, b))


def weighted(first, second):
    return mixed(lambda a, b: first * a + second * b)


CRITERIA = {
    'swapped coefficients': [weighted(0.25, 0.75), weighted(0.75, 0.25)],
    'swapped tensors': [weighted(*torch.tensor(pair)) for pair in ([0.2, 0.8], [0.8, 0.2])],
    'swapped signs': [mixed(lambda a, b: a - b), mixed(lambda a, b: b - a)],
    'item': [mixed(lambda a, b: a + b.item()), mixed(lambda a, b: a + b.exp().item())],
    'class': [nn.CrossEntropyLoss(), nn.MultiMarginLoss()],
    'option': [nn.CrossEntropyLoss(label_smoothing=value) for value in (0.1, 0.2)],
    'class weights': [nn.CrossEntropyLoss(torch.tensor([1.0, 1.0, last])) for last in (2, 3)],
    'per sample': [nn.MultiMarginLoss(p, reduction='none') for p in (1, 2)],
    'focal': [focal(1), focal(2)],
    'handwritten': [hinge(1), hinge(2)],
}


@pytest.mark.parametrize('name', CRITERIA)
def test_different_criteria_in_a_module_are_not_ranked(tmp_path, name):
    train(tmp_path, *(with_loss(Net(), criterion) for criterion in CRITERIA[name]))
    assert not is_ranked(tmp_path)


@pytest.mark.parametrize('name', CRITERIA)
def test_architectures_with_one_criterion_are_ranked(tmp_path, name):
    criterion = CRITERIA[name][1]
    train(
        tmp_path,
        with_loss(Net(), criterion, 0.1, torch.tanh),
        with_loss(Residual(), criterion, 0.1, collate=torch.utils.data.default_collate),
    )
    assert is_ranked(tmp_path)


@pytest.mark.parametrize('power', [1, 2])
def test_a_reconstruction_loss_is_compared_without_the_width(tmp_path, power):
    modules = Autoencoder(2, 2), Autoencoder(4, power)
    train(tmp_path, *(Trainable(module, loss=lambda loss, _: loss) for module in modules))
    assert is_ranked(tmp_path) == (power == 2)


@pytest.mark.parametrize('stored', [{'operators_hash': None}, {'backend': 'torch 1.0'}])
def test_a_run_without_comparable_operators_is_ranked(tmp_path, stored):
    models = [with_loss(Net(), functional.cross_entropy, decay) for decay in (0.1, 0.2)]
    file = train(tmp_path, *models).folders[0] / 'manifest.json'
    assert not is_ranked(tmp_path)
    manifest = json.loads(file.read_text())
    manifest['model'] |= stored
    file.write_text(json.dumps(manifest))
    assert is_ranked(tmp_path)


@pytest.mark.slow
@pytest.mark.parametrize(
    ('first', 'second', 'expected'),
    [
        (['cross_entropy'], ['cross_entropy'], True),
        (['cross_entropy'], ['multi_margin_loss'], False),
        (['cross_entropy'], ['multi_margin_loss', 'cross_entropy'], True),
        (['cross_entropy', 'cross_entropy'], ['cross_entropy', 'multi_margin_loss'], False),
    ],
)
def test_lightning_modules_are_compared_by_their_test_loss(tmp_path, first, second, expected):
    modules = pytest.importorskip('tests.simulator.learning.torch_backend.lightning_modules')

    def build(net, names):
        return (modules.NamedLoss if len(names) == 1 else modules.NamedValidationLoss)(net, names)

    train(tmp_path, build(Net(), first), build(Residual(), second))
    assert is_ranked(tmp_path) == expected


class Annealed(WithLoss):
    def __init__(self, net, clock, slope):
        super().__init__(net, functional.cross_entropy)
        self.clock = clock
        self.slope = slope
        self.steps = 0
        self.register_buffer('factor', torch.zeros(()))

    def forward(self, inputs, labels):
        if self.training:
            self.steps += 1
            self.factor += self.slope
        factors = {
            'round': self.slope * (bosphorus.current_round() - 1),
            'attribute': self.slope * self.steps,
            'buffer': self.factor,
        }
        return (1 + factors[self.clock]) * super().forward(inputs, labels)


@pytest.mark.parametrize('slope', [0.25, 0.5])
@pytest.mark.parametrize('clock', ['round', 'attribute', 'buffer'])
def test_annealed_losses_are_ranked_only_with_one_schedule(tmp_path, clock, slope):
    modules = Annealed(Net(), clock, 0.25), Annealed(Residual(), clock, slope)
    models = [Trainable(module, step=lambda net, batch: net(*batch)) for module in modules]
    train(tmp_path, *models, rounds=3)
    assert is_ranked(tmp_path) == (slope == 0.25)


def logging_loss(net, formula):
    modules = pytest.importorskip('tests.simulator.learning.torch_backend.lightning_modules')
    return modules.LoggedLoss(net, formula)


@pytest.mark.slow
@pytest.mark.parametrize('slope', [1, 2])
def test_a_validation_loss_is_compared_in_the_last_epoch(tmp_path, slope):
    first = logging_loss(Net(), lambda net, loss, _: loss * (1 + net.current_epoch))
    second = logging_loss(Residual(), lambda net, loss, _: loss * (1 + slope * net.current_epoch))
    train(tmp_path, first, second, rounds=3)
    assert is_ranked(tmp_path) == (slope == 1)


@pytest.mark.slow
@pytest.mark.parametrize(
    ('formula', 'cause'),
    [
        (lambda net, loss, labels: 2 * loss.item(), 'outside PyTorch'),
        (lambda net, loss, labels: 2 * float(loss.numpy()), 'outside PyTorch'),
        (lambda net, loss, labels: loss * labels.topk(12).values[0], 'fails on a trial batch'),
        (lambda net, loss, labels: (2 * loss).item(), None),
    ],
)
def test_a_loss_that_cannot_be_traced_gives_a_warning(formula, cause):
    messages = str(run('all_reduce', logging_loss(Net(), formula), workers=2).warnings)
    assert cause in messages if cause else 'may rank' not in messages


def test_trials_change_neither_results_nor_the_users_state(tmp_path, monkeypatch):
    def observe(folder):
        calls = []

        def step(net, batch):
            calls.append(net.training)
            return net(batch[0] + torch.randn_like(batch[0]), batch[1])

        torch.manual_seed(0)
        module = Annealed(Residual(), 'attribute', 0.25)
        results = train(tmp_path / folder, Trainable(module, step=step), rounds=3)
        [loss] = results.totals().to_dict()['test_loss']
        return loss, calls, module.steps, torch.rand(()).item()

    with torch.random.fork_rng():
        traced = observe('traced')
        package = 'simulator.learning.torch_backend.modules'
        monkeypatch.setattr(
            f'{package}.scoring.evaluation.Evaluator.hash_operators', lambda *_: None
        )
        monkeypatch.setattr(f'{package}.model.TorchModel.hash_changed_loss', lambda *_: None)
        assert observe('untraced') == traced


class TwoHeads(nn.Module):
    def __init__(self, width, first, second):
        super().__init__()
        self.heads = nn.Sequential(nn.Linear(6, width), nn.Linear(width, 6))
        self.first = first
        self.second = second

    def forward(self, inputs, labels):
        a, b = (functional.cross_entropy(head, labels) for head in self.heads(inputs).chunk(2, 1))
        return self.first * a + self.second * b


def frozen(value):
    return nn.Parameter(torch.tensor(value), requires_grad=False)


@pytest.mark.parametrize('store', [float, frozen])
@pytest.mark.parametrize(('weights', 'ranked'), [((0.25, 0.75), True), ((0.75, 0.25), False)])
def test_the_weights_of_two_heads_belong_to_the_loss(tmp_path, store, weights, ranked):
    modules = TwoHeads(4, store(0.25), store(0.75)), TwoHeads(8, *map(store, weights))
    models = [Trainable(module, step=lambda net, batch: net(*batch)) for module in modules]
    train(tmp_path, *models)
    assert is_ranked(tmp_path) == ranked
