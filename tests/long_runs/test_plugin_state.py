"""A moving average that a plug-in never reads takes constant memory, wherever it is kept."""

import sys
from collections import deque
from dataclasses import dataclass
from functools import partial
from types import SimpleNamespace
from typing import ClassVar

import pytest

from bosphorus.plugin import RoundOptions, Server, algorithm, federated
from bosphorus.simulator.training.lazy.vectors import DONE
from tests.long_runs.cases import build_scenario
from tests.long_runs.census import censuses_after

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings('ignore')]

EARLY, LATE = 12, 28  # rounds, in the same phase of the sweeps


def blend(average, model):
    return 0.9 * average + 0.1 * model


def update_item(container, key, model):
    container[key] = blend(container[key], model)


class InDict:
    def __init__(self, model):
        self.by_decay = {0.9: model}

    def update(self, model):
        update_item(self.by_decay, 0.9, model)


@dataclass(slots=True)
class InSlots:
    averages: deque

    def __call__(self, model):
        update_item(self.averages, 0, model)


def in_closure(average):
    def update(model):
        nonlocal average
        average = blend(average, model)

    return update


def nested(model):
    state = SimpleNamespace(parts=[{'inner': SimpleNamespace(groups=([model],))}])
    state.owner = state
    return lambda model: update_item(state.parts[0]['inner'].groups[0], 0, model)


def behind_a_log(model):
    state = SimpleNamespace(log=[{'round': [k]} for k in range(20_000)], parts=[[{0: model}]])
    return lambda model: update_item(state.parts[0][0], 0, model)


HOLDERS = {
    'behind_a_log': behind_a_log,
    'object': lambda model: InDict(model).update,
    'slots': lambda model: InSlots(deque([model])),
    'closure': in_closure,
    'nested': nested,
    'long_list': lambda model: partial(update_item, [model] * 2000, 1999),
    'among_numbers': lambda model: partial(update_item, [0.0] * 1500 + [model, 0.0], 1500),
}


def assert_flat(training):
    scenario = build_scenario('fedavg', {}, 2 * LATE, seed=0) | {'training': training}
    censuses = censuses_after({EARLY, LATE}, scenario)
    assert censuses[LATE].models - censuses[EARLY].models < 1


@pytest.mark.parametrize('holder', HOLDERS)
def test_memory_is_flat_with_an_average_in_a_helper(holder):
    @algorithm
    def averaged(node):
        """SGD with a moving average of the model."""
        update = HOLDERS[holder](node.model)
        for _ in node.rounds():
            gradient = yield node.contribution(node.model)
            node.apply((yield node.all_reduce(gradient)))
            update(node.model)

    assert_flat(averaged)


GLOBAL_AVERAGES = {}


def update_global(node):
    GLOBAL_AVERAGES[node.id] = blend(GLOBAL_AVERAGES.get(node.id, node.model), node.model)


class InClass:
    averages: ClassVar = {}

    def __call__(self, node):
        self.averages[node.id] = blend(self.averages.get(node.id, node.model), node.model)


THIS_MODULE = sys.modules[__name__]
MODULE_AVERAGES = {}


def update_module(node):
    averages = THIS_MODULE.MODULE_AVERAGES
    averages[node.id] = blend(averages.get(node.id, node.model), node.model)


@pytest.mark.parametrize(
    'update', [update_global, InClass(), update_module], ids=['global', 'class', 'module']
)
def test_memory_is_flat_with_an_average_that_outlives_the_run(update):
    @algorithm
    def averaged(node):
        """SGD with a moving average of the model."""
        for _ in node.rounds():
            gradient = yield node.contribution(node.model)
            node.apply((yield node.all_reduce(gradient)))
            update(node)

    assert_flat(averaged)


def test_a_run_does_not_evaluate_what_an_earlier_one_has_left():
    kept = []

    @algorithm
    def keeping(node):
        """SGD that keeps one unread vector of each run."""
        for _ in node.rounds():
            gradient = yield node.contribution(node.model)
            node.apply((yield node.all_reduce(gradient)))
            if node.id == 0 and node.round == 1:
                early = 2 * node.model
            if node.id == 0 and node.round == LATE - 1:
                kept.append((early, 2 * early))

    assert_flat(keeping)
    [(early, _)] = kept
    assert_flat(keeping)
    assert early.status != DONE


def test_memory_is_flat_with_an_average_in_the_program_that_ends_the_round():
    @federated(RoundOptions)
    def averaged(node, options):
        """FedAvg with a moving average of the model."""
        server = Server(node, options)
        average = node.model
        for _ in node.rounds():
            updates = yield server.collect(model=node.model)
            node.apply((yield server.average(updates)))
            average = blend(average, node.model)

    assert_flat({averaged: {'local_steps': 1}})
