"""Generate long timing-only runs, and compare each with the run that simulates all its rounds."""

from collections.abc import Mapping
from math import isclose
from numbers import Real

import numpy as np

import bosphorus

TOLERANCE = 1e-4
OF_THE_SIMULATOR = ('wall_seconds', 'messages_per_wall_second', 'skipped_rounds')
TRAININGS = [
    'all_reduce',
    {'all_reduce': {'algorithm': 'tree'}},
    {'all_reduce': {'algorithm': 'auto', 'timeout': '1 s'}},
    {'all_reduce': {'compression': ['float16']}},
    {'all_reduce': {'compression': ['powersgd', 'error_feedback']}},
    {'ddp': {'buckets': 3}},
    {'diloco': {'inner_steps': 3}},
    {'sparse_loco': {'inner_steps': 2}},
    'demo',
]
MODEL = {'num_layers': 2, 'hidden_size': 256, 'num_heads': 4, 'seq_length': 512, 'vocab_size': 512}


def simulate(scenario, folder, **sections):
    return bosphorus.run(scenario | sections, out=folder, progress=False, jobs=1)


def generate(seed, folder):
    """Return a scenario of 120 to 300 rounds. Two of three have a plan."""
    rng = np.random.default_rng(seed)

    def pick(*options):
        return options[rng.integers(len(options))]

    has_plan, workers = seed % 3 < 2, pick(2, 3, 4)
    transport = pick('ideal', 'tcp', 'tcp')
    link = {'bandwidth': pick('1 Gb/s', '25 Gb/s'), 'latency': pick('5 us', '200 us', '5 ms')}
    if transport == 'tcp':
        link['packet_loss'] = pick(0.0, 0.0, 1e-5, 1e-3)
    cluster = {
        'topology': {'gpu_nodes': {'workers': 2 * workers, 'gpus_per_node': 2, 'nic': 1}},
        'link': link,
        'transport': transport,
        'device': 'A100',
        'stragglers': pick('none', {'slow_nodes': {'nodes': [2], 'factor': 1.5}}),
    }
    scenario = {
        'cluster': cluster,
        'learning': {'simulate_as': {'transformer': MODEL}},
        'training': TRAININGS[seed // 3 % len(TRAININGS)],
    }
    if has_plan:
        scenario['parallelism'] = {'data': 2, 'global_batch_size': 16 * workers}
    else:
        cluster |= pick({}, {'worker_per_node': True}, {'topology': {'star': {'workers': 4}}})
    short = simulate(scenario, folder, stop={'rounds': 6}).runs[0].summary
    rounds, seconds = int(rng.integers(120, 300)), short['simulated_seconds'] / 6

    def time(low, high):
        return f'{rng.uniform(low, high) * seconds} s'

    scenario['stop'] = pick(
        {'rounds': rounds},
        {'tokens': rounds * short['tokens'] // 6 - 1},
        {'time': time(rounds, rounds + 1)},
    )
    window = {'at': time(20, 50), 'until': time(51, 90)}
    faults = [
        [],
        [{'crash': {'devices': 2, **window}}],
        [{'slow_device': {'devices': 0, 'factor': 3, **window}}],
        [{'device_down': {'devices': 2, 'at': '40 rounds', 'until': time(500, 510)}}],
    ][: 3 if 'time' in scenario['stop'] else 4]
    if has_plan and (every := pick('', '1 steps', '7 steps', '40 steps', time(5, 30), 'auto')):
        scenario['checkpoint'] = {'every': every, 'save': pick(time(0.5, 3), '1 s')}
        failures = [{'node_failures': {'mtbf': time(400, 800), 'repair': time(1, 20)}}]
        everyone = [{'crash': {'devices': [*range(2 * workers)], **window}}]
        faults = [failures] if every == 'auto' else [*faults, failures, everyone]
    cluster['faults'] = pick(*faults)
    cluster['sharing'] = pick('fair', 'fair', 'fifo', 'none')
    scenario['record'] = {'messages': has_plan or not cluster['faults']}
    return scenario


def totals(results):
    """Return the summary, the tables' totals and the causes."""
    [run] = results.runs
    summary = {key: value for key, value in run.summary.items() if key not in OF_THE_SIMULATOR}
    # Of several messages with this latency, the clock's rounding decides which one is named.
    summary['places'] = summary['places'] | {'p99_message_latency': ''}
    rounds, traffic, spans = map(run.table, ('rounds', 'traffic', 'spans'))
    spans = spans[spans['activity'] != 'wait']
    return {
        'summary': summary,
        'hosts': run.table('hosts').to_dict(),
        'links': run.table('links').to_dict(),
        'rounds': rounds[['samples', 'bytes']].sum().to_dict() | {'last': rounds['round'].max()},
        'traffic': traffic['bytes'].sum(),
        'work': (spans['end_ns'] - spans['start_ns']).groupby(spans['device']).sum().to_dict(),
        'causes': results.time_by_cause().select_dtypes('number').dropna().to_dict(),
    }


def differences(found, expected, place=''):
    """Yield the places at which two nested values differ."""
    if isinstance(expected, Mapping) and isinstance(found, Mapping):
        for key in {*found, *expected}:
            yield from differences(found.get(key), expected.get(key), f'{place}/{key}')
    elif isinstance(expected, list) and isinstance(found, list):
        yield from differences(dict(enumerate(found)), dict(enumerate(expected)), place)
    elif isinstance(expected, Real) and isinstance(found, Real):
        if not isclose(found, expected, rel_tol=TOLERANCE, abs_tol=1e-8):
            yield f'{place}: {found} instead of {expected}'
    elif found != expected:
        yield f'{place}: {found!r} instead of {expected!r}'


def compare(scenario, folder):
    """Return the number of skipped rounds, and the differences from the full run."""
    skipping = simulate(scenario, folder)
    full = simulate(scenario, folder, record=scenario.get('record', {}) | {'all_rounds': True})
    assert 'skipped_rounds' not in full.runs[0].summary
    skipped = skipping.runs[0].summary.get('skipped_rounds', 0)
    return skipped, sorted(differences(totals(skipping), totals(full)))
