"""Old names cost nothing in a program that does not use them."""

import subprocess
import sys

import pytest

PROGRAM = """
import sys
import bosphorus

def count_compatibility_calls(training, rounds):
    calls = []

    def record(frame, event, _):
        module = frame.f_globals.get('__name__', '')
        if event == 'call' and module.startswith(('simulator.compatibility', 'simulator.aliases')):
            calls.append(frame.f_code.co_name)

    scenario = {
        'stop': {'rounds': rounds},
        'cluster': {'topology': {'star': {'workers': 3, 'servers': 1}}},
        'learning': {'data': 'xor', 'model': 'linear', 'batch': 1, 'optimizer': 'sgd'},
        'training': training,
    }
    sys.setprofile(record if rounds > 1 else None)
    bosphorus.run(scenario, out=sys.argv[1], progress=False)
    sys.setprofile(None)
    return len(calls)

for training in ('all_reduce', 'parameter_server', 'gossip'):
    _, short, long = (count_compatibility_calls(training, rounds) for rounds in (1, 2, 6))
    assert 0 < long <= short, (training, short, long)
"""


@pytest.mark.slow
def test_compatibility_calls_do_not_grow_with_the_rounds(tmp_path):
    """Runs in a new process, because importing a former module installs its wrappers."""
    command = [sys.executable, '-c', PROGRAM, str(tmp_path)]
    result = subprocess.run(command, capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stderr
