"""A full dotted key edits a default component, as a short key does."""

import json

import pytest

from bosphorus.simulator.diagnostics.errors import ScenarioError
from bosphorus.simulator.keys.document import Mark, Node, node_of
from bosphorus.simulator.keys.spelling import scenario_shape
from bosphorus.simulator.scenario import load_text
from bosphorus.simulator.scenario.reading.merge import with_key
from bosphorus.simulator.signatures import Choice


def nested_defaults(shape, place=(), seen=None):
    """Yield the path of every option whose default is a component with options of its own."""
    seen = set() if seen is None else seen
    if shape.is_list:
        shape = shape.at(0)
    for name in shape.names:
        if shape.catalogue is not None:
            if (key := (shape.catalogue, name)) in seen:
                continue
            seen.add(key)
        elif isinstance(default := shape.default(name), Choice) and default.given:
            yield (*place, name), default
        if name not in ('variants', 'vary', 'search'):
            yield from nested_defaults(shape.at(name), (*place, name), seen)


@pytest.mark.slow
def test_writing_a_value_of_any_nested_default_changes_nothing():
    cases = [*nested_defaults(scenario_shape())]
    assert len(cases) >= 5
    for place, default in cases:
        [(name, options)] = default.plain().items()
        for option, value in options.items():
            if value is not None:
                key = '.'.join((*place, name, option))
                tree = with_key(Node({}), key, node_of(value, Mark()), Mark())
                assert default.catalogue.read(tree.at(place).plain()) == default.expanded, key


BASE = {
    'stop': {'rounds': 2},
    'cluster': {'topology': {'star': {'workers': 4}}},
    'learning': {'data': 'digits', 'model': 'linear', 'optimizer': 'sgd'},
    'training': 'diloco',
}
KEY = 'training.diloco.outer_optimizer.sgd.lr'


def outer_optimizer(changes, *sets):
    [spec] = load_text(json.dumps(BASE | changes), sets=sets)
    return spec.resolved['training']['diloco']['outer_optimizer']['sgd']


@pytest.mark.parametrize(
    ('changes', 'sets'),
    [
        ({'vary': {KEY: [0.3]}}, []),
        ({}, [f'{KEY}=0.3']),
        ({}, ['training.diloco.outer_optimizer.sgd={lr: 0.3}']),
        ({}, ['training.outer_optimizer.sgd.lr=0.3']),
        ({'training': 'gossip'}, [f'{KEY}=0.3']),
        ({'variants': {'a': {}}}, [f'variants.a.{KEY}=0.3']),
        ({}, [f'variants.new.{KEY}=0.3']),
        (
            {'training': 'gossip', 'variants': {'a': {'training': 'diloco'}}},
            [f'variants.a.{KEY}=0.3'],
        ),
    ],
)
def test_the_outer_rate_of_diloco_keeps_nesterov_momentum(changes, sets):
    found = outer_optimizer(changes, *sets)
    assert (found['lr'], found['momentum'], found['nesterov']) == (0.3, 0.9, True)


@pytest.mark.parametrize('key', [KEY, 'training.outer_optimizer.lr'])
def test_a_null_rate_keeps_nesterov_momentum(key):
    assert outer_optimizer({}, f'{key}=null') == outer_optimizer({})


def test_zero_outer_momentum_is_refused_with_the_way_to_get_it():
    options = KEY.removesuffix('.lr')
    with pytest.raises(ScenarioError, match='`nesterov: false`'):
        outer_optimizer({}, f'{options}.momentum=0')
    found = outer_optimizer({}, f'{options}.momentum=0', f'{options}.nesterov=false')
    assert (found['lr'], found['momentum']) == (0.7, 0)


def test_a_key_of_a_variant_edits_the_optimizer_that_the_file_has_written():
    written = {'training': {'diloco': {'outer_optimizer': {'sgd': {'lr': 1.0, 'momentum': 0.5}}}}}
    found = outer_optimizer(written | {'variants': {'a': {}}}, f'variants.a.{KEY}=0.3')
    assert (found['lr'], found['momentum'], found['nesterov']) == (0.3, 0.5, False)
