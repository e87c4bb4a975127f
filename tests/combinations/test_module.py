"""The known-optimum test with a PyTorch module in place of the built-in linear model."""

from dataclasses import replace
from math import prod

import pytest

from simulator.contracts.optimum.features import FEATURES
from simulator.contracts.optimum.lab import open_lab
from simulator.contracts.optimum.verdict import check_optimum
from simulator.registry.plugins import use_plugins
from tests.combinations.subjects import SUBJECTS

torch = pytest.importorskip('torch', reason='for `make test-torch`')
pytestmark = pytest.mark.torch


class Affine(torch.nn.Module):
    """A linear model with the built-in one's parameter order."""

    def __init__(self, task):
        super().__init__()
        self.slope = torch.nn.Parameter(torch.randn(prod(task.inputs), task.outputs))
        self.bias = torch.nn.Parameter(torch.zeros(task.outputs))

    def forward(self, inputs):
        return inputs @ self.slope + self.bias


def use_module(setup):
    setup.learning['model'] = 'Affine'


@pytest.mark.parametrize(
    ('name', 'features'),
    [
        ('all_reduce', ()),
        ('bsp', ('top_k',)),
        ('fedavg', ('epochs',)),
        ('fedprox', ('weight_decay',)),
        ('scaffold', ('client_drift',)),
        ('dpsgd', ()),
        ('diloco', ('momentum',)),
    ],
)
def test_a_module_reaches_the_promised_optimum(name, features):
    with use_plugins([], [Affine]), open_lab() as lab:
        subject = replace(lab.calibrated(SUBJECTS[name]), adjust=use_module)
        verdict = check_optimum(lab, subject, [FEATURES[feature] for feature in features])
        assert 'Affine' in (lab.last_run / 'scenario.yaml').read_text()
    assert verdict.outcome == 'right', verdict.detail
