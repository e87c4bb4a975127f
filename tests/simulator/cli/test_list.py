"""`bosphorus list`: the catalogues for people and for programs."""

import json

import pytest
from click.testing import CliRunner

from bosphorus.simulator.cli import main
from bosphorus.simulator.registry import CATALOGUES


def run(*arguments):
    return CliRunner().invoke(main, ['list', *arguments])


def test_list_shows_all_kinds():
    shown = run().stdout
    assert all(kind in shown for kind in CATALOGUES)
    assert json.loads(run('--json').stdout)['partitions'][0] == 'iid'


@pytest.mark.parametrize('kind', ['topologies', 'topology', 'stragglers', 'straggler'])
def test_kinds_have_aliases(kind):
    assert run(kind).exit_code == 0


def test_components_of_a_kind_are_aligned():
    title, heads, *rows = run('stragglers').stdout.splitlines()
    assert title == 'stragglers'
    column = heads.index('description')
    assert all(row[column - 1] == ' ' and row[column] != ' ' for row in rows)


@pytest.mark.slow
@pytest.mark.parametrize('kind', CATALOGUES)
def test_every_component_has_a_summary_and_documents_its_options(kind):
    entries = json.loads(run(kind, '--json').stdout)
    assert list(entries) == list(CATALOGUES[kind])
    for name, entry in entries.items():
        assert entry['summary'], name
        documented = CATALOGUES[kind].entry(name).doc.parameters
        assert {option['name'] for option in entry['options']} <= documented.keys(), name


DEPARTING = """
from bosphorus.plugin import MixProperties

@MixProperties(departures={departures})
def stubborn(own, received, weights):
    'Keep the own model.'
    return own

BOSPHORUS = {{'gossip_aggregation': {{'stubborn': stubborn}}}}
"""


def test_departures_from_the_paper_are_listed(tmp_path):
    plugin = tmp_path / 'departing.py'
    plugin.write_text(DEPARTING.format(departures={'order': 'It mixes last.'}))
    category = '--plugin', str(plugin), 'gossip_aggregation'
    assert 'order     It mixes last.' in run(*category, 'stubborn').stdout
    assert '- Order: It mixes last.' in run(*category, '--format', 'md').stdout
    assert 'stubborn' in run(*category).stdout.partition('Departures from their papers')[2]
    listed = json.loads(run(*category, '--json').stdout)
    assert listed['stubborn']['departures'] == {'order': 'It mixes last.'}
    assert 'Departures' not in run(*category, 'weighted').stdout


@pytest.mark.parametrize('departures', [['It mixes last.'], {'oder': 'Last.'}, {'order': 1}])
def test_invalid_departures_are_rejected(tmp_path, departures):
    plugin = tmp_path / 'departing.py'
    plugin.write_text(DEPARTING.format(departures=departures))
    result = run('--plugin', str(plugin))
    assert result.exit_code == 2
    assert '`departures` must map any of update, order' in result.stderr


def test_a_component_lists_what_it_was_checked_against():
    assert 'paper          Algorithm 1 of [2],' in run('protocols', 'choco').stdout
    page = run('protocols', '--format', 'md').stdout
    assert '**Checked against** ([model-labelled](' in page
    assert '))\n\n- Paper: Algorithm 1 of [2],' in page
    listed = json.loads(run('protocols', '--json').stdout)
    assert list(listed['choco']['checked_against']) == ['paper', "authors' code"]


def test_a_wrapper_does_not_inherit_the_checks_of_a_built_in_component(tmp_path):
    plugin = tmp_path / 'wrapping.py'
    plugin.write_text(
        'from functools import wraps\n'
        'from bosphorus.plugin import adam\n'
        "BOSPHORUS = {'optimizers': {'mine': wraps(adam)(lambda **options: adam(**options))}}"
    )
    assert 'Checked against' in run('optimizers', 'adam').stdout
    shown = run('--plugin', str(plugin), 'optimizers', 'mine').stdout
    assert 'Kingma' in shown
    assert 'Checked against' not in shown


def test_list_shows_one_component_in_full():
    shown = run('partitions', 'dirichlet').stdout
    assert shown.startswith('dirichlet (partition, built in)')
    assert 'alpha' in shown
    assert 'required' in shown
    assert 'arXiv:1909.06335' in shown


@pytest.mark.slow
@pytest.mark.parametrize(
    ('arguments', 'message'),
    [
        (
            ['topolgies'],
            "error: No component or key matches 'topolgies'. Did you mean 'topologies'?",
        ),
        (['models', 'mpl'], "error: Unknown model 'mpl'. Did you mean 'mlp'? Valid names: cnn,"),
        (['--plugin', 'nothing.py'], 'error: nothing.py: No such file or directory\n'),
    ],
)
def test_unknown_names_are_rejected(arguments, message):
    result = run(*arguments)
    assert (result.exit_code, result.stdout) == (2, '')
    assert result.stderr.startswith(message)


@pytest.mark.slow
def test_ddp_is_found_by_the_name_of_its_class():
    result = run('DistributedDataParallel')
    assert result.exit_code == 0
    assert result.stdout.splitlines()[1].split()[:3] == ['ddp', 'component', 'training']


def test_list_includes_plugin_components(tmp_path):
    plugin = tmp_path / 'mine.py'
    plugin.write_text(
        "def mine(vectors):\n    '''My own rule.'''\nBOSPHORUS = {'aggregation': {'mine': mine}}\n"
    )
    assert 'My own rule.' in run('aggregation', '--plugin', str(plugin)).stdout
    assert 'My own rule.' not in run('aggregation').stdout


@pytest.mark.slow
@pytest.mark.parametrize(
    ('word', 'name'),
    [
        ('nnm', 'nearest_neighbor_mixing'),
        ('little_is_enough', 'alie'),
        ('ALIE', 'alie'),
        ('learning rate', 'lr'),
        ('clip_norm', 'max_grad_norm'),
        ('SwiGLU', 'gated'),
    ],
)
def test_search_finds_names_aliases_and_descriptions(word, name):
    assert json.loads(run(word, '--json').stdout)['matches'][0]['name'] == name


def test_a_section_lists_its_keys():
    keys = {key['name']: key for key in json.loads(run('learning', '--json').stdout)['keys']}
    assert (keys['batch_size']['default'], keys['batch_size']['aliases']) == (32, ['batch'])
    assert keys['model']['required']
    assert all(key['description'] for key in keys.values())
    assert '10 Gb/s' in run('cluster.link').stdout
    assert 'variants' in run('scenario').stdout


def test_pages_show_aliases():
    page = run('attacks', 'little_is_enough', '--format', 'md').stdout
    assert '## alie' in page
    assert 'Also accepted: `little_is_enough`.' in page
    assert '`logistic` for `sigmoid`' in run('models', 'mlp', '--format', 'md').stdout
