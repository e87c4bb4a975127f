"""A plug-in's option may have the name of a built-in component's option, but not of a method."""

import inspect
import json
from collections import defaultdict
from dataclasses import field, fields, make_dataclass
from functools import cache, wraps
from keyword import iskeyword
from typing import Literal, get_args, get_origin

import numpy as np
import pytest

from bosphorus.plugin import RoundOptions, Server, algorithm, federated
from bosphorus.simulator.registry import CATALOGUES
from bosphorus.simulator.registry.interactive import Component
from bosphorus.simulator.registry.plugins import use_plugins
from bosphorus.simulator.robust.aggregation import aggregate
from bosphorus.simulator.scenario import load_text
from bosphorus.simulator.training.basics.options import RESERVED, SYNONYMS, Settings
from tests.simulator.scenario.test_reused_options import CASES, plugin_calling, scenario_with
from tests.simulator.training.conftest import run

pytestmark = pytest.mark.slow

SHARED = {option.name for option in fields(Settings)}.union(*SYNONYMS.values())

SHARED_BY_CATEGORY = {'faults': {'devices', 'links', 'nodes'}, 'training': RESERVED}
METHODS = [name for name, _ in inspect.getmembers(RoundOptions, inspect.isfunction)]


def builtin_options(*categories):
    """Return the name and type of each option of the built-in components in *categories*."""
    return [
        (name, parameter.annotation)
        for category in categories
        for component in CATALOGUES[category]
        for name, parameter in CATALOGUES[category].entry(component).parameters.items()
        if not iskeyword(name)
    ]


def literals_of(annotation):
    if get_origin(annotation) is Literal:
        return list(get_args(annotation))
    return [value for inner in get_args(annotation) for value in literals_of(inner)]


def assignments(names):
    """Yield values for *names*: a fraction, two counts, a flag, and each of their literals."""
    for value in (0.25, 2, 50, True):
        yield dict.fromkeys(sorted(names), value)
    literals = defaultdict(dict)
    for name, annotation in builtin_options(*CATALOGUES):
        if name in names:
            literals[name] |= dict.fromkeys(literals_of(annotation))
    for index in range(max(map(len, literals.values()), default=0)):
        yield {name: [*values][index] for name, values in literals.items() if index < len(values)}


def with_options(function, values):
    """Add an option for each of *values* to the signature of *function*."""
    parameter = inspect.Parameter
    existing = inspect.signature(function).parameters.values()
    options = [
        parameter(name, parameter.KEYWORD_ONLY, default=value, annotation=type(value))
        for name, value in values.items()
    ]
    kept = [item for item in existing if item.kind is not parameter.VAR_KEYWORD]
    function.__signature__ = inspect.Signature([*kept, *options])
    return function


def assert_no_effect(category, create, scenario, names, folder):
    """Assert that options which the plug-in ignores change no result and no warning."""

    def outcome(values, number):
        with use_plugins([], [Component(category, 'mine', create(values))]):
            [spec] = load_text(scenario(values))
            summary = run(spec.scenario, folder / str(number))
        results = {name: result for name, result in summary.items() if 'wall' not in name}
        return results | {'checked': spec.warnings}

    expected = outcome({}, 'plain')
    for number, values in enumerate(assignments(names) if names else ()):
        assert outcome(values, number) == expected, values


@pytest.mark.parametrize(
    ('category', 'called', 'key', 'value'), CASES, ids=[case[0] for case in CASES]
)
def test_a_component_may_reuse_the_options_of_its_category(category, called, key, value, tmp_path):
    builtin = CATALOGUES[category].read(called)
    learns = not any(name in called or name in value for name in ('collective', 'placement'))
    names = {name for name, _ in builtin_options(category)} - SHARED_BY_CATEGORY.get(
        category, set()
    )

    def create(values):
        return with_options(plugin_calling(builtin, ()), values)

    text = scenario_with(key, value, learns=learns)
    names -= set(inspect.signature(create({})).parameters)
    assert_no_effect(category, create, lambda _: text, names, tmp_path)


def gossip_program(values):
    def mine(node, **options):
        assert options == values
        for _ in node.rounds():
            node.model = yield node.train(node.model)
            node.send(node.neighbors, model=node.model)
            models = yield node.collect('model', senders=node.in_neighbors)
            node.model = yield node.mix(models)

    return with_options(mine, values)


def all_reduce_program(values):
    def mine(node, **options):
        assert options == values
        for _ in node.rounds():
            node.apply((yield node.all_reduce((yield node.contribution(node.model)))))

    return with_options(mine, values)


def federated_algorithm(values):
    own = [(name, type(value), field(default=value)) for name, value in values.items()]

    @federated(make_dataclass('Options', own, bases=(RoundOptions,), frozen=True, kw_only=True))
    def mine(node, options):
        assert {name: getattr(options, name) for name in values} == values
        server = Server(node, options)
        for _ in node.rounds():
            updates = yield server.collect(model=node.model)
            if updates:
                node.apply((yield server.average(updates)))

    return mine


MIXES = ('train', 'neighbors', 'send', 'collect', 'mix')
PROGRAMS = {
    'protocol': gossip_program,
    'gossip': lambda values: algorithm(gossip_program(values)),
    'gossip with uses': lambda values: algorithm(uses=MIXES)(gossip_program(values)),
    'all-reduce': lambda values: algorithm(all_reduce_program(values)),
    'federated': federated_algorithm,
}


@pytest.mark.parametrize('kind', PROGRAMS)
def test_a_program_may_reuse_every_option_of_training(kind, tmp_path):
    names = SHARED | {name for name, _ in builtin_options('training', 'protocols')}
    if kind == 'protocol':
        names -= {'timeout'}  # shared by the protocols
    else:
        names -= RESERVED
    if kind == 'federated':
        names -= {*(option.name for option in fields(RoundOptions)), *METHODS}

    def scenario(values):
        topology = {'star': {'workers': 5, 'servers': int(kind == 'federated')}}
        content = {
            'stop': {'rounds': 3},
            'cluster': {'topology': topology, 'device': 'A100'},
            'learning': {'data': 'iris', 'model': 'linear', 'optimizer': 'sgd', 'batch_size': 8},
            'training': {'mine': values},
            'adversary': {'workers': {'count': 1, 'attack': 'sign_flip'}},
        }
        if kind == 'protocol':
            content['training'] = {'gossip': {'protocol': {'mine': values}, 'overlay': 'ring'}}
        return json.dumps(content)

    category = 'protocols' if kind == 'protocol' else 'training'
    assert_no_effect(category, PROGRAMS[kind], scenario, names, tmp_path)


def test_a_wrapper_of_a_built_in_protocol_keeps_its_mixing_weights(tmp_path):
    dpsgd = CATALOGUES['protocols']['dpsgd']

    @wraps(dpsgd)
    def mine(node, **options):
        yield from dpsgd(node, **options)

    protocol = {'protocol': {'mine': {'weights': 0.1}}, 'overlay': 'ring'}
    with use_plugins([], [Component('protocols', 'mine', mine)]):
        [spec] = load_text(scenario_with('training', {'gossip': protocol}, learns=True))
        summary = run(spec.scenario, tmp_path / 'run')
    # A ring of four peers has the Laplacian eigenvalues 0, 2, 2 and 4.
    assert summary['spectral_gap'] == pytest.approx(0.1 * 2)


def with_fixed_weights(rule):
    @wraps(rule)
    def decorated(vectors):
        return rule(vectors, [1, 0, 0])

    return decorated


def with_passed_arguments(rule):
    @wraps(rule)
    def decorated(*arguments):
        return rule(*arguments)

    return decorated


def weighted_mean(vectors, weights):
    return np.average(vectors, axis=0, weights=weights)


def first_by_default(vectors, weights=(1, 0, 0), /):
    return weighted_mean(vectors, weights)


@pytest.mark.parametrize(
    ('function', 'expected', 'is_weighted'),
    [
        (with_fixed_weights(weighted_mean), 1, False),
        (first_by_default, 1, False),
        (with_passed_arguments(weighted_mean), 3, True),
    ],
)
def test_a_rule_keeps_the_weights_that_it_supplies_itself(function, expected, is_weighted):
    with use_plugins([], [Component('aggregation', 'mine', function)]):
        rule = CATALOGUES['aggregation'].read('mine')
        assert aggregate(rule, np.array([[1.0], [2.0], [6.0]])) == pytest.approx([expected])
        assert rule.properties.promises.weighted_by_samples == is_weighted


def test_a_plugin_may_have_a_compiled_wrapper():
    @cache
    def mine(*, factor: float = 0.5):
        return lambda _: factor

    with use_plugins([], [Component('schedules', 'mine', mine)]):
        assert CATALOGUES['schedules'].read('mine')()(1) == 0.5


@pytest.mark.parametrize('name', [name for name in METHODS if not name.startswith('_')])
def test_an_option_or_constant_that_hides_a_method_is_rejected(name):
    with pytest.raises(TypeError, match=f'`{name}` hides a method'):
        federated_algorithm({name: 2})
    with pytest.raises(TypeError, match=f'`{name}` hides a method'):
        federated(type('Options', (RoundOptions,), {name: 2}))(lambda node, options: None)
