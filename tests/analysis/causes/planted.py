"""Plant one cause in a compute-bound study, and read the causes that its report names."""

from __future__ import annotations

import re
import warnings
from copy import deepcopy
from pathlib import Path
from typing import NamedTuple

import bosphorus
from bosphorus.analysis.causes.limits import limited_by, pace
from bosphorus.analysis.groups import group
from bosphorus.analysis.reading.load import load
from bosphorus.analysis.report.study import Study
from bosphorus.analysis.report.summary.causes.cause import cause_sentence

PLUGIN = Path(__file__).parents[3] / 'scenarios/own/my_collective.py'
WORKERS = 8
SLOW_GPU, SLOW_HOST = 3, 4  # host 4 is the first of its node, so its card carries every collective
STRENGTHS = (1, 3, 9, 27, 81)

CLUSTERS = {  # GPUs per node, or None for a star; and the transport
    'star': (None, 'ideal'),
    'star+tcp': (None, 'tcp'),
    '1x8': (8, 'ideal'),
    '2x4': (4, 'ideal'),
    '2x4+tcp': (4, 'tcp'),
}


def all_reduce(algorithm, **options):
    return {'training': {'all_reduce': {'algorithm': algorithm, **options}}}


def server(**options):
    return {'training': {'parameter_server': options}}


def plan(**degrees):
    batches = {'global_batch_size': 256, 'micro_batch_size': 32}
    return {'learning': {'simulate_as': 'gpt2'}, 'parallelism': batches | degrees}


def collective(algorithm):
    options = {'algorithm': algorithm, 'bytes': '100 MB', 'work': '75 Tflop', 'repeat': 5}
    return {'training': {'collective': options}, 'learning': None, 'stop': None}


SYNCHRONOUS = {
    'ddp': {'training': {'ddp': {}}},
    'auto': all_reduce('auto'),
    'ring': all_reduce('ring'),
    'tree': all_reduce('tree'),
    'hierarchical': all_reduce('hierarchical'),
    'server': server(),
    'dpsgd': {'training': {'gossip': {'overlay': 'ring'}}},
    'diloco': {'training': {'diloco': {'inner_steps': 2}}},
    'zero': plan(zero=2),
}
ASYNCHRONOUS = {
    'asp': server(sync='asp'),
    'ssp': server(sync={'ssp': {'staleness': 1}}),
    'pairwise': {'training': {'gossip': {'protocol': 'pairwise', 'overlay': 'ring'}}},
    'push_sum': {'training': {'gossip': {'protocol': 'push_sum', 'overlay': 'ring'}}},
}
FURTHER_METHODS = {
    'plug-in': all_reduce('my_collective'),
    'ring buckets': all_reduce('ring', buckets=4),
    'auto layers': all_reduce('auto', buckets='layers'),
    'node workers': all_reduce('ring') | {'cluster': {'worker_per_node': True}},
    'bare auto': collective('auto'),
    'bare ring': collective('ring'),
    'tensor': plan(tensor=2),
    'pipeline': plan(pipeline=2, micro_batch_size=4),
    'one pipeline': plan(pipeline=4, tensor=2, micro_batch_size=4),
    'two plans': plan(data=4) | {'training': {'diloco': {'inner_steps': 2}}},
}
METHODS = SYNCHRONOUS | ASYNCHRONOUS | FURTHER_METHODS

PLANTS = {  # the cause that a report must name
    'slow device': 'slow',
    'random stragglers': 'slow',
    'slow link': 'bandwidth',
    'slow server link': 'bandwidth',
    'bandwidth': 'bandwidth',
    'latency': 'latency',
    'crash': 'outage',
    'compression': 'compression',
}
FURTHER_PLANTS = {
    'older GPU': 'slow',
    'delay': 'slow',
    'random delay': 'slow',
    'throttled device': 'slow',
    'degraded link': 'bandwidth',
}
NOUNS = {
    'slow': r'slow (workers?|GPUs?)',
    'stages': r'unequal stages|overloaded stage',
    'bandwidth': r'bandwidth|\blinks?\b|the network',
    'latency': r'latency',
    'window': r'window',
    'outage': r'outage|failures|downtime',
    'timeout': r'fixed delays',
    'compression': r'compression',
    'aggregation': r'aggregation',
    'communication': r'-parallel communication|pipeline communication|synchronization',
    'other': r'data loading|more data|lost messages|checkpoint|other job|more work|overlap|bubble',
}
# SSP stalls without a worker, and push-sum rejects compressors.
_IMPOSSIBLE = (('ssp', 'crash'), ('push_sum', 'compression'))
_AT_ONE_DEVICE = ('slow device', 'older GPU', 'delay', 'throttled device')


class Cell(NamedTuple):
    cluster: str
    method: str
    plant: str

    @property
    def is_plan(self):
        return 'parallelism' in METHODS[self.method]

    @property
    def has_server(self):
        return 'parameter_server' in METHODS[self.method].get('training', ())

    @property
    def exists(self):
        """Whether the method runs on the cluster, and has something to plant the cause in."""
        gpus_per_node, _ = CLUSTERS[self.cluster]
        if self.method == 'node workers' and gpus_per_node != 4:
            return False
        if self.is_plan and not gpus_per_node:
            return False
        if (self.method, self.plant) in _IMPOSSIBLE:
            return False
        if self == ('1x8', 'hierarchical', 'compression'):  # it compresses only between nodes
            return False
        if self.plant in ('crash', 'compression'):
            return not self.is_plan and not self.method.startswith('bare')
        return self.has_server or self.plant != 'slow server link'

    @property
    def true_causes(self):
        cause = (PLANTS | FURTHER_PLANTS)[self.plant]
        if cause == 'outage':
            return {cause, 'timeout'}  # the survivors wait for their timeout
        if cause == 'latency' and CLUSTERS[self.cluster][1] == 'tcp' and not self.is_plan:
            return {cause, 'window'}  # a connection sends one window per round trip
        # A plan has one word for the latency and the bandwidth of each of its dimensions.
        return {'communication'} if self.is_plan and cause != 'slow' else {cause}

    @property
    def place(self):
        """The only device or link that a report may name, or None."""
        if self.plant in _AT_ONE_DEVICE:
            return f'slow {"GPU" if self.is_plan else "worker"} {SLOW_GPU}'
        if self.plant in ('slow link', 'degraded link'):
            return f"host {SLOW_HOST}'s link"
        is_at_server = self.has_server and self.plant in ('slow server link', 'bandwidth')
        return "the server's link" if is_at_server else None

    @property
    def requires_place(self):
        """Whether a report must name the `place`. A plan does not name links."""
        return self.plant in _AT_ONE_DEVICE if self.is_plan else self.place is not None


def healthy_scenario(cell):
    """Return a study in which computing takes at least 0.4 s per round, and most of the round."""
    gpus_per_node, transport = CLUSTERS[cell.cluster]
    hosts = {'workers': WORKERS, 'servers': int(cell.has_server)}
    nodes = {'gpu_nodes': hosts | {'gpus_per_node': gpus_per_node, 'nic': 'per_gpu'}}
    method = deepcopy(METHODS[cell.method])
    star_device = {'speed': '160 Tflop/s'} if 'bare' in cell.method else {'step_time': '480 ms'}
    cluster = {
        'topology': nodes if gpus_per_node else {'star': hosts},
        'transport': transport,
        'link': {'bandwidth': '100 Gb/s', 'latency': '5 us'},
        'device': 'A100' if gpus_per_node else star_device,
    }
    scenario = {
        'stop': {'rounds': _rounds(cell)},
        'learning': {'simulate_as': 'resnet50', 'batch_size': 512},
        **method,
        'cluster': cluster | method.get('cluster', {}),
    }
    if cell.plant == 'compression':
        _training_options(scenario)['compression'] = ['float16']
    if cell.plant == 'crash':
        options = _training_options(scenario)
        if cell.method == 'server':
            options['sync'] = {'bsp': {'timeout': '8 s'}}
        elif not cell.has_server:
            options['timeout'] = '8 s'
    return {key: value for key, value in scenario.items() if value is not None}


def _rounds(cell):
    """Return enough rounds for a steady state, and for a significant gap between random times."""
    is_random, is_asynchronous = 'random' in cell.plant, cell.method in ASYNCHRONOUS
    if cell.method == 'pairwise' or (is_random and is_asynchronous):
        return 60
    return 20 if is_random or is_asynchronous else 5


def _training_options(scenario):
    [options] = scenario['training'].values()
    return options


def planted_scenario(cell, strength):
    scenario = healthy_scenario(cell)
    cluster = scenario['cluster']
    [topology] = cluster['topology'].values()
    rate, seconds = f'{1000 / strength:f} Mb/s', f'{1.5 * strength} s'
    if cell.plant == 'compression':
        _training_options(scenario)['encode_time'] = seconds
    elif cell.plant in ('bandwidth', 'latency'):
        is_inside = cell.cluster == '1x8' and not cell.has_server  # only NVLink carries traffic
        links, prefix = (topology, 'intra_node_') if is_inside else (cluster['link'], '')
        links[prefix + cell.plant] = rate if cell.plant == 'bandwidth' else f'{20 * strength} ms'
    else:
        cluster |= _disturbances(cell, strength, rate, seconds)[cell.plant]
    return scenario


def _disturbances(cell, strength, rate, seconds):
    """Return the keys of `cluster` for each cause that is a straggler, a fault or an override."""
    has_gpus = CLUSTERS[cell.cluster][0] is not None
    older = {'preset': 'V100', 'memory': '80 GiB'} if has_gpus else {}
    if strength > 1 or not has_gpus:
        older['speed'] = f'{0.3 / strength:f} Gflop/s'
    link, at_start = _link_of(cell, SLOW_HOST), {'at': '0.1 s'}
    stragglers = {
        'slow device': {'slow_nodes': {'nodes': [SLOW_GPU], 'factor': 3 * strength}},
        'random stragglers': {'lognormal': {'sigma': min(3.0, 0.9 + 0.1 * strength)}},
        'delay': {'per_step': {'delay': seconds, 'nodes': [SLOW_GPU]}},
        'random delay': {'per_step': {'delay': {'exponential': {'mean': seconds}}}},
    }
    faults = {
        'throttled device': {
            'slow_device': {'devices': SLOW_GPU, 'factor': 4 * strength} | at_start
        },
        'degraded link': {'slow_link': {'links': link, 'factor': 300 * strength} | at_start},
        'crash': {'crash': {'devices': SLOW_GPU, 'at': '1.2 s'}},
    }
    overrides = {
        'older GPU': {'devices': {str(SLOW_GPU): older}},
        'slow link': {'links': {link: {'bandwidth': rate}}},
        'slow server link': {'links': {_link_of(cell, WORKERS): {'bandwidth': rate}}},
    }
    return (
        {plant: {'stragglers': straggler} for plant, straggler in stragglers.items()}
        | {plant: {'faults': [fault]} for plant, fault in faults.items()}
        | {plant: {'overrides': override} for plant, override in overrides.items()}
    )


def _link_of(cell, host):
    """Return the name of the link over which *host* sends."""
    gpus_per_node, _ = CLUSTERS[cell.cluster]
    hosts = WORKERS + cell.has_server
    if not gpus_per_node or (cell.cluster == '1x8' and not cell.has_server):
        return f'{host}-{hosts}'
    return f'{host}-{hosts + WORKERS // gpus_per_node}'  # the switch after those of the nodes


class Outcome(NamedTuple):
    """How much longer the planted round is, and the texts of the report."""

    slowdown: float
    limit: str
    sentence: str
    healthy_limit: str


def run_cell(cell, folder):
    """Strengthen the cause until it doubles the round, or no longer lengthens it."""

    def simulate(name, scenario):
        with warnings.catch_warnings(action='ignore'):
            results = bosphorus.run(
                scenario | {'variants': {name: {}}},
                out=folder,
                plugins=[PLUGIN] if cell.method == 'plug-in' else [],
                progress=False,
                jobs=1,
            )
        [run] = results.runs
        return run.folder, pace(group([run])[0], 'time_per_round').seconds

    healthy, before = simulate('healthy', healthy_scenario(cell))
    slowdown = 1.0
    for strength in STRENGTHS[: 1 if cell.plant == 'crash' else None]:
        planted, after = simulate('planted', planted_scenario(cell, strength))
        has_leveled_off = slowdown > 1.05 and after / before < 1.05 * slowdown
        slowdown = after / before
        if slowdown >= 2 or has_leveled_off:
            break
    study = Study.of(load([healthy, planted]))
    limits = {g.label: limited_by(g, 'time_per_round') for g in study.groups}
    sentence = cause_sentence(study).striptags()
    return Outcome(slowdown, limits['planted'], sentence, limits['healthy'])


def named_causes(text):
    """Return the causes other than computing that *text* names."""
    return {cause for cause, pattern in NOUNS.items() if re.search(pattern, text)}


def named_places(text):
    return set(re.findall(r"slow (?:workers?|GPUs?) \d+|host \d+'s link|the server's link", text))
