"""The checks, the predictions and the run are built in one place, and agree."""

from dataclasses import fields

import pytest

import bosphorus
from bosphorus.plugin import algorithm
from bosphorus.simulator.assembly.cluster import reuse_clusters
from bosphorus.simulator.assembly.run_info import samples_per_round
from bosphorus.simulator.assembly.setup import build_setup
from bosphorus.simulator.diagnostics.errors import ScenarioError
from bosphorus.simulator.registry.plugins import use_plugins
from bosphorus.simulator.scenario import load_text
from bosphorus.simulator.seeds import Seeds
from bosphorus.simulator.training import RunInfo

OWN = '''
from bosphorus.plugin import algorithm


@algorithm
def mine(node, *, steps: list[int] = (1, 2)):
    """Train for other steps on each worker."""
    for _ in node.rounds():
        node.model = yield node.train(node.model, steps[node.id])


BOSPHORUS = {'training': {'mine': mine}}
'''


def test_non_numeric_local_steps_leave_the_round_count_unknown(tmp_path, runs):
    (tmp_path / 'mine.py').write_text(OWN)
    sets = ['training=mine', 'stop={rounds: null, epochs: 2}']
    with use_plugins([tmp_path / 'mine.py']):
        [spec] = runs(sets=sets, checks=lambda _: ())
        setup = build_setup(spec.scenario)
        assert samples_per_round(spec.scenario, setup.learning) == 0
        assert setup.info.rounds is None


def test_every_callback_sees_the_same_run_info(tmp_path):
    seen = {}

    def observe(callback, result):
        def record(info, **_):
            seen.setdefault(callback, []).append(
                (
                    info.workers,
                    info.byzantine,
                    info.byzantine_at,
                    info.optimizer.name,
                    info.parameters,
                    info.batch,
                    info.rounds,
                    info.moments,
                    info.bandwidth,
                )
            )
            return result

        return record

    @algorithm(
        uses=('gradient', 'all_reduce', 'apply'),
        check=observe('check', ()),
        predict=observe('predict', {}),
        promises=observe('promises', {}),
    )
    def plain_sgd(node):
        """Average the gradients."""
        for _ in node.rounds():
            gradient = yield node.gradient(node.model)
            node.apply((yield node.all_reduce(gradient)))

    scenario = {
        'stop': {'rounds': 2},
        'cluster': {'topology': {'star': {'workers': 8}}, 'link': {'bandwidth': '8 Mb/s'}},
        'learning': {'data': 'digits', 'model': 'linear', 'optimizer': 'adam', 'batch_size': 4},
        'training': 'plain_sgd',
        'adversary': {'workers': {'nodes': [2, 5], 'attack': 'sign_flip'}},
    }
    bosphorus.run(scenario, out=tmp_path, plugins=[plain_sgd], progress=False, jobs=1)
    expected = {(8, 2, (2, 5), 'adam', 64 * 10 + 10, 4, 2, 2, 1e6)}
    assert {callback: set(calls) for callback, calls in seen.items()} == dict.fromkeys(
        ('check', 'predict', 'promises'), expected
    )


def test_the_builder_sets_every_field_of_the_run_info(runs):
    info = build_setup(runs()[0].scenario).info
    unset = {field.name for field in fields(RunInfo)} - {*vars(info), *vars(type(info))}
    assert not unset, 'Fill these in simulator/assembly/run_info.py'


def test_a_run_never_shares_its_network_with_the_checks(runs):
    scenario = runs()[0].scenario
    with reuse_clusters():
        checked = build_setup(scenario).cluster.network
        assert build_setup(scenario).cluster.network is checked
        assert build_setup(scenario, Seeds(scenario.seed)).cluster.network is not checked


GROUPS = """
stop: {rounds: 1}
cluster: {topology: {gpu_nodes: {workers: 64}}, device: h100_80gb}
parallelism: {tensor: TENSOR, data: 1, global_batch_size: 512}
learning: {data: digits, model: linear, optimizer: sgd, simulate_as: llama_7b}
training: {all_reduce: {aggregation: trimmed_mean}}
adversary: {ranks: {fraction: 0.25, attack: sign_flip}}
"""


def test_the_default_f_counts_groups_of_gpus_as_the_adversary_does():
    [spec] = load_text(GROUPS.replace('TENSOR', '8'))
    assert spec.scenario.training.options['aggregation'].options['f'] == 2  # of 8 workers


def test_an_invalid_plan_is_reported_although_f_has_no_value():
    with pytest.raises(ScenarioError, match='does not divide'):
        load_text(GROUPS.replace('TENSOR', '7'))
