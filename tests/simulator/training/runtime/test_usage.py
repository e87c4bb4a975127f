"""Behavior follows from what programs call and declare, never from how they are spelled."""

import numpy as np
import pytest

from bosphorus.plugin import algorithm
from bosphorus.simulator.diagnostics.errors import ScenarioError
from bosphorus.simulator.results.traces import read_manifest
from bosphorus.simulator.training.basics.options import NEEDS
from tests.simulator.training.conftest import table

LOCAL_SGD = ('train', 'all_reduce', 'apply')


def crash(at, until):
    return {'faults': [{'churn': {'devices': 1, 'at': at, 'until': until}}]}


def attack(name, **more):
    return {'adversary': {'workers': {'count': 2, 'attack': name, **more}}}


def synchronize(node, change):
    return node.all_reduce(change)


class Helper:
    mix = 1.0

    def synchronize(self, node, change):
        return node.all_reduce(change)


def with_function(node):
    for _ in node.rounds():
        node.apply((yield synchronize(node, (yield node.train(node.model, 2)) - node.model)))


def with_method(node):
    for _ in node.rounds():
        change = (yield node.train(node.model, 2)) - node.model
        node.apply((yield Helper().synchronize(node, change)))


def with_attribute_called_mix(node):
    for _ in node.rounds():
        change = (yield node.train(node.model, 2)) - node.model
        node.apply((yield synchronize(node, change * Helper.mix)))


def assert_same_run(one, other):
    assert np.array_equal(one.model, other.model)
    for name in ('simulated_seconds', 'bytes', 'test_loss', 'samples'):
        assert one.summary[name] == other.summary[name]
    assert table(one.folder, 'spans').equals(table(other.folder, 'spans'))


@pytest.mark.slow
@pytest.mark.parametrize(
    ('options', 'sections'),
    [
        ({'aggregation': 'median'}, attack('gaussian')),
        ({}, crash('10 ms', '30 ms')),
        ({'timeout': '20 ms'}, crash('200 ms', '400 ms')),
    ],
    ids=['rule', 'crash before the first collective', 'later crash'],
)
def test_every_spelling_gives_the_result_of_the_declared_algorithm(simulate, options, sections):
    declared = simulate(algorithm(uses=LOCAL_SGD)(with_function), options, **sections)
    for program in (with_function, with_method, with_attribute_called_mix):
        result = simulate(algorithm(program), options, **sections)
        assert_same_run(result, declared)
        assert result.warnings == []


def averages_every_other_round(node):
    for round_ in node.rounds():
        node.model = yield node.train(node.model)
        if round_ % 2 == 0:
            node.model = yield node.all_reduce(node.model)
        if round_ == 2 and node.number == 5:
            return


@pytest.mark.slow
@pytest.mark.parametrize('sections', [{}, crash('1 ms', '2 ms'), crash('85 ms', '95 ms')])
def test_a_late_first_collective_gives_the_result_of_the_declared_algorithm(simulate, sections):
    declared = simulate(algorithm(uses=LOCAL_SGD)(averages_every_other_round), **sections)
    assert_same_run(simulate(algorithm(averages_every_other_round), **sections), declared)


def test_an_undisturbed_run_is_not_restarted(simulate):
    starts = []

    @algorithm
    def program(node):
        starts.append(node.id)
        yield from with_function(node)

    simulate(program, {'aggregation': 'median'})
    assert starts == list(range(6))


def averages_then_gossips(node):
    for round_ in node.rounds():
        model = yield node.train(node.model)
        if round_ == 1:
            node.model = yield node.all_reduce(model)
            continue
        node.send(node.neighbors, model=model)
        node.model = yield node.mix((yield node.collect('model', senders=node.others)), own=model)


def test_the_rule_goes_to_mix_even_if_a_collective_comes_first(simulate):
    uses = ('train', 'all_reduce', 'neighbors', 'send', 'collect', 'mix')
    options = {'aggregation': 'median'}
    result = simulate(algorithm(averages_then_gossips), options)
    assert_same_run(result, simulate(algorithm(uses=uses)(averages_then_gossips), options))
    assert not read_manifest(result.folder)['promises']


def test_buckets_overlap_without_a_declaration(simulate):
    def program(node):
        for _ in node.rounds():
            node.apply((yield node.all_reduce((yield node.contribution(node.model)))))

    declared = algorithm(uses=('contribution', 'all_reduce', 'apply'))(program)
    assert_same_run(
        simulate(algorithm(program), {'buckets': 3}), simulate(declared, {'buckets': 3})
    )


def test_the_name_of_an_option_changes_neither_the_schema_nor_the_memory_estimate(simulate):
    @algorithm
    def with_steps(node, *, steps: int = 2):
        yield from with_function(node)

    @algorithm
    def with_count(node, *, count: int = 2):
        yield from with_function(node)

    one, other = (set(kind.__signature__.parameters) for kind in (with_steps, with_count))
    assert one - {'steps'} == other - {'count'} == {'experiment', *NEEDS}
    assert simulate(with_steps).summary['predicted'] == simulate(with_count).summary['predicted']


def test_every_unused_option_gets_one_warning(simulate):
    @algorithm
    def sleeps(node):
        for _ in node.rounds():
            yield node.sleep(1)

    options = {
        'aggregation': 'geometric_median',
        'weighted': True,
        'worker_momentum': 0.5,
        'server_optimizer': 'sgd',
        'compression': ['sign'],
        'compression_down': ['sign'],
        'timeout': '1 s',
        'local_steps': 2,
        'local_growth': 2.0,
        'algorithm': 'tree',
        'buckets': 2,
        'shards': 2,
        'replicas': 1,
        'failover': '2 s',
        'overlay': 'ring',
        'redraw_every': 2,
    }
    warnings = simulate(sleeps, options, servers=2).warnings
    named = [warning.split('`')[1] for warning in warnings if 'had no effect' in warning]
    assert sorted(named) == sorted(options)


def test_a_gossip_rule_without_mixing_is_reported(simulate):
    [warning] = simulate(
        algorithm(with_function), {'aggregator': 'self_centered_clipping'}
    ).warnings
    assert '`node.mix`, which was never called' in warning


@pytest.mark.parametrize(
    ('name', 'problem'),
    [('withhold', 'require all members'), ('dissensus', "receiver's local model")],
)
def test_an_impossible_attack_ends_the_run_with_the_reason(simulate, name, problem):
    with pytest.raises(ScenarioError, match=problem):
        simulate(algorithm(with_function), **attack(name))


@pytest.mark.parametrize(
    ('sections', 'problem'),
    [
        (attack('delay'), 'may have been ineffective. The `delay` attack requires'),
        (attack('sign_flip', vectors=['typo']), "never sent a vector named 'typo'"),
    ],
)
def test_an_attack_without_effect_is_reported(simulate, sections, problem):
    [warning] = simulate(algorithm(with_function), {'aggregation': 'median'}, **sections).warnings
    assert problem in warning


@pytest.mark.parametrize(
    ('declaration', 'problem'),
    [
        ({'uses': ['allreduce']}, "Did you mean 'all_reduce'"),
        ({'uses': {'server': ['apply']}}, "has no program for 'server'."),
        ({'steps_option': 'steps'}, "no option 'steps'"),
        ({'scored': 'cloud'}, "Unknown role 'cloud'"),
        ({'counts': {'worker': 2}}, 'Expected a server role'),
    ],
)
def test_a_wrong_declaration_is_rejected(declaration, problem):
    with pytest.raises(TypeError, match=problem):
        algorithm(**declaration)(with_function)


def test_a_custom_option_takes_precedence_over_an_alias_of_a_shared_option(simulate):
    seen = set()

    @algorithm
    def program(node, *, aggregator: int = 0, topology: str = ''):
        seen.add((aggregator, topology))
        yield from with_function(node)

    assert simulate(program, {'aggregator': 3, 'topology': 'mine'}).warnings == []
    assert seen == {(3, 'mine')}
