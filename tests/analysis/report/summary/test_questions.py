"""Small real studies whose answer is not simply the variant with the best number."""

import re

import pandas as pd
import pytest

import bosphorus
from bosphorus.analysis.reading.load import load
from bosphorus.analysis.report.figures.details import details
from bosphorus.analysis.report.render.page import brief, content, frames, render
from bosphorus.analysis.report.study import Study
from tests.analysis.report.sentences import text_of

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings('ignore::bosphorus.BosphorusWarning')]

LINEAR = {'data': 'digits', 'model': 'linear', 'optimizer': {'sgd': {'lr': 0.5}}}
BY_ROUND = {'by': 'time_per_round'}


@pytest.fixture
def simulate(tmp_path):
    def run(cluster=None, **sections):
        defaults = {
            'topology': {'star': {'workers': 8, 'servers': 1}},
            'link': {'bandwidth': '1 Gb/s', 'latency': '50 us'},
            'device': {'speed': '1 Gflop/s'},
        }
        scenario = {
            'stop': {'rounds': 5},
            'cluster': defaults | (cluster or {}),
            'learning': LINEAR,
        }
        out = tmp_path / str(len([*tmp_path.iterdir()]))
        bosphorus.run(scenario | sections, out=out, progress=False, jobs=1)
        return Study.of(load(out))

    return run


def server(rule):
    return {'training': {'parameter_server': {'aggregation': rule}}}


def test_algorithms_that_stall_are_named_with_the_one_that_learned(simulate):
    outage = {'devices': [3], 'at': '1 ms'}
    variants = {
        'server': {'training': 'parameter_server'},
        'ring': {'training': 'all_reduce'},
        'gossip': {'training': {'gossip': {'protocol': 'pairwise'}}},
    }
    study = simulate({'faults': {'device_down': outage}}, variants=variants, stop={'rounds': 15})
    assert text_of(study).startswith('Server and ring stalled. Gossip reached ')
    on_server, on_ring = (run.manifest['error'] for run in study.stalled)
    assert max(len(on_server), len(on_ring)) < 500  # five lines of a terminal
    assert 'Set a timeout' in on_server
    assert 'End its fault with `until`' in on_ring
    ended = {'faults': {'device_down': outage | {'until': '1 s'}}}
    assert not simulate(ended, training='all_reduce').unfinished


def test_a_sweep_of_attackers_gives_the_tolerated_number(simulate):
    study = simulate(
        {'topology': {'star': {'workers': 16, 'servers': 1}}},
        stop={'rounds': 30},
        evaluate={'target': 0.8},
        adversary={'workers': {'count': 0, 'attack': {'sign_flip': {'factor': 5}}}},
        variants={rule: server(rule) for rule in ('median', 'trimmed_mean')},
        vary={'adversary.workers.count': [0, 2, 7]},
    )
    reached = {
        run.vary['adversary.workers.count'] for run in study.runs if run.summary['time_to_target']
    }
    assert reached == {0, 2}
    failures, comparison = text_of(study).split('. ')[:2]
    assert failures == 'Median and trimmed_mean missed the target at 7 Byzantine nodes'
    assert re.search('at 0 Byzantine nodes, versus at least .* at 7$', comparison)
    assert 'final test accuracy' in brief(study).table.below


def test_variants_that_cross_rules_with_attacks_are_compared_as_with_vary(simulate, tmp_path):
    attacks = {'clean': 'none', 'ipm': {'ipm': {'epsilon': 10}}}
    rules = ('mean', 'median')
    common = {'stop': {'rounds': 20}, 'evaluate': {'every': '5 rounds'}}
    common |= {'adversary': {'workers': {'count': 2, 'attack': 'none'}}}
    crossed = {
        f'{rule}_{name}': server(rule) | {'adversary': {'workers': {'attack': attack}}}
        for rule in rules
        for name, attack in attacks.items()
    }
    study = simulate(variants=crossed, **common)
    swept = simulate(
        variants={rule: server(rule) for rule in rules},
        vary={'adversary.workers.attack': [*attacks.values()]},
        compare={'by': 'final_accuracy'},
        **common,
    )
    assert text_of(study).startswith('Mean ended at chance with the ipm attack. There, median')
    assert brief(study).text() == brief(swept).text()

    report = content(study)
    data = frames(report)
    assert data['variants']['variant'].tolist() == pd.unique(data['curves']['variant']).tolist()
    assert data['variants']['variant'].tolist() == [*crossed]

    assert [panel.title for panel in report.figure.panels] == brief(study).table.head
    assert 'test-accuracy' not in [figure.key for figure in details(study)['Learning']]
    page = render(
        report, 'html', tmp_path / 'report', picture=lambda *_: '', state='', played=False
    )
    assert '<h3>angle to honest mean</h3>' in page


def test_variants_that_learn_identically_are_compared_by_time_in_a_sweep(simulate):
    study = simulate(
        variants={
            name: {'training': {'all_reduce': {'algorithm': name}}} for name in ('ring', 'tree')
        },
        vary={'cluster.topology.star.workers': [8, 16]},
    )
    # 2 (n - 1) steps of the ring against 2 log n of the tree; no rounds of different size meet.
    assert re.match(
        'Tree led at every number of workers, by .* at 16 workers and .* at 8', text_of(study)
    )


@pytest.mark.parametrize(('algorithm', 'has_caveat'), [('ring', True), ('direct', False)])
def test_a_compressor_that_changes_the_pattern_is_the_caveat(simulate, algorithm, has_caveat):
    study = simulate(
        training={'all_reduce': {'algorithm': algorithm}},
        variants={'plain': {}, 'int8': {'training': {'all_reduce': {'compression': 'int8'}}}},
        compare=BY_ROUND,
    )
    assert ('int8 cannot be summed in transit' in text_of(study)) == has_caveat


def test_bandwidth_that_does_not_shorten_a_round_does_not_limit_it(simulate):
    study = simulate(
        {'topology': {'star': {'workers': 16}}, 'transport': 'ideal'},
        learning=LINEAR | {'model': 'mlp'},
        training={'gossip': {'protocol': {'dpsgd': {'overlap': True}}, 'overlay': 'exponential'}},
        variants={'slow': {}, 'fast': {'cluster': {'link': {'bandwidth': '1000 Gb/s'}}}},
        compare=BY_ROUND,
    )
    top = brief(study)
    assert 'had the same time per round' in text_of(study)
    assert not top.cause
    column = top.table.head.index('limited by')
    assert [row.cells[column].text for row in top.table.rows] == ['computing'] * 2


def test_a_placement_without_rounds_gives_its_makespan(simulate):
    graph = {'model': {'model': 'linear', 'inputs': [64]}}
    placed = {
        'stop': None,
        'learning': None,
        'training': {'placement': {'graph': graph, 'method': 'heft'}},
    }
    variants = {'ring': {'training': 'all_reduce'}, 'placed': placed}
    study = simulate(variants=variants, compare=BY_ROUND)
    assert re.search(r'not recorded for placed, whose makespan was [\d.]+ [µm]s', text_of(study))


def test_crossed_variants_keep_their_names_if_the_baseline_is_a_varied_value(simulate):
    """The baseline 1 is a slowdown factor, although `local_steps` has that value too."""
    variants = {
        f'{steps} steps on {name} links': {
            'training': {'all_reduce': {'local_steps': steps}},
            'cluster': {'link': {'bandwidth': bandwidth}},
        }
        for steps in (1, 4)
        for name, bandwidth in (('slow', '10 Mb/s'), ('fast', '1 Gb/s'))
    }
    study = simulate(
        {'stragglers': {'slow_nodes': {'nodes': [0], 'factor': 1}}},
        variants=variants,
        vary={'cluster.stragglers.slow_nodes.factor': [1, 8]},
        compare=BY_ROUND | {'baseline': 1},
    )
    assert set(study.design.variants) == set(variants)
    assert 'at every slowdown factor' in text_of(study)


def test_identical_learners_are_compared_by_time_within_a_sweep(simulate):
    variants = {'server': {'training': 'parameter_server'}, 'ring': {'training': 'all_reduce'}}
    study = simulate(variants=variants, vary={'learning.batch_size': [8, 64]})
    assert study.criterion.by == 'time_per_round'


@pytest.mark.parametrize(('speed', 'is_negligible'), [('50 Gflop/s', True), ('1 Mflop/s', False)])
def test_the_caveat_says_why_a_slower_device_changes_nothing(simulate, speed, is_negligible):
    slower = {'cluster': {'overrides': {'devices': {2: {'speed': speed}}}}}
    study = simulate(
        {'device': {'speed': '1 Tflop/s'}},
        training='parameter_server',
        variants={'even': {}, 'uneven': slower},
        compare=BY_ROUND,
    )
    assert ('computing takes' in brief(study).caveat) == is_negligible


@pytest.mark.parametrize(
    ('stop', 'advice', 'followed'),
    [
        ({}, 'compare.by: average_model_accuracy', {'compare': {'by': 'average_model_accuracy'}}),
        (
            {'accuracy': 0.7, 'rounds': 90},
            'stop.metric: {average_model_accuracy: 0.7}',
            {'stop': {'rounds': 90, 'metric': {'average_model_accuracy': 0.7}}},
        ),
    ],
)
def test_the_caveat_names_an_average_model_that_would_not_lose(simulate, stop, advice, followed):
    scenario = {
        'stop': {'rounds': 20} | stop,
        'evaluate': {'every': '1 round'},
        'learning': LINEAR
        | {'partition': {'shards': {'per_worker': 2}}}
        | {'optimizer': {'sgd': {'lr': 0.2}}},  # at which the peers do not oscillate
        'variants': {
            'gossip': {'training': {'gossip': {'protocol': {'dpsgd': {'overlap': True}}}}},
            'ring': {'training': 'all_reduce'},
        },
    }
    cluster = {'link': {'latency': '1 us'}}
    assert advice in brief(simulate(cluster, **scenario)).caveat
    assert 'scored separately' not in brief(simulate(cluster, **scenario | followed)).caveat


def test_detail_figures_show_a_condition_with_attackers(simulate):
    study = simulate(
        variants={rule: server(rule) for rule in ('mean', 'krum')},
        adversary={'workers': {'count': 0, 'attack': {'alie': {'z': 0}}}},
        vary={'adversary.workers.count': [0, 1]},
        stop={'rounds': 10},
    )
    assert study.spread(0) > study.spread(1)  # Krum selects the attacker, which is near the mean
    assert all(group.first.vary['adversary.workers.count'] for group in study.examples)
