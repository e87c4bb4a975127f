"""The rows of `format13_options` describe a stored run as it ran."""

import json

import pytest

from bosphorus.analysis.reading.load import at, load
from bosphorus.simulator.results.formats.changed_options import REMOVED, TABLES, fill_old_behavior
from bosphorus.simulator.results.formats.format13_options import OLD_BEHAVIOR
from bosphorus.simulator.results.formats.releases import FIRST_VERSIONS
from bosphorus.simulator.results.formats.stored_layout import category_of, expand_alternatives
from bosphorus.simulator.results.formats.stored_scenarios import current_scenario, scenario_to_rerun
from bosphorus.simulator.results.settings import lookup
from bosphorus.simulator.results.traces import FORMAT
from tests.compatibility.conftest import COMMITS, LATEST
from tests.compatibility.options import all_options


def missing_rows(released, current, listed):
    """Yield a row for each new option or changed default whose key is not *listed*."""
    for owner, options in released.items():
        for option, description in current.get(owner, {}).items():
            key = f'{owner}.{option}'.lstrip('.')
            before = options.get(option, {}).get('default')
            # An option that is off, and a new section, need no value in an earlier run.
            is_same = description.get('default') == before
            if not (is_same or key in listed or description.get('default') == {}):
                yield f'{key!r}: {"OLD_VALUE" if before is None else repr(before)},'


def test_new_options_and_changed_defaults_have_their_row(releases):
    released = json.loads((releases / LATEST / 'options.json').read_text('utf-8'))
    rows = [*missing_rows(released, all_options(), dict(expand_alternatives(OLD_BEHAVIOR)))]
    assert not rows, 'Add to simulator/results/formats/format13_options.py:\n' + '\n'.join(rows)


def test_an_unlisted_option_yields_the_row_to_add():
    released = {'stop': {'kept': {'default': 1}, 'changed': {'default': False}}}
    added = {'changed': {'default': True}, 'added': {'default': 2}, 'off': {'default': None}}
    current = {'stop': released['stop'] | added}
    assert [*missing_rows(released, current, ())] == [
        "'stop.changed': False,",
        "'stop.added': OLD_VALUE,",
    ]
    assert not [*missing_rows(released, current, ('stop.changed', 'stop.added'))]


def test_every_key_that_selected_a_component_is_known(releases):
    released = json.loads((releases / LATEST / 'options.json').read_text('utf-8'))
    for owner, options in released.items():
        for option, description in options.items():
            assert 'category' not in description or category_of(owner, option), (owner, option)


def test_every_format_has_its_table_and_version():
    assert [*TABLES] == [*range(2, FORMAT)]
    assert [*REMOVED] == [*range(11, FORMAT)]
    assert [*FIRST_VERSIONS] == [*range(1, FORMAT + 1)]


def test_a_row_reaches_the_runs_of_every_release(release, monkeypatch):
    monkeypatch.setitem(OLD_BEHAVIOR, 'cluster.added', 'old')
    assert load(release / 'runs').runs[0].scenario['cluster']['added'] == 'old'


def test_runs_of_this_version_are_not_migrated(monkeypatch):
    monkeypatch.setitem(OLD_BEHAVIOR, 'cluster.added', 'old')
    assert current_scenario({'cluster': {}}, {'format': FORMAT}) == {'cluster': {}}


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
    filled = fill_old_behavior({'training': training}, 3, ['mine'])
    assert at(filled, f'training.{path}.lasa.added') == 'old'


def test_a_plugin_does_not_get_the_options_of_a_builtin_with_its_name(monkeypatch):
    monkeypatch.setitem(OLD_BEHAVIOR, 'aggregation:lasa.added', 'old')
    stored = {'training': {'mine': {'aggregation': 'lasa'}}}
    assert current_scenario(stored, {'format': 3, 'plugins': {'a.py': ['mine', 'lasa']}}) == stored


@pytest.mark.parametrize('migrate', [current_scenario, scenario_to_rerun])
@pytest.mark.parametrize(('run_format', 'is_kept'), [(11, False), (12, True)])
def test_a_plugin_keeps_an_option_whose_name_was_free_in_its_release(migrate, run_format, is_kept):
    stored = {'training': {'mine': {'bucket_timing': 'layers'}}}
    migrated = migrate(stored, {'format': run_format, 'plugins': {'a.py': ['mine']}})
    assert ('bucket_timing' in migrated['training']['mine']) == is_kept


def test_a_plugin_algorithm_gets_a_new_shared_option(releases, monkeypatch):
    monkeypatch.setitem(OLD_BEHAVIOR, 'training:*.added', 'old')
    [run] = load(releases / COMMITS['0.2.0'] / 'runs' / 'plugin_algorithm').runs
    assert at(run.scenario, 'training.tiny_fedavg.added') == 'old'


@pytest.mark.parametrize(('run_format', 'expected'), [(1, 'older'), (2, 'older'), (3, 'old')])
def test_a_default_that_changed_twice_has_the_value_of_its_release(
    monkeypatch, run_format, expected
):
    monkeypatch.setitem(TABLES[2], 'cluster.added', 'older')
    monkeypatch.setitem(TABLES[3], 'cluster.added', 'old')
    migrated = current_scenario({'cluster': {}}, {'format': run_format, 'chosen': {}})
    assert migrated['cluster']['added'] == expected


@pytest.mark.parametrize(
    ('study', 'key', 'path'),
    [
        ('tcp', 'added', 'added'),
        ('tcp', 'transport:tcp.added', 'cluster.transport.tcp.added'),
        ('tcp', 'topologies:device_table.added', 'cluster.topology.device_table.added'),
        ('tcp', 'profiles:gpt2|gpt2_xl.lora.added', 'learning.simulate_as.gpt2.lora.added'),
        ('privacy', 'training:fedavg.privacy.added', 'training.fedavg.privacy.added'),
        ('plugin_properties', 'training:@federated.added', 'training.halved.added'),
        ('experts', 'parallelism.added', 'parallelism.added'),
        ('backdoor', 'learning.added', 'learning.added'),
    ],
)
def test_a_run_of_0_3_0_gets_an_added_option(releases, monkeypatch, study, key, path):
    monkeypatch.setitem(OLD_BEHAVIOR, key, 'old')
    [run] = load(releases / COMMITS['0.3.0'] / 'runs' / study).runs
    assert at(run.scenario, path) == 'old'


def test_the_override_of_a_host_gets_an_added_option(releases, monkeypatch):
    monkeypatch.setitem(OLD_BEHAVIOR, 'cluster.overrides.devices.transport.tcp.added', 'old')
    [run] = load(releases / COMMITS['0.3.0'] / 'runs' / 'tcp').runs
    [host] = run.scenario['cluster']['overrides']['devices'].values()
    assert host['transport']['tcp'] == {'congestion': 'bbr', 'added': 'old'}


def test_a_timing_only_run_gets_no_option_of_learning(releases, monkeypatch):
    monkeypatch.setitem(OLD_BEHAVIOR, 'learning.added', 'old')
    [run] = load(releases / COMMITS['0.3.0'] / 'runs' / 'experts').runs
    assert list(run.scenario['learning']) == ['simulate_as']


@pytest.mark.parametrize('run_format', [1, 2, 3])
def test_an_old_value_may_depend_on_the_scenario(monkeypatch, run_format):
    def old_value(scenario):
        return 'old' if lookup(scenario, 'training.gossip') else None

    monkeypatch.setitem(OLD_BEHAVIOR, 'cluster.added', old_value)
    gossip, other = (
        fill_old_behavior({'cluster': {}, 'training': {name: {'local_steps': 1}}}, run_format)
        for name in ('gossip', 'all_reduce')
    )
    assert gossip['cluster']['added'] == 'old'
    assert 'added' not in other['cluster']
