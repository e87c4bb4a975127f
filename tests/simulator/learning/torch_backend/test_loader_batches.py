"""A step, a module and a loss get what `default_collate` gives for the same samples.

Every value of a sample follows from one key, which is its row or is drawn at each access. The loss
reads the keys from its batch, collates their samples itself, and is positive if the batch differs.
`BOSPHORUS_TEST_DATASETS=125` tries 500 datasets.
"""

import os
import random
from collections.abc import Mapping
from tempfile import TemporaryDirectory
from typing import NamedTuple

import numpy as np
import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

import bosphorus

torch = pytest.importorskip('torch', reason='for `make test-torch`')

pytestmark = [pytest.mark.torch, pytest.mark.slow]
nn, default_collate = torch.nn, torch.utils.data.default_collate
many = settings(max_examples=int(os.environ.get('BOSPHORUS_TEST_DATASETS', '6')), deadline=None)


class Pair(NamedTuple):
    x: object
    y: object


class Triple(NamedTuple):
    x: object
    y: object
    z: object


KEYS = 12
KEYED = {  # their first number is the key
    'int': lambda key: key,
    'float': lambda key: key + 0.25,
    'int or float': lambda key: key + 0.5 if key % 2 else key,
    'numpy scalar': np.float64,
    'scalar tensor': lambda key: torch.tensor(key + 0.25),
    'id': torch.tensor,
    'column of ids': lambda key: torch.tensor([key]),
    'column': lambda key: np.array([key + 0.25]),
    'vector': lambda key: key + torch.arange(3.0),
    'image': lambda key: np.full((2, 3), key, np.uint8),
    'mask': lambda key: torch.tensor([[key, 0], [-100, 1]]),
    'floats': lambda key: [key + 0.25, 1.5],
    'ids': lambda key: (key, key % 3),
    'id and float': lambda key: [key, 0.5],
    'nested floats': lambda key: [[key + 0.5, 1.0], (2.0, 3.0)],
}
LEAVES = KEYED | {
    'label': lambda key: key % 3,
    'bool': lambda key: key % 2 == 0,
    'bools': lambda key: torch.tensor([key % 2 == 0, True]),
    'string': lambda key: f'sample {key}',
}
CONTAINERS = {
    'tuple': tuple,
    'list': list,
    'named': lambda items: {2: Pair, 3: Triple}[len(items)](*items),
    'dict': lambda items: dict(zip(('x', 'label', 'extra'), items, strict=False)),
}


def structures(first, others, containers=CONTAINERS, most=2):
    items = st.builds(lambda a, b: (a, *b), first, st.lists(others, min_size=1, max_size=most))
    return st.tuples(st.sampled_from([*containers]), items)


keyed, leaves = st.sampled_from([*KEYED]), st.sampled_from([*LEAVES])
pairs = structures(
    keyed.filter(lambda name: name != 'int or float'),  # inputs need one type
    leaves.filter(lambda name: name != 'string'),
    containers=['tuple', 'list', 'named'],
    most=1,
)
inner = structures(keyed, leaves)
nested = (
    pairs | structures(keyed | inner, leaves | inner) | structures(structures(inner, inner), leaves)
)


def build(form, key):
    if isinstance(form, str):
        return LEAVES[form](key)
    container, items = form
    return CONTAINERS[container]([build(item, key) for item in items])


class Samples:
    disjoint = True

    def __init__(self, form, is_random):
        self.form, self.is_random = form, is_random

    def __len__(self):
        return KEYS

    def __getitem__(self, row):
        return build(self.form, random.randrange(KEYS) if self.is_random else row)


def keys_of(batch):
    while not torch.is_tensor(batch):
        batch = next(iter(batch.values() if isinstance(batch, Mapping) else batch))
    return batch.reshape(len(batch), -1)[:, 0].long().tolist()


def is_same(found, expected):
    """Compare everything but the types of floats and the widths of integers."""
    if type(found) is not type(expected):
        return False
    if torch.is_tensor(expected):
        is_same_kind = (found.dtype == torch.bool) == (expected.dtype == torch.bool)
        # Where samples have 0 and 0.5, the type depends on the batch.
        is_float = found.dtype == torch.float32 or not expected.is_floating_point()
        return is_same_kind and is_float and found.cpu().double().equal(expected.double())
    if isinstance(expected, Mapping):
        return [*found] == [*expected] and all(is_same(found[k], expected[k]) for k in expected)
    if isinstance(expected, list | tuple):
        return len(found) == len(expected) and all(map(is_same, found, expected))
    return found == expected


def loss_of(weight, is_right):
    """A wrong test batch gives a positive loss. So does a weight that a wrong batch has moved."""
    return (not is_right) * (weight.sum() + 2).abs() + weight.square().sum()


class Echo(nn.Module):
    def __init__(self):
        super().__init__()
        self.weight = nn.Parameter(torch.zeros(1))

    def forward(self, inputs):
        return inputs, self.weight


def check(form, batch, collate=default_collate):
    return is_same(batch, collate([build(form, key) for key in keys_of(batch)]))


def final_loss(model, form, is_random, is_split):
    samples = Samples(form, is_random)
    scenario = {
        'stop': {'rounds': 2},
        'cluster': {'topology': {'star': {'workers': 2}}},
        'learning': {
            'data': (samples, samples) if is_split else samples,
            'model': model,
            'batch_size': 3,
            'optimizer': {'sgd': {'lr': 0.1}},
        },
        'training': 'all_reduce',
    }
    with TemporaryDirectory() as out:
        return bosphorus.run(scenario, out=out, progress=False).totals()['test_loss'].item()


def with_known_faults(test):
    forms = [
        ('tuple', (('list', ('vector', 'vector')), 'label')),  # two views
        ('dict', ('vector', 'label')),
        ('tuple', ('float', 'float')),
        ('named', ('id and float', 'int or float')),
    ]
    for form in forms:
        test = example(form, form[0] == 'dict', True)(test)
    return test


@many
@given(nested, st.booleans(), st.booleans())
@with_known_faults
def test_a_step_gets_the_batch_of_a_data_loader(form, is_random, is_split):
    model = bosphorus.Trainable(
        Echo(), step=lambda net, batch: loss_of(net.weight, check(form, batch))
    )
    assert final_loss(model, form, is_random, is_split) == 0


def outline(value):
    if isinstance(value, Mapping | list | tuple):
        items = value.values() if isinstance(value, Mapping) else value
        return type(value).__name__, [*map(outline, items)]
    if isinstance(value, np.generic | np.ndarray) or torch.is_tensor(value):
        return 'tensor' if torch.is_tensor(value) else 'array', value.tolist()
    return type(value).__name__, value


def describe(samples):
    """Keep the containers and the types of the samples, which `default_collate` would change."""
    return default_collate(samples), repr([*map(outline, samples)])


@many
@given(nested, st.booleans(), st.booleans())
@with_known_faults
def test_a_collate_function_gets_the_samples_of_the_dataset(form, is_random, is_split):
    def step(net, batch):
        return loss_of(net.weight, check(form, batch, describe))

    model = bosphorus.Trainable(Echo(), step=step, collate=describe)
    assert final_loss(model, form, is_random, is_split) == 0


@many
@given(nested, st.booleans(), st.booleans())
@with_known_faults
def test_lightning_gets_the_batch_of_a_data_loader(form, is_random, is_split):
    lightning = pytest.importorskip('lightning')

    class Checking(lightning.LightningModule):
        def __init__(self):
            super().__init__()
            self.weight = nn.Parameter(torch.zeros(1))

        def training_step(self, batch, _):
            return loss_of(self.weight, check(form, batch))

        def validation_step(self, batch, _):
            self.log('val_loss', loss_of(self.weight, check(form, batch)))

    assert final_loss(Checking(), form, is_random, is_split) == 0


def with_vectors(samples):
    parts = ([torch.tensor(p) if isinstance(p, list | tuple) else p for p in s] for s in samples)
    return default_collate([*parts])


@many
@given(pairs, st.booleans(), st.booleans())
@example(('tuple', ('float', 'column of ids')), False, True)
@example(('tuple', ('id', 'bool')), True, True)
@example(('list', ('floats', 'float')), False, False)
def test_a_module_and_its_loss_get_the_two_parts_of_that_batch(form, is_random, is_split):
    def loss(outputs, targets):
        return loss_of(outputs[1], check(form, [outputs[0], targets], with_vectors))

    assert final_loss((Echo(), loss), form, is_random, is_split) == 0


def test_the_check_notices_another_batch():
    form = 'tuple', ('float', 'float')

    def step(net, batch):
        return loss_of(
            net.weight, check(form, [batch[0][:, None], batch[1]] if net.training else batch)
        )

    assert final_loss(bosphorus.Trainable(Echo(), step=step), form, False, True) > 0
