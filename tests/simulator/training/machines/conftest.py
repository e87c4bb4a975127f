"""Run scenarios on GPU nodes whose times have closed forms."""

import json
from itertools import count

import numpy as np
import pytest

from bosphorus.simulator.assembly.speeds import MULTI_GPU_SLOWDOWN
from bosphorus.simulator.recording import Identity, RunFolder
from bosphorus.simulator.runner import execute
from bosphorus.simulator.scenario.load import load_text
from tests.simulator.training.conftest import NO_TRACES

# A gradient has 100 MB, which takes 0.1 s on a link within a node and 1 s on a network card.
SCENARIO = """
stop: {rounds: 2}
cluster:
  topology:
    gpu_nodes:
      {workers: 8, gpus_per_node: 4, nic: per_node, intra_node_bandwidth: 1 GB/s,
       intra_node_latency: 0 s}
  link: {bandwidth: 100 MB/s, latency: 0 s}
  transport: ideal
  device: {step_time: STEP, speed: 1000000 Tflop/s}
learning:
  {data: digits, model: linear, optimizer: sgd, batch_size: 8, simulate_as: {parameters: 25M}}
training: all_reduce
""".replace('STEP', f'{0.3 / MULTI_GPU_SLOWDOWN} s')  # 300 ms among several GPUs


@pytest.fixture
def load():
    """Return a function that loads the scenario with overrides, and returns its run."""
    return lambda *sets: load_text(SCENARIO, sets=sets)[0]


@pytest.fixture
def run(tmp_path, load):
    """Return a function that runs the scenario, and returns its summary, step time and model."""
    numbers = count()

    def run_scenario(*sets):
        folder = tmp_path / str(next(numbers))
        with RunFolder(folder).writing(Identity('0' * 12, 'a', 'base', {}, 0, '')):
            summary = execute(load(f'record={json.dumps(NO_TRACES)}', *sets), folder)
        with np.load(folder / 'model.npz') as saved:
            model = saved['parameters']
        step = summary['simulated_seconds'] / summary['rounds']
        return {'warning_kinds': [], **summary, 'step': step, 'model': model, 'folder': folder}

    return run_scenario
