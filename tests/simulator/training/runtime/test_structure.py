"""The runtime's boundaries: no import cycle, a public `Node`, one source of compute time."""

import ast
import tomllib
from graphlib import TopologicalSorter
from itertools import chain
from pathlib import Path

import pytest

from bosphorus.simulator import training
from bosphorus.simulator.training import runtime as public
from bosphorus.simulator.training.basics.options import Settings
from bosphorus.simulator.training.runtime import Node, Programs
from bosphorus.simulator.training.runtime.costs.costs import ComputeCosts
from bosphorus.simulator.training.runtime.runtime import Runtime

TRAINING = Path(training.__file__).parent
PACKAGE = 'bosphorus.simulator.training.runtime'
RUNTIME = [path for path in (TRAINING / 'runtime').rglob('*.py') if path.stem != '__init__']
ALGORITHMS = [
    *(TRAINING / 'algorithms').glob('*.py'),
    TRAINING / 'algorithms' / 'server' / 'parameter_server.py',
    *(
        TRAINING / 'algorithms' / 'gossip' / name
        for name in ('algorithm.py', 'protocols.py', 'pairwise.py')
    ),
]
MEMBERS = {name for name in dir(Node) if not name.startswith('_')}


def walk(path, kind):
    return [node for node in ast.walk(ast.parse(path.read_text())) if isinstance(node, kind)]


def imports_by_module():
    """Return the imports of each runtime module, including those for type checking."""
    return {
        '.'.join(path.relative_to(TRAINING.parents[2]).with_suffix('').parts): {
            statement.module for statement in walk(path, ast.ImportFrom)
        }
        for path in RUNTIME
    }


def test_the_runtime_has_no_import_cycle():
    imports = imports_by_module()
    order = list(TopologicalSorter(imports).static_order())  # raises CycleError
    assert order.index(f'{PACKAGE}.node') < order.index(f'{PACKAGE}.runtime')


def test_no_part_depends_on_the_whole_runtime_or_on_the_facade():
    for module, imported in imports_by_module().items():
        if module != f'{PACKAGE}.runtime':
            assert imported.isdisjoint({PACKAGE, f'{PACKAGE}.runtime', f'{PACKAGE}.node'}), module


def test_every_public_member_of_node_is_documented_and_listed_in_the_reference():
    groups = (Path(__file__).parents[4] / 'docs' / '_tools' / 'api_groups.toml').read_text()
    listed = ' '.join(tomllib.loads(groups)['node'].values()).split()
    for name in MEMBERS:
        member = getattr(Node, name)
        assert member.__doc__, name
        assert getattr(member, 'fget', member).__name__ in listed, name


@pytest.mark.slow
@pytest.mark.parametrize('path', ALGORITHMS, ids=lambda path: path.stem)
def test_shipped_algorithms_use_only_the_public_api(path):
    for statement in walk(path, ast.ImportFrom):
        assert not statement.module.startswith(f'{PACKAGE}.')
        if statement.module == PACKAGE:
            assert {alias.name for alias in statement.names} <= set(public.__all__) - {'Runtime'}
    for attribute in walk(path, ast.Attribute):
        owner = getattr(attribute.value, 'id', None)
        assert owner != 'node' or attribute.attr in MEMBERS
        is_private = attribute.attr.startswith('_') and not attribute.attr.endswith('__')
        assert owner == 'self' or not is_private
        assert attribute.attr not in {'runtime_info', 'settle', 'derive', 'operands', 'callbacks'}


def test_a_cost_model_decides_the_time_of_every_step(make_experiment):
    class OneSecondPerStep(ComputeCosts):
        def run_steps(self, node, work, steps, samples):
            node.clock.timeout(steps).callbacks.append(work.end)

    def program(node):
        for _ in node.rounds():
            yield node.gradient(node.model)
            yield node.full_gradient(node.model)
            yield node.contribution(node.model)
            yield node.train(node.model, 4)

    experiment = make_experiment(servers=0, stop={'rounds': 2})
    Runtime(experiment, Programs(program), Settings(), OneSecondPerStep).simulate()
    assert experiment.clock.now == 2 * 7


def test_only_the_cost_model_charges_devices():
    below = [(TRAINING / layer).rglob('*.py') for layer in ('lazy', 'nodes', 'measurement')]
    for path in chain(RUNTIME, *below):
        calls = {getattr(call.func, 'attr', None) for call in walk(path, ast.Call)}
        assert path.stem == 'costs' or calls.isdisjoint({'work', 'seconds'}), path
