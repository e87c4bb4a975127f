"""Federated algorithms that are written with the public names of `bosphorus.plugin`."""

import json
import subprocess
import sys
from dataclasses import dataclass, field

import numpy as np
import pytest
from click.testing import CliRunner

from bosphorus.plugin import RoundOptions, Server, federated
from bosphorus.simulator.cli import main
from bosphorus.simulator.contracts.runs import SMALL
from bosphorus.simulator.diagnostics.errors import AlgorithmError, ScenarioError
from bosphorus.simulator.registry.plugins import use_plugins
from bosphorus.simulator.scenario import load_text
from bosphorus.simulator.training.algorithms.federated.fedavg_options import PrivateOptions
from tests.docs.manual import ROOT, blocks
from tests.papers.test_federated import assert_follows

SAMPLED = {'clients_per_round': 4}
PRIVACY = {'privacy': {'clip': 1.0, 'noise_multiplier': 1.0}}
STRAGGLERS = {'stragglers': {'slow_nodes': {'nodes': [1, 2, 3], 'factor': 100}}}
CHURN = {'faults': [{'churn': {'devices': 3, 'at': '5 ms', 'until': '150 ms'}}]}
ATTACK = {'workers': {'count': 2, 'attack': 'sign_flip'}}


def client(node, options):
    while node.running:
        task = yield node.receive('task')
        epochs = options.draw_epochs(node)
        trained = yield node.train(task.model, epochs=epochs, reset_optimizer=True)
        node.reply(task, 'update', change=trained - task.model)


def custom(node, options):
    """FedAvg."""
    server = Server(node, options)
    for _ in node.rounds():
        if updates := (yield server.collect(model=node.model)):
            node.apply((yield server.average(updates)))


def by_hand(node, options):
    """FedAvg without `server.average` and `node.apply`."""
    server = Server(node, options)
    for _ in node.rounds():
        for update in (yield server.collect(model=node.model)):
            node.model = node.model + update.change / server.cohort_size


def without_server(node, options):
    """FedAvg without `Server`."""
    for _ in node.rounds():
        node.assign(node.workers[:1], 'task', model=node.model)
        node.apply((yield node.aggregate([(yield node.receive('update'))], 'change')))


def one_epoch_client(node, options):
    while node.running:
        task = yield node.receive('task')
        trained = yield node.train(task.model, epochs=1)
        node.reply(task, 'update', change=trained - task.model)


def assert_rejected(algorithm, options, message):
    scenario = {**SMALL, 'training': {algorithm.__name__: options}}
    with use_plugins(functions=[algorithm]), pytest.raises(ScenarioError, match=message):
        load_text(json.dumps(scenario), 'case.yaml')


@pytest.fixture
def run_custom(simulate):
    def run_custom(algorithm, options, **sections):
        with use_plugins(functions=[algorithm]):
            return simulate({algorithm.__name__: options}, **sections)

    return run_custom


@pytest.mark.slow
@pytest.mark.parametrize(
    ('options', 'sections', 'counter'),
    [
        ({'sampling': 'poisson', 'local_steps': 3}, {}, 'used_updates'),
        ({'sampling': 'by_size', 'over_selection': 1.5}, {}, 'late_updates'),
        ({'deadline': '200 ms'}, {'cluster': STRAGGLERS}, 'late_updates'),
        ({'deadline': '1 us'}, {}, 'failed_rounds'),
        ({'clients_per_round': 8}, {'cluster': CHURN}, 'lost_updates'),
        ({'compression': [{'top_k': {'fraction': 0.2}}, 'error_feedback']}, {}, 'used_updates'),
        (
            {'aggregation': 'median', 'server_optimizer': {'adam': {'lr': 0.01}}},
            {'adversary': ATTACK},
            'used_updates',
        ),
    ],
)
def test_public_fedavg_equals_the_builtin(simulate, run_custom, options, sections, counter):
    expected = simulate({'fedavg': SAMPLED | options}, **sections)
    actual = run_custom(
        federated(RoundOptions, client=client)(custom), SAMPLED | options, **sections
    )
    assert expected.summary[counter] > 0
    np.testing.assert_array_equal(actual.models, expected.models)
    assert actual.metrics.equals(expected.metrics)
    assert actual.warnings == expected.warnings
    for key in ('simulated_seconds', 'bytes_up', 'bytes_down', counter):
        assert actual.summary[key] == expected.summary[key]


def test_updates_that_are_combined_by_hand_count_as_used(simulate, run_custom):
    options = {'clients_per_round': 8, 'deadline': '200 ms'}
    expected = simulate({'fedavg': options}, cluster=STRAGGLERS).summary
    actual = run_custom(federated(RoundOptions)(by_hand), options, cluster=STRAGGLERS).summary
    assert 0 < expected['wasted_share'] < 1
    for key in ('wasted_share', 'participation_share'):
        assert actual[key] == expected[key]


@dataclass(frozen=True, kw_only=True)
class VarpOptions(RoundOptions):
    memory: float
    tags: list[str] = field(default_factory=list)

    def validate(self, shared):
        if self.memory > 1:
            raise ValueError('`memory` must be at most 1.')


@federated(VarpOptions)
def varp(node, options):
    """Reduce the variance of sampling with each client's latest update, like FedVARP."""
    server = Server(node, options)
    latest = dict.fromkeys(node.workers, node.model * 0.0)
    for _ in node.rounds():
        if not (updates := (yield server.collect(model=node.model))):
            continue
        corrected = [
            update.replace(change=update.change - latest[update.source] * options.memory)
            for update in updates
        ]
        change = yield server.average(corrected)
        for stored in latest.values():
            change = change + stored * (options.memory / len(latest))
        node.apply(change)
        latest |= {update.source: update.change for update in updates}


def test_a_variant_matches_a_numpy_loop(run_custom):
    result = run_custom(varp, {**SAMPLED, 'local_epochs': 2, 'memory': 0.7})
    latest = np.zeros((8, result.models.shape[1]))

    def step(federation, cohort, model):
        changes = federation.changes(cohort, model)
        weights = federation.sizes[cohort]
        change = np.average(changes - 0.7 * latest[cohort], axis=0, weights=weights)
        change += 0.7 * latest.mean(axis=0)
        latest[cohort] = changes
        return model + change

    assert_follows(result, step)
    assert not result.warnings


@pytest.mark.slow
@pytest.mark.parametrize(
    ('options', 'message'),
    [
        ({}, 'memory'),
        ({'memory': 2.0}, 'at most 1'),
        ({'memory': 1.0, **PRIVACY}, 'available only in `fedavg`'),
        ({'memory': 1.0, 'local_layers': ['head']}, 'local_layers'),
        ({'memory': 1.0, 'local_epochs': 2, 'local_steps': 2}, 'mutually exclusive'),
    ],
)
def test_invalid_options_are_rejected_before_the_run(options, message):
    assert_rejected(varp, options, message)


@pytest.mark.slow
@pytest.mark.parametrize(
    ('algorithm', 'options'),
    [
        (federated(RoundOptions)(by_hand), {'aggregation': 'median'}),
        (federated(RoundOptions)(by_hand), {'server_optimizer': {'sgd': {'lr': 0.5}}}),
        (federated(RoundOptions)(without_server), {'deadline': '1 s'}),
        (federated(RoundOptions)(without_server), {'clients_per_round': 2}),
        (federated(RoundOptions)(without_server), {'sampling': 'poisson'}),
        (federated(RoundOptions, client=one_epoch_client)(custom), {'local_epochs': 2}),
        (federated(RoundOptions, client=one_epoch_client)(custom), {'local_steps': 1}),
        (federated(PrivateOptions)(custom), PRIVACY),
    ],
)
def test_an_ignored_option_fails_the_run(run_custom, algorithm, options):
    with pytest.raises(AlgorithmError, match=f'`{next(iter(options))}` had no effect'):
        run_custom(algorithm, options)


@pytest.mark.slow
@pytest.mark.parametrize(
    ('name', 'value', 'server', 'program'),
    [
        ('weighting', 'samples', by_hand, client),
        ('local_epochs', 1, custom, one_epoch_client),
    ],
)
def test_an_ignored_default_warns_unless_it_is_declared(run_custom, name, value, server, program):
    result = run_custom(federated(RoundOptions, client=program)(server), {})
    assert f'`{name}` had no effect' in result.warnings
    declared = federated(RoundOptions, client=program, without={name: 'It is fixed.'})(server)
    assert not run_custom(declared, {}).warnings
    assert_rejected(declared, {name: value}, 'It is fixed')


@pytest.mark.slow
@pytest.mark.parametrize(
    'name', ['aggregation', 'server_optimizer', 'local_steps', 'sampling', 'deadline']
)
def test_any_inherited_option_can_be_removed(simulate, run_custom, name):
    algorithm = federated(RoundOptions, without={name: 'It is fixed.'})(custom)
    expected = simulate({'fedavg': SAMPLED})
    np.testing.assert_array_equal(run_custom(algorithm, SAMPLED).models, expected.models)
    assert_rejected(algorithm, {name: 1}, 'It is fixed')


class NotADataclass(RoundOptions):
    mu: float = 0.1


@dataclass(frozen=True, kw_only=True)
class NotAnnotated(RoundOptions):
    deadline = 1.0


@pytest.mark.parametrize(
    ('declare', 'message'),
    [
        (lambda: federated(custom), r'Use `@federated\(RoundOptions\)`'),
        (lambda: federated(NotADataclass), 'not a dataclass'),
        (lambda: federated(NotAnnotated), 'no type annotation'),
        (lambda: federated(RoundOptions, sends='change'), 'tuple of names'),
        (lambda: federated(RoundOptions, without=['deadline']), 'Expected a dict'),
        (lambda: federated(RoundOptions)(lambda node: None), r'\(node, options\)'),
    ],
)
def test_a_wrong_declaration_is_explained(declare, message):
    with pytest.raises((TypeError, AlgorithmError), match=message):
        declare()


def average_unknown_vector(node, server):
    yield server.average((yield server.collect(model=node.model)), 'delta')


@pytest.mark.slow
@pytest.mark.parametrize(
    ('call', 'message'),
    [
        (average_unknown_vector, 'Expected `delta` in every update'),
        (lambda node, server: server.collect(node.model), 'keyword arguments'),
        (lambda node, server: server.average([]), 'if updates'),
        (lambda node, server: server.average([node.model]), 'update.replace'),
        (lambda node, server: server.average(server.collect()), 'yield server.collect'),
        (lambda node, server: Server(node, {}), 'Expected `RoundOptions`'),
        (lambda node, server: Server(node, RoundOptions()), 'not resolved'),
    ],
)
def test_a_wrong_call_is_explained(run_custom, call, message):
    @federated(RoundOptions)
    def wrong(node, options):
        """Misuse the server."""
        yield call(node, Server(node, options))

    with pytest.raises(AlgorithmError, match=message):
        run_custom(wrong, {})


@pytest.mark.slow
@pytest.mark.usefixtures('no_optimum_features')
def test_the_manual_example_gives_the_same_results_everywhere(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    examples = [*blocks(ROOT / 'docs/guides/algorithms.md')]
    code, text = (block.code for block in examples if 'damped' in block.code)
    (tmp_path / 'damped.py').write_text(code)
    (tmp_path / 'case.yaml').write_text(text + '\nvary: {seed: [1, 2]}\n')

    def command(*arguments):
        result = CliRunner().invoke(main, arguments)
        assert result.exit_code == 0, result.output
        return result.stdout

    def losses(folder):
        files = (tmp_path / folder).rglob('summary.json')
        return sorted(json.loads(file.read_text())['test_loss'] for file in files)

    report = command('check', 'damped.py')
    assert 'damped' in report
    assert 'The algorithm works with' in report
    arguments = ['case.yaml', '--plugin', 'damped.py', '--jobs', '2', '--out', 'file']
    command('run', *arguments, '--no-report')
    cell = (
        "import bosphorus\nbosphorus.run('case.yaml', plugins=[damped], jobs=2, out='notebook')\n"
    )
    subprocess.run([sys.executable, '-c', f'{code}\n{cell}{cell}'], check=True)
    assert len(losses('file')) == 2
    assert losses('notebook') == losses('file')


def test_the_code_hash_covers_both_programs_and_the_options(run_custom):
    def code_hash(algorithm):
        with use_plugins(functions=[algorithm]) as plugins:
            return plugins[-1].code[algorithm.__name__]

    def options_with(epochs):
        class Options(RoundOptions):
            def draw_epochs(self, node):
                return epochs

        Options.__module__ = '__main__'  # as in a notebook
        return Options

    algorithm = federated(RoundOptions, client=client)(custom)
    before = code_hash(algorithm)
    run_custom(algorithm, {})
    assert code_hash(algorithm) == before
    others = [
        federated(RoundOptions, client=one_epoch_client)(custom),
        federated(RoundOptions, client=client)(by_hand),
        federated(options_with(1), client=client)(custom),
        federated(options_with(2), client=client)(custom),
    ]
    assert len({before, *map(code_hash, others)}) == 5
