"""The programs that "Writing an algorithm" shows without a scenario do what the guide says."""

import shlex

import pytest
from click.testing import CliRunner

import bosphorus
from bosphorus.plugin import RoundOptions, Server, algorithm, federated
from bosphorus.simulator.cli import main
from tests.docs.manual import DOCS, ROOT, blocks

pytestmark = pytest.mark.slow

GUIDE = blocks(DOCS / 'guides' / 'algorithms.md')


def example(name):
    """Return the function of this name from the guide."""
    [code] = [block.code for block in GUIDE if f'def {name}(' in block.code]
    namespace = {'algorithm': algorithm, '__name__': __name__}
    exec(code, namespace)  # noqa: S102 - the manual's own code
    return namespace[name]


def fedavg_with(client):
    @federated(RoundOptions, client=client)
    def variant(node, options):
        """FedAvg with another client."""
        server = Server(node, options)
        for _ in node.rounds():
            updates = yield server.collect(model=node.model)
            node.apply((yield server.average(updates)))

    return variant


def summary_of(training, folder, model='linear', servers=1, workers=3):
    scenario = {
        'stop': {'rounds': 4},
        'cluster': {'topology': {'star': {'workers': workers, 'servers': servers}}},
        'learning': {
            'data': 'iris',
            'model': model,
            'batch_size': 8,
            'optimizer': {'sgd': {'lr': 0.02, 'momentum': 0.5}},
        },
        'training': training,
    }
    [run] = bosphorus.run(scenario, out=folder, progress=False).runs
    assert not run.summary.get('warnings')
    return run.summary


def test_the_written_out_local_steps_equal_those_of_fedavg(tmp_path):
    local_steps = example('local_steps')

    def client(node, options):
        while node.running:
            task = yield node.receive('task')
            trained = yield local_steps(node, task.model, node.steps_in(options.draw_epochs(node)))
            node.reply(task, 'update', change=trained - task.model)

    found = summary_of({fedavg_with(client): {'local_steps': 3}}, tmp_path / 'guide')
    expected = summary_of({'fedavg': {'local_steps': 3}}, tmp_path / 'builtin')
    for key in ('test_loss', 'samples', 'bytes', 'simulated_seconds'):
        assert found[key] == pytest.approx(expected[key], rel=1e-5)


@pytest.mark.parametrize(('name', 'servers'), [('async_sgd', 1), ('gossip_sgd', 0)])
def test_a_round_takes_one_gradient_per_worker(tmp_path, name, servers):
    assert summary_of(example(name), tmp_path, servers=servers)['samples'] == 4 * 3 * 8


def test_the_shown_diana_trains_like_the_shipped_one(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    [method] = [block for block in GUIDE if block.directives.get('file') == 'diana.py']
    [command] = [block.code for block in GUIDE if '--plugin diana.py' in block.code]
    _, *arguments = shlex.split(command.replace('\\\n', ' '))
    arguments += ['--seed', '1', '--set', 'stop.rounds=10', '--no-report']

    def final_loss(source, out):
        (tmp_path / method.directives['file']).write_text(source, encoding='utf-8')
        result = CliRunner().invoke(main, [*arguments, '--out', out])
        assert result.exit_code == 0, result.output
        return bosphorus.load(out).totals().set_index('variant').loc['DIANA', 'test_loss']

    shipped = (ROOT / 'scenarios/methods/diana.py').read_text('utf-8')
    # The shipped default of alpha is the fraction that the compressor keeps.
    assert final_loss(method.code, 'shown') == pytest.approx(final_loss(shipped, 'shipped'))


@pytest.mark.torch
def test_split_learning_with_one_client_trains_like_one_worker(tmp_path):
    nn = pytest.importorskip('torch').nn
    model = nn.Sequential()
    model.body = nn.Sequential(nn.Linear(4, 5), nn.Tanh())
    model.head = nn.Linear(5, 3)
    found = summary_of(example('split_learning'), tmp_path / 'guide', model, workers=1)
    expected = summary_of('all_reduce', tmp_path / 'builtin', model, servers=0, workers=1)
    for key in ('test_loss', 'samples'):
        assert found[key] == pytest.approx(expected[key], rel=1e-5)


@pytest.mark.torch
def test_distilling_takes_longer_and_changes_the_model(tmp_path):
    model = pytest.importorskip('torch').nn.Linear(4, 3)
    found = summary_of(fedavg_with(example('distilling_client')), tmp_path / 'guide', model)
    plain = summary_of('fedavg', tmp_path / 'builtin', model)
    assert found['bytes'] == plain['bytes']
    assert found['simulated_seconds'] > plain['simulated_seconds']
    assert found['test_loss'] != pytest.approx(plain['test_loss'])
