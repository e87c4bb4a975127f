"""Settings that a program ignores are reported, and equal models have consensus distance 0."""

import pytest

from bosphorus.plugin import nesterov, sgd
from bosphorus.simulator.registry import COMPRESSORS, MIXES, OPTIMIZERS, RULES
from bosphorus.simulator.training.basics.traits import Traits

OUTER = sgd(lr=1.0)


def as_asked(node):
    for _ in node.rounds():
        trained = yield node.train(node.model)
        node.apply((yield node.all_reduce(trained - node.model)))


def of_its_own(node, *, outer=OUTER):
    for _ in node.rounds():
        trained = yield node.train(node.model, 2)
        change = yield node.compute(abs, trained - node.model, bytes=8)
        node.send(node.others, change=change)
        changes = yield node.collect('change', senders=node.others)
        node.apply((yield node.aggregate(changes, rule='mean')), outer)


@pytest.mark.parametrize(
    ('name', 'value'),
    [
        ('aggregation', RULES.choice('median')),
        ('local_steps', 3),
        ('server_optimizer', OPTIMIZERS.read({'momentum': {'lr': 1.0}})),
        ('compression', [COMPRESSORS.choice('sign')]),
    ],
)
def test_an_option_that_the_program_bypasses_gets_a_warning(play, name, value):
    def told(program):
        return play(program, settings={name: value}).diagnoses.warnings()

    assert told(as_asked) == []
    [text] = told(of_its_own)
    assert text.startswith(f'`{name}` had no effect, because ')


def test_a_mixing_rule_warns_that_it_does_not_apply_to_all_reduces(play):
    def now_and_then(node):
        for number in node.rounds():
            node.send(node.neighbors, model=node.model)
            models = yield node.collect('model', senders=node.in_neighbors)
            node.model = yield node.mix(models)
            if number % 2:
                node.model = yield node.all_reduce(node.model)

    assert play(now_and_then).diagnoses.warnings() == []
    [text] = play(
        now_and_then, settings={'traits': Traits(mixing=MIXES.choice('median'))}
    ).diagnoses.warnings()
    assert text.startswith('`aggregation` had no effect outside `node.mix`. `node.aggregate` and')


def test_nodes_that_end_with_equal_models_have_distance_0(play):
    def hierarchical(node):
        half = node.workers[:2] if node.number < 2 else node.workers[2:]
        for number in node.rounds():
            trained = yield node.train(node.model, 1)
            node.model = yield node.all_reduce(trained, half if number % 2 else None)

    apart, together = (play(hierarchical, stop={'rounds': count}) for count in (3, 4))
    found = [runtime.experiment.scoreboard.summary()['consensus'] for runtime in (apart, together)]
    assert found[0] > 0.001
    assert found[1] == 0


@pytest.mark.parametrize('inner', [True, False])
def test_recreating_an_optimizer_repeatedly_gets_a_warning(play, inner):
    def step(node, optimizer):
        trained = yield node.train(node.model, 1, optimizer if inner else None)
        node.apply(trained - node.model, None if inner else optimizer)

    def once(node):
        optimizer = nesterov(lr=0.1)
        for _ in node.rounds():
            yield from step(node, optimizer)

    def each_time(node):
        for _ in node.rounds():
            yield from step(node, nesterov(lr=0.1))

    assert play(once, stop={'rounds': 5}).diagnoses.warnings() == []
    [text] = play(each_time, stop={'rounds': 5}).diagnoses.warnings()
    assert text.startswith('The programs create a new optimizer in every iteration')
