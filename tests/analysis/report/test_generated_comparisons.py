"""The verdict of a generated comparison survives changes that must not affect it.

An unfair comparison gets its caveat, and a fair one gets none.
Set `BOSPHORUS_TEST_SEED` to generate other comparisons.
"""

import os
import random
import re
from dataclasses import replace
from math import inf

import numpy as np
import pytest

import bosphorus
from bosphorus.analysis.groups import group
from bosphorus.analysis.metrics import curve
from bosphorus.analysis.report.remarks import REMARKS, Place, Premise, caveat_line, notes
from bosphorus.analysis.report.study import Study
from bosphorus.analysis.report.summary.headline import answer_of, headline
from bosphorus.plugin import RuleProperties, coded

pytestmark = pytest.mark.filterwarnings('ignore::bosphorus.BosphorusWarning')

SEED = os.environ.get('BOSPHORUS_TEST_SEED', '0')
LONGER = 10
SECONDS = 0.06
TOP_K = [{'top_k': {'k': 32}}, 'error_feedback']
FAMILIES = {
    'cluster': {
        'ring': 'all_reduce',
        'bsp': 'parameter_server',
        'asp': {'parameter_server': {'sync': {'asp': {'damped': True}}}},
        'backup': {'parameter_server': {'sync': {'backup': {'wait_for': 4}}}},
        'local': {'all_reduce': {'local_steps': 4}},
        'topk': {'parameter_server': {'compression': TOP_K}},
        'int8': {'all_reduce': {'compression': ['int8']}},
        'gossip': {'gossip': {'overlay': 'ring'}},
        'complete': {'gossip': {'overlay': 'complete'}},
    },
    'federated': {
        'fedavg': 'fedavg',
        'sampled': {'fedavg': {'clients_per_round': 3}},
        'epochs': {'fedavg': {'local_epochs': 3}},
        'fedsgd': {'fedavg': {'local_steps': 1}},
        'scaffold': 'scaffold',
        'fedbuff': {'fedbuff': {'buffer_size': 3}},
    },
    'robust': {
        rule: {'parameter_server': {'aggregation': rule}}
        for rule in ('mean', 'median', 'trimmed_mean', 'krum')
    },
}
METRICS = [
    'time_to_target', 'final_accuracy', 'bytes_to_target', 'final_loss', 'rounds_to_target',
]  # fmt: skip
DESIGNS = ['ranking', 'sweep', 'baseline variant', 'baseline value']
BANDWIDTHS = ['10 Mb/s', '100 Mb/s']
SPENT = {'time_to_target': 'seconds', 'bytes_to_target': 'bytes', 'rounds_to_target': 'rounds'}


def generate(number):
    """Return a scenario. Each 20 consecutive numbers cover every metric in every design."""
    rng = random.Random(f'{SEED} {number}')
    by, design = METRICS[number % len(METRICS)], DESIGNS[number % len(DESIGNS)]
    family = rng.choices(list(FAMILIES), [3, 2, 1])[0]
    is_sweep = design in ('sweep', 'baseline value')
    names = rng.sample(list(FAMILIES[family]), 2 if is_sweep else rng.choice([2, 3]))
    rounds = rng.choice([3, 6] if family == 'federated' else [10, 20])
    scenario = {
        'stop': rng.choice(
            [{'rounds': rounds}, {'epochs': 2}, {'time': f'{SECONDS} s', 'rounds': 30}]
        ),
        'evaluate': {'every': rng.choice(['auto', '1 epoch', '5 rounds', '10 rounds'])},
        'cluster': {
            'topology': {'star': {'workers': 5, 'servers': 1}},
            'link': {'bandwidth': rng.choice(BANDWIDTHS)},
            'device': {'speed': '300 Mflop/s'},
            'stragglers': rng.choice(['none', 'exponential']),
        },
        'learning': {
            'data': 'digits',
            'model': 'linear',
            'batch_size': 64 if family == 'federated' else 32,
            'partition': rng.choice(['iid', {'dirichlet': {'alpha': 0.5}}]),
            'optimizer': {'sgd': {'lr': rng.choice([0.5, 0.9])}},
        },
        'record': dict.fromkeys(['messages', 'spans', 'quorums', 'routes', 'links'], False),
        'variants': {name: {'training': FAMILIES[family][name]} for name in names},
        'compare': {'by': by},
        'vary': {'cluster.link.bandwidth': BANDWIDTHS} if is_sweep else {},
    }
    scenario['vary']['seed'] = [1, 2, 3, 4, 5]
    if by in SPENT:
        scenario['evaluate']['target'] = rng.choice([0.7, 0.8])
    if design.startswith('baseline'):
        scenario['compare']['baseline'] = rng.choice(BANDWIDTHS if is_sweep else names)
    if family == 'robust':
        scenario['adversary'] = {'workers': {'count': 1, 'attack': 'sign_flip'}}
    return scenario


def simulate(scenario, out):
    results = bosphorus.run(scenario, out=out, progress=False)
    assert not results.failed
    return Study(group(results.runs), (), ())


def key_of(group):
    return group.first.variant, *group.vary.values()


def claims(study):
    """Return the pairs (ahead, behind) whose difference the report calls significant."""
    comparisons = answer_of(study).comparisons
    return {(key_of(a), key_of(b)) for a, b, test in comparisons if test.significant}


def column(study, name):
    """Return a summary value by group and seed, which is infinite if it is missing."""
    return {
        key_of(g): np.array([run.summary.get(name) or inf for run in g.runs]) for g in study.groups
    }


def assert_confirmed(pairs, costs):
    """Check that each leader has the lower cost on average, or in most pairs of runs."""
    for ahead, behind in pairs:
        a, b = costs[ahead], costs[behind]
        has_lower_mean = np.isfinite([a, b]).all() and np.log(a / b).mean() < 0
        assert has_lower_mean or (a[:, None] < b).mean() > 0.5, (ahead, behind)


def stopped_after(run, rounds):
    """Return a run that was evaluated in every round, as if `stop.rounds` had been *rounds*."""
    if (run.summary['rounds_to_target'] or inf) <= rounds or run.summary['rounds'] <= rounds:
        return run
    records = curve(run)
    last = records[records['test_accuracy'].notna() & (records['rounds'] <= rounds)].iloc[-1]
    summary = {key: value for key, value in run.summary.items() if key != 'target_bounds'}
    summary |= dict.fromkeys(SPENT) | {'rounds': rounds, 'bytes': last['bytes']}
    summary['simulated_seconds'] = last['seconds']
    summary['samples'] = run.summary['samples'] * rounds / run.summary['rounds']
    return replace(run, summary=summary, memory={})


def check_longer_and_finer_runs(scenario, study, out):
    by, target = scenario['compare']['by'], scenario['evaluate']['target']
    longer = {
        'stop': {'rounds': LONGER * 20, 'accuracy': target},
        'evaluate': {'every': '1 round', 'target': target},
    }
    reference = simulate(scenario | longer, out)
    costs = column(reference, by)
    assert_confirmed(claims(study), costs)
    for limit in {run.summary['rounds_to_target'] or 1 for run in reference.runs}:
        groups = [
            replace(g, runs=tuple(stopped_after(run, limit) for run in g.runs))
            for g in reference.groups
        ]
        assert_confirmed(claims(Study(tuple(groups), (), ())), costs)


def check_finer_evaluation(scenario, study, out):
    """Check that the verdict stays, and that the report states a much larger budget."""
    fine = simulate(scenario | {'evaluate': {'every': '1 round'}}, out)
    assert claims(fine) == claims(study)
    text = ' '.join([*headline(study), caveat_line(study), *notes(study)])
    # More work until the same `stop.time` is the result, and not a larger budget.
    seconds = column(study, 'simulated_seconds')
    timed = {key for key in seconds if 'time' in scenario['stop'] and all(seconds[key] == SECONDS)}
    pairs = [pair for pair in claims(study) if not timed.issuperset(pair)]
    if timed == seconds.keys():
        assert not re.search(r'used \S+ times the ', text)
    for spent in ('simulated_seconds', 'bytes', 'samples'):
        budgets = column(study, spent)
        if any(budgets[a].mean() >= 2 * budgets[b].mean() for a, b in pairs):
            assert re.search(' times the | took ', text), spent


def check_renamed_copies(scenario, study, out):
    renamed = scenario | {
        'variants': {f'{name} 2': scenario['variants'][name] for name in scenario['variants']}
    }
    renamed['variants'] = dict(reversed(renamed['variants'].items()))
    if (baseline := scenario['compare'].get('baseline')) in scenario['variants']:
        renamed['compare'] = scenario['compare'] | {'baseline': f'{baseline} 2'}
    copies = simulate(renamed, out)
    expected = {tuple((f'{name} 2', *rest) for name, *rest in pair) for pair in claims(study)}
    assert claims(copies) == expected
    for original in study.groups:
        name, *rest = key_of(original)
        [copy] = [g for g in copies.groups if key_of(g) == (f'{name} 2', *rest)]
        assert not study.criterion.test(original, copy).significant


@pytest.mark.slow
@pytest.mark.parametrize('number', range(20))
def test_a_verdict_survives_longer_runs_finer_evaluation_and_renaming(number, tmp_path):
    scenario = generate(number)
    study = simulate(scenario, tmp_path / 'base')
    assert study.criterion.by == scenario['compare']['by']
    if study.criterion.by in SPENT:
        check_longer_and_finer_runs(scenario, study, tmp_path / 'reference')
    else:
        check_finer_evaluation(scenario, study, tmp_path / 'fine')
    check_renamed_copies(scenario, study, tmp_path / 'renamed')


def free_median(vectors):
    """Take the median of each coordinate."""
    return np.median(vectors, axis=0)


@RuleProperties(flops=lambda n, d: 100.0 * n * d)
def costly_median(vectors):
    """Take the median of each coordinate."""
    return np.median(vectors, axis=0)


def half_precision(*, passes: float = 0.0):
    """Send each entry as a float16."""
    return coded(
        lambda vector, rng: vector.astype('<f2').tobytes(),
        lambda data, d: np.frombuffer(data, '<f2'),
        passes=passes,
    )


def costly_half_precision():
    """Send each entry as a float16."""
    return half_precision(passes=2.0)


def server(**options):
    return {'training': {'parameter_server': options}}


def link(megabits):
    return {'cluster': {'link': {'bandwidth': f'{megabits} Mb/s'}}}


def pair(first, second, **sections):
    return {'variants': {'first': first, 'second': second}, **sections}


def bandwidth_sweep(*megabits):
    vary = {'cluster.link.bandwidth': [f'{value} Mb/s' for value in megabits]}
    return {'vary': vary, 'stop': {'rounds': 3}, 'compare': {'by': 'time_per_round'}}


def late_attack(rounds, **options):
    attackers = {'count': 2, 'attack': {'sign_flip': {'factor': 10}}, 'from': f'{rounds} rounds'}
    return {'adversary': {'workers': attackers | options}}


def pause(at):
    faults = [{'device_down': {'devices': 1, 'at': f'{at} s', 'until': f'{at + 0.001} s'}}]
    return {'cluster': {'faults': faults}}


def private(noise, **options):
    return {'training': {'fedavg': {'privacy': {'clip': 0.5, 'noise_multiplier': noise}} | options}}


def premise_cases(workers, lr):
    """Return by premise: the expected caveat, an unfair comparison, and a similar fair one."""
    slow = link(5)
    stale = {'ssp': {'staleness': 2}}
    top_k = server(compression=[{'top_k': {'k': 1}}])
    by_time = {'compare': {'by': 'simulated_seconds'}}
    fixed = {'stop': {'rounds': 40}}
    watched = fixed | {'evaluate': {'target': 0.6}}
    small_steps = {'learning': {'optimizer': {'sgd': {'lr': lr / workers}}}}
    batches = [{'learning': {'batch_size': size}} for size in (8, 64)]
    clients = [{'training': {'fedavg': {'clients_per_round': n}}} for n in (workers, 1)]
    return {
        'a limit ended some runs': (
            'First never reached a test accuracy of 0.6',
            pair(top_k, {}, stop={'rounds': 15, 'accuracy': 0.6}, **by_time),
            pair({}, slow, **by_time),
        ),
        'the ranked value ended the runs': (
            'Set compare.by: time_to_target',
            pair({}, slow, compare={'by': 'final_accuracy'}),
            pair({}, slow, compare={'by': 'time_to_target'}),
        ),
        'a setting is inert': (
            'cluster.retransmit.attempts had no effect: first and second',
            pair({}, {'cluster': {'retransmit': {'attempts': 3}}}),
            pair({}, slow),
        ),
        'a swept value is inert': (
            'cluster.retransmit.attempts had no effect: 3 and 4',
            pair({}, slow, vary={'cluster.retransmit.attempts': [3, 4]}),
            pair({}, slow, vary={'learning.batch_size': [16, 32]}),
        ),
        'vary overwrites the variants': (
            'vary overwrites their learning.batch_size',
            pair(*batches, vary={'learning.batch_size': [16]}),
            pair(*batches, vary={'cluster.link.latency': ['1 us']}),
        ),
        'a fault is late': (
            'The outage at 100 s never happened in first',
            pair(pause(100), slow),
            pair(pause(0.001), slow),
        ),
        'an attack is late': (
            'The attack after round 900 never happened in first',
            pair(late_attack(900), slow),
            pair(late_attack(1, attack='zero'), slow),
        ),
        'a late fault is the only difference': (
            'The outage at 100 s never happened in first',
            pair(pause(100), {}),
            pair({}, slow),
        ),
        'the winner collapses': (
            'First (ended at chance|fell back|later diverged)',
            pair(late_attack(25), slow, **watched),
            pair({}, slow, **watched),
        ),
        'the cheapest run learns little': (
            'First ended at an accuracy of',
            pair(top_k, {}, stop={'rounds': 15}, **by_time),
            pair({}, slow, stop={'rounds': 15}, **by_time),
        ),
        'a rule is free': (
            'The cost of free_median is not counted',
            pair(server(aggregation=free_median), server(aggregation='median') | slow),
            pair(server(aggregation=costly_median), server(aggregation='median') | slow),
        ),
        'a compressor is free': (
            'The cost of half_precision is not counted',
            pair(server(compression=[half_precision]), slow),
            pair(server(compression=[costly_half_precision]), slow),
        ),
        'only asp takes full steps': (
            'First has [0-9.]+ times the step size',
            pair(server(sync='asp') | small_steps, server(sync=stale) | small_steps | slow),
            pair(server(sync=stale), slow),
        ),
        'a buffer reuses each gradient': (
            'First has [0-9.]+ times the step size',
            pair(server(sync='asp', buffer=2) | small_steps, small_steps | slow),
            pair(server(sync={'asp': {'damped': True}}, buffer=2), slow),
        ),
        'the fastest run did less work': (
            'Second processed 2.0 times the samples; set compare.by: throughput',
            pair({}, {'learning': {'batch_size': 64}} | slow, **fixed, **by_time),
            pair({}, slow, **fixed, **by_time),
        ),
        'the end of a sweep is barely ahead': (
            'The lead of 50 Mb/s over 48 Mb/s is close',
            bandwidth_sweep(48, 50),  # within 3 %, the answer gives one value and no lead
            bandwidth_sweep(5, 49, 50),
        ),
        'the steps are larger': (
            'First has [0-9.]+ times the step size.*--tune',
            pair(server(sync='asp') | small_steps, small_steps | slow),
            pair(server(sync='asp') | small_steps, slow),
        ),
        'the lead is small': (
            'The lead of first over second is close',
            pair({}, link(49), compare={'by': 'time_per_round'}),
            pair({}, link(25), compare={'by': 'time_per_round'}),
        ),
        'privacy budgets differ': (
            'First spent .* times the privacy budget',
            pair(private(0.3), private(8), stop={'rounds': 3}),
            pair(private(0.3), private(0.3) | small_steps, stop={'rounds': 3}),
        ),
        'rounds differ in size': (
            'First has [0-9.]+ times the samples per round of second.* Set stop.time',
            pair(clients[0], clients[1], stop={'rounds': 4}),
            pair(clients[0], clients[0] | small_steps, stop={'rounds': 4}),
        ),
    }


def simulate_pair(sections, workers, lr, out):
    scenario = {
        'stop': {'rounds': 400, 'accuracy': 0.6},
        'cluster': {
            'topology': {'star': {'workers': workers, 'servers': 1}},
            'link': {'bandwidth': '50 Mb/s'},
            'device': {'speed': '1 Gflop/s'},
        },
        'learning': {'data': 'digits', 'model': 'linear', 'optimizer': {'sgd': {'lr': lr}}},
        'training': 'parameter_server',
        'record': dict.fromkeys(['messages', 'spans', 'quorums', 'routes', 'links'], False),
    } | sections
    scenario['vary'] = sections.get('vary', {}) | {'seed': [1, 2, 3, 4, 5]}
    return simulate(scenario, out)


@pytest.mark.slow
@pytest.mark.parametrize('premise', premise_cases(1, 1.0))
def test_only_the_unfair_comparison_gets_a_caveat(premise, tmp_path):
    rng = random.Random(f'{SEED} {premise}')
    workers, lr = rng.choice([5, 6, 7]), rng.choice([0.5, 0.6])
    expected, unfair, fair = premise_cases(workers, lr)[premise]

    study = simulate_pair(unfair, workers, lr, tmp_path)
    assert re.search(expected, caveat_line(study).striptags())
    assert max(len(sentence.split()) for sentence in headline(study)[0].split('. ')) <= 35

    study = simulate_pair(fair, workers, lr, tmp_path)  # reuses the runs that both have
    assert not caveat_line(study)
    for remark in REMARKS:
        if isinstance(remark, Premise):
            assert not any(remark.failures(study, Place.NOTE))
