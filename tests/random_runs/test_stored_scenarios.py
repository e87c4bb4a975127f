"""A run's `scenario.yaml`, which spells out every default, gives the results of that run.

`BOSPHORUS_TEST_SCENARIOS` sets five times the number of scenarios, as for `test_equal_terms`.
A failure prints its scenario.
"""

import json
import os
from dataclasses import replace

import pytest

import bosphorus
from bosphorus.simulator.results.settings import without
from bosphorus.simulator.scenario.load import load
from bosphorus.simulator.scenario.tools.attack_controls import control_runs
from bosphorus.simulator.scenario.tools.changes import changed_runs
from tests.random_runs.scenarios import WORKERS, Dice, draws
from tests.random_runs.test_random_runs import INTERNAL_ERROR
from tests.simulator.resume.conftest import assert_same_results

pytestmark = [
    pytest.mark.slow,
    pytest.mark.filterwarnings('ignore::bosphorus.BosphorusWarning'),
]

COUNT = int(os.environ.get('BOSPHORUS_TEST_SCENARIOS', '1000')) // 5
OPTIONAL = (
    *('evaluate', 'record', 'learning.partition'),
    *('cluster.link.bandwidth', 'cluster.link.latency', 'cluster.transport', 'cluster.retransmit'),
)
# Their defaults follow from the topology, the latency or a preset.
CLUSTERS = [
    {},
    {'link': {'latency': '20 ms'}},
    {'link': {'message_loss': 0.02}},
    {'overrides': {'devices': {2: {'speed': '100 Mflop/s'}}}},
    {'overrides': {'devices': {2: {'preset': 'a100_80gb'}}}},
    {'stragglers': 'lognormal'},
]
TOPOLOGIES = [*3 * ['star'], 'gpu_nodes', 'fat_tree']


def scenario_of(drawn, dice):
    """Return a short scenario that leaves a random part of its settings to the defaults."""
    drawn = drawn if dice.chance('may have a fault', 0.5) else replace(drawn, fault=None)
    scenario = drawn.scenario(attack=drawn.attack if dice.chance('is attacked', 0.6) else 'none')
    for key in OPTIONAL:
        scenario = without(scenario, key) if dice.chance(key, 0.6) else scenario
    topology = {dice.pick('topology', TOPOLOGIES): {'workers': WORKERS, 'servers': drawn.servers}}
    cluster = scenario['cluster'] | {'topology': topology} | dice.pick('cluster', CLUSTERS)
    return scenario | {'name': 'study', 'stop': {'rounds': 4}, 'cluster': cluster}


def run_first_accepted(seed, tmp_path):
    """Return a scenario file and the folder of its run."""
    file = tmp_path / 'study.yaml'
    for attempt, drawn in enumerate(draws(seed)):
        file.write_text(json.dumps(scenario_of(drawn, Dice(f'stored/{seed}/{attempt}'))))
        print(file.read_text())  # noqa: T201 - pytest shows it after a failure
        try:
            return file, bosphorus.run(file, out=tmp_path / 'first', progress=False).folders[0]
        except bosphorus.BosphorusError as error:
            if INTERNAL_ERROR.search(str(error)):
                raise
    return pytest.fail('Every scenario was rejected.')


def derived_scenarios(file):
    """Return the runs of `--what-if` for a file, including the controls of an attack."""
    [spec] = load(file)
    runs = [*control_runs(spec), *changed_runs(spec, 'time_to_accuracy').values()]
    return [run.resolved for run in runs]


@pytest.mark.parametrize('seed', range(COUNT))
def test_a_stored_scenario_gives_the_stored_results(seed, tmp_path):
    file, folder = run_first_accepted(seed, tmp_path)
    stored = folder / 'scenario.yaml'
    [again] = bosphorus.run(stored, out=tmp_path / 'again', progress=False).folders
    assert_same_results(again, folder)
    assert (again / stored.name).read_text() == stored.read_text()
    assert derived_scenarios(stored) == derived_scenarios(file)
