"""A line in `format2_options` keeps the old behavior wherever a stored run is used."""

import json

import pytest

import simulator
from analysis.groups import group, split_superseded
from analysis.load import at, load
from simulator.compatibility.format2_options import OLD_BEHAVIOR
from simulator.compatibility.format2_scenarios import category_of, fill_old_behavior
from simulator.compatibility.stored_scenarios import current_scenario
from simulator.scenario import load as load_scenario
from tests.compatibility.conftest import LAST_RELEASE
from tests.compatibility.options import categories


def rerun(file, out):
    return simulator.run(file, out=out, progress=False).runs[0]


def stored_without(run, line, folder):
    """Return a copy of *run* as if its release had not had the option in *line*."""
    assert line in run.text
    folder.mkdir()
    (folder / 'scenario.yaml').write_text(run.text.replace(line, ''))
    (folder / 'manifest.json').write_text(json.dumps({**run.manifest, 'sums': None}))
    (folder / 'summary.json').write_text(json.dumps(run.summary))
    return load(folder).runs[0]


@pytest.mark.costly
@pytest.mark.parametrize(('old_value', 'variants'), [(0.0, 1), (0.25, 2)])
def test_an_added_option_is_filled_in(releases, tmp_path, monkeypatch, old_value, variants):
    """A neutral default leaves one variant, and a default that differs from the old value two."""
    monkeypatch.setitem(OLD_BEHAVIOR, 'models:mlp|cnn.dropout', old_value)
    outputs = releases / LAST_RELEASE / 'outputs'
    [run] = load(outputs / 'runs' / 'all_reduce').runs
    old = stored_without(run, '      dropout: 0.0\n', tmp_path / 'old')
    assert at(old.scenario, 'learning.model.mlp.dropout') == old_value
    again = rerun(old.folder / 'scenario.yaml', tmp_path / 'again')
    assert at(again.scenario, 'learning.model.mlp.dropout') == old_value
    assert split_superseded([again, old])[0] == (again,)
    fresh = rerun(outputs / 'all_reduce.yaml', tmp_path / 'fresh')
    assert len(group([old, fresh])) == variants


def test_runs_of_this_version_are_not_migrated(releases, tmp_path, monkeypatch):
    monkeypatch.setitem(OLD_BEHAVIOR, 'cluster.link.upload', '1 Gb/s')
    fresh = rerun(releases / LAST_RELEASE / 'outputs' / 'all_reduce.yaml', tmp_path)
    assert at(fresh.scenario, 'cluster.link.upload') is None
    [spec] = load_scenario(fresh.folder / 'scenario.yaml')
    assert 'upload' not in spec.resolved['cluster']['link']


@pytest.mark.parametrize(
    ('training', 'path'),
    [
        ({'parameter_server': {'aggregation': 'lasa'}}, 'parameter_server.aggregation'),
        ({'fedavg': {'aggregation': {'nnm': {'rule': 'lasa'}}}}, 'fedavg.aggregation.nnm.rule'),
        ({'gossip': {'aggregation': {'lasa': {'f': 1}}}}, 'gossip.aggregation'),
        ({'mine': {'aggregation': 'lasa'}}, 'mine.aggregation'),
    ],
)
def test_a_component_is_found_wherever_it_is_selected(monkeypatch, training, path):
    monkeypatch.setitem(OLD_BEHAVIOR, 'aggregation:lasa.added', 'old')
    filled = fill_old_behavior({'training': training}, ['mine'])
    assert at(filled, f'training.{path}.lasa.added') == 'old'


def test_a_plugin_does_not_get_the_options_of_its_namesake(monkeypatch):
    monkeypatch.setitem(OLD_BEHAVIOR, 'aggregation:lasa.added', 'old')
    stored = {'training': {'mine': {'aggregation': 'lasa'}}}
    assert current_scenario(stored, {'format': 2, 'plugins': {'a.py': ['mine', 'lasa']}}) == stored


def test_a_plugin_algorithm_gets_a_new_shared_option(releases, monkeypatch):
    monkeypatch.setitem(OLD_BEHAVIOR, 'training:*.added', 'old')
    [run] = load(releases / LAST_RELEASE / 'runs' / 'plugin_algorithm').runs
    assert at(run.scenario, 'training.tiny_fedavg.added') == 'old'


@pytest.mark.parametrize('to_run', [False, True])
def test_the_table_also_applies_to_format_1(monkeypatch, to_run):
    monkeypatch.setitem(OLD_BEHAVIOR, 'attacks:alie.added', 'old')
    stored = {'adversary': {'workers': {'attack': ['little_is_enough']}}}
    migrated = current_scenario(stored, {'format': 1, 'chosen': {}}, to_run=to_run)
    [attack] = migrated['adversary']['workers']['attack']
    assert list(attack.values()) == [{'added': 'old'}]


def test_every_key_that_selects_a_component_is_known(releases):
    frozen = json.loads((releases / LAST_RELEASE / 'options.json').read_text('utf-8'))
    for owner, options in frozen.items():
        for option, description in options.items():
            if category := description.get('category'):
                assert category_of(owner, option), f'{owner}.{option}'
                assert category not in categories() or category_of(owner, option) == category
