"""Generate scenarios that mix causes, and rerun them with the named causes made negligible.

`python -m tests.analysis.causes.generated FIRST LAST` tries other seeds than the test does.
"""

from __future__ import annotations

import sys
import tempfile
import warnings
from random import Random
from typing import NamedTuple

import bosphorus
from bosphorus.analysis.reading.load import load
from bosphorus.analysis.report.study import Study
from bosphorus.analysis.report.summary.causes.cause import cause_sentence

ALGORITHMS = {
    'ring': {'all_reduce': {'algorithm': 'ring'}},
    'tree': {'all_reduce': {'algorithm': 'tree'}},
    'slices': {'all_reduce': {'buckets': 3}},
    'ddp': {'ddp': {'bucket_cap_mb': 0.001}},
    'top-k': {'all_reduce': {'compression': ['top_k']}},
    'server': {'parameter_server': {}},
    'layers': {'parameter_server': {'buckets': 'layers'}},
    'backup': {'parameter_server': {'sync': {'backup': {'wait_for': 3}}}},
    'asp': {'parameter_server': {'sync': 'asp'}},
    'ssp': {'parameter_server': {'sync': {'ssp': {'staleness': 1}}}},
    'median': {'parameter_server': {'aggregation': 'median'}},
    'dpsgd': {'gossip': {'protocol': 'dpsgd'}},
    'pairwise': {'gossip': {'protocol': 'pairwise'}},
    'push-sum': {'gossip': {'protocol': 'push_sum'}},
    'fedavg': {'fedavg': {'local_steps': 2}},
    'sampled': {'fedavg': {'local_steps': 3, 'clients_per_round': 3}},
}
CAUSES = (
    'computing',
    'slow worker',
    'latency',
    'bandwidth',
    'aggregation',
    'compression',
    'outage',
    'more work',
)
NEGLIGIBLE = 1e-3


def generate(seed, without=()):
    """Return a scenario in which each cause takes on the order of a millisecond per round."""
    random = Random(seed)

    def scale(cause):
        return 10 ** random.uniform(-0.8, 0.8) * (NEGLIGIBLE if cause in without else 1)

    workers = random.choice([4, 6, 8])
    topology = random.choice(['star', 'star', 'dumbbell'])
    cluster = {
        'topology': {topology: {'workers': workers, 'servers': 1}},
        'link': {
            'bandwidth': f'{600 / scale("bandwidth"):f} Mb/s',
            'latency': f'{100 * scale("latency"):f} us',
        },
        'device': {
            'step_time': f'{scale("computing"):f} ms',
            'speed': f'{0.3 / scale("aggregation"):f} Gflop/s',
        },
        'transport': 'ideal',  # links without the cause `bandwidth` exceed 100 Gb/s
    }
    slow_node = {'slow_nodes': {'nodes': [random.randrange(4)], 'factor': random.uniform(2, 8)}}
    stragglers = random.choice(['none', slow_node, slow_node, {'lognormal': {'sigma': 0.7}}])
    if 'slow worker' not in without:
        cluster['stragglers'] = stragglers
    outage = {'devices': [1], 'at': '2 ms', 'until': f'{random.randint(10, 80)} ms'}
    if random.random() < 0.12 and 'outage' not in without:
        cluster['faults'] = [{'device_down': outage}]
    first = [*ALGORITHMS][seed % len(ALGORITHMS)]
    others = random.sample([name for name in ALGORITHMS if name != first], random.choice([0, 1, 1]))
    variants = {name: {'training': ALGORITHMS[name]} for name in (first, *others)}
    if 'top-k' in variants:
        times = {'encode_time': f'{2 * scale("compression"):f} ms'}
        variants['top-k'] = {'training': {'all_reduce': ALGORITHMS['top-k']['all_reduce'] | times}}
    if 'more work' in without:
        for variant in variants.values():
            if 'fedavg' in variant['training']:
                variant['training'] = {'fedavg': variant['training']['fedavg'] | {'local_steps': 1}}
    return {
        'stop': {'rounds': 10},
        'evaluate': {'every': '10 rounds'},
        'compare': {'by': 'time_per_round'},
        'cluster': cluster,
        'learning': {'data': 'digits', 'model': 'mlp', 'optimizer': {'sgd': {'lr': 0.01}}},
        'variants': variants,
    }


class Outcome(NamedTuple):
    sentence: str
    named: list[str]
    closed: float  # fraction of the gap, or of the round


def run_experiment(seed, folder):
    """Read the causes from a scenario's sentence, and measure what their removal changes."""

    def simulate(scenario):
        with warnings.catch_warnings(action='ignore'):
            results = bosphorus.run(scenario, out=folder, progress=False)
        times = [run.summary['simulated_seconds'] for run in results.runs]
        return results, times

    results, before = simulate(generate(seed))
    sentence = cause_sentence(Study.of(load(list(results.folders)))).striptags()
    named = [cause for cause in CAUSES if cause in sentence]
    if not named:
        return Outcome(sentence, named, 0.0)
    _, after = simulate(generate(seed, named) | {'record': {'messages': False, 'spans': False}})
    if len(before) == 1 or 'takes about' in sentence:
        return Outcome(sentence, named, 1 - max(after) / max(before))
    return Outcome(sentence, named, 1 - (after[0] - after[1]) / (before[0] - before[1]))


if __name__ == '__main__':
    for number in range(int(sys.argv[1]), int(sys.argv[2]) + 1):
        with tempfile.TemporaryDirectory() as temporary:
            outcome = run_experiment(number, temporary)
        sys.stdout.write(f'{number} {outcome.closed:.2f} {outcome.sentence}\n')
