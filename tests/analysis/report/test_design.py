"""What is compared, and under which conditions, where not all variants have what was varied."""

import json
from itertools import product

import pytest

from bosphorus.analysis.arrangement import grammar
from bosphorus.analysis.reading.load import load
from bosphorus.analysis.report.study import Study
from bosphorus.analysis.report.summary.headline import headline
from bosphorus.analysis.report.tables.main import main_table
from bosphorus.analysis.report.tables.results import answers

KEYS = {'training.diloco.steps': '{} steps', 'learning.optimizer.sgd.lr': 'learning rate {}'}


def five(mean):
    return [mean * luck for luck in (0.98, 0.99, 1.0, 1.01, 1.02)]


def test_a_variant_without_the_varied_key_appears_in_every_condition(make_study):
    """Honest runs have no number of Byzantine workers, and are run once."""
    figures = {'honest': five(0.9)} | {('mean', n): five(0.9 / (1 + n)) for n in (1, 2)}
    key, compare = 'adversary.workers.count', {'baseline': 'honest'}
    study = make_study(figures, by='final_accuracy', vary=key, compare=compare)
    assert study.design.cells[0, 0].runs == study.design.cells[0, 1].runs
    assert '0.900 for <b>honest</b>' in headline(study)[0]
    assert len(study.design.groups) == len(study.groups)


@pytest.mark.slow
@pytest.mark.parametrize('compare', [None, {'baseline': 'ring'}])
@pytest.mark.parametrize('key', KEYS)
def test_options_that_others_lack_belong_to_their_variant(make_study, key, compare):
    figures = {'ring': five(4.0), ('mine', 5): five(2.0), ('mine', 20): five(1.0)}
    rows = answers(make_study(figures, vary=key, compare=compare)).rows
    mine = [f'mine, {KEYS[key].format(value)}' for value in (5, 20)]
    assert [row.name for row in rows] == ['ring', *mine]


def test_options_that_the_baseline_has_are_conditions(make_study):
    figures = {'ring': five(4.0), ('mine', 5): five(2.0), ('mine', 20): five(1.0)}
    study = make_study(figures, vary='training.diloco.steps', compare={'baseline': 'mine'})
    assert [row.name for row in answers(study).rows] == ['ring', 'mine']
    assert [c.label for c in study.design.conditions] == ['5', '20']


@pytest.mark.parametrize(('by', 'averaged'), [('final_accuracy', True), ('lowest_accuracy', False)])
def test_the_accuracy_of_the_worst_node_is_no_mean(make_study, by, averaged):
    figures = {(v, n): five(0.5) for v in ('ring', 'star') for n in (1, 2)}
    more = {'beside': {'lowest_accuracy': 0.4}, 'compare': {'by': by}}
    study = make_study(figures, by='final_accuracy', vary='learning.batch', **more)
    assert ('accuracy is the mean over' in main_table(study).note) is averaged


def test_model_sizes_form_an_axis_of_counts(make_study):
    figures = {('ring', size): five(10) for size in ('7B', '125M', '1.3B')}
    design = make_study(figures, vary='learning.simulate_as.parameters').design
    assert (design.axis, design.kind) == ('number of parameters', 'number')
    assert [condition.value for condition in design.conditions] == [125e6, 1.3e9, 7e9]


@pytest.mark.parametrize(
    ('key', 'phrases'),
    [
        (
            'training.fedavg.clients_per_round',
            ['1 client per round', '5 clients per round', '5% of clients per round'],
        ),
        (
            'training.fedavg.time_per_round',
            ['a time per round of 1', 'a time per round of 5', 'a time per round of 5%'],
        ),
    ],
)
def test_a_count_per_unit_follows_its_value(make_study, key, phrases):
    figures = {('fedavg', 1): five(0.5), ('fedavg', 5): five(0.9)}
    design = make_study(figures, by='final_accuracy', vary=key).design
    assert [grammar.at(design, 0), grammar.at(design, 1), grammar.on(design, '5%')] == phrases


def test_a_key_that_is_not_a_noun_reads_well_among_other_conditions(make, tmp_path):
    cases = product(('ring', 'star'), ('10 min', '40 min'), (4, 8))
    for order, (variant, every, workers) in enumerate(cases):
        vary = {'evaluate.every': every, 'cluster.workers': workers}
        scenario = {'checkpoint': {'every': every}, 'cluster': {'workers': workers}}
        make(
            tmp_path / str(order),
            scenario=json.dumps(scenario),
            manifest={'variant': variant, 'vary': vary, 'order': order},
            tables={},
        )
    design = Study.of(load(tmp_path)).design
    assert grammar.where(design, 3) == 'with evaluate.every = 40 min and 8 workers'
