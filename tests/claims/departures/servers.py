"""Measure the departures of servers, all-reduce, compressors and federated algorithms.

Each line gives the mean and the range of the accuracy over three seeds, the time and the traffic.
"""

from contextlib import nullcontext
from importlib import import_module
from unittest.mock import patch

import numpy as np

from bosphorus.simulator.compression.largest import largest
from bosphorus.simulator.training.basics.clock_rule import ClockRule
from bosphorus.simulator.training.runtime.messaging.channel import Channel
from tests.claims.harness import train

SEEDS = range(3)
DELAYS = {'device': {'speed': '10 Mflop/s'}, 'stragglers': {'lognormal': {'sigma': 0.7}}}
MLP_ARRAYS = (64 * 32, 32, 32 * 10, 10)


def report(label, results):
    accuracy, seconds, traffic = np.array(results).T
    print(  # noqa: T201
        f'{label:32} {accuracy.mean():.3f} ({accuracy.min():.3f} to {accuracy.max():.3f}) '
        f'{seconds.mean():8.3g} s {traffic.mean():10.4g}'
    )


def measure(label, training, change=None, **setting):
    with change or nullcontext():
        outcomes = [train(training, seed=seed, **setting) for seed in SEEDS]
    report(label, [(outcome.accuracy, outcome.seconds, outcome.bytes) for outcome in outcomes])


def compare(name, training, change, **setting):
    measure(f'{name}: ours', training, **setting)
    measure(f'{name}: without departure', training, change, **setting)


def replace(module, name, value):
    return patch.object(import_module(f'bosphorus.simulator.{module}'), name, value)


def largest_per_layer(values, count):
    starts = np.cumsum([0, *MLP_ARRAYS])
    fraction = count / len(values)
    chosen = [
        start + largest(values[start : start + size], max(1, round(fraction * size)))
        for start, size in zip(starts, MLP_ARRAYS, strict=False)
    ]
    return np.concatenate(chosen)


def servers():
    for wait_for in (4, 'majority', 'solo'):
        eager = {'all_reduce': {'wait_for': wait_for, 'late': 'apply'}}
        measure(f'eager: wait_for {wait_for}', eager, rounds=120, cluster=DELAYS)

    for cache in (False, True):
        ssp = {'parameter_server': {'sync': {'ssp': {'staleness': 3, 'cache': cache}}}}
        measure(f'ssp: cache {cache}', ssp, rounds=120, servers=1, cluster=DELAYS)

    def zhang(collects, *, factor, **options):
        return ClockRule(collects, factor=lambda staleness: 1 / max(1, staleness), **options)

    damped = {'parameter_server': {'sync': {'asp': {'damped': True}}}}
    for workers in (4, 30):
        change = replace('training.algorithms.server.policies', 'ClockRule', zhang)
        learning = {'model': 'linear', 'optimizer': {'sgd': {'lr': 0.5}}}
        setting = {'workers': workers, 'servers': 1, 'rounds': 40, 'learning': learning}
        compare(f'asp, {workers}', damped, change, **setting)


def guanyu():
    adversary = {'workers': {'count': 2, 'attack': {'sign_flip': {'factor': 10}}}}
    learning = {'model': 'linear', 'optimizer': {'sgd': {'lr': 0.5}}}
    setting = {'workers': 9, 'servers': 6, 'learning': learning, 'adversary': adversary}
    for rule in ('median', 'multi_krum', 'brute'):
        measure(f'guanyu: {rule}', {'guanyu': {'aggregation': rule}}, **setting)


def compressors():
    def server(*stages):
        return {'parameter_server': {'compression': list(stages)}}

    setting = {'workers': 4, 'servers': 1, 'rounds': 300}
    sgd = {'optimizer': {'sgd': {'lr': 0.02}}}
    change = replace('compression.dgc', 'largest', largest_per_layer)
    compare('dgc', server({'dgc': {'fraction': 0.01}}), change, learning=sgd, **setting)
    measure('dgc: 0.1 %', server('dgc'), learning=sgd, **setting)
    measure('dgc: 0.1 %, warmup', server({'dgc': {'warmup': 8}}), learning=sgd, **setting)

    setting['rounds'] = 150
    top_k = {'top_k': {'fraction': 0.01}}
    scheduled = {
        'optimizer': {'sgd': {'lr': 0.02, 'momentum': 0.9}},
        'lr_schedule': {'step': {'every': 50, 'factor': 0.3}},
    }
    change = patch.object(
        Channel, 'residual_scale', lambda self, node, _: 0.3 ** ((node.round - 1) // 50)
    )
    compare('feedback', server(top_k, 'error_feedback'), change, learning=scheduled, **setting)

    feedback = import_module('bosphorus.simulator.compression.feedback')
    estimate_state = feedback.EstimateState
    ef21_apply = feedback.Compressor

    def whole_first(init, apply, *arguments, **options):
        def apply_from_the_vector(vector, state, rng):
            return apply(vector, state if state[0].any() else estimate_state(vector, state[1]), rng)

        return ef21_apply(init, apply_from_the_vector, *arguments, **options)

    full = {
        'model': 'linear',
        'partition': 'shards',
        'batch_size': 'full',
        'optimizer': {'sgd': {'lr': 0.2}},
    }
    change = replace('compression.feedback', 'Compressor', whole_first)
    compare('ef21', server({'top_k': {'fraction': 0.05}}, 'ef21'), change, learning=full, **setting)


def federated():
    unequal = {'model': 'linear', 'batch_size': 8, 'partition': {'dirichlet': {'alpha': 0.5}}}
    setting = {'workers': 20, 'servers': 1, 'rounds': 30, 'learning': unequal}
    for name, options in [
        ('fedavg', {}),
        ('fedavg', {'weighting': 'uniform'}),
        ('fedavg', {'clients_per_round': '10%'}),
        ('fedprox', {'clients_per_round': 10}),
        ('fedprox', {'clients_per_round': 10, 'sampling': 'by_size'}),
    ]:
        measure(f'{name} {[*options.values()]}', {name: {'local_steps': 10, **options}}, **setting)

    learning = {
        'model': 'linear',
        'partition': 'shards',
        'optimizer': {'sgd': {'lr': 0.02, 'momentum': 0.9}},
    }
    change = replace(
        'training.algorithms.federated.drift_correction',
        'effective_steps',
        lambda _, steps, __: steps,
    )
    setting = {'workers': 10, 'servers': 1, 'rounds': 20, 'learning': learning}
    compare('scaffold', {'scaffold': {'local_steps': 20}}, change, **setting)


if __name__ == '__main__':
    servers()
    guanyu()
    compressors()
    federated()
