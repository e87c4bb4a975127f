"""Measure the host's share of a round whose gradients are computed on the stand-in device.

H is the bytes of the honest workers' vectors. The unit of time is one copy of H into preallocated
memory, measured between the rounds of the same run. The device's arithmetic and the transfers are
not timed, but the fresh pages that a download fills are. The stand-in stays in the process, so
import this module only in a process of its own.

    python -m tests.benchmarks.host_share median 11.2e6
"""

import sys
from importlib import import_module
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from time import process_time, thread_time

import numpy as np
import pytest
import torch
from torch import nn

import bosphorus
from bosphorus.simulator.training.measurement.progress.scoreboard import Scoreboard
from tests import standin_device as standin

NNM = {'nearest_neighbor_mixing': {'rule': 'trimmed_mean'}}
CASES = {  # workers, attackers, training
    'median': (25, 5, {'parameter_server': {'aggregation': 'median', 'worker_momentum': 0.9}}),
    'nnm': (25, 5, {'parameter_server': {'aggregation': NNM, 'worker_momentum': 0.9}}),
    'top_k': (8, 0, {'all_reduce': {'compression': ['top_k', 'error_feedback']}}),
    'fedavg': (10, 0, {'fedavg': {'local_steps': 2}}),
    'gossip': (16, 0, {'gossip': {'overlay': 'ring'}}),
}
ROUNDS = 12
PAGE_BYTES = 4096
MAX_COPY_BYTES = 2**28  # the time of a larger H is extrapolated, to save memory


class Wide(nn.Module):
    """A class of the user's own, as every ResNet is. `nn.Sequential` takes a cheaper path."""

    def __init__(self, width):
        super().__init__()
        self.first = nn.Linear(64, width)
        self.hidden = nn.Linear(width, width)
        self.last = nn.Linear(width, 10)

    def forward(self, images):
        return self.last(self.hidden(self.first(images.flatten(1)).relu()).relu())


class Yardstick:
    """Times copies of the honest workers' vectors."""

    def __init__(self, honest, length):
        rows = max(1, min(honest, MAX_COPY_BYTES // (4 * length)))
        self._source = np.ones((rows, length), np.float32)
        self._target = np.ones((rows, length), np.float32)
        self.bytes = 4 * honest * length
        self.seconds = []

    def sample(self):
        start = thread_time()
        for source, target in zip(self._source, self._target, strict=True):
            np.copyto(target, source)
        self.seconds.append((thread_time() - start) * self.bytes / self._source.nbytes)


class HostClock:
    """The CPU time outside the stand-in's operations."""

    def __init__(self):
        self._excluded = 0.0
        self._is_paused = False
        standin._everything._destroy()
        standin._aten._destroy()
        self._libraries = torch.library.Library('_', 'IMPL'), torch.library.Library('aten', 'IMPL')
        self._libraries[0].fallback(self._run, 'PrivateUse1')
        self._libraries[1].impl('_copy_from', self._copy, 'PrivateUse1')

    def untimed(self, function, /, *args, **kwargs):
        if self._is_paused:
            return function(*args, **kwargs)
        self._is_paused = True
        start = thread_time()
        try:
            return function(*args, **kwargs)
        finally:
            self._excluded += thread_time() - start
            self._is_paused = False

    def read(self):
        """Return the time, and the bytes uploaded and downloaded."""
        return [
            process_time() - self._excluded,
            standin.TRAFFIC['uploaded'],
            standin.TRAFFIC['downloaded'],
        ]

    def _run(self, operation, *args, **kwargs):
        return self.untimed(standin.run, operation, *args, **kwargs)

    def _copy(self, source, target, non_blocking=False):
        if not standin.is_remote(target) and target.is_contiguous():
            target.detach().view(-1)[:: PAGE_BYTES // target.element_size()] = 0
        return self.untimed(standin.copy_from, source, target)


def memory_bytes(field):
    return 1024 * int(Path('/proc/self/status').read_text().partition(f'{field}:')[2].split()[0])


def scenario(case, width):
    workers, attackers, training = CASES[case]
    adversary = {'adversary': {'workers': {'count': attackers, 'attack': 'alie'}}}
    return {
        'stop': {'rounds': ROUNDS},
        'evaluate': {'every': '1000 rounds'},
        'cluster': {'topology': {'star': {'workers': workers, 'servers': 1}}},
        'learning': {
            'data': 'digits',
            'model': lambda: Wide(width),
            'batch_size': 2,
            'optimizer': {'sgd': {'lr': 0.001}},
        },
        'training': training,
        **(adversary if attackers else {}),
    }


def measure(case, parameters=3e6):
    """Return the figures of a steady round.

    `seconds` and `time` are the CPU time. `up` and `down` are the transfers, and `peak` is the
    resident memory above that of the libraries, with that of the stand-in, all in H.
    """
    workers, attackers, _ = CASES[case]
    width = round((parameters + 38**2) ** 0.5 - 38)
    for library in (
        'torch._dynamo',
        'bosphorus.simulator.runner',
        'bosphorus.simulator.learning.models.kernels.updates',
    ):
        import_module(library)
    yardstick = Yardstick(workers - attackers, width * (width + 76) + 10)
    clock = HostClock()
    readings = []
    round_done = Scoreboard.round_done

    def between_rounds(*args, **kwargs):
        round_done(*args, **kwargs)
        clock.untimed(yardstick.sample)
        readings.append(clock.read())

    before = memory_bytes('VmRSS')
    with TemporaryDirectory() as out, pytest.MonkeyPatch.context() as patch:
        patch.setattr(Scoreboard, 'round_done', between_rounds)
        results = bosphorus.run(
            scenario(case, width), out=out, progress=False, jobs=1, device='standin'
        )
    assert not results.failed
    rounds = np.diff(readings, axis=0)
    # A lazy gradient can be computed in a neighboring round, so the cheapest would be too cheap.
    seconds, *moved = np.median(rounds, axis=0)
    up, down = np.array(moved) / yardstick.bytes
    return {
        'seconds': seconds,
        'time': seconds / median(yardstick.seconds),
        'up': up,
        'down': down,
        'peak': (memory_bytes('VmHWM') - before) / yardstick.bytes,
    }


if __name__ == '__main__':
    import json

    print(json.dumps(measure(sys.argv[1], *map(float, sys.argv[2:]))))
