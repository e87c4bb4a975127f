"""Aliases of options, components and values, and the precedence of plug-ins over them."""

from dataclasses import dataclass, replace
from typing import Annotated, Literal, NamedTuple

import pytest
from pydantic import ValidationError

from bosphorus.simulator.aliases import Alias, ValueAliases, accepts_aliases
from bosphorus.simulator.keys.document import parse
from bosphorus.simulator.keys.sections.base import Section
from bosphorus.simulator.scenario.reading.merge import merge
from bosphorus.simulator.signatures import (
    Catalogue,
    Choice,
    Plugin,
    Shape,
    install_plugins,
    violations,
)

Rate = Annotated[float, Alias('learning_rate', 'rate')]
Order = Annotated[Literal['gpipe', '1f1b'], ValueAliases({'fill_drain': 'gpipe'})]


@accepts_aliases
def descend(
    *,
    lr: Rate = 0.1,
    order: Order = '1f1b',
    betas: Annotated[list[float], Alias(parts=('beta1', 'beta2'))] = (0.9, 0.99),
):
    return lr, order, list(betas)


def fresh():
    return 'built-in'


def custom(*, rate: float = 1.0):
    return 'plug-in'


@pytest.fixture
def registry():
    return Catalogue('optimizer', {'descend': (descend, Alias('gd', 'go_down')), 'fresh': fresh})


def plugin(registry, name):
    return install_plugins([Plugin('mine.py', {'kind': {name: custom}})], {'kind': registry})


@pytest.mark.parametrize('name', ['descend', 'gd', 'go_down', 'Descend', 'GD'])
@pytest.mark.parametrize('key', ['lr', 'rate', 'learning_rate'])
def test_every_spelling_resolves_to_the_standard_one(registry, name, key):
    choice = registry.read({name: {key: 0.5, 'order': 'fill_drain', 'beta2': 0.5}})
    assert choice.plain() == {'descend': {'lr': 0.5, 'order': 'gpipe', 'betas': [0.9, 0.5]}}
    assert choice == registry.choice(name, **{key: 0.5}, order='fill_drain', beta2=0.5)
    assert list(registry) == ['descend', 'fresh']


def test_functions_accept_aliases():
    assert descend(rate=0.5, order='fill_drain', beta1=0.1) == (0.5, 'gpipe', [0.1, 0.99])
    with pytest.raises(TypeError, match="both 'rate' and 'lr'"):
        descend(lr=0.5, rate=0.5)


def test_classes_accept_aliases():
    @accepts_aliases
    @dataclass(frozen=True)
    class Settings:
        lr: Rate = 0.1

    @accepts_aliases
    class Pair(NamedTuple):
        order: Order
        lr: Rate

    class Part(Section):
        lr: Rate = 0.1

    assert Settings(rate=0.5).lr == Part(rate=0.5).lr == replace(Settings(), lr=0.5).lr == 0.5
    assert Pair('fill_drain', rate=0.5) == ('gpipe', 0.5)


@pytest.mark.parametrize(
    'options', [{'lr': 1.0, 'rate': 1.0}, {'rate': 1.0, 'lr': 1.0}, {'betas': [], 'beta1': 0.5}]
)
def test_two_spellings_in_one_mapping_are_rejected(registry, options):
    with pytest.raises(ValidationError) as caught:
        registry.read({'descend': options})
    [fault] = violations(caught.value, Shape(Annotated[Choice, registry]))
    assert 'is an alias of' in fault.message


@pytest.mark.parametrize(
    ('base', 'override', 'expected'),
    [
        ('{lr: 1.0}', '{rate: 2.0}', (2.0, '1f1b', [0.9, 0.99])),
        ('{betas: [0.1, 0.2]}', '{beta1: 0.3}', (0.1, '1f1b', [0.3, 0.2])),
        ('{beta1: 0.3}', '{betas: [0.1, 0.2]}', (0.1, '1f1b', [0.1, 0.2])),
    ],
)
def test_either_spelling_overrides_the_other(registry, base, override, expected):
    shape = Shape(Annotated[Choice, registry])
    merged = merge(parse(f'descend: {base}'), parse(f'GD: {override}'), shape)
    assert registry.read(merged.plain())() == expected


@pytest.mark.parametrize('name', ['descend', 'gd', 'Descend', 'fresh', 'Fresh'])
def test_plugin_wins_over_a_builtin_name(registry, name):
    defaults = [registry.choice('descend'), registry.choice('fresh')]
    with plugin(registry, name):
        assert registry.read(name)() == 'plug-in'
        assert registry.read(name).builtin == ''
        assert registry.read('go_down').builtin == 'descend'
        for default in defaults:
            assert registry.read(default.plain())() == default() != 'plug-in'
    assert registry.read(name)() != 'plug-in'
    assert list(registry) == ['descend', 'fresh']


def test_plugin_rule_wins_over_a_name_of_the_wrapping_registry(registry):
    def by_rule(*, rule: Annotated[Choice, registry]):
        return rule()

    outer = Catalogue('mix', {'by_rule': by_rule, 'new': fresh}, wraps=('by_rule', registry))
    builtin = outer.choice('new')
    with plugin(registry, 'new'):
        assert outer.read('new')() == outer.read(outer.read('new').plain())() == 'plug-in'
        assert outer.read(builtin.plain())() == 'built-in'


def test_plugin_options_inherit_aliases_and_keep_their_spelling(registry):
    with plugin(registry, 'mine'):
        assert registry.read({'mine': {'lr': 0.5}}).plain() == {'mine': {'rate': 0.5}}
