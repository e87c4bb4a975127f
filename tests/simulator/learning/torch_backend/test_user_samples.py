"""What attacks and the default split do to a user's samples, and which data is refused."""

import json
import random
from typing import NamedTuple

import numpy as np
import pytest

import bosphorus
from bosphorus import Trainable
from bosphorus.simulator.learning.data.user_datasets import UserDataset

torch = pytest.importorskip('torch', reason='for `make test-torch`')

from tests.simulator.learning.torch_backend.test_plain_loop import (  # noqa: E402 - it needs torch
    assert_trained_like,
    on,
    plain_loop,
    points,
    run,  # noqa: F401 - a fixture
    total,
)

# ruff: noqa: F811 - the fixture
pytestmark = pytest.mark.torch
nn, functional, data = torch.nn, torch.nn.functional, torch.utils.data
FLIPPING = {'adversary': {'workers': {'count': 1, 'attack': 'label_flip'}}}


class Views(NamedTuple):
    views: list
    label: object


def label_step(module, batch):
    return functional.cross_entropy(module(batch['x']), batch['label'])


class DrawnLabels:
    """Draws the labels of the rows in *drawn* at each access."""

    def __init__(self, count, drawn):
        self.count, self.drawn = count, drawn

    def __len__(self):
        return self.count

    def __getitem__(self, row):
        label = random.randrange(1000) if row in self.drawn else row % 2
        return {'x': torch.ones(4), 'label': label}


@pytest.mark.parametrize('drawn', [range(200), [1]], ids=['all', 'one that no probe reads'])
def test_an_attack_on_random_labels_is_refused(run, drawn):
    model = Trainable(nn.Linear(4, 1000), step=label_step)
    with pytest.raises(bosphorus.BosphorusError, match='returns random targets'):
        run(model, DrawnLabels(200, drawn), clients=2, more=FLIPPING)


def test_an_attack_changes_only_the_label_of_a_named_pair(run):
    module, (inputs, labels) = nn.Linear(4, 3), points().tensors
    samples = data.ConcatDataset([[Views([x, -x], y) for x, y in zip(inputs, labels, strict=True)]])

    def step(module, batch):
        return functional.cross_entropy(module(batch.views[0] - batch.views[1]), batch.label)

    def both(module):
        return sum(step(module, Views([inputs, -inputs], y)) for y in (labels, 2 - labels)) / 2

    results = run(Trainable(module, step=step), samples, clients=2, more=FLIPPING)
    assert_trained_like(results, plain_loop(module, both))


def test_an_algorithms_step_gets_the_vector_that_the_module_takes(run):
    module, samples = nn.Linear(4, 3), points()
    lists = data.ConcatDataset([[(x.tolist(), int(y)) for x, y in samples]])

    def step(net, batch):
        return functional.cross_entropy(net(batch[0]), batch[1])

    def program(node):
        for _ in node.rounds():
            node.apply((yield node.all_reduce((yield node.gradient(node.model, step=step)))))

    results = run(module, lists, more={'training': bosphorus.plugin.algorithm(program)})
    assert_trained_like(results, plain_loop(module, on(samples)))


@pytest.mark.parametrize(
    ('sample', 'model', 'message'),
    [
        ((0.5, 1), nn.Linear(1, 2), r'shape \(N,\)'),
        (([torch.ones(4), torch.ones(4)], 1), nn.Linear(4, 2), 'list of 2 items.*step='),
        ((torch.ones(2), True), (nn.Linear(2, 2), nn.CrossEntropyLoss()), r'flatten\(\).long'),
        (
            {'x': [0.5, 0.5], 'label': 1},
            Trainable(nn.Linear(2, 2), step=label_step),
            'per position',
        ),
        (([2**24 + 1, 0.5], 1), nn.Linear(2, 2), 'float32 would round'),
        (
            ([0.5, 0.5], 1),
            Trainable(nn.Linear(2, 2), step=lambda net, batch: net(batch[0]).sum()),
            'one tensor per position',
        ),
    ],
)
def test_a_model_that_expects_another_batch_is_told_its_form(run, sample, model, message):
    with pytest.raises(bosphorus.BosphorusError, match=f'(?s){message}'):
        run(model, data.ConcatDataset([[sample] * 6]))


def test_a_built_in_model_still_learns_from_scalars(run):
    scalars = torch.linspace(-1, 1, 12)
    losses = [
        total(run('linear', data.TensorDataset(inputs, 2 * scalars), backend=backend), 'test_loss')
        for inputs in (scalars, scalars[:, None])
        for backend in ('numpy', 'torch')
    ]
    assert losses == pytest.approx([losses[0]] * 4, rel=1e-5)


IS_POSITIVE = torch.tensor([1.0, 0, 0, 0, 0]).repeat(200)


@pytest.mark.parametrize(
    'samples',
    [
        data.TensorDataset(torch.arange(1000), torch.arange(1000), IS_POSITIVE),
        data.StackDataset(x=torch.ones(1000, 4), score=IS_POSITIVE),
        data.TensorDataset(torch.ones(1000, 1, 2, 2), IS_POSITIVE.long().view(-1, 1, 1)),
    ],
    ids=['triples', 'dictionaries', 'masks'],
)
def test_the_default_split_does_not_follow_a_cycle_of_the_rows(samples):
    split = UserDataset(samples)(None)
    positives = IS_POSITIVE[split.test.inputs[:, 0]] if split.raw else split.test.targets
    # 200 rows that are each positive with probability 0.2, within 3.5 standard deviations
    assert (len(positives), float(positives.sum())) == (200, pytest.approx(40, abs=20))


def test_a_checkpoint_from_another_default_split_is_refused(run):
    samples = data.StackDataset(x=torch.randn(20, 4), y=torch.randn(20, 3))
    model = Trainable(nn.Linear(4, 3), step=lambda net, b: functional.mse_loss(net(b['x']), b['y']))
    [folder] = run(model, None, data=samples).folders
    assert total(run(model, None, data=samples, start=str(folder)), 'test_loss') > 0
    manifest = json.loads((folder / 'manifest.json').read_text())
    # Up to 0.16.0, this was the hash of all samples, and the test set was every fifth one.
    manifest['test_data']['inputs'] = UserDataset((samples, samples))(None).test_sha256
    (folder / 'manifest.json').write_text(json.dumps(manifest))
    with pytest.raises(bosphorus.BosphorusError, match='split the data differently'):
        run(model, None, data=samples, start=str(folder), batch_size=4)


def test_parts_of_disjoint_datasets_are_disjoint():
    ids = data.StackDataset(ids=torch.tensor(np.random.default_rng(0).integers(99, size=(40, 3))))
    parts = data.random_split(ids, [30, 10])
    with pytest.raises(bosphorus.BosphorusError, match=r'vectors of ids.*`disjoint = True`'):
        UserDataset(parts[0])
    ids.disjoint = True
    assert len(UserDataset(parts[0])(None).test.inputs) == 6
    assert len(UserDataset(data.ConcatDataset(parts))(None).test.inputs) == 8


def linear_of(task):
    return nn.Linear(task.inputs[0], task.outputs)


class Fixed(nn.Linear):
    def __init__(self):
        super().__init__(4, 3)


@pytest.mark.parametrize('function', [linear_of, Fixed, lambda: nn.Linear(4, 3)])
def test_a_function_may_be_paired_with_a_loss(run, function):
    samples, loss = points(), nn.MultiMarginLoss()

    def paired(task):
        return function(task) if function is linear_of else function(), loss

    results = [run(model, samples) for model in ((function, loss), paired, function)]
    losses = [total(result, 'test_loss') for result in results]
    assert losses[0] == losses[1] != losses[2]


@pytest.mark.slow
@pytest.mark.filterwarnings('ignore')
@pytest.mark.parametrize('form', ['module', 'model function', 'instance', 'class', 'function'])
def test_opacus_gets_the_name_of_our_method(run, form):
    opacus = pytest.importorskip('opacus')

    def private(module):
        inner = torch.optim.SGD(module.parameters(), 0.1)
        return opacus.optimizers.DPOptimizer(
            inner, noise_multiplier=1, max_grad_norm=1, expected_batch_size=4
        )

    module = nn.Linear(4, 3)
    model = {
        'module': opacus.GradSampleModule(nn.Linear(4, 3)),
        'model function': lambda: opacus.GradSampleModule(nn.Linear(4, 3)),
    }.get(form, module)
    optimizers = {'instance': private(module), 'class': type(private(module)), 'function': private}
    with pytest.raises(bosphorus.BosphorusError, match='training: dp_sgd'):
        run(model, points(), optimizer=optimizers.get(form, 'sgd'))
