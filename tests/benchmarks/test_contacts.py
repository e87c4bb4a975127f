"""The CPU time of FedAvg on a contact plan, by the number of satellites."""

from pathlib import Path
from runpy import run_path
from time import process_time

import numpy as np

import bosphorus
from tests.benchmarks.timing import check_ratio

PLANS = run_path(str(Path(__file__).parents[2] / 'docs/_tools/contact_plans.py'))


def fedavg_seconds(folder, planes, per_plane):
    """Return the CPU seconds of 48 simulated hours, with the reading of the plan."""
    plan = folder / f'{planes}x{per_plane}.csv'
    plan.write_text(PLANS['constellation'](planes, per_plane, hours=48), 'utf-8')
    inputs = np.random.default_rng(0).standard_normal((20_000, 64)).astype('float32')
    labels = inputs[:, :10].argmax(axis=1)
    file = {'path': str(plan), 'servers': ['ground'], 'switches': [*PLANS['STATIONS']]}
    scenario = {
        'stop': {'time': '48 h'},
        'cluster': {'topology': {'file': file}, 'device': {'step_time': '10 s'}},
        'learning': {
            'data': (inputs[1000:], labels[1000:], inputs[:1000], labels[:1000]),
            'model': 'linear',
            'batch_size': 8,
            'optimizer': 'sgd',
        },
        'training': {'fedavg': {'clients_per_round': 1.0, 'local_steps': 10}},
    }
    start = process_time()
    [run] = bosphorus.run(scenario, out=folder / plan.stem, progress=False).runs
    seconds = process_time() - start
    contacts, rounds = run.rows('contacts') // 2, run.summary['rounds']
    print(f'{planes * per_plane} satellites, {contacts} contacts, {rounds} rounds: {seconds:.1f} s')
    return seconds


def test_ten_times_the_satellites_cost_at_most_fifteen_times_as_much(tmp_path):
    fedavg_seconds(tmp_path, 2, 2)  # loads the kernel
    small, large = fedavg_seconds(tmp_path, 10, 19), fedavg_seconds(tmp_path, 50, 38)
    check_ratio('1,900 satellites against 190', large / small, at_most=15)
