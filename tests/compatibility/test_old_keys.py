"""Old keys work as overrides of a stored scenario and as indices of `run.scenario`."""

import copy
import io
import json
import pickle

import pytest
from ruamel.yaml import YAML

import simulator
from analysis.arrangement.groups import flatten
from analysis.reading.load import at, load
from simulator.compatibility.format1_scenarios import standard_path
from simulator.compatibility.old_keys import with_old_keys
from simulator.compatibility.stored_scenarios import current_scenario
from simulator.scenario import load as load_scenario
from simulator.scenario import load_text
from tests.compatibility.conftest import no_checks

BASE = {
    'name': 'old',
    'seed': 1,
    'stop': {'rounds': 1},
    'cluster': {'topology': {'star': {'workers': 2, 'servers': 0}}},
    'training': 'all_reduce',
}


def stored_scenario(run):
    return YAML(typ='safe').load(run.text)


def stored_with(tmp_path, releases, optimizer):
    """Return the `scenario.yaml` of a run that 871748b stored with *optimizer*."""
    run = load(releases / '871748b' / 'runs' / 'all_reduce').runs[0]
    scenario = stored_scenario(run)
    scenario['learning']['optimizer'] = optimizer
    (tmp_path / 'manifest.json').write_text(json.dumps(run.manifest))
    (tmp_path / 'scenario.yaml').write_text(json.dumps(scenario))
    return tmp_path / 'scenario.yaml'


def optimizers(file, *sets):
    specs = load_scenario(file, sets=sets, checks=no_checks)
    return [spec.resolved['learning']['optimizer'] for spec in specs]


def sgd(lr, momentum, *, nesterov=False):
    return {'sgd': {'lr': lr, 'momentum': momentum, 'nesterov': nesterov, 'weight_decay': 0.0}}


@pytest.mark.slow
def test_overriding_an_old_key_with_its_stored_value_changes_nothing(format1_release):
    tried = set()
    for run in load([format1_release / 'runs', format1_release / 'outputs' / 'runs']).runs:
        file = run.folder / 'scenario.yaml'
        for key, value in flatten(stored_scenario(run)).items():
            if standard_path(key) == key or key in tried:
                continue
            tried.add(key)
            [before] = load_scenario(file, checks=no_checks)
            [after] = load_scenario(file, sets=[f'{key}={json.dumps(value)}'], checks=no_checks)
            assert after.resolved == before.resolved, key
    assert 'learning.optimizer.momentum.rate' in tried


@pytest.mark.parametrize(
    ('stored', 'override', 'expected'),
    [
        ('momentum', 'momentum.rate=0.01', sgd(0.01, 0.5)),
        ('momentum', 'momentum.beta=0.7', sgd(0.2, 0.7)),
        ('momentum', 'momentum.beta=0', sgd(0.2, 0.0)),
        ('momentum', 'sgd.lr=0.01', sgd(0.01, 0.5)),
        ('nesterov', 'nesterov.rate=0.01', sgd(0.01, 0.5, nesterov=True)),
        ('nesterov', 'nesterov.beta=0', sgd(0.2, 0.0)),
        ('nesterov', 'momentum.rate=0.01', sgd(0.01, 0.9)),  # another optimizer, as in 871748b
    ],
)
def test_an_override_keeps_the_other_options(tmp_path, releases, stored, override, expected):
    file = stored_with(tmp_path, releases, {stored: {'rate': 0.2, 'beta': 0.5}})
    assert optimizers(file, f'learning.optimizer.{override}') == [expected]


def test_an_override_keeps_a_momentum_of_zero(tmp_path, releases):
    file = stored_with(tmp_path, releases, {'momentum': {'rate': 0.2, 'beta': 0.0}})
    assert optimizers(file, 'learning.optimizer.momentum.rate=0.01') == [sgd(0.01, 0.0)]


def test_an_override_turns_stored_sgd_into_momentum(tmp_path, releases):
    file = stored_with(tmp_path, releases, {'sgd': {'rate': 0.2}})
    assert optimizers(file, 'learning.optimizer.momentum.rate=0.01') == [sgd(0.01, 0.9)]


def test_an_override_keeps_the_profile_of_5acbe13(releases):
    file = load(releases / '5acbe13' / 'runs' / 'stands_for').runs[0].folder / 'scenario.yaml'
    [before] = load_scenario(file)
    [after] = load_scenario(file, sets=['learning.stands_for.parameters=1000'])
    profile = after.scenario.learning.simulate_as()
    assert profile.parameters == 1000
    assert profile.flops == before.scenario.learning.simulate_as().flops


def test_a_sweep_over_an_old_key_keeps_the_other_options(tmp_path, releases):
    file = stored_with(tmp_path, releases, {'momentum': {'rate': 0.2, 'beta': 0.5}})
    varied = optimizers(file, 'vary.learning.optimizer.momentum.rate=[0.01, 0.02]')
    assert varied == [sgd(0.01, 0.5), sgd(0.02, 0.5)]
    search = 'search={by: final_loss, over: {learning.optimizer.momentum.rate: [0.01, 0.02]}}'
    [run] = simulator.run(file, sets=[search], out=tmp_path / 'out', progress=False).runs
    assert run.scenario['learning']['optimizer'] in (sgd(0.01, 0.5), sgd(0.02, 0.5))


def test_an_override_keeps_the_momentum_of_a_run_of_0_2_0(releases, tmp_path):
    [run] = load(releases / '342a059d' / 'outputs' / 'runs' / 'lasa').runs
    sets = ['learning.optimizer.momentum.rate=0.01']
    assert optimizers(run.folder / 'scenario.yaml', *sets) == [sgd(0.01, 0.5)]
    [again] = simulator.run(run.scenario, sets=sets, out=tmp_path, progress=False).runs
    assert again.scenario['learning']['optimizer']['momentum']['beta'] == 0.5


def test_a_shorthand_still_replaces_sgd_in_a_file_written_by_hand():
    learning = {'data': 'iris', 'model': 'linear', 'optimizer': {'sgd': {'momentum': 0.5}}}
    text = json.dumps({**BASE, 'learning': learning})
    [spec] = load_text(text, sets=['learning.optimizer.momentum.lr=0.01'])
    assert spec.resolved['learning']['optimizer'] == sgd(0.01, 0.9)


def assert_has_keys(current, stored, path=''):
    """Assert that every key of *stored* can be looked up in *current* in all three ways."""
    if isinstance(stored, list):
        for current_item, item in zip(current, stored, strict=True):
            assert_has_keys(current_item, item, path)
    elif isinstance(stored, dict):
        for key, value in stored.items():
            assert key in current, f'{path}.{key}'
            assert current.get(key) == current[key]
            assert_has_keys(current[key], value, f'{path}.{key}')
    elif not isinstance(stored, str):  # a name can be respelled, or gain options
        assert current == stored, path


def test_every_stored_key_can_be_looked_up(release):
    for run in load([release / 'runs', release / 'outputs' / 'runs']).runs:
        assert_has_keys(run.scenario, stored_scenario(run))


def test_every_key_of_871748b_can_be_looked_up_in_a_migrated_scenario(releases):
    shipped = json.loads((releases / '871748b' / 'outputs' / 'resolved.json').read_text('utf-8'))
    manifest = {'format': 1, 'chosen': {}}
    for scenarios in shipped.values():
        for stored in scenarios:
            assert_has_keys(with_old_keys(current_scenario(stored, manifest), {}), stored)


def test_keys_that_a_scenario_never_had_are_missing(releases):
    scenario = load(releases / '871748b' / 'runs' / 'all_reduce').runs[0].scenario
    assert 'momentum' not in scenario['learning']['optimizer']  # plain SGD
    assert scenario['learning'].get('stands_for', 'none') == 'none'
    assert at(scenario, 'learning.batch') == 8
    with pytest.raises(KeyError):
        scenario['learning']['rate']


def test_a_scenario_is_copied_and_written_like_a_dict(releases):
    scenario = load(releases / '871748b' / 'runs' / 'all_reduce').runs[0].scenario
    plain = json.loads(json.dumps(scenario))
    assert plain == scenario
    assert 'batch' not in plain['learning']
    for duplicate in (copy.deepcopy(scenario), pickle.loads(pickle.dumps(scenario))):  # noqa: S301
        assert duplicate == plain
        assert duplicate['learning']['batch'] == 8
    for kind in ('safe', 'rt'):
        text = io.StringIO()
        YAML(typ=kind).dump(scenario, text)
        assert YAML(typ='safe').load(text.getvalue()) == plain
