"""The host's time and transfers per round on an accelerator. See `host_share.py`."""

import json
import subprocess
import sys
from pathlib import Path

import pytest

from tests.benchmarks.timing import check_ratio

TIME_TARGETS = {'median': 4, 'nnm': 5, 'top_k': 4, 'fedavg': 3, 'gossip': 3}
"""In copies of the honest workers' vectors, at 3 million parameters."""


@pytest.mark.skipif(not Path('/proc/self/status').exists(), reason='It reads peak memory on Linux')
@pytest.mark.parametrize('case', TIME_TARGETS)
def test_the_host_does_not_keep_an_accelerator_waiting(case, torch):
    command = [sys.executable, '-m', 'tests.benchmarks.host_share', case]
    root = Path(__file__).parents[2]
    output = subprocess.run(command, cwd=root, stdout=subprocess.PIPE, check=True).stdout
    measured = json.loads(output.splitlines()[-1])
    print(f'\n{case}:', ', '.join(f'{name} {value:.2f}' for name, value in measured.items()))
    check_ratio('time relative to the copy', measured['time'], at_most=TIME_TARGETS[case])
    assert measured['up'] + measured['down'] < 0.01
