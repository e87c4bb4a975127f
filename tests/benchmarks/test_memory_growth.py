"""The peak resident memory per participant, for a model of 5 million parameters on two cores."""

import os
import subprocess
import sys
from tempfile import TemporaryDirectory

import pytest

WIDTH = 2200
MODEL_BYTES = 4 * (65 * WIDTH + (WIDTH + 1) * (WIDTH + 10))
FEW, MANY = 4, 32
STEPS = {'local_steps': 2}
CASES = {  # the training, its optimizer, and the target in models per participant
    'fedavg': ({'fedavg': STEPS}, 'sgd', 0.3),
    'fedadam': ({'fedavg': STEPS | {'server_optimizer': {'adam': {'lr': 0.01}}}}, 'sgd', 0.3),
    'fedprox': ({'fedprox': STEPS}, 'sgd', 0.3),
    'private': ({'fedavg': STEPS | {'privacy': {'clip': 1, 'noise_multiplier': 0.01}}}, 'sgd', 0.3),
    'parameter_server': ('parameter_server', 'sgd', 0.3),
    'top_k': ({'fedavg': STEPS | {'compression': ['top_k']}}, 'sgd', 1.5),
    'diloco': ({'diloco': {'inner_steps': 2}}, 'adamw', 4.5),
}


def residual_module():
    from torch import nn

    class Residual(nn.Module):
        def __init__(self):
            super().__init__()
            self.first = nn.Linear(64, WIDTH)
            self.middle = nn.Linear(WIDTH, WIDTH)
            self.last = nn.Linear(WIDTH, 10)

        def forward(self, inputs):
            hidden = self.first(inputs.flatten(1)).relu()
            return self.last(hidden + self.middle(hidden).relu())

    return Residual()


def print_peak(case, model, workers):
    os.sched_setaffinity(0, sorted(os.sched_getaffinity(0))[:2])
    import bosphorus
    from bosphorus.simulator.host.memory import peak_memory

    training, optimizer, _ = CASES[case]
    scenario = {
        'stop': {'rounds': 3},
        'evaluate': {'every': '3 rounds'},
        'cluster': {'topology': {'star': {'workers': int(workers), 'servers': 1}}},
        'learning': {
            'data': 'digits',
            'model': residual_module if model == 'module' else {'mlp': {'hidden': [WIDTH, WIDTH]}},
            'batch_size': 4,
            'optimizer': {optimizer: {'lr': 0.001}},
        },
        'training': training,
    }
    with TemporaryDirectory() as out:
        bosphorus.run(scenario, out=out, progress=False, device='cpu')
    print(peak_memory())


@pytest.mark.skipif(sys.platform != 'linux', reason='It limits the cores of a process')
@pytest.mark.parametrize('model', ['built_in', 'module'])
@pytest.mark.parametrize('case', CASES)
def test_memory_per_participant(case, model):
    if model == 'module':
        pytest.importorskip('torch')
    command = [sys.executable, __file__, case, model]
    # The first run may compile kernels, which would raise its peak.
    _, few, many = (int(subprocess.check_output([*command, str(n)])) for n in (FEW, FEW, MANY))
    growth = (many - few) / (MANY - FEW) / MODEL_BYTES
    print(f'\n{case}, {model}: {growth:.2f} models per participant, {many / 1e6:.0f} MB in all')
    assert growth <= CASES[case][-1]


if __name__ == '__main__':
    print_peak(*sys.argv[1:])
