"""The page names its setup, folds what was not asked, and calls each thing by one name."""

import re

import pytest

import bosphorus
from bosphorus.analysis.report.render.page import brief, content, frames
from bosphorus.analysis.report.sections.setup import describe_setup

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings('ignore::bosphorus.BosphorusWarning')]

F = 'training.parameter_server.aggregation.multi_krum.f'
ATTACK, COUNT = 'adversary.workers.attack', 'adversary.workers.count'
SCENARIO = {
    'name': 'tuesday',
    'stop': {'rounds': 4},
    'cluster': {'topology': {'star': {'workers': 7, 'servers': 1}}},
    'learning': {'data': 'digits', 'model': 'linear', 'optimizer': {'sgd': {'lr': 0.3}}},
    'training': {'parameter_server': {'aggregation': {'multi_krum': {'f': 1}}}},
}
ATTACKED = {'adversary': {'workers': {'count': 1, 'attack': 'sign_flip'}}}


def run(folder, **sections):
    return bosphorus.run(SCENARIO | sections, out=folder, progress=False, jobs=1)


@pytest.fixture(scope='module')
def swept(tmp_path_factory):
    return run(tmp_path_factory.mktemp('page'), vary={F: [0, 1, 2], 'seed': [1, 2]}, **ATTACKED)


@pytest.fixture(scope='module')
def html(swept, tmp_path_factory):
    return swept.report(tmp_path_factory.mktemp('page') / 'report.html').read_text('utf-8')


def test_the_line_above_the_title_names_the_setup(html):
    above = html[html.index('<main>') : html.index('<h1>')]
    network = 'TCP, as with MPI or sockets'
    assert f'data: 8×8 digits · model: linear · 7 workers · {network} · 2 seeds' in above


def test_a_pretrained_model_shows_its_trained_parameters_and_no_path(make_study):
    study = make_study({'low': [0.5], 'high': [0.6]}, by='final_accuracy')
    for stored, size in zip(study.runs, (1_000, 294_912), strict=True):
        stored.scenario['learning'] = {
            'data': {'csv': {'path': '/home/ada/reviews.csv'}},
            'model': {'huggingface': {'name': 'distilbert/distilgpt2'}},
        }
        stored.manifest['model'] = {'parameters': size}
    assert describe_setup(study).startswith(
        'data: reviews.csv · model: distilgpt2 (1,000 to 294,912 trained parameters)'
    )


def test_a_timing_only_study_names_no_dataset(tmp_path):
    results = run(tmp_path, learning={'simulate_as': 'resnet50'}, training='all_reduce')
    expected = 'timed as resnet50 · 7 workers · TCP, as with MPI or sockets · 1 seed'
    assert describe_setup(results._study()) == expected


@pytest.mark.parametrize(
    ('topology', 'training', 'graph'),
    [
        ('star', 'gossip', 'complete (all peers are neighbors)'),
        ('ring', 'gossip', '2 neighbors per peer'),
        ('star', {'gossip': {'overlay': 'ring'}}, None),
    ],
)
def test_the_setup_names_a_graph_that_the_scenario_leaves_open(tmp_path, topology, training, graph):
    results = run(tmp_path, cluster={'topology': {topology: {'workers': 5}}}, training=training)
    named = re.search('default graph: (.*?) ·', describe_setup(results._study()))
    assert (named and named[1]) == graph


def test_the_chart_is_open_under_the_table(html):
    between = html[html.index('</table>') : html.index('id="chart"')]
    assert re.findall('<details[^>]*>|<figure', between) == ['<details class="curves" open>']


@pytest.mark.browser
def test_the_chart_replaces_its_static_twin(tmp_path, drive):
    results = run(tmp_path, stop={'rounds': 12}, evaluate={'every': '1 round'}, vary={F: [0, 1, 2]})
    page = results.report(tmp_path / 'report.html')
    script = """
    await new Promise((resolve) => setTimeout(resolve, 5000));
    const both = document.querySelectorAll('#chart .plot, #chart + figure');
    seen.heights = [...both].map((element) => element.clientHeight > 0);
    """
    shown = [
        drive(page, script, '--window-size=1200,3000', with_data=data)['heights']
        for data in (True, False)
    ]
    assert shown == [[True, False], [False, True]]


@pytest.mark.parametrize(
    ('changes', 'is_folded'),
    [
        ({}, True),
        ({'compare': {'by': 'time_per_round'}}, False),
        ({'cluster': SCENARIO['cluster'] | {'link': {'bandwidth': '1 Gb/s'}}}, False),
        ({'cluster': SCENARIO['cluster'] | {'device': {'speed': '1 Gflop/s'}}}, False),
    ],
)
def test_time_and_traffic_are_folded_unless_the_scenario_asks(tmp_path, changes, is_folded):
    sections = {part.title: part for part in content(run(tmp_path, **changes)._study()).sections}
    assert ('Time and traffic' in sections) == is_folded
    assert sections.keys().isdisjoint(['Time', 'Traffic', 'Predictions']) == is_folded
    assert 'gantt' in [figure.key for part in sections.values() for figure in part.figures]
    assert not any(part.is_open for title, part in sections.items() if title.startswith('Time'))


def test_a_setting_has_one_label_on_the_page_and_keeps_its_name_in_csv_files(swept, html):
    text = re.sub('<[^>]*>', '|', re.sub(r'(?s)<(script|pre|code)\b.*?</\1>', '', html))
    assert set(re.findall(r'(?:multi_krum.|\b)f (?:= )?2', text)) == {'multi_krum.f = 2'}
    assert set(frames(content(swept._study()))['curves']['variant']) == {'f 0', 'f 1', 'f 2'}


def test_the_swatches_of_a_table_match_the_curves(swept):
    sections = content(swept._study()).sections
    figures = [figure for part in sections for figure in part.figures]
    legend = next(figure.legend for figure in figures if figure.key == 'aggregate-distance')
    colors = {mark.name: mark.variant for mark in legend}
    rows = [row for part in sections for table in part.tables for row in table.rows]
    assert {row.name: row.variant for row in rows if row.variant is not None} == colors


@pytest.mark.parametrize('counts', [{}, {COUNT: [0, 1, 2]}])
def test_an_attack_study_of_one_rule_names_the_rule_and_not_the_scenario(tmp_path, counts):
    results = run(tmp_path, vary={ATTACK: ['mimic', 'gaussian'], **counts}, **ATTACKED)
    summary = brief(results._study())
    assert [row.name for row in summary.table.rows] == ['multi_krum']
    assert not re.search('tuesday|settings of', summary.text())
    assert frames(content(results._study()))['variants'].iloc[0, 0] == 'tuesday'


def test_a_run_without_an_attack_needs_no_success_rate(tmp_path):
    backdoor = {'adversary': {'workers': {'count': 2, 'attack': 'backdoor'}}}
    variants = {'clean': {}, 'a': backdoor, 'b': backdoor | {'training': 'fedavg'}}
    results = run(tmp_path, variants=variants, compare={'by': 'attack_success_rate'})
    assert 'not recorded' not in ' '.join(repr(results).split())
