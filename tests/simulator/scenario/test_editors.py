"""The JSON Schema accepts every valid scenario, and rejects common mistakes."""

import json

import pytest
from jsonschema import Draft7Validator

from bosphorus.simulator.cli import lookup
from bosphorus.simulator.keys.document import parse
from bosphorus.simulator.registry import CATALOGUES
from bosphorus.simulator.registry.plugins import use_plugins
from bosphorus.simulator.scenario import load_text
from bosphorus.simulator.scenario.tools.editors import scenario_schema
from bosphorus.simulator.shipped import home, list_shipped
from tests.docs.manual import shipped_validator


def fits(data):
    return shipped_validator().is_valid(json.loads(json.dumps(data)))


def rejected(files, validator):
    return [file.stem for file in files if not validator.is_valid(parse(file.read_text()).plain())]


@pytest.mark.slow
def test_shipped_scenarios_match_the_schema():
    files = [file for file in list_shipped().values() if not file.with_suffix('.py').exists()]
    assert len(files) > 50
    assert not rejected(files, shipped_validator())


@pytest.mark.slow
@pytest.mark.parametrize(
    ('folder', 'pattern'),
    [
        ('own', '*.py'),
        ('tutorial', 'own_algorithms.py'),
        pytest.param('torch', '*.py', marks=pytest.mark.torch),
    ],
)
def test_shipped_scenarios_fit_the_schema_with_their_plugins(folder, pattern):
    if folder == 'torch':
        pytest.importorskip('torch')
    plugins = sorted((home() / folder).glob(pattern))
    files = [file for file in (home() / folder).glob('*.yaml') if file.with_suffix('.py').exists()]
    with use_plugins(plugins):
        assert not rejected(files, Draft7Validator(scenario_schema()))
    assert rejected(files, shipped_validator())


@pytest.mark.slow
def test_the_schema_is_valid_json_schema():
    Draft7Validator.check_schema(shipped_validator().schema)


@pytest.mark.slow
@pytest.mark.parametrize('category', CATALOGUES)
def test_component_reference_examples_match_the_schema(category):
    examples = {name: lookup.component(category, name)['example'] for name in CATALOGUES[category]}
    assert not [
        name for name, example in examples.items() if not fits({'variants': {'a': example}})
    ]


@pytest.mark.parametrize(
    'text',
    [
        """
        cluster: {topology: {star: {workers: 2, servers: 1}}}
        learning: {data: digits, model: linear, optimizer: {sgd: {lr: 0.1}}}
        variants: {server: {training: parameter_server}, all-reduce: {training: all_reduce}}
        """,
        """
        cluster: {topology: ring, link: {packet_loss: 0.1%}, transport: tcp}
        learning: {data: digits, model: {mlp: {activation: logistic}}}
        training: all_reduce
        vary: {cluster.topology.ring.workers: [4, 8], learning.optimizer: [sgd, adam]}
        """,
    ],
    ids=['variants', 'vary'],
)
def test_required_keys_may_be_set_in_a_later_layer(text):
    assert fits(parse(text).plain())


VARIED = """
variants:
  a: {training: {all_reduce: {algorithm: {ring: {}}}}, learning: {optimizer: {sgd: {}}}}
  b: {learning: {batch: null}, cluster: null}
  c:
  d: {learning: {model: MLP, validation: {fraction: 10%}}, cluster: {link: {bandwidth: 1 Gbps}}}
vary: {seed: [1, 2], include: [{seed: 3}], exclude: [{variant: a}]}
"""


@pytest.mark.parametrize('more', ['', VARIED])
def test_loadable_scenarios_match_the_schema(small, more):
    assert fits(parse(small + more).plain())


@pytest.mark.parametrize(
    ('old', 'new'),
    [
        ('{aggregation: mean}', ''),
        ('{aggregation: mean}', '{aggregation: }'),
        ('{lr: 0.1}', '{lr: null}'),
        ('seed: 7', 'evaluate:\nvariants:\nvary:\ncompare:'),
        ('{rounds: 3}', '{rounds: 3, time: 500 µs}'),
        ('digits', '"builtin:digits"'),
    ],
)
def test_empty_values_and_rare_spellings_load_and_fit(small, old, new):
    assert old in small
    text = small.replace(old, new)
    assert load_text(text, checks=lambda _: ())
    assert fits(parse(text).plain())


def test_resolved_scenarios_match_the_schema(runs):
    assert fits(runs()[0].resolved)


@pytest.mark.parametrize(
    ('old', 'new'),
    [
        ('seed: 7', 'sede: 7'),
        ('seed: 7', 'seed: -7'),
        ('{rounds: 3}', '{rounds: 3, time: 3}'),
        ('{rounds: 3}', '{time: 3 Gb/s}'),
        ('star:', 'start:'),
        ('workers: 4, ', ''),
        ('workers: 4', 'workers: null'),
        ('digits', 'null'),
        ('digits', 'digts'),
        ('{lr: 0.1}', '{rat: 0.1}'),
        ('{lr: 0.1}', '{lr: fast}'),
        ('model: linear', 'batch: 2'),
        ('parameter_server', 'server'),
        ('{aggregation: mean}', '{aggregation: {mean: {f: 1}}}'),
    ],
)
def test_invalid_scenarios_fail_the_schema(small, old, new):
    assert old in small
    assert not fits(parse(small.replace(old, new)).plain())


@pytest.mark.parametrize(('old', 'new'), [('seed: 7', 'sede: 7'), ('digits', 'digts')])
def test_a_file_with_variants_is_still_checked(small, old, new):
    assert not fits(parse(small.replace(old, new) + VARIED).plain())
