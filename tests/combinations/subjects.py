"""The algorithms under test.

Every training algorithm, gossip protocol and synchronization mode in the registry is a subject. One
that is not listed here is tested with its default options, and its step size is measured.
"""

from dataclasses import replace

import numpy as np

from bosphorus.simulator.contracts.optimum.features import FEATURES, NOISY
from bosphorus.simulator.contracts.optimum.problem import WORKERS
from bosphorus.simulator.contracts.optimum.setup import Subject
from bosphorus.simulator.registry import CLOCKS, KINDS, PROTOCOLS


def server(servers=1, gain=1.0, races=False, adjust=None, **options):
    is_bsp = 'sync' not in options
    return Subject(
        'parameter_server',
        options,
        servers,
        gain=gain,
        rounds=NOISY if races else 0,
        races=races,
        applies_gradients=True,
        timeout=('sync', 'bsp', 'timeout') if is_bsp else (),
        adjust=adjust,
    )


def all_reduce(races=False, **options):
    rounds = NOISY if races else 0
    return Subject(
        'all_reduce', options, gain=1.0, rounds=rounds, races=races, applies_gradients=True
    )


def gossip(protocol, overlay='ring', gain=1.0, rounds=0, **options):
    options = {'protocol': {protocol: options}, 'overlay': overlay}
    return Subject('gossip', options, gain=gain, rounds=rounds)


def racing(subject, **changes):
    return replace(subject, races=True, rounds=NOISY, timeout=(), **changes)


def random_walk(protocol):
    """Return a protocol of gossip learning, in which models take random walks."""
    return racing(gossip(protocol, 'complete', gain=0.45), adjust=lengthen_period)


def federated(name, servers=1, gain=1.0, **options):
    return Subject(name, options, servers, gain=gain, objective=options.get('weighting'))


def lengthen_period(setup):
    """Leave time for compressing and merging, which the default period does not."""
    [options] = setup.options['protocol'].values()
    options['period'] = setup.seconds(4 * setup.steps)


def ignore_step_counts(setup):
    """Expect equal weights with `local_epochs`, because the peers track their mean gradients."""
    present = np.array([worker not in setup.absent for worker in range(WORKERS)])
    if 'local_epochs' in setup.options:
        setup.promised_weights = lambda: present / present.sum()


def scale_failover(setup):
    setup.options['failover'] = setup.seconds(1)


def slow_down_server(setup):
    """Make the server too slow to keep up with the workers."""
    setup.slowdowns[WORKERS] = 4


def share_gpu_nodes(setup):
    """Put the workers and the servers on two GPU nodes."""
    nodes = {'gpus_per_node': WORKERS // 2, 'nic': 1, 'colocate_servers': True}
    setup.cluster['topology'] = {'gpu_nodes': setup.cluster['topology']['star'] | nodes}


def share_two_nodes(setup):
    nodes = {'gpus_per_node': WORKERS // 2, 'nic': 1}
    setup.cluster['topology'] = {'gpu_nodes': setup.cluster['topology']['star'] | nodes}


def give_workers_two_gpus(setup):
    nodes = {'workers': 2 * WORKERS, 'gpus_per_node': 2, 'nic': 1}
    setup.cluster['topology'] = {'gpu_nodes': setup.cluster['topology']['star'] | nodes}
    setup.cluster['worker_per_node'] = True


def limit_input_rate(setup):
    """Put the workers on two GPU nodes, which take longer to load a batch than to compute it."""
    share_two_nodes(setup)
    setup.cluster['topology']['gpu_nodes']['input_samples_per_second'] = 10 / setup.second


def keep_edge_weights(setup):
    """Expect the cloud to weight an edge server by all of its clients, including absent ones."""
    setup.strata = setup.subject.servers - 1


def average_own_optima(setup):
    """Expect the mean of the workers' own optima, which no curvature or step count changes."""
    present = np.array([worker not in setup.absent for worker in range(WORKERS)])
    weight_decay = setup.optimizer_options.get('weight_decay', 0.0)
    optima = [setup.problem.optimum(own, weight_decay) for own in np.eye(WORKERS)[present]]
    setup.promised_prediction = lambda: np.mean(optima, axis=0)


def keep_all_data(setup):
    """Expect the pooled data to include that of absent clients."""
    setup.absent.clear()


def take_signs(setup):
    """Decay the learning rate, without which sign steps keep circling the optimum."""
    setup.scale_free = True
    if 'lr_schedule' not in setup.learning:
        FEATURES['schedule'].enable(setup)


# The defaults of Streaming DiLoCo, SparseLoCo, Gauntlet and DeMo (4-bit rounding, leaking error
# feedback, a mean over senders) are biased by design, so they are replaced here.
UNBIASED_SPARSE = {'compression': ['two_bit', 'error_feedback'], 'sparse_average': 'all'}
FLOAT16 = ['float16']

LISTED = {
    'bsp': server(),
    'sharded': server(2, shards=3),
    'replicas': server(2, replicas=1, adjust=scale_failover),
    'ssp': server(sync={'ssp': {'staleness': 2}}),
    'asp': server(races=True, gain=6, sync='asp'),
    'asp_buffer': server(races=True, gain=6, sync='asp', buffer=3),
    'busy_server': server(races=True, gain=6, sync='asp', buffer=3, adjust=slow_down_server),
    'backup': server(races=True, sync={'backup': {'wait_for': 4}}),
    'all_reduce': all_reduce(),
    'buckets': all_reduce(buckets=2, algorithm='tree'),
    'ddp': replace(all_reduce(), algorithm='ddp'),
    'partial': all_reduce(races=True, wait_for=5),
    'partial_late': all_reduce(races=True, wait_for=5, late='apply'),
    'gather': all_reduce(exchange='gather', compression=FLOAT16),
    'merge': all_reduce(exchange='merge', compression=FLOAT16),
    'scatter': all_reduce(exchange='scatter', compression=FLOAT16),
    'dpsgd': gossip('dpsgd'),
    'choco': gossip('choco'),
    'gradient_tracking': replace(gossip('gradient_tracking'), adjust=ignore_step_counts),
    'd2': replace(gossip('d2'), timeout=()),
    'relay_sgd': replace(gossip('relay_sgd', 'star', gain=0.6), timeout=()),
    'epidemic': gossip('epidemic', 'complete', rounds=NOISY, receivers=2),
    'push_sum': gossip('push_sum', 'random_out', rounds=NOISY),
    'pairwise': racing(gossip('pairwise')),
    'push': random_walk('push'),
    'pull': random_walk('pull'),
    'push_pull': random_walk('push_pull'),
    'guanyu': Subject(
        'guanyu',
        {'aggregation': 'mean', 'byzantine': {'workers': 0}},
        servers=3,
        gain=1.0,
        applies_gradients=True,
    ),
    'diloco': Subject('diloco', steps=2, gain=7, rounds=NOISY),
    'streaming': Subject(
        'streaming_diloco', {'fragments': 2, 'compression': ['int8']}, steps=4, gain=1.4
    ),
    'decoupled': racing(
        Subject('decoupled_diloco', {'fragments': 2, 'quorum': 3}, servers=1, steps=4, gain=7)
    ),
    'sparse_loco': Subject('sparse_loco', UNBIASED_SPARSE, steps=2, gain=1.0),
    'noloco': Subject('noloco', steps=2, gain=1.4),
    'demo': Subject(
        'demo',
        {'compression': [], 'sparse_average': 'all'},
        gain=2,
        applies_gradients=True,
        adjust=take_signs,
    ),
    'moshpit': Subject('moshpit', steps=2, gain=1.0),
    'btard': Subject('btard', {'radius': 1e5}, gain=1.0, rounds=NOISY, applies_gradients=True),
    'gauntlet': Subject(
        'gauntlet', {**UNBIASED_SPARSE, 'tries': 2, 'samples': 4}, servers=1, steps=2, gain=1.0
    ),
    'fedavg': federated('fedavg'),
    'fedprox': federated('fedprox', mu=0.1),
    'ditto': federated('ditto'),
    'fednova': federated('fednova'),
    'scaffold': federated('scaffold'),
    'fedbuff': racing(federated('fedbuff', gain=0.6, buffer_size=3)),
    'fedbuff_bounded': racing(federated('fedbuff', gain=0.6, buffer_size=3, max_staleness=3)),
    'fedasync': racing(federated('fedasync', gain=0.11)),
    'hierarchy': replace(federated('hierarchical_fedavg', 3, gain=2), adjust=keep_edge_weights),
    'local': Subject('local', gain=1.0, adjust=average_own_optima),
    'centralized': Subject('centralized', servers=1, gain=WORKERS, adjust=keep_all_data),
    'pipeline': Subject('pipeline', {'stages': 1, 'micro_batches': 2}, applies_gradients=True),
    'tensor_parallel': Subject('tensor_parallel', {'degree': 1}, applies_gradients=True),
    'ssp_cache': server(sync={'ssp': {'staleness': 2, 'cache': True}}),
    'overlap_dpsgd': gossip('dpsgd', overlap=True),
    'backup_cancel': server(races=True, sync={'backup': {'wait_for': 4, 'late': 'cancel'}}),
    'solo': all_reduce(races=True, wait_for='solo', late='apply'),
    'majority': all_reduce(wait_for='majority', late='apply'),
}

VARIATIONS = {'overlap_dpsgd', 'ssp_cache', 'backup_cancel', 'solo', 'majority', 'fedbuff_bounded'}
"""Subjects that differ from another only in when they send, so they meet fewer features."""

VARIATION_FEATURES = {
    *('local_steps', 'top_k', 'down_top_k', 'adam', 'schedule', 'slow_worker', 'message_loss'),
    *('crash', 'churn', 'leave', 'attacker', 'flood'),
}

NOT_TESTED = {
    'single_worker': 'It trains on one shard, so there are no workers to weight.',
    'model_parallel': 'It trains on one shard, so there are no workers to weight.',
}


def with_defaults(listed):
    """Add a subject for each registered algorithm, protocol and mode that *listed* lacks."""
    subjects = dict(listed)
    covered = {subject.algorithm for subject in listed.values()} | NOT_TESTED.keys()
    for name in KINDS:
        properties = KINDS.entry(name).properties
        if properties.learns and not properties.timeless and name not in covered:
            subjects[name] = Subject(name, servers=1)
    for name in PROTOCOLS:
        subjects.setdefault(name, gossip(name, gain=None))
    for name in CLOCKS:
        subjects.setdefault(name, server(gain=None, sync=name))
    return subjects


SUBJECTS = with_defaults(LISTED)

PLAIN = {'outer_optimizer': {'sgd': {'lr': 1.0}}}
UNIFORM_MATRIX = np.full((WORKERS, WORKERS), 1 / WORKERS).tolist()
UNSTREAMED = {'fragments': 1, 'fragment_sync_delay': 0, 'fragment_update_alpha': 0}

SPECIAL_CASES = {
    'ssp_0': server(sync={'ssp': {'staleness': 0}}),
    'backup_all': server(sync={'backup': {'wait_for': WORKERS}}),
    'machine_sums': server(adjust=share_gpu_nodes),
    'server_buckets': server(2, buckets=2, adjust=share_gpu_nodes),
    'between_nodes': replace(
        all_reduce(algorithm='hierarchical', compression=['identity']), adjust=share_two_nodes
    ),
    'node_all_reduce': replace(all_reduce(buckets=2), adjust=give_workers_two_gpus),
    'slow_loading': server(adjust=limit_input_rate),
    'node_bsp': server(adjust=give_workers_two_gpus),
    'complete_dpsgd': gossip('dpsgd', 'complete'),
    'sample_dpsgd': gossip('dpsgd', 'complete', weights='samples'),
    'number_dpsgd': gossip('dpsgd', 'complete', weights=1 / WORKERS),
    'matrix_dpsgd': gossip('dpsgd', 'complete', weights=UNIFORM_MATRIX),
    'complete_choco': gossip('choco', 'complete', consensus_step=1),
    'complete_epidemic': gossip('epidemic', 'complete', receivers=WORKERS - 1),
    'complete_push_sum': gossip('push_sum', 'complete'),
    'plain_btard': Subject('btard', {'radius': 1e5, 'validators': 0}, applies_gradients=True),
    'plain_diloco': Subject('diloco', PLAIN),
    'plain_moshpit': Subject('moshpit', {'side': WORKERS, 'axes': 1}),
    'plain_noloco': Subject('noloco', {'group': WORKERS, 'momentum': 0, 'lr': 1, 'pull': 1}),
    'plain_streaming': Subject(
        'streaming_diloco', {**UNSTREAMED, 'compression': [], 'exchange': 'auto', **PLAIN}
    ),
    'uniform_fedavg': federated('fedavg', weighting='uniform'),
    'fedprox_0': federated('fedprox', mu=0),
    'full_fedbuff': federated('fedbuff', buffer_size=WORKERS),
    'one_edge': federated('hierarchical_fedavg', 2, gain=2, edge_rounds=2),
    'two_edges': federated('hierarchical_fedavg', 3, edge_rounds=1),
}
"""Settings in which one algorithm reduces to another. They are used only in comparisons."""
