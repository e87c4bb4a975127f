"""Unambiguous short forms resolve to the same run as the long ones."""

import json

import pytest

import bosphorus
from bosphorus.simulator.keys.document import parse
from bosphorus.simulator.registry import CATALOGUES
from bosphorus.simulator.scenario import load_text
from bosphorus.simulator.signatures import Catalogue

COMPRESSION = 'training.parameter_server.compression'
SLOW = '{slow_link: {links: 0-5, factor: 2, at: 0 s}}'
FORMS = [
    (COMPRESSION, 'Top-K', '[top_k]'),
    (COMPRESSION, '{topk: {ratio: 10%}}', '[{top_k: {fraction: 0.1}}]'),
    ('cluster.faults', '{crash: {devices: 1, at: 0 rounds}}', '[{churn: {devices: 1, at: 0 s}}]'),
    (
        'cluster.faults',
        '{churn: {devices: 1, at: 1rounds}}',
        '[{churn: {devices: 1, at: 1 round}}]',
    ),
    ('learning.model', '{mlp: {hidden: 8}}', '{mlp: {hidden: [8]}}'),
    ('learning.simulate_as', 'llama-7b', 'llama_7b'),
    ('evaluate.also', 'dead_units', '[dead_units]'),
    ('vary.seed', '3', '[3]'),
    ('vary', '{seed: [1, 2], exclude: {seed: 1}}', '{seed: [2]}'),
    ('cluster.topology', '{gpu_nodes: {nodes: 2}}', '{gpu_nodes: {workers: 16}}'),
    (
        'cluster.topology',
        '{gpu-nodes: {nodes: 3, gpus_per_node: 4}}',
        '{gpu_nodes: {workers: 12, gpus_per_node: 4}}',
    ),
]


@pytest.fixture
def resolved(runs):
    def load(*sets, more=''):
        return [spec.resolved for spec in runs(more, sets=sets, checks=lambda _: ())]

    return load


@pytest.mark.parametrize(('key', 'short', 'long'), FORMS)
def test_a_short_form_has_the_stored_form_of_the_long_one(resolved, key, short, long):
    assert resolved(f'{key}={short}') == resolved(f'{key}={long}') != resolved()


@pytest.mark.slow
def test_the_json_schema_accepts_the_short_forms(small):
    from jsonschema import Draft7Validator

    from bosphorus.simulator.scenario.tools.editors import scenario_schema

    validator = Draft7Validator(scenario_schema())
    for key, short, _ in FORMS:
        data = section = parse(small).plain()
        *parents, last = key.split('.')
        for parent in parents:
            section = section.setdefault(parent, {})
        section[last] = parse(short).plain()
        validator.validate(data)
    data['cluster']['faults'] = {'churn': {'devices': 1, 'at': '2 epochs'}}
    assert not validator.is_valid(data)


def test_every_name_may_have_hyphens_and_an_exact_match_wins():
    for registry in CATALOGUES.values():
        for name in registry.names:
            assert registry.resolve(name.replace('_', '-')) == registry.resolve(name)
    both = Catalogue('rule', {'a_b': min, 'a-b': max})
    assert (both['a_b'], both['a-b']) == (min, max)


@pytest.mark.parametrize(
    ('key', 'before', 'item', 'value', 'after'),
    [
        (COMPRESSION, '[top_k, ef21]', '.topk.k', 5, '[{top_k: {k: 5}}, ef21]'),
        (COMPRESSION, '[top_k, ef21]', '[0].top_k.k', 5, '[{top_k: {k: 5}}, ef21]'),
        (COMPRESSION, '[top_k, ef21]', '.0', 'sign', '[sign, ef21]'),
        (COMPRESSION, '[top_k, int8]', '[0]', 'null', '[int8]'),
        (COMPRESSION, '[top_k, int8]', '.int8', 'null', '[top_k]'),
        (COMPRESSION, '[top_k, ef21]', '', '{top_k: {k: 5}}', '[{top_k: {k: 5}}]'),
        (COMPRESSION, 'null', '.top_k.k', 5, '[{top_k: {k: 5}}]'),
        (
            'cluster.faults',
            f'[{SLOW}, {SLOW}]',
            '[1].slow_link.factor',
            9,
            f'[{SLOW}, {SLOW.replace("2", "9")}]',
        ),
        ('cluster.faults', SLOW, '[0].slow_link.factor', 9, SLOW.replace('2', '9')),
        ('learning.model', 'cnn', '.cnn.channels[1]', 4, '{cnn: {channels: [8, 4]}}'),
    ],
)
def test_a_dotted_key_changes_one_item(resolved, key, before, item, value, after):
    variant = parse(before).plain()
    for part in reversed(key.split('.')):
        variant = {part: variant}
    more = f'variants: {{a: {json.dumps(variant)}}}\n'
    expected = resolved(f'{key}={after}')
    assert resolved(f'{key}{item}={value}', more=more) == expected
    assert resolved(more=f'{more}vary:\n  {key}{item}: [{value}]') == expected
    assert resolved(f'variants.a.{key}{item}={value}', more=more) == expected


def test_a_dotted_key_keeps_the_other_items_of_a_default_list(resolved):
    [run] = resolved('training=demo', 'training.demo.compression.dct.k=4')
    first, second = run['training']['demo']['compression']
    assert (first['dct']['k'], second) == (4, {'error_feedback': {'decay': 0.999}})


@pytest.mark.parametrize('item', ['.top_k', '[0].top_k'])
def test_an_option_of_an_item_varies_only_in_the_runs_that_have_it(runs, item):
    axes = f'vary:\n  {COMPRESSION}{item}.k: [1, 2]\n  {COMPRESSION}: [[], sign, [top_k: {{k: 9}}]]'
    labels = [[*spec.vary.values()] for spec in runs(axes)]
    assert labels == [[[]], ['sign'], [1, ['top_k']], [2, ['top_k']]]
    labels = [[*spec.vary.values()] for spec in runs(axes, sets=[f'{COMPRESSION}.0.top_k.k=3'])]
    assert labels == [[[]], ['sign'], [['top_k']]]


@pytest.mark.parametrize(
    ('item', 'message'),
    [
        ('.slow_link.factor', 'Write `faults[0].slow_link` or `faults[1].slow_link`.'),
        ('[2].slow_link.factor', 'The list has 2 items, so it has no position 2.'),
        ('.churn.devices', "The list has no 'churn', only slow_link"),
    ],
)
def test_a_key_must_select_exactly_one_item(small, wrong, item, message):
    [error] = wrong(small, sets=[f'cluster.faults=[{SLOW}, {SLOW}]', f'cluster.faults{item}=3'])
    assert message in error


def test_nodes_and_workers_override_each_other(small, wrong):
    key = 'cluster.topology.gpu_nodes'
    text = small.replace('star', 'gpu_nodes') + f'vary: {{{key}.nodes: [1, 3]}}'

    def workers(*sets):
        specs = load_text(text, sets=sets)
        return [spec.scenario.cluster.topology.options['workers'] for spec in specs]

    assert workers() == [8, 24]
    assert workers(f'vary.{key}.gpus_per_node=[2, 4]') == [2, 4, 6, 12]
    assert workers(f'{key}.workers=5') == [5]
    [error] = wrong(text, sets=[f'vary.{key}.workers=[8]'])
    assert 'sets the same value as' in error
    [error] = wrong(text, sets=[f'{key}={{workers: 4, nodes: 2}}'])
    assert 'Set only one of them.' in error


@pytest.mark.slow
def test_a_search_tunes_an_option_of_an_item(small, tmp_path):
    scenario = parse(small).plain() | {
        'training': {'parameter_server': {'compression': ['top_k', 'error_feedback']}},
        'search': {'over': {f'{COMPRESSION}.top_k.fraction': [0.002, 0.9]}, 'seeds': 1},
    }
    [run] = bosphorus.run(scenario, out=tmp_path, progress=False).runs
    first, second = run.scenario['training']['parameter_server']['compression']
    assert (first['top_k']['fraction'], [*second]) == (0.9, ['error_feedback'])


def idle_fault(cluster, seeds):
    """Leave the cluster as it is."""


@pytest.mark.slow
def test_one_function_stands_for_a_list(small, tmp_path):
    scenario = parse(small).plain()
    scenario['cluster']['faults'] = idle_fault
    [run] = bosphorus.run(scenario, out=tmp_path, progress=False).runs
    assert run.scenario['cluster']['faults'] == ['idle_fault']
