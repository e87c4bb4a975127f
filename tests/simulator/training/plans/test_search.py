"""`bosphorus plan`, against simulating every candidate."""

import json
from pathlib import Path

import pytest
from click.testing import CliRunner

from bosphorus.simulator.assembly.cluster import build_cluster_setup
from bosphorus.simulator.assembly.deployment import deployment_of
from bosphorus.simulator.assembly.predictions import predict_metrics
from bosphorus.simulator.assembly.setup import build_run_info
from bosphorus.simulator.cli import main
from bosphorus.simulator.scenario.load import load, load_text
from bosphorus.simulator.scenario.tools.planning import best_plans, load_open_scenario
from bosphorus.simulator.training.basics.gpus.layout import Layout
from bosphorus.simulator.training.plans.search import lower_bound

OPEN = """
stop: {steps: 1}
cluster:
  topology: {gpu_nodes: {workers: 8, gpus_per_node: 4}}
  link: {bandwidth: 100 Gb/s, latency: 2 us}
  device: a100_40gb
learning: {simulate_as: gpt3_7b}
parallelism: {global_batch_size: 16}
"""


@pytest.fixture
def file(tmp_path):
    path = tmp_path / 'open.yaml'
    path.write_text(OPEN)
    return path


def plan(file, *sets):
    options = [part for setting in sets for part in ('--set', setting)]
    return CliRunner().invoke(main, ['plan', str(file), '--json', '--top', '3', *options])


@pytest.mark.slow
def test_pruning_keeps_the_ranking_of_the_exhaustive_search(file):
    scenario = load_open_scenario(file, ['parallelism.global_batch_size=8'])
    pruned, exhaustive = (best_plans(scenario, top)[0] for top in (5, 10**6))
    assert pruned.simulated < exhaustive.simulated == exhaustive.fitting
    assert [entry.plan for entry in pruned.ranking] == [
        entry.plan for entry in exhaustive.ranking[:5]
    ]
    world = build_cluster_setup(scenario.cluster, 0)
    deployment = deployment_of(scenario, world.graph, world.network, world.devices)
    for candidate, step in exhaustive.ranking:
        layout = Layout(deployment.layout(0).gpus, candidate)
        assert lower_bound(deployment, candidate, layout) <= step.seconds * (1 + 1e-6)


def test_the_search_tries_experts_and_context_and_stays_exact(file):
    model = {'num_layers': 2, 'hidden_size': 1024, 'num_heads': 8, 'vocab_size': 1024}
    model |= {'seq_length': 8192, 'experts': 4, 'top_k': 2}
    fixed = {'global_batch_size': 8, 'tensor': 1, 'micro_batch_size': 1, 'recompute': 'none'}
    sets = [f'learning.simulate_as={json.dumps({"transformer": model})}']
    scenario = load_open_scenario(file, [*sets, f'parallelism={json.dumps(fixed)}'])
    pruned, exhaustive = (best_plans(scenario, top)[0] for top in (3, 10**6))
    assert pruned.ranking == exhaustive.ranking[:3]
    assert pruned.simulated < exhaustive.simulated
    degrees = {(entry.plan.context, entry.plan.expert) for entry in exhaustive.ranking}
    assert degrees == {(context, expert) for context in (1, 2) for expert in (1, 2, 4)}


def test_given_keys_stay_fixed_and_the_best_plan_runs_as_ranked(file):
    result = plan(file, 'parallelism.tensor=2', 'parallelism.micro_batch_size=1')
    plans = json.loads(result.stdout)['plans']
    speeds = [entry['tokens_per_second'] for entry in plans]
    assert len(plans) == 3
    assert speeds == sorted(speeds, reverse=True)
    assert {entry['parallelism']['tensor'] for entry in plans} == {2}
    (spec,) = load_text(OPEN, sets=[f'parallelism={json.dumps(plans[0]["parallelism"])}'])
    figures = predict_metrics(spec.scenario, build_run_info(spec.scenario))
    assert figures['step_seconds'] == pytest.approx(plans[0]['step_seconds'])
    assert figures['peak_memory'] == pytest.approx(plans[0]['peak_memory_bytes'])


@pytest.mark.parametrize(
    ('sets', 'expected'),
    [
        (['learning.simulate_as=gpt3_175b', 'parallelism.pipeline=1'], 'The smallest requires'),
        (['parallelism.tensor=3'], "does not divide the cluster's 8 GPUs"),
        (['parallelism.micro_batch_size=5'], 'No valid parallelism plan exists for 8 GPUs'),
    ],
)
def test_no_plan_is_an_error_with_the_reason(file, sets, expected):
    result = plan(file, *sets)
    assert result.exit_code == 2
    assert expected in result.stderr


@pytest.mark.slow
def test_the_search_finds_the_shipped_best_plan():
    path = Path(__file__).parents[4] / 'scenarios' / 'parallelism' / 'llama3_70b.yaml'
    [best] = best_plans(load_open_scenario(path), 1)[0].ranking
    shipped = load(path)[0].scenario
    seconds = predict_metrics(shipped, build_run_info(shipped))['step_seconds']
    assert seconds == pytest.approx(best.step.seconds, rel=0.02)
