"""Time a round of each work on a GPU, in Bosphorus and in its peers. `make gpu` runs this.

python -m tests.benchmarks.gpu [--device cuda] [WORK ...]

On the device `standin`, the works are shrunk, and the times mean nothing.
"""

import gc
import warnings
from argparse import ArgumentParser
from importlib import import_module
from importlib.util import find_spec
from statistics import median
from time import perf_counter

import numpy as np
import torch

from tests.benchmarks.gpu.tools import PEERS, in_bosphorus, in_plain_loop
from tests.benchmarks.gpu.works import WORKS

TARGET = 2


def milliseconds_per_round(tool, work, arrays, device):
    """Return the median wall time of the rounds after the first, which prepares the kernels."""
    ends = []

    def round_done():
        torch.zeros(1, device=device).item()  # waits for the device
        ends.append(perf_counter())

    with warnings.catch_warnings(action='ignore'):
        tool(work, arrays, device, round_done)
    gc.collect()
    assert len(ends) == work.rounds
    return 1e3 * median(np.diff(ends))


def compare(work, device):
    """Return the time of a round in each tool that has *work* and is installed."""
    tools = {'bosphorus': in_bosphorus, 'loop': in_plain_loop}
    package, tool = PEERS.get(work.kind, ('', None))
    if tool and device != 'standin' and find_spec(package):
        tools[package] = tool
    arrays = work.data()
    return {name: milliseconds_per_round(tools[name], work, arrays, device) for name in tools}


def main(arguments=None):
    parser = ArgumentParser(description=__doc__)
    parser.add_argument('--device', default='cuda')
    parser.add_argument('works', nargs='*', default=[*WORKS])
    options = parser.parse_args(arguments)
    if options.device == 'standin':
        import_module('tests.standin_device')
    print(f'Milliseconds per round on {options.device}, with PyTorch {torch.__version__}')
    for name in options.works:
        work = WORKS[name].shrunk() if options.device == 'standin' else WORKS[name]
        times = compare(work, options.device)
        columns = ''.join(f'{tool:>11} {time:7.1f}' for tool, time in times.items())
        own = times.pop('bosphorus')
        speedup = min(times.values()) / own
        verdict = 'met' if speedup >= TARGET else 'MISSED'
        print(f'{name:<19}{columns:<57}  speedup {speedup:4.2f} ({verdict})', flush=True)


if __name__ == '__main__':
    main()
