"""A PyTorch that lacks a private name gives the same results, or says which feature needs it."""

import re
import subprocess
import sys
from pathlib import Path

import pytest

import bosphorus
from bosphorus import simulator
from bosphorus.simulator.host import torch_internals
from bosphorus.simulator.learning.torch_backend.preparation.flops.counter import FlopCounter

torch = pytest.importorskip('torch', reason='for `make test-torch`')

from tests.simulator.learning.torch_backend.programs import (  # noqa: E402 - it needs torch
    Net,
    cross_entropy,
    run,
    with_step,
)

pytestmark = [pytest.mark.torch, pytest.mark.usefixtures('empty_results_folder')]


@pytest.fixture
def hide(monkeypatch):
    """Hide a name from the simulator only, because this version of PyTorch still uses it."""
    find = torch_internals._find

    def hide_name(name):
        assert find(name) is not None
        monkeypatch.setattr(
            torch_internals, '_find', lambda path: None if path == name else find(path)
        )

    return hide_name


@pytest.mark.parametrize('name', ['torch._foreach_add_', 'torch.autograd._get_sequence_nr'])
def test_results_do_not_depend_on_a_name_that_only_saves_time(hide, name):
    def train(label):
        module.label = label  # or the stored run would be reused
        result = run(with_step(cross_entropy), module, servers=1, rounds=6)
        return result.seconds, result.totals['test_loss'], result.warnings

    module = Net()
    expected = train('with')
    hide(name)
    assert train('without') == expected


def test_only_custom_steps_warn_without_the_running_autograd_node(hide):
    name = 'torch._C._current_autograd_node'
    hide(name)
    assert name not in ' '.join(run('fedavg', servers=1).warnings)
    assert name in ' '.join(run(with_step(cross_entropy), servers=1).warnings)


@pytest.mark.parametrize(
    'name', ['torch.utils._python_dispatch.TorchDispatchMode', 'torch.utils._pytree.tree_map']
)
def test_modules_name_what_they_lack_and_builtin_models_still_train(hide, name):
    hide(name)
    with pytest.raises(bosphorus.BosphorusError, match=rf'needs `{name}`.*pip install'):
        run('all_reduce')
    assert run('all_reduce', 'mlp').totals['rounds'] == 1


def test_one_module_holds_the_private_names():
    private = re.compile(r"torch(\.\w+)*\._[a-zA-Z]|'_(buffers|\w+_hooks)'|__torch_dispatch__")
    files = Path(simulator.__file__).parent.rglob('*.py')
    users = [file.name for file in files if private.search(file.read_text('utf-8'))]
    assert users == ['torch_internals.py']


TRAIN_A_MODULE = """
import sys, torch, bosphorus

class Module(torch.nn.Module):
    def __init__(self):
        super().__init__()
        self.layer = torch.nn.Linear(64, 10)

    def forward(self, images):
        return self.layer(images.flatten(1).sin())

learning = {'data': 'digits', 'model': Module, 'optimizer': {'sgd': {'lr': 0.1}}}
cluster = {'topology': {'star': {'workers': 2}}}
scenario = {'cluster': cluster, 'learning': learning, 'training': 'all_reduce'}
bosphorus.run(scenario | {'stop': {'rounds': 2}}, progress=False)
print('torch._dynamo' in sys.modules)
"""


def test_counting_flops_does_not_import_the_compiler():
    Path('train.py').write_text(TRAIN_A_MODULE)
    assert subprocess.check_output([sys.executable, 'train.py'], text=True) == 'False\n'


@pytest.mark.parametrize('has_strategies', [True, False])
def test_the_counter_is_hidden_from_the_compiler(hide, monkeypatch, has_strategies):
    if not has_strategies:
        hide('torch._C._dynamo.eval_frame.set_code_exec_strategy')
    uncached = torch_internals._interceptor_class.__wrapped__
    monkeypatch.setattr(torch_internals, '_interceptor_class', uncached)
    graphs = []

    def backend(graph, _):
        graphs.append(graph)
        return graph

    product = torch.compile(lambda matrix: matrix @ matrix, backend=backend)
    with FlopCounter(rounds_up=False) as counter:
        product(torch.ones(3, 3))
    assert counter.flops == 2 * 3**3
    assert not graphs
