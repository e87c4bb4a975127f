"""A run that starts again resets the global variables of its plug-ins."""

import subprocess
import sys
from pathlib import Path

import pytest
import yaml
from click.testing import CliRunner

import bosphorus
from bosphorus.simulator.cli import main

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings('ignore::bosphorus.BosphorusWarning')]

PLUGIN = """
from bosphorus.plugin import algorithm

STATE = {'steps': 0}

def late(node):
    for done in node.rounds():
        STATE['steps'] = STATE['steps'] + 1
        gradient = (yield node.gradient(node.model)) * (1 / STATE['steps'])
        if done >= 3:
            gradient = yield node.all_reduce(gradient)
        node.apply(gradient)

BOSPHORUS = {'training': {'late': DECLARE(late)}}
"""
SCENARIO = {
    'stop': {'rounds': 6},
    'cluster': {
        'topology': {'star': {'workers': 2}},
        'device': {'speed': '1 Gflop/s'},
        # The first all-reduce changes how this earlier crash is recovered from.
        'faults': [{'crash': {'devices': 1, 'at': '0.1 ms', 'until': '0.2 ms'}}],
    },
    'learning': {'data': 'digits', 'model': 'linear', 'optimizer': 'sgd'},
    'training': 'late',
}


def test_a_late_collective_gives_the_result_of_a_declared_one(tmp_path):
    def final_loss(name, declare):
        plugin = tmp_path / f'{name}.py'
        plugin.write_text(PLUGIN.replace('DECLARE', declare))
        results = bosphorus.run(SCENARIO, plugins=[plugin], out=tmp_path / name, progress=False)
        return results.totals().test_loss.item()

    declared = final_loss('declared', "algorithm(uses=['gradient', 'all_reduce', 'apply'])")
    assert final_loss('detected', 'algorithm') == declared


def test_a_script_that_cannot_be_reset_is_told_of_the_restart(tmp_path):
    script = tmp_path / 'script.py'
    run = f"bosphorus.run({SCENARIO} | {{'training': algorithm(late)}}, out={str(tmp_path)!r})"
    script.write_text(f'import bosphorus\n{PLUGIN.partition("BOSPHORUS")[0]}\n{run}')
    result = subprocess.run([sys.executable, script], capture_output=True, text=True, check=False)
    assert result.returncode
    assert '`late` reads `STATE`' in result.stderr
    assert 'or this run before it had to start again' in result.stderr


# It fails if it finds the steps of an earlier run or attempt.
GUARDED = PLUGIN.replace(
    '    for done in',
    "    assert node.now or node.id or not STATE['late'], 'not reset'\n    for done in",
).replace("{'steps': 0}", "{'steps': 0, 'late': False}")
GUARDED = GUARDED.replace('done >= 3:\n', "done >= 3:\n            STATE['late'] = True\n")


@pytest.mark.parametrize('command', ['check', 'dry run'])
def test_trial_runs_and_their_restarts_reset_a_plugin(tmp_path, monkeypatch, command):
    monkeypatch.chdir(tmp_path)
    source = GUARDED.replace('DECLARE', 'algorithm').replace('(node):', '(node):\n    """SGD."""')
    Path('late.py').write_text(source)
    Path('late.yaml').write_text(yaml.safe_dump(SCENARIO))
    arguments = ['run', 'late.yaml', '--plugin', 'late.py', '--dry-run']
    result = CliRunner().invoke(main, ['check', 'late.py'] if command == 'check' else arguments)
    assert 'not reset' not in result.output + str(result.exception)
    assert result.exit_code == 0, result.output
