"""Saved states compare by their values, not by the bytes of their pickles."""

import pickle
from collections import Counter, OrderedDict, deque
from types import SimpleNamespace

import pytest

from bosphorus.simulator.learning.torch_backend.state.pickled_values import describe_layout


def layout(record):
    return pickle.dumps(([], pickle.dumps(record)))


def test_equal_values_are_equal_whatever_their_identity_or_the_order_of_a_set():
    name, copy = 'max_lr', 'MAX_LR'.lower()
    for first, second in ([name, name], [name, copy]), ({0, 8}, {8, 0}):
        assert layout(first) != layout(second)
        assert describe_layout(layout(first)) == describe_layout(layout(second))


@pytest.mark.parametrize(
    'wrap',
    [
        lambda value: {'lr': [value]},
        lambda value: Counter({3: value}),
        lambda value: OrderedDict(lr=value),
        lambda value: deque([value], 4),
        lambda value: SimpleNamespace(lr=value),
    ],
)
def test_different_values_differ_inside_any_object(wrap):
    values = 1, 1.0, 1 + 2**-52, True
    assert len({describe_layout(layout(wrap(value))) for value in values}) == len(values)


def test_a_state_may_refer_to_itself():
    first, second = [1], [2]
    first.append(first)
    second.append(second)
    assert describe_layout(layout(first)) != describe_layout(layout(second))
