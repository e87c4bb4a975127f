"""Draw small random clusters with overlapping faults. Times are in ms, and rates in bytes per ms.

To add an option, write a function with `@option`. It has its own random stream, so the other
choices of each seed stay the same.
"""

from dataclasses import dataclass, replace
from math import inf
from random import Random

WORKERS = 4
STEP_TIME = 10
BANDWIDTH = 500
MAX_JITTER = 2
REROUTE_DELAY = 150
SPINE_FAILURE = 11.3

TOPOLOGIES = (
    *['star'] * 3,
    'tree',
    'dumbbell',
    'leaf_spine',
    'fat_tree',
    'ring',
    'complete',
    'gpu_nodes',
)
COLLECTIVES = (
    'auto',
    'ring',
    'tree',
    'direct',
    'butterfly',
    'halving_doubling',
    'double_binary_tree',
    'master_worker',
)
SYNC_OPTIONS = {'bsp': {}, 'asp': {}, 'ssp': {'staleness': 1}, 'backup': {'wait_for': 3}}
DATA_PARALLEL = (*['all_reduce', 'gossip'] * 2, 'ddp', 'fedavg', *SYNC_OPTIONS)
SPLIT_MODELS = {
    'pipeline': {'stages': 2, 'micro_batches': 2},
    'tensor_parallel': {},
    'model_parallel': {'placement': 'hash'},
}
PLANS = {'tensor_plan': {'tensor': 2}, 'pipeline_plan': {'pipeline': 2}}

PAUSES = ('device_down', 'crash')
CUTS = (*PAUSES, 'link_down', 'partition')
SLOWDOWNS = ('slow_link', 'slow_device')

OPTIONS = {}


@dataclass(frozen=True)
class Fault:
    """A fault of one host or of its links.

    If it is random, `at` is the mean uptime, and `until - at` the mean downtime.
    """

    kind: str
    host: int
    at: float
    until: float
    factor: float = 1
    is_random: bool = False


@dataclass(frozen=True)
class Draw:
    """The choices that make a scenario. All its durations are multiplied by `time_scale`."""

    seed: int
    training: str
    collective: str
    topology: str
    sharing: str
    latency: float
    faults: tuple[Fault, ...]
    options: tuple[str, ...] = ()
    time_scale: float = 1

    def time(self, milliseconds):
        return f'{milliseconds * self.time_scale} ms'

    def rate(self, bytes_per_millisecond):
        return f'{bytes_per_millisecond / self.time_scale} kB/s'

    def scenario(self):
        scenario = {
            'seed': self.seed,
            'stop': {'rounds': 5},
            'cluster': self._cluster(),
            'training': self._training(),
            **self._model(),
        }
        for name in self.options:
            _, settings_of = OPTIONS[name]
            for path, value in settings_of(self).items():
                assign(scenario, path, value)
        return scenario

    def _cluster(self):
        shape = {'workers': WORKERS, 'servers': int(self.training in (*SYNC_OPTIONS, 'fedavg'))}
        if self.topology == 'gpu_nodes':
            shape['gpus_per_node'] = 2
        device = {'speed': f'{64 / self.time_scale} Mflop/s'}
        if self.training in DATA_PARALLEL:
            device['step_time'] = self.time(STEP_TIME)
        return {
            'topology': {self.topology: shape},
            'sharing': self.sharing,
            'transport': 'ideal',
            'link': {'bandwidth': self.rate(BANDWIDTH), 'latency': self.time(self.latency)},
            'device': {'preset': 'A100'} if self.training in PLANS else device,
            'faults': [{fault.kind: self._fault_options(fault)} for fault in self.faults],
            'retransmit': {'timeout': self.time(8), 'max_timeout': self.time(32)},
        }

    def _fault_options(self, fault):
        if fault.kind == 'partition':
            options = {'nodes': [fault.host]}
        elif fault.kind in ('slow_link', 'link_down', 'loss'):
            options = {'links': f'{fault.host}-*'}
        else:
            options = {'devices': fault.host}
        if fault.kind in SLOWDOWNS:
            options['factor'] = fault.factor
        if fault.kind == 'loss':
            options['probability'] = fault.factor / 40
        if fault.is_random:
            return options | {'up': self.time(fault.at), 'down': self.time(fault.until - fault.at)}
        if fault.until < inf:
            options['until'] = self.time(fault.until)
        return options | {'at': self.time(fault.at)}

    def _training(self):
        has_crash = any(fault.kind == 'crash' for fault in self.faults)
        timeout = {'timeout': self.time(150)} if has_crash else {}
        if self.training in SYNC_OPTIONS:
            options = timeout if self.training == 'bsp' else SYNC_OPTIONS[self.training]
            return {'parameter_server': {'sync': {self.training: options}}}
        if self.training in ('all_reduce', *PLANS):
            return {'all_reduce': {'algorithm': self.collective, **timeout}}
        options = {'fedavg': {'local_steps': 1}, **SPLIT_MODELS}.get(self.training, timeout)
        return {self.training: options}

    def _model(self):
        if self.training in PLANS:
            shape = {'num_layers': 2, 'width': 8, 'heads': 2, 'vocabulary': 16, 'seq_length': 8}
            return {
                'learning': {'simulate_as': {'transformer': shape}},
                'parallelism': {**PLANS[self.training], 'data': 1, 'global_batch_size': 8},
            }
        model = {'mlp': {'hidden': [8, 8]}} if self.training in SPLIT_MODELS else 'linear'
        return {
            'learning': {'data': 'digits', 'model': model, 'optimizer': {'sgd': {'lr': 0.1}}},
            'evaluate': {'every': '5 rounds'},
        }


def assign(scenario, path, value):
    """Set a dotted key. A list is appended to the one that is there."""
    *sections, key = path.split('.')
    for section in sections:
        scenario = scenario.setdefault(section, {})
    scenario[key] = scenario.get(key, []) + value if isinstance(value, list) else value


def draw(seed):
    rng = Random(seed)
    drawn = Draw(
        seed=seed,
        training=rng.choice([*DATA_PARALLEL * 2, *SPLIT_MODELS, *PLANS]),
        collective=rng.choice(COLLECTIVES),
        topology=rng.choice(TOPOLOGIES),
        sharing=rng.choice(['fair', 'fair', 'fair', 'fifo', 'none']),
        latency=rng.choice([0.05, 0.5, 3]),
        faults=tuple(draw_fault(rng) for _ in range(rng.choice([0, 1, 1, 2, 2, 3, 3]))),
    )
    for name, (probability, settings_of) in OPTIONS.items():
        if Random(f'{seed} {name}').random() < probability and settings_of(drawn):
            drawn = replace(drawn, options=(*drawn.options, name))
    return drawn


def draw_fault(rng):
    kind = rng.choice([*SLOWDOWNS * 2, 'loss', *CUTS])
    at = round(rng.uniform(1, 50), 3)
    until = round(at + rng.uniform(1, 40), 3)
    fault = Fault(kind, rng.choice([1, 1, 2]), at, until, rng.choice([2, 5, 10]))
    if kind != 'partition' and rng.random() < 0.25:
        # A longer uptime lets a round finish between two crashes.
        extra = 150 if kind == 'crash' else 20
        return replace(fault, at=at + extra, until=until + extra, is_random=True)
    if kind in (*SLOWDOWNS, 'loss', 'crash') and rng.random() < 0.3:
        return replace(fault, until=inf)
    return fault


def option(probability=0.2):
    """Register a function from a `Draw` to settings by dotted key, or to None if none apply."""

    def register(settings_of):
        OPTIONS[settings_of.__name__] = probability, settings_of
        return settings_of

    return register


@option()
def tcp(drawn):
    return {'cluster.transport': 'tcp'}


@option()
def jitter(drawn):
    return {'cluster.link.jitter': {'uniform': {'low': '0 s', 'high': drawn.time(MAX_JITTER)}}}


@option()
def message_loss(drawn):
    return {'cluster.link.message_loss': 0.05}


@option()
def unequal_links(drawn):
    rates = {'low': drawn.rate(BANDWIDTH / 5), 'high': drawn.rate(BANDWIDTH * 5)}
    return {'cluster.link.bandwidth': {'uniform': rates}}


@option()
def slow_host_link(drawn):
    return {'cluster.overrides.links.2-*.bandwidth': drawn.rate(200)}


@option()
def slow_upload(drawn):
    return {'cluster.link.upload': drawn.rate(250)} if drawn.topology == 'star' else None


@option()
def reduce(drawn):
    return {'cluster.device.reduce': drawn.rate(1000)}


@option(0.35)
def eager(drawn):
    is_refused = drawn.sharing == 'fifo' or 'reduce' in drawn.options
    return None if is_refused else {'cluster.messaging': 'eager'}


@option(0.4)
def rendezvous(drawn):
    is_refused = drawn.sharing == 'fifo' or 'eager' in drawn.options
    return None if is_refused else {'cluster.messaging': 'rendezvous'}


@option(0.7)
def gloo_buckets(drawn):
    if 'rendezvous' not in drawn.options or drawn.training not in ('all_reduce', 'ddp'):
        return None
    key, value = ('bucket_cap_mb', 1e-5) if drawn.training == 'ddp' else ('buckets', 4)
    return {f'training.{drawn.training}.{key}': value, 'learning.model': {'mlp': {'hidden': [8]}}}


@option()
def slow_step(drawn):
    if drawn.training not in DATA_PARALLEL:
        return None
    return {'cluster.overrides.devices.2.step_time': drawn.time(2 * STEP_TIME)}


@option()
def slow_nodes(drawn):
    return {'cluster.stragglers': {'slow_nodes': {'factor': 3, 'nodes': [1]}}}


@option()
def random_stragglers(drawn):
    if 'slow_nodes' in drawn.options:
        return None
    intermittent = {'intermittent': {'factor': 3, 'up': drawn.time(20), 'down': drawn.time(10)}}
    return {'cluster.stragglers': intermittent if drawn.seed % 2 else {'exponential': {'mean': 1}}}


@option()
def long_direct_link(drawn):
    if drawn.topology not in ('ring', 'complete') or drawn.training in PLANS:
        return None
    return {
        'cluster.overrides.links.0-1.latency': drawn.time(6.1 * drawn.latency),
    }


@option(0.4)
def unequal_distances(drawn):
    if drawn.topology in ('ring', 'complete', 'gpu_nodes') or drawn.training in PLANS:
        return None
    return {'cluster.overrides.links.1-*.latency': drawn.time(drawn.latency + 4.3)}


@option(0.8)
def failed_spine(drawn):
    """One of two spines fails, until long after the run."""
    if drawn.topology != 'leaf_spine' or drawn.training in PLANS:
        return None
    hosts = WORKERS + (drawn.training in (*SYNC_OPTIONS, 'fedavg'))
    spine = hosts + -(-hosts // 2)
    fault = {'links': f'{spine}-*', 'at': drawn.time(SPINE_FAILURE), 'until': '1 h'}
    return {
        'cluster.topology.leaf_spine.hosts_per_leaf': 2,
        'cluster.topology.leaf_spine.spines': 2,
        'cluster.faults': [{'link_down': fault}],
    }


@option(0.4)
def in_network_reduction(drawn):
    has_switches = drawn.topology not in ('ring', 'complete')
    if drawn.training not in ('all_reduce', 'ddp') or not has_switches or 'tcp' in drawn.options:
        return None
    return {'cluster.in_network_reduction': True, f'training.{drawn.training}.algorithm': 'auto'}


@option(0.3)
def other_job(drawn):
    if drawn.sharing != 'fair' or drawn.training in PLANS:
        return None
    rng = Random(drawn.seed)
    job = {'nodes': rng.choice(['0..3', '1..2', [0, 3]]), 'bytes': '3.1 kB'}
    job['pause'] = drawn.time(rng.choice([0, 7.3]))
    job |= rng.choice([{}, {'at': drawn.time(12.7)}, {'at': '1 rounds', 'until': '3 rounds'}])
    return {'cluster.faults': [{'other_job': job}]}
