"""The part of the proof that depends on the version of Python.

PyTorch is a mock here, so the file also runs on an interpreter for which it is not installed.
Run it on a new version before you raise `NEWEST_PYTHON`.
"""

import sys
from types import ModuleType, SimpleNamespace

import pytest

from bosphorus.simulator.learning.torch_backend.proofs import screening
from bosphorus.simulator.learning.torch_backend.proofs.confinement import Confinement, StandIn
from bosphorus.simulator.learning.torch_backend.proofs.screening import NotProvenError

MOCK_LAYERS = """
class Module:
    def __call__(self, inputs): ...
    def train(self): ...
    def modules(self): return [self, *vars(self).get('layers', ())]
    def parameters(self): return []

class ModuleList(Module): ...
class ParameterList(Module): ...
class ModuleDict(Module): ...
class Sequential(Module): ...
class Linear(Module): ...
"""

MODULE = """
import torch
from torch import nn

SCALE = [1]

class Net(nn.Module):
    limit: int = 3

    def __init__(self):
        self.layers = [nn.Linear(), nn.Linear()]
        self.depth, self.extra, self.name = 2, None, 'relu'

    def block(self, x, /, index=0, *, activate=True):
        x = self.layers[index](x)
        return torch.relu(x) if activate else x

    def forward(self, x: 'torch.Tensor') -> 'torch.Tensor':
        {body}
        return x
"""

CHAINS = {
    'calls': 'x = self.layers[1](torch.relu(self.layers[0](x)))',
    'methods': 'x = self.block(self.block(x), index=-1, activate=False)',
    'slice': 'for layer in self.layers[:-1]: x = torch.relu(layer(x))\nx = self.layers[-1](x)',
    'range': 'for k in range(len(self.layers)): x = self.block(x, k, activate=k < self.depth - 1)',
    'enumerate': 'for k, f in enumerate(self.layers):\n x = f(x)\n if not k: x = torch.relu(x)',
    'while': 'k = 0\nwhile k != self.depth:\n x = self.block(x, k, activate=k == 0)\n k += 1',
    'comprehension': 'x = self.block(x)\n[x] = [layer(x) for layer in self.layers[1:]]',
    'generator': 'x = self.block(x)\n[x] = (layer(x) for layer in self.layers[1:])',
    'unpacking': 'first, *rest = self.layers\nx = rest[0](*[torch.relu(first(x))])',
    'conditions': (
        "assert self.depth > 0, ''\n"
        "if self.extra is None and self.name in ('relu', 'tanh'): x = self.block(x)\n"
        'if self.extra is not None: x = self.extra(x)\n'
        'x = self.layers[1](x)'
    ),
}
ESCAPES = {
    'identity': 'if x is not self: x = torch.relu(x)',
    'match': 'match x:\n case [_]: pass',
    'try': 'try: x.sum()\nexcept Exception: pass',
    'with': 'with self.layers[0]: pass',
    'import': 'import random',
    'global': 'global SCALE\nSCALE = 2',
    'read global': 'SCALE[0]',
    'global in a lambda': '(lambda: SCALE)()',
    'try in a function': 'def f():\n try: x.sum()\n except Exception: pass',
    'frame': '(k for k in range(2)).gi_frame',
    'generator': 'any(k for k in range(2))',
    'list of generator': 'list(k for k in range(2))',
    'builtin': 'tuple([x])',
    'type': 'type(x)',
    'special name': '().__class__',
    'format': "'{0.real}'.format(1)",
    'f-string': "f'{x}'",
    'truth': 'if x: pass',
    'equality': 'x == None',
    'assignment': 'self.depth = 3',
    'class attribute': 'self.limit',
}


@pytest.fixture
def torch(monkeypatch):
    torch, nn = ModuleType('torch'), ModuleType('torch.nn.modules.module')
    exec(MOCK_LAYERS, vars(nn))  # noqa: S102
    nn.functional = SimpleNamespace(batch_norm=len, cross_entropy=len, nll_loss=len)
    torch.nn, torch.relu, torch.__version__ = nn, object(), screening.NEWEST_TRIED
    monkeypatch.setitem(sys.modules, 'torch', torch)
    monkeypatch.setattr(screening, 'global_hooks', tuple)
    return torch


def operations_of(torch, body):
    """Return the operations of a confined `forward` with this *body*."""
    namespace, operations = {'__name__': 'user'}, []
    exec(MODULE.format(body=body.replace('\n', '\n' + 8 * ' ')), namespace)  # noqa: S102
    module = namespace['Net']()

    def record(name):
        operations.append(name)
        return StandIn('a tensor')

    handlers = {
        torch.relu: lambda _: record('relu'),
        torch.nn.Linear: lambda layer, _: record(module.layers.index(layer)),
    }
    Confinement(module, handlers).call(StandIn('a tensor'))
    return operations


@pytest.mark.parametrize('body', CHAINS.values(), ids=CHAINS)
def test_a_plain_chain_passes(torch, body):
    assert operations_of(torch, body) == [0, 'relu', 1]


@pytest.mark.parametrize('body', ESCAPES.values(), ids=ESCAPES)
def test_code_that_could_leave_the_confinement_is_rejected(torch, body):
    with pytest.raises(NotProvenError):
        operations_of(torch, body)


@pytest.mark.usefixtures('torch')
def test_the_checked_versions_of_python_pass_the_gate(monkeypatch):
    for minor in range(11, 16):
        monkeypatch.setattr(sys, 'version_info', (3, minor, 0))
        screening.check_environment()
    monkeypatch.setattr(sys, 'version_info', (3, 16, 0))
    with pytest.raises(NotProvenError, match='version of Python'):
        screening.check_environment()
