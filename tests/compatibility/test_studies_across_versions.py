"""A study that spans an upgrade reports edits, and only edits."""

import json
from dataclasses import field, make_dataclass
from pathlib import Path

import pytest

import bosphorus
from bosphorus.analysis.arrangement.naming import display_names
from bosphorus.plugin import MetricProperties
from bosphorus.simulator.identity.reach import hash_objects, trace_component

pytestmark = pytest.mark.filterwarnings('error::bosphorus.BosphorusWarning')


def assert_no_edit(folder, count):
    assert len(bosphorus.load(folder).runs) == count  # a warning is an error here


PLUGIN = """from bosphorus.plugin import MetricProperties
{definition}

@MetricProperties(best='lowest')
def scaled(view):
    return FACTOR * view.loss(view.model)

BOSPHORUS = {{'metrics': {{'scaled': scaled}}}}
"""


@pytest.fixture
def run(tmp_path):
    def run(seed, definition='FACTOR = 2', *, version=None, digest=None, metric='scaled'):
        """Add a seed to the study. Another *version* has another hash for the same code."""
        file = tmp_path / 'mine.py'
        file.write_text(PLUGIN.format(definition=definition))
        scenario = {
            'name': 'study',
            'seed': seed,
            'stop': {'rounds': 1},
            'cluster': {'topology': {'star': {'workers': 2}}},
            'learning': {'data': 'iris', 'model': 'linear', 'optimizer': 'sgd'},
            'training': 'all_reduce',
            'evaluate': {'also': [metric]},
        }
        results = bosphorus.run(scenario, plugins=[file], out=tmp_path / 'runs', progress=False)
        if version:
            path = results.folders[0] / 'manifest.json'
            manifest = json.loads(path.read_text())
            manifest['versions']['bosphorus'] = version
            manifest['component_hashes'] = dict.fromkeys(
                manifest['component_hashes'], digest or version
            )
            manifest.pop('former_hashes', None)
            path.write_text(json.dumps(manifest))
        return tmp_path / 'runs'

    return run


@pytest.mark.slow
def test_an_unchanged_file_is_no_edit(run):
    run(0, version='0.9.0')
    run(1, version='0.10.0')
    run(2)
    assert_no_edit(run(3, 'FACTOR = 2  # a later comment'), 4)


@pytest.mark.slow
def test_an_edit_during_an_upgrade_is_reported(run):
    run(0, version='0.10.0')
    with pytest.warns(bosphorus.BosphorusWarning, match='scaled, so some results predate an edit'):
        bosphorus.load(run(1, 'FACTOR = 3'))


@pytest.mark.slow
def test_an_imported_module_counts_too(run, tmp_path):
    definition = 'from study_factors import FACTOR'
    (tmp_path / 'study_factors.py').write_text('FACTOR = 2')
    run(0, definition, version='1.0.0')
    assert_no_edit(run(1, definition), 2)
    (tmp_path / 'study_factors.py').write_text('FACTOR = 3')
    with pytest.warns(bosphorus.BosphorusWarning, match='scaled'):
        bosphorus.load(run(1, definition))


@pytest.mark.slow
def test_a_function_without_a_file_and_with_another_hash_gets_a_caveat(run):
    @MetricProperties(best='lowest')
    def doubled(view):
        return 2 * view.loss(view.model)

    run(0, version='0.10.0', metric=doubled)
    with pytest.warns(bosphorus.BosphorusWarning, match='doubled cannot be compared'):
        bosphorus.load(run(1, metric=doubled))


FEDERATED = """from bosphorus.plugin import RoundOptions, Server, federated

@federated(RoundOptions)
def mine(node, options):
    server = Server(node, options)
    for _ in node.rounds():
        updates = yield server.collect(model=node.model)
        node.apply(0.5 * (yield server.average(updates)))
"""


def federated_hash(source, file='cell_1', **options):
    namespace = {'__name__': '__main__'}
    exec(compile(source, file, 'exec'), namespace)  # noqa: S102
    return trace_component(namespace['mine'], **options).digest


def test_a_federated_function_has_one_hash_wherever_it_is_defined(tmp_path, monkeypatch):
    before = federated_hash(FEDERATED)
    monkeypatch.chdir(tmp_path)  # changes the path that errors show for the default client
    assert federated_hash(f'\n\n{FEDERATED}', 'cell_2') == before
    assert federated_hash(FEDERATED.replace('0.5', '0.7')) != before


def test_a_new_property_changes_a_hash_only_if_it_is_set(monkeypatch):
    before = hash_objects(MetricProperties(best='lowest'))
    added = [('later', str, ''), ('later_table', dict, field(default_factory=dict))]
    later = make_dataclass('MetricProperties', added, bases=(MetricProperties,), frozen=True)
    later.__module__ = MetricProperties.__module__
    monkeypatch.setattr(f'{later.__module__}.MetricProperties', later)
    assert hash_objects(later(best='lowest')) == before
    assert hash_objects(later(best='lowest', later='set')) != before
    assert hash_objects(later(best='highest')) != before


@pytest.mark.parametrize(
    ('key', 'name'),
    [
        ('cluster.retransmit.max_timeout', 'default max timeout'),
        ('cluster.transport', 'default transport'),
        ('training.fedavg.deadline', 'no deadline'),
    ],
)
def test_a_default_value_is_not_named_as_absent(key, name):
    assert display_names(key, [None]) == [name]


def options_with_defaults(schema, section=''):
    """Yield ``section.option`` for each option in a JSON Schema whose default is not off."""
    if isinstance(schema, list):
        for item in schema:
            yield from options_with_defaults(item, section)
    elif isinstance(schema, dict):
        for keyword, value in schema.items():
            if keyword not in ('properties', '$defs'):
                yield from options_with_defaults(value, section)
                continue
            for name, option in value.items():
                default = isinstance(option, dict) and option.get('default')
                if default and default not in ('none', '0 s'):
                    yield f'{section}.{name}'
                yield from options_with_defaults(option, name.lower().removesuffix('-part'))


def test_no_option_that_is_on_by_default_is_named_as_absent():
    file = Path(__file__).parents[2] / 'scenarios/scenario.schema.json'
    keys = set(options_with_defaults(json.loads(file.read_text())))
    assert 'retransmit.timeout' in keys
    assert not sorted(key for key in keys if display_names(key, [None])[0].startswith('no '))
